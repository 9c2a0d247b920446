/**
 * Flow control of one connection: decides whether its commands are dispatched and whether its socket is read.
 *
 * While too many commands are in flight or too many replies are unread, dispatching pauses, and soon so does reading.
 * A client thus fills its own machine's buffers, not the node's. The exception is a client that reads nothing, because
 * it may be writing a whole pipeline first (`stall-detector.ts`). Its commands are still executed and its replies
 * buffered, up to a limit at which it is closed.
 *
 * No event starts a timer or pauses the socket. `update` derives both from the current state, and the connection calls
 * it after every event. A pause therefore ends in whichever order its causes arise:
 *
 * | Dispatching waits for | Which ends with |
 * |---|---|
 * | commands in flight, or a blocked command | their replies, which never wait for further input |
 * | a turn (`client-scheduler.ts`) | other clients' replies, or after a second |
 * | the client to read | its reading, the stall timer, or the soft limit |
 */

import type { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { assert } from '../base/assert.ts';
import { LARGE_BYTES } from '../node/api/large-values.ts';
import type { ServerLimits } from './limits.ts';
import { StallDetector } from './stall-detector.ts';

/** The state from which flow control decides. Implemented by the connection. */
export interface ControlledConnection {
  /** Commands whose replies are not yet written. */
  readonly pendingCommands: number;
  readonly inputBytesQueued: number;
  readonly outputBytesQueued: number;
  readonly session: { readonly blocked: boolean };
  /** True once no further command will be executed. Reading then costs no memory, and lets the client finish writing. */
  readonly discardsInput: boolean;
  /** Returns true if the buffers of all clients, including this one's as of now, exceed half their limit. */
  isUnderMemoryPressure(): boolean;
  /** Calls `tryResume` and `update`. */
  regulate(): void;
}

/** While dispatching is paused, this much input is still read, in order to notice a disconnect. */
const inputBytesPause = 64 * 1024;

export class FlowControl {
  readonly #connection: ControlledConnection;
  readonly #socket: Socket;
  readonly #host: { readonly limits: ServerLimits };
  readonly #stall: StallDetector;
  #isPaused = false;
  #isSocketPaused = false;
  /** See `pauseUntilWritable`. */
  #onWritable: (() => void) | undefined;
  /** The expected size of a command or reply: a decaying maximum of recent ones. */
  #expectedBytes: number;
  #largestReplyBytes = 0;
  /** Since when the soft limit has applied without the client reading, in monotonic milliseconds. */
  #softSince: number | undefined;

  /** @param expectedBytes the size of a reply, until the traffic shows otherwise */
  constructor(
    connection: ControlledConnection,
    socket: Socket,
    host: { readonly limits: ServerLimits },
    expectedBytes: number,
  ) {
    this.#connection = connection;
    this.#socket = socket;
    this.#host = host;
    this.#expectedBytes = expectedBytes;
    this.#stall = new StallDetector(() => connection.regulate());
  }

  // Observations.

  recordCommand(bytes: number): void {
    if (bytes > this.#expectedBytes) this.#expectedBytes = bytes;
  }

  recordReply(bytes: number): void {
    const surplus = this.#expectedBytes - bytes;
    // The estimate rises immediately and decays slowly. Only replies lower it, since the size of pending ones
    // is unknown. It forgets a large value quickly, or one such value would serialize hundreds of commands.
    const decay = surplus > LARGE_BYTES ? 2 : 64;
    this.#expectedBytes = surplus > 0 ? this.#expectedBytes - surplus / decay : bytes;
    if (bytes > this.#largestReplyBytes) this.#largestReplyBytes = bytes;
  }

  /** Records that the client read some output. */
  recordProgress(): void {
    this.#stall.recordProgress();
    this.#softSince = undefined;
  }

  // Dispatching.

  /** True from `pause` until `tryResume` succeeds. */
  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** Returns true if the connection's own limits allow another command. */
  mayDispatch(): boolean {
    return (
      this.#isBelowPendingLimits(1) &&
      !this.#connection.session.blocked &&
      this.#onWritable === undefined &&
      (this.#connection.outputBytesQueued < this.#outputBytesPause || this.#mayBufferMore())
    );
  }

  /** Returns true if the queued output allows dispatching to resume. */
  hasRoom(): boolean {
    return !this.#hasBacklog || this.#mayBufferMore();
  }

  /** True from `pauseUntilWritable` until its callback runs. */
  get awaitsClient(): boolean {
    return this.#onWritable !== undefined;
  }

  pause(): void {
    this.#isPaused = true;
  }

  /** Pauses, and runs the callback once `hasRoom`. */
  pauseUntilWritable(callback: () => void): void {
    assert(this.#onWritable === undefined, 'one callback at a time waits for room');
    this.#onWritable = callback;
    this.#isPaused = true;
  }

  /** Ends a pause once the backlog has halved, or if the client has stalled. Returns true if it did. */
  tryResume(): boolean {
    if (!this.#isPaused || !this.hasRoom()) return false;
    const onWritable = this.#onWritable;
    if (onWritable !== undefined) {
      this.#onWritable = undefined;
      onWritable();
      if (this.#onWritable !== undefined || !this.hasRoom()) return false;
    }
    if (!this.#isBelowPendingLimits(0.5)) return false;
    this.#isPaused = false;
    return true;
  }

  // The socket and the timers.

  /** Derives from the current state whether the socket is read, and whether the stall and soft-limit timers run. */
  update(): void {
    const connection = this.#connection;
    const { limits } = this.#host;

    // Unread replies often pile up only after the pause began, so the timer depends on the output alone.
    if (this.#hasBacklog) this.#stall.run(limits.outputStallMs);
    else this.#stall.reset();

    const isDeadlocked = this.#isPaused && this.#stall.stalled && !this.hasRoom();
    if (isDeadlocked || connection.outputBytesQueued > limits.outputBytesSoft)
      this.#softSince ??= performance.now();
    else this.#softSince = undefined;

    const shouldPause =
      this.#isPaused && !connection.discardsInput && connection.inputBytesQueued > inputBytesPause;
    if (shouldPause) this.#socket.pause();
    else if (this.#isSocketPaused) this.#socket.resume();
    this.#isSocketPaused = shouldPause;
  }

  /** Returns true if the client has read nothing for `outputSoftMs`, above the soft limit or while it cannot write. */
  isOverSoftLimit(now: number): boolean {
    return this.#softSince !== undefined && now - this.#softSince > this.#host.limits.outputSoftMs;
  }

  /** Called when the socket has closed. */
  stop(): void {
    this.#onWritable = undefined;
    this.#stall.reset();
  }

  // The limits.

  /**
   * Returns true if the commands in flight are below the limits on their count and expected bytes.
   *
   * @param share the fraction of the limits to apply, from 0 to 1
   */
  #isBelowPendingLimits(share: number): boolean {
    const { limits } = this.#host;
    const count = this.#connection.pendingCommands;
    const bytes = count * this.#expectedBytes;
    // Their replies must fit in the part of the hard limit that `#mayBufferMore` leaves free.
    const bytesMax = Math.min(limits.pendingBytesMax, limits.outputBytesHard / 8);
    return count < limits.pendingCommandsMax * share && bytes < bytesMax * share;
  }

  get #outputBytesPause(): number {
    const { limits } = this.#host;
    return Math.min(limits.outputBytesPause, limits.outputBytesHard / 4);
  }

  /** True if so much output is unread that a pause would wait for the client. */
  get #hasBacklog(): boolean {
    return this.#connection.outputBytesQueued > this.#outputBytesPause / 2;
  }

  /** Returns true if more replies may be buffered for a stalled client. */
  #mayBufferMore(): boolean {
    if (!this.#stall.stalled || this.#connection.isUnderMemoryPressure()) return false;
    const { outputBytesHard } = this.#host.limits;
    // The rest is for the replies in flight: a quarter, or one large reply.
    const reserve = Math.max(outputBytesHard / 4, Math.min(outputBytesHard / 2, this.#largestReplyBytes));
    return this.#connection.outputBytesQueued < outputBytesHard - reserve;
  }
}
