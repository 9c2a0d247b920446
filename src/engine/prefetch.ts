/**
 * Loads the file ranges that a lookup needs into the operating system's page cache, without blocking. The lookup
 * itself stays synchronous. See "Slow disks" in docs/internals/storage-engine.md.
 */

import type { ByteString } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { FileRange } from '../ports/disk.ts';
import type { ReadExtent } from '../ports/storage.ts';
import type { LsmTree } from './lsm-tree.ts';

/** Tasks may replace the files meanwhile, so a prefetch gives up after this many reads. */
const readsMax = 8;

/**
 * Returns the first range that a lookup of the key would read from a file, if any.
 * @param loaded ranges that have just been prefetched
 */
export function coldRangeOf(
  tree: LsmTree,
  key: ByteString,
  extent: ReadExtent,
  loaded: readonly FileRange[] = [],
): FileRange | undefined {
  const ifCold = (range: FileRange | undefined): FileRange | undefined =>
    loaded.some(({ file, at }) => file === range?.file && at === range.at) ? undefined : range;
  const hash = murmur3(key, tree.store);
  for (const run of tree.state.runs) {
    const table = run.tableWith(key);
    const cold = ifCold(table?.uncachedRangeOf(key, hash));
    if (cold !== undefined) return cold;
    const row = table?.find(key, hash, tree.blockScratch);
    if (row === undefined) continue;
    if (!row.isSeparated || extent === 'header') return undefined;
    const { pointer, valueLength } = row;
    return ifCold(tree.state.valueLogFiles.get(pointer.file)?.uncachedRangeOf(pointer, valueLength, tree));
  }
  return undefined;
}

/** Prefetches one range after the other, since each shows where the next one is. */
export function prefetchAll(
  next: (loaded: readonly FileRange[]) => FileRange | undefined,
  done: () => void,
  loaded: readonly FileRange[] = [],
): void {
  const range = loaded.length < readsMax ? next(loaded) : undefined;
  if (range === undefined) done();
  else range.file.prefetch(range.at, range.bytes, () => prefetchAll(next, done, [...loaded, range]));
}
