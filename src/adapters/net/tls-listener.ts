/**
 * Serves TLS and plaintext clients on one port. A TLS handshake starts with a byte that no command or HTTP
 * request starts with, so a cluster can migrate to TLS one client at a time, without new ports.
 */

import type { Socket } from 'node:net';
import { createServer, type Server } from 'node:tls';
import { isLoopback } from '../../base/loopback.ts';
import type { Log } from '../../ports/log.ts';
import type { Certificates } from './certificates.ts';
import { detectTls } from './tls-detection.ts';

export interface TlsListenerOptions {
  readonly certificates: Certificates;
  /** If true, clients that are not on the loopback interface must use TLS. */
  readonly isRequired: boolean;
  readonly log: Log;
}

/** Handles a new client connection. */
export type AcceptClient = (socket: Socket) => void;

/** Limit for the TLS handshake. A client that is silent for this long is treated as plaintext. */
const handshakeTimeoutMs = 10_000;

export class TlsListener {
  readonly #options: TlsListenerOptions;
  readonly #server: Server;
  readonly #serve: AcceptClient;

  /** @param serve receives each client's socket, which reads and writes plaintext by then */
  constructor(options: TlsListenerOptions, serve: AcceptClient) {
    const { certificates, log } = options;
    this.#options = options;
    this.#serve = serve;
    const requestCert = certificates.now.ca !== undefined;
    this.#server = createServer({
      ...certificates.now,
      requestCert,
      rejectUnauthorized: requestCert,
      handshakeTimeout: handshakeTimeoutMs,
    });
    certificates.onChange((now) => this.#server.setSecureContext(now));
    this.#server.on('secureConnection', (socket) => {
      socket.allowHalfOpen = true;
      serve(socket);
    });
    this.#server.on('tlsClientError', (error, socket) => {
      log.write('info', 'tls-client-refused', { address: socket.remoteAddress ?? '', error: error.message });
      // After a handshake timeout Node.js leaves the socket open.
      socket.destroy();
    });
  }

  /** Accepts a client connection, in TLS or plaintext. */
  readonly accept: AcceptClient = (socket) => {
    detectTls(socket, handshakeTimeoutMs, (isTls) => {
      if (isTls) this.#handshake(socket);
      else if (this.#options.isRequired && !isLoopback(socket.remoteAddress)) this.#reject(socket);
      else this.#serve(socket);
    });
  };

  #handshake(socket: Socket): void {
    // A client that rejects the certificate hangs up during the handshake; the socket must close then.
    socket.allowHalfOpen = false;
    this.#server.emit('connection', socket);
  }

  /** Rejects with a RESP error. The HTTP server does its own rejecting, per request. */
  #reject(socket: Socket): void {
    socket.on('error', () => {});
    socket.write('-ERR this node requires TLS for remote clients: connect with rediss://\r\n');
    socket.destroySoon();
  }
}
