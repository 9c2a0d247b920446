/**
 * Lets clients come by TLS or in plain text through one port: a TLS client begins with a byte that no command and no HTTP request
 * begins with. So a cluster takes up TLS without new ports, client by client.
 */

import type { Socket } from 'node:net';
import { createServer, type Server } from 'node:tls';
import { isLoopback } from '../../base/loopback.ts';
import type { Log } from '../../ports/log.ts';
import type { Certificates } from './certificates.ts';
import { hearFirst } from './tls-detection.ts';

export interface TlsDoorOptions {
  readonly certificates: Certificates;
  /** Clients of other machines must use TLS. */
  readonly isRequired: boolean;
  readonly log: Log;
}

/** A client has connected: it is to be served once it is known how it speaks. */
export type AcceptClient = (socket: Socket) => void;

/** A client that says nothing for so long is taken for one in plain text; a handshake may take so long, milliseconds. */
const patienceMs = 10_000;

export class TlsDoor {
  readonly #options: TlsDoorOptions;
  readonly #server: Server;
  readonly #serve: AcceptClient;

  /** @param serve given each client's socket, which by then shows and takes plain text */
  constructor(options: TlsDoorOptions, serve: AcceptClient) {
    const { certificates, log } = options;
    this.#options = options;
    this.#serve = serve;
    const requestCert = certificates.now.ca !== undefined;
    this.#server = createServer({
      ...certificates.now,
      requestCert,
      rejectUnauthorized: requestCert,
      handshakeTimeout: patienceMs,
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

  /** Takes a client that has connected. */
  readonly accept: AcceptClient = (socket) => {
    hearFirst(socket, patienceMs, (isTls) => {
      if (isTls) this.#handshake(socket);
      else if (this.#options.isRequired && !isLoopback(socket.remoteAddress)) this.#refuse(socket);
      else this.#serve(socket);
    });
  };

  #handshake(socket: Socket): void {
    // A client that rejects the certificate hangs up during the handshake; the socket must close then.
    socket.allowHalfOpen = false;
    this.#server.emit('connection', socket);
  }

  /** In the words of the Redis protocol: HTTP refuses by itself, request by request. */
  #refuse(socket: Socket): void {
    socket.on('error', () => {});
    socket.write('-ERR this node takes clients of other machines by TLS only: connect with rediss://\r\n');
    socket.destroySoon();
  }
}
