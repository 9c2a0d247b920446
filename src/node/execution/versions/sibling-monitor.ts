/**
 * Statistics and alarms on sibling counts, so that operators notice clients that write without their causal
 * context.
 *
 * It keeps a histogram of the values per row read, and the recent maximums with their key prefixes. A write
 * that is rejected because its key is full raises an alarm at most once a minute per prefix. Keys without
 * siblings are not counted.
 */

import { leadingBytes, readableText } from '../../../base/quoted-key.ts';
import type { Log } from '../../../ports/log.ts';
import { type RowKey, rowKeyUserKey } from '../../../rows/key.ts';
import type { SiblingsStatus } from '../../api/status.ts';

/** The upper bounds of the buckets of `SiblingsStatus.readsByValues`. The last bucket is unbounded. */
export const SIBLING_BOUNDS: readonly number[] = [1, 2, 4, 8, 16, 32, 64];

/** Recent maximums cover between one and two windows of this length, in milliseconds. */
export const SIBLING_WINDOW_MS: number = 5 * 60_000;

/** The minimum interval between alarms for one prefix, in milliseconds. */
const alarmEveryMs = 60_000;
/** The most prefixes with a current alarm. Further prefixes raise none. */
const prefixesMax = 16;
const prefixBytesMax = 32;

/** The size of a row after a write. */
export interface SiblingsWritten {
  readonly values: number;
  readonly actors: number;
  readonly rowBytes: number;
}

/** The maximum of a value over the current and the previous window. */
class WindowedMax {
  #current = 0;
  #previous = 0;
  #label = '';
  #previousLabel = '';

  record(value: number, label: string): void {
    if (value <= this.#current) return;
    this.#current = value;
    this.#label = label;
  }

  rotate(isNext: boolean): void {
    this.#previous = isNext ? this.#current : 0;
    this.#previousLabel = isNext ? this.#label : '';
    this.#current = 0;
    this.#label = '';
  }

  /** Returns true if `value` would be a new maximum of the current window. */
  isNewMax(value: number): boolean {
    return value > this.#current;
  }

  get value(): number {
    return Math.max(this.#current, this.#previous);
  }

  get label(): string {
    return this.#current >= this.#previous ? this.#label : this.#previousLabel;
  }
}

interface Alarm {
  /** When the alarm was last raised, in monotonic milliseconds. */
  at: number;
  /** The number of rejections since then. */
  since: number;
}

export class SiblingMonitor {
  readonly #byValues: number[] = new Array(SIBLING_BOUNDS.length + 1).fill(0);
  #valuesSum = 0;
  #windowFrom = Number.NEGATIVE_INFINITY;
  readonly #values: WindowedMax = new WindowedMax();
  readonly #actors: WindowedMax = new WindowedMax();
  readonly #rowBytes: WindowedMax = new WindowedMax();
  #refusedAt = Number.NEGATIVE_INFINITY;
  #refusedPrefix = '';
  #refusedWhy = '';
  readonly #alarms: Map<string, Alarm> = new Map();

  /**
   * Records that a row with siblings was read, or is about to be updated.
   * @param values the number of live values in it
   */
  read(now: number, rowKey: RowKey, values: number): void {
    let bucket = 0;
    while (bucket < SIBLING_BOUNDS.length && values > SIBLING_BOUNDS[bucket]!) bucket++;
    this.#byValues[bucket]!++;
    this.#valuesSum += values;
    this.#rotateWindow(now);
    if (this.#values.isNewMax(values)) this.#values.record(values, prefixOf(rowKey));
  }

  /** Records the size of a row after a write. */
  written(now: number, rowKey: RowKey, { values, actors, rowBytes }: SiblingsWritten): void {
    this.#rotateWindow(now);
    if (this.#values.isNewMax(values)) this.#values.record(values, prefixOf(rowKey));
    if (this.#actors.isNewMax(actors)) this.#actors.record(actors, prefixOf(rowKey));
    this.#rowBytes.record(rowBytes, '');
  }

  /**
   * Records a write that was rejected because its key is full. Raises an alarm at most once a minute per
   * prefix.
   * @param reason a clause that says which limit was exceeded
   */
  refused(now: number, rowKey: RowKey, reason: string, log: Log): void {
    const prefix = prefixOf(rowKey);
    this.#refusedAt = now;
    this.#refusedPrefix = prefix;
    this.#refusedWhy = reason;
    const known = this.#alarms.get(prefix);
    if (known !== undefined && now - known.at < alarmEveryMs) {
      known.since++;
      return;
    }
    if (known === undefined && this.#alarms.size >= prefixesMax) {
      const [oldest, { at }] = this.#alarms.entries().next().value!;
      if (now - at < alarmEveryMs) return;
      this.#alarms.delete(oldest);
    }
    this.#alarms.delete(prefix);
    this.#alarms.set(prefix, { at: now, since: 0 });
    log.write('alarm', 'siblings-full', {
      prefix,
      why: reason,
      ...(known === undefined || known.since === 0 ? {} : { refusedSince: known.since }),
      meaning:
        'clients write keys with this prefix without passing the context of their read; writes that add a sibling are rejected',
    });
  }

  status(
    now: number,
    { siblingWrites, siblingsMet, siblingsRefused }: SiblingCounters,
    valuesMax: number,
  ): SiblingsStatus {
    this.#rotateWindow(now);
    return {
      reads: siblingsMet,
      writes: siblingWrites,
      refused: siblingsRefused,
      refusedAgoMs: siblingsRefused === 0 ? null : Math.round(now - this.#refusedAt),
      refusedPrefix: this.#refusedPrefix,
      refusedWhy: this.#refusedWhy,
      valuesMax,
      valuesMost: this.#values.value,
      valuesMostPrefix: this.#values.label,
      actorsMost: this.#actors.value,
      actorsMostPrefix: this.#actors.label,
      rowBytesMost: this.#rowBytes.value,
      readsByValues: [...this.#byValues],
      readsValuesSum: this.#valuesSum,
    };
  }

  #rotateWindow(now: number): void {
    const age = now - this.#windowFrom;
    if (age < SIBLING_WINDOW_MS) return;
    for (const each of [this.#values, this.#actors, this.#rowBytes]) each.rotate(age < 2 * SIBLING_WINDOW_MS);
    this.#windowFrom = now;
  }
}

/** The subset of `NodeCounters` that concerns siblings. */
export interface SiblingCounters {
  readonly siblingWrites: number;
  readonly siblingsMet: number;
  readonly siblingsRefused: number;
}

/**
 * Returns a key's prefix for display: up to the first `:` or `/`, or else its first characters and `…`.
 * Bytes that are no visible characters are escaped.
 */
export function prefixOf(rowKey: RowKey): string {
  const key = rowKeyUserKey(rowKey);
  const end = key.search(/[:/]/);
  const hasSeparator = end >= 0 && end < prefixBytesMax;
  const prefixText = hasSeparator ? key.slice(0, end + 1) : leadingBytes(key, prefixBytesMax / 2);
  return readableText(prefixText) + (hasSeparator || prefixText.length === key.length ? '' : '…');
}
