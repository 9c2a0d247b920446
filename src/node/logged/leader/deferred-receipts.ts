/**
 * The receipts of one origin's requests that have changed nothing, such as a DEL of a missing key. They stay in the leader's memory, so
 * that such a request needs no entry and no fsync. See "Writes that change nothing" in docs/internals/consensus.md.
 *
 * If the leader is lost, its successor executes the request again. That is harmless unless a later request of the connection has a
 * receipt, because the two would then change their order. So the deferred receipts are logged with that of any request which has a
 * predecessor. Otherwise the origin acknowledges them, and they are never logged.
 */

import type { UpdateReply } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import type { Result } from '../messages.ts';

/** The limit on the replies, which may all join one entry. `limits.requestsMax` bounds their number. */
const bytesMax = LARGE_BYTES;

interface DeferredReceipt extends Result {
  readonly bytes: number;
}

export class DeferredReceipts {
  #receipts: DeferredReceipt[] = [];
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#receipts.length === 0;
  }

  /** Returns false if there is no room for the reply, whose receipt must then be logged. */
  add(number: number, value: UpdateReply, bytes: number): boolean {
    if (this.#bytes + bytes > bytesMax) return false;
    this.#receipts.push({ number, status: 'read', value, bytes });
    this.#bytes += bytes;
    return true;
  }

  /** Drops the receipts of the requests that the origin will not repeat. */
  release(session: { isAnswered(number: number): boolean }): void {
    if (this.isEmpty) return;
    this.#receipts = this.#receipts.filter(({ number }) => !session.isAnswered(number));
    this.#bytes = this.#receipts.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Removes all receipts, and returns them. */
  take(): readonly Result[] {
    this.#bytes = 0;
    return this.#receipts.splice(0);
  }
}
