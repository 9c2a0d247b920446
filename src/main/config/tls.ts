/** The TLS settings for client connections (`tls`) and for peer connections (`peers`). */

import { z } from 'zod';
import type { CertificateFiles } from '../../adapters/net/certificates.ts';
import { FLAG, optional, type Report, resolveFrom, setting, TEXT } from './values.ts';

export interface TlsConfig {
  readonly certificateFile: string | undefined;
  readonly keyFile: string | undefined;
  readonly authorityFile: string | undefined;
  readonly clientAuthorityFile: string | undefined;
  readonly required: boolean;
}

export interface PeersConfig {
  readonly authorityFile: string | undefined;
  readonly authorityKeyFile: string | undefined;
  readonly certificateFile: string | undefined;
  readonly keyFile: string | undefined;
}

export const TLS_SECTION: z.ZodObject = z.strictObject({
  certificateFile: optional(
    TEXT,
    'none: clients cannot use TLS',
    "this node's certificate for Redis clients and HTTPS, in PEM, followed by any intermediate certificates",
  ),
  keyFile: optional(TEXT, 'none', 'private key of the certificate, in PEM'),
  authorityFile: optional(
    TEXT,
    'the CAs that Node.js trusts',
    'CA file, in PEM, against which dure commands and joining nodes verify the HTTPS certificates of members',
  ),
  clientAuthorityFile: optional(
    TEXT,
    'none: clients need no certificate',
    'TLS clients must present a certificate signed by a CA in this file',
  ),
  required: setting(FLAG, false, 'clients on other machines must use TLS'),
});

export const PEERS_SECTION: z.ZodObject = z.strictObject({
  authorityFile: optional(
    TEXT,
    "the cluster's own CA, if it has one",
    'peers must present a certificate signed by the CA in this file, in PEM',
  ),
  authorityKeyFile: optional(
    TEXT,
    'none',
    'private key of the CA, in PEM: with it this node issues and renews its own certificate',
  ),
  certificateFile: optional(
    TEXT,
    'one issued by the cluster',
    'certificate that this node presents to peers, in PEM; it must contain nodeId as a DNS name',
  ),
  keyFile: optional(TEXT, 'none', 'private key of that certificate, in PEM'),
});

/** The files for client-facing TLS. */
export interface TlsFiles extends CertificateFiles {
  /** Clients on other machines must use TLS. */
  readonly required: boolean;
}

/**
 * The configured files for peer TLS: the CA, and either this node's certificate or the CA key to issue one.
 */
export interface PeerFiles {
  readonly authorityFile: string;
  readonly authorityKeyFile: string | undefined;
  readonly own: { readonly certificateFile: string; readonly keyFile: string } | undefined;
}

/**
 * Checks that certificates and keys are set in pairs, and that settings which need a certificate have one.
 */
export function checkTls(tls: TlsConfig | undefined, peers: PeersConfig | undefined, report: Report): void {
  if (tls !== undefined) checkClients(tls, (key, message) => report(['tls', key], message));
  if (peers !== undefined) checkPeers(peers, (key, message) => report(['peers', key], message));
}

function checkClients(
  { certificateFile, keyFile, authorityFile, clientAuthorityFile, required }: TlsConfig,
  report: (key: string, message: string) => void,
): void {
  if (certificateFile !== undefined && keyFile === undefined)
    report('certificateFile', 'its key is missing; set tls.keyFile');
  if (certificateFile !== undefined) return;
  const message = 'there is no certificate; set tls.certificateFile';
  if (keyFile !== undefined) report('keyFile', message);
  if (authorityFile !== undefined) report('authorityFile', message);
  if (clientAuthorityFile !== undefined) report('clientAuthorityFile', message);
  if (required) report('required', message);
}

function checkPeers(
  { authorityFile, authorityKeyFile, certificateFile, keyFile }: PeersConfig,
  report: (key: string, message: string) => void,
): void {
  if (certificateFile !== undefined && keyFile === undefined)
    report('certificateFile', 'its key is missing; set peers.keyFile');
  if (certificateFile === undefined && keyFile !== undefined)
    report('keyFile', 'there is no certificate; set peers.certificateFile');
  const lacksCertificate = authorityKeyFile === undefined && certificateFile === undefined;
  if (authorityFile !== undefined && lacksCertificate && keyFile === undefined) {
    report(
      'authorityFile',
      'this node needs a certificate from that CA: set peers.certificateFile, or peers.authorityKeyFile to let it issue one',
    );
  }
  const message = 'the CA certificate is missing; set peers.authorityFile';
  if (authorityFile === undefined && authorityKeyFile !== undefined) report('authorityKeyFile', message);
  else if (authorityFile === undefined && certificateFile !== undefined) report('certificateFile', message);
}

export function tlsFilesOf(
  { certificateFile, keyFile, authorityFile, clientAuthorityFile, required }: TlsConfig,
  file: string | undefined,
): TlsFiles | undefined {
  if (certificateFile === undefined || keyFile === undefined) return undefined;
  const at = (path: string): string => resolveFrom(file, path);
  return {
    certificateFile: at(certificateFile),
    keyFile: at(keyFile),
    ...(authorityFile === undefined ? {} : { authorityFile: at(authorityFile) }),
    clientAuthorityFile: clientAuthorityFile && at(clientAuthorityFile),
    required,
  };
}

export function peerFilesOf(
  { authorityFile, authorityKeyFile, certificateFile, keyFile }: PeersConfig,
  file: string | undefined,
): PeerFiles | undefined {
  if (authorityFile === undefined) return undefined;
  const at = (path: string): string => resolveFrom(file, path);
  const hasOwn = certificateFile !== undefined && keyFile !== undefined;
  return {
    authorityFile: at(authorityFile),
    authorityKeyFile: authorityKeyFile && at(authorityKeyFile),
    own: hasOwn ? { certificateFile: at(certificateFile), keyFile: at(keyFile) } : undefined,
  };
}
