/** Dure's own commands on one node: reads and writes with a causal context, and the policy of a connection. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { CONTEXT_NONE, emptySet, writeInto } from '../../../src/causality/version-set.ts';
import type { ErrorReply } from '../../../src/resp/value.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { KIND_STRING } from '../../../src/rows/row.ts';
import { type RowVersions, rowOfVersions } from '../../../src/rows/siblings.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

describe('DURE commands', () => {
  it('DURE.GET returns the context and all values, and DURE.SET and DURE.DEL write', () => {
    const { client } = fakeServer(new FakeNode());
    assert.match(client.ask('dure.get k'), /^\*4\|\$7\|context\|\$[0-9]+\|.*\$6\|values\|\*0\|$/s);
    assert.equal(client.ask('dure.set k v'), '+OK|');
    assert.match(client.ask('dure.get k'), /\$6\|values\|\*1\|\$1\|v\|$/s);
    assert.equal(client.ask('dure.set k w ex 10'), '+OK|');
    assert.equal(client.ask('ttl k'), ':10|');
    const context = /\|context\|\$\d+\|([\w-]+)\|/.exec(client.ask('dure.get k'))![1];
    assert.equal(client.ask(`dure.del k context ${context}`), '+OK|');
    assert.equal(client.ask('get k'), '$-1|');
  });

  it('invalid options are refused, and nothing is written', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    for (const command of [
      'dure.set k v context',
      'dure.set k v context a context b',
      'dure.set k v ex 1 px 1',
      'dure.set k v nx 1',
      'dure.del k ex 1',
      'dure.del k nocontext x',
    ]) {
      assert.equal(client.ask(command), '-ERR syntax error|', command);
    }
    assert.equal(node.rows.size, 0);
  });

  it('a context is URL-safe text, and a malformed one is refused', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    client.ask('dure.set k v');
    const context = /\$7\|context\|\$\d+\|([\w-]+)\|/.exec(client.ask('dure.get k'))?.[1];
    assert.ok(context !== undefined && context.length > 20, 'the context has only URL-safe characters');
    assert.equal(client.ask(`dure.set k w context ${context}`), '+OK|');
    assert.match(client.ask('dure.del k'), /^-ERR wrong number of arguments/, 'DURE.DEL requires a context');
    for (const invalid of ['', `${context}=`, '"x"', 'a+b/', 'A', '\x01\x02', 'A'.repeat(100_000)]) {
      const answer = client.send([
        bytesOf('dure.set'),
        bytesOf('k'),
        bytesOf('x'),
        bytesOf('context'),
        bytesOf(invalid),
      ]);
      assert.match(
        String((answer.reply as ErrorReply).message),
        /not returned by DURE\.GET; nothing was written/,
      );
    }
    assert.equal(client.ask('get k'), '$1|w|');
  });

  it('RENAME refuses a key with several siblings, because it would lose all but one', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    let set: RowVersions = emptySet();
    for (const actor of [1, 2]) {
      const value = { kind: KIND_STRING, value: bytesOf(`v${actor}`), expireAt: 0 };
      set = writeInto(set, CONTEXT_NONE, { actor, counter: 1, time: node.now, logical: actor }, value);
    }
    node.rows.set('k', rowOfVersions(rowKeyOf('k'), set)!);
    for (const command of ['rename k l', 'renamenx k l']) {
      assert.match(client.ask(command), /^-SIBLINGS the key has 2 siblings.*nothing was written.*DURE\.GET/);
    }
    assert.match(client.ask('dure.get k'), /\$2\|v2\|\$2\|v1\|$/);
    assert.equal(client.ask('exists l'), ':0|');
    assert.equal(client.ask('rename k k'), '+OK|', 'as in Redis, renaming a key to itself does nothing');
  });

  it('DURE.CONSISTENCY sets, shows and resets the policy of the connection', () => {
    const { client } = fakeServer(new FakeNode());
    assert.match(client.ask('dure.consistency'), /DEFAULT/);
    assert.equal(client.ask('dure.consistency pc/ec siblings'), '+OK|');
    assert.match(client.ask('dure.consistency'), /PC\/EC.*SIBLINGS/s);
    assert.match(client.ask('dure.consistency w=9 r=1'), /^-ERR .*W=9.*N=3/s);
    assert.match(client.ask('dure.consistency'), /PC\/EC/, 'an invalid policy changes nothing');
    assert.equal(client.ask('dure.consistency default'), '+OK|');
    assert.match(client.ask('dure.consistency'), /DEFAULT/);
    client.ask('dure.consistency pc/ec');
    client.ask('reset');
    assert.match(client.ask('dure.consistency'), /DEFAULT/);
  });
});
