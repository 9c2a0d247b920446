/**
 * Four nodes of 0.3.0 that were killed under load, opened by the present code. Some acknowledged writes are only in
 * their consensus journals: updates of strings and collections, and transactions across slots, whose loans are
 * outstanding.
 *
 * The second suite validates the fixture: without the journals, the release itself lacks every one of those writes.
 */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { before, describe, it } from 'node:test';
import { deleteRecords } from './journal-entries.ts';
import { testKilledCluster } from './killed-cluster.ts';
import { readManifest } from './manifest.ts';
import { installReleased, THIRD_RELEASE, unpack } from './package.ts';
import { replay, temporaryNodes } from './stored.ts';

const stored = readManifest(THIRD_RELEASE).journal!;
const { journaled } = stored;

describe('the data of four nodes of 0.3.0, killed under load', () => {
  testKilledCluster(THIRD_RELEASE, 'journal.tar.br', stored);
});

describe('the same data without its consensus records', () => {
  const { directory, nodes } = temporaryNodes(stored);
  let deleted: string[] = [];
  before(async () => {
    const installed = installReleased(THIRD_RELEASE, join(directory, 'program'));
    unpack(THIRD_RELEASE, 'journal.tar.br', directory);
    deleted = await deleteRecords(installed, nodes);
    await nodes.startAll(installed.command);
    await nodes.settled();
  });

  it('had loans, and every kind of record, before they were deleted', () => {
    assert.deepEqual(deleted, ['checkpoint page', 'journal entry', 'loan', 'piece', 'slot entry']);
  });

  it('lacks all journaled writes', async () => {
    const lost = journaled.map(({ words, before }) => {
      // One key of this transaction was delivered to its own replicas, so the transaction is now torn.
      const isTorn = words.some((word) => word.includes('delivered'));
      return { words, reply: isTorn ? '["100", "30"]' : before };
    });
    await replay(nodes, 'n1', lost);
  });
});
