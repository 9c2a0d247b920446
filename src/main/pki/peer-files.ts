/**
 * The files that the cluster generates for peer TLS, in the folder `peers` of the data directory:
 *
 * ```
 * authority.crt    the CA certificate that the cluster's nodes trust
 * authority.key    the CA key, which signs for joining nodes; only where it was created or copied to
 * node.crt, .key   this node's certificate and private key
 * ```
 *
 * The library that creates certificates takes a tenth of a second to load, so it is imported on demand.
 */

import { createPublicKey, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { CertificateWithKey } from '../../adapters/net/certificate-authority.ts';
import { writeDurably } from '../../adapters/storage/durable-file.ts';
import type { NodeConfig } from '../config/config.ts';

export interface PeerFilePaths {
  readonly authorityFile: string;
  readonly authorityKeyFile: string;
  readonly certificateFile: string;
  readonly keyFile: string;
}

/** Readable by the owner only. */
const secretMode = 0o600;

/** Returns the files' paths. The configuration may override those of the CA. */
export function peerFilePathsOf({ dataDir, peers }: Pick<NodeConfig, 'dataDir' | 'peers'>): PeerFilePaths {
  const at = (name: string): string => join(dataDir, 'peers', name);
  return {
    authorityFile: peers?.authorityFile ?? at('authority.crt'),
    authorityKeyFile: peers?.authorityKeyFile ?? at('authority.key'),
    certificateFile: at('node.crt'),
    keyFile: at('node.key'),
  };
}

/** Reads the CA, or returns undefined if this node does not hold its key. @throws a file system error */
export function readCa({ authorityFile, authorityKeyFile }: PeerFilePaths): CertificateWithKey | undefined {
  if (!existsSync(authorityKeyFile)) return undefined;
  return { cert: readFileSync(authorityFile, 'utf8'), key: readFileSync(authorityKeyFile, 'utf8') };
}

/** Creates the CA of a new cluster. */
export async function createCa(files: PeerFilePaths, clusterName: string): Promise<void> {
  const { makeAuthority } = await import('../../adapters/net/certificate-authority.ts');
  const { cert, key } = makeAuthority(clusterName);
  mkdirSync(join(files.keyFile, '..'), { recursive: true, mode: 0o700 });
  writeDurably(files.authorityFile, cert);
  writeDurably(files.authorityKeyFile, key, secretMode);
}

/**
 * Adds a CA to the settings of `dure dev --insecure false`, creating it in `folder` on first use. Returns the
 * settings unchanged if TLS was not requested or a CA is configured.
 */
export async function withDevCa(
  settings: Readonly<Record<string, unknown>>,
  { insecure, peers, clusterName }: NodeConfig,
  folder: string,
): Promise<Readonly<Record<string, unknown>>> {
  if (insecure !== false || peers !== undefined) return settings;
  const files = peerFilePathsOf({ dataDir: folder, peers });
  if (!existsSync(files.authorityKeyFile)) await createCa(files, clusterName);
  const { authorityFile, authorityKeyFile } = files;
  return { ...settings, peers: { authorityFile, authorityKeyFile } };
}

/**
 * Returns this node's public key in PEM. The key pair is generated on first use, and is kept across renewals.
 */
export async function publicKeyOf({ keyFile }: PeerFilePaths): Promise<string> {
  if (!existsSync(keyFile)) {
    const { makeKey } = await import('../../adapters/net/certificate-authority.ts');
    mkdirSync(join(keyFile, '..'), { recursive: true, mode: 0o700 });
    writeDurably(keyFile, makeKey(), secretMode);
  }
  return createPublicKey(readFileSync(keyFile)).export({ type: 'spki', format: 'pem' }).toString();
}

/** Issues this node's certificate with the CA key. */
export async function issueOwnCertificate(
  files: PeerFilePaths,
  ca: CertificateWithKey,
  nodeId: string,
): Promise<void> {
  const publicKey = await publicKeyOf(files);
  const { signNode } = await import('../../adapters/net/certificate-authority.ts');
  writeDurably(files.certificateFile, signNode(ca, nodeId, publicKey));
}

/** `due` means usable, but in the last third of its validity and so due for renewal. */
export type CertificateState = 'none' | 'useless' | 'due' | 'good';

export function certificateStateOf({ certificateFile, authorityFile }: PeerFilePaths): CertificateState {
  if (!existsSync(certificateFile)) return 'none';
  try {
    const own = new X509Certificate(readFileSync(certificateFile));
    const [from, to, now] = [Date.parse(own.validFrom), Date.parse(own.validTo), Date.now()];
    // The CA may have been replaced.
    if (now > to || !own.checkIssued(new X509Certificate(readFileSync(authorityFile)))) return 'useless';
    return now > to - (to - from) / 3 ? 'due' : 'good';
  } catch {
    return 'useless';
  }
}
