/**
 * Bounds the large replies to reads that a leader builds and holds. An origin cannot know the size of a reply in advance, so it sends
 * every read at once. If too many large replies are unacknowledged, the leader returns the next such read. The origin sends it again
 * under its own budget for large values (`execution/admission/large-requests.ts`). The read thus waits at the origin, where it holds
 * no memory and does not use up its timeout. The leader also returns reads that are only likely to have a large reply: those that load
 * large rows or must run in steps. A short read of small rows with a small reply never waits.
 */

import type { Replica } from '../../../replica/replica.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { UpdateReply } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { bytesOfReply } from '../../execution/remote/call-codec.ts';
import { returnedFor } from '../../execution/remote/returned-request.ts';
import { FETCH_STRING_NAME } from '../../execution/transactions/fetch-string.ts';
import type { Job, OriginSession } from './job.ts';

const heldBytesMaxDefault = 16 * 1024 * 1024;
/**
 * A read that would have to run in steps is returned while this many batches already do. Their replies have no size yet, so the budget
 * cannot count them.
 */
const pausedBatchesMax = 2;
/** Replies to an origin that has been silent for this long stop counting, so that a dead origin blocks no reads of the others. */
const silentMsMax = 2000;

export class ReplyBudget {
  readonly #bytesMax: number;
  /** The sizes of the large replies that each origin has not acknowledged, by request number. */
  readonly #held: Map<OriginSession, Map<number, number>> = new Map();
  /** The job of the last call of `checkRow`. `#readBytes` is the size of the rows that this job has read so far. */
  #reader: Job | undefined = undefined;
  #readBytes = 0;

  constructor(bytesMax: number = heldBytesMaxDefault) {
    this.#bytesMax = bytesMax;
  }

  /** Counts the reply to a read without a receipt. @throws ReturnedRequest if the reply is large and the budget is used up */
  add(job: Job, reply: UpdateReply): void {
    const bytes = bytesOfReply(reply);
    // A large string is not counted if the read accepts only a small one, because the leader replies with an error instead.
    if (bytes <= LARGE_BYTES || (job.attempt.isSmallOnly && reply instanceof Uint8Array)) return;
    const { session, number } = job;
    const held = this.#held.get(session) ?? new Map<number, number>();
    held.delete(number);
    this.checkRoom(job);
    this.#held.set(session, held.set(number, bytes));
  }

  /**
   * Call it before a job builds a reply that may be large.
   * @param pausedCount the number of batches that work in steps, if the job is about to join them
   * @throws ReturnedRequest if the budget is used up, and the origin allows the read to be deferred
   */
  checkRoom({ attempt }: Job, pausedCount = 0): void {
    if (attempt.mayDefer !== true) return;
    if (pausedCount >= pausedBatchesMax || this.#heldBytes() >= this.#bytesMax)
      throw returnedFor('large-reply');
  }

  /**
   * Call it before a job reads a row. While the budget is used up, a read of large rows is returned before it loads them.
   * @throws ReturnedRequest as `checkRoom` does
   */
  checkRow(job: Job, replica: Replica, rowKey: RowKey): void {
    if (job.attempt.mayDefer !== true || this.#held.size === 0) return;
    if (job !== this.#reader) this.#readBytes = 0;
    this.#reader = job;
    this.#readBytes += replica.sizeOf(rowKey);
    const isLarge = this.#readBytes > LARGE_BYTES && !job.attempt.isSmallOnly;
    // A chunked string has a small head row and a large reply, so the size of the row says nothing about it.
    if (isLarge || job.operation.operation === FETCH_STRING_NAME) this.checkRoom(job);
  }

  /** Forgets the replies that their origins have received. */
  release(): void {
    if (this.#held.size === 0) return;
    for (const [session, held] of this.#held) {
      for (const number of held.keys()) if (session.isAnswered(number)) held.delete(number);
      if (held.size === 0 || session.silentMs > silentMsMax) this.#held.delete(session);
    }
    if (this.#held.size === 0) this.#reader = undefined;
  }

  #heldBytes(): number {
    this.release();
    let sum = 0;
    for (const held of this.#held.values()) for (const bytes of held.values()) sum += bytes;
    return sum;
  }
}
