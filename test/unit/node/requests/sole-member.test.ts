/** A sole member runs updates without consensus. Updates must stay exact while a cluster shrinks to one member or grows from it. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { Prng } from '../../../../src/base/prng.ts';
import type { Topology } from '../../../../src/topology/topology.ts';
import { pumpedMember } from '../../../support/pumped-cluster.ts';
import { awaitReply, CommandCluster, PumpedClient } from '../../../support/pumped-commands.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';
import type { Call } from '../../../support/watched-calls.ts';

/** Sends increments to n1, whose disk completes writes at random, until shortly after its topology `isReached`. */
function assertExactUntil(
  cluster: TopologyCluster,
  seed: number,
  isReached: (topology: Topology) => boolean,
) {
  const prng = new Prng(seed);
  const { storage } = cluster.machine('n1');
  const keys = ['a', 'b', 'c', 'd'];
  const calls: { key: string; call: Call<never> }[] = [];
  storage.automatic = false;
  for (let step = 0, left = 30; left > 0; step++) {
    assert.ok(step < 3000, 'the topology changes');
    if (isReached(cluster.node('n1').topology)) left--;
    // Requests with different quorums cannot share a batch, so several batches queue for a slot.
    const policy = { ...cluster.node('n1').policyOf(''), r: prng.chance(0.3) ? 3 : 2 };
    for (const key of keys)
      if (prng.chance(0.5)) calls.push({ key, call: cluster.update('n1', key, 'incr', [], { policy }) });
    if (storage.pending.length > 0 && prng.chance(0.5)) storage.complete();
    cluster.advance(5);
  }
  storage.automatic = true;
  if (storage.pending.length > 0) storage.complete();
  cluster.advance(500);
  for (const key of keys) {
    const replies = calls.filter((one) => one.key === key).map(({ call }) => call.reply as number);
    const expected = replies.map((_, i) => i + 1);
    assert.deepEqual(
      replies.toSorted((a, b) => a - b),
      expected,
      `seed ${seed}`,
    );
    assert.equal(cluster.mustRead('n1', key), String(replies.length), `seed ${seed}`);
  }
}

for (const strict of [false, true]) {
  describe(`increments under a ${strict ? 'strict' : 'sloppy'} quorum`, () => {
    const options = { nodes: 2, partitionCount: 16, policy: { r: 2, w: 2, strict } };

    it('are exact while the second member leaves', () => {
      for (let seed = 1; seed <= 10; seed++) {
        const cluster = new TopologyCluster(options);
        cluster.ask('n1', { kind: 'leave', id: 'n2' });
        assertExactUntil(cluster, seed, ({ members }) => members.length === 1);
      }
    });

    it('are exact while a second member is enrolled', () => {
      for (let seed = 1; seed <= 10; seed++) {
        const cluster = new TopologyCluster(options);
        cluster.mustBegin('n1', { kind: 'leave', id: 'n2' });
        cluster.untilSteady();
        cluster.remove('n2');
        cluster.advance(1000, 20);
        cluster.machine('n1').storage.automatic = false;
        cluster.ask('n1', { kind: 'join', member: pumpedMember('n3') });
        assertExactUntil(cluster, seed, ({ members }) => members.length === 2);
      }
    });
  });
}

describe('a read-only transaction at a sole member', () => {
  it('does not return an unstored update after an earlier write batch has failed', () => {
    const cluster = new CommandCluster({ nodes: 1 });
    const client = () => new PumpedClient(cluster, 'n1');
    assert.equal(client().askAndWait('INCR {t}a'), ':1|');
    const { storage } = cluster.machine('n1');
    storage.automatic = false;
    for (const key of ['{t}b', '{t}a']) {
      client().send(`INCR ${key}`);
      cluster.pump();
    }
    storage.complete(new CodedError('storage-full', 'unknown', 'no space left'));
    cluster.pump();
    const reader = client();
    const read = reader.send('MULTI', 'GET {t}a', 'GET {t}b', 'EXEC');
    cluster.pump();
    assert.equal(read.pending, true, 'the read waits for the outcome of the update');
    storage.automatic = true;
    storage.complete();
    assert.equal(awaitReply(cluster, read), '*2|$1|2|$1|1|');
  });
});

describe('a read at a sole member', () => {
  it('is answered while a full disk blocks a flush', () => {
    const cluster = new CommandCluster({ nodes: 1 });
    const client = () => new PumpedClient(cluster, 'n1');
    assert.equal(client().askAndWait('INCR a'), ':1|');
    cluster.machine('n1').storage.writeError = new CodedError('storage-full', 'unknown', 'no space left');
    client().send('FLUSHDB');
    cluster.pump();
    assert.equal(client().askAndWait('GET a'), '$1|1|');
  });
});
