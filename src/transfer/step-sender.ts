/**
 * Sends load steps to the nodes that coordinate their keys, many per DURE.LOAD, and retries each until it has an
 * outcome. Every node has a window of bytes in flight, which shrinks when its replies become slow.
 */

import { type ByteString, bytesOf } from '../base/bytes.ts';
import { markRetry } from '../commands/load/step.ts';
import type { EncodedStep } from '../commands/load/step-encoder.ts';
import { ErrorReply, type RespValue } from '../resp/value.ts';
import { type Cluster, isRetryable, PermissionError } from './cluster.ts';
import { TransferError } from './errors.ts';
import { type Argument, ConnectionError, type RespConnection } from './resp-connection.ts';

/** The part of a `Cluster` that loading uses. */
export interface LoadTarget extends Pick<Cluster, 'user' | 'call' | 'nodeOfSlot' | 'refresh'> {
  connection(node: string): Promise<Pick<RespConnection, 'call'>>;
}

export interface LoadClock {
  /** Monotonic milliseconds. */
  now(): number;
  after(delayMs: number, then: () => void): void;
}

export const REAL_CLOCK: LoadClock = {
  now: () => performance.now(),
  after: (delayMs, then) => void setTimeout(then, delayMs),
};

/** A step in transit. The sender of a key has at most one at a time. */
export interface StepRequest {
  /** Without a database prefix. */
  readonly key: ByteString;
  readonly slot: number;
  readonly step: EncodedStep;
  /** Monotonic time of the first failed attempt. */
  failedAt?: number;
  /** Monotonic time since which every attempt has met the size limit. */
  fullAt?: number | undefined;
}

export interface StepListener<Request> {
  /** Receives an `OUTCOME_…`, or an error that a retry would repeat. */
  onOutcome(request: Request, outcome: number | ErrorReply): void;
  /** Returns by how much the next steps may take a node above its size limit. */
  excessBytesMax(): number;
  /** The load cannot continue. */
  onFailure(error: unknown): void;
}

/** The time that a node has to apply a command. */
const deadlineMs = 5000;
/** Allows for the offsets among the nodes' clocks. */
const clockMarginMs = 1000;
/** An older reading is replaced by any new one, in case the clocks were set back. */
const clockReadingMsMax = 10_000;
const replyTimeoutMs = 2 * deadlineMs;
const retryForMs = 60_000;
/** A load that meets `maxmemory` waits this long for one step to pass, since flushed and expired rows are freed gradually. */
const fullForMs = 4000;
const retryDelayMsMin = 50;
const retryDelayMsMax = 1000;
/** A reply that takes longer halves the window. */
const slowReplyMs = 500;
/** In the units of `weightOf`. */
const windowMin = 32 * 1024;
const windowMax = 1024 * 1024;
const commandsPerWindow = 4;
/** A node may recover from these, besides the errors of `isRetryable`. */
const storageErrors: ReadonlySet<string> = new Set(['OOM', 'MISCONF']);

/** Returns true if the error is about the size limit, and not about a full disk or tombstones, which have the same code. */
function isOverLimit({ code, message }: ErrorReply): boolean {
  return code === 'OOM' && message.includes("'maxmemory'");
}

/** Returns the cost of a step in bytes, with an allowance for the work per key and element. */
export function weightOf({ bytes, count }: EncodedStep): number {
  return bytes.length + 512 + 128 * count;
}

/** The queue and window of one node. */
interface Lane<Request> {
  readonly node: string;
  readonly waiting: Request[];
  inFlight: number;
  window: number;
  /** Monotonic time. Commands that were sent before it do not shrink the window again. */
  shrunkAt: number;
}

export class StepSender<Request extends StepRequest> {
  readonly #cluster: LoadTarget;
  readonly #clock: LoadClock;
  readonly #listener: StepListener<Request>;
  readonly #lanes: Map<string, Lane<Request>> = new Map();
  /** The cluster's wall time minus `clock.now()`. It comes from replies, so it is never too high. */
  #clockOffsetMs: number;
  #clockReadAt: number;
  /** Steps may exceed the size limit once one has met it. */
  #hasMetLimit = false;
  /** When a step last had an outcome, in monotonic time. */
  #progressedAt = Number.NEGATIVE_INFINITY;
  #hasFailed = false;

  /** @param time the cluster's present time, in Unix milliseconds */
  constructor(cluster: LoadTarget, clock: LoadClock, time: number, listener: StepListener<Request>) {
    this.#cluster = cluster;
    this.#clock = clock;
    this.#listener = listener;
    this.#clockReadAt = clock.now();
    this.#clockOffsetMs = time - this.#clockReadAt;
  }

