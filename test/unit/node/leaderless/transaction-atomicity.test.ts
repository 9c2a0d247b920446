/** No limit and no frame boundary may leave a node with part of a transaction (P9, P12). */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { OPERATIONS } from '../../../../sim/world/resp.ts';
import { eventClassesOf } from '../../../../src/node/api/events.ts';
import { Node } from '../../../../src/node/node.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { encodeRow } from '../../../../src/rows/row.ts';
import { type PumpedOptions, textBody } from '../../../support/pumped-cluster.ts';
import { CommandCluster, shown } from '../../../support/pumped-commands.ts';
import { elect } from '../../../support/pumped-logs.ts';

const newCluster = (options: PumpedOptions) =>
  new CommandCluster({ updates: OPERATIONS, partitionCount: 16, ...options });

const oneCopy = { replicas: 1, policy: { r: 1, w: 1, strict: false, leaderless: true } };

describe('a transaction at the hint quota', () => {
  const [small, medium, large] = ['x', 'x'.repeat(200), 'x'.repeat(400)];
  const cases = [
    { title: 'is stored entirely if its first row fits', values: [medium, medium, small], isStored: true },
    { title: 'is not stored at all if its first row does not fit', values: [large, small], isStored: false },
  ];
  // With three nodes, the fallback node that coordinates also uses the other one.
  for (const nodes of [2, 3]) {
    for (const { title, values, isStored } of cases) {
      it(`${title}, with ${nodes} nodes`, () => {
        const cluster = newCluster({ ...oneCopy, nodes, limits: { hintBytesMax: 300 } });
        const keys = values.map((_, at) => `{${cluster.keyOf('n2')}}${at}`);
        cluster.kill('n2');
        cluster.pump();
        const client = cluster.client('n1');
        const reply = client.ask('MULTI', ...keys.map((key, at) => ['SET', key, values[at]!]), 'EXEC');
        assert.match(reply, isStored ? /OK/ : /TRYAGAIN/);
        cluster.restart('n2');
        cluster.advance(300, 20);
        for (const key of keys) assert.equal(cluster.stored('n2', key) !== undefined, isStored, key);
      });
    }
  }

  it('may exceed it, but the next one is refused', () => {
    const cluster = newCluster({ ...oneCopy, nodes: 2, limits: { hintBytesMax: 300 } });
    const tag = `{${cluster.keyOf('n2')}}`;
    cluster.kill('n2');
    cluster.pump();
    const client = cluster.client('n1');
    assert.match(client.ask(['MSET', `${tag}1`, medium, `${tag}2`, medium]), /OK/);
    assert.match(client.ask(['MSET', `${tag}3`, small, `${tag}4`, small]), /TRYAGAIN/);
  });
});

describe('a transaction larger than a frame is sent in one', () => {
  const value = 'x'.repeat(600_000);
  const writes = (tag: string) => ['1', '2', '3', '4'].map((name) => ['SET', tag + name, value]);

  /** Collects the receiver of each of n1's frames that holds a value. */
  function watchReceivers(cluster: CommandCluster): string[] {
    const receivers: string[] = [];
    cluster.watch = (from, to, frame) => {
      if (from === 'n1' && frame.length > value.length) receivers.push(to);
    };
    return receivers;
  }

  it('after it was held back for its collection', () => {
    const cluster = newCluster({ policy: 'PA/EL' });
    const tag = `{${cluster.keyOf('n1')}}`;
    const receivers = watchReceivers(cluster);
    const reply = cluster.client('n1').ask('MULTI', ...writes(tag), `SADD ${tag}set 1`, 'EXEC');
    assert.match(reply, /OK/);
    assert.deepEqual(receivers.sort(), ['n2', 'n3']);
  });

  it('to the fallback node of a replica that fails', () => {
    // W is no majority, so there is no leader.
    const cluster = newCluster({ nodes: 5, replicas: 4, policy: { r: 1, w: 2, strict: false } });
    const tag = `{${cluster.keyOf('n1')}}`;
    const [, ...others] = cluster.table.preferenceList(slotOf(tag));
    for (const id of others) cluster.hold('n1', id);
    const client = cluster.client('n1');
    client.ask('MULTI', ...writes(tag));
    const answer = client.send('EXEC');
    cluster.pump();
    const receivers = watchReceivers(cluster);
    cluster.kill(others[0]!);
    cluster.pump();
    assert.equal(answer.pending, false);
    assert.deepEqual(receivers, cluster.table.fallbacks(slotOf(tag)));
  });
});

