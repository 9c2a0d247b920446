/**
 * Tracks which keys use the most time and network bandwidth on this node, from HOTKEYS START until HOTKEYS
 * STOP or the end of the requested duration.
 *
 * Weights are summed in a bounded table. When it is full its lighter half is dropped, so keys with a
 * significant share remain.
 */

import type { ByteString } from '../../base/bytes.ts';
import { Prng } from '../../base/prng.ts';
import { SLOT_COUNT, slotOf } from '../../ring/slots.ts';

const keysMax = 4096;

export interface KeyUsageOptions {
  readonly tracksTime: boolean;
  readonly tracksBytes: boolean;
  /** The number of keys to report. */
  readonly count: number;
  /** When tracking stops automatically, in monotonic milliseconds. */
  readonly endsAt: number;
  /** The mean sampling interval: one key in this many is counted. */
  readonly sample: number;
  /** The slots to track, in ascending order, or undefined for all. */
  readonly slots: readonly number[] | undefined;
}

/** The start time of a tracking session, and the process's CPU time at that point. */
export interface TrackingStart {
  /** Monotonic milliseconds. */
  readonly now: number;
  /** Wall-clock milliseconds. */
  readonly wall: number;
  readonly userSeconds: number;
  readonly systemSeconds: number;
}

/** Time spent, and bytes received and sent. */
export interface Usage {
  microseconds: number;
  bytes: number;
}

export interface WeightedKey {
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

  get heaviest(): readonly WeightedKey[] {
    return this.#sorted().map(([key, weight]) => ({ key, weight }));
  }
}

export class KeyUsage {
  readonly options: KeyUsageOptions;
  readonly start: TrackingStart;
  /** When tracking stopped, in monotonic milliseconds; undefined while it is active. */
  endedAt: number | undefined = undefined;
  readonly all: Usage = { microseconds: 0, bytes: 0 };
  /** Usage of the selected slots. */
  readonly selected: Usage = { microseconds: 0, bytes: 0 };
  readonly sampled: Usage = { microseconds: 0, bytes: 0 };
  readonly #slots: ReadonlySet<number> | undefined;
  readonly #byTime = new Weights();
  readonly #byBytes = new Weights();
  readonly #random = new Prng(1);

  constructor(options: KeyUsageOptions, start: TrackingStart) {
    this.options = options;
    this.start = start;
    this.#slots = options.slots === undefined ? undefined : new Set(options.slots);
  }

  get isActive(): boolean {
    return this.endedAt === undefined;
  }

  stop(now: number): void {
    this.endedAt ??= Math.min(now, this.options.endsAt);
  }

  /** Records a completed command. @param keys including their database prefix */
  record(keys: readonly ByteString[], microseconds: number, bytes: number): void {
    if (this.endedAt !== undefined) return;
    add(this.all, microseconds, bytes);
    if (keys.length === 0) return;
    // The cost of a command is split evenly among its keys.
    const each = { microseconds: microseconds / keys.length, bytes: bytes / keys.length };
    for (const key of keys) {
      if (this.#slots?.has(slotOf(key)) === false) continue;
      add(this.selected, each.microseconds, each.bytes);
      if (this.options.sample > 1 && this.#random.below(this.options.sample) !== 0) continue;
      add(this.sampled, each.microseconds, each.bytes);
      if (this.options.tracksTime) this.#byTime.add(key, each.microseconds);
      if (this.options.tracksBytes) this.#byBytes.add(key, each.bytes);
    }
  }

  /** Returns the keys, heaviest first, with weights scaled up by the sampling interval. */
  heaviest(by: 'time' | 'bytes'): readonly WeightedKey[] {
    const weights = by === 'time' ? this.#byTime : this.#byBytes;
    return weights.heaviest.map(({ key, weight }) => ({ key, weight: weight * this.options.sample }));
  }

  /** The selected slots as inclusive ranges. */
  get slotRanges(): readonly (readonly number[])[] {
    const { slots } = this.options;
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
