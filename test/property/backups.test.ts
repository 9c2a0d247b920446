/** Any sequence of changes, backups and prunes leaves every remaining backup equal to the data at its time. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { type Manifest, objectsOf } from '../../src/transfer/backup/manifest.ts';
import { backUp, type Contents, MemoryStore, pruneTo, readBack } from '../support/backups.ts';

/** Small limits give several files per backup, and a file of its own to the longest value. */
const limits = { fileBytes: 60, recordBytes: 100 };
const position = fc
  .tuple(fc.constantFrom(0, 1), fc.constantFrom('', 'a', 'b', 'c', 'd', '\0', '\xff', 'a\xff'))
  .map(([database, key]) => `${database}/${key}`);
const value = fc.option(fc.constantFrom('', 'x', 'y', '\xfe\x01', 'z'.repeat(200)), { freq: 4 });
const step = fc.record({
  changes: fc.array(fc.tuple(position, value), { maxLength: 12 }),
  isFull: fc.integer({ min: 0, max: 9 }).map((n) => n === 9),
  keep: fc.option(fc.integer({ min: 1, max: 3 }), { freq: 2 }),
});

it('every backup reads back exactly, and prune leaves only the files that are needed', async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 2, maxLength: 7 }), async (steps) => {
      const store = new MemoryStore();
      const contents = new Map<string, string>();
      let backups: { manifest: Manifest; contents: Contents }[] = [];
      for (const { changes, isFull, keep } of steps) {
        for (const [key, text] of changes) {
          if (text === null) contents.delete(key);
          else contents.set(key, text);
        }
        backups.push({
          manifest: await backUp(store, contents, { limits, isFull }),
          contents: new Map(contents),
        });
        if (keep === null) continue;
        await pruneTo(store, keep);
        backups = backups.slice(-keep);
        const needed = backups.flatMap(({ manifest }) => [
          `backups/${manifest.id}.json`,
          ...manifest.files.flatMap(objectsOf).map(({ name }) => name),
        ]);
        assert.deepEqual(new Set(store.names()), new Set(needed));
      }
      for (const backup of backups)
        assert.deepEqual(await readBack(store, backup.manifest.id), backup.contents);
    }),
    { numRuns: 25 },
  );
});
