/** The pages of the change feed that this node has fetched lately. A reader whose cursor lies in one needs no round of its own. */

import { compareFeedPositions, type FeedPosition } from '../../../rows/feed-position.ts';
import type { StoredRecord } from '../../api/changes.ts';
import { bytesPerGroupMin, type FetchedPage, type PageRequest } from './group-pages.ts';

const cachedPagesMax = 64;
/** The latest page stays even if it is larger. */
const cachedBytesMax = 16 * 1024 * 1024;
const cachedMs = 5000;
/** The approximate heap that a decoded command takes. */
const commandBytes = 512;

interface CachedPage extends FetchedPage {
  readonly bytes: number;
  readonly expireAt: number;
}

export class PageCache {
  /** Oldest first. */
  #pages: CachedPage[] = [];
  /** The records that `read` has returned last. */
  #latest: readonly StoredRecord[] = [];

  get isEmpty(): boolean {
    return this.#pages.length === 0;
  }

  /** An empty page only extends the latest one, so that no gap separates that from the next. */
  add(page: FetchedPage, now: number): void {
    const pages = this.#pages;
    if (page.records.length === 0) {
      const last = pages.at(-1);
      if (last !== undefined && holds(last, page.after) && holds(page, last.cursor))
        pages[pages.length - 1] = { ...last, cursor: page.cursor, isWhole: true };
      return;
    }
    const bytes = page.records.reduce(
      (sum, each) => sum + each.bytes + commandBytes * each.commands.length,
      0,
    );
    pages.push({ ...page, bytes, expireAt: now + cachedMs });
    let total = pages.reduce((sum, each) => sum + each.bytes, 0);
    while (pages.length > cachedPagesMax || (total > cachedBytesMax && pages.length > 1))
      total -= pages.shift()!.bytes;
  }

  /** @param now infinite to drop all pages */
  expire(now: number): void {
    this.#pages = this.#pages.filter(({ expireAt }) => expireAt > now);
    if (this.#pages.length === 0) this.#latest = [];
  }

  /** Returns the records that follow a cursor without a gap, within the limits of the request. There may be none. */
  read({ after, countMax, bytesMax }: PageRequest, pages: readonly FetchedPage[] = this.#pages): FetchedPage {
    const records: StoredRecord[] = [];
    let room = Math.max(bytesMax, bytesPerGroupMin);
    let [cursor, isWhole] = [after, false];
    for (const page of pages) {
      if (!holds(page, cursor)) continue;
      for (let at = countUpTo(page.records, cursor); at < page.records.length; at++) {
        const record = page.records[at]!;
        room -= record.bytes;
        if (records.length === countMax || (room < 0 && records.length > 0))
          return { after, records: this.#shared(records), cursor: records.at(-1)!.position, isWhole: false };
        records.push(record);
      }
      ({ cursor, isWhole } = page);
    }
    return { after, records: this.#shared(records), cursor, isWhole };
  }

  /** Successive readers of the same records get the same list. */
  #shared(records: readonly StoredRecord[]): readonly StoredRecord[] {
    if (records.length === 0) return records;
    if (records.length !== this.#latest.length || records[0] !== this.#latest[0]) this.#latest = records;
    return this.#latest;
  }
}

function holds({ after, cursor }: FetchedPage, position: FeedPosition): boolean {
  return compareFeedPositions(after, position) <= 0 && compareFeedPositions(position, cursor) <= 0;
}

function countUpTo(records: readonly StoredRecord[], position: FeedPosition): number {
  let [low, high] = [0, records.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareFeedPositions(records[middle]!.position, position) <= 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
