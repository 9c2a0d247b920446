/**
 * Bounds the receipts of a group, which every replica holds until their origin acknowledges them.
 *
 * The origins that hold any have equal shares, so one that has died blocks no other. While its share is used up, the leader
 * refuses an origin's requests. The origin sends them again, and with them acknowledges the results that have arrived since.
 *
 * A request is refused only for the receipts of earlier ones. An origin acknowledges its results in order, apart from a
 * limited number of exceptions, so the receipts of later requests may stay until this one has run. If those counted, the
 * request would wait for receipts that wait for it.
 *
 * Any number of jobs may wait for their rows at once, and have no receipts meanwhile. `Draft.checkReply` therefore asks again.
 */

import { assert } from '../../../base/assert.ts';
import { sharedWriteCountOf } from '../../execution/transactions/write-many.ts';
import type { Job, OriginSession } from './job.ts';

/** Smaller replies are not counted, because `limits.requestsMax` bounds them. */
const countedBytesMin = 256;
const groupBytesMaxDefault = 64 * 1024 * 1024;

/** The counted receipts of one origin. */
interface Held {
  readonly bytesByNumber: Map<number, number>;
  bytes: number;
}

export class ReceiptBudget {
  readonly #bytesMax: number;
  /** The origins that hold any. */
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

  /** Returns true if a job that has run may keep a reply of so many bytes. */
  hasRoomFor({ session, number }: Job, bytes: number): boolean {
    return bytes < countedBytesMin || number <= (this.#numberThatFills(session) ?? number);
  }

  /** Returns the jobs that must not run now. A SET has no reply to keep. */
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

  /** Returns the lowest request number up to which an origin's receipts use up its share, if they do. */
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
