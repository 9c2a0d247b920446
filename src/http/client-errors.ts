/**
 * Handles input that is not a valid request: malformed HTTP, oversized headers, or a request that arrives too
 * slowly. The client receives a problem response if possible, and the connection is closed.
 *
 * Responses on a connection must be sent in request order. If malformed input follows a pipelined write, a
 * 400 sent first would be read as that write's response, "nothing was done". So the error waits until the
 * earlier requests have been answered.
 */

import type { Server } from 'node:http';
import type { Duplex } from 'node:stream';
import { PROBLEM_TYPE, Problem, type ProblemCode, problemBody, problemHeaders } from './api/problem.ts';
import type { Connections } from './connections.ts';

/**
 * How long a rejected connection stays open, in milliseconds. Closing it immediately could discard the last
 * response.
 */
const lingerMs = 1000;

export interface ClientErrorLimits {
  /** Limit on a request's URL and headers, in bytes. */
  readonly headerBytesMax: number;
  /** Time allowed for receiving a request, in milliseconds. */
  readonly arrivalMsMax: number;
}

/** An error with a code from Node.js or its HTTP parser. */
type ParserError = Error & { readonly code?: string };

export class ClientErrorHandler {
  readonly #limits: ClientErrorLimits;
  readonly #connections: Connections;
  /** Connections that have been sent their final response. */
  readonly #ended: WeakSet<Duplex> = new WeakSet();

  /** Also handles `Expect` and `CONNECT`, which Node.js would otherwise handle without a problem response. */
  constructor(server: Server, connections: Connections, limits: ClientErrorLimits) {
    this.#limits = limits;
    this.#connections = connections;
    // A server may ignore an unknown `Expect` value (RFC 9110, 10.1.1).
    server.on('checkExpectation', (request, response) => server.emit('request', request, response));
    server.on('checkContinue', (request, response) => {
      // For a pipelined request, Node.js would send "100 Continue" between the headers and the body of its
      // response.
      if (connections.of(request.socket)?.isIdle !== false) response.writeContinue();
      server.emit('request', request, response);
    });
    server.on('connect', (_request, socket) => {
      const detail = 'CONNECT is not allowed: this server is not a proxy; nothing was done';
      const allow = 'GET, HEAD, PUT, PATCH, POST, DELETE';
      this.#end(socket, new Problem('method-not-allowed', detail, 'fail', { allow }));
    });
  }

  /** Responds to a parse error or request timeout, and closes the connection. */
  reject(error: ParserError, socket: Duplex): void {
    // Ignore further errors after the final response.
    if (this.#ended.has(socket)) return;
    if (error.code === 'ECONNRESET' || !socket.writable) {
      socket.destroy();
      return;
    }
    const connection = this.#connections.of(socket);
    // Wait only for complete requests. An incomplete one caused the error and was never executed.
    if (connection?.hasCompleteRequest === true) {
      connection.onAnswered ??= () => this.reject(error, socket);
      return;
    }
    this.#end(socket, this.#problemOf(error));
  }

  #problemOf({ code }: ParserError): Problem {
    const { headerBytesMax, arrivalMsMax } = this.#limits;
    const kinds: Readonly<Record<string, readonly [ProblemCode, string]>> = {
      HPE_HEADER_OVERFLOW: [
        'headers-too-large',
        `the URL and headers are larger than ${headerBytesMax} bytes; nothing was done`,
      ],
      ERR_HTTP_REQUEST_TIMEOUT: [
        'request-timeout',
        `the request did not arrive within ${arrivalMsMax} ms; nothing was done`,
      ],
    };
    const malformed = ['invalid', 'this is not a request in HTTP/1.1; nothing was done'] as const;
    const [kind, detail] = kinds[code ?? ''] ?? malformed;
    return new Problem(kind, detail, 'fail');
  }

  /**
   * Writes a response directly to the socket, because the server has no request object for it, and closes the
   * connection.
   */
  #end(socket: Duplex, problem: Problem): void {
    this.#ended.add(socket);
    const timer = setTimeout(() => socket.destroy(), lingerMs).unref();
    socket.once('close', () => clearTimeout(timer));
    const body = problemBody(problem, false);
    const text = JSON.stringify(body);
    const headers = {
      'content-type': PROBLEM_TYPE,
      'content-length': String(Buffer.byteLength(text)),
      'cache-control': 'no-store',
      connection: 'close',
      ...problemHeaders(problem),
    };
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    socket.end(`HTTP/1.1 ${body.status} ${body.title}\r\n${lines.join('')}\r\n${text}`);
  }
}
