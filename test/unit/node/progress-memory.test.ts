/**
 * A connection keeps the progress of its last write for WAIT. If that referred to the other requests of its batch, an
 * idle connection would retain their connections, their last batches in turn, and so on without bound.
 */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { REQUEST_DEFAULTS, type WriteProgress } from '../../../src/node/api/api.ts';
import { PumpedCluster, updatesForTests } from '../../support/pumped-cluster.ts';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

/** Increments a key for a client, which only the request's callback refers to. */
function increment(cluster: PumpedCluster, key: string, replies: unknown[]): WeakRef<object> {
  const client = { replies };
  cluster.node('n1').update(key, 'incr', [], REQUEST_DEFAULTS, (_, reply) => client.replies.push(reply));
  return new WeakRef(client);
}

for (const policy of ['PA/EC', 'PC/EC', 'PA/EL'] as const) {
  it(`the progress of an update retains no other client of its batch under ${policy}`, async () => {
    const cluster = new PumpedCluster({ policy, updates: updatesForTests });
    const key = cluster.keyOf('n1');
    cluster.update('n1', key, 'incr');
    cluster.advance(100);

    let kept: WriteProgress | undefined;
    cluster.node('n1').update(key, 'incr', [], REQUEST_DEFAULTS, (_, __, progress) => {
      kept = progress;
    });
    const replies: unknown[] = [];
    const other = increment(cluster, key, replies);
    cluster.advance(100);
    assert.deepEqual(replies, [3]);

    // A WeakRef keeps its target until the current job ends.
    await setImmediate();
    collectGarbage();
    assert.equal(other.deref(), undefined);
    assert.equal(kept!.acknowledgements, 3);
  });
}
