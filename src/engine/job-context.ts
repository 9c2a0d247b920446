/** What flushing, merging and cleaning work with. They read the tree and make new files, and change nothing that is there. */

import type { FileMaker } from './file-output.ts';
import type { TreeInfo } from './manifest.ts';
import type { OpenTables } from './open-tables.ts';
import type { TableHost } from './sstable.ts';
import type { Compression } from './value-file.ts';

export interface JobContext {
  readonly tree: TreeInfo;
  readonly tables: OpenTables;
  /** Of these tables. */
  readonly host: TableHost;
  readonly files: FileMaker;
  readonly compression: Compression;
  /** A table that is longer is followed by a new one. */
  readonly tableBytes: number;
}
