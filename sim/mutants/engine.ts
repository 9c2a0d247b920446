/** Bugs of the storage engine. */

import type { PlantedBug } from './mutant.ts';

export const ENGINE_BUGS: readonly PlantedBug[] = [
  {
    name: 'log-not-synced',
    bug: 'writes count as durable although their log was not synced',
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
    bug: 'a manifest is written before it is durable which files there are',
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
    bug: 'a commit of which only a part is there is taken for whole',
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
    bug: 'values that were replaced go on counting, so that their files are never cleaned',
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
    bug: 'a value file is removed while values in it still count',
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
    bug: 'the worker keeps to itself that rows of a key table are damaged',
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
    bug: 'a new log is written in the memory of the one before, whose rows are still read there',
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
    bug: 'blocks of a file that is gone are taken for those of a new one',
    patches: [
      {
        file: 'src/engine/cache.ts',
        sound: 'return ++filesOpened * 2 ** 26;',
        broken: 'return (++filesOpened % 3) * 2 ** 26;',
      },
    ],
  },
];
