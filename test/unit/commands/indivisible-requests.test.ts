/** A command or transaction on a linearizable key is atomic, or is refused and writes nothing. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { COMMAND_KEYS_MAX } from '../../../src/commands/execution/transaction-scope.ts';
import { POLICY_PRESETS } from '../../../src/policy/policy.ts';
import type { PumpedOptions } from '../../support/pumped-cluster.ts';
import { CommandCluster, shown } from '../../support/pumped-commands.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';

const carts = { prefix: 'cart', policy: { ...POLICY_PRESETS['PA/EL'], conflicts: 'siblings' } } as const;
const cache = { prefix: 'cart', policy: POLICY_PRESETS['PA/EC'] };

function start(options: PumpedOptions) {
  const cluster = new CommandCluster(options).settled(50);
  return { cluster, client: cluster.client('n1') };
}

/** Returns the reply to a command, and the number of requests that it has made. */
function run({ cluster, client }: ReturnType<typeof start>, command: readonly string[]) {
  client.held = [];
  const answer = client.send(command);
  let requests = 0;
  for (let rounds = 0; answer.pending && rounds < 1000; rounds++) {
    requests += client.held.length;
    for (const request of client.held.splice(0)) request();
    cluster.advance(10);
  }
  client.held = undefined;
  return { reply: shown(answer).slice(0, 12), requests };
}

describe('a large request', () => {
  it('of tens of thousands of keys is one transaction', () => {
    const world = start({ nodes: 5 });
    const keys = Array.from({ length: COMMAND_KEYS_MAX + 1 }, (_, at) => `k${at}`);
    const commands = [
      ['mset', ...keys.flatMap((key) => [key, 'v'])],
      ['mget', ...keys],
      ['del', ...keys],
    ];
    assert.deepEqual(
      commands.map((command) => run(world, command)),
      ['+OK|', '*20001|$1|v|', ':20001|'].map((reply) => ({ reply, requests: 1 })),
    );
  });

  it('that writes more than a transaction may is refused as a whole', () => {
    const { client } = start({ nodes: 3 });
    client.askAndWait(['set', 'source', 'v'.repeat(8_000_000)]);
    const copies = ['a', 'b', 'c', 'd'].map((key) => `copy source ${key}`);
    assert.match(client.askAndWait('multi', ...copies, 'exec'), /^-ERR .*at most.*nothing was written/);
    assert.equal(client.askAndWait('exists a b c d'), ':0|');
  });
});

for (const [name, options] of [
  ['siblings', { rules: [carts] }],
  ['siblings on one node', { nodes: 1, rules: [carts] }],
  ['available keys with sites', { nodes: 6, sites: ['a', 'a', 'a', 'b', 'b', 'b'], rules: [cache] }],
] as const) {
  describe(`a request that mixes a linearizable key with ${name}`, () => {
    const namesBoth =
      /^-(ERR|EXECABORT) .*"order" is under .*, and "cart" is under PA\/E.*nothing was written/;

    it('is refused with both keys named', () => {
      const { client } = start(options);
      client.askAndWait('set cart tea', 'set order 7');
      for (const lines of [
        ['multi', 'incr order', 'del cart', 'exec'],
        ['watch cart', 'multi', 'incr order', 'exec'],
        ['rename cart order'],
        ['copy order cart replace'],
        ['msetnx order 1 cart 1'],
        ['blpop order cart 0'],
        [['eval', "redis.call('del', KEYS[1], KEYS[2])", '2', 'cart', 'order']],
      ])
        assert.match(client.askAndWait(...lines), namesBoth, String(lines));
      assert.equal(client.askAndWait('mget cart order'), '*2|$3|tea|$1|7|');
    });

    it('is not assumed of a script that declares no keys', () => {
      const { client } = start(options);
      assert.equal(client.askAndWait('multi', ['eval', 'return 1', '0'], 'set cart x', 'exec'), '*2|:1|+OK|');
    });

    it('runs MSET, MGET and DEL once for the linearizable keys, and once for the others', () => {
      const world = start(options);
      const { reply, requests } = run(world, 'mset a 1 cart 2 b 3 c 4'.split(' '));
      assert.deepEqual({ reply, requests }, { reply: '+OK|', requests: 2 });
      assert.equal(world.client.askAndWait('mget a cart b none'), '*4|$1|1|$1|2|$1|3|$-1|');
      assert.deepEqual(run(world, 'del a cart b c'.split(' ')), { reply: ':4|', requests: 2 });
    });
  });
}

describe('XREAD BLOCK with $ for two streams', () => {
  it('gets both entries of a transaction or neither, whenever that commits', () => {
    for (const requests of [0, 1, 2]) {
      const { cluster, client } = start({ nodes: 3 });
      const writer = cluster.client('n2');
      const add = (id: number) => writer.askAndWait('multi', `xadd a ${id} f v`, `xadd b ${id} f v`, 'exec');
      add(1);
      client.held = [];
      const answer = client.send('xread block 0 streams a b $ $');
      for (let at = 0; at < requests; at++) {
        client.held.shift()?.();
        cluster.advance(20);
      }
      add(2);
      const late = client.held;
      client.held = undefined;
      for (const request of late) request();
      cluster.advance(200);
      if (answer.pending) add(3);
      advanceUntil(cluster, () => !answer.pending);
      const id = requests === 0 ? '3-0' : '2-0';
      assert.deepEqual(shown(answer).match(/\d-0/g), [id, id]);
    }
  });
});

describe('a command behind a transaction that visits another database', () => {
  for (const crossSlot of ['atomic', 'split'] as const) {
    it(`stays in the database of its connection, in the mode ${crossSlot}`, () => {
      const { cluster, client } = start({ crossSlot });
      for (const visit of ['dbsize', 'flushdb', 'keys *'])
        client.askAndWait('multi', 'select 1', visit, 'select 0', 'exec', 'incr k');
      const other = cluster.client('n2');
      const found = { 0: other.askAndWait('get k'), 1: other.askAndWait('select 1', 'get k') };
      assert.deepEqual(found, { 0: '$1|3|', 1: '$-1|' });
    });
  }
});
