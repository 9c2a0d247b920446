/** A node is loading from its start until it can first serve, and reports that to Redis clients. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Loading } from '../../../../src/node/services/status/loading.ts';
import { policyFromText } from '../../../../src/policy/policy-text.ts';
import { FakeNode } from '../../../support/fake-node.ts';
import { fakeServer } from '../../../support/fake-server.ts';
import { PumpedCluster, type PumpedOptions } from '../../../support/pumped-cluster.ts';

/** All nodes were killed, and n1 has started again. `loadsWithin` returns true as soon as it has loaded. */
function coldStart(options: PumpedOptions = {}) {
  const cluster = new PumpedCluster({ partitionCount: 8, ...options });
  cluster.mustWrite('n1', 'k', 'v');
  for (const id of cluster.ids) cluster.kill(id);
  cluster.restart('n1');
  const loading = new Loading(cluster.node('n1'));
  const loadsWithin = (milliseconds: number): boolean => {
    for (let passed = 0; passed < milliseconds; passed += 50) {
      loading.check();
      if (!loading.isLoading) return true;
      cluster.advance(50, 25);
    }
    return false;
  };
  return { cluster, loadsWithin };
}

test('a node is loading until a read can succeed, and not again when it loses its quorum', () => {
  const { cluster, loadsWithin } = coldStart();
  assert.equal(loadsWithin(30_000), false);
  cluster.restart('n2');
  assert.equal(loadsWithin(2000), true);
  assert.equal(cluster.mustRead('n1', 'k'), 'v');
  cluster.kill('n2');
  assert.equal(loadsWithin(50), true);
});

test('a node stops loading as soon as all members are live', () => {
  const { cluster, loadsWithin } = coldStart();
  cluster.restart('n2');
  cluster.restart('n3');
  assert.equal(loadsWithin(300), true);
  assert.equal(cluster.mustRead('n1', 'k'), 'v');
});

test('a node is loading for at most ten seconds if a policy needs no other node', () => {
  const { loadsWithin } = coldStart({ rules: [{ prefix: 'cart:', policy: policyFromText('R=1 W=1', 3) }] });
  assert.equal(loadsWithin(9900), false);
  assert.equal(loadsWithin(200), true);
});

test('a loading node rejects PING and data commands, unless they have a policy of their own', () => {
  const node = new FakeNode(3);
  const { client, serverContext } = fakeServer(node);
  serverContext.isLoading = true;
  assert.match(client.ask('info persistence'), /\|loading:1\|/);
  for (const line of ['ping', 'get k', 'set k v', 'incr k', 'dbsize', 'eval return(1) 1 k'])
    assert.match(client.ask(line), /^-LOADING .*nothing was done/, line);
  assert.deepEqual(node.log, []);
  assert.equal(client.ask('select 0'), '+OK|');
  assert.equal(client.ask('dure.with R=1 W=1 do set k v'), '+OK|');
  serverContext.isLoading = false;
  assert.match(client.ask('info persistence'), /\|loading:0\|/);
  assert.equal(client.ask('get k'), '$1|v|');
});
