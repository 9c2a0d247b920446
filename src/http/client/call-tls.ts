/**
 * Chooses the connection for a call to a node, so that no secret leaves this machine in plain text unless the user allows it.
 *
 * | Condition, first match | Connection |
 * |---|---|
 * | the caller asked for HTTPS | TLS |
 * | caller and callee are nodes that use TLS between nodes | the callee's peer port, with mutual TLS |
 * | the call carries no secret | plain text |
 * | the caller's or the callee's configuration has `tls.required` | TLS |
 * | the caller has `insecure`, or the callee is on loopback | plain text |
 * | otherwise | TLS |
 *
 * The callee's part is learned from an unauthenticated probe. A forged response gains nothing, because it cannot select plain text.
 * A failed handshake never falls back to plain text.
 */

import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { connect as connectTcp, isIP, type Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { splitAddress } from '../../base/address.ts';
import { isLoopback, isLoopbackHost } from '../../base/loopback.ts';

/** The caller's TLS settings. Files are read for each connection, so they may be replaced at any time. */
export interface CallTls {
  /** Which calls use TLS regardless of the probe's result. */
  readonly requiredFor?: 'all' | 'secrets' | undefined;
  /** CA file for verifying the callee's certificate. Default: the CAs that Node.js trusts. */
  readonly authorityFile?: string | undefined;
  /** The CA of `peers`. A certificate from it is accepted at any address, since it names a member and not a host. */
  readonly peersAuthorityFile?: string | undefined;
  /** The user allows secrets in plain text beyond loopback, unless either side requires TLS. */
  readonly isInsecure?: boolean | undefined;
  /** Presented to a callee that asks for a client certificate. */
  readonly certificateFile?: string | undefined;
  readonly keyFile?: string | undefined;
  /** Set if the caller is a node that uses peer TLS: connects to another node's peer port for HTTP. */
  readonly dialPeer?: ((host: string, port: number) => TLSSocket) | undefined;
}

/** A node's response to the TLS probe. */
export interface TlsOffer {
  readonly isRequired: boolean;
  readonly peerAddress: string | undefined;
}

export interface ConnectOptions {
  readonly address: string;
  readonly tls: CallTls;
  readonly hasSecret: boolean;
  readonly probe: () => Promise<TlsOffer>;
  readonly signal: AbortSignal | undefined;
}

/**
 * Returns a connection that is verified TLS or on loopback, or undefined if the call may open one in plain text.
 *
 * @throws Error if a required TLS connection cannot be established; no secret has been sent
 */
export async function secureConnection(request: ConnectOptions): Promise<Socket | undefined> {
  const { address, tls, hasSecret, probe, signal } = request;
  if (tls.requiredFor === 'all') return await connectHttps(address, tls, signal);
  if (!hasSecret && tls.dialPeer === undefined) return undefined;
  const { isRequired, peerAddress } = await probe();
  if (peerAddress !== undefined && tls.dialPeer !== undefined) {
    const { host, port } = splitAddress(peerAddress);
    const socket = await handshake(tls.dialPeer(host, port), signal);
    if (socket.authorized) return socket;
    socket.destroy();
    throw new Error(
      `the certificate at ${peerAddress} fails verification against this cluster's CA (${socket.authorizationError})`,
    );
  }
  if (!hasSecret) return undefined;
  if (isRequired || tls.requiredFor !== undefined) return await connectHttps(address, tls, signal);
  const { host, port } = splitAddress(address);
  if (tls.isInsecure === true || isLoopbackHost(host)) return undefined;
  // A name may resolve to loopback. Only the connection itself shows that, since the next lookup may differ.
  const plain = connectTcp({ host, port, noDelay: true }).on('error', () => {});
  try {
    await once(plain, 'connect', { signal });
  } catch (error) {
    plain.destroy();
    throw error;
  }
  if (isLoopback(plain.remoteAddress)) return plain;
  return await connectHttps(address, tls, signal, plain).catch((error: unknown) => {
    plain.destroy();
    throw error instanceof TlsRefusal ? new Error(`${error.message}. ${plainTextAdvice}`) : error;
  });
}

/** The callee offers no TLS, or cannot be verified. */
class TlsRefusal extends Error {}

const plainTextAdvice =
  'Passwords, tokens and data leave this machine only over TLS. For a node without tls.certificateFile, pass the CA of its cluster ' +
  'with --peers-authority-file. To use plain text on a network that you trust, pass --insecure';

/** @param connected a connection to `address` that has carried nothing yet */
async function connectHttps(
  address: string,
  tls: CallTls,
  signal: AbortSignal | undefined,
  connected?: Socket,
): Promise<TLSSocket> {
  const { connect } = await import('node:tls');
  const { host, port } = splitAddress(address);
  const files = [tls.authorityFile, tls.certificateFile, tls.keyFile];
  const [ca, cert, key] = await Promise.all(
    files.map((file) => (file === undefined ? undefined : readFile(file))),
  );
  const name = isIP(host) === 0 ? { servername: host } : {};
  // Verification is checked below, before anything is written.
  const options = {
    host,
    port,
    ...name,
    socket: connected,
    ca,
    cert,
    key,
    allowPartialTrustChain: true,
    rejectUnauthorized: false,
  };
  const socket = await handshake(connect(options), signal);
  const code = String(socket.authorizationError);
  const isMisnamed = code === 'ERR_TLS_CERT_ALTNAME_INVALID';
  // A connection within one machine cannot be intercepted, and certificates are rarely issued for 127.0.0.1.
  const isLocal = isLoopback(socket.remoteAddress) || socket.remoteAddress === socket.localAddress;
  if (socket.authorized || (isLocal && (ca === undefined || isMisnamed))) return socket;
  let isMember = false;
  try {
    isMember = await isMemberCertificate(socket.getPeerX509Certificate(), tls);
  } finally {
    if (!isMember) socket.destroy();
  }
  if (isMember) return socket;
  const advice = isMisnamed
    ? `it is not issued for ${host}`
    : 'specify its CA with tls.authorityFile or --tls-authority-file';
  throw new TlsRefusal(`its certificate fails verification (${code}): ${advice}; no password was sent`);
}

/** Returns true for an unexpired certificate that the CA of `peers` has signed. Its holder is a member, and has all secrets already. */
async function isMemberCertificate(
  certificate: X509Certificate | undefined,
  { peersAuthorityFile: file }: CallTls,
): Promise<boolean> {
  if (certificate === undefined || file === undefined || certificate.validToDate.getTime() <= Date.now())
    return false;
  const blocks = (await readFile(file, 'utf8')).match(
    /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g,
  );
  return (blocks ?? [])
    .map((pem) => new X509Certificate(pem))
    .some((authority) => certificate.checkIssued(authority) && certificate.verify(authority.publicKey));
}

async function handshake(socket: TLSSocket, signal: AbortSignal | undefined): Promise<TLSSocket> {
  // An error may arrive before the request listens for it; the request then fails on the closed socket.
  socket.on('error', () => {});
  try {
    await once(socket, 'secureConnect', { signal });
    return socket;
  } catch (error) {
    socket.destroy();
    const { code = '' } = error as NodeJS.ErrnoException;
    if (!code.startsWith('ERR_SSL_')) throw error;
    throw new TlsRefusal(
      `the TLS handshake failed (${code}): does the node have a certificate (tls.certificateFile)?`,
    );
  }
}
