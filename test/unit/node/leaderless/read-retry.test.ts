/** A read restarts when a new epoch takes effect, while messages of its first attempt are still in flight. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeTopology } from '../../../../src/topology/codec.ts';
import { writeTopology } from '../../../../src/wire/topology-messages.ts';
import { STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import { MovingPartitionCluster } from '../../../support/moving-partition.ts';
import { textOf } from '../../../support/pumped-cluster.ts';

const key = 'key';
const blind = { policy: { r: 1, w: 2, strict: true, leaderless: true } } as const;

test('a write-back from before a read restarted does not count for the row that it then finds', () => {
  const cluster = new MovingPartitionCluster(3, { policy: STRICT_QUORUMS });
  /** Writes a row that reaches no other node. */
  const writeAlone = (id: string, text: string): void => {
    const others = cluster.ids.filter((other) => other !== id);
    for (const other of others) cluster.hold(id, other);
    cluster.abandon(cluster.write(id, key, text, blind));
    cluster.pump();
    for (const other of others) cluster.drop(id, other);
    for (const other of others) cluster.release(id, other);
  };
  writeAlone('n3', 'first');
  // Earn the budget for a hedge.
  for (let i = 0; i < 40; i++) cluster.mustRead('n2', 'other');
  const { node, storage, clock } = cluster.machine('n2');
  storage.automatic = false;
  const topology = encodeTopology(cluster.epochs[3]!);
  node.frame(
    'n1',
    cluster.forge('n1', 'n2', (writer) => writeTopology(writer, topology)),
  );
  cluster.endIteration('n2');
  assert.equal(storage.pending.length, 1, 'the epoch is being stored');
  for (const other of ['n1', 'n4']) cluster.hold('n2', other);
  const read = cluster.read('n2', key);
  cluster.pump();
  assert.equal(read.isDone, false, 'the write-back of `first` at n2 waits behind the epoch');
  for (const other of ['n1', 'n4']) cluster.drop('n2', other);
  cluster.release('n2', 'n4');
  // Advance the clock too, so that the timestamps cannot tie.
  cluster.machine('n4').clock.wallMs += 1;
  writeAlone('n4', 'second');
  cluster.hold('n3', 'n2');
  storage.complete();
  cluster.endIteration('n2');
  assert.equal(node.topology.epoch, 4);
  cluster.pump();
  // The local copy is not durable yet and the peer is slow, so the read hedges to a third replica.
  clock.monotonicMs += 200;
  node.tick();
  cluster.pump();
  cluster.hold('n2', 'n3');
  cluster.release('n3', 'n2');
  cluster.pump();
  storage.complete();
  assert.equal(read.isDone, false, '`second` is durable only at n4');
  cluster.releaseAll();
  storage.automatic = true;
  while (storage.pending.length > 0) storage.complete();
  cluster.pump();
  assert.equal(textOf(read.value), 'second');
  cluster.finish();
});
