/**
 * Reads this node's rows of the change feed in order. They lie in many slots, in runs, so a page comes from one or two of them. To find
 * those without reading the others, it remembers where each slot's rows end, and which row followed the last cursor.
 */

import { CodedError } from '../../../base/errors.ts';
import type { HlcReading } from '../../../causality/hlc.ts';
import { isPageFull, type RangeQuery, type Storage, type StorageEntry } from '../../../ports/storage.ts';
import {
  compareFeedPositions,
  type FeedPosition,
  laterPosition,
  POSITION_MIN,
  positionAt,
  readingOf,
} from '../../../rows/feed-position.ts';
import {
  endOfFeedRows,
  FRAGMENT_MAX,
  feedRowKeyOf,
  positionOfRow,
  positionOfRowKey,
} from '../../../rows/feed-rows.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { compareRowTimestamps, isRowIntact, type Row } from '../../../rows/row.ts';
import type { Condition } from '../../execution/batches/job.ts';

/** The rows after a fragment of the row at `after`. `FRAGMENT_MAX` skips that row. */
export interface FeedRange {
  readonly after: FeedPosition;
  readonly fragment: number;
  /** Both limits end the page after the fragment that reaches them. */
  readonly rowsMax: number;
  readonly bytesMax: number;
}

export interface StoredRows {
  readonly rows: readonly Row[];
  /** False if the limits have cut the page short. */
  readonly isWhole: boolean;
}

/** The first row of a slot at or after the key `from`. */
interface NextRow {
  readonly from: RowKey;
  readonly key: RowKey;
  readonly position: FeedPosition;
}

type Steps<T> = Generator<Condition, T, void>;

const errorDamaged = new CodedError(
  'unavailable',
  'none',
  'a row of the change feed is damaged, and is being repaired; try again',
);

export class StoredFeed {
  readonly #storage: Pick<Storage, 'range'>;
  readonly #rowDamaged: (rowKey: RowKey) => void;
  /** For each slot, a position that none of the rows stored since the start exceeds. */
  readonly #ends: Map<number, FeedPosition> = new Map();
  /** The slots for which that holds for the earlier rows too. */
  #known: Set<number> = new Set();
  /** Only rows at or below a resolved time, before which no new row can appear. */
  #nextRows: Map<number, NextRow> = new Map();

  constructor(storage: Pick<Storage, 'range'>, rowDamaged: (rowKey: RowKey) => void) {
    this.#storage = storage;
    this.#rowDamaged = rowDamaged;
  }

