/** The replies to Valkey GLIDE. These connections send the commands of its clients of version 2.5. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer } from '../../support/fake-server.ts';

/** A node with one key, which is the primary of slot 0 only while the others are dead. */
function secondPrimary() {
  const node = new FakeNode();
  const { dispatcher, serverContext, client: plain } = fakeServer(node);
  const table = node.table;
  const preferenceList = ['n2', 'n3', node.id];
  const list = table.preferenceListOfPartition.bind(table);
  table.preferenceListOfPartition = (partition) => (partition === 0 ? preferenceList : list(partition));
  table.preferenceList = (slot) =>
    table.preferenceListOfPartition(Math.floor(slot / table.slotsPerPartition));
  plain.ask('set k v');
  const connect = (...lines: string[]): FakeClient => {
    const client = new FakeClient(dispatcher, serverContext);
    for (const line of ['client setinfo lib-name GlideJS', ...lines]) client.ask(line);
    return client;
  };
  const cluster = () => ({
    data: connect('ping'),
    management: connect('client setname glide_management_connection', 'cluster slots'),
  });
  return { node, plain, connect, cluster };
}

const keysAt = (client: FakeClient): string[] =>
  ['dbsize', 'keys *', 'scan 0'].map((line) => client.ask(line));
const all = [':1|', '*1|$1|k|', '*2|$1|0|*1|$1|k|'];
const none = [':0|', '*0|', '*2|$1|0|*0|'];

describe('Valkey GLIDE', () => {
  it('is shown every node as a primary and none as a replica', () => {
    const { plain, cluster } = secondPrimary();
    const rangesOf = (client: FakeClient) =>
      client.send(['cluster', 'slots']).reply as unknown as unknown[][];
    const ranges = rangesOf(cluster().management);
    assert.deepEqual(
      ranges,
      rangesOf(plain).map((range) => range.slice(0, 3)),
    );
    assert.equal(new Set(ranges.map((range) => (range[2] as unknown[])[1])).size, 3);
    assert.ok(rangesOf(plain).every((range) => range.length === 5));
  });

  it('gets keys only from the primary of slot 0, according to the map that it last fetched', () => {
    const { node, plain, cluster } = secondPrimary();
    const { data, management } = cluster();
    assert.deepEqual([keysAt(data), keysAt(plain)], [none, all]);
    node.dead.add('n2').add('n3');
    assert.deepEqual(keysAt(data), all);
    management.ask('cluster slots');
    node.dead.clear();
    assert.deepEqual(keysAt(data), all, 'the client does not know yet that the other nodes are back');
    management.ask('cluster slots');
    assert.deepEqual(keysAt(data), none);
  });

  it('gets all keys as a standalone client, also beside a cluster client and after a reconnect', () => {
    const { connect, cluster } = secondPrimary();
    const standalone = connect('INFO REPLICATION');
    assert.deepEqual(keysAt(standalone), all);
    const { data } = cluster();
    assert.deepEqual([keysAt(standalone), keysAt(data)], [all, none]);
    assert.deepEqual(keysAt(connect('ping')), all);
  });

  it('gets the keys from one node even if it reads from replicas', () => {
    const { data } = secondPrimary().cluster();
    data.ask('readonly');
    assert.deepEqual(keysAt(data), none);
  });
});
