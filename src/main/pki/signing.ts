/**
 * What a node asks a member before it is one of its peers: to sign its certificate, or who the members are. It dials the port
 * for peers by TLS, says that it is a newcomer, and sends one line of JSON; the answer is a line, too.
 *
 * For a certificate it sends its name and its public key, and what lets it ask: a token, or the certificate that it has. Its private
 * key stays where it is.
 */

import { createHash } from 'node:crypto';
import { connect, type TLSSocket } from 'node:tls';
import { NEWCOMER_PROTOCOL } from '../../adapters/net/peer-tls.ts';
import type { JoinToken } from './join-token.ts';

export interface SignRequest {
  readonly nodeId: string;
  /** PEM. */
  readonly publicKey: string;
  /** Of a token; left out, the certificate counts with which it is asked. */
  readonly secret?: string;
}

/** Asks who the members are. */
export interface TopologyRequest {
  readonly topology: true;
}

export interface TopologyAnswer {
  /** As nodes exchange it, base64. */
  readonly topology: string;
}

/** In PEM. */
export interface SignAnswer {
  readonly certificate: string;
  readonly authority: string;
}

export interface SignRefusal {
  readonly problem: string;
}

const answerMsMax = 10_000;
/** Of a request: it may come from anybody. */
const requestBytesMax = 64 * 1024;
/** Of an answer: a topology of many members is long. */
const answerBytesMax = 16 * 1024 * 1024;

/** What a token knows a member by. */
export function keyMark(publicKey: Uint8Array): string {
  return createHash('sha256').update(publicKey).digest('base64url');
}

/** Asks the member that made a token. Never throws. */
export async function askByToken(token: JoinToken, request: SignRequest): Promise<SignAnswer | SignRefusal> {
  const [, host = '', port] = /^\[?(.*?)\]?:(\d+)$/.exec(token.signer) ?? [];
  const socket = connect({
    host,
    port: Number(port),
    ALPNProtocols: [NEWCOMER_PROTOCOL],
    rejectUnauthorized: false,
    minVersion: 'TLSv1.3',
  });
  // The secret must not be told to anybody else.
  const fault = (): string | undefined => {
    const shown = socket.getPeerX509Certificate()?.publicKey.export({ type: 'spki', format: 'der' });
    return shown !== undefined && keyMark(shown) === token.signerKey
      ? undefined
      : 'is not the node that issued the token, or its key has changed';
  };
  return await askToSign(socket, fault, { ...request, secret: token.secret });
}

/**
 * Sends the request when it is sure who is at the other end. Never throws.
 * @param fault says what speaks against whoever is there
 */
export async function askToSign(
  socket: TLSSocket,
  fault: () => string | undefined,
  request: SignRequest,
): Promise<SignAnswer | SignRefusal> {
  const { certificate, authority, problem } = await askMember<SignAnswer>(socket, fault, request);
  if (certificate !== undefined && authority !== undefined) return { certificate, authority };
  return { problem: problem ?? 'its response is malformed' };
}

/** Asks a member for anything: see `askToSign`. What it answers may be anything, too. */
export async function askMember<T>(
  socket: TLSSocket,
  fault: () => string | undefined,
  request: object,
  answerMs: number = answerMsMax,
): Promise<Partial<T & SignRefusal>> {
  socket.on('secureConnect', () => {
    const reason = fault();
    if (reason === undefined) socket.write(`${JSON.stringify(request)}\n`);
    else socket.destroy(new Error(`the server at that address ${reason}`));
  });
  try {
    const answer: unknown = JSON.parse(await lineFrom(socket, answerMs, answerBytesMax));
    return typeof answer === 'object' && answer !== null ? answer : {};
  } catch (error) {
    const refusal: SignRefusal = { problem: (error as Error).message };
    return refusal as Partial<T & SignRefusal>;
  } finally {
    socket.destroy();
  }
}

/** The first line that comes. @throws Error if none does in time, or it is too long */
export async function lineFrom(
  socket: TLSSocket,
  answerMs: number = answerMsMax,
  lineBytesMax: number = requestBytesMax,
): Promise<string> {
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  let text = '';
  const timer = setTimeout(() => reject(new Error(`no response for ${answerMs / 1000} s`)), answerMs);
  socket.on('error', reject);
  socket.on('close', () => reject(new Error('the connection was closed')));
  socket.on('data', (chunk: Buffer) => {
    text += chunk.toString('latin1');
    const end = text.indexOf('\n');
    if (end >= 0) resolve(text.slice(0, end));
    else if (text.length > lineBytesMax) reject(new Error('its response is too long'));
  });
  try {
    return await promise;
  } finally {
    clearTimeout(timer);
  }
}