  /** Queues a step for the next `dispatch`. */
  enqueue(request: Request): void {
    const node = this.#cluster.nodeOfSlot(request.slot);
    const lane = this.#lanes.getOrInsertComputed(node, () => ({
      node,
      waiting: [],
      inFlight: 0,
      window: windowMax / 4,
      shrunkAt: Number.NEGATIVE_INFINITY,
    }));
    lane.waiting.push(request);
  }

  /** Sends as many queued steps as the windows allow. */
  dispatch(): void {
    for (const lane of this.#lanes.values()) {
      while (!this.#hasFailed && lane.waiting.length > 0 && lane.inFlight < lane.window) {
        let count = 0;
        let weight = 0;
        while (count < lane.waiting.length && weight < lane.window / commandsPerWindow)
          weight += weightOf(lane.waiting[count++]!.step);
        lane.inFlight += weight;
        this.#send(lane, lane.waiting.splice(0, count))
          .then(() => {
            lane.inFlight -= weight;
            this.dispatch();
          })
          .catch((error) => this.#fail(error));
      }
    }
  }

  #fail(error: unknown): void {
    this.#hasFailed = true;
    this.#listener.onFailure(error);
  }

  async #send(lane: Lane<Request>, requests: readonly Request[]): Promise<void> {
    let sentAt = this.#clock.now();
    let reply: RespValue;
    try {
      const connection = await this.#cluster.connection(lane.node);
      sentAt = this.#clock.now();
      const deadline = Math.floor(sentAt + this.#clockOffsetMs + deadlineMs);
      const excessBytesMax = this.#hasMetLimit ? this.#listener.excessBytesMax() : 0;
      const args: Argument[] =
        excessBytesMax > 0
          ? ['DURE.LOAD', 'OVERFILL', deadline, excessBytesMax]
          : ['DURE.LOAD', 'STEPS', deadline];
      for (const { key, step } of requests) args.push(bytesOf(key), step.bytes);
      reply = await connection.call(args, replyTimeoutMs);
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      reply = new ErrorReply(error.wasSent ? 'UNKNOWN' : 'TRYAGAIN', error.message);
    }
    const outcomes = this.#outcomesOf(reply, lane.node, requests.length);
    const failed: Failure<Request>[] = [];
    for (const [at, request] of requests.entries()) {
      const outcome = outcomes[at]!;
      const isTransient =
        outcome instanceof ErrorReply && (isRetryable(outcome) || storageErrors.has(outcome.code));
      if (isTransient) failed.push({ request, error: outcome });
      else this.#listener.onOutcome(request, outcome);
    }
    if (failed.length < requests.length) this.#progressedAt = this.#clock.now();
    this.#adjustWindow(lane, sentAt, failed.length > 0);
    if (failed.length > 0) this.#retry(lane, failed, sentAt);
  }

  /** Returns the outcome of each step of a command. @throws TransferError if the command can never succeed */
  #outcomesOf(reply: RespValue, node: string, count: number): readonly (number | ErrorReply)[] {
    if (Array.isArray(reply)) {
      this.#observeTime(Number(reply[0]));
      return reply[1];
    }
    const error = reply instanceof ErrorReply ? reply : new ErrorReply('ERR', 'unexpected reply');
    if (error.code === 'NOPERM') throw new PermissionError(error, this.#cluster.user);
    if (isRetryable(error)) return new Array(count).fill(error);
    throw new TransferError(`${node} refused to load keys: ${error.text}. Some keys may have been loaded`);
  }

  /** A delayed reply understates the time, and would shorten the next deadlines. So the best recent reading counts. */
  #observeTime(time: number): void {
    const now = this.#clock.now();
    if (time - now < this.#clockOffsetMs && now - this.#clockReadAt < clockReadingMsMax) return;
    this.#clockOffsetMs = time - now;
    this.#clockReadAt = now;
  }

  /** Additive increase, multiplicative decrease. */
  #adjustWindow(lane: Lane<Request>, sentAt: number, hasFailed: boolean): void {
    const now = this.#clock.now();
    if (!hasFailed && now - sentAt < slowReplyMs) lane.window = Math.min(lane.window + windowMin, windowMax);
    else if (sentAt >= lane.shrunkAt) {
      lane.window = Math.max(lane.window / 2, windowMin);
      lane.shrunkAt = now;
    }
  }

  #retry(lane: Lane<Request>, failed: readonly Failure<Request>[], sentAt: number): void {
    const now = this.#clock.now();
    let delayMs = retryDelayMsMin;
    for (const { request, error } of failed) {
      request.failedAt ??= now;
      const failingMs = now - request.failedAt;
      if (isOverLimit(error)) this.#hasMetLimit = true;
      request.fullAt = isOverLimit(error) ? (request.fullAt ?? now) : undefined;
      if (now - Math.max(request.fullAt ?? now, this.#progressedAt) > fullForMs) {
        throw new TransferError(
          `the keys do not fit within maxmemory (${lane.node}: ${error.text.split(';')[0]}). ` +
            'Only some keys were loaded, and a large one may be incomplete. Raise maxmemory, add nodes or delete other keys',
        );
      }
      if (failingMs > retryForMs) {
        throw new TransferError(
          `loading kept failing for ${retryForMs / 1000} s (${lane.node}: ${error.text}). ` +
            'Only some keys were loaded, and a large one may be incomplete. Check the cluster with "dure status", and run the command again',
        );
      }
      delayMs = Math.max(delayMs, Math.min(failingMs / 2, retryDelayMsMax));
      if (error.code !== 'UNKNOWN') continue;
      markRetry(request.step.bytes);
      // Wait out the deadline of the unanswered attempt, which could otherwise overwrite later writes.
      if (request.step.mayCreate) delayMs = Math.max(delayMs, sentAt + deadlineMs + clockMarginMs - now);
    }
    this.#cluster.refresh().catch((error) => this.#fail(error));
    this.#clock.after(delayMs, () => {
      // The steps that wait for this node may have another coordinator by now.
      for (const request of [...failed.map((each) => each.request), ...lane.waiting.splice(0)])
        this.enqueue(request);
      this.dispatch();
    });
  }
}

interface Failure<Request> {
  readonly request: Request;
  readonly error: ErrorReply;
}
