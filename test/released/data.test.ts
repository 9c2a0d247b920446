/**
 * Data directories that nodes of each release wrote (`test/fixtures/released/`), opened by the present code: every row
 * is served as it was, by Redis commands and by HTTP, what was deleted, flushed or has expired stays away, siblings are
 * siblings, policies hold, and rows that were kept for a member that was away reach it. Collections, databases, users and
 * functions give the replies that the release gave, and a write that was stored only in a redo record is applied.
 *
 * A change of the format of the data is good when this passes, unchanged.
 */

import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import { DURE } from '../support/process.ts';
import { until } from '../support/wait.ts';
import { type Directories, type Entry, keyBytes, readManifest } from './manifest.ts';
import { crossesSlots, RELEASES, type Release } from './package.ts';
import {
  checkKeyListing,
  checkPolicies,
  isLive,
  nodesOnArchive,
  readByHttp,
  readByRedis,
  readUnapplied,
  replay,
} from './stored.ts';
import { compareSurface, readSurface } from './surface.ts';

function testLone(release: Release, stored: Directories): void {
  const { entries, policies, collections = [], reads = [], updates } = stored;
  const nodes = nodesOnArchive(release, 'lone.tar.br', stored);
  before(() => nodes.settled());

  it('is read whole by Redis commands', async () => {
    await readByRedis(nodes, 'lone', entries);
    await replay(nodes, 'lone', reads);
    await checkKeyListing(nodes, 'lone', entries, collections);
  });

  it('is read whole by HTTP', () => readByHttp(nodes, 'lone', entries));

  it('has the policies that were set while it ran', () => checkPolicies(nodes, 'lone', policies));

  it('takes a context that a client has kept', async () => {
    const { key, context } = entries.find(({ siblings }) => siblings !== undefined)!;
    await nodes.ask('lone', 'SET', keyBytes(key), 'unseen');
    assert.equal(await nodes.ask('lone', 'DURE.SET', keyBytes(key), 'merged', 'CONTEXT', context!), 'OK');
    assert.match(await nodes.ask('lone', 'DURE.GET', keyBytes(key)), /values, \[merged, unseen\]\]$/);
    assert.equal(await nodes.ask('lone', 'DEL', keyBytes(key)), '(integer) 1');
  });

  it('is there after another restart, with what was written since', async () => {
    await nodes.ask('lone', 'SET', 'new', 'by the present code');
    await nodes.stop('lone');
    nodes.spawn('lone', DURE);
    await nodes.ready('lone');
    const [{ key }] = entries.filter(({ siblings }) => siblings !== undefined) as [Entry];
    const now = entries.map((entry) => (entry.key === key ? { key, value: null } : entry));
    now.push({ key: 'new', value: 'by the present code' });
    await readByRedis(nodes, 'lone', now);
    await replay(nodes, 'lone', reads);
    await checkKeyListing(nodes, 'lone', now, collections);
  });

  if (updates) it('is updated as the release updates it', () => replay(nodes, 'lone', updates));
}

function testCluster(release: Release, stored: Directories): void {
  const { entries, policies, nodes: names, collections = [], reads = [], unapplied, updates } = stored;
  const nodes = nodesOnArchive(release, 'cluster.tar.br', stored);

  if (unapplied) {
    it('has the acknowledged write of an open redo record, from the first reply on', async () => {
      for (const name of names) await readUnapplied(nodes, name, unapplied);
    });
  }

  it('is read whole at every node', async () => {
    await nodes.settled();
    for (const name of names) await readByRedis(nodes, name, entries);
    for (const name of names) await replay(nodes, name, reads);
    await readByHttp(nodes, 'n3', entries);
  });

  it('has the policies that were set, also those that a member missed', async () => {
    for (const name of names) await checkPolicies(nodes, name, policies);
  });

  it('had rows for the member that was away, and hands them over', async () => {
    const sum = async (metric: string): Promise<number> => {
      let total = 0;
      for (const name of names) {
        const text = await (await fetch(nodes.url(name, '/metrics'))).text();
        for (const [, value] of text.matchAll(new RegExp(`^${metric}(?:\\{[^}]*\\})? (\\d+)$`, 'gm')))
          total += Number(value);
      }
      return total;
    };
    await until(async () => (await sum('dure_hints')) === 0, 'no hints are left', 30_000);
    assert.ok((await sum('dure_hints_delivered_total')) > 10);
    await until(
      async () =>
        (await nodes.ask('n3', 'DBSIZE')) ===
        `(integer) ${entries.filter(isLive).length + collections.length}`,
      'every key is counted once',
    );
    await checkKeyListing(nodes, 'n3', entries, collections);
  });

  it('has nodes that show what those of the release did', () => compareSurface(readSurface(release), nodes));

  if (updates) it('is updated as the release updates it', () => replay(nodes, 'n3', updates));

  const [mode, reply] = crossesSlots(release) ? ['atomic', /^\(nil\)$/] : ['split', /CROSSSLOT/];
  it(`keeps the mode ${mode}`, async () => {
    for (const name of names) assert.match(await nodes.ask(name, 'LMOVE', 'a', 'b', 'LEFT', 'LEFT'), reply);
  });
}

for (const release of RELEASES) {
  const { lone, cluster } = readManifest(release);
  describe(`the data of a lone node of ${release.version}, killed at its work`, () =>
    testLone(release, lone));
  describe(`the data of three nodes of ${release.version}, of which one was away when the others were killed`, () =>
    testCluster(release, cluster));
}
