/** The tests of a cluster that was killed under load, with acknowledged writes that are in no replica's rows. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { DURE } from '../support/process.ts';
import type { KilledCluster } from './manifest.ts';
import type { Release } from './package.ts';
import { nodesOnArchive, readUnapplied, replay } from './stored.ts';

/** Adds the tests to the enclosing suite. */
export function testKilledCluster(release: Release, archive: string, stored: KilledCluster): void {
  const { nodes: names, journaled, tallies, updates } = stored;
  const nodes = nodesOnArchive(release, archive, stored);

  it('has the writes that were not applied, from the first reply on', async () => {
    await nodes.connected();
    // Each node is the first to be asked for a part of them.
    for (const [i, probe] of journaled.entries())
      await readUnapplied(nodes, names[i % names.length]!, [probe]);
    await nodes.settled();
    for (const name of names) await replay(nodes, name, journaled);
  });

  it('has every acknowledged request of the load once, and each transaction entirely or not at all', async () => {
    for (const [i, { request, acknowledged }] of tallies.entries()) {
      const terminal = nodes.terminals.get(names[i % names.length]!)!;
      const { reply, text } = (await Promise.all(request.map((words) => terminal.ask(...words)))).at(-1)!;
      const counts = [...new Set([reply].flat())];
      // This request counts too, and so may one that was in flight at the kill.
      const isExact = counts.length === 1 && [1, 2].some((more) => counts[0] === acknowledged + more);
      assert.ok(isExact, `${request.join('; ')}: ${text} after ${acknowledged} acknowledgements`);
    }
  });

  it('gives the same replies to updates as the release, also on the keys that were lent', () =>
    replay(nodes, 'n2', updates));

  it('does not apply those writes again after another kill', async () => {
    const reads = updates.filter(({ words }) => journaled.some((probe) => `${probe.words}` === `${words}`));
    assert.equal(reads.length, journaled.length);
    await Promise.all(names.map((name) => nodes.stop(name, 'SIGKILL')));
    for (const name of names) nodes.spawn(name, DURE);
    for (const name of names) await nodes.ready(name);
    await nodes.settled();
    await replay(nodes, 'n3', reads);
  });
}
