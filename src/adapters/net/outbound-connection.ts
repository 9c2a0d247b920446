/**
 * A dialled connection: the half of a TCP transport that sends to one peer.
 *
 * It dials, says hello, waits for a welcome, and is then `up` until the connection breaks; after a loss it dials again,
 * soon at first and then less often, with jitter so that a cluster does not redial in step. After a refusal (a wrong
 * configuration, which nobody corrects within seconds) it waits longer.
 *
 * It says hello in the latest protocol version, and to a peer that is of an older release once more, at once,
 * in an older version (`src/wire/handshake.ts`).
 *
 * The wait is counted from the start of the attempt before, so that an attempt which hung until its
 * timeout is followed by the next one at once: after a cut link heals it is in use within a second.
 */

import { connect, type Socket } from 'node:net';
import { CodedError } from '../../base/errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Log, LogLevel } from '../../ports/log.ts';
import type { Random } from '../../ports/random.ts';
import { GONE_MS, type NodeId } from '../../ports/transport.ts';
import { FrameSplitter } from '../../wire/frame-splitter.ts';
import {
  decodeHandshake,
  encodeHandshake,
  explainRefusal,
  HANDSHAKE_BYTES_MAX,
  type HandshakeIdentity,
  isVersionRefusal,
} from '../../wire/handshake.ts';
import type { PeerTls } from './peer-tls.ts';

export interface DialTarget {
  readonly host: string;
  readonly port: number;
}

/** Times of a transport, milliseconds. */
export interface TransportTimes {
  /** From dialling to the welcome; also from accepting to the hello. */
  readonly handshakeTimeoutMs: number;
  readonly redialMinMs: number;
  readonly redialMaxMs: number;
  /** Between attempts after a refusal. */
  readonly redialRefusedMs: number;
}

export interface DialledOptions {
  readonly peer: NodeId;
  readonly target: () => DialTarget;
  /** As of now: members and epoch change. */
  readonly identity: () => HandshakeIdentity;
  readonly times: TransportTimes;
  readonly queueBytesMax: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Undefined: in plain text. */
  readonly tls?: PeerTls | undefined;
  /** @param version of the connection. */
  readonly onUp: (version: number) => void;
  readonly onDown: (reason: string) => void;
}

/** `finishing`: only what was queued is still written. */
type State = 'waiting' | 'dialling' | 'up' | 'finishing' | 'closed';

const keepAliveMs = 5000;
/** An attempt without an answer for so long is given up when the peer shows that it is there, milliseconds. */
const staleMs = 200;
/** A peer that cannot be reached for longer is told, milliseconds. */
const lateMs = 3000;

export class DialledConnection {
  readonly #options: DialledOptions;
  #state: State = 'waiting';
  #socket: Socket | undefined = undefined;
  #timer: ReturnType<typeof setTimeout> | undefined = undefined;
  /** Attempts since the connection last held. */
  #failures = 0;
  #failingSince = 0;
  #attemptAt = 0;
  #upAt = 0;
  #reasonLogged = '';
  /** The protocol version of the hello that was said last. */
  #version = 0;
  /** The last attempt was made without TLS. */
  #isPlain = true;
  /** How often the peer hung up in place of speaking TLS. */
  #hangUps = 0;
  /** Somebody is there, and TLS is being agreed on: that takes its time on a busy machine. */
  #isReached = false;
  /** The boot id of the peer as it said in its welcome. */
  #bootIdOfPeer: number | undefined = undefined;

  constructor(options: DialledOptions) {
    this.#options = options;
  }

  get isUp(): boolean {
    return this.#state === 'up';
  }

  /** The protocol version of a connection that is up. */
  get version(): number {
    return this.#version;
  }

  get bootIdOfPeer(): number | undefined {
    return this.#bootIdOfPeer;
  }

