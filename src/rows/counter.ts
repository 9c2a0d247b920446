/**
 * Counters: values to which several sites add concurrently. See "Counters" in docs/internals/sites.md.
 *
 * Beside the value that readers see, a counter records its *base*, the value that was last assigned, and each site's
 * *share*, the total that it has added since. Rows merge as always, so concurrent values stand side by side, and readers
 * join them. A HyperLogLog is a counter whose values are joined by union; its shares record only when each site began.
 * Any other string whose expiry has changed is a counter without shares, so that it loses to a later assignment.
 *
 * ```
 * reading: time u48, logical u16
 * counter: baseAt reading, base text, expiryAt reading, createdAt u48,
 *          then for each share: site text, since reading, last reading, total text
 * ```
 */

import { ByteReader, type ByteString, ByteWriter, byteString, bytesOf } from '../base/bytes.ts';
import { decimalSum, isDecimal } from '../base/decimal.ts';
import { compareReadings, type HlcReading } from '../causality/hlc.ts';
import { scoreOfValue, valueOfScore } from './entry-index.ts';
import { encodedRegisters, isDense, isHyperLogLog, mergeInto, REGISTER_COUNT } from './hyperloglog.ts';
import { KIND_SORTED_SET } from './names.ts';
import type { NamedValue } from './part.ts';
import { KIND_STRING } from './row.ts';

/** What one site has added from `since` to `last`. */
interface Share {
  readonly site: string;
  readonly since: HlcReading;
  readonly last: HlcReading;
  readonly total: ByteString;
}

interface Counter {
  /** A decimal number, or empty if the counter began without one. */
  readonly base: ByteString;
  /** When the base was assigned or deleted. Shares that began earlier do not count. */
  readonly baseAt: HlcReading;
  /** When the expiry was set. */
  readonly expiryAt: HlcReading;
  /** The wall-clock time at which a site last found the string missing, or 0. Values that expired by then stay dead. */
  readonly createdAt: number;
  readonly shares: readonly Share[];
}

/** One of the concurrent writes of a counter. Without `counter`, it assigns the base, or deletes it. */
export interface CounterWrite extends Omit<NamedValue, 'value'> {
  readonly value: Uint8Array | undefined;
}

interface Decoded extends Counter {
  readonly write: CounterWrite;
}

const never: HlcReading = { time: 0, logical: 0 };
/** Longer text is no number for any command. */
const numberBytesMax = 5120;
const writer = new ByteWriter();

function readReading(reader: ByteReader): HlcReading {
  return { time: reader.u48(), logical: reader.u16() };
}

function writeReading({ time, logical }: HlcReading): void {
  writer.u48(time);
  writer.u16(logical);
}

function encode({ base, baseAt, expiryAt, createdAt, shares }: Counter): Uint8Array {
  writer.clear();
  writeReading(baseAt);
  writer.text(base);
  writeReading(expiryAt);
  writer.u48(createdAt);
  for (const { site, since, last, total } of shares) {
    writer.text(site);
    writeReading(since);
    writeReading(last);
    writer.text(total);
  }
  return writer.view().slice();
}

/** @param now the origin of a value that has none yet */
function decode(write: CounterWrite, kind: number, now: HlcReading = never): Decoded {
  const { value, counter, origin = now } = write;
  if (counter === undefined) {
    const base = (value && numberOf(value, kind)) ?? '';
    return { write, base, baseAt: origin, expiryAt: origin, createdAt: 0, shares: [] };
  }
  const reader = new ByteReader(counter);
  const baseAt = readReading(reader);
  const base = reader.text();
  const expiryAt = readReading(reader);
  const createdAt = reader.u48();
  const shares: Share[] = [];
  while (reader.remaining > 0) {
    const site = reader.text();
    const since = readReading(reader);
    const last = readReading(reader);
    shares.push({ site, since, last, total: reader.text() });
  }
  return { write, base, baseAt, expiryAt, createdAt, shares };
}

/** Returns a value as a decimal number, or undefined if it is none. */
function numberOf(value: Uint8Array, kind: number): ByteString | undefined {
  if (value.length > numberBytesMax) return undefined;
  const text = kind === KIND_SORTED_SET ? String(scoreOfValue({ value, expireAt: 0 })) : byteString(value);
  return isDecimal(text) ? text : undefined;
}

function isSketch(value: Uint8Array | undefined, kind: number): boolean {
  return kind === KIND_STRING && value !== undefined && isHyperLogLog(value);
}

function mayCount(value: Uint8Array, kind: number): boolean {
  return isSketch(value, kind) || numberOf(value, kind) !== undefined;
}

/** Returns true if a counter was written by a site that had seen the assignment at `at`, or a later one. */
export function hasBaseFrom(counter: Uint8Array, at: HlcReading): boolean {
  return compareReadings(readReading(new ByteReader(counter)), at) >= 0;
}

export interface CounterChange {
  /** The kind of the key. */
  readonly kind: number;
  /** The visible value, or the deletion that left none. */
  readonly before: CounterWrite | undefined;
  readonly after: NamedValue;
  /** The site that has added the difference; undefined if only the expiry changes. */
  readonly site: string | undefined;
  readonly now: HlcReading;
  /** See `Counter.createdAt`. */
  readonly createdAt?: number;
}

