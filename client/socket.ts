/**
 * The TCP and TLS transport. The rest of the client uses only the `Transport` interface, so tests can
 * substitute their own.
 */

import { connect, type Socket } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';

/** Callbacks of a transport. `closed` is called exactly once, and last. */
export interface TransportEvents {
  opened(): void;
  /** The receiver takes ownership of `chunk`. */
  data(chunk: Uint8Array): void;
  /** Called when the send buffer has drained after `write` returned false. */
  drained(): void;
  closed(reason: string): void;
}

export interface Transport {
  /**
   * Sends bytes, which the caller must not modify afterwards.
   * @returns false if the send buffer is full (backpressure)
   */
  write(bytes: Uint8Array): boolean;
  /** Closes the transport immediately. */
  destroy(): void;
}

/** Opens a transport to a node. */
export type Dial = (host: string, port: number, events: TransportEvents) => Transport;

/** Options for Node.js's `tls.connect`, such as `ca`, `cert` and `key`. */
export type TlsOptions = Omit<ConnectionOptions, 'host' | 'port' | 'path' | 'socket'>;

const socketOptions = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 10_000 } as const;

export const dialTcp: Dial = (host, port, events) =>
  transportOf(connect({ host, port, ...socketOptions }), 'connect', events);

export function dialTls(options: TlsOptions): Dial {
  return (host, port, events) =>
    transportOf(connectTls({ ...socketOptions, ...options, host, port }), 'secureConnect', events);
}

function transportOf(
  socket: Socket,
  opened: 'connect' | 'secureConnect',
  events: TransportEvents,
): Transport {
  let reason = 'closed by the node';
  socket.on(opened, () => events.opened());
  socket.on('data', (chunk: Uint8Array) => events.data(chunk));
  socket.on('drain', () => events.drained());
  socket.on('error', (error) => {
    reason = error.message;
  });
  socket.on('close', () => events.closed(reason));
  return {
    write: (bytes) => socket.write(bytes),
    destroy: () => {
      reason = 'closed by the client';
      socket.destroy();
    },
  };
}
