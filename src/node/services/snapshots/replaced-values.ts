/**
 * Keeps the rows that loads have replaced, so that a snapshot shows a key as it was before its load began.
 *
 * The first step of a load overwrites the key's head row, and the key is incomplete until the last step. The parts of
 * the old value stay in storage meanwhile (`isBeingLoaded`), so its head row is all that a snapshot needs.
 *
 * The rows are only in memory. A node that lacks one serves the unfinished row, and the reader then gives up the snapshot
 * (`key-assembler.ts`).
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError, caught } from '../../../base/errors.ts';
import type { Storage } from '../../../ports/storage.ts';
import { isHeadKey, type RowKey, rowKeyElement } from '../../../rows/key.ts';
import { seriesOf } from '../../../rows/part.ts';
import { seriesIn } from '../../../rows/parts.ts';
import { isRowIntact, type Row, rowKind, rowTime } from '../../../rows/row.ts';
import { isSiblingsRow, versionsOfRow } from '../../../rows/siblings.ts';
import { hasLoadMark, LOAD_IDLE_MS } from '../../execution/active-loads.ts';

const bytesMax = 32 * 1024 * 1024;
const entryOverheadBytes = 200;

/** By head row key, the row before the load; undefined if there was none. */
export type ReplacedRows = ReadonlyMap<RowKey, Row | undefined>;

interface Replaced {
  readonly row: Row | undefined;
  /** The series of its parts. */
  readonly series: readonly ByteString[];
  readonly bytes: number;
  /** The load's latest step, in monotonic milliseconds. */
  stepAt: number;
}

export class ReplacedValues {
  readonly #storage: Pick<Storage, 'get'>;
  readonly #now: () => number;
  readonly #replaced: Map<RowKey, Replaced> = new Map();
  #bytes = 0;

  constructor(storage: Pick<Storage, 'get'>, now: () => number) {
    this.#storage = storage;
    this.#now = now;
  }

  get isEmpty(): boolean {
    return this.#replaced.size === 0;
  }

  /** Returns the rows for a snapshot of the write batches submitted so far. */
  snapshot(): ReplacedRows {
    return new Map([...this.#replaced].map(([rowKey, { row }]) => [rowKey, row]));
  }

  /** Call it for each row of a write batch, before storage has the batch. */
  rowChanged(rowKey: RowKey, row: Row | undefined): void {
    if (row !== undefined && hasLoadMark(row) && isHeadKey(rowKey)) this.#onStep(rowKey, row);
    else if (this.#replaced.size === 0) return;
    else if (isHeadKey(rowKey)) this.#forget(rowKey);
    else {
      // The old value is no longer complete if one of its parts is emptied.
      const element = rowKeyElement(rowKey);
      const head = rowKey.slice(0, -element.length);
      if (this.#replaced.get(head)?.series.includes(seriesOf(element))) this.#forget(head);
    }
  }

  #onStep(rowKey: RowKey, written: Row): void {
    const known = this.#replaced.get(rowKey);
    if (known !== undefined) {
      known.stepAt = this.#now();
      return;
    }
    const row = caught(() => this.#storage.get(rowKey));
    if (row instanceof CodedError || (row !== undefined && !isRowIntact(rowKey, row))) return;
    // This is a later step of a load whose first one this node has forgotten.
    if (row !== undefined && hasLoadMark(row) && rowTime(written) - rowTime(row) < LOAD_IDLE_MS) return;
    const bytes = entryOverheadBytes + rowKey.length + (row?.length ?? 0);
    if (this.#bytes + bytes > bytesMax) return;
    this.#bytes += bytes;
    const series =
      row && isSiblingsRow(row) ? [...seriesIn(versionsOfRow(row).siblings, rowKind(row)).keys()] : [];
    // Storage may reuse the row's buffer.
    this.#replaced.set(rowKey, { row: row && new Uint8Array(row), series, bytes, stepAt: this.#now() });
  }

  #forget(rowKey: RowKey): void {
    this.#bytes -= this.#replaced.get(rowKey)?.bytes ?? 0;
    this.#replaced.delete(rowKey);
  }

  tick(now: number): void {
    for (const [rowKey, { stepAt }] of this.#replaced) if (now - stepAt >= LOAD_IDLE_MS) this.#forget(rowKey);
  }
}
