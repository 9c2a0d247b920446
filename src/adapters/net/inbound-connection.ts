/**
 * An inbound connection: the half of the TCP transport that receives from one peer.
 *
 * The peer must send a valid hello in time; otherwise the connection is closed and both ends log the reason.
 * After the welcome, complete frames are passed to the host. Only the welcome or the refusal is ever sent on
 * this connection.
 *
 * Sockets read into a reused buffer, but the receiver of a frame may retain it, so each chunk is copied once
 * into a slab. That is cheaper than allocating and collecting a buffer per read.
 */

import type { Socket } from 'node:net';
import { CodedError } from '../../base/errors.ts';
import { Slab } from '../../base/slab.ts';
import type { Log, LogLevel } from '../../ports/log.ts';
import { GONE_MS, type NodeId } from '../../ports/transport.ts';
import { FRAME_BYTES_MAX } from '../../wire/frame.ts';
import { FrameSplitter } from '../../wire/frame-splitter.ts';
import {
  decodeHandshake,
  encodeHandshake,
  HANDSHAKE_BYTES_MAX,
  type Hello,
  type Refusal,
  type Welcome,
} from '../../wire/handshake.ts';
import { TLS_HANDSHAKE_BYTE } from './tls-detection.ts';

/** Passes each chunk from `socket` to `take`. The chunk's memory is valid only during the call. */
export type ReadFrom = (socket: Socket, take: (chunk: Uint8Array) => void) => void;

const slab = new Slab();

export interface InboundHost {
  readonly handshakeTimeoutMs: number;
  readonly log: Log;
  readonly readFrom: ReadFrom;
  /** Monotonic time in milliseconds. */
  readonly monotonic: () => number;
  /** Validates a hello, and returns the answer. */
  readonly onHello: (connection: InboundConnection, hello: Hello, socket: Socket) => Welcome | Refusal;
  /** Returns the log level for a refusal. */
  readonly refusalLevel: (hello: Hello, reason: string) => LogLevel;
  readonly onFrame: (peer: NodeId, frame: Uint8Array) => void;
  readonly onClosed: (connection: InboundConnection) => void;
}

export class InboundConnection {
  readonly #host: InboundHost;
  readonly #socket: Socket;
  readonly #splitter: FrameSplitter;
  #timer: ReturnType<typeof setTimeout>;
  #hello: Hello | undefined = undefined;
  /** Once refused, further input is ignored. */
  #isRefused = false;
  #handling = false;
  #receivedAt = 0;

  constructor(socket: Socket, host: InboundHost) {
    this.#host = host;
    this.#socket = socket;
    this.#splitter = new FrameSplitter((frame) => this.#onFrame(frame), HANDSHAKE_BYTES_MAX);
    this.#timer = setTimeout(
      () => this.close(`no hello within ${host.handshakeTimeoutMs} ms`),
      host.handshakeTimeoutMs,
    );
    socket.setNoDelay(true);
    socket.setKeepAlive(true, 5000);
    host.readFrom(socket, (chunk) => this.#push(chunk));
    // 'close' follows and cleans up. The dialing node already logs the error as 'peer-down'.
    socket.on('error', () => {});
    socket.on('close', () => {
      clearTimeout(this.#timer);
      host.onClosed(this);
    });
  }

  /** The peer's id; undefined until its hello is accepted. */
  get peer(): NodeId | undefined {
    return this.#hello?.nodeId;
  }

  /** The boot id in the peer's hello. */
  get bootId(): number | undefined {
    return this.#hello?.bootId;
  }

  /** Monotonic time at which bytes last arrived. */
  get receivedAt(): number {
    return this.#receivedAt;
  }

  /** Closes the connection, and logs `reason` if given. */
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

  /** Called when the peer is no longer a member: keeps receiving for `GONE_MS`, then closes. */
  finish(): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.close(), GONE_MS);
  }

  /** Cancels `finish` because the peer is a member again. */
  resume(): void {
    clearTimeout(this.#timer);
  }

  #push(chunk: Uint8Array): void {
    if (this.#isRefused) return;
    this.#receivedAt = this.#host.monotonic();
    if (this.#hello === undefined && chunk[0] === TLS_HANDSHAKE_BYTE) {
      this.close('it uses TLS, and this node has no peer certificate');
      return;
    }
    try {
      this.#splitter.push(this.#splitter.copies(chunk.length) ? chunk : slab.copy(chunk));
    } catch (error) {
      // An exception from the node is a bug and must not be mistaken for a corrupt stream.
      if (this.#handling || !(error instanceof CodedError)) throw error;
      this.close(error.message);
    }
  }

  #onFrame(frame: Uint8Array): void {
    if (this.#socket.destroyed || this.#isRefused) return;
    if (this.#hello === undefined) {
      this.#handleHello(frame);
      return;
    }
    this.#handling = true;
    this.#host.onFrame(this.#hello.nodeId, frame);
    this.#handling = false;
  }

  #handleHello(frame: Uint8Array): void {
    const hello = decodeHandshake(frame);
    if (hello.kind !== 'hello')
      throw new CodedError('protocol', 'none', `expected a hello, received a ${hello.kind}`);
    clearTimeout(this.#timer);
    const answer = this.#host.onHello(this, hello, this.#socket);
    if (answer.kind === 'refusal') {
      this.#refuse(hello, answer);
      return;
    }
    this.#hello = hello;
    this.#splitter.frameBytesMax = FRAME_BYTES_MAX;
    this.#socket.write(encodeHandshake(answer));
  }

  #refuse(hello: Hello, refusal: Refusal): void {
    const { reason, isPending, greeting } = refusal;
    this.#isRefused = true;
    this.#host.log.write(isPending ? 'debug' : this.#host.refusalLevel(hello, reason), 'peer-refused', {
      peer: hello.nodeId,
      from: this.#socket.remoteAddress,
      reason,
    });
    // Without a greeting the refusal would look final, whereas a peer soon retries a connection that was closed.
    if (isPending && greeting === undefined) this.#socket.destroy();
    else this.#socket.end(encodeHandshake(refusal), () => this.#socket.destroy());
  }
}
