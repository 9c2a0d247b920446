/**
 * Five nodes of 0.4.0 that were killed under load, opened by the present code. Some acknowledged writes are only in
 * their replicated logs: updates of strings and collections, and transactions across groups, whose loans are outstanding
 * and whose rows are undelivered.
 *
 * The second suite validates the fixtures of that release: it reads their logs with the release's own modules.
 */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { testKilledCluster } from './killed-cluster.ts';
import { type LogContents, logContentsOf } from './log-contents.ts';
import { type Probe, readManifest } from './manifest.ts';
import { FOURTH_RELEASE, installReleased, unpack } from './package.ts';
import { temporaryNodes } from './stored.ts';

const { logs, multiSite } = readManifest(FOURTH_RELEASE);

describe('the data of five nodes of 0.4.0, killed under load', () => {
  testKilledCluster(FOURTH_RELEASE, 'logs.tar.br', logs!);
});

describe('the stored logs of 0.4.0', () => {
  const { directory } = temporaryNodes(logs!);
  const installed = installReleased(FOURTH_RELEASE, join(directory, 'program'));

  async function contentsOf(archive: string, names: readonly string[]): Promise<LogContents[]> {
    unpack(FOURTH_RELEASE, archive, directory);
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
});
