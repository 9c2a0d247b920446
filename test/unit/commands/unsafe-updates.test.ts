/** The commands that the status counts as unsafe without a linearizable policy. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { familyOf } from '../../../src/commands/transaction-functions.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

it('counters, locks and WATCH are recognized in the updates that commands send', () => {
  const node = new FakeNode();
  const { client } = fakeServer(node);
  const update = node.update.bind(node);
  let families: unknown[] = [];
  node.update = (key, operation, args, ...rest) => {
    families.push(familyOf(operation, args));
    update(key, operation, args, ...rest);
  };
  for (const [family, ...scripts] of [
    ['counter', 'incr n', 'DECR n', 'incrby n 2', 'decrby n 2', 'incrbyfloat n 1'],
    ['lock', 'setnx k v', 'set k v px 100 nx'],
    ['watch', 'watch k; multi; set k v; exec'],
    [undefined, 'set nx nx xx', 'del k', 'hset h f v', 'multi; set k v; get k; exec'],
  ]) {
    for (const script of scripts) {
      families = [];
      for (const line of script!.split('; ')) client.ask(line);
      assert.deepEqual(families, [family], script);
    }
  }
});
