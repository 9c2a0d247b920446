/** Compares Dure with the source after an import. It only reads, because clients may already be writing to Dure. */

import { setTimeout as delay } from 'node:timers/promises';
import type { ByteString } from '../../base/bytes.ts';
import { formatCount } from '../../base/format.ts';
import type { RdbItem } from '../../rdb/items.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { textOf } from '../replies.ts';
import { readDigests } from './digest-reader.ts';
import { type DigestedKey, PieceDigester } from './file-sample.ts';
import type { Findings } from './findings.ts';
import { differenceOf, type KeyDigest } from './key-digest.ts';
import { existenceOf } from './session.ts';
import { type KeyCount, keyCountsOf, ownsKey, type Source } from './source.ts';
import { DATABASES, type Target } from './target.ts';

export const SAMPLE_KEYS = 1000;
/** In a sample, the elements of longer collections are counted but not read. */
const sampleElementsMax = 10_000;
const sampleKeysMin = 20;
/** Allows for the clock offsets between the source, Dure and this process. */
const expiryMarginMs = 2000;
/** DBSIZE counts at one replica, which may not have the last writes yet, and it is an estimate just after overwrites. */
const countSettleMs = 5000;

export interface CountComparison {
  readonly database: number;
  readonly source: number;
  readonly dure: number;
  readonly isExplained: boolean;
  readonly remark: string;
}

/** Returns the keys that the source does not have. */
export async function absentFrom(
  source: Source,
  database: number,
  keys: readonly ByteString[],
): Promise<ByteString[]> {
  const counts = await existenceOf(source, database, keys);
  return keys.filter((_, at) => counts[at] === 0);
}

export class Comparison {
  compared = 0;
  /** Keys that differ, but that expired or lost a field by expiry at about the time they were compared. */
  expired = 0;
  readonly #target: Target;
  readonly #findings: Findings;
  readonly #isFull: boolean;
  readonly #elementsMax: number;

  constructor(target: Target, findings: Findings, isFull: boolean) {
    this.#target = target;
    this.#findings = findings;
    this.#isFull = isFull;
    this.#elementsMax = isFull ? Infinity : sampleElementsMax;
  }

