/** The engine passes the storage conformance suite, on a simulated volume and on a real directory. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SecureRandom } from '../../../src/adapters/random.ts';
import { blockCompression } from '../../../src/adapters/storage/block-compression.ts';
import { DirectoryDisk } from '../../../src/adapters/storage/disk-directory.ts';
import { EngineStorage } from '../../../src/engine/storage.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { storageConformance } from '../../conformance/storage.ts';
import { EngineWorld } from './engine-world.ts';

for (const writeLaterShare of [0, 0.5]) {
  let world = new EngineWorld(1);
  let seed = 1;
  storageConformance(
    `engine on a simulated volume, ${writeLaterShare * 100} % of writes wait`,
    async () => {
      world.end();
      world = new EngineWorld(++seed, {}, { writeLaterShare });
      const opened = world;
      return { storage: opened.open(), reopen: async () => opened.open(), close: async () => {} };
    },
    { settle: () => void world.schedule.step(Number.POSITIVE_INFINITY) },
  );
}

for (const logBytes of [20_000, undefined]) {
  storageConformance(
    `engine on a directory, logs of ${logBytes ?? 'the usual'} bytes`,
    async () => {
      const directory = mkdtempSync(join(tmpdir(), 'dure-engine-'));
      const open = (): EngineStorage =>
        new EngineStorage({
          disk: new DirectoryDisk(directory),
          random: new SecureRandom(),
          log: LOG_SILENT,
          compression: blockCompression,
          later: setImmediate,
          ...(logBytes && { logBytes }),
        });
      return {
        storage: open(),
        reopen: async () => open(),
        close: async () => rmSync(directory, { recursive: true }),
      };
    },
    { runs: 30 },
  );
}
