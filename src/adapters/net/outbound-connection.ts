/**
 * An outbound connection: the half of the TCP transport that sends to one peer.
 *
 * It dials, sends a hello, waits for the welcome, and is then `up` until the connection breaks. It redials
 * with exponential backoff, with jitter so that nodes do not redial in lockstep. After a refusal it waits
 * longer, since a misconfiguration is not fixed within seconds, unless the refusal is pending (`PeerRefusal`).
 *
 * The hello offers the latest protocol version. If the peer runs an older release, the node redials
 * immediately with the previous version (`src/wire/handshake.ts`).
 *
 * The backoff counts from the start of the previous attempt, so an attempt that timed out is retried
 * immediately, and a link is back in use within a second after a network partition heals.
 *
 * The handshake's timeout starts once the host name is resolved (`host-lookups.ts`).
 */

import { connect, isIP, type LookupFunction, type Socket } from 'node:net';
import { CodedError } from '../../base/errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Introduction, PeerRefusal } from '../../ports/cluster-check.ts';
import type { Log, LogLevel } from '../../ports/log.ts';
import type { Random } from '../../ports/random.ts';
import { GONE_MS, type NodeId } from '../../ports/transport.ts';
import { FrameSplitter } from '../../wire/frame-splitter.ts';
import {
  type Announcement,
  checkWelcome,
  decodeHandshake,
  encodeHandshake,
  type Greeting,
  HANDSHAKE_BYTES_MAX,
  type HandshakeIdentity,
  introductionOf,
  isVersionRefusal,
  type Refusal,
  type Welcome,
  weightierRefusal,
} from '../../wire/handshake.ts';
import type { DialTarget, DialTargets } from './dial-targets.ts';
import type { HostLookups } from './host-lookups.ts';
import type { PeerTls } from './peer-tls.ts';

/** Timeouts and backoff of a transport. */
export interface TransportTimes {
  /** Limit from dialing an IP address to the welcome, and from accepting to the hello. */
  readonly handshakeTimeoutMs: number;
  readonly redialMinMs: number;
  readonly redialMaxMs: number;
  /** Backoff after a refusal. */
  readonly redialRefusedMs: number;
}

/** Returns a function that writes the bytes that the socket accepts at once, and returns their count. */
export type DirectWriteTo = (socket: Socket) => (bytes: Uint8Array, length: number) => number;

export interface OutboundOptions {
  readonly peer: NodeId;
  readonly targets: DialTargets;
  readonly lookups: HostLookups;
  /** Overrides `targets`, so that a test can insert a proxy. */
  readonly proxy: () => DialTarget | undefined;
  /** Returns this node's greeting, or undefined until it has started. */
  readonly greeting: () => Greeting | undefined;
  /** See `ClusterCheck.admit`. */
  readonly admit: (introduction: Introduction) => PeerRefusal | undefined;
  /** Returns the current identity; its members and epoch change over time. */
  readonly identity: () => HandshakeIdentity;
  readonly times: TransportTimes;
  /** Returns true if the peer is in another site. */
  readonly isDistant?: () => boolean;
  readonly queueBytesMax: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly directWriteTo?: DirectWriteTo | undefined;
  /** Undefined for plaintext. */
  readonly tls?: PeerTls | undefined;
  /** @param version the connection's protocol version */
  readonly onUp: (version: number) => void;
  readonly onDown: (reason: string) => void;
  /** Called if the peer has the released first table, and this node has not. */
  readonly onReleasedPeer?: (() => void) | undefined;
}

/** In `finishing`, only frames already queued are written. */
type State = 'waiting' | 'dialling' | 'up' | 'finishing' | 'closed';

/** Why an attempt or a connection has ended: a fault of the network, a final refusal, or a pending one. */
type Failure = 'lost' | 'refused' | 'pending';

const keepAliveMs = 5000;
/** An attempt unanswered for this long is restarted when the peer is known to be up. */
const staleMs = 200;
/** Added to the handshake's timeout for a peer in another site: four round trips of 400 ms, for TCP, TLS and the hello. */
export const DISTANT_HANDSHAKE_MS = 1600;
/** A peer that is unreachable for longer than this is logged as a warning. */
const lateMs = 3000;
/** How often to check whether this node has started, and so can introduce itself. */
const startPollMs = 5;
/** After this many pending refusals in a row, the attempts slow down to `redialMaxMs`. */
const promptRetriesMax = 40;
const reasonsLoggedMax = 8;

