/** A location with the backups of several clusters of one name, as after a disaster. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { summaryOf } from '../../../src/transfer/backup/catalog.ts';
import { latestBackupId } from '../../../src/transfer/backup/latest.ts';
import { manifestName } from '../../../src/transfer/backup/layout.ts';
import { listBackupIds, type Manifest } from '../../../src/transfer/backup/manifest.ts';
import { backUp, keys, MemoryStore, pruneTo, readBack } from '../../support/backups.ts';

/** Makes a backup for each cluster id, in this order. That of `empty` has no keys. */
async function storeOf(...clusterIds: (string | undefined)[]) {
  const store = new MemoryStore();
  const warnings: string[] = [];
  const backups: Manifest[] = [];
  for (const clusterId of clusterIds) {
    const contents = keys(clusterId === 'empty' ? 0 : 10);
    backups.push(await backUp(store, contents, { clusterId, warn: (message) => warnings.push(message) }));
  }
  const ids = backups.map(({ id }) => id);
  /** Returns the number of the backup that a restore into that cluster loads. */
  const latestFor = async (target: string): Promise<number> =>
    ids.indexOf(await latestBackupId(store, await listBackupIds(store), target));
  return { store, warnings, backups, ids, latestFor };
}

describe('a backup', () => {
  it('reuses the files of its own cluster only, and says when it is the first', async () => {
    const { backups, warnings } = await storeOf(undefined, 'a', 'b', 'a', 'b');
    const sharesOfNew = backups.map(summaryOf).map(({ bytes, newBytes }) => newBytes / bytes);
    assert.deepEqual(sharesOfNew, [1, 1, 1, 0, 0]);
    assert.deepEqual(backups[3]!.files[0]!.stem, backups[1]!.files[0]!.stem);
    assert.equal(warnings.length, 2);
    assert.match(warnings[1]!, /first backup of cluster test \(id b\).*cluster test \(id a\) stay/);
  });
});

describe('prune', () => {
  it('counts the backups of each cluster on their own', async () => {
    const { store, ids } = await storeOf(undefined, undefined, 'a', 'a', 'b', 'b', 'b', 'empty');
    await pruneTo(store, 1);
    assert.deepEqual(await listBackupIds(store), [ids[7], ids[6], ids[3], ids[1]]);
    assert.deepEqual(await readBack(store, ids[3]), keys(10));
  });

  it("deletes a cluster's backups on request, but never the last good one", async () => {
    const { store, ids } = await storeOf(undefined, 'a', 'a', 'b');
    await assert.rejects(pruneTo(store, 1, { droppedCluster: 'c' }), /no backup has the cluster id "c"/);
    assert.equal((await listBackupIds(store)).length, 4);
    for (const droppedCluster of ['a', 'none']) await pruneTo(store, 5, { droppedCluster });
    await assert.rejects(pruneTo(store, 5, { droppedCluster: 'b' }), /no good backup would be left/);
    assert.deepEqual(await listBackupIds(store), [ids[3]]);
    assert.equal(store.names('data/').length, 2);
    assert.deepEqual(await readBack(store), keys(10));
  });
});

describe('the backup that a restore loads by default', () => {
  it("is the target's own latest, or that of the only cluster", async () => {
    assert.equal(await (await storeOf('a', 'a', 'b')).latestFor('a'), 1);
    assert.equal(await (await storeOf(undefined, 'a', 'a')).latestFor('new'), 2);
    assert.equal(await (await storeOf('empty', 'empty')).latestFor('new'), 1);
  });

  it('must be named if several other clusters have backups', async () => {
    const { ids, latestFor } = await storeOf('a', 'a', 'b');
    await assert.rejects(
      latestFor('new'),
      new RegExp(`several clusters.*${ids[2]}.*id b.*${ids[1]}.*id a`, 's'),
    );
  });

  it('must be named if the new cluster was backed up before it was restored', async () => {
    const { ids, latestFor } = await storeOf('a', 'empty', 'empty');
    await assert.rejects(latestFor('empty'), new RegExp(`has no keys.*--backup ${ids[0]}  for 10 keys`, 's'));
  });

  it('is never an older one because a manifest is damaged', async () => {
    const { store, ids, latestFor } = await storeOf('a', 'a');
    await store.write(manifestName(ids[1]!), [Buffer.from('{')]);
    assert.equal(await latestFor('a'), 1);
  });
});
