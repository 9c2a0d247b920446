/**
 * Bounds the large replies to reads that a leader builds and holds. The origin cannot know the size of a reply, so it sends
 * every read at once. A leader that has too many replies undelivered returns such a read, and its origin sends it again
 * under its own budget for large values (`execution/admission/large-requests.ts`). The read thus waits where it holds
 * no memory and uses no timeout, and a read with a small reply never waits.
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
/** A reply that is being built in steps has no size yet, so only so many may be. */
const pausedBatchesMax = 2;
/** The replies to an origin that has been silent for longer, in milliseconds, no longer delay the reads of the others. */
const silentMsMax = 2000;

export class ReplyBudget {
  readonly #bytesMax: number;
  /** The sizes of the large replies that each origin has not acknowledged, by request number. */
  readonly #held: Map<OriginSession, Map<number, number>> = new Map();
  /** The job that `checkRow` saw last, and the bytes of its rows. */
  #reader: Job | undefined = undefined;
  #readBytes = 0;

  constructor(bytesMax: number = heldBytesMaxDefault) {
    this.#bytesMax = bytesMax;
  }

  /** Counts the reply to a read without a receipt. @throws ReturnedRequest */
  add(job: Job, reply: UpdateReply): void {
    const bytes = bytesOfReply(reply);
    // The leader answers such a read with an error instead.
    if (bytes <= LARGE_BYTES || (job.attempt.isSmallOnly && reply instanceof Uint8Array)) return;
    const { session, number } = job;
    const held = this.#held.get(session) ?? new Map<number, number>();
    held.delete(number);
    this.checkRoom(job);
    this.#held.set(session, held.set(number, bytes));
  }

  /**
   * Call it before a reply that may be large is built.
   * @param pausedCount the batches that work in steps, if the job is about to join them
   * @throws ReturnedRequest
   */
  checkRoom({ attempt }: Job, pausedCount = 0): void {
    if (attempt.mayDefer !== true) return;
    if (pausedCount >= pausedBatchesMax || this.#heldBytes() >= this.#bytesMax)
      throw returnedFor('large-reply');
  }

  /**
   * Call it before a job reads a row. While the budget is used up, a read of large rows is returned without that work.
   * @throws ReturnedRequest
   */
  checkRow(job: Job, replica: Replica, rowKey: RowKey): void {
    if (job.attempt.mayDefer !== true || this.#held.size === 0) return;
    if (job !== this.#reader) this.#readBytes = 0;
    this.#reader = job;
    this.#readBytes += replica.sizeOf(rowKey);
    const isLarge = this.#readBytes > LARGE_BYTES && !job.attempt.isSmallOnly;
    // The row of a chunked string is small.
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
