/**
 * The inputs of a background job. Jobs read the tree and create new files; they never modify existing ones.
 */

import type { FileMaker } from './file-output.ts';
import type { TreeInfo } from './manifest.ts';
import type { OpenTables } from './open-tables.ts';
import type { TableHost } from './sstable.ts';
import type { Compression } from './value-file.ts';

export interface JobContext {
  readonly tree: TreeInfo;
  readonly tables: OpenTables;
  /** The host of `tables`. */
  readonly host: TableHost;
  readonly files: FileMaker;
  readonly compression: Compression;
  /** The target size of an SSTable. */
  readonly tableBytes: number;
}
