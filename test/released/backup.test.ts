/** Backups that a release made of three nodes. The present code verifies them, restores them to one node, and adds to them. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { before, describe, it } from 'node:test';
import { DURE, run } from '../support/process.ts';
import { readManifest, releasesWith } from './manifest.ts';
import { type Release, unpack } from './package.ts';
import { checkKeyListing, checkPolicies, readByRedis, replay, temporaryNodes } from './stored.ts';

function testBackups(release: Release): void {
  const { cluster, backups } = readManifest(release);
  const { full, incremental, changes, reads } = backups!;
  const settings = { clusterName: cluster.settings.clusterName, partitions: 16 };
  const { directory, nodes } = temporaryNodes({ nodes: ['new'], settings });
  const location = join(directory, 'backups');
  before(async () => {
    unpack(release, 'backups.tar.br', directory);
    await nodes.startAll(DURE);
    await nodes.settled();
  });

  /** Runs a command that must succeed, and returns its output. */
  async function dure(...words: string[]): Promise<string> {
    const { code, stdout, stderr } = await run([...DURE, ...words]);
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  }
  const atNode = (): string[] => ['--node', `127.0.0.1:${nodes.httpPort('new')}`];

  it('restore from the incremental backup, with policies, functions and users', async () => {
    await dure('restore', location, '--policies', '--functions', '--users', ...atNode());
    const unchanged = cluster.entries.filter(({ key }) => !changes.some((change) => change.key === key));
    const entries = [...unchanged, ...changes];
    await readByRedis(nodes, 'new', entries);
    await replay(nodes, 'new', reads);
    await checkKeyListing(nodes, 'new', entries, cluster.collections!);
    await checkPolicies(nodes, 'new', cluster.policies);
  });

  it('restore from the full backup, replacing the later data', async () => {
    await dure('restore', location, '--backup', full, '--replace', '--allow-other-cluster', ...atNode());
    await readByRedis(nodes, 'new', cluster.entries);
    await replay(nodes, 'new', cluster.reads!);
  });

  it('are verified, together with a later backup in the same location', async () => {
    const { id } = JSON.parse(await dure('backup', location, '--json', ...atNode())) as { id: string };
    const { backups: verified } = JSON.parse(await dure('backup', 'verify', location, '--json')) as {
      backups: { id: string; problems: unknown[] }[];
    };
    assert.deepEqual(Object.fromEntries(verified.map((each) => [each.id, each.problems])), {
      [full]: [],
      [incremental]: [],
      [id]: [],
    });
  });
}

for (const release of releasesWith('backups'))
  describe(`the backups of ${release.version}`, () => testBackups(release));
