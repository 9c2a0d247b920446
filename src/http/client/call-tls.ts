/**
 * Chooses the connection for an HTTP call to a node, so that a password or a join token is not sent in plain text where TLS is required.
 *
 * | Condition, first match | Connection |
 * |---|---|
 * | the caller asked for HTTPS | HTTPS |
 * | caller and callee are nodes that use TLS between nodes | the callee's peer port, with mutual TLS |
 * | the call carries no secret | plain text |
 * | the caller's or the callee's configuration has `tls.required` | HTTPS |
 * | otherwise | plain text |
 *
 * The callee's part is learned from an unauthenticated probe. Only the caller's own setting protects against an attacker who can
 * alter that response. A failed handshake never falls back to plain text.
 */

import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { splitAddress } from '../../base/address.ts';
import { isLoopback } from '../../base/loopback.ts';

/** The caller's TLS settings. Files are read for each connection, so they may be replaced at any time. */
export interface CallTls {
  /** Which calls use TLS regardless of the probe's result. */
  readonly requiredFor?: 'all' | 'secrets' | undefined;
  /** CA file for verifying the callee's certificate. Default: the CAs that Node.js trusts. */
  readonly authorityFile?: string | undefined;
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

/** Converts the `tls` section of a node's configuration into settings for outgoing calls. */
export function callTlsOf(
  tls: (Omit<CallTls, 'requiredFor'> & { readonly required: boolean }) | undefined,
): CallTls {
  if (tls === undefined) return {};
  const { required, authorityFile, certificateFile, keyFile } = tls;
  return { requiredFor: required ? 'secrets' : undefined, authorityFile, certificateFile, keyFile };
}

export interface ConnectOptions {
  readonly address: string;
  readonly tls: CallTls;
  readonly hasSecret: boolean;
  readonly probe: () => Promise<TlsOffer>;
  readonly signal: AbortSignal | undefined;
}

/**
 * Returns a verified TLS connection, or undefined if the call may use plain text.
 *
 * @throws Error if a required TLS connection cannot be established; no secret has been sent
 */
export async function secureConnection(request: ConnectOptions): Promise<TLSSocket | undefined> {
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
  const needsTls = hasSecret && (isRequired || tls.requiredFor !== undefined);
  return needsTls ? await connectHttps(address, tls, signal) : undefined;
}

async function connectHttps(
  address: string,
  tls: CallTls,
  signal: AbortSignal | undefined,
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
  socket.destroy();
  const advice = isMisnamed
    ? `it is not issued for ${host}`
    : 'specify its CA with tls.authorityFile or --tls-authority-file';
  throw new Error(`its certificate fails verification (${code}): ${advice}; no password was sent`);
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
    throw new Error(
      `the TLS handshake failed (${code}): does the node have a certificate (tls.certificateFile)?`,
    );
  }
}
