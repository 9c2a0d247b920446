/**
 * An accepted connection: the half of a TCP transport that receives from one peer.
 *
 * Whoever connects must say a proper hello in time, else the connection is closed and the reason logged at both ends;
 * after the welcome, frames are handed on whole. Nothing but the welcome or the refusal is ever sent on this
 * connection.
 *
 * Sockets read into memory that is used again. Who gets a frame may keep it, so what was read is copied once, into slabs:
 * memory of its own for each read costs more than that, to make and to collect.
 */

import type { Socket } from 'node:net';
import { CodedError } from '../../base/errors.ts';
import { Slab } from '../../base/slab.ts';
import type { Log, LogLevel } from '../../ports/log.ts';
import { GONE_MS, type NodeId } from '../../ports/transport.ts';
import { FRAME_BYTES_MAX } from '../../wire/frame.ts';
import { FrameSplitter } from '../../wire/frame-splitter.ts';
import { decodeHandshake, encodeHandshake, HANDSHAKE_BYTES_MAX, type Hello } from '../../wire/handshake.ts';
import { TLS_HANDSHAKE_BYTE } from './tls-detection.ts';

/** Hands all that comes from a socket to `take`, in memory that is only good during the call. */
export type ReadFrom = (socket: Socket, take: (chunk: Uint8Array) => void) => void;

const slab = new Slab();

export interface AcceptedHost {
  readonly nodeId: NodeId;
  readonly bootId: number;
  readonly handshakeTimeoutMs: number;
  readonly log: Log;
  readonly readFrom: ReadFrom;
  /** Milliseconds, monotonic. */
  readonly monotonic: () => number;
  /** Judges a hello: undefined takes the connection, else the reason for the refusal. */
  readonly onHello: (connection: AcceptedConnection, hello: Hello, socket: Socket) => string | undefined;
  /** How loudly a refusal is told. */
  readonly refusalLevel: (hello: Hello, reason: string) => LogLevel;
  readonly onFrame: (peer: NodeId, frame: Uint8Array) => void;
  readonly onClosed: (connection: AcceptedConnection) => void;
}

export class AcceptedConnection {
  readonly #host: AcceptedHost;
  readonly #socket: Socket;
  readonly #splitter: FrameSplitter;
  #timer: ReturnType<typeof setTimeout>;
  #hello: Hello | undefined = undefined;
  /** What still comes is not read any more. */
  #isRefused = false;
  #handling = false;
  #heardAt = 0;

  constructor(socket: Socket, host: AcceptedHost) {
    this.#host = host;
    this.#socket = socket;
    this.#splitter = new FrameSplitter((frame) => this.#take(frame), HANDSHAKE_BYTES_MAX);
    this.#timer = setTimeout(
      () => this.close(`no hello within ${host.handshakeTimeoutMs} ms`),
      host.handshakeTimeoutMs,
    );
    socket.setNoDelay(true);
    socket.setKeepAlive(true, 5000);
    host.readFrom(socket, (chunk) => this.#push(chunk));
    // 'close' follows and cleans up; there is nothing to say that 'peer-down' at the dialler does not.
    socket.on('error', () => {});
    socket.on('close', () => {
      clearTimeout(this.#timer);
      host.onClosed(this);
    });
  }

  /** Who is at the other end; undefined before a hello was welcomed. */
  get peer(): NodeId | undefined {
    return this.#hello?.nodeId;
  }

  /** The boot id the peer showed in its hello. */
  get bootId(): number | undefined {
    return this.#hello?.bootId;
  }

  /** The protocol version of the connection; undefined before a hello was welcomed. */
  get version(): number | undefined {
    return this.#hello?.protocolVersion;
  }

  /** When bytes last came, on the monotonic clock. */
  get heardAt(): number {
    return this.#heardAt;
  }

  /** Drops the connection. A `reason` is logged; without one it goes silently. */
  close(reason?: string): void {
    if (reason !== undefined && !this.#socket.destroyed) {
      this.#host.log.write('warn', 'peer-connection-closed', {
        peer: this.peer,
        from: this.#socket.remoteAddress,
        reason,
      });
    }
    this.#socket.destroy();
  }

  /** The peer is no member any more: what it still sends is taken for a while, then the connection is dropped. */
  finish(): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.close(), GONE_MS);
  }

  /** The peer is a member again. */
  resume(): void {
    clearTimeout(this.#timer);
  }

  #push(chunk: Uint8Array): void {
    if (this.#isRefused) return;
    this.#heardAt = this.#host.monotonic();
    if (this.#hello === undefined && chunk[0] === TLS_HANDSHAKE_BYTE) {
      this.close('it uses TLS, and this node has no peer certificate');
      return;
    }
    try {
      this.#splitter.push(slab.copy(chunk));
    } catch (error) {
      // What the node throws is a bug and must not be mistaken for a bad stream.
      if (this.#handling || !(error instanceof CodedError)) throw error;
      this.close(error.message);
    }
  }

  #take(frame: Uint8Array): void {
    if (this.#socket.destroyed || this.#isRefused) return;
    if (this.#hello === undefined) {
      this.#greet(frame);
      return;
    }
    this.#handling = true;
    this.#host.onFrame(this.#hello.nodeId, frame);
    this.#handling = false;
  }

  #greet(frame: Uint8Array): void {
    const hello = decodeHandshake(frame);
    if (hello.kind !== 'hello')
      throw new CodedError('protocol', 'none', `expected a hello, received a ${hello.kind}`);
    clearTimeout(this.#timer);
    const reason = this.#host.onHello(this, hello, this.#socket);
    if (reason !== undefined) {
      this.#isRefused = true;
      this.#host.log.write(this.#host.refusalLevel(hello, reason), 'peer-refused', {
        peer: hello.nodeId,
        from: this.#socket.remoteAddress,
        reason,
      });
      this.#socket.end(encodeHandshake({ kind: 'refusal', reason }), () => this.#socket.destroy());
      return;
    }
    this.#hello = hello;
    this.#splitter.frameBytesMax = FRAME_BYTES_MAX;
    this.#socket.write(
      encodeHandshake({ kind: 'welcome', nodeId: this.#host.nodeId, bootId: this.#host.bootId }),
    );
  }
}
