/** Commands that involve all members, or no leader, while one member is slow. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { GRAY_FAULTS, GrayCluster, type GrayFault } from '../../../support/gray-cluster.ts';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { awaitReply, PumpedClient } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const keys = ['a', 'b', 'c', 'd', 'e', 'f'];

/** Makes n1 slow. It has a subscriber, and misses the writes of `keys` at n2. */
function begin(fault: GrayFault, options: PumpedOptions = {}) {
  const cluster = new GrayCluster({ nodes: 5, partitionCount: 16, updates: OPERATIONS, ...options }).settled(
    500,
    50,
  );
  new PumpedClient(cluster, 'n1').ask('SUBSCRIBE news');
  cluster.impair('n1', fault);
  const askWithin = (msMax: number, command: string): string =>
    awaitReply(cluster, new PumpedClient(cluster, 'n2').send(command), msMax);
  for (const key of keys) assert.equal(askWithin(2000, `SET ${key} 1`), '+OK|');
  return { cluster, askWithin };
}

for (const fault of GRAY_FAULTS) {
  describe(`one member has ${fault}`, () => {
    it('a count that has asked it turns to another replica', () => {
      assert.equal(begin(fault).askWithin(2000, 'DBSIZE'), ':6|');
    });

    it('a scan that has asked it turns to another replica', () => {
      assert.match(begin(fault).askWithin(2000, 'KEYS *'), /^\*6\|/);
    });

    it('commands do not wait for it, or for a second if its clients should see their effect', () => {
      const { cluster, askWithin } = begin(fault);
      cluster.advance(2500, 50);
      assert.equal(askWithin(100, 'DBSIZE'), ':6|');
      assert.match(askWithin(100, 'KEYS *'), /^\*6\|/);
      assert.equal(askWithin(100, 'PUBLISH news x'), ':1|');
      assert.equal(askWithin(1100, `SCRIPT EXISTS ${'0'.repeat(40)}`), '*1|:0|');
      assert.match(askWithin(100, 'SCRIPT LOAD return(1)'), /^\$40\|/);
      assert.match(askWithin(100, 'OBJECT IDLETIME a'), /^:/);
      assert.equal(askWithin(100, 'CLIENT TRACKING on'), '+OK|');
      for (const command of ['SUBSCRIBE x', 'DURE.POLICY SET p: PC/EC', 'FLUSHALL'])
        assert.doesNotMatch(askWithin(1100, command), /^-/);
    });

    for (const policy of ['PA/EC', SLOPPY_QUORUMS] as const) {
      it(`a push wakes a blocked client ${policy === 'PA/EC' ? 'with' : 'without'} a leader`, () => {
        const { cluster, askWithin } = begin(fault, { nodes: 3, policy });
        cluster.advance(3000, 50);
        for (const key of cluster.ids.map((id) => cluster.keyOf(id))) {
          const popped = new PumpedClient(cluster, 'n3').send(`BLPOP ${key} 0`);
          cluster.advance(100);
          assert.equal(askWithin(100, `RPUSH ${key} v`), ':1|');
          advanceUntil(cluster, () => !popped.pending, 100);
        }
      });
    }

    it('another replica coordinates its leaderless updates', () => {
      const { cluster, askWithin } = begin(fault, { nodes: 3, policy: SLOPPY_QUORUMS });
      cluster.advance(3000, 50);
      const key = cluster.keyOf('n1');
      assert.equal(askWithin(100, `DEL ${key}`), ':0|');
      for (const field of [1, 2]) assert.equal(askWithin(100, `HSET ${key} ${field} v`), ':1|');
    });
  });
}

it('a write at a slow member survives a flush that has answered, although the clocks took a second to collect', () => {
  const cluster = new GrayCluster({ policy: 'PA/EL', partitionCount: 8 });
  cluster.machine('n1').clock.wallMs -= 200;
  cluster.advance(1000, 50);
  cluster.impair('n1', 'slow links', 550);
  cluster.advance(5000, 10);
  assert.equal(new PumpedClient(cluster, 'n2').askAndWait('FLUSHALL'), '+OK|');
  const client = new PumpedClient(cluster, 'n1');
  assert.equal(client.askAndWait('SET a 1'), '+OK|');
  cluster.recover('n1');
  assert.equal(client.askAndWait('GET a'), '$1|1|');
});
