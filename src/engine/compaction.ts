/**
 * Compaction: merges adjacent sorted runs into one, keeping the newest row of each key. Separated values are
 * not moved.
 *
 * It is incremental. Each output SSTable is installed when it is full, and the input runs then count only
 * from the next key on (`from`). Other tasks can run in between, a restart loses little work, and at most one
 * SSTable is stored twice.
 *
 * A compaction in progress is therefore a sequence of runs with the same `from`, directly followed by the output
 * so far. Newer runs may be compacted meanwhile, or too many would pile up during a long compaction.
 */

import { nextCursor } from './cursor.ts';
import type { TreeInfo } from './manifest.ts';
import { SSTableWriter } from './sstable-writer.ts';
import type { Task } from './task.ts';
import type { TaskContext } from './task-context.ts';

export interface CompactionWindow {
  readonly first: number;
  readonly count: number;
}

const rowsPerYield = 64;

/** Runs one step of a compaction, which writes one SSTable. */
export function* compact(context: TaskContext, { first, count }: CompactionWindow): Task<TreeInfo> {
  const { tree, files, tableBytes } = context;
  const { runs } = tree;
  const inputs = yield* context.tables.open(runs.slice(first, first + count));
  const afterInputs = first + count;
  const { from } = inputs[0]!;
  const isResumed = from !== '';
  const tables = isResumed ? runs[afterInputs]!.tables : [];
  const older = runs.slice(isResumed ? afterInputs + 1 : afterInputs);
  const cursors = inputs.map((run) => run.cursor(from, true));
  let writer: SSTableWriter | undefined;
  let rows = 0;
  let next = nextCursor(cursors);
  while (next !== undefined && (writer === undefined || writer.bytes < tableBytes)) {
    // A deletion marker can be dropped if there is no older run.
    if (!next.row.isDeleted || older.length > 0) {
      writer ??= new SSTableWriter(files);
      writer.copy(next.key!, next.row);
    }
    next.next();
    next = nextCursor(cursors);
    if (++rows % rowsPerYield !== 0) continue;
    yield rowsPerYield;
    if (writer !== undefined) yield* writer.drain();
  }
  const merged = writer === undefined ? tables : [...tables, yield* writer.finish()];
  const key = next?.key;
  const remaining = key === undefined ? [] : inputs.map((run) => run.after(key).info);
  const output = merged.length > 0 ? [{ from: '', tables: merged }] : [];
  return { ...tree, runs: [...runs.slice(0, first), ...remaining, ...output, ...older] };
}