describe('a transaction on keys with different write quorums', () => {
  it('writes nothing if one of them is unreachable', () => {
    const rules = [{ prefix: 'all', policy: { r: 1, w: 3, strict: false } }];
    const cluster = newCluster({ rules });
    const tag = `{${cluster.keyOf('n1')}}`;
    const client = cluster.client('n1');
    cluster.kill('n3');
    cluster.pump();
    assert.match(client.askAndWait('MULTI', `SET most${tag} 1`, `SET all${tag} 1`, 'EXEC'), /TRYAGAIN/);
    assert.equal(cluster.stored('n1', `most${tag}`), undefined);
    assert.match(client.askAndWait('MULTI', `SET most${tag} 1`, `GET all${tag}`, 'EXEC'), /OK/);
  });

  it('is acknowledged only when the largest quorum is reached', () => {
    const cluster = newCluster({ rules: [{ prefix: 'all', policy: { r: 1, w: 3, strict: false } }] });
    elect(cluster, 'n1', 't');
    const client = cluster.client('n1');
    cluster.hold('n1', 'n3');
    client.ask('MULTI', 'SET most{t} 1', 'SET all{t} 1');
    const answer = client.send('EXEC');
    cluster.advance(50);
    assert.ok(answer.pending);
    cluster.releaseAll();
    cluster.pump();
    assert.match(shown(answer), /OK/);
    assert.equal(cluster.mustRead('n3', 'all{t}'), '1');
  });

  it('goes entirely to a replica that returns when only some of its rows have their quorum', () => {
    const rules = [{ prefix: 'two', policy: { r: 1, w: 2, strict: false, leaderless: true } }];
    const cluster = newCluster({ policy: 'PA/EL', rules }).settled(100);
    const tag = `{${cluster.keyOf('n1')}}`;
    cluster.kill('n3');
    cluster.pump();
    cluster.machine('n2').storage.automatic = false;
    const exec = cluster.client('n1').send('MULTI', `SET one${tag} 1`, `SET two${tag} 1`, 'EXEC');
    cluster.advance(20);
    assert.ok(exec.pending);
    cluster.restart('n3');
    assert.equal(shown(exec), '*2|+OK|+OK|');
    assert.equal(cluster.client('n3').askAndWait(`MGET one${tag} two${tag}`), '*2|$1|1|$1|1|');
    cluster.finish();
  });
});

describe('a transaction with a key that cannot be read', () => {
  for (const events of ['', 'En']) {
    it(`writes nothing, with keyspace events "${events}"`, () => {
      class WithEvents extends Node {
        constructor(...[options, ports]: ConstructorParameters<typeof Node>) {
          super({ ...options, events: eventClassesOf(events)! }, ports);
        }
      }
      const rules = [{ prefix: '{t}all', policy: { r: 3, w: 2, strict: false } }];
      const cluster = newCluster({ rules, nodeClass: WithEvents });
      const client = cluster.client('n1');
      cluster.kill('n3');
      cluster.advance(100);
      assert.match(client.askAndWait('MULTI', 'SET {t}other 1', 'INCR {t}all', 'EXEC'), /TRYAGAIN/);
      assert.equal(cluster.stored('n1', '{t}other'), undefined);
    });
  }
});

describe('a transaction that writes a key whose timestamp is too far ahead', () => {
  const transactions = {
    'MULTI/EXEC': ['MULTI', ['SET', '{t}other', 'x'], ['INCR', '{t}future'], 'EXEC'],
    'MULTI/EXEC that begins with that key': [
      'MULTI',
      ['INCR', '{t}future'],
      ['SET', '{t}other', 'x'],
      'EXEC',
    ],
  };
  for (const [name, commands] of Object.entries(transactions)) {
    it(`fails without writing any key: ${name}`, () => {
      const cluster = newCluster({});
      const rowKey = rowKeyOf('{t}future');
      const event = {
        time: cluster.machine('n1').clock.wallMs + 3_600_000,
        logical: 0,
        actor: 7,
        counter: 1,
      };
      const row = encodeRow(rowKey, textBody('5'), event);
      for (const { storage } of cluster.machines.values()) storage.entries.set(rowKey, row);
      assert.match(cluster.client('n1').ask(...commands), /^-TRYAGAIN .*too far ahead/);
      cluster.advance(100);
      for (const id of cluster.ids) assert.equal(cluster.stored(id, '{t}other'), undefined);
    });
  }
});

describe('MSET of linearizable keys on a single node', () => {
  it('is not repeated key by key after it has timed out', () => {
    const cluster = newCluster({ nodes: 1, storageAutomatic: false });
    const { storage } = cluster.machine('n1');
    // This update keeps the slot busy, because its write does not complete.
    cluster.client('n1').send('INCR {t}2');
    cluster.pump();
    const mset = cluster.client('n1').send('MSET {t}1 a {t}2 b');
    cluster.advance(4000, 100);
    storage.automatic = true;
    while (storage.pending.length > 0) storage.complete();
    cluster.pump();
    assert.match(shown(mset), /^-TRYAGAIN/);
    assert.equal(cluster.stored('n1', '{t}1'), undefined);
  });
});
