/**
 * Bounds the large replies to reads that a leader builds and holds. The origin cannot know the size of a reply, so it sends
 * every read at once. A leader that has too many replies undelivered returns such a read, and its origin sends it again
 * under its own budget for large values (`execution/admission/large-requests.ts`). The read thus waits where it holds
 * no memory and uses no timeout, and a read with a small reply never waits.
 */

import type { UpdateReply } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { bytesOfReply } from '../../execution/remote/call-codec.ts';
import { returnedFor } from '../../execution/remote/returned-request.ts';
import type { Job, OriginSession } from './job.ts';

const heldBytesMaxDefault = 16 * 1024 * 1024;
/** A reply that is being built in steps has no size yet, so only so many may be. */
const pausedBatchesMax = 4;
/** The replies to an origin that has been silent for longer, in milliseconds, no longer delay the reads of the others. */
const silentMsMax = 2000;

export class ReplyBudget {
  readonly #bytesMax: number;
  /** The sizes of the large replies that each origin has not acknowledged, by request number. */
  readonly #held: Map<OriginSession, Map<number, number>> = new Map();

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

  /** Forgets the replies that their origins have received. */
  release(): void {
    if (this.#held.size === 0) return;
    for (const [session, held] of this.#held) {
      for (const number of held.keys()) if (session.isAnswered(number)) held.delete(number);
      if (held.size === 0 || session.silentMs > silentMsMax) this.#held.delete(session);
    }
  }

  #heldBytes(): number {
    this.release();
    let sum = 0;
    for (const held of this.#held.values()) for (const bytes of held.values()) sum += bytes;
    return sum;
  }
}
