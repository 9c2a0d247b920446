/** Transactions under `PA/EC` that touch a key with siblings. No leader can write such a key. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { isSiblingsRow } from '../../../../src/rows/siblings.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';

const rules = [{ prefix: 'cart', policy: { r: 2, w: 2, strict: false, conflicts: 'siblings' } }] as const;
const script = "local n = redis.call('INCR', KEYS[1]) redis.call('SET', ARGV[1], 'milk') return n";

describe('a transaction that touches a key with siblings runs once, without a leader,', () => {
  for (const origin of ['n1', 'n3']) {
    for (const isDeclared of [true, false]) {
      it(`from ${origin}, if the key is ${isDeclared ? 'declared' : 'found while it runs'}`, () => {
        const cluster = new CommandCluster({ policy: 'PA/EC', rules });
        const tag = `{${cluster.keyOf('n1')}}`;
        const [count, cart] = [`count${tag}`, `cart${tag}`];
        const client = cluster.client(origin);
        assert.equal(client.ask(['INCR', count]), ':1|');
        const reply = isDeclared
          ? client.ask('MULTI', ['INCR', count], ['SET', cart, 'milk'], 'EXEC')
          : client.ask(['EVAL', script, '1', count, cart]);
        assert.equal(reply, isDeclared ? '*2|:2|+OK|' : ':2|');
        for (const id of cluster.ids) assert.ok(isSiblingsRow(cluster.stored(id, cart)!), id);
        assert.equal(client.ask(['INCR', count]), ':3|');
        assert.equal(cluster.node(origin).stats().updatesWithoutMajority, 0);
        cluster.finish();
      });
    }
  }

  it('also if the script catches errors', () => {
    const cluster = new CommandCluster({ policy: 'PA/EC', rules });
    const tag = `{${cluster.keyOf('n1')}}`;
    const client = cluster.client('n3');
    const catching = script.replace("redis.call('SET'", "redis.pcall('SET'");
    assert.equal(client.ask(['EVAL', catching, '1', `count${tag}`, `cart${tag}`]), ':1|');
    assert.equal(client.ask(['GET', `cart${tag}`]), '$4|milk|');
    cluster.finish();
  });
});
