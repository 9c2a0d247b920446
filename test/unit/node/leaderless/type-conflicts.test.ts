/**
 * When a replica reports a string and a collection under one key as a type conflict. `merge-rules.test.ts` has more
 * cases with network partitions.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import { fakeServer } from '../../../support/fake-server.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';

/** Longer than a write in flight can take. */
const lateMs = NODE_LIMITS_DEFAULT.requestTimeoutMs + 2000;

function begin(policy: PumpedOptions['policy'] = 'PA/EL') {
  const cluster = new CommandCluster({ policy });
  const key = cluster.keyOf('n1');
  const write = (id: string, ...commands: string[]): void => {
    const { client } = fakeServer(cluster.node(id));
    for (const command of commands) {
      const answer = client.send(command.split(' ').map((arg) => (arg === 'k' ? key : arg)));
      cluster.advance(100);
      assert.equal(answer.pending, false, command);
    }
  };
  const conflicts = () => cluster.ids.map((id) => cluster.node(id).stats().typeConflicts);
  return { cluster, write, conflicts };
}

describe('a type conflict', () => {
  it('is not reported for a key that changes its type sequentially', () => {
    const { cluster, write, conflicts } = begin();
    write('n1', 'SADD k a', 'SET k 1', 'DEL k', 'HSET k a 1', 'PEXPIRE k 50', 'RPUSH k a', 'SET k 2');
    cluster.advance(5000, 100);
    assert.deepEqual(conflicts(), [0, 0, 0]);
  });

  it('is not reported for a collection that was deleted and recreated while a replica was isolated', () => {
    const { cluster, write, conflicts } = begin();
    write('n1', 'SADD k a');
    cluster.isolate('n3');
    write('n1', 'DEL k', 'HSET k a 1');
    cluster.advance(lateMs, 100);
    cluster.healAll();
    cluster.advance(5000, 100);
    assert.deepEqual(cluster.stored('n3', cluster.keyOf('n1')), cluster.stored('n1', cluster.keyOf('n1')));
    assert.deepEqual(conflicts(), [0, 0, 0]);
  });

  it('is not reported for a string that overtakes the collection that it replaces', () => {
    const { cluster, write, conflicts } = begin('PA/EC');
    write('n1', 'SADD k a');
    cluster.hold('n1', 'n3');
    write('n1', 'SADD k b');
    write('n2', 'SET k 1');
    cluster.releaseAll();
    cluster.advance(5000, 100);
    assert.deepEqual(conflicts(), [0, 0, 0]);
  });

  it('is not reported for a string that becomes a sibling of a collection', () => {
    const { cluster, write, conflicts } = begin({ r: 2, w: 2, strict: false, conflicts: 'siblings' });
    write('n1', 'SADD k a', 'SET k 1');
    cluster.advance(5000, 100);
    assert.deepEqual(conflicts(), [0, 0, 0]);
  });

  it('is not reported under a linearizable policy, although a replica was down', () => {
    const { cluster, write, conflicts } = begin('PC/EC');
    write('n1', 'SADD k a');
    cluster.kill('n3');
    write('n1', 'SET k 1');
    cluster.advance(lateMs, 100);
    cluster.restart('n3');
    cluster.advance(5000, 100);
    assert.deepEqual(cluster.stored('n3', cluster.keyOf('n1')), cluster.stored('n1', cluster.keyOf('n1')));
    assert.deepEqual(conflicts(), [0, 0, 0]);
  });

  it('is falsely reported by a replica that missed the delete between a collection and a string', () => {
    const { cluster, write, conflicts } = begin();
    write('n1', 'SADD k a');
    cluster.isolate('n3');
    write('n1', 'DEL k', 'SET k 1');
    cluster.advance(lateMs, 100);
    cluster.healAll();
    cluster.advance(5000, 100);
    assert.deepEqual(cluster.stored('n3', cluster.keyOf('n1')), cluster.stored('n1', cluster.keyOf('n1')));
    assert.deepEqual(conflicts(), [0, 0, 1]);
  });

  it('is reported when a collection loses to a string that arrives late', () => {
    const { cluster, write, conflicts } = begin();
    cluster.isolate('n1');
    cluster.advance(500, 100);
    write('n2', 'SADD k x');
    write('n1', 'SET k 1');
    cluster.advance(lateMs, 100);
    cluster.healAll();
    cluster.advance(5000, 100);
    assert.ok(
      conflicts()
        .slice(1)
        .every((count) => count > 0),
      `${conflicts()}`,
    );
  });
});
