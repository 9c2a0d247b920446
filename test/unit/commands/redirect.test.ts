/** Which clients a node that has stopped serving redirects, and where to. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import { place } from '../../../src/ring/placement.ts';
import { slotOf } from '../../../src/ring/slots.ts';
import { Topology } from '../../../src/topology/topology.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer } from '../../support/fake-server.ts';
import { pumpedMember } from '../../support/pumped-cluster.ts';
import { PumpedClient } from '../../support/pumped-commands.ts';
import { MultiSiteCluster } from '../../support/pumped-sites.ts';
import { OPERATIONS } from '../../support/scripts.ts';
import { TopologyCluster } from '../../support/topology-cluster.ts';

const refusal = new CodedError('unavailable', 'fail', 'this node is draining; nothing was done');

/** The fake node n1, refusing the next `times` requests, and a client that follows redirections. */
function refusing(times: number, node: FakeNode = new FakeNode(3)) {
  for (let i = 0; i < times; i++) node.failures.push(refusal);
  const server = fakeServer(node);
  server.client.ask('asking');
  return { node, ...server };
}

/** Returns the redirect target for key `k`: its first live replica other than n1, or else the first other than n1. */
function redirectTargetOf(node: FakeNode): string {
  const others = node.table.preferenceList(slotOf('k')).filter((id) => id !== 'n1');
  const id = others.find((each) => !node.dead.has(each)) ?? others[0]!;
  return `${slotOf('k')} 127.0.0.1:${6370 + Number(id.slice(1))}|`;
}

/** Gives the node the topology that it has after leaving: the same cluster without n1. */
function removeSelf(node: FakeNode): void {
  const members = node.topology.members.filter(({ id }) => id !== 'n1');
  const table = place(undefined, members, { partitionCount: 1024, replicaCount: 2 });
  node.topology = new Topology({ ...Topology.bootstrap(members, table), epoch: 4 });
}

describe('a draining node', () => {
  test('redirects commands with keys to another replica with ASK', () => {
    const { node, serverContext, client } = refusing(3);
    serverContext.isDraining = true;
    for (const line of ['get k', 'set k v', 'incr k']) {
      assert.equal(client.ask(line), `-ASK ${redirectTargetOf(node)}`);
    }
    assert.equal(node.log.length, 3);
  });

  test('redirects to a live replica, or to the first one if none is live', () => {
    for (const dead of [[], ['n2'], ['n3'], ['n2', 'n3']]) {
      const { node, serverContext, client } = refusing(1);
      serverContext.isDraining = true;
      for (const id of dead) node.dead.add(id);
      assert.equal(client.ask('get k'), `-ASK ${redirectTargetOf(node)}`);
    }
  });

  test('replies LOADING if there is no target: without keys, across slots, or as the only node', () => {
    const { serverContext, client } = refusing(2);
    serverContext.isDraining = true;
    assert.match(client.ask('dbsize'), /^-LOADING /);
    assert.match(client.ask('mget a b'), /^-LOADING /);
    const single = refusing(1, new FakeNode(1));
    single.serverContext.isDraining = true;
    assert.match(single.client.ask('get k'), /^-LOADING /);
  });

  test('reports the unknown outcome of a write in flight', () => {
    const { node, serverContext, client } = refusing(0);
    serverContext.isDraining = true;
    node.failures.push(new CodedError('unavailable', 'unknown', 'the node stops'));
    assert.match(client.ask('set k v'), /^-UNKNOWN /);
  });

  test('omits itself from the slot map, but not from CLUSTER NODES', () => {
    const { serverContext, client } = refusing(0);
    const replicas = (): readonly string[] =>
      (client.send(['cluster', 'slots']).reply as unknown as readonly (readonly unknown[])[]).flatMap(
        (range) => range.slice(2).map((node) => String((node as readonly unknown[])[2])),
      );
    const before = new Set(replicas()).size;
    serverContext.isDraining = true;
    assert.equal(new Set(replicas()).size, before - 1);
    assert.match(client.ask('cluster nodes'), /127\.0\.0\.1:6371/);
  });
});

test('a node that has left redirects with MOVED', () => {
  // Refuse the GET, the MGET as a transaction, and the MGET key by key.
  const { node, client } = refusing(3);
  removeSelf(node);
  assert.equal(client.ask('get k'), `-MOVED ${redirectTargetOf(node)}`);
  assert.match(client.ask('mget {k}a {k}b'), /^-MOVED /);
});

test('a node that will soon serve again does not redirect', () => {
  const { client } = refusing(1);
  assert.match(client.ask('get k'), /^-LOADING this node is draining; nothing was done; use another node\|$/);
});

