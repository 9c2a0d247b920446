/**
 * The requests of a stream that its current leader has parked. They have no deadline, and no tick visits them. One heartbeat
 * for all of them keeps the leader from dropping them, and from dropping the receipts of those that it serves. See "Blocked
 * clients" in docs/internals/consensus.md.
 */

import type { WaitChanges } from '../messages.ts';
import type { StreamRequest } from './stream-request.ts';

const heartbeatEveryMs = 1000;
/** Without a confirmed heartbeat for so many milliseconds, the requests are sent again. It is far below `RECEIPTS_KEPT_MS`. */
const unconfirmedMsMax = 5000;

interface Heartbeat {
  /** It asks for the commit index under this number, so a leader answers only once a majority has confirmed its ballot. */
  readonly number: number;
  readonly sentAt: number;
  /** How many closed waits had been reported by then. */
  readonly closedCount: number;
}

export class ParkedRequests<Request extends StreamRequest> {
  /** By number. */
  readonly requests: Map<number, Request> = new Map();
  /** The group keeps this stream's receipts for `RECEIPTS_KEPT_MS` from this time on. */
  confirmedAt = 0;
  #heartbeat: Heartbeat | undefined = undefined;
  #heartbeatAt = 0;
  #withdrawn: number[] = [];
  /** The waits that have left the stream, until a heartbeat confirms that the leader knows. The first `#reported` are sent. */
  readonly #closed: number[] = [];
  #reported = 0;

  get isEmpty(): boolean {
    return this.requests.size + this.#closed.length === 0;
  }

  get hasWithdrawals(): boolean {
    return this.#withdrawn.length > 0;
  }

  /** When the unanswered heartbeat was sent, if there is one. */
  get waitingSince(): number | undefined {
    return this.#heartbeat?.sentAt;
  }

  add(request: Request): void {
    if (this.requests.size === 0) this.confirmedAt = request.enteredAt;
    this.requests.set(request.number, request);
  }

  withdraw(number: number): void {
    this.#withdrawn.push(number);
  }

  close(number: number): void {
    this.#closed.push(number);
  }

  /** Returns what the next batch must report, if anything. */
  takeChanges(): WaitChanges | undefined {
    if (!this.hasWithdrawals && this.#reported === this.#closed.length) return undefined;
    const changes = { withdrawn: this.#withdrawn, closed: this.#closed.slice(this.#reported) };
    this.#withdrawn = [];
    this.#reported = this.#closed.length;
    return changes;
  }

  isHeartbeatDue(now: number): boolean {
    return !this.isEmpty && this.#heartbeat === undefined && now >= this.#heartbeatAt;
  }

  /** Call it before `takeChanges`, for the batch that carries the heartbeat. */
  beginHeartbeat(number: number, now: number): void {
    this.#heartbeat = { number, sentAt: now, closedCount: this.#closed.length };
    this.#heartbeatAt = now + heartbeatEveryMs;
  }

  onPosition(readsUpTo: number): void {
    const heartbeat = this.#heartbeat;
    if (heartbeat === undefined || readsUpTo < heartbeat.number) return;
    this.#heartbeat = undefined;
    // After a longer gap, the group may already have dropped a receipt when the heartbeat arrived.
    if (heartbeat.sentAt - this.confirmedAt <= unconfirmedMsMax)
      this.confirmedAt = Math.max(this.confirmedAt, heartbeat.sentAt);
    this.#closed.splice(0, heartbeat.closedCount);
    this.#reported -= heartbeat.closedCount;
  }

  isOverdue(now: number): boolean {
    return now - (this.requests.size > 0 ? this.confirmedAt : (this.waitingSince ?? now)) > unconfirmedMsMax;
  }

  /** Call it when frames may have been lost. The stream sends the withdrawals again with their requests. */
  reset(): void {
    this.#heartbeat = undefined;
    this.#withdrawn = [];
    this.#reported = 0;
  }
}
