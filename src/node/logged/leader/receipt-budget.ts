/**
 * Bounds the receipts of a group, which every replica holds in memory until their origin acknowledges them.
 *
 * The origins that hold receipts have equal shares of the budget, so an origin that has died blocks no other. While an
 * origin's share is used up, the leader refuses its requests. The origin sends them again, and in the same message
 * acknowledges the results that have arrived since.
 *
 * Only the receipts of earlier requests count against a request. An origin acknowledges its results in order, apart from a
 * limited number of exceptions, so the receipts of later requests may stay until this one has run. If those counted, the
 * request would wait for receipts that wait for it.
 *
 * Any number of jobs may pass this check and then wait for their rows, while they have no receipts yet. Together they could
 * exceed the budget, so `Draft.checkReply` checks each of them again when its reply is known.
 */

import { assert } from '../../../base/assert.ts';
import { sharedWriteCountOf } from '../../execution/transactions/write-many.ts';
import type { Job, OriginSession } from './job.ts';

/** Smaller replies are not counted, because `limits.requestsMax` already bounds their total size. */
const countedBytesMin = 256;
const groupBytesMaxDefault = 64 * 1024 * 1024;

/** The counted receipts of one origin. */
interface Held {
  readonly bytesByNumber: Map<number, number>;
  bytes: number;
}

export class ReceiptBudget {
  readonly #bytesMax: number;
  /** The origins that hold at least one counted receipt. */
  readonly #origins: Map<OriginSession, Held> = new Map();

  constructor(bytesMax: number = groupBytesMaxDefault) {
    this.#bytesMax = bytesMax;
  }

  add(session: OriginSession, number: number, bytes: number): void {
    if (bytes < countedBytesMin) return;
    const held: Held = this.#origins.get(session) ?? { bytesByNumber: new Map(), bytes: 0 };
    held.bytes += bytes - (held.bytesByNumber.get(number) ?? 0);
    held.bytesByNumber.set(number, bytes);
    this.#origins.set(session, held);
  }

  /** Returns the bytes of the counted receipts that an origin has not acknowledged. */
  bytesOf(session: OriginSession): number {
    return this.#origins.get(session)?.bytes ?? 0;
  }

  /** Frees the receipts that an origin has acknowledged. Returns their bytes. */
  release(session: OriginSession): number {
    const held = this.#origins.get(session);
    if (held === undefined) return 0;
    let freedBytes = 0;
    for (const [number, bytes] of held.bytesByNumber) {
      if (!session.isAnswered(number)) continue;
      held.bytesByNumber.delete(number);
      freedBytes += bytes;
    }
    held.bytes -= freedBytes;
    if (held.bytesByNumber.size === 0) {
      assert(held.bytes === 0, 'the bytes of an origin are the sum of its receipts');
      this.#origins.delete(session);
    }
    return freedBytes;
  }

  forget(session: OriginSession): void {
    this.#origins.delete(session);
  }

  /**
   * Returns true if the reply is too small to count, or the receipts of the origin's earlier requests have not filled its share. The
   * reply itself need not fit into the rest of the share, so a single large reply is never refused here.
   */
  hasRoomFor({ session, number }: Job, bytes: number): boolean {
    return bytes < countedBytesMin || number <= (this.#numberThatFills(session) ?? number);
  }

  /** Returns the jobs that the leader must refuse now. A plain SET is never among them, because its receipt holds no value. */
  excessOf(jobs: readonly Job[]): readonly Job[] {
    if (this.#origins.size === 0 || jobs.length === 0) return [];
    const limits: Map<OriginSession, number> = new Map();
    for (const session of this.#origins.keys()) {
      const number = this.#numberThatFills(session);
      if (number !== undefined) limits.set(session, number);
    }
    if (limits.size === 0) return [];
    return jobs.filter(
      ({ session, number, phase, attempt }) =>
        phase === 'pending' &&
        attempt.hasReceipt &&
        attempt.operation?.kind !== 'write' &&
        sharedWriteCountOf(attempt.operation) === 0 &&
        number > (limits.get(session) ?? number),
    );
  }

  /** Returns the number of the request whose receipt fills the origin's share, or undefined if the share is not full. */
  #numberThatFills(session: OriginSession): number | undefined {
    const held = this.#origins.get(session);
    const shareBytes = this.#bytesMax / this.#origins.size;
    if (held === undefined || held.bytes < shareBytes) return undefined;
    let bytes = 0;
    for (const [number, each] of [...held.bytesByNumber].sort(([a], [b]) => a - b)) {
      bytes += each;
      if (bytes >= shareBytes) return number;
    }
    return undefined;
  }
}
