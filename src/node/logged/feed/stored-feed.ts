/** Reads this node's rows of the change feed in order. It remembers where each slot's rows end, so that a reader near the end costs one range read. */

import { CodedError } from '../../../base/errors.ts';
import type { HlcReading } from '../../../causality/hlc.ts';
import { isPageFull, type Storage, type StorageEntry } from '../../../ports/storage.ts';
import {
  compareFeedPositions,
  type FeedPosition,
  laterPosition,
  POSITION_MAX,
  POSITION_MIN,
  positionAt,
  readingOf,
} from '../../../rows/feed-position.ts';
import { FRAGMENT_MAX, feedRowKeyOf, positionOfRow } from '../../../rows/feed-rows.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { compareRowTimestamps, isRowIntact, type Row } from '../../../rows/row.ts';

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

  constructor(storage: Pick<Storage, 'range'>, rowDamaged: (rowKey: RowKey) => void) {
    this.#storage = storage;
    this.#rowDamaged = rowDamaged;
  }

  /** Call it for each row of the feed in a write batch, when that is submitted. */
  rowStored(rowKey: RowKey, row: Row): void {
    this.#raiseEnd(rowKeySlot(rowKey), positionOfRow(row));
  }

  /** Call it if storage may hold other rows than those that were reported. */
  forgetEnds(): void {
    this.#known = new Set();
  }

  #raiseEnd(slot: number, position: FeedPosition): void {
    this.#ends.set(slot, laterPosition(this.#ends.get(slot) ?? POSITION_MIN, position));
  }

  /** Merges the rows of some slots, up to a reading. */
  read(
    slots: readonly number[],
    range: FeedRange,
    upTo: HlcReading,
    done: (result: StoredRows | CodedError) => void,
  ): void {
    const { after, fragment } = range;
    const mayHaveRows = (slot: number): boolean =>
      !this.#known.has(slot) ||
      compareFeedPositions(this.#ends.get(slot) ?? POSITION_MIN, after) >= Number(fragment === FRAGMENT_MAX);
    const pages: StoredRows[] = [];
    let failure: CodedError | undefined;
    const asked = slots.filter(mayHaveRows);
    let left = asked.length + 1;
    const ended = (): void => {
      if (--left === 0) done(failure ?? merge(pages, range, positionAt(upTo)));
    };
    for (const slot of asked)
      this.#readSlot(slot, range, (page) => {
        if (page instanceof CodedError) failure = page;
        else pages.push(page);
        ended();
      });
    ended();
  }

  #readSlot(
    slot: number,
    { after, fragment, rowsMax, bytesMax }: FeedRange,
    done: (page: StoredRows | CodedError) => void,
  ): void {
    const reading = readingOf(after);
    const order = compareFeedPositions(positionAt(reading, slot), after);
    const from =
      order > 0
        ? feedRowKeyOf(slot, reading, 0)
        : `${feedRowKeyOf(slot, reading, order === 0 ? fragment : FRAGMENT_MAX)}\x00`;
    const query = {
      from,
      to: feedRowKeyOf(slot, readingOf(POSITION_MAX), FRAGMENT_MAX),
      limit: rowsMax,
      bytesMax,
    };
    const known = this.#known;
    this.#storage.range(query, (error, entries) => {
      if (error !== undefined || !this.#areIntact(entries)) return done(error ?? errorDamaged);
      const isWhole = !isPageFull(query, entries);
      if (isWhole) {
        this.#raiseEnd(
          slot,
          entries.length > 0 ? positionOfRow(entries.at(-1)!.value) : known.has(slot) ? POSITION_MIN : after,
        );
        known.add(slot);
      }
      done({ rows: entries.map(({ value }) => value), isWhole });
    });
  }

  #areIntact(entries: readonly StorageEntry[]): boolean {
    const damaged = entries.filter(({ key, value }) => !isRowIntact(key, value));
    for (const { key } of damaged) this.#rowDamaged(key);
    return damaged.length === 0;
  }
}

/** A slot's page that was cut short reaches a limit by itself, so the merge never passes its last row. */
function merge(
  pages: readonly StoredRows[],
  { rowsMax, bytesMax }: FeedRange,
  end: FeedPosition,
): StoredRows {
  const rows: Row[] = [];
  let bytes = 0;
  for (const row of pages.flatMap((page) => page.rows).sort(compareRowTimestamps)) {
    if (compareFeedPositions(positionOfRow(row), end) > 0) break;
    bytes += row.length;
    if (rows.push(row) >= rowsMax || bytes >= bytesMax) return { rows, isWhole: false };
  }
  return { rows, isWhole: true };
}
