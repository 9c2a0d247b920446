/** Certificates for TLS between nodes. */

import { createPublicKey } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type CertificateWithKey, makeKey, signNode } from '../../src/adapters/net/certificate-authority.ts';
import type { CertificateFiles } from '../../src/adapters/net/certificates.ts';
import { PeerTls } from '../../src/adapters/net/peer-tls.ts';
import { LOG_SILENT, type Log } from '../../src/ports/log.ts';

export type PeerFiles = CertificateFiles & { readonly clientAuthorityFile: string };

export interface PeerFilesOptions {
  /** Negative for an expired certificate. */
  readonly days?: number;
  /** The CA that the node trusts; by default the one that signed its certificate. */
  readonly trusts?: CertificateWithKey;
}

/** Writes a node's certificate and key, and the CA certificate that it trusts. */
export function writePeerFiles(
  folder: string,
  nodeId: string,
  authority: CertificateWithKey,
  { days = 100, trusts = authority }: PeerFilesOptions = {},
): PeerFiles {
  mkdirSync(folder, { recursive: true });
  const key = makeKey();
  const publicKey = createPublicKey(key).export({ type: 'spki', format: 'pem' }).toString();
  const write = (name: string, text: string): string => {
    const path = join(folder, `${nodeId}-${name}`);
    writeFileSync(path, text);
    return path;
  };
  return {
    certificateFile: write('node.crt', signNode(authority, nodeId, publicKey, days)),
    keyFile: write('node.key', key),
    clientAuthorityFile: write('authority.crt', trusts.cert),
  };
}

/**
 * Returns the TLS settings of a transport without validating the files, so that a test can use an invalid certificate.
 */
export function peerTlsOf(files: PeerFiles, isRequired = true, log: Log = LOG_SILENT): PeerTls {
  const [cert, key, ca] = [files.certificateFile, files.keyFile, files.clientAuthorityFile].map((path) =>
    readFileSync(path),
  );
  const now = {
    cert: cert!,
    key: key!,
    ca: ca!,
    expiresAt: 0,
    validities: [],
    authorities: { issuer: { subject: '' }, trusted: [] },
  };
  return new PeerTls({ certificates: { now, onChange() {} }, isRequired, log });
}