export class OutboundConnection {
  readonly #options: OutboundOptions;
  #state: State = 'waiting';
  #socket: Socket | undefined = undefined;
  #writeDirectly: ReturnType<DirectWriteTo> | undefined = undefined;
  #timer: ReturnType<typeof setTimeout> | undefined = undefined;
  /** Failed attempts since the last stable connection. */
  #failures = 0;
  #failingSince = 0;
  #attemptAt = 0;
  #upAt = 0;
  #lastFailure: Failure = 'lost';
  #pendingRefusals = 0;
  readonly #reasonsLogged: Set<string> = new Set();
  /** The protocol version of the last hello sent. */
  #version = 0;
  /** True if the last attempt was made without TLS. */
  #isPlain = true;
  /** How often the peer closed the connection instead of completing the TLS handshake. */
  #hangUps = 0;
  /** True once TCP is connected. The TLS handshake that follows can be slow on a busy machine. */
  #isReached = false;
  /** True while the attempt waits for the addresses of a host name. */
  #isResolving = false;
  /** The IP address from which the peer last dialed this node. Behind NAT or a proxy, it is not the peer's own. */
  #callerAddress: string | undefined = undefined;
  #welcome: Welcome | undefined = undefined;

  constructor(options: OutboundOptions) {
    this.#options = options;
  }

  get isUp(): boolean {
    return this.#state === 'up';
  }

  get bootIdOfPeer(): number | undefined {
    return this.#welcome?.bootId;
  }

  /** What the peer has announced on this connection, while that is up. */
  get announcement(): Announcement | undefined {
    return this.isUp ? this.#welcome?.greeting : undefined;
  }

