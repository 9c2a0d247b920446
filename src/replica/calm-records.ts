/**
 * The latest records of calm slots: those that keep no rows any more, and of which nothing waits to become durable. Nearly all slots are
 * calm at any time. What is kept of one is written over in place: new objects would outlive the young generation, and be copied and marked
 * by the garbage collector for each write.
 *
 * The note of such a record may be *stale*: it still holds the rows. That is safe, as if the word that they need not be kept had not come
 * yet, and the next record of the slot may take its place anyway. So it is written anew only when the slot stays calm.
 */

import type { Ballot } from '../paxos/ballot.ts';
import { SLOT_COUNT } from '../ring/slots.ts';

/** Which record it is: those of a ballot are numbered from 1. */
export interface RecordId {
  readonly ballot: Ballot;
  readonly number: number;
}

/** Changes with the next record of its slot: whoever keeps it, copies it. */
export interface CalmRecord {
  ballot: Ballot;
  number: number;
  ancestors: readonly RecordId[];
  /** Forgotten at a restart. */
  isDecided: boolean;
}

export class CalmRecords {
  readonly #records: (CalmRecord | undefined)[] = new Array(SLOT_COUNT);
  /** Time of the oldest row in the note of each slot; 0 unless it is stale. */
  readonly #staleTimes: Float64Array = new Float64Array(SLOT_COUNT);
  /** Since when it is, monotonic milliseconds; Infinity while it is written anew. */
  readonly #staleSince: Float64Array = new Float64Array(SLOT_COUNT);
  #staleCount = 0;

  get(slot: number): CalmRecord | undefined {
    return this.#records[slot];
  }

  set(
    slot: number,
    ballot: Ballot,
    number: number,
    ancestors: readonly RecordId[],
    isDecided: boolean,
  ): void {
    const calm = this.#records[slot];
    if (calm === undefined) {
      this.#records[slot] = { ballot, number, ancestors, isDecided };
      return;
    }
    calm.ballot = ballot;
    calm.number = number;
    calm.ancestors = ancestors;
    calm.isDecided = isDecided;
  }

  delete(slot: number): void {
    this.#records[slot] = undefined;
    this.noted(slot);
  }

  /** The note of a slot holds rows that need not be kept, the oldest of them of this time. */
  stale(slot: number, time: number, now: number): void {
    if (this.#staleTimes[slot] === 0) this.#staleCount++;
    this.#staleTimes[slot] = Math.max(time, 1);
    this.#staleSince[slot] = now;
  }

  /** Another note of the slot is durable. */
  noted(slot: number): void {
    if (this.#staleTimes[slot] !== 0) this.#staleCount--;
    this.#staleTimes[slot] = 0;
  }

  /** Time of the oldest row in the stale note of a slot; Infinity for none. */
  staleTime(slot: number): number {
    return this.#staleTimes[slot] || Number.POSITIVE_INFINITY;
  }

  /** Hands out the slots whose notes were stale before a time, each once: then it is `noted`, or `stale` again. */
  takeStale(before: number): readonly number[] {
    const slots: number[] = [];
    for (let slot = 0, left = this.#staleCount; left > 0; slot++) {
      if (this.#staleTimes[slot] === 0) continue;
      left--;
      if (this.#staleSince[slot]! >= before) continue;
      this.#staleSince[slot] = Number.POSITIVE_INFINITY;
      slots.push(slot);
    }
    return slots;
  }
}
