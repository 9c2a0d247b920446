/**
 * The enrollment protocol, by which a node that is not connected as a peer asks a member to sign its
 * certificate or to send the topology. The node connects to the peer port with TLS and the enrollment ALPN
 * protocol. The request and the response are each one line of JSON.
 *
 * A signing request carries the node's ID and public key, and is authorized by a join token or by the node's
 * current certificate. The private key never leaves the node.
 */

import { createHash } from 'node:crypto';
import { connect, type TLSSocket } from 'node:tls';
import { splitAddress } from '../../base/address.ts';
import { JOINING_NODE_PROTOCOL } from '../net/peer-tls.ts';
import type { JoinToken } from './join-token.ts';

export interface SignRequest {
  readonly nodeId: string;
  /** In PEM. */
  readonly publicKey: string;
  /** The join token's secret. If absent, the connection's client certificate authorizes the request. */
  readonly secret?: string;
}

/** A request for the current topology. */
export interface TopologyFetchRequest {
  readonly topology: true;
}

export interface TopologyFetchAnswer {
  /** The topology's wire encoding, in base64. */
  readonly topology: string;
}

/** The signed certificate and the CA certificate, in PEM. */
export interface SignAnswer {
  readonly certificate: string;
  readonly authority: string;
}

export interface SignRejection {
  readonly problem: string;
}

const responseTimeoutMs = 10_000;
/** Small, because requests are unauthenticated. */
const requestBytesMax = 64 * 1024;
/** Large enough for the topology of a large cluster. */
const responseBytesMax = 16 * 1024 * 1024;

/** Returns the key fingerprint by which a token identifies its issuer. */
export function keyFingerprint(publicKey: Uint8Array): string {
  return createHash('sha256').update(publicKey).digest('base64url');
}

/** Requests a certificate from the member that issued the token. Never throws. */
export async function requestWithToken(
  token: JoinToken,
  request: SignRequest,
): Promise<SignAnswer | SignRejection> {
  const socket = connect({
    ...splitAddress(token.signer),
    ALPNProtocols: [JOINING_NODE_PROTOCOL],
    rejectUnauthorized: false,
    minVersion: 'TLSv1.3',
  });
  // Check the issuer's key before sending the secret.
  const verify = (): string | undefined => {
    const publicKey = socket.getPeerX509Certificate()?.publicKey.export({ type: 'spki', format: 'der' });
    return publicKey !== undefined && keyFingerprint(publicKey) === token.signerKey
      ? undefined
      : 'is not the node that issued the token, or its key has changed';
  };
  return await requestSigning(socket, verify, { ...request, secret: token.secret });
}

/**
 * Sends a signing request after verifying the server. Never throws.
 *
 * @param verify returns a reason to reject the server, if there is one
 */
export async function requestSigning(
  socket: TLSSocket,
  verify: () => string | undefined,
  request: SignRequest,
): Promise<SignAnswer | SignRejection> {
  const { certificate, authority, problem } = await callMember<SignAnswer>(socket, verify, request);
  if (certificate !== undefined && authority !== undefined) return { certificate, authority };
  return { problem: problem ?? 'its response is malformed' };
}

/** Sends any request as `requestSigning` does. The response is not validated. */
export async function callMember<T>(
  socket: TLSSocket,
  verify: () => string | undefined,
  request: object,
  timeoutMs: number = responseTimeoutMs,
): Promise<Partial<T & SignRejection>> {
  socket.on('secureConnect', () => {
    const reason = verify();
    if (reason === undefined) socket.write(`${JSON.stringify(request)}\n`);
    else socket.destroy(new Error(`the server at that address ${reason}`));
  });
  try {
    const answer: unknown = JSON.parse(await readLine(socket, timeoutMs, responseBytesMax));
    return typeof answer === 'object' && answer !== null ? answer : {};
  } catch (error) {
    const rejection: SignRejection = { problem: (error as Error).message };
    return rejection as Partial<T & SignRejection>;
  } finally {
    socket.destroy();
  }
}

/** Reads the first line. @throws Error on a timeout, or if the line is too long */
export async function readLine(
  socket: TLSSocket,
  timeoutMs: number = responseTimeoutMs,
  lineBytesMax: number = requestBytesMax,
): Promise<string> {
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  let text = '';
  using _timer = setTimeout(() => reject(new Error(`no response for ${timeoutMs / 1000} s`)), timeoutMs);
  socket.on('error', reject);
  socket.on('close', () => reject(new Error('the connection was closed')));
  socket.on('data', (chunk: Buffer) => {
    text += chunk.toString('latin1');
    const end = text.indexOf('\n');
    if (end >= 0) resolve(text.slice(0, end));
    else if (text.length > lineBytesMax) reject(new Error('its response is too long'));
  });
  return await promise;
}