  /** @param before by database, the keys that Dure had before and that the import did not delete */
  async compareCounts(
    counts: ReadonlyMap<number, KeyCount>,
    databases: readonly number[],
    before: ReadonlyMap<number, number>,
  ): Promise<CountComparison[]> {
    const deadline = performance.now() + countSettleMs;
    const rows: CountComparison[] = [];
    for (const database of databases) {
      const count = counts.get(database) ?? { keys: 0, expiring: 0 };
      const absent = this.#findings.absent.get(database) ?? 0;
      const compare = (dure: number): CountComparison =>
        compareCount(database, count, dure, absent, before.get(database) ?? 0);
      let row = compare(await this.#target.count(database));
      while (!row.isExplained && performance.now() < deadline) {
        await delay(250);
        row = compare(await this.#target.count(database));
      }
      if (!row.isExplained) row = compare(await this.#countByScan(database));
      if (row.source > 0 || row.dure > 0) rows.push(row);
    }
    return rows;
  }

  async #countByScan(database: number): Promise<number> {
    let count = 0;
    for await (const page of this.#target.scan(database)) count += page.length;
    return count;
  }

  /** @param exclusive the databases in which Dure should have no keys besides those of the source */
  async compareWithServer(source: Source, exclusive: readonly number[]): Promise<void> {
    const counts = await Promise.all(source.masters.map(keyCountsOf));
    const total = counts
      .flatMap((own) => [...own])
      .reduce((sum, [database, { keys }]) => sum + (source.includes(database) ? keys : 0), 0);
    for (const [at, master] of source.masters.entries()) {
      for (const [database, { keys }] of counts[at]!) {
        if (database >= DATABASE_COUNT || !source.includes(database)) continue;
        const share = Math.max(Math.ceil((SAMPLE_KEYS * keys) / total), sampleKeysMin);
        const compare = (page: readonly ByteString[]): Promise<void> =>
          this.#compareLive(
            source,
            database,
            page.filter((key) => ownsKey(master, key)),
          );
        if (this.#isFull || keys <= share) {
          for await (const page of master.session.scan(database)) await compare(page);
        } else {
          const picks = await master.session.run(database, new Array(share).fill(['RANDOMKEY']));
          await compare([...new Set(picks.filter((pick) => pick !== null).map(textOf))]);
        }
      }
    }
    if (!this.#isFull) return;
    for (const database of exclusive) {
      const hasDatabase = counts.some((own) => own.has(database));
      for await (const page of this.#target.scan(database)) {
        const extra = hasDatabase ? await absentFrom(source, database, page) : page;
        const digests = await this.#readDure(database, extra);
        for (const [at, key] of extra.entries()) {
          if (digests[at]!.type !== 'none')
            this.#report(database, key, 'only in Dure', digests[at]!.changesAt);
        }
      }
    }
  }

  async compareWithFile(pages: AsyncIterable<readonly RdbItem[]>): Promise<void> {
    const digester = new PieceDigester();
    const keys: DigestedKey[] = [];
    for await (const items of pages) {
      for (const item of items) {
        const digested =
          item.type === 'key' && DATABASES.includes(item.database) ? digester.add(item) : undefined;
        if (digested !== undefined) keys.push(digested);
        if (keys.length === SAMPLE_KEYS) await this.compareWithDigests(keys.splice(0));
      }
    }
    await this.compareWithDigests(keys);
  }

  async compareWithDigests(keys: readonly DigestedKey[]): Promise<void> {
    // A key that had expired before the import says nothing about it.
    const startedAt = performance.timeOrigin;
    const loaded = keys.filter(
      ({ database, key, digest }) =>
        (digest.expireAt || Infinity) > startedAt && !this.#findings.isLeftOut(database, key),
    );
    for (const [database, own] of Map.groupBy(loaded, ({ database }) => database)) {
      const digests = new Map(own.map(({ key, digest }) => [key, digest]));
      await this.#compare(database, [...digests.keys()], 0, async (names) =>
        names.map((key) => digests.get(key)!),
      );
    }
  }

  #compareLive(source: Source, database: number, keys: readonly ByteString[]): Promise<void> {
    const hasExpireTime = source.masters.every((master) => master.hasExpireTime);
    const loaded = keys.filter((key) => !this.#findings.isLeftOut(database, key));
    return this.#compare(database, loaded, hasExpireTime ? 0 : expiryMarginMs, (names) =>
      readDigests(source, database, names, { hasExpireTime, elementsMax: this.#elementsMax }),
    );
  }

  #readDure(database: number, keys: readonly ByteString[]): Promise<KeyDigest[]> {
    return readDigests(this.#target, database, keys, { hasExpireTime: true, elementsMax: this.#elementsMax });
  }

  /** Keys that differ are read once more, because HSCAN and SSCAN may repeat an element while a table is resized. */
  async #compare(
    database: number,
    keys: readonly ByteString[],
    expiryToleranceMs: number,
    readSource: (keys: readonly ByteString[]) => Promise<KeyDigest[]>,
  ): Promise<void> {
    let pending = keys;
    for (const isFinal of [false, true]) {
      const [inSource, inDure] = await Promise.all([readSource(pending), this.#readDure(database, pending)]);
      pending = pending.filter((key, at) => {
        const difference = differenceOf(inSource[at]!, inDure[at]!, expiryToleranceMs);
        if (difference !== undefined && isFinal)
          this.#report(database, key, difference, Math.min(inSource[at]!.changesAt, inDure[at]!.changesAt));
        return difference !== undefined;
      });
    }
    this.compared += keys.length;
  }

  #report(database: number, key: ByteString, detail: string, changesAt: number): void {
    if (changesAt <= Date.now() + expiryMarginMs) this.expired++;
    else this.#findings.add({ reason: 'differs', database, key, detail });
  }
}

/**
 * @param absent keys that were left out
 * @param before keys that Dure had before; any number of them may have the name of a key of the source
 */
export function compareCount(
  database: number,
  { keys, expiring }: KeyCount,
  dure: number,
  absent: number,
  before: number,
): CountComparison {
  const row = { database, source: keys, dure };
  if (dure === keys && absent === 0) return { ...row, isExplained: true, remark: '' };
  const least = keys - absent;
  const most = keys - absent + before;
  const remarks = [];
  if (absent > 0) remarks.push(`${formatCount(absent)} left out`);
  if (before > 0) remarks.push(`Dure had ${formatCount(before)} before`);
  const gap = Math.max(least - dure, dure - most);
  const isExplained = gap <= expiring;
  if (gap > 0) {
    const cause = isExplained
      ? `; ${formatCount(expiring)} can expire, and each side drops those from its count at its own pace`
      : '';
    remarks.push(`${formatCount(gap)} ${dure < least ? 'fewer' : 'more'} than expected${cause}`);
  }
  return { ...row, isExplained, remark: remarks.join(', ') };
}
