/**
 * Decides which rows of a commit are written as references (`wal-format.ts`), and records where the values are to which
 * later rows may refer. A reference never leaves its WAL file, so that each file can be replayed, flushed and deleted alone.
 */

import type { DiskFile } from '../ports/disk.ts';
import type { StorageWrite } from '../ports/storage.ts';
import { WAL_REFERENCE_BYTES, WAL_ROW_HEADER_BYTES } from './wal-format.ts';

export interface CommitLayout {
  readonly payloadBytes: number;
  /** For each row that is a reference, by its index, the file offset of its value. */
  readonly references: readonly (number | undefined)[] | undefined;
}

/**
 * Lays out a commit, and fills in the places of its values. Call `forgetPlaces` if the commit fails.
 * @param start the file offset of the first row
 */
export function layOutCommit(rows: readonly StorageWrite[], file: DiskFile, start: number): CommitLayout {
  let references: (number | undefined)[] | undefined;
  let at = start;
  for (let i = 0; i < rows.length; i++) {
    const { key, value, place, source } = rows[i]!;
    at += WAL_ROW_HEADER_BYTES + key.length;
    if (source !== undefined && source.place.file === file) {
      references ??= new Array(rows.length);
      references[i] = source.place.at + source.offset;
      at += WAL_REFERENCE_BYTES;
      continue;
    }
    if (place !== undefined) {
      place.file = file;
      place.at = at;
    }
    at += value?.length ?? 0;
  }
  return { payloadBytes: at - start, references };
}

/** Clears the places of a commit that failed, because the next commit overwrites them. */
export function forgetPlaces(rows: readonly StorageWrite[]): void {
  for (const { place } of rows) if (place !== undefined) place.file = undefined;
}
