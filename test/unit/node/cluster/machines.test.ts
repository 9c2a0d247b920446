/** Clusters whose machines run several members, which fail together and share a clock. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { machineOf } from '../../../../src/ring/machines.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';

/** Machine `a` has most of the members. */
function begin() {
  const ids = ['a', 'a~2', 'a~3', 'a~4', 'b', 'b~2', 'c'];
  const cluster = new CommandCluster({ ids }).settled(50, 50);
  const membersOf = (machine: string) => ids.filter((id) => machineOf(id) === machine);
  return { cluster, membersOf };
}

const keys = Array.from({ length: 40 }, (_, number) => `key${number}`);

describe('a cluster with several processes on a machine', () => {
  it('runs updates, transactions and flushes while one machine is down', () => {
    const { cluster, membersOf } = begin();
    for (const key of keys) cluster.client('a~2').askAndWait(`SET ${key} 1`);
    for (const id of membersOf('a')) cluster.kill(id);
    for (const key of keys) assert.equal(cluster.client('b~2').askAndWait(`INCR ${key}`), ':2|');
    assert.equal(cluster.client('c').askAndWait(`DEL ${keys.slice(20).join(' ')}`), ':20|');
    assert.equal(cluster.client('b').askAndWait('FLUSHALL'), '+OK|');
    assert.equal(cluster.client('c').askAndWait(`EXISTS ${keys.join(' ')}`), ':0|');
    assert.equal(cluster.node('b~2').stats().updatesWithoutMajority, 0);
  });

  it('refuses a flush while members of two machines are down', () => {
    const { cluster } = begin();
    for (const id of ['a~2', 'b~2']) cluster.kill(id);
    assert.match(
      cluster.client('c').askAndWait('FLUSHALL'),
      /only 1 of 3 nodes can be reached and a flush needs 2/,
    );
  });

  it('counts the clock of a machine once', () => {
    const { cluster, membersOf } = begin();
    for (const id of membersOf('a')) cluster.machine(id).clock.wallMs += 60_000;
    cluster.advance(5000, 50);
    const skewed = cluster.ids.filter((id) => cluster.machine(id).events.includes('clock-skew-detected'));
    assert.deepEqual(skewed, membersOf('a'));
  });
});
