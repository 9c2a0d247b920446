/**
 * Merging: runs that follow each other become one; of rows with the same key the newest stays. Values that lie apart are not touched.
 *
 * It goes table by table: each that is full is put in force, and the runs it came from count only from its last key on. So other
 * jobs can go between, a restart loses little, and no more than a table lies there twice.
 *
 * So runs being merged are those that count from the same key on, and right behind them is what they have become so far. Newer runs
 * may be merged meanwhile: a merge of large ones takes long, and the new ones would be too many when it ends.
 */

import { nextCursor } from './cursor.ts';
import type { Job } from './job.ts';
import type { JobContext } from './job-context.ts';
import type { TreeInfo } from './manifest.ts';
import { TableWriter } from './sstable-writer.ts';

export interface MergeWindow {
  readonly first: number;
  readonly count: number;
}

const rowsEach = 64;

/** Makes the next table of a merge. */
export function* merge(context: JobContext, { first, count }: MergeWindow): Job<TreeInfo> {
  const { tree, files, tableBytes } = context;
  const { runs } = tree;
  const inputs = yield* context.tables.open(runs.slice(first, first + count));
  const behind = first + count;
  const { from } = inputs[0]!;
  const isBegun = from !== '';
  const tables = isBegun ? runs[behind]!.tables : [];
  const older = runs.slice(isBegun ? behind + 1 : behind);
  const cursors = inputs.map((run) => run.cursor(from, 'forward', true));
  let writer: TableWriter | undefined;
  let rows = 0;
  let next = nextCursor(cursors, 'forward');
  while (next !== undefined && (writer === undefined || writer.bytes < tableBytes)) {
    // Where nothing older is, nothing has to be hidden.
    if (!next.row.isDeleted || older.length > 0) {
      writer ??= new TableWriter(files);
      writer.copy(next.key!, next.row);
    }
    next.next();
    next = nextCursor(cursors, 'forward');
    if (++rows % rowsEach !== 0) continue;
    yield rowsEach;
    if (writer !== undefined) yield* writer.drain();
  }
  const merged = writer === undefined ? tables : [...tables, yield* writer.finish()];
  const key = next?.key;
  const left = key === undefined ? [] : inputs.map((run) => run.after(key).info);
  const made = merged.length > 0 ? [{ from: '', tables: merged }] : [];
  return { ...tree, runs: [...runs.slice(0, first), ...left, ...made, ...older] };
}
