/**
 * The inputs of a background task. Tasks read the tree and create new files; they never modify existing ones.
 */

import type { OutputFiles } from './file-output.ts';
import type { TreeInfo } from './manifest.ts';
import type { SSTableHost } from './sstable.ts';
import type { TableCache } from './table-cache.ts';
import type { Compression } from './value-log-file.ts';

export interface TaskContext {
  readonly tree: TreeInfo;
  readonly tables: TableCache;
  /** The host of `tables`. */
  readonly host: SSTableHost;
  readonly files: OutputFiles;
  readonly compression: Compression;
  /** The target size of an SSTable. */
  readonly tableBytes: number;
}
