/** The JSON documents, change feed, cluster state and archive that a release wrote. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { before, describe, it } from 'node:test';
import { DURE, run } from '../support/process.ts';
import { type FeedCluster, readManifest, releasesWith } from './manifest.ts';
import { type Release, unpack } from './package.ts';
import { checkPolicies, replay, temporaryNodes } from './stored.ts';

function testCluster(release: Release, stored: FeedCluster): void {
  const { directory, nodes } = temporaryNodes(stored);
  before(async () => {
    unpack(release, 'feed.tar.br', directory);
    // The nodes run an hour after the release did, because the feed's retention will have ended one day.
    const clock = new URL('clock-offset.ts', import.meta.url);
    clock.searchParams.set('ms', `${stored.writtenAt + 3_600_000 - Date.now()}`);
    await nodes.startAll(DURE.toSpliced(1, 0, '--import', clock.href));
    await nodes.settled();
  });

  it('has its id, state, documents and records at every node', async () => {
    for (const name of stored.nodes) {
      assert.equal((await nodes.status(name)).clusterState?.id, stored.clusterId);
      await replay(nodes, name, [...stored.feedReads, ...stored.reads]);
      await replay(nodes, name, stored.stateReads);
    }
  });

  it('continues the feed from a cursor that the release issued', async () => {
    assert.equal(await nodes.ask('n1', 'JSON.NUMINCRBY', 'catalogue', '$.items[1500].stock', '1'), '[43]');
    const records = await nodes.ask('n2', 'XREAD', 'BLOCK', '30000', 'STREAMS', '__changes__', stored.lastId);
    const args = ['catalogue', '$["items"][1500]["stock"]', '43'];
    assert.ok(records.includes(JSON.stringify({ db: 0, name: 'JSON.SET', key: 'catalogue', args })), records);
  });
}

function testArchive(release: Release, { archive, settings, stateReads }: FeedCluster): void {
  const { directory, nodes } = temporaryNodes({ nodes: ['new'], settings });
  const location = join(directory, 'backups');
  before(async () => {
    unpack(release, 'archive.tar.br', directory);
    await nodes.startAll(DURE);
    await nodes.settled();
  });

  async function dure(...words: string[]): Promise<void> {
    const { code, stdout, stderr } = await run([...DURE, ...words]);
    assert.equal(code, 0, stdout + stderr);
  }
  const restore = (...words: string[]): Promise<void> =>
    dure('restore', location, '--yes', '--node', `127.0.0.1:${nodes.httpPort('new')}`, ...words);

  it('is verified', () => dure('backup', 'verify', location));

  it('restores the state before a FLUSHALL, with the renamed hash of 27 MB', async () => {
    await restore('--at', archive.flushId, '--policies', '--functions', '--users');
    await replay(nodes, 'new', archive.beforeFlush);
    // A backup has no settings, and a restored policy gets a new time.
    const inBackup = stateReads.filter(({ words }) => !['CONFIG', 'DURE.POLICY'].includes(words[0]!));
    await replay(nodes, 'new', inBackup);
    await checkPolicies(nodes, 'new', { 'cart:': 'PA/EC SIBLINGS' });
  });

  it('restores the latest state', async () => {
    await restore('--at', 'latest', '--allow-other-cluster');
    await replay(nodes, 'new', archive.latest);
  });
}

for (const release of releasesWith('feed')) {
  const stored = readManifest(release).feed!;
  describe(`a cluster of ${release.version} with the change feed`, () => testCluster(release, stored));
  describe(`the archive of ${release.version}`, () => testArchive(release, stored));
}
