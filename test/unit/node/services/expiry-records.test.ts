/** The change feed gets the DEL of an expired key once, whatever the replicas report to each other about its event. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { EVENTS_METADATA_KEY } from '../../../../src/node/api/events.ts';
import { ExpiryBacklog } from '../../../../src/node/services/events/expiry-backlog.ts';
import { ExpiryWatcher } from '../../../../src/node/services/events/expiry-watcher.ts';
import { KIND_STRING } from '../../../../src/rows/row.ts';
import { clusterWithClient } from '../../../support/pumped-commands.ts';
import { freeze } from '../../../support/pumped-faults.ts';

it('the report of an event from before the feed does not cancel the record of that expiry', (t) => {
  const { cluster, client } = clusterWithClient('n1');
  client.askAndWait('SET early 1 PX 100');
  cluster.advance(500, 20);
  const { addPast } = ExpiryBacklog.prototype;
  const withLateReport: typeof addPast = function (this: ExpiryBacklog, expiry, needsEvent) {
    addPast.call(this, expiry, needsEvent);
    this.receive('n2', { kind: 'reported', expiries: [expiry] });
  };
  t.mock.method(ExpiryBacklog.prototype, 'addPast', withLateReport);
  client.askAndWait('DURE.CHANGES ENABLE');
  cluster.advance(20_000, 50);
  assert.equal(client.askAndWait('XRANGE __changes__ - +').match(/"name":"DEL"/g)?.length, 1);
});

it('a replica that restarts as a key expires does not take the event from its peers by making only the record', () => {
  const { cluster, client } = clusterWithClient('n1');
  const key = cluster.keyOf('n2');
  const subscriber = cluster.client('n3');
  cluster.node('n1').setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf('Ex')]]), assert.ifError);
  client.askAndWait('DURE.CHANGES ENABLE');
  cluster.advance(500, 20);
  subscriber.askAndWait('SUBSCRIBE __keyevent@0__:expired');
  client.askAndWait(`SET ${key} 1 PX 200`);
  cluster.advance(160, 20);
  const thaw = freeze(cluster, 'n2');
  cluster.advance(200, 20);
  cluster.kill('n2');
  thaw();
  cluster.restart('n2');
  cluster.advance(10_000, 50);
  assert.equal(subscriber.client.messages.length, 1);
});

for (const [name, bytesMax] of [
  ['', 0],
  [', although its node is short of room', 100_000],
] as const)
  it(`a key that is written long after its expiry gets its record${name}`, () => {
    const sizeLimit = { bytesMax, policy: 'volatile-random' } as const;
    const { cluster, client } = clusterWithClient('n1', { nodes: 1, replicas: 1, sizeLimit });
    client.askAndWait(['SET', 'large', new Uint8Array(60_000)]);
    client.askAndWait('DURE.CHANGES ENABLE');
    cluster.advance(10_000, 50);
    const node = cluster.node('n1');
    // The sweeps and the watcher take turns at every offset.
    for (let number = 0; number < 25; number++) {
      node.write(
        `late${number}`,
        { kind: KIND_STRING, value: bytesOf('1'), expireAt: node.wall() - 8000 },
        {},
        assert.ifError,
      );
      cluster.advance(5);
    }
    cluster.advance(10_000, 50);
    assert.equal(client.askAndWait('XRANGE __changes__ - +').match(/"name":"DEL"/g)?.length, 25);
  });

it('a node that is short of room keeps an expired key until it has scanned for those that the feed lacks', (t) => {
  const sizeLimit = { bytesMax: 100_000, policy: 'volatile-random' } as const;
  const { cluster, client } = clusterWithClient('n1', { nodes: 1, replicas: 1, sizeLimit });
  client.askAndWait(['SET', 'large', new Uint8Array(60_000)]);
  client.askAndWait('DURE.CHANGES ENABLE');
  client.askAndWait('SET brief 1 PX 500');
  cluster.advance(100, 20);
  cluster.kill('n1');
  cluster.advance(3000, 50);
  const delayed = t.mock.method(ExpiryWatcher.prototype, 'tick', () => {});
  cluster.restart('n1');
  cluster.advance(3000, 20);
  delayed.mock.restore();
  cluster.advance(3000, 20);
  assert.match(cluster.client('n1').askAndWait('XRANGE __changes__ - +'), /"name":"DEL"/);
});