describe('the evidence that a client follows redirections', () => {
  const keys = Array.from({ length: 600 }, (_, i) => `key:${i}`);
  const keysOf = (node: FakeNode, id: string) =>
    keys.filter((key) => node.table.preferenceList(slotOf(key))[0] === id);

  test('is missing for a plain client, which gets no ASK or MOVED, also in a transaction', () => {
    const node = new FakeNode(3);
    const { client, serverContext } = fakeServer(node);
    for (const line of ['cluster nodes', 'cluster info', 'readonly', ...keys.map((key) => `get ${key}`)])
      client.ask(line);
    serverContext.isDraining = true;
    node.failures.push(refusal);
    assert.match(client.ask('get k'), /^-LOADING /);
    removeSelf(node);
    assert.equal(client.ask('multi'), '+OK|');
    assert.equal(client.ask('incr k'), '+QUEUED|');
  });

  test('is a request for the slot map, ASKING, or the name of the TypeScript client', () => {
    for (const line of ['cluster slots', 'cluster shards', 'asking', 'hello 3 setname dure-client']) {
      const { client } = fakeServer(new FakeNode(3));
      client.ask(line);
      assert.equal(client.session.followsRedirections, true, line);
    }
  });

  test('is a run of slots that all have this node as their primary', () => {
    const node = new FakeNode(3);
    const { client } = fakeServer(node);
    const follows = keysOf(node, 'n1').map((key) => {
      client.ask(`get ${key}`);
      return client.session.followsRedirections;
    });
    // 3 ** 13 is the first power above a million.
    assert.equal(follows.indexOf(true) + 1, 13);
  });

  test('is the slot map of its application, for a library that fails calls on a closed connection', () => {
    const { dispatcher, serverContext } = fakeServer(new FakeNode(3));
    const connect = (library: string, line: string): boolean => {
      const client = new FakeClient(dispatcher, serverContext);
      client.ask(`client setinfo lib-name ${library}`);
      client.ask(line);
      return client.session.followsRedirections;
    };
    const libraries = ['node-redis', 'GlideJS', 'ioredis'];
    const follow = (line: string): boolean[] => libraries.map((library) => connect(library, line));
    assert.deepEqual(follow('get k'), [false, false, false]);
    follow('cluster slots');
    assert.deepEqual(follow('get k'), [true, true, false]);
  });

  test('is not one slot used many times, nor a run after a key of another primary', () => {
    const node = new FakeNode(3);
    const { client, dispatcher, serverContext } = fakeServer(node);
    const own = keysOf(node, 'n1');
    for (let i = 0; i < 100; i++) client.ask(`get {${own[0]}}:${i}`);
    const other = new FakeClient(dispatcher, serverContext);
    for (const key of [keysOf(node, 'n2')[0], ...own]) other.ask(`get ${key}`);
    assert.deepEqual([client.session.followsRedirections, other.session.followsRedirections], [false, false]);
  });

  test('is not what a plain client sends while the other nodes are down', () => {
    const node = new FakeNode(3);
    node.dead.add('n2').add('n3');
    const { client } = fakeServer(node);
    for (const key of keys) client.ask(`get ${key}`);
    assert.equal(client.session.followsRedirections, false);
  });

  test('is not a run of slots on the only node', () => {
    const { client } = fakeServer(new FakeNode(1));
    for (const key of keys) client.ask(`get ${key}`);
    assert.equal(client.session.followsRedirections, false);
  });
});

describe('a member without replicas runs the transactions of a cluster client', () => {
  function assertRunsTransaction(client: PumpedClient, key: string): void {
    assert.equal(client.ask('asking', 'multi', `incr ${key}`), '+QUEUED|');
    assert.equal(client.askAndWait('exec'), '*1|:1|');
  }

  test('while it joins', () => {
    const cluster = new TopologyCluster({ updates: OPERATIONS, hasRespPorts: true });
    const joining = cluster.mustBegin('n1', { kind: 'join', member: pumpedMember('n4') });
    cluster.add('n4', joining);
    const { topology, table } = cluster.node('n4');
    assert.deepEqual([topology.has('n4'), table.indexOf('n4')], [true, -1]);
    assertRunsTransaction(new PumpedClient(cluster, 'n4'), 'k');
  });

  test('in every epoch of its decommission', () => {
    const cluster = new TopologyCluster({ nodes: 4, updates: OPERATIONS, hasRespPorts: true });
    const client = new PumpedClient(cluster, 'n4');
    const node = cluster.node('n4');
    // As in a process, whose clients are served until they have been drained.
    let isLeaving = false;
    node.onLeaving = () => {
      isLeaving = true;
    };
    cluster.mustBegin('n1', { kind: 'leave', id: 'n4' });
    cluster.until(() => isLeaving, 'n4 stores the epoch without itself');
    assert.equal(node.table.indexOf('n4'), -1);
    assertRunsTransaction(client, 'k');
    node.drain();
    cluster.until(() => !node.topology.has('n4'), 'n4 leaves', 500);
  });

  test('in a site that has the role new', () => {
    const cluster = new TopologyCluster({
      sites: ['eu', 'eu', 'eu'],
      updates: OPERATIONS,
      hasRespPorts: true,
    });
    cluster.add(
      'n4',
      cluster.mustBegin('n1', { kind: 'join', member: { ...pumpedMember('n4'), site: 'us' } }),
    );
    cluster.untilSteady();
    assertRunsTransaction(new PumpedClient(cluster, 'n4'), 'k');
  });

  test('in a witness site', () => {
    assertRunsTransaction(
      new PumpedClient(new MultiSiteCluster(undefined, { hasRespPorts: true }), 'n7'),
      'k',
    );
  });
});
