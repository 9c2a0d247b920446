/** Mutants of the storage engine. */

import type { PlantedBug } from './mutant.ts';

export const ENGINE_BUGS: readonly PlantedBug[] = [
  {
    name: 'log-not-synced',
    bug: 'writes count as durable although the WAL was not synced',
    patches: [
      {
        file: 'src/engine/write-ahead-log.ts',
        sound: 'const syncs: Wait[] = [...this.#unsynced].map((file) => (done) => file.sync(done));',
        broken: 'const syncs = [];',
      },
    ],
  },
  {
    name: 'names-not-synced',
    bug: 'a manifest is written before the directory is synced',
    patches: [
      {
        file: 'src/engine/lsm-tree.ts',
        sound: 'yield (done) => this.#disk.syncNames(done);',
        broken: '',
      },
    ],
  },
  {
    name: 'commit-unchecked',
    bug: 'a torn WAL commit is accepted as complete',
    patches: [
      {
        file: 'src/engine/frame.ts',
        sound: 'if (readU32(bytes, start + 4) !== crcOf(bytes, start, length, marker)) return undefined;',
        broken: '',
      },
    ],
  },
  {
    name: 'dead-values-uncounted',
    bug: 'overwritten values still count as live, so their value log files are never collected',
    patches: [
      {
        file: 'src/engine/balance.ts',
        sound: 'if (row.isApart) this.#add(row.place.file, -bytes);',
        broken: '',
      },
    ],
  },
  {
    name: 'live-values-uncounted',
    bug: 'a value log file is deleted while it still holds live values',
    patches: [
      {
        file: 'src/engine/lsm-tree.ts',
        sound: 'info.liveBytes > 0);',
        broken: 'info.liveBytes > info.rowBytes / 4);',
      },
    ],
  },
  {
    name: 'worker-damage-untold',
    bug: 'the worker does not report damaged rows in an SSTable',
    patches: [
      {
        file: 'src/engine/worker.ts',
        sound: "if (isNews) this.#begun!.tell({ kind: 'damage', table: info.number, at });",
        broken: '',
      },
    ],
  },
  {
    name: 'log-memory-reused',
    bug: 'a new WAL file reuses the buffer of the previous one, whose rows are still being read',
    patches: [
      {
        file: 'src/engine/write-ahead-log.ts',
        sound: 'this.#memory = { bytes: new Uint8Array(0), base: 0 };',
        broken: 'this.#memory = { bytes: this.#memory.bytes, base: 0 };',
      },
    ],
  },
  {
    name: 'cache-name-reused',
    bug: 'cached blocks of a deleted file are served for a new file',
    patches: [
      {
        file: 'src/engine/cache.ts',
        sound: 'return ++filesOpened * 2 ** 26;',
        broken: 'return (++filesOpened % 3) * 2 ** 26;',
      },
    ],
  },
];
