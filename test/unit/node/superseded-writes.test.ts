/**
 * A linearizable read that is in flight while a follower replaces a committed record that it never applied.
 * The coordinator read its own row before the write reached it, so the follower's answer decides the result.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../src/coordinator/policy.ts';
import type { Row } from '../../../src/rows/row.ts';
import { nodesWith } from '../../support/bug-in-nodes.ts';
import { PumpedCluster, textOf } from '../../support/pumped-cluster.ts';
import type { Call } from '../../support/watched-calls.ts';

const linearizable: Policy = { r: 2, w: 2, strict: true };
const [leader, follower, reader] = ['n1', 'n2', 'n3'] as const;

/** Breaks a connection, losing its frames, and lets it reconnect. */
function reconnect(cluster: PumpedCluster, from: string, to: string): void {
  cluster.cut(from, to);
  cluster.heal(from, to);
  cluster.release(from, to);
  cluster.pump();
}

/**
 * Returns a read that started after a write was acknowledged. Its READ to the follower is still in the network,
 * and the follower has neither the write nor its record.
 */
async function supersedeDuringRead(mutant?: string) {
  const cluster = new PumpedCluster({ policy: linearizable, ...(await nodesWith(mutant)) });
  const key = cluster.keyOf(leader, follower, reader);
  cluster.mustWrite(leader, key, 'old');
  cluster.advance(500, 50);

  // The leader and the follower commit the write. COMMIT does not reach the follower.
  cluster.hold(leader, reader);
  const write = cluster.write(leader, key, 'new');
  cluster.endIteration(leader);
  cluster.deliver(leader, follower);
  cluster.hold(leader, follower);
  cluster.pump();
  assert.ok(write.isDone && write.error === undefined);

  // The read finds the old row locally. Its READ to the leader is lost, so it asks the follower.
  cluster.hold(reader, leader);
  cluster.hold(reader, follower);
  const read = cluster.read(reader, key);
  cluster.pump();
  reconnect(cluster, reader, leader);

  // The leader and the reader apply and truncate the record.
  cluster.release(leader, reader);
  cluster.pump();

  // The leader prepares again without the follower's promise, so its next record does not carry the write.
  reconnect(cluster, leader, follower);
  cluster.hold(follower, leader);
  cluster.write(leader, `{${key}}-neighbour`, 'x');
  cluster.pump();
  assert.ok(!read.isDone);
  return { cluster, key, read };
}

const textRead = (read: Call<never>) => read.error ?? textOf(read.value as Row | undefined);

describe('a committed record that a follower replaces without applying it', () => {
  for (const mutant of [undefined, 'superseded-write-forgotten']) {
    it(`${mutant === undefined ? 'is seen' : `is missed with mutant ${mutant}`} by a read in flight`, async () => {
      const { cluster, read } = await supersedeDuringRead(mutant);
      cluster.release(reader, follower);
      cluster.pump();
      cluster.releaseAll();
      cluster.pump();
      assert.equal(textRead(read), mutant === undefined ? 'new' : 'old');
    });
  }

  for (const mutant of [undefined, 'read-outlives-restart']) {
    it(`${mutant === undefined ? 'is seen' : `is missed with mutant ${mutant}`} after the follower restarts`, async () => {
      const policy = { r: 3, w: 3, strict: true };
      const cluster = new PumpedCluster({ policy, nodes: 5, replicas: 5, ...(await nodesWith(mutant)) });
      // n1 leads, n3 is the follower that restarts, and n5 reads.
      const key = cluster.keyOf('n1', 'n2', 'n3');
      cluster.mustWrite('n1', key, 'old');
      cluster.advance(500, 50);

      // n1, n3 and n4 commit the write. COMMIT does not reach n3.
      for (const id of ['n2', 'n3', 'n5']) cluster.hold('n1', id);
      const write = cluster.write('n1', key, 'new');
      cluster.pump();
      cluster.deliver('n1', 'n3');
      cluster.pump();
      assert.ok(write.isDone && write.error === undefined);

      // n5 and n2 have the old row, and the read waits for n1.
      cluster.hold('n5', 'n1');
      const read = cluster.read('n5', key);
      cluster.pump();
      for (const id of ['n2', 'n5']) cluster.release('n1', id);
      cluster.pump();

      reconnect(cluster, 'n1', 'n3');
      cluster.hold('n3', 'n1');
      cluster.write('n1', `{${key}}-neighbour`, 'x');
      cluster.pump();
      cluster.kill('n3');
      cluster.release('n3', 'n1');
      cluster.restart('n3');

      // If the read still waits for n1, it now asks n3.
      reconnect(cluster, 'n5', 'n1');
      assert.equal(textRead(read), mutant === undefined ? 'new' : 'old');
    });
  }

  it('is fetched by the follower, which then serves the key without the leader', async () => {
    const { cluster, key } = await supersedeDuringRead();
    cluster.kill(leader);
    cluster.releaseAll();
    cluster.advance(200, 10);
    const from = cluster.trace.length;
    assert.equal(cluster.mustRead(reader, key), 'new');
    assert.deepEqual(cluster.trace.slice(from), [
      `${reader}>${follower} read`,
      `${follower}>${reader} readEqual`,
    ]);
  });
});
