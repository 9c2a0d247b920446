/** A stalled quorum read asks again the replicas that were down or have refused. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

describe('a stalled quorum read', () => {
  it('reports a replica that keeps refusing as one that is not ready', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    cluster.mustWrite('n1', 'k', 'old');
    cluster.advance(100);
    // n2 answers a read of k only once the new row is durable, and n3 cannot rebuild without n2.
    cluster.machine('n2').storage.automatic = false;
    cluster.kill('n3');
    cluster.pump();
    cluster.write('n1', 'k', 'new');
    cluster.pump();
    cluster.machine('n3').storage.entries.clear();
    cluster.restart('n3', 'lost');
    const read = cluster.read('n1', 'k');
    cluster.advance(1600, 20);
    cluster.kill('n2');
    cluster.pump();
    assert.match(read.error!.message, /only 1 of 3 replicas .* 1 more is reachable but not ready/);
  });
});
