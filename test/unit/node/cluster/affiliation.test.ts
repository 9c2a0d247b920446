/** Which cluster an empty node chooses, if its configuration lists n1 and n2. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Affiliation } from '../../../../src/node/cluster/state/affiliation.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

/** @param clusters the cluster with which each peer introduces itself */
function choiceAfter(clusters: Record<string, string>): string | undefined {
  const cluster = new PumpedCluster().settled(100, 50);
  const { context } = cluster.node('n3').groups.environment;
  const host = { disconnect() {}, affiliated() {} };
  const affiliation = new Affiliation(context, { get: () => undefined }, {} as never, undefined, host);
  affiliation.start();
  for (const [peer, clusterId] of Object.entries(clusters))
    affiliation.admit(peer, { kind: 'member', clusterId });
  cluster.advance(5000, 50);
  affiliation.tick(context.now());
  cluster.advance(100, 50);
  return affiliation.clusterId;
}

describe('an empty node', () => {
  test('joins the only cluster that it meets', () => {
    assert.equal(choiceAfter({ n1: 'own' }), 'own');
    assert.equal(choiceAfter({ n1: 'own', n4: 'own' }), 'own');
  });

  test('waits while a member that it does not list contradicts the one that it reaches', () => {
    assert.equal(choiceAfter({ n1: 'foreign', n4: 'own' }), undefined);
    assert.equal(choiceAfter({ n1: 'own', n2: 'own', n4: 'discarded' }), 'own');
  });

  test('joins no cluster on the word of nodes that it does not list', () => {
    assert.equal(choiceAfter({ n4: 'discarded', n5: 'discarded' }), undefined);
    assert.equal(choiceAfter({ n1: 'own', n4: 'discarded', n5: 'discarded' }), undefined);
  });
});
