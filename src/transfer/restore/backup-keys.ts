/** Reads the selected keys of a backup as one sequence of pages. */

import type { KeyPiece } from '../../rdb/items.ts';
import type { Backup } from '../backup/repository.ts';
import { isSelected, type KeySelection } from './options.ts';

export interface KeyPage {
  /** May be empty. */
  readonly pieces: readonly KeyPiece[];
  /** The share of the backup's keys that has been read, from 0 to 1. */
  readonly share: number;
}

type Source = Pick<Backup, 'keys' | 'fileCount' | 'readFile'>;

interface OpenFile {
  readonly pages: AsyncIterator<readonly KeyPiece[]>;
  readonly first: Promise<IteratorResult<readonly KeyPiece[]>>;
}

function openFile(backup: Source, index: number): OpenFile | undefined {
  if (index >= backup.fileCount) return undefined;
  const pages = backup.readFile(index)[Symbol.asyncIterator]();
  const first = pages.next();
  // A failure is thrown when the file's turn comes.
  first.catch(() => {});
  return { pages, first };
}

/** The next file is fetched while the current one is consumed, so that the consumer does not wait between files. */
export async function* selectedKeys(backup: Source, selection: KeySelection): AsyncGenerator<KeyPage> {
  let keys = 0;
  let current = openFile(backup, 0);
  let next: OpenFile | undefined;
  try {
    for (let index = 1; current !== undefined; index++, current = next) {
      next = openFile(backup, index);
      for (let page = await current.first; page.done !== true; page = await current.pages.next()) {
        for (const { isLast } of page.value) if (isLast) keys++;
        yield {
          pieces: page.value.filter((piece) => isSelected(selection, piece)),
          share: Math.min(1, keys / Math.max(1, backup.keys)),
        };
      }
    }
  } finally {
    await Promise.allSettled([current?.pages.return?.(), next?.pages.return?.()]);
  }
}
