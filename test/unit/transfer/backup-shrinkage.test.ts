/** Series of backups of a cluster that loses data: which are marked as shrunk, and how prune and restore treat them. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { listBackups } from '../../../src/transfer/backup/catalog.ts';
import { latestBackupId } from '../../../src/transfer/backup/latest.ts';
import { listBackupIds, readManifest, writeManifest } from '../../../src/transfer/backup/manifest.ts';
import { describeLosses } from '../../../src/transfer/backup/shrinkage.ts';
import { backUp, MemoryStore, pruneTo, readBack } from '../../support/backups.ts';

type Options = Parameters<typeof backUp>[2];

class Series {
  readonly store = new MemoryStore();
  readonly ids: string[] = [];
  readonly warnings: string[] = [];

  /** Backs up so many keys, or so many in each database. Returns the losses in words, or `good`. */
  async add(counts: number | readonly number[], options: Options = {}, value = 'value'): Promise<string> {
    const entries = [counts]
      .flat()
      .flatMap((count, database) =>
        Array.from({ length: count }, (_, i) => [`${database}/key${i}`, value] as const),
      );
    const warn = (message: string): void => void this.warnings.push(message);
    const { id, assessment } = await backUp(this.store, new Map(entries), {
      clusterId: 'a',
      warn,
      ...options,
    });
    this.ids.push(id);
    return describeLosses(assessment!.losses) || 'good';
  }

  /** Makes a backup for each count, and prunes to one after each. Returns the counts of those that are marked. */
  async marked(...counts: number[]): Promise<number[]> {
    const marked: number[] = [];
    for (const count of counts) {
      if ((await this.add(count)) !== 'good') marked.push(count);
      await pruneTo(this.store, 1);
    }
    return marked;
  }

  /** Returns the key counts of the backups, oldest first. */
  async stored(): Promise<number[]> {
    const { backups } = await listBackups(this.store, await listBackupIds(this.store));
    return backups.map(({ keys }) => keys).reverse();
  }

  async latest(): Promise<string> {
    return latestBackupId(this.store, await listBackupIds(this.store), 'a');
  }
}

describe('a backup is marked as shrunk', () => {
  it('after a flush, however many follow, and displaces no other', async () => {
    const series = new Series();
    assert.deepEqual(await series.marked(90, 100, 0, 0, 0, 3), [0, 0, 0, 3]);
    assert.deepEqual(await series.stored(), [100, 0, 0, 0, 3]);
    const [good, latest] = [series.ids[1], series.ids[5]];
    await assert.rejects(
      series.latest(),
      new RegExp(
        `database 0 has 3 keys, down from 100 keys. Nothing was written.*${good}  for 100 keys.*${latest}.*shrunk$`,
        's',
      ),
    );
    assert.equal((await readBack(series.store, good)).size, 100);
    assert.equal((await readBack(series.store, latest)).size, 3);
  });

  it('until the data is back, and not only half of it', async () => {
    const series = new Series();
    assert.deepEqual(await series.marked(100, 0, 60, 89, 91, 60), [0, 60, 89]);
    assert.deepEqual(await series.stored(), [60]);
    assert.equal(await series.latest(), series.ids.at(-1));
  });

  it('in a gradual decline, although the largest backup has been pruned', async () => {
    const series = new Series();
    assert.deepEqual(await series.marked(100, 85, 70, 60, 50, 49, 45), [49, 45]);
    assert.deepEqual(await series.stored(), [50, 49, 45]);
    assert.equal(await series.add(50), 'good');
  });

  it('if one small database of several is flushed', async () => {
    const series = new Series();
    await series.add([1000, 1]);
    assert.equal(await series.add([1200, 0]), 'database 1 has no keys, down from 1 key');
  });

  it('if the keys remain and their content is gone', async () => {
    const series = new Series();
    await series.add(4, {}, 'x'.repeat(300_000));
    assert.match(await series.add(4), /^database 0 has \d+ B, down from 1\.\d+ MiB$/);
  });

  it('if it is the first of an empty cluster that replaces a lost one', async () => {
    const series = new Series();
    await series.add(100, { clusterId: 'lost' });
    assert.deepEqual(await series.marked(2, 2), [2, 2]);
    await assert.rejects(series.latest(), new RegExp(`--backup ${series.ids[0]}  for 100 keys`));
    await assert.rejects(
      pruneTo(series.store, 1, { droppedCluster: 'lost' }),
      /no good backup would be left/,
    );
    assert.equal(await series.add(100), 'good');
  });

  it('also if an earlier release has made it', async () => {
    const series = new Series();
    for (const count of [100, 0, 0]) await series.add(count, { clusterId: undefined });
    for (const id of series.ids) {
      const { assessment, databaseBytes, ...released } = await readManifest(series.store, id);
      await writeManifest(series.store, released);
    }
    await pruneTo(series.store, 1);
    assert.deepEqual(await series.stored(), [100, 0, 0]);
    await assert.rejects(series.latest(), /has shrunk sharply/);
    assert.notEqual(await series.add(0), 'good');
  });

  it('but not for a few keys of a small database', async () => {
    assert.deepEqual(await new Series().marked(0, 0, 10, 1, 11, 1), [1]);
  });

  it('but not for the databases that may shrink', async () => {
    const series = new Series();
    await series.add([100, 100]);
    assert.notEqual(await series.add([100, 0]), 'good');
    assert.equal(await series.add([100, 0], { mayShrink: [1] }), 'good');
    assert.match(await series.add([0, 0], { mayShrink: [1] }), /^database 0 [^;]*$/);
    assert.equal(await series.add([0, 0], { mayShrink: 'all' }), 'good');
  });
});

describe('accepting a shrunk backup', () => {
  it('makes its size the normal one, also if later ones were marked meanwhile', async () => {
    const series = new Series();
    await series.marked(100, 30, 31);
    assert.equal(await series.add(32, { acceptedId: series.ids[1] }), 'good');
    assert.deepEqual(await series.marked(30), []);
    assert.deepEqual([await series.stored(), series.warnings], [[30], []]);
  });

  it('covers no further loss', async () => {
    const series = new Series();
    await series.marked(100, 30);
    assert.equal(
      await series.add(0, { acceptedId: series.ids[1] }),
      'database 0 has no keys, down from 30 keys',
    );
  });

  it('has no effect once a good backup has followed, or for any other ID', async () => {
    const series = new Series();
    for (const count of [100, 0]) await series.add(count);
    assert.equal(await series.add(0, { acceptedId: series.ids[1] }), 'good');
    await series.add(100);
    for (const acceptedId of [series.ids[1], series.ids[2], 'yes'])
      assert.notEqual(await series.add(0, { acceptedId }), 'good');
    assert.equal(series.warnings.filter((text) => text.startsWith('--accept has no effect')).length, 3);
  });
});
