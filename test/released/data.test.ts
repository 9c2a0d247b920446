/**
 * The present code opens the data directories that each release wrote (`test/fixtures/released/`). It serves every row
 * unchanged over RESP and HTTP, resurrects no deleted, flushed or expired key, keeps siblings and policies, and
 * delivers stored hints. Collections, databases, users and functions give the replies that the release gave, and a
 * write that was stored only in a redo record is applied.
 *
 * A change to the data format must pass this test without changing it.
 */

import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import { DURE } from '../support/process.ts';
import { until } from '../support/wait.ts';
import { type Directories, type Entry, keyBytes, readManifest } from './manifest.ts';
import { RELEASES, type Release } from './package.ts';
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

function testSingleNode(release: Release, stored: Directories): void {
  const { entries, policies, collections = [], reads = [], updates } = stored;
  const nodes = nodesOnArchive(release, 'lone.tar.br', stored);
  before(() => nodes.settled());

  it('is served completely over RESP', async () => {
    await readByRedis(nodes, 'lone', entries);
    await replay(nodes, 'lone', reads);
    await checkKeyListing(nodes, 'lone', entries, collections);
  });

  it('is served completely over HTTP', () => readByHttp(nodes, 'lone', entries));

  it('has the policies that were set at run time', () => checkPolicies(nodes, 'lone', policies));

  it('accepts a causal context that the release issued', async () => {
    const { key, context } = entries.find(({ siblings }) => siblings !== undefined)!;
    await nodes.ask('lone', 'SET', keyBytes(key), 'unseen');
    assert.equal(await nodes.ask('lone', 'DURE.SET', keyBytes(key), 'merged', 'CONTEXT', context!), 'OK');
    assert.match(await nodes.ask('lone', 'DURE.GET', keyBytes(key)), /values, \[merged, unseen\]\]$/);
    assert.equal(await nodes.ask('lone', 'DEL', keyBytes(key)), '(integer) 1');
  });

  it('survives another restart, together with later writes', async () => {
    await nodes.ask('lone', 'SET', 'new', 'by the present code');
    await nodes.stop('lone');
    nodes.spawn('lone', DURE);
    await nodes.ready('lone');
    const [{ key }] = entries.filter(({ siblings }) => siblings !== undefined) as [Entry];
    const current = entries.map((entry) => (entry.key === key ? { key, value: null } : entry));
    current.push({ key: 'new', value: 'by the present code' });
    await readByRedis(nodes, 'lone', current);
    await replay(nodes, 'lone', reads);
    await checkKeyListing(nodes, 'lone', current, collections);
  });

  if (updates) it('gives the same replies to updates as the release', () => replay(nodes, 'lone', updates));
}

function testCluster(release: Release, stored: Directories): void {
  const { entries, policies, nodes: names, collections = [], reads = [], unapplied, updates } = stored;
  const nodes = nodesOnArchive(release, 'cluster.tar.br', stored);

  if (unapplied) {
    it('has the acknowledged write of an open redo record, from the first reply on', async () => {
      for (const name of names) await readUnapplied(nodes, name, unapplied);
    });
  }

  it('is served completely by every node', async () => {
    await nodes.settled();
    for (const name of names) await readByRedis(nodes, name, entries);
    for (const name of names) await replay(nodes, name, reads);
    await readByHttp(nodes, 'n3', entries);
  });

  it('has the policies that were set, also those that a member missed', async () => {
    for (const name of names) await checkPolicies(nodes, name, policies);
  });

  it('has hints for the member that was down, which are delivered', async () => {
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

  if (updates) it('gives the same replies to updates as the release', () => replay(nodes, 'n3', updates));

  it('runs commands across slots', async () => {
    for (const name of names) assert.equal(await nodes.ask(name, 'LMOVE', 'a', 'b', 'LEFT', 'LEFT'), '(nil)');
  });
}

for (const release of RELEASES) {
  const { lone, cluster } = readManifest(release);
  describe(`the data of a single node of ${release.version} that was killed`, () =>
    testSingleNode(release, lone));
  describe(`the data of three nodes of ${release.version}, of which one was down when the others were killed`, () =>
    testCluster(release, cluster));
}
