/**
 * An HTTP request to a node, on `node:http`. Every call of a command or a node goes through here, and uses TLS as `call-tls.ts` says.
 *
 * `fetch` would do, but it keeps the rules that protect people who browse: it refuses ports on which other
 * services are usual (10080, the HTTP port of `dure dev --port 8080`, is one), and no setting changes that.
 */

import { type IncomingMessage, type RequestOptions, request } from 'node:http';
import { PEER_ADDRESS_HEADER, TLS_HEADER, TLS_PROBE_PATH } from '../../http/plain-text.ts';
import { type CallTls, secureConnection, type TlsOffer } from './call-tls.ts';

export interface HttpCall {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'DELETE';
  /** Sent as JSON; left out, nothing is. */
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  readonly login?: Login | undefined;
  /** The response holds a secret. A request with an Authorization header always counts as secret. */
  readonly isSecret?: boolean;
  /** The whole answer must be there by then, milliseconds; left out, it is waited for. */
  readonly timeoutMs?: number;
}

/** The caller's credentials and TLS settings. A string, or a password without a user, is that of the default user. */
export type Login =
  | string
  | {
      readonly user?: string | undefined;
      readonly password?: string | undefined;
      readonly tls?: CallTls | undefined;
    };

export function hasCredentials(login: Login | undefined): boolean {
  return headersOf(login).authorization !== undefined;
}

export function headersOf(login: Login | undefined): Readonly<Record<string, string>> {
  if (login === undefined) return {};
  if (typeof login === 'string') return { authorization: `Bearer ${login}` };
  const { user, password } = login;
  if (user === undefined) return headersOf(password);
  return { authorization: `Basic ${Buffer.from(`${user}:${password ?? ''}`).toString('base64')}` };
}

export interface HttpAnswer {
  readonly status: number;
  /** The text as it comes. Read it to its end, or the connection stays. */
  readonly chunks: AsyncIterable<string>;
}

/** An address as `host:port` shows it. */
export function addressWords(host: string, port: number): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}

/**
 * Redirects are not followed.
 * @param address `host:port` or `[::1]:port`.
 * @throws Error, here or while the answer is read: that of the system, with its `code`, or one named
 *   `TimeoutError` when the time was over. `wasNotSent` tells whether the node can have received the request.
 */
export async function httpCall(address: string, path: string, call: HttpCall = {}): Promise<HttpAnswer> {
  const { method = 'GET', body, login, timeoutMs } = call;
  const text = body === undefined ? undefined : JSON.stringify(body);
  const signal = timeoutMs === undefined ? undefined : AbortSignal.timeout(timeoutMs);
  const type = text === undefined ? {} : { 'content-type': 'application/json' };
  const headers = { ...call.headers, ...headersOf(login), ...type };
  const socket = await secureConnection({
    address,
    tls: (typeof login === 'object' ? login.tls : undefined) ?? {},
    hasSecret: call.isSecret === true || 'authorization' in headers,
    probe: () => probeTls(address, signal),
    signal,
  }).catch((error: unknown) => {
    const reason = signal?.aborted ? signal.reason : error;
    unsent.add(reason);
    throw reason;
  });
  // A connection of its own, closed after the answer.
  const connection = socket === undefined ? { agent: false } : { createConnection: () => socket };
  const response = await send(`http://${address}${path}`, { method, headers, signal, ...connection }, text);
  response.setEncoding('utf8');
  return { status: response.statusCode ?? 0, chunks: chunksOf(response, signal) };
}

const unsent = new WeakSet<object>();
const certificateRequired = 'ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED';

/** Whether a call failed before the node received the request. */
export function wasNotSent(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return code === 'ECONNREFUSED' || code === certificateRequired || unsent.has(error as object);
}

function send(url: string, options: RequestOptions, text?: string): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const sent = request(url, options);
    sent.on('error', (error) => reject(options.signal?.aborted ? options.signal.reason : error));
    sent.on('response', resolve);
    sent.end(text);
  });
}

async function probeTls(address: string, signal: AbortSignal | undefined): Promise<TlsOffer> {
  const response = await send(`http://${address}${TLS_PROBE_PATH}`, { method: 'HEAD', agent: false, signal });
  const { statusCode, headers } = response.resume();
  return {
    isRequired: statusCode === 426 || headers[TLS_HEADER] === 'required',
    peerAddress: headers[PEER_ADDRESS_HEADER]?.toString(),
  };
}

/** An answer that is cut off because its time is over ends as if the connection had broken: says which it was. */
async function* chunksOf(
  response: AsyncIterable<string>,
  signal: AbortSignal | undefined,
): AsyncIterable<string> {
  try {
    yield* response;
  } catch (error) {
    throw signal?.aborted ? signal.reason : error;
  }
}

const lengthMaxDefault = 16 * 1024 * 1024;

/** Reads an answer to its end. @throws Error when it is longer than `lengthMax` characters. */
export async function wholeText(
  { chunks }: HttpAnswer,
  lengthMax: number = lengthMaxDefault,
): Promise<string> {
  let text = '';
  for await (const chunk of chunks) {
    text += chunk;
    if (text.length > lengthMax) throw new Error(`it answered more than ${lengthMax} characters`);
  }
  return text;
}

const words: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'nothing listens there',
  ENOTFOUND: 'the host name is not known',
  EAI_AGAIN: 'the host name cannot be looked up now',
  EHOSTUNREACH: 'the host cannot be reached',
  ENETUNREACH: 'the network cannot be reached',
  ECONNRESET: 'the connection was reset',
  [certificateRequired]:
    'it requires a client certificate: name one with --tls-certificate-file and --tls-key-file',
};

/** What went wrong with a call, for people. */
export function problemWords(error: unknown, timeoutMs?: number): string {
  const { name, message, code } = error as NodeJS.ErrnoException;
  if (name === 'TimeoutError' && timeoutMs !== undefined) return `no answer within ${timeoutMs / 1000} s`;
  return words[code ?? ''] ?? message;
}