  /** Queues a frame. Returns false if the connection is not up or its queue is full. */
  send(frame: Uint8Array): boolean {
    const socket = this.#socket;
    if (this.#state !== 'up' || socket === undefined) return false;
    if (socket.writableLength + frame.length > this.#options.queueBytesMax) return false;
    const written = this.#writeDirectly?.(frame, frame.length) ?? 0;
    if (written < frame.length) socket.write(frame.subarray(written));
    return true;
  }

  get queuedBytes(): number {
    return this.#socket?.writableLength ?? 0;
  }

  /** True if the operating system has accepted all bytes sent. */
  get isDrained(): boolean {
    return this.#state === 'up' && this.#socket?.writableLength === 0;
  }

  get #extraMs(): number {
    return this.#options.isDistant?.() === true ? DISTANT_HANDSHAKE_MS : 0;
  }

  /** The peer has dialed this node from `address`. It is therefore up, and can be tried there if the name server is slow. */
  calledFrom(address: string | undefined): void {
    const { lookups, targets } = this.#options;
    if (isIP(targets.current.host) === 0) this.#callerAddress = address;
    lookups.resume(targets.current.host);
    this.dialNow();
  }

  /**
   * Dials without waiting for the backoff, unless the connection is up. Called at startup and when the peer
   * is known to be up. A stale attempt is restarted, because it was probably made during a network partition.
   */
  dialNow(): void {
    const { clock, times } = this.#options;
    const sinceAttemptMs = clock.monotonic() - this.#attemptAt;
    const isStale = sinceAttemptMs >= staleMs + this.#extraMs / 4;
    const hangs = this.#state === 'dialling' && !this.#isReached && (isStale || this.#isResolving);
    if (this.#state !== 'waiting' && !hangs) return;
    this.#abandon();
    this.#state = 'waiting';
    // Two nodes that accept each other's hello but refuse the welcome would otherwise prompt each other without a pause.
    const waitMs = this.#lastFailure === 'lost' ? 0 : times.redialMinMs - sinceAttemptMs;
    if (waitMs > 0) this.#timer = setTimeout(() => this.#dial(), waitMs);
    else this.#dial();
  }

  /** Drops the connection or attempt, and dials again at once. */
  redial(reason: string): void {
    if (this.#state === 'closed' || this.#state === 'finishing') return;
    if (this.#state === 'up') this.#fail(reason, 'lost');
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

  /** Drops a connection that is up, and redials. */
  reset(reason: string): void {
    if (this.#state === 'up') this.#fail(reason, 'lost');
  }

  close(): void {
    this.#state = 'closed';
    this.#abandon();
  }

  /**
   * Called when the peer is no longer a member: writes out queued frames for at most `GONE_MS`, then closes
   * without calling `onDown`.
   *
   * @param done called when the connection is closed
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
   * @param version the protocol version to offer; defaults to the latest
   * @param isPlain true to dial without TLS; defaults to the configuration
   */
  #dial(
    version: number = this.#options.identity().protocolVersion,
    isPlain: boolean = this.#options.tls === undefined,
  ): void {
    const { peer, times, clock } = this.#options;
    if (this.#options.greeting() === undefined) {
      this.#state = 'waiting';
      this.#timer = setTimeout(() => this.#dial(), startPollMs);
      return;
    }
    const tls = isPlain ? undefined : this.#options.tls;
    const identity = this.#options.identity();
    this.#state = 'dialling';
    this.#version = version;
    this.#isPlain = isPlain;
    this.#isReached = false;
    this.#attemptAt = clock.monotonic();
    const target = this.#options.proxy() ?? this.#options.targets.current;
    const timeoutMs = times.handshakeTimeoutMs + this.#extraMs;
    const noAnswer = `no answer from ${target.host}:${target.port} in ${timeoutMs} ms`;
    const lookup: LookupFunction = (host, options, done) => {
      const resolved: typeof done = (...result) => {
        if (!this.#owns(socket)) return;
        this.#isResolving = false;
        this.#attemptAt = clock.monotonic();
        this.#failAfter(timeoutMs, noAnswer);
        done(...result);
      };
      this.#options.lookups.lookup(host, options, resolved, this.#callerAddress);
    };
    this.#isResolving = isIP(target.host) === 0;
    // The lookup outlasts an attempt that gives up on it, and the next attempt gets its result.
    if (this.#isResolving)
      this.#failAfter(lateMs, `the name server has not resolved ${target.host} in ${lateMs} ms`);
    else this.#failAfter(timeoutMs, noAnswer);
    const socket = tls?.dial(target.host, target.port, undefined, lookup) ?? connect({ ...target, lookup });
    this.#socket = socket;
    const splitter = new FrameSplitter(
      (frame) => this.#handleHandshakeReply(socket, frame),
      HANDSHAKE_BYTES_MAX,
    );
    let isEstablished = tls === undefined;
    if (tls !== undefined) {
      socket.on('connect', () => {
        if (!this.#owns(socket)) return;
        this.#isReached = true;
        this.#timer?.refresh();
      });
    }
    socket.on(tls === undefined ? 'connect' : 'secureConnect', () => {
      if (!this.#owns(socket)) return;
      isEstablished = true;
      if (tls !== undefined) this.#timer?.refresh();
      socket.setNoDelay(true);
      socket.setKeepAlive(true, keepAliveMs);
      const fault = tls?.isRequired ? tls.faultOf(socket, peer) : undefined;
      if (fault !== undefined) {
        this.#fail(`${target.host}:${target.port} ${fault} (connecting to "${peer}")`, 'refused');
        return;
      }
      const { clusterName, nodeId, bootId } = identity;
      const names = { clusterName, nodeId, nodeIdExpected: peer, bootId };
      const greeting = this.#options.greeting();
      socket.write(encodeHandshake({ kind: 'hello', protocolVersion: version, ...names, greeting }));
    });
    socket.on('data', (chunk: Buffer) => {
      if (!this.#owns(socket)) return;
      try {
        splitter.push(chunk);
      } catch (error) {
        if (!(error instanceof CodedError)) throw error;
        this.#fail(
          `${target.host}:${target.port} does not answer like a Dure node: ${error.message}`,
          'refused',
        );
      }
    });
    socket.on('error', (error: NodeJS.ErrnoException) => {
      if (!this.#owns(socket)) return;
      const hungUp = !isEstablished && (error.code === 'ECONNRESET' || error.code === 'EPIPE');
      // A peer that was just stopped also hangs up, so fall back to plaintext only on the second hang-up.
      const isFirst = hungUp && ++this.#hangUps % 2 === 1;
      if (!hungUp) this.#fail(describeSocketError(error, target), 'lost');
      else if (tls?.isRequired || isFirst) this.#fail(hungUpMessage, 'lost');
      else {
        // The peer has no certificate, or its release lacks TLS between nodes.
        this.#abandon();
        this.#dial(version, true);
      }
    });
    socket.on('close', () => {
      if (this.#owns(socket)) this.#fail('the peer closed the connection', 'lost');
    });
  }

  #failAfter(ms: number, reason: string): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#fail(reason, 'lost'), ms);
  }

  /**
   * Returns true if `socket` belongs to the current attempt or connection. Events of other sockets are
   * ignored.
   */
  #owns(socket: Socket): boolean {
    return this.#socket === socket && this.#state !== 'finishing';
  }

  #handleHandshakeReply(socket: Socket, frame: Uint8Array): void {
    if (!this.#owns(socket)) return;
    const { peer, clock, log, onUp } = this.#options;
    if (this.#state !== 'dialling') throw new CodedError('protocol', 'none', 'bytes after the welcome');
    const answer = decodeHandshake(frame);
    if (answer.kind === 'refusal') {
      this.#handleRefusal(socket, answer);
      return;
    }
    if (answer.kind !== 'welcome' || answer.nodeId !== peer) {
      throw new CodedError('protocol', 'none', `the answer to the hello is not a welcome from "${peer}"`);
    }
    const refusal = this.#options.admit(introductionOf(answer));
    if (!this.#owns(socket)) return;
    if (refusal !== undefined) {
      this.#failWith(refusal);
      return;
    }
    const mismatch = checkWelcome(this.#options.identity(), answer);
    if (mismatch !== undefined) {
      this.#fail(`refused: ${mismatch}`, 'refused');
      if (answer.firstTable?.isReleased) this.#options.onReleasedPeer?.();
      return;
    }
    clearTimeout(this.#timer);
    this.#welcome = answer;
    this.#options.targets.reached();
    this.#writeDirectly = this.#options.directWriteTo?.(socket);
    this.#state = 'up';
    this.#upAt = clock.monotonic();
    this.#reasonsLogged.clear();
    // The node logs the effect on requests; this line is for debugging the network.
    log.write('debug', 'peer-up', { peer, version: this.#version });
    onUp(this.#version);
  }

  #handleRefusal(socket: Socket, { reason, isPending = false, greeting }: Refusal): void {
    const { peer, log, identity, admit } = this.#options;
    if (isVersionRefusal(reason) && this.#version > identity().protocolVersionLeast) {
      log.write('debug', 'peer-older', { peer, reason });
      this.#abandon();
      this.#dial(this.#version - 1, this.#isPlain);
      return;
    }
    // This node too must learn which cluster the peer belongs to.
    const own = greeting && admit(greeting.introduction);
    if (!this.#owns(socket)) return;
    this.#failWith(weightierRefusal(own, { reason, isPending })!);
  }

  #failWith({ reason, isPending }: PeerRefusal): void {
    this.#fail(`refused: ${reason}`, isPending ? 'pending' : 'refused');
  }

  /** Ends the attempt or connection, and schedules the next attempt. */
  #fail(reason: string, failure: Failure): void {
    const { times, clock, random, targets, onDown } = this.#options;
    const wasUp = this.#state === 'up';
    const now = clock.monotonic();
    this.#abandon();
    this.#state = 'waiting';
    // Only a connection that was stable for a while resets the backoff.
    if (wasUp && now - this.#upAt > times.redialMaxMs) this.#failures = 0;
    if (wasUp || this.#failures === 0) this.#failingSince = wasUp ? now : this.#attemptAt;
    this.#logFailure(wasUp, reason, failure, now);
    if (!wasUp && failure !== 'pending') targets.missed();
    this.#lastFailure = failure;
    this.#pendingRefusals = failure === 'pending' ? this.#pendingRefusals + 1 : 0;
    const backoffMs = this.#backoffMs(failure);
    if (failure === 'refused') this.#callerAddress = undefined;
    this.#failures += 1;
    const jitter = 0.5 + random.u32() / 0x2_0000_0000;
    const from = wasUp ? now : this.#attemptAt;
    const waitMs = Math.max(1, from + backoffMs * jitter - now);
    this.#timer = setTimeout(() => this.#dial(), waitMs);
    if (wasUp) setImmediate(() => this.#state !== 'closed' && onDown(reason));
  }

  #backoffMs(failure: Failure): number {
    const { times, targets } = this.#options;
    if (failure === 'pending')
      return this.#pendingRefusals > promptRetriesMax ? times.redialMaxMs : times.redialMinMs;
    // A refusal at one address says nothing about the next.
    const hasSeveral = targets.hasSeveral || this.#callerAddress !== undefined;
    if (failure === 'refused' && !hasSeveral) return times.redialRefusedMs;
    return Math.min(times.redialMaxMs, times.redialMinMs * 2 ** Math.min(this.#failures, 20));
  }

  /**
   * Logs a failure. A repeated reason, or a peer that is only slightly late (as when a cluster starts), is
   * logged at debug level.
   */
  #logFailure(wasUp: boolean, reason: string, failure: Failure, now: number): void {
    const { log, peer } = this.#options;
    if (failure === 'pending') {
      log.write('debug', 'peer-refused', { peer, reason });
      return;
    }
    const refused = failure === 'refused';
    const repeated = this.#reasonsLogged.has(reason);
    const late = !wasUp && !refused && now - this.#failingSince < lateMs;
    const level: LogLevel = repeated || late || (wasUp && !refused) ? 'debug' : 'warn';
    if (this.#reasonsLogged.size >= reasonsLoggedMax) this.#reasonsLogged.clear();
    if (!late) this.#reasonsLogged.add(reason);
    log.write(level, refused ? 'peer-refused' : wasUp ? 'peer-down' : 'peer-unreachable', { peer, reason });
  }
}

const hungUpMessage =
  'the peer closed the connection before the TLS handshake: it was stopped, or has no peer certificate';

function describeSocketError(error: NodeJS.ErrnoException, target: DialTarget): string {
  switch (error.code) {
    case 'ECONNREFUSED':
      return `nothing listens on ${target.host}:${target.port}`;
    case 'ECONNRESET':
    case 'EPIPE':
      return 'the connection was reset';
    case 'ENOTFOUND':
    case 'EAI_AGAIN':
      return `the host name ${target.host} cannot be resolved`;
    default:
      return error.message;
  }
}
