/**
 * Bounds the receipts of a group, which every replica holds until their origin acknowledges them.
 *
 * The origins that hold any have equal shares, so one that has died blocks no other. While its share is used up, the leader
 * refuses an origin's requests. The origin sends them again, and with them acknowledges the results that have arrived since.
 *
 * A request is refused only for the receipts of earlier ones. An origin acknowledges its results in order, apart from a
 * limited number of exceptions, so the receipts of later requests may stay until this one has run.
 */

import type { Job, OriginSession } from './job.ts';

/** Smaller replies are not counted, because `limits.requestsMax` bounds them. */
const countedBytesMin = 256;
const groupBytesMaxDefault = 64 * 1024 * 1024;

export class ReceiptBudget {
  readonly #bytesMax: number;
  /** For each origin that has any, the bytes of its counted receipts by request number. */
  readonly #origins: Map<OriginSession, Map<number, number>> = new Map();

  constructor(bytesMax: number = groupBytesMaxDefault) {
    this.#bytesMax = bytesMax;
  }

  add(session: OriginSession, number: number, bytes: number): void {
    if (bytes < countedBytesMin) return;
    const receipts = this.#origins.get(session) ?? new Map();
    this.#origins.set(session, receipts.set(number, bytes));
  }

  /** Frees the receipts that an origin has acknowledged. Returns their bytes. */
  release(session: OriginSession): number {
    const receipts = this.#origins.get(session);
    if (receipts === undefined) return 0;
    let freedBytes = 0;
    for (const [number, bytes] of receipts) {
      if (!session.isAnswered(number)) continue;
      receipts.delete(number);
      freedBytes += bytes;
    }
    if (receipts.size === 0) this.#origins.delete(session);
    return freedBytes;
  }

  forget(session: OriginSession): void {
    this.#origins.delete(session);
  }

  /** Returns the jobs that must not run now. A SET has no reply to keep. */
  excessOf(jobs: readonly Job[]): readonly Job[] {
    if (this.#origins.size === 0 || jobs.length === 0) return [];
    const limits: Map<OriginSession, number> = new Map();
    for (const [session, receipts] of this.#origins) {
      const number = numberThatFills(receipts, this.#bytesMax / this.#origins.size);
      if (number !== undefined) limits.set(session, number);
    }
    if (limits.size === 0) return [];
    return jobs.filter(
      ({ session, number, phase, attempt }) =>
        phase === 'pending' &&
        attempt.hasReceipt &&
        attempt.operation?.kind !== 'write' &&
        number > (limits.get(session) ?? number),
    );
  }
}

/** Returns the lowest request number up to which the receipts use up a share, if they do. */
function numberThatFills(receipts: ReadonlyMap<number, number>, shareBytes: number): number | undefined {
  let bytes = 0;
  for (const each of receipts.values()) bytes += each;
  if (bytes < shareBytes) return undefined;
  bytes = 0;
  for (const [number, each] of [...receipts].sort(([a], [b]) => a - b)) {
    bytes += each;
    if (bytes >= shareBytes) return number;
  }
  return undefined;
}
