/** Long series of backups, and a prune at every step of a backup and the reverse, on a store in memory. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { OVERLAP_MAX } from '../../src/transfer/backup/reuse.ts';
import { verifyBackups } from '../../src/transfer/backup/verify.ts';
import { backUp, keys, MemoryStore, pruneTo, readBack } from '../support/backups.ts';

describe('a series of backups', () => {
  for (const [pattern, filesMax, newKeys] of [
    ['everywhere', OVERLAP_MAX + 1, (day: number) => [`0/a${day}`, `0/z${day}`]],
    ['at the end', 33, (day: number) => [`0/z${100 + day}`]],
  ] as const) {
    it(`keeps the number of files bounded if keys are added ${pattern}`, async () => {
      const store = new MemoryStore();
      const contents = keys(10);
      for (let day = 0; day < filesMax + 4; day++) {
        for (const key of newKeys(day)) contents.set(key, 'v');
        const { files } = await backUp(store, contents);
        assert.equal(files.length, Math.min(day + 1, filesMax));
      }
      assert.deepEqual(await readBack(store), contents);
    });
  }
});

describe('prune', () => {
  for (const paused of ['backup', 'prune']) {
    it(`and a backup do not corrupt each other, wherever the ${paused} pauses`, async () => {
      const contents = keys(12);
      for (let pauseAt = 0; ; pauseAt++) {
        const store = new MemoryStore();
        await backUp(store, keys(10, 'old'));
        await backUp(store, keys(10));
        const backup = (): Promise<unknown> => backUp(store, contents);
        // The other backup makes the one that the paused backup builds on obsolete.
        const other = (): Promise<unknown> =>
          paused === 'prune'
            ? backup()
            : backUp(store, contents, { isFull: true }).then(() => pruneTo(store, 1));
        let operations = 0;
        store.before = () => operations++ === pauseAt && other();
        await (paused === 'prune' ? pruneTo(store, 1) : backup());
        if (operations <= pauseAt) return assert.ok(pauseAt > 8);
        const { backups } = await verifyBackups(store, undefined, () => {}, assert.fail);
        assert.deepEqual(
          backups.flatMap(({ problems }) => problems),
          [],
        );
        assert.deepEqual(await readBack(store), contents);
      }
    });
  }
});
