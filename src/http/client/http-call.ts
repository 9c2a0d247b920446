/**
 * The HTTP client for all calls to a node, from the CLI or from another node. `call-tls.ts` decides when it
 * uses TLS.
 *
 * It uses `node:http` because `fetch` enforces the browsers' list of blocked ports, which cannot be disabled.
 * The list includes 10080, the HTTP port of `dure dev --port 8080`.
 */

import { type IncomingMessage, type RequestOptions, request } from 'node:http';
import { PEER_ADDRESS_HEADER, TLS_HEADER, TLS_PROBE_PATH } from '../plain-text.ts';
import { type CallTls, secureConnection, type TlsOffer } from './call-tls.ts';

export interface HttpCall {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'DELETE';
  /** Sent as JSON, if present. */
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  readonly login?: Login | undefined;
  /** The response holds a secret. A request with an Authorization header always counts as secret. */
  readonly isSecret?: boolean;
  /** Timeout for the complete response, in milliseconds. Default: none. */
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

export function tlsOfLogin(login: Login | undefined): CallTls | undefined {
  return typeof login === 'object' ? login.tls : undefined;
}

export function hasCredentials(login: Login | undefined): boolean {
  return headersOf(login).authorization !== undefined;
}

export function headersOf(login: Login | undefined): Readonly<Record<string, string>> {
  if (login === undefined) return {};
  const { user, password } = typeof login === 'string' ? { user: undefined, password: login } : login;
  if (user !== undefined) return { authorization: basicAuthorization(user, password ?? '') };
  if (password === undefined) return {};
  // A header holds only ASCII, and loses the spaces at its ends.
  const isToken = /^[!-~]+$/.test(password);
  return { authorization: isToken ? `Bearer ${password}` : basicAuthorization('default', password) };
}

/** The name ends at the first colon (RFC 7617), so a colon in it is percent-encoded. */
function basicAuthorization(user: string, password: string): string {
  return `Basic ${Buffer.from(`${user.replaceAll(':', '%3A')}:${password}`).toString('base64')}`;
}

export interface HttpResult {
  readonly status: number;
  /** The body as a stream. Must be read to its end, or the connection stays open. */
  readonly chunks: AsyncIterable<string>;
}

/**
 * Sends a request. Redirects are not followed.
 *
 * @param address `host:port` or `[::1]:port`
 * @throws Error here or while the body is read: a system error with its `code`, or one named `TimeoutError`.
 *   `wasNotSent` determines whether the node can have received the request.
 */
export async function httpCall(address: string, path: string, call: HttpCall = {}): Promise<HttpResult> {
  const { method = 'GET', body, login, timeoutMs } = call;
  const text = body === undefined ? undefined : JSON.stringify(body);
  const signal = timeoutMs === undefined ? undefined : AbortSignal.timeout(timeoutMs);
  const type = text === undefined ? {} : { 'content-type': 'application/json' };
  const headers = { ...call.headers, ...headersOf(login), ...type };
  const socket = await secureConnection({
    address,
    tls: tlsOfLogin(login) ?? {},
    hasSecret: call.isSecret === true || 'authorization' in headers,
    probe: () => probeTls(address, signal),
    signal,
  }).catch((error: unknown) => {
    const reason = signal?.aborted ? signal.reason : error;
    unsent.add(reason);
    throw reason;
  });
  // Each call uses its own connection, which is closed after the response.
  const connection = socket === undefined ? { agent: false } : { createConnection: () => socket };
  const response = await send(`http://${address}${path}`, { method, headers, signal, ...connection }, text);
  response.setEncoding('utf8');
  return { status: response.statusCode ?? 0, chunks: chunksOf(response, signal) };
}

const unsent = new WeakSet<object>();
const certificateRequired = 'ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED';

/** Returns true if a call failed before the node received the request. */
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

/** Asks a node, without credentials, whether it requires TLS. */
export async function probeTls(address: string, signal: AbortSignal | undefined): Promise<TlsOffer> {
  const response = await send(`http://${address}${TLS_PROBE_PATH}`, { method: 'HEAD', agent: false, signal });
  const { headers } = response.resume();
  return {
    isRequired: headers[TLS_HEADER] === 'required',
    peerAddress: headers[PEER_ADDRESS_HEADER]?.toString(),
  };
}

/** Yields the body. A timeout would look like a broken connection, so it is rethrown as a timeout. */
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

/** Reads the whole body. @throws Error if it is longer than `lengthMax` characters. */
export async function readBodyText(
  { chunks }: HttpResult,
  lengthMax: number = lengthMaxDefault,
): Promise<string> {
  let text = '';
  for await (const chunk of chunks) {
    text += chunk;
    if (text.length > lengthMax) throw new Error(`it answered more than ${lengthMax} characters`);
  }
  return text;
}

const errorMessages: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'nothing listens there',
  ENOTFOUND: 'the host name cannot be resolved',
  EAI_AGAIN: 'the host name cannot be looked up now',
  EHOSTUNREACH: 'the host cannot be reached',
  ENETUNREACH: 'the network cannot be reached',
  ECONNRESET: 'the connection was reset',
  [certificateRequired]:
    'it requires a client certificate: name one with --tls-certificate-file and --tls-key-file',
};

/** Describes a failed call for the user. */
export function describeCallError(error: unknown, timeoutMs?: number): string {
  const { name, message, code } = error as NodeJS.ErrnoException;
  if (name === 'TimeoutError' && timeoutMs !== undefined) return `no answer within ${timeoutMs / 1000} s`;
  return errorMessages[code ?? ''] ?? message;
}
