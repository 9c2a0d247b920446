/** Samples the key distribution from the SSTables' indexes and the memtables, without reading a file. */

import type { ByteString } from '../base/bytes.ts';
import { SAMPLE_GAP_ROWS_MIN } from '../ports/storage.ts';
import type { Memtable } from './memtable.ts';
import type { SortedRun } from './sorted-run.ts';

/** The assumed number of rows in a data block. */
const blockRows = 32;

/** See `Storage.sampleKeys`. Overwritten and deleted rows count too, because a range read has to skip them. */
export function sampleKeys(
  memtables: readonly Memtable[],
  runs: readonly SortedRun[],
  countMax: number,
): ByteString[] {
  const sources = [
    ...memtables.map((memtable) => ({ rows: memtable.size, keyOf: (row: number) => memtable.keyOf(row) })),
    ...runs
      .flatMap(({ tables }) => tables)
      .map((table) => ({
        rows: table.blockCount * blockRows,
        keyOf: (row: number) => table.firstKeyOf(Math.floor(row / blockRows)),
      })),
  ];
  const total = sources.reduce((sum, { rows }) => sum + rows, 0);
  const gap = Math.max(SAMPLE_GAP_ROWS_MIN, Math.ceil(total / countMax));
  const keys: ByteString[] = [];
  let row = gap - 1;
  for (const { rows, keyOf } of sources) {
    for (; row < rows; row += gap) keys.push(keyOf(row));
    row -= rows;
  }
  return keys;
}
