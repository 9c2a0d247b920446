/** Reads that use a sole replica's rows without its log. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { pumpedMember } from '../../../support/pumped-cluster.ts';
import { PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { OPERATIONS } from '../../../support/scripts.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

describe('a sole replica that copies its rows to a new member', () => {
  // A read that waited for that member would begin again in the next epoch, and see newer rows than the reads behind it.
  for (const policy of ['PC/EC', 'PA/EC'] as const)
    it(`answers pipelined reads without waiting for that member, under ${policy}`, () => {
      const cluster = new TopologyCluster({ nodes: 1, replicas: 3, policy, updates: OPERATIONS });
      const client = new PumpedClient(cluster, 'n1');
      assert.equal(client.askAndWait('MSET a old b old'), '+OK|');
      cluster.add('n2', cluster.mustBegin('n1', { kind: 'join', member: pumpedMember('n2') }));
      cluster.until(() => cluster.node('n1').topology.phase === 'copy', 'the copy begins');
      cluster.hold('n1', 'n2');
      cluster.hold('n2', 'n1');
      const answers = [client.send('GET a'), client.send('MGET a b')];
      cluster.advance(20);
      assert.equal(cluster.node('n1').topology.phase, 'copy');
      assert.deepEqual(answers.map(shown), ['$3|old|', '*2|$3|old|$3|old|']);
    });
});
