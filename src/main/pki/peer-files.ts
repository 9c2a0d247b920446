/**
 * What the cluster itself makes for TLS between its nodes, in the folder `peers` of the data directory:
 *
 * ```
 * authority.crt    whom the nodes of the cluster believe
 * authority.key    only where the authority was made, or where somebody copied it to: signs newcomers
 * node.crt, .key   what this node shows
 * ```
 *
 * Certificates are made by a package of its own that takes a tenth of a second to load: only when one is made.
 */

import { createPublicKey, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Signed } from '../../adapters/net/certificate-authority.ts';
import { writeDurably } from '../../adapters/storage/durable-file.ts';
import type { NodeConfig } from '../config/config.ts';

export interface OwnFiles {
  readonly authorityFile: string;
  readonly authorityKeyFile: string;
  readonly certificateFile: string;
  readonly keyFile: string;
}

/** Only for the node itself. */
const secretMode = 0o600;

/** Where the files are; those of the authority are elsewhere if the configuration names them. */
export function ownFilesOf({ dataDir, peers }: Pick<NodeConfig, 'dataDir' | 'peers'>): OwnFiles {
  const at = (name: string): string => join(dataDir, 'peers', name);
  return {
    authorityFile: peers?.authorityFile ?? at('authority.crt'),
    authorityKeyFile: peers?.authorityKeyFile ?? at('authority.key'),
    certificateFile: at('node.crt'),
    keyFile: at('node.key'),
  };
}

/** The authority, if this node may sign; undefined if it does not hold its key. @throws the system's error */
export function authorityIn({ authorityFile, authorityKeyFile }: OwnFiles): Signed | undefined {
  if (!existsSync(authorityKeyFile)) return undefined;
  return { cert: readFileSync(authorityFile, 'utf8'), key: readFileSync(authorityKeyFile, 'utf8') };
}

/** Makes an authority for a new cluster. */
export async function foundAuthority(files: OwnFiles, clusterName: string): Promise<void> {
  const { makeAuthority } = await import('../../adapters/net/certificate-authority.ts');
  const { cert, key } = makeAuthority(clusterName);
  mkdirSync(join(files.keyFile, '..'), { recursive: true, mode: 0o700 });
  writeDurably(files.authorityFile, cert);
  writeDurably(files.authorityKeyFile, key, secretMode);
}

/**
 * The settings of all nodes of a `dure dev` that is to speak TLS (`--insecure false`): with an authority in its folder, which is
 * made at first use. They are as they were if nobody asked for TLS, or named an authority.
 */
export async function withDevAuthority(
  settings: Readonly<Record<string, unknown>>,
  { insecure, peers, clusterName }: NodeConfig,
  folder: string,
): Promise<Readonly<Record<string, unknown>>> {
  if (insecure !== false || peers !== undefined) return settings;
  const files = ownFilesOf({ dataDir: folder, peers });
  if (!existsSync(files.authorityKeyFile)) await foundAuthority(files, clusterName);
  const { authorityFile, authorityKeyFile } = files;
  return { ...settings, peers: { authorityFile, authorityKeyFile } };
}

/** The public key of this node, in PEM. Its key is made if there is none: it stays the same, whatever is signed. */
export async function publicKeyOf({ keyFile }: OwnFiles): Promise<string> {
  if (!existsSync(keyFile)) {
    const { makeKey } = await import('../../adapters/net/certificate-authority.ts');
    mkdirSync(join(keyFile, '..'), { recursive: true, mode: 0o700 });
    writeDurably(keyFile, makeKey(), secretMode);
  }
  return createPublicKey(readFileSync(keyFile)).export({ type: 'spki', format: 'pem' }).toString();
}

/** Signs the certificate of this node. */
export async function signOwn(files: OwnFiles, authority: Signed, nodeId: string): Promise<void> {
  const publicKey = await publicKeyOf(files);
  const { signNode } = await import('../../adapters/net/certificate-authority.ts');
  writeDurably(files.certificateFile, signNode(authority, nodeId, publicKey));
}

/** How a certificate is: `due` may be used, and is to be renewed, since the last third of its time has begun. */
export type CertificateState = 'none' | 'useless' | 'due' | 'good';

export function stateOf({ certificateFile, authorityFile }: OwnFiles): CertificateState {
  if (!existsSync(certificateFile)) return 'none';
  try {
    const own = new X509Certificate(readFileSync(certificateFile));
    const [from, to, now] = [Date.parse(own.validFrom), Date.parse(own.validTo), Date.now()];
    // Another authority may sign now.
    if (now > to || !own.checkIssued(new X509Certificate(readFileSync(authorityFile)))) return 'useless';
    return now > to - (to - from) / 3 ? 'due' : 'good';
  } catch {
    return 'useless';
  }
}
