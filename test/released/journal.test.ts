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
import { DURE } from '../support/process.ts';
import { deleteRecords } from './journal-entries.ts';
import { readManifest } from './manifest.ts';
import { installReleased, THIRD_RELEASE, unpack } from './package.ts';
import { nodesOnArchive, readUnapplied, replay, temporaryNodes } from './stored.ts';

const stored = readManifest(THIRD_RELEASE).journal!;
const { nodes: names, journaled, tallies, updates } = stored;

describe('the data of four nodes of 0.3.0, killed under load', () => {
  const nodes = nodesOnArchive(THIRD_RELEASE, 'journal.tar.br', stored);

  it('has the writes that only the journals hold, from the first reply on', async () => {
    await nodes.connected();
    // Each node is the first to be asked for a part of them.
    for (const [i, probe] of journaled.entries()) await readUnapplied(nodes, names[i % 4]!, [probe]);
    await nodes.settled();
    for (const name of names) await replay(nodes, name, journaled);
  });

  it('has every acknowledged request of the load once, and each transaction entirely or not at all', async () => {
    for (const [i, { request, acknowledged }] of tallies.entries()) {
      const terminal = nodes.terminals.get(names[i % 4]!)!;
      const { reply, text } = (await Promise.all(request.map((words) => terminal.ask(...words)))).at(-1)!;
      const counts = [...new Set([reply].flat())];
      // This request counts too, and so may one that was in flight at the kill.
      const isExact = counts.length === 1 && [1, 2].some((more) => counts[0] === acknowledged + more);
      assert.ok(isExact, `${request.join('; ')}: ${text} after ${acknowledged} acknowledgements`);
    }
  });

  it('gives the same replies to updates as the release, also in the slots that were lent', () =>
    replay(nodes, 'n2', updates));

  it('does not reapply the journals after another kill', async () => {
    const reads = updates.filter(({ words }) => journaled.some((probe) => `${probe.words}` === `${words}`));
    assert.equal(reads.length, journaled.length);
    await Promise.all(names.map((name) => nodes.stop(name, 'SIGKILL')));
    for (const name of names) nodes.spawn(name, DURE);
    for (const name of names) await nodes.ready(name);
    await nodes.settled();
    await replay(nodes, 'n3', reads);
  });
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