  /** Queues a frame. False when the connection is not up or its queue is full. */
  send(frame: Uint8Array): boolean {
    const socket = this.#socket;
    if (this.#state !== 'up' || socket === undefined) return false;
    if (socket.writableLength + frame.length > this.#options.queueBytesMax) return false;
    socket.write(frame);
    return true;
  }

  /** The operating system has taken all that was sent. */
  get isDrained(): boolean {
    return this.#state === 'up' && this.#socket?.writableLength === 0;
  }

  /**
   * Dials, unless it is up: at the start, and when the peer shows that it is there. An attempt that hangs
   * was made into a link that was cut.
   */
  dialNow(): void {
    const isStale = this.#options.clock.monotonic() - this.#attemptAt >= staleMs;
    const hangs = this.#state === 'dialling' && !this.#isReached && isStale;
    if (this.#state !== 'waiting' && !hangs) return;
    this.#abandon();
    this.#dial();
  }

  /** The peer is to be found at another address: the connection, or the attempt, to the one before is given up. */
  moved(): void {
    if (this.#state === 'up') this.#lose("the peer's address has changed", false);
    this.#failures = 0;
    this.#abandon();
    this.#dial();
  }

  #abandon(): void {
    clearTimeout(this.#timer);
    const socket = this.#socket;
    this.#socket = undefined;
    socket?.destroy();
  }

  /** Drops a connection that is up and dials anew. */
  reset(reason: string): void {
    if (this.#state === 'up') this.#lose(reason, false);
  }

  close(): void {
    this.#state = 'closed';
    this.#abandon();
  }

  /**
   * The peer is no member any more: what was queued is still written, for `GONE_MS` at most, and nobody is told.
   * @param done is called when the connection is closed.
   */
  finish(done: () => void): void {
    const socket = this.#socket;
    if (this.#state !== 'up' || socket === undefined) {
      this.close();
      done();
      return;
    }
    this.#state = 'finishing';
    socket.once('close', () => {
      this.close();
      done();
    });
    socket.end();
    this.#timer = setTimeout(() => socket.destroy(), GONE_MS);
  }

  /**
   * @param version of the hello; the latest if left out
   * @param isPlain without TLS; as configured if left out
   */
  #dial(
    version: number = this.#options.identity().protocolVersion,
    isPlain: boolean = this.#options.tls === undefined,
  ): void {
    const { peer, times, clock } = this.#options;
    const tls = isPlain ? undefined : this.#options.tls;
    const identity = this.#options.identity();
    this.#state = 'dialling';
    this.#version = version;
    this.#isPlain = isPlain;
    this.#isReached = false;
    this.#attemptAt = clock.monotonic();
    const target = this.#options.target();
    const socket = tls?.dial(target.host, target.port) ?? connect(target);
    this.#socket = socket;
    const splitter = new FrameSplitter((frame) => this.#answered(socket, frame), HANDSHAKE_BYTES_MAX);
    let isSpoken = tls === undefined;
    if (tls !== undefined) {
      socket.on('connect', () => {
        if (!this.#owns(socket)) return;
        this.#isReached = true;
        this.#timer?.refresh();
      });
    }
    socket.on(tls === undefined ? 'connect' : 'secureConnect', () => {
      if (!this.#owns(socket)) return;
      isSpoken = true;
      if (tls !== undefined) this.#timer?.refresh();
      socket.setNoDelay(true);
      socket.setKeepAlive(true, keepAliveMs);
      const fault = tls?.isRequired ? tls.faultOf(socket, peer) : undefined;
      if (fault !== undefined) {
        this.#lose(`${target.host}:${target.port} ${fault}, where "${peer}" was dialled`, true);
        return;
      }
      const { clusterName, nodeId, bootId } = identity;
      const whom = { clusterName, nodeId, nodeIdExpected: peer, bootId };
      socket.write(encodeHandshake({ kind: 'hello', protocolVersion: version, ...whom }));
    });
    socket.on('data', (chunk) => {
      if (!this.#owns(socket)) return;
      try {
        splitter.push(chunk);
      } catch (error) {
        if (!(error instanceof CodedError)) throw error;
        this.#lose(`${target.host}:${target.port} does not answer like a Dure node: ${error.message}`, true);
      }
    });
    socket.on('error', (error: NodeJS.ErrnoException) => {
      if (!this.#owns(socket)) return;
      const hungUp = !isSpoken && (error.code === 'ECONNRESET' || error.code === 'EPIPE');
      // A peer that was just ended hangs up, too: only who does so again is spoken to without TLS.
      const isFirst = hungUp && ++this.#hangUps % 2 === 1;
      if (!hungUp) this.#lose(wordsOf(error, target), false);
      else if (tls?.isRequired || isFirst) this.#lose(hungUpWords, false);
      else {
        // One of a release that knows no TLS between nodes, or without a certificate.
        this.#abandon();
        this.#dial(version, true);
      }
    });
    socket.on('close', () => {
      if (this.#owns(socket)) this.#lose('the peer closed the connection', false);
    });
    this.#timer = setTimeout(() => {
      this.#lose(`no answer from ${target.host}:${target.port} in ${times.handshakeTimeoutMs} ms`, false);
    }, times.handshakeTimeoutMs);
  }

  /** Whether a socket is that of the present attempt or connection: others are of no interest any more. */
  #owns(socket: Socket): boolean {
    return this.#socket === socket && this.#state !== 'finishing';
  }

  #answered(socket: Socket, frame: Uint8Array): void {
    if (!this.#owns(socket)) return;
    const { peer, clock, log, onUp } = this.#options;
    if (this.#state !== 'dialling') throw new CodedError('protocol', 'none', 'bytes after the welcome');
    const answer = decodeHandshake(frame);
    if (answer.kind === 'refusal') {
      const { protocolVersionLeast } = this.#options.identity();
      if (isVersionRefusal(answer.reason) && this.#version > protocolVersionLeast) {
        log.write('debug', 'peer-older', { peer, reason: answer.reason });
        this.#abandon();
        this.#dial(this.#version - 1, this.#isPlain);
        return;
      }
      this.#lose(`refused: ${explainRefusal(peer, answer.reason)}`, true);
      return;
    }
    if (answer.kind !== 'welcome' || answer.nodeId !== peer) {
      throw new CodedError('protocol', 'none', `the answer to the hello is not a welcome from "${peer}"`);
    }
    clearTimeout(this.#timer);
    this.#bootIdOfPeer = answer.bootId;
    this.#state = 'up';
    this.#upAt = clock.monotonic();
    this.#reasonLogged = '';
    // The node tells what that means for requests; this line is for whoever looks at the network.
    log.write('debug', 'peer-up', { peer, version: this.#version });
    onUp(this.#version);
  }

  /** Ends the attempt or the connection, and plans the next attempt. */
  #lose(reason: string, refused: boolean): void {
    const { times, clock, random, onDown } = this.#options;
    const wasUp = this.#state === 'up';
    const now = clock.monotonic();
    this.#abandon();
    this.#state = 'waiting';
    // A connection that held for a while starts over; one that is torn down at once does not.
    if (wasUp && now - this.#upAt > times.redialMaxMs) this.#failures = 0;
    if (wasUp || this.#failures === 0) this.#failingSince = wasUp ? now : this.#attemptAt;
    this.#tell(wasUp, reason, refused, now);
    const backoffMs = refused
      ? times.redialRefusedMs
      : Math.min(times.redialMaxMs, times.redialMinMs * 2 ** Math.min(this.#failures, 20));
    this.#failures += 1;
    const jitter = 0.5 + random.u32() / 0x2_0000_0000;
    const from = wasUp ? now : this.#attemptAt;
    const waitMs = Math.max(1, from + backoffMs * jitter - now);
    this.#timer = setTimeout(() => this.#dial(), waitMs);
    if (wasUp) setImmediate(() => this.#state !== 'closed' && onDown(reason));
  }

  /**
   * The same reason again and again is said once, and a peer that is only a little late (a cluster that
   * starts) is not worth a line.
   */
  #tell(wasUp: boolean, reason: string, refused: boolean, now: number): void {
    const { log, peer } = this.#options;
    const repeated = reason === this.#reasonLogged;
    const late = !wasUp && !refused && now - this.#failingSince < lateMs;
    const level: LogLevel = repeated || late || (wasUp && !refused) ? 'debug' : 'warn';
    if (!late) this.#reasonLogged = reason;
    log.write(level, refused ? 'peer-refused' : wasUp ? 'peer-down' : 'peer-unreachable', { peer, reason });
  }
}

const hungUpWords =
  'the peer closed the connection before the TLS handshake: it was stopped, or has no peer certificate';

function wordsOf(error: NodeJS.ErrnoException, target: DialTarget): string {
  switch (error.code) {
    case 'ECONNREFUSED':
      return `nothing listens on ${target.host}:${target.port}`;
    case 'ECONNRESET':
    case 'EPIPE':
      return 'the connection was reset';
    case 'ENOTFOUND':
      return `the host name ${target.host} is not known`;
    default:
      return error.message;
  }
}
