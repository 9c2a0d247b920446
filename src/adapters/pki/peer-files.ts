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
import type { CertificateWithKey } from '../net/certificate-authority.ts';
import { writeDurably } from '../storage/durable-file.ts';
import { PRIVATE_FILE } from '../storage/private-files.ts';

export interface PeerFilePaths {
  readonly authorityFile: string;
  readonly authorityKeyFile: string;
  readonly certificateFile: string;
  readonly keyFile: string;
}

/** Returns the files' paths. The configuration may override those of the CA. */
export function peerFilePathsOf({
  dataDir,
  peers,
}: {
  readonly dataDir: string;
  readonly peers:
    | { readonly authorityFile?: string | undefined; readonly authorityKeyFile?: string | undefined }
    | undefined;
}): PeerFilePaths {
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
  const { makeAuthority } = await import('../net/certificate-authority.ts');
  const { cert, key } = makeAuthority(clusterName);
  mkdirSync(join(files.keyFile, '..'), { recursive: true, mode: 0o700 });
  writeDurably(files.authorityFile, cert);
  writeDurably(files.authorityKeyFile, key, PRIVATE_FILE);
}

/**
 * Returns this node's public key in PEM. The key pair is generated on first use, and is kept across renewals.
 */
export async function publicKeyOf({ keyFile }: PeerFilePaths): Promise<string> {
  if (!existsSync(keyFile)) {
    const { makeKey } = await import('../net/certificate-authority.ts');
    mkdirSync(join(keyFile, '..'), { recursive: true, mode: 0o700 });
    writeDurably(keyFile, makeKey(), PRIVATE_FILE);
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
  const { signNode } = await import('../net/certificate-authority.ts');
  writeDurably(files.certificateFile, signNode(ca, nodeId, publicKey));
}

/** `due` means usable, but in the last third of its validity and so due for renewal. */
export type CertificateState = 'none' | 'useless' | 'due' | 'good';

export function certificateStateOf({ certificateFile, authorityFile }: PeerFilePaths): CertificateState {
  if (!existsSync(certificateFile)) return 'none';
  try {
    const own = new X509Certificate(readFileSync(certificateFile));
    const from = Date.parse(own.validFrom);
    const to = Date.parse(own.validTo);
    const now = Date.now();
    // The CA may have been replaced.
    if (now > to || !own.checkIssued(new X509Certificate(readFileSync(authorityFile)))) return 'useless';
    return now > to - (to - from) / 3 ? 'due' : 'good';
  } catch {
    return 'useless';
  }
}
