/**
 * The table of requests that this node coordinates and has not finished. Each has an id, which replies echo,
 * and a deadline. The table is the basis of admission control.
 *
 * An acknowledged write stays in the table until its slowest replica has replied (for WAIT). No client waits
 * for it, so it counts towards a separate limit.
 */

import type { ByteReader } from '../../base/bytes.ts';
import type { ErrorCode } from '../../base/errors.ts';
import { YOUNG_COPY_EVERY_MS, youngCopy } from '../../base/young-map.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { Timestamp } from '../../rows/row.ts';
import type { LogProgress, ScanRow } from '../../wire/messages.ts';

const idMask = 0x3fff_ffff;

/** The table's capacity as a multiple of `requestsMax`, including answered requests. */
const tableFactor = 4;

/**
 * A request in flight. Each subclass overrides the replies that it expects; other replies are stale and
 * ignored.
 */
export abstract class InFlightRequest {
  id = 0;
  /**
   * True if the caller has its answer, and only late replicas are awaited. See
   * `InFlightRequests.markAnswered`.
   */
  answered = false;
  /** Monotonic milliseconds. */
  deadline: number;

  constructor(deadline: number) {
    this.deadline = deadline;
  }

  /** Called when the deadline has passed. Must answer the caller and leave the table. */
  abstract expire(): void;
  /** Called when a member is no longer live. */
  peerLost(_peer: NodeId): void {}
  /**
   * Called when a member has restarted. It may have lost its disk, so its acknowledgement counts only if it
   * is repeated.
   */
  peerRestarted(_peer: NodeId): void {}
  /** Called when frames from a member were lost. They may have held an awaited reply. */
  framesLost(_peer: NodeId): void {}
  /** Called when a member becomes live. */
  peerRecovered(_peer: NodeId): void {}
  /** Called on a new epoch. The replicas and quorums may have changed. */
  topologyChanged(): void {}
  /** Called periodically, for hedging and retries. */
  tick(_now: number): void {}
  readEqual(_peer: NodeId): void {}
  readTimestamp(_peer: NodeId, _timestamp: Timestamp): void {}
  readRow(_peer: NodeId, _row: Uint8Array, _horizon: number): void {}
  readFlushedUpTo(_peer: NodeId, _timestamp: Timestamp): void {}
  storedBy(_peer: NodeId): void {}
  refusedBy(_peer: NodeId, _code: ErrorCode): void {}
  forwardReply(_peer: NodeId, _status: number, _body: ByteReader): void {}
  scanReply(_peer: NodeId, _cursorNext: number, _rows: readonly ScanRow[]): void {}
  countReply(_peer: NodeId, _count: number): void {}
  surveyReply(_peer: NodeId, _logs: readonly LogProgress[]): void {}
}

export class InFlightRequests {
  #requests: Map<number, InFlightRequest> = new Map();
  #id: number;
  #answered = 0;
  #copyAt = 0;
  /**
   * The number of unanswered requests that have no entry in this table, such as those of the log. Their owners count them
   * here.
   */
  sharedCount = 0;
  /** True once the node is stopping. No new request may start. */
  closed = false;

  /**
   * @param firstId random, so that a reply addressed to an earlier process of this node matches no request
   */
  constructor(firstId: number) {
    this.#id = firstId & idMask;
  }

  /** The number of requests that are not answered yet. */
  get unanswered(): number {
    return this.#requests.size - this.#answered + this.sharedCount;
  }

  /** The number of answered requests that still wait for replicas. */
  get answered(): number {
    return this.#answered;
  }

  /** Returns true if the table, including answered requests, is full. */
  isFull(requestsMax: number): boolean {
    return this.#requests.size >= tableFactor * requestsMax;
  }

  /**
   * Returns true if `count` writes for which no client waits may start. Clients must be using less than half of their limit,
   * and the table must keep room for all of that limit. If no such write is in flight, any count is allowed: a large message
   * would otherwise be refused forever.
   */
  hasRoomForBackground(requestsMax: number, count: number): boolean {
    if (2 * this.unanswered >= requestsMax) return false;
    return this.#answered === 0 || this.#answered + count <= (tableFactor - 1) * requestsMax;
  }

  /** Adds a request and assigns its id, which is never 0. */
  add(request: InFlightRequest): void {
    do {
      this.#id = (this.#id + 1) & idMask;
    } while (this.#id === 0 || this.#requests.has(this.#id));
    request.id = this.#id;
    this.#requests.set(this.#id, request);
  }

  get(id: number): InFlightRequest | undefined {
    return this.#requests.get(id);
  }

  /** Assigns a new id to a request, so that replies to the old id are ignored. */
  renumber(request: InFlightRequest): void {
    if (!this.#requests.delete(request.id)) return;
    this.add(request);
  }

  remove(request: InFlightRequest): void {
    if (this.#requests.delete(request.id) && request.answered) this.#answered--;
  }

  /** Marks a request as answered. It may stay in the table to collect further replies. */
  markAnswered(request: InFlightRequest): void {
    if (request.answered || this.#requests.get(request.id) !== request) return;
    request.answered = true;
    this.#answered++;
  }

  /** Returns a condition that holds once the requests that are answered now have left the table. */
  whenAnsweredHaveEnded(): () => boolean {
    const left = [...this.#requests.values()].filter(({ answered }) => answered);
    return () => {
      for (let last = left.at(-1); last !== undefined; last = left.at(-1)) {
        if (this.#requests.get(last.id) === last) return false;
        left.pop();
      }
      return true;
    };
  }

  tick(now: number): void {
    if (now >= this.#copyAt) {
      this.#copyAt = now + YOUNG_COPY_EVERY_MS;
      this.#requests = youngCopy(this.#requests);
    }
    // A request that takes a new id moves to the end of the table, and could otherwise be visited forever.
    let left = this.#requests.size;
    for (const request of this.#requests.values()) {
      if (left-- === 0) return;
      if (now >= request.deadline) request.expire();
      else request.tick(now);
    }
  }

  peerLost(peer: NodeId): void {
    for (const request of [...this.#requests.values()]) request.peerLost(peer);
  }

  framesLost(peer: NodeId): void {
    for (const request of [...this.#requests.values()]) request.framesLost(peer);
  }

  peerRecovered(peer: NodeId): void {
    for (const request of [...this.#requests.values()]) request.peerRecovered(peer);
  }

  peerRestarted(peer: NodeId): void {
    for (const request of [...this.#requests.values()]) request.peerRestarted(peer);
  }

  topologyChanged(): void {
    for (const request of [...this.#requests.values()]) request.topologyChanged();
  }

  /** Expires every request, at shutdown. */
  expireAll(): void {
    this.closed = true;
    for (const request of [...this.#requests.values()]) request.expire();
  }
}

/**
 * Returns how many requests a background service may have in flight: `wanted`, but at most a sixteenth of
 * `limits.requestsMax`, so that clients are still admitted.
 */
export function backgroundConcurrency(wanted: number, requestsMax: number): number {
  return Math.max(1, Math.min(wanted, Math.floor(requestsMax / 16)));
}
