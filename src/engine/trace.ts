/** A point lookup that records each memtable and SSTable that it visits, for `StorageInspector.trace`. */

import type { ByteString } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { LookupStep } from '../ports/storage.ts';
import { fileName } from './file-output.ts';
import type { LsmTree } from './lsm-tree.ts';
import type { Memtable } from './memtable.ts';
import { ScratchBlock } from './scratch-block.ts';

/**
 * Searches in the order of `EngineStorage.get`, but neither uses the row cache nor adds to any cache.
 * @param memtables newest first
 */
export function traceLookup(memtables: readonly Memtable[], tree: LsmTree, key: ByteString): LookupStep[] {
  const steps: LookupStep[] = [];
  for (const memtable of memtables) {
    const result = memtable.find(key) === undefined ? 'absent' : 'found';
    steps.push({ place: 'memtable', file: fileName('log', memtable.log), result, fileReads: 0 });
    if (result === 'found') return steps;
  }
  const hash = murmur3(key, tree.store);
  for (const run of tree.state.runs) {
    const table = run.tableWith(key);
    if (table === undefined) continue;
    const readsBefore = tree.fileReads;
    const isFound = table.find(key, hash, new ScratchBlock()) !== undefined;
    const miss = table.mayContain(hash) ? 'absent' : 'filtered';
    steps.push({
      place: 'sstable',
      file: fileName('keys', table.info.number),
      result: isFound ? 'found' : miss,
      fileReads: tree.fileReads - readsBefore,
    });
    if (isFound) break;
  }
  return steps;
}