  /** Call it for each row of the feed in a write batch, when that is submitted. */
  rowStored(rowKey: RowKey, row: Row): void {
    const slot = rowKeySlot(rowKey);
    this.#raiseEnd(slot, positionOfRow(row));
    if (rowKey < (this.#nextRows.get(slot)?.key ?? '')) this.#nextRows.delete(slot);
  }

  /** Call it if storage may hold other rows than those that were reported. */
  forgetEnds(): void {
    this.#known = new Set();
    this.#nextRows = new Map();
  }

  #raiseEnd(slot: number, position: FeedPosition): void {
    this.#ends.set(slot, laterPosition(this.#ends.get(slot) ?? POSITION_MIN, position));
  }

  /**
   * Merges the rows of some slots, up to a resolved time.
   * @param wake is called when a condition may have become true
   * @throws CodedError
   */
  *read(slots: readonly number[], range: FeedRange, upTo: HlcReading, wake: () => void): Steps<StoredRows> {
    const end = positionAt(upTo);
    let page: StoredRows = { rows: [], isWhole: true };
    for (const { key, position } of yield* this.#findNextRows(slots, range, end, wake)) {
      if (!page.isWhole && compareFeedPositions(position, positionOfRow(page.rows.at(-1)!)) > 0) break;
      const slot = rowKeySlot(key);
      const query = { from: key, to: endOfFeedRows(slot), limit: range.rowsMax, bytesMax: range.bytesMax };
      const known = this.#known;
      const [entries = []] = yield* this.#ranges([query], wake);
      this.#checkIntact(entries);
      if (!isPageFull(query, entries))
        this.#foundEnd(known, slot, positionOfRowKey(entries.at(-1)?.key ?? key));
      page = merge([...page.rows, ...entries.map(({ value }) => value)], range, end);
    }
    return page;
  }

  /** Returns the first row in the range of each slot that has one, in order. */
  *#findNextRows(
    slots: readonly number[],
    range: FeedRange,
    end: FeedPosition,
    wake: () => void,
  ): Steps<NextRow[]> {
    const { after, fragment } = range;
    const [known, nextRows] = [this.#known, this.#nextRows];
    const found: NextRow[] = [];
    const probes: RangeQuery[] = [];
    for (const slot of slots) {
      const order = compareFeedPositions(this.#ends.get(slot) ?? POSITION_MIN, after);
      if (known.has(slot) && order < Number(fragment === FRAGMENT_MAX)) continue;
      const from = firstKeyOf(slot, range);
      const next = nextRows.get(slot);
      if (next !== undefined && next.from <= from && from <= next.key) found.push(next);
      else probes.push({ from, to: endOfFeedRows(slot), limit: 1, headsOnly: true });
    }
    for (const [at, [entry]] of (yield* this.#ranges(probes, wake)).entries()) {
      const { from } = probes[at]!;
      const slot = rowKeySlot(from);
      if (entry === undefined) {
        this.#foundEnd(known, slot, after);
        continue;
      }
      const next = { from, key: entry.key, position: positionOfRowKey(entry.key) };
      if (compareFeedPositions(next.position, end) <= 0) nextRows.set(slot, next);
      found.push(next);
    }
    return found
      .filter(({ position }) => compareFeedPositions(position, end) <= 0)
      .sort((a, b) => compareFeedPositions(a.position, b.position));
  }

  /** @param known as it was when the read began */
  #foundEnd(known: Set<number>, slot: number, position: FeedPosition): void {
    if (known.has(slot)) return;
    this.#raiseEnd(slot, position);
    known.add(slot);
  }

  /** Runs the queries concurrently, and returns copies of their rows. @throws CodedError */
  *#ranges(queries: readonly RangeQuery[], wake: () => void): Steps<(readonly StorageEntry[])[]> {
    const pages: (readonly StorageEntry[])[] = [];
    let failure: CodedError | undefined;
    let left = queries.length;
    for (const [at, query] of queries.entries())
      this.#storage.range(query, (error, entries) => {
        if (error !== undefined) failure = error;
        else pages[at] = entries.map(({ key, value }) => ({ key, value: new Uint8Array(value) }));
        if (--left === 0) wake();
      });
    yield () => left === 0;
    if (failure !== undefined) throw failure;
    return pages;
  }

  #checkIntact(entries: readonly StorageEntry[]): void {
    const damaged = entries.filter(({ key, value }) => !isRowIntact(key, value));
    for (const { key } of damaged) this.#rowDamaged(key);
    if (damaged.length > 0) throw errorDamaged;
  }
}

function firstKeyOf(slot: number, { after, fragment }: FeedRange): RowKey {
  const reading = readingOf(after);
  const order = compareFeedPositions(positionAt(reading, slot), after);
  if (order > 0) return feedRowKeyOf(slot, reading, 0);
  return `${feedRowKeyOf(slot, reading, order === 0 ? fragment : FRAGMENT_MAX)}\x00`;
}

/** A slot's page that was cut short reaches a limit by itself, so the merge never passes its last row. */
function merge(unsorted: Row[], { rowsMax, bytesMax }: FeedRange, end: FeedPosition): StoredRows {
  const rows: Row[] = [];
  let bytes = 0;
  for (const row of unsorted.sort(compareRowTimestamps)) {
    if (compareFeedPositions(positionOfRow(row), end) > 0) break;
    bytes += row.length;
    if (rows.push(row) >= rowsMax || bytes >= bytesMax) return { rows, isWhole: false };
  }
  return { rows, isWhole: true };
}