/** Returns the counter of a changed value, or undefined for a sum that is neither a finite decimal number nor a HyperLogLog. */
export function changedCounter(change: CounterChange): Uint8Array | undefined {
  const { kind, before = { value: undefined, expireAt: 0, origin: never }, after, site } = change;
  const isCountable = [before.value, after.value].every(
    (value) => value === undefined || mayCount(value, kind),
  );
  if (site !== undefined && !isCountable) return undefined;
  const old = decode(before, kind, change.now);
  const now = readingAfter(old, change.now);
  return encode({
    ...old,
    expiryAt: after.expireAt === before.expireAt ? old.expiryAt : now,
    createdAt: change.createdAt ?? old.createdAt,
    shares: site === undefined ? old.shares : sharesAfter(old, site, numberOf(after.value, kind), now),
  });
}

/** The counter may hold readings of a faster clock. */
function readingAfter({ baseAt, expiryAt, shares }: Counter, now: HlcReading): HlcReading {
  const readings = [baseAt, expiryAt, ...shares.map(({ last }) => last)];
  const latest = readings.reduce((a, b) => (compareReadings(a, b) < 0 ? b : a));
  if (compareReadings(now, latest) > 0) return now;
  const { time, logical } = latest;
  return logical < 0xffff ? { time, logical: logical + 1 } : { time: time + 1, logical: 0 };
}

/** Replaces a site's shares by one that makes the counter equal `sum`, which is undefined for a HyperLogLog. */
function sharesAfter(
  { base, shares }: Counter,
  site: string,
  sum: string | undefined,
  now: HlcReading,
): Share[] {
  const others = shares.filter((share) => share.site !== site);
  let since = now;
  for (const share of shares)
    if (share.site === site && compareReadings(share.since, since) < 0) since = share.since;
  const total = sum === undefined ? '0' : decimalSum([sum], termsOf(base, others));
  return [...others, { site, since, last: now, total }];
}

function termsOf(base: ByteString, shares: readonly Share[]): ByteString[] {
  return [base || '0', ...shares.map(({ total }) => total)];
}

/**
 * Returns the value that concurrent writes make together, or undefined if a deletion wins. The result does not depend
 * on their order, and can be joined again.
 */
export function joinCounters(writes: readonly CounterWrite[], kind: number): NamedValue | undefined {
  const all = writes.map((write) => decode(write, kind));
  const createdAt = Math.max(...all.map((one) => one.createdAt));
  const alive = all.filter(({ write: { expireAt } }) => expireAt === 0 || expireAt > createdAt);
  if (alive.length === 0) return undefined;
  const assigned = greatest(alive, (a, b) => compareReadings(a.baseAt, b.baseAt) || compareBases(a, b));
  const { base, baseAt, write } = assigned;
  const isPlain = write.counter === undefined;
  const isCountable = write.value === undefined || mayCount(write.value, kind);
  if (isPlain && !isCountable) return write as NamedValue;
  const counts = ({ since }: Share): boolean => isCountable && compareReadings(since, baseAt) >= 0;
  // A sketch cannot be split by site, so it counts entirely or not at all.
  const sketches = alive.filter(
    (one) =>
      isSketch(one.write.value, kind) &&
      (compareReadings(one.baseAt, baseAt) === 0 || (one.shares.length > 0 && one.shares.every(counts))),
  );
  const counted = sketches.length > 0 ? sketches : alive.filter((one) => !isSketch(one.write.value, kind));
  const shares = latestShares(counted.flatMap((one) => one.shares).filter(counts));
  if (shares.length === 0 && isPlain) return write.value === undefined ? undefined : (write as NamedValue);
  const expiring = greatest(
    alive,
    (a, b) => compareReadings(a.expiryAt, b.expiryAt) || a.write.expireAt - b.write.expireAt,
  );
  const origins = alive.map((one) => one.write.origin ?? never);
  return {
    value:
      sketches.length > 0
        ? unionOf(sketches)
        : shares.length === 0
          ? write.value!
          : sumOf(base, shares, kind),
    expireAt: expiring.write.expireAt,
    origin: greatest(origins, compareReadings),
    counter: encode({ base, baseAt, expiryAt: expiring.expiryAt, createdAt, shares }),
  };
}

function greatest<T>(items: readonly T[], compare: (a: T, b: T) => number): T {
  return items.reduce((a, b) => (compare(a, b) < 0 ? b : a));
}

/** Breaks ties, in favor of a counter that still has its base. */
function compareBases(a: Counter, b: Counter): number {
  return a.base === b.base ? 0 : a.base < b.base ? -1 : 1;
}

/**
 * Drops each share whose time lies within another of its site, which includes its increments. A site that had not seen
 * its earlier share has begun another, and both count.
 */
function latestShares(shares: Share[]): Share[] {
  shares.sort(
    (a, b) =>
      (a.site === b.site ? 0 : a.site < b.site ? -1 : 1) ||
      compareReadings(a.since, b.since) ||
      compareReadings(b.last, a.last) ||
      (a.total < b.total ? -1 : 1),
  );
  const latest: Share[] = [];
  for (const share of shares) {
    const before = latest.at(-1);
    if (before?.site !== share.site || compareReadings(share.since, before.last) > 0) latest.push(share);
    else if (compareReadings(share.last, before.last) > 0) latest[latest.length - 1] = share;
  }
  return latest;
}

function sumOf(base: ByteString, shares: readonly Share[], kind: number): Uint8Array {
  const sum = decimalSum(termsOf(base, shares));
  return kind === KIND_SORTED_SET ? valueOfScore(Number(sum)).value : bytesOf(sum);
}

function unionOf(sketches: readonly Decoded[]): Uint8Array {
  const values = sketches.map(({ write }) => write.value!);
  const registers = new Uint8Array(REGISTER_COUNT);
  // A corrupt sketch stays visible, so that commands report it.
  const corrupt = values.find((value) => mergeInto(registers, value) === undefined);
  return corrupt ?? encodedRegisters(registers, !values.some(isDense));
}
