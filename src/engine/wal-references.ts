/**
 * Decides which rows of a commit are written as references (`wal-format.ts`), and records where the values are to which
 * later rows may refer. A reference never leaves its WAL file, so that each file can be replayed, flushed and deleted alone.
 */

import type { DiskFile } from '../ports/disk.ts';
import type { StorageWrite } from '../ports/storage.ts';
import { WAL_REFERENCE_BYTES, WAL_ROW_HEADER_BYTES } from './wal-format.ts';

/**
 * Whether the WAL writes references. It copies the values until they are `allowed`. They become `wanted` with the first row
 * that could have been one, and are `requested` while `EngineOptions.beforeReferences` runs.
 */
export type ReferenceState = 'unused' | 'wanted' | 'requested' | 'allowed';

export interface CommitLayout {
  readonly payloadBytes: number;
  /** For each row that is a reference, by its index, the file offset of its value. */
  readonly references: readonly (number | undefined)[] | undefined;
}

export class WalReferences {
  state: ReferenceState;

  constructor(state: ReferenceState) {
    this.state = state;
  }

  /**
   * Lays out a commit, and fills in the places of its values. Call `forget` if the commit fails.
   * @param start the file offset of the first row
   */
  layOut(rows: readonly StorageWrite[], file: DiskFile, start: number): CommitLayout {
    let references: (number | undefined)[] | undefined;
    let at = start;
    for (let i = 0; i < rows.length; i++) {
      const { key, value, place, source } = rows[i]!;
      at += WAL_ROW_HEADER_BYTES + key.length;
      if (source !== undefined && source.place.file === file) {
        if (this.state === 'allowed') {
          references ??= new Array(rows.length);
          references[i] = source.place.at + source.offset;
          at += WAL_REFERENCE_BYTES;
          continue;
        }
        if (this.state === 'unused') this.state = 'wanted';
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
  forget(rows: readonly StorageWrite[]): void {
    for (const { place } of rows) if (place !== undefined) place.file = undefined;
  }
}
