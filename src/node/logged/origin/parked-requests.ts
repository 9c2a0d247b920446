/**
 * The blocking commands of a stream that its current leader has parked. They have no deadline, and no tick visits them: at the
 * client's own timeout, the command layer withdraws the wait. The stream sends one heartbeat for all of them. Without it, the leader
 * would take the origin for dead, and drop both the waits and the receipts of those that it has served. See "Blocked clients" in
 * docs/internals/consensus.md.
 */

import type { WaitChanges } from '../messages.ts';
import type { StreamRequest } from './stream-request.ts';

const heartbeatEveryMs = 1000;
/** If no heartbeat is confirmed for this long, the stream sends the requests again, long before `RECEIPTS_KEPT_MS` has passed. */
const unconfirmedMsMax = 5000;

interface Heartbeat {
  /** The `readsUpTo` of the heartbeat. It is a question for the commit index, which a deposed leader cannot answer. */
  readonly number: number;
  readonly sentAt: number;
  /** The length of `#closed` when the heartbeat was sent. Its answer proves that the leader knows of those waits. */
  readonly closedCount: number;
}

export class ParkedRequests<Request extends StreamRequest> {
  readonly requests: Map<number, Request> = new Map();
  /** A time at which the group certainly still had this stream's receipts. It keeps them for `RECEIPTS_KEPT_MS` from then on. */
  confirmedAt = 0;
  #heartbeat: Heartbeat | undefined = undefined;
  #heartbeatAt = 0;
  #withdrawn: number[] = [];
  /** The waits that have left the stream, and whose receipts the leader may still keep. The first `#reported` have been sent to it. */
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

  /** Returns what the next message must report, if anything. */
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

  /** The caller must send `takeChanges` in the same message as the heartbeat, so that the answer confirms those changes. */
  beginHeartbeat(number: number, now: number): void {
    this.#heartbeat = { number, sentAt: now, closedCount: this.#closed.length };
    this.#heartbeatAt = now + heartbeatEveryMs;
  }

  onPosition(readsUpTo: number): void {
    const heartbeat = this.#heartbeat;
    if (heartbeat === undefined || readsUpTo < heartbeat.number) return;
    this.#heartbeat = undefined;
    // A heartbeat after a long gap proves nothing, because the group may have dropped a receipt before it arrived.
    if (heartbeat.sentAt - this.confirmedAt <= unconfirmedMsMax)
      this.confirmedAt = Math.max(this.confirmedAt, heartbeat.sentAt);
    this.#closed.splice(0, heartbeat.closedCount);
    this.#reported -= heartbeat.closedCount;
  }

  isOverdue(now: number): boolean {
    return now - (this.requests.size > 0 ? this.confirmedAt : (this.waitingSince ?? now)) > unconfirmedMsMax;
  }

  /** Forgets what was sent, because the leader may not have it. The repeated attempts will carry the withdrawals themselves. */
  reset(): void {
    this.#heartbeat = undefined;
    this.#withdrawn = [];
    this.#reported = 0;
  }
}
