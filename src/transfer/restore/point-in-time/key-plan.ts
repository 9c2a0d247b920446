/** The keys that a restore to a point in time writes and deletes. The cluster's other keys are equal already, and are not touched. */

import { join } from 'node:path';
import { bytesOf } from '../../../base/bytes.ts';
import type { KeyPiece } from '../../../rdb/items.ts';
import { Bitmap } from '../../backup/bitmap.ts';
import type { DatabaseKey } from '../../import/database-key.ts';
import { EXPIRED_VALUE } from '../../import/target.ts';
import { listOf, textOf } from '../../replies.ts';
import type { KeyPage } from '../backup-keys.ts';
import type { UnmatchedPrefixes } from '../options.ts';
import type { Difference } from './differences.ts';
import type { PastState } from './past-state.ts';
import { readValues, writeValues } from './value-file.ts';

/** A number of keys, and the first few. */
export class KeyTally {
  count = 0;
  readonly examples: DatabaseKey[] = [];

  add({ database, key }: DatabaseKey): void {
    if (this.count++ < examplesMax) this.examples.push({ database, key });
  }
}

export interface KeyPlan {
  /** By action. `kept` has the keys that would be changed or deleted, but for `--skip-existing`. */
  readonly tallies: Readonly<Record<Difference['action'] | 'kept', KeyTally>>;
  /** Pieces whose loading deletes the keys. */
  deletions(): AsyncIterable<KeyPage>;
  writes(): AsyncIterable<KeyPage>;
}

const examplesMax = 5;

/** @throws TransferError */
export async function planKeys(
  past: PastState,
  differences: AsyncIterable<Difference>,
  keepsExisting: boolean,
  unmatched: UnmatchedPrefixes,
  directory: string,
): Promise<KeyPlan> {
  const tallies = {
    restore: new KeyTally(),
    change: new KeyTally(),
    delete: new KeyTally(),
    none: new KeyTally(),
    expired: new KeyTally(),
    kept: new KeyTally(),
  };
  const written = new Bitmap(past.keysMax);
  const path = join(directory, 'deletions');
  await writeValues(path, async (append) => {
    for await (const difference of differences) {
      const { database, key, index } = difference;
      const isKept = keepsExisting && (difference.action === 'change' || difference.action === 'delete');
      const action = isKept ? 'kept' : difference.action;
      tallies[action].add(difference);
      unmatched.match(difference);
      if (action === 'delete') await append([database, bytesOf(key)]);
      else if (action === 'restore' || action === 'change') written.add(index!);
    }
  });
  return {
    tallies,
    deletions: () => deletionsOf(path, tallies.delete.count),
    writes: () => writesOf(past, written, tallies.restore.count + tallies.change.count),
  };
}

async function* deletionsOf(path: string, count: number): AsyncGenerator<KeyPage> {
  let done = 0;
  for await (const values of readValues(path)) {
    done += values.length;
    const pieces = values
      .map(listOf)
      .map(([database, key]) => ({ ...EXPIRED_VALUE, database: Number(database), key: textOf(key) }));
    yield { pieces, share: done / Math.max(1, count) };
  }
}

async function* writesOf(past: PastState, written: Bitmap, count: number): AsyncGenerator<KeyPage> {
  let index = 0;
  let done = 0;
  for await (const items of past.items()) {
    const pieces: KeyPiece[] = [];
    for (const item of items) {
      if ((item.type !== 'key' && item.type !== 'unsupported') || !past.includes(item)) continue;
      if (item.type === 'key' && written.has(index)) {
        pieces.push(item);
        if (item.isLast) done++;
      }
      if (item.type === 'unsupported' || item.isLast) index++;
    }
    yield { pieces, share: done / Math.max(1, count) };
  }
}
