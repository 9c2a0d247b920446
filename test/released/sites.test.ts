/**
 * Two sites and a witness of a release, opened by the present code. Each site changed the same counters while the other was
 * down, and was killed with acknowledged writes that only its consensus journals or replicated logs hold.
 *
 * The last suite validates the fixture of 0.3.0: without the journals, the release itself lacks those writes.
 */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { DURE } from '../support/process.ts';
import { deleteRecords } from './journal-entries.ts';
import { type Probe, readManifest, releasesWith } from './manifest.ts';
import { installReleased, type Release, THIRD_RELEASE, unpack } from './package.ts';
import { checkPolicies, converge, nodesOnArchive, readUnapplied, replay, temporaryNodes } from './stored.ts';

function testSites(release: Release): void {
  const stored = readManifest(release).multiSite!;
  const { nodes: names, policies, reads, journaled } = stored;
  const nodes = nodesOnArchive(release, 'sites.tar.br', {
    ...stored,
    settings: { ...stored.settings, policy: 'PA/EC' },
  });

  it('has the linearizable writes in both sites, from the first reply on', async () => {
    const strict = [...journaled, ...reads].filter(({ words }) => words[1]!.startsWith('strict:'));
    assert.equal(strict.length, 2);
    for (const name of ['us1', 'eu1']) await readUnapplied(nodes, name, strict);
  });

  it('adds up the counters and merges the collections of both sites', async () => {
    for (const name of names) await converge(nodes, name, [...reads, ...journaled]);
    await nodes.settled();
    for (const name of names) await replay(nodes, name, [...reads, ...journaled]);
  });

  it('has its policies', async () => {
    for (const name of names) await checkPolicies(nodes, name, policies);
  });

  it('merges new increments from both sites', async () => {
    await Promise.all([
      nodes.ask('eu2', 'INCRBY', 'shares', '20000'),
      nodes.ask('us2', 'INCRBY', 'shares', '300000'),
    ]);
    const sum: Probe = { words: ['GET', 'shares'], reply: '321111' };
    for (const name of names) await converge(nodes, name, [sum]);
  });
}

function testUnnamedDefault(release: Release): void {
  const { directory, nodes } = temporaryNodes(readManifest(release).multiSite!);

  it('is refused, and keeps its format', async () => {
    unpack(release, 'sites.tar.br', directory);
    await nodes.choosePorts();
    const identity = (): string => readFileSync(join(nodes.dataOf('eu1'), 'identity.json'), 'utf8');
    const before = identity();
    const { code, stderr } = await nodes.spawn('eu1', DURE).finished(60_000);
    assert.equal(code, 2, stderr);
    assert.match(stderr, /has sites, and names no default policy/);
    assert.equal(identity(), before);
  });
}

for (const release of releasesWith('multiSite')) {
  describe(`the data of two sites and a witness of ${release.version}`, () => testSites(release));
  if (readManifest(release).multiSite!.settings.policy === undefined)
    describe('the same without a named default policy', () => testUnnamedDefault(release));
}

describe('the sites of 0.3.0 without their consensus records', () => {
  const stored = readManifest(THIRD_RELEASE).multiSite!;
  const { reads, journaled } = stored;
  const { directory, nodes } = temporaryNodes(stored);

  it('lacks the writes that the logs of the sites and of the whole cluster held', async () => {
    const installed = installReleased(THIRD_RELEASE, join(directory, 'program'));
    unpack(THIRD_RELEASE, 'sites.tar.br', directory);
    const deleted = await deleteRecords(installed, nodes);
    assert.deepEqual(new Set(deleted.map((kind) => kind.startsWith('site:'))), new Set([true, false]));
    await nodes.startAll(installed.command);
    await nodes.settled();
    const lost = journaled.map(({ words, before }) => ({ words, reply: before }));
    for (const name of ['eu1', 'us1']) {
      await converge(nodes, name, reads);
      await replay(nodes, name, lost);
    }
  });
});
