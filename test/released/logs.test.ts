/**
 * Five nodes of a release that were killed under load, opened by the present code. Some acknowledged writes are only in
 * their replicated logs: updates of strings and collections, and transactions across groups, whose loans are outstanding
 * and whose rows are undelivered.
 *
 * The second suite of each release validates its fixtures: it reads them with the release's own modules.
 */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { readIdentity } from '../../src/main/process/identity-file.ts';
import { testKilledCluster } from './killed-cluster.ts';
import { format4CountsOf, type LogContents, logContentsOf } from './log-contents.ts';
import { type Probe, readManifest, releasesWith } from './manifest.ts';
import { FOURTH_RELEASE, installReleased, type Release, unpack } from './package.ts';
import { temporaryNodes } from './stored.ts';

function testStoredLogs(release: Release): void {
  const { cluster, logs, multiSite } = readManifest(release);
  const { directory } = temporaryNodes(logs!);
  const installed = installReleased(release, join(directory, 'program'));

  async function contentsOf(archive: string, names: readonly string[]): Promise<LogContents[]> {
    unpack(release, archive, directory);
    return Promise.all(names.map((name) => logContentsOf(installed, join(directory, name))));
  }

  function assertUnapplied(nodes: readonly LogContents[], probes: readonly Probe[]): void {
    for (const { words } of probes) {
      // A row key is a slot of two bytes, the key, and a terminator.
      const holders = nodes.filter(({ unapplied }) =>
        unapplied.some((rowKey) => rowKey.startsWith(`${words[1]}\0\0`, 2)),
      );
      assert.ok(holders.length >= 2, `${holders.length} nodes have an unapplied entry for ${words[1]}`);
    }
  }

  it('have unapplied entries, loans, undelivered rows and receipts', async () => {
    const nodes = await contentsOf('logs.tar.br', logs!.nodes);
    assertUnapplied(nodes, logs!.journaled);
    assert.deepEqual(
      new Set(nodes.flatMap(({ state }) => state)),
      new Set(['deliveries', 'loans', 'receipts']),
    );
  });

  it('have unapplied entries in both sites', async () => {
    assertUnapplied(await contentsOf('sites.tar.br', multiSite!.nodes), multiSite!.journaled);
  });

  if (release === FOURTH_RELEASE) return;
  it('have WAL references and chunked strings', async () => {
    const folder = join(directory, 'cluster');
    unpack(release, 'cluster.tar.br', folder);
    // The third node was stopped before the last writes.
    for (const name of cluster.nodes.slice(0, 2)) {
      const dataDir = join(folder, name);
      assert.ok(readIdentity({ dataDir })!.format >= 4);
      const counts = await format4CountsOf(installed, dataDir);
      assert.ok(counts.references > 0 && counts.chunkedRows > 0, `${name}: ${JSON.stringify(counts)}`);
    }
  });
}

for (const release of releasesWith('logs')) {
  describe(`the data of five nodes of ${release.version}, killed under load`, () =>
    testKilledCluster(release, 'logs.tar.br', readManifest(release).logs!));
  describe(`the stored logs of ${release.version}`, () => testStoredLogs(release));
}
