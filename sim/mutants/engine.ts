/** Mutants of the storage engine. */

import type { Mutant } from './mutant.ts';

export const ENGINE_MUTANTS: readonly Mutant[] = [
  {
    name: 'log-not-synced',
    description: 'writes count as durable although the WAL was not synced',
    patches: [
      {
        file: 'src/engine/write-ahead-log.ts',
        original: 'const syncs: Wait[] = this.#unsynced.map((file) => (done) => file.sync(done));',
        mutated: 'const syncs = [];',
      },
    ],
  },
  {
    name: 'complete-commit-rejected',
    description: 'a commit is rejected for lack of space although the preallocated zeros complete it',
    patches: [
      {
        file: 'src/engine/write-ahead-log.ts',
        original: 'isComplete = file.read(at, found) === commit.length &&',
        mutated: 'isComplete = false &&',
      },
    ],
  },
  {
    name: 'preallocation-kept',
    description: 'a WAL file keeps its preallocated space when it becomes a value log file',
    patches: [{ file: 'src/engine/worker.ts', original: 'file?.truncate(end.bytes);', mutated: '' }],
  },
  {
    name: 'names-not-synced',
    description: 'a manifest is written before the directory is synced',
    patches: [
      {
        file: 'src/engine/lsm-tree.ts',
        original: 'yield (done) => this.#disk.syncNames(done);',
        mutated: '',
      },
    ],
  },
  {
    name: 'commit-unchecked',
    description: 'a torn WAL commit is accepted as complete',
    patches: [
      {
        file: 'src/engine/frame.ts',
        original: 'if (readU32(bytes, start + 4) !== crcOf(bytes, start, length, marker)) return undefined;',
        mutated: '',
      },
    ],
  },
  {
    name: 'dead-values-uncounted',
    description: 'overwritten values still count as live, so their value log files are never collected',
    patches: [
      {
        file: 'src/engine/live-accounting.ts',
        original: 'if (row.isSeparated) this.#add(row.pointer.file, -bytes);',
        mutated: '',
      },
    ],
  },
  {
    name: 'live-values-uncounted',
    description: 'a value log file is deleted while it still holds live values',
    patches: [
      {
        file: 'src/engine/lsm-tree.ts',
        original: 'info.liveBytes > 0,\n    );',
        mutated: 'info.liveBytes > info.rowBytes / 4);',
      },
    ],
  },
  {
    name: 'worker-damage-unreported',
    description: 'the worker does not report damaged rows in an SSTable',
    patches: [
      {
        file: 'src/engine/worker.ts',
        original: "if (isNew) this.#running!.onReport({ kind: 'damage', table: info.number, at });",
        mutated: '',
      },
    ],
  },
  {
    name: 'log-memory-reused',
    description: 'a new WAL file reuses the buffer of the previous one, whose rows are still being read',
    patches: [
      {
        file: 'src/engine/write-ahead-log.ts',
        original: 'this.#buffer = { bytes: new Uint8Array(0), base: 0 };',
        mutated: 'this.#buffer = { bytes: this.#buffer.bytes, base: 0 };',
      },
    ],
  },
  {
    name: 'reference-leaves-file',
    description: 'a row refers to the offset that its value has in an earlier WAL file',
    patches: [
      {
        file: 'src/engine/wal-references.ts',
        original: 'source.place.file === file',
        mutated: 'source.place.file !== undefined',
      },
    ],
  },
  {
    name: 'reference-moved-twice',
    description: 'value-log GC moves a value once for each reference that its row has to it',
    patches: [{ file: 'src/engine/value-log-gc.ts', original: 'lastMoved = key;', mutated: '' }],
  },
  {
    name: 'cache-name-reused',
    description: 'cached blocks of a deleted file are served for a new file',
    patches: [
      {
        file: 'src/engine/cache.ts',
        original: 'return ++filesOpened * 2 ** 26;',
        mutated: 'return (++filesOpened % 3) * 2 ** 26;',
      },
    ],
  },
];
