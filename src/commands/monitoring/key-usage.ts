/**
 * Which keys take most of this node's time and of its network, for HOTKEYS: counted from HOTKEYS START until HOTKEYS STOP, or until
 * its time is over.
 *
 * Weights are summed in a table that is cut to its heavier half when it is full: a key that has a real share stays.
 */

import type { ByteString } from '../../base/bytes.ts';
import { Prng } from '../../base/prng.ts';
import { SLOT_COUNT, slotOf } from '../../ring/slots.ts';

const keysMax = 4096;

export interface KeyUsageWish {
  readonly isOfTime: boolean;
  readonly isOfBytes: boolean;
  /** So many keys are shown. */
  readonly count: number;
  /** Monotonic milliseconds at which it ends by itself. */
  readonly endsAt: number;
  /** One key in so many is counted, on average. */
  readonly sample: number;
  /** Keys of these alone; undefined for all. Ascending. */
  readonly slots: readonly number[] | undefined;
}

/** When it began, and what processor time the process had used. */
export interface Beginning {
  /** Monotonic milliseconds. */
  readonly now: number;
  /** Wall milliseconds. */
  readonly wall: number;
  readonly userSeconds: number;
  readonly systemSeconds: number;
}

/** Microseconds, and bytes in and out. */
export interface Usage {
  microseconds: number;
  bytes: number;
}

export interface WeighedKey {
  readonly key: ByteString;
  readonly weight: number;
}

class Weights {
  #sums: Map<ByteString, number> = new Map<ByteString, number>();

  add(key: ByteString, weight: number): void {
    this.#sums.set(key, (this.#sums.get(key) ?? 0) + weight);
    if (this.#sums.size > keysMax) this.#sums = new Map(this.#sorted().slice(0, keysMax / 2));
  }

  #sorted(): [ByteString, number][] {
    return [...this.#sums].sort(([, a], [, b]) => b - a);
  }

  get heaviest(): readonly WeighedKey[] {
    return this.#sorted().map(([key, weight]) => ({ key, weight }));
  }
}

export class KeyUsage {
  readonly wish: KeyUsageWish;
  readonly began: Beginning;
  /** Monotonic milliseconds when it was stopped; undefined while it counts. */
  endedAt: number | undefined = undefined;
  readonly all: Usage = { microseconds: 0, bytes: 0 };
  /** Of the slots that were asked for. */
  readonly selected: Usage = { microseconds: 0, bytes: 0 };
  readonly sampled: Usage = { microseconds: 0, bytes: 0 };
  readonly #slots: ReadonlySet<number> | undefined;
  readonly #byTime = new Weights();
  readonly #byBytes = new Weights();
  readonly #random = new Prng(1);

  constructor(wish: KeyUsageWish, began: Beginning) {
    this.wish = wish;
    this.began = began;
    this.#slots = wish.slots === undefined ? undefined : new Set(wish.slots);
  }

  get isActive(): boolean {
    return this.endedAt === undefined;
  }

  stop(now: number): void {
    this.endedAt ??= Math.min(now, this.wish.endsAt);
  }

  /** A command was answered. @param keys as they are stored */
  note(keys: readonly ByteString[], microseconds: number, bytes: number): void {
    if (this.endedAt !== undefined) return;
    add(this.all, microseconds, bytes);
    if (keys.length === 0) return;
    // What a command costs is shared by its keys.
    const each = { microseconds: microseconds / keys.length, bytes: bytes / keys.length };
    for (const key of keys) {
      if (this.#slots?.has(slotOf(key)) === false) continue;
      add(this.selected, each.microseconds, each.bytes);
      if (this.wish.sample > 1 && this.#random.below(this.wish.sample) !== 0) continue;
      add(this.sampled, each.microseconds, each.bytes);
      if (this.wish.isOfTime) this.#byTime.add(key, each.microseconds);
      if (this.wish.isOfBytes) this.#byBytes.add(key, each.bytes);
    }
  }

  /** The heaviest first; scaled up where only some were counted. */
  heaviest(by: 'time' | 'bytes'): readonly WeighedKey[] {
    const weights = by === 'time' ? this.#byTime : this.#byBytes;
    return weights.heaviest.map(({ key, weight }) => ({ key, weight: weight * this.wish.sample }));
  }

  /** Whole stretches of slots, first and last. */
  get slotRanges(): readonly (readonly number[])[] {
    const { slots } = this.wish;
    if (slots === undefined) return [[0, SLOT_COUNT - 1]];
    const ranges: [number, number][] = [];
    for (const slot of slots) {
      const last = ranges.at(-1);
      if (last !== undefined && last[1] === slot - 1) last[1] = slot;
      else ranges.push([slot, slot]);
    }
    return ranges;
  }
}

function add(usage: Usage, microseconds: number, bytes: number): void {
  usage.microseconds += microseconds;
  usage.bytes += bytes;
}
