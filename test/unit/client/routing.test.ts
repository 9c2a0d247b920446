/** Where the client sends reads and writes, and how it learns of a new leader. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Client, type ConnectOptions, connect } from '../../../client/index.ts';
import { bytesOf } from '../../../src/base/bytes.ts';
import { MapReply, PushReply } from '../../../src/resp/value.ts';
import { ScriptedCluster } from '../../support/scripted-cluster.ts';
import { until } from '../../support/wait.ts';

const policies = Object.entries({ '': 'PA/EC', 'cache:': 'PA/EL', 'weak:': 'R=1 W=2 SLOPPY' }).map(
  ([prefix, policy]) =>
    new MapReply([
      ['prefix', prefix],
      ['policy', policy],
    ]),
);

/** Node 1 leads every slot but the last, and node 0 follows it. */
async function withClient(
  options: Partial<ConnectOptions<unknown>>,
  run: (
    client: Client<unknown>,
    receiversOf: (command: string) => number[],
    nodes: ScriptedCluster,
  ) => Promise<void>,
): Promise<void> {
  const nodes = await ScriptedCluster.start(3);
  nodes.slots = [
    { from: 0, to: 16_382, nodes: [1, 0] },
    { from: 16_383, to: 16_383, nodes: [2] },
  ];
  nodes.script = ([name]) => (name === 'DURE.POLICY' ? policies : 'default');
  const client = await connect({ nodes: nodes.addresses, topologyRefreshMs: 3_600_000, ...options });
  const receiversOf = (command: string): number[] =>
    nodes.nodes.flatMap(({ received, index }) =>
      received.some((args) => args.slice(0, 2).join(' ') === command) ? index : [],
    );
  try {
    await until(() => client.metrics().connectionsMade >= 3, 'all nodes are connected');
    await run(client, receiversOf, nodes);
  } finally {
    await client.close({ graceMs: 0 });
    await nodes.close();
  }
}

/** Stays below the count that makes a slot hot. Two replicas both get a call with a probability of 1 - 2 ** -38. */
const often = (call: () => Promise<unknown>): Promise<unknown> =>
  Promise.all(Array.from({ length: 39 }, call));

test('writes go to the leader, and reads to all replicas unless the policy is weak', () =>
  withClient({}, async (client, receiversOf) => {
    await often(() => client.put('k', 1));
    for (const key of ['k', 'cache:k', 'weak:k']) await often(() => client.get(key));
    assert.deepEqual(['SET k', 'GET k', 'GET cache:k', 'GET weak:k'].map(receiversOf), [
      [1],
      [0, 1],
      [1],
      [1],
    ]);
  }));

test("the client's own consistency overrides the policy", () =>
  withClient({ consistency: { r: 1, w: 1 } }, async (client, receiversOf) => {
    await often(() => client.get('k'));
    assert.deepEqual(receiversOf('GET k'), [1]);
  }));

test('a read follows an unanswered write of its slot', () =>
  withClient({}, async (client, receiversOf) => {
    await Promise.all([client.put('k', 1), often(() => client.get('k'))]);
    assert.deepEqual(receiversOf('GET k'), [1]);
  }));

test('a node that reports a change makes the client fetch the map', () =>
  withClient({}, async (client, receiversOf, nodes) => {
    for (const leader of [0, 2]) {
      const changes = client.metrics().topologyChanges;
      nodes.slots = [{ from: 0, to: 16_383, nodes: [leader, 1, 2 - leader] }];
      nodes.nodes[1]!.push(new PushReply([bytesOf('slots-changed')]));
      await until(() => client.metrics().topologyChanges > changes, 'the client has the new map');
      await client.put(`k${leader}`, 1);
      assert.deepEqual(receiversOf(`SET k${leader}`), [leader]);
    }
  }));
