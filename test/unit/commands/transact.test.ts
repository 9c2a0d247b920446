/** DURE.TRANSACT runs steps on keys of one slot atomically. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { rowValue } from '../../../src/rows/row.ts';
import { FakeNode, inSplitMode } from '../../support/fake-node.ts';
import { type FakeClient, fakeServer } from '../../support/fake-server.ts';

/** Sends steps, and returns the encoded `failed` and `results`, separated by a space. */
function transact(client: FakeClient, ...steps: readonly string[]): string {
  const reply = client.askArgs(['dure.transact', ...steps]);
  const parts = /^\*4\|\$6\|failed\|(.*)\$7\|results\|(.*)$/s.exec(reply);
  return parts === null ? reply : `${parts[1]} ${parts[2]}`;
}

function contextOf(client: FakeClient, key: string): string {
  return /\|context\|\$\d+\|([\w-]+)\|/.exec(client.ask(`dure.get ${key}`))![1]!;
}

function valuesOf(node: FakeNode): Record<string, string> {
  return Object.fromEntries([...node.rows].map(([key, row]) => [key, Buffer.from(rowValue(row)).toString()]));
}

describe('steps', () => {
  it('run in order in one request, and each sees the earlier ones', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const steps = ['{a}s', 'set', 'x', '{a}s', 'get', '', '{a}n', 'incrby', '5', '{a}n', 'INCRBY', '-7'];
    assert.equal(
      transact(client, ...steps, '{a}s', 'del', '', '{a}s', 'get', ''),
      '*0| *6|$-1|$1|x|:5|:-2|$-1|$-1|',
    );
    assert.deepEqual(node.log, ['transact {a}s']);
    assert.deepEqual(valuesOf(node), { '{a}n': '-2' }, 'a key that was set and deleted leaves no row');
    assert.equal(transact(client, 'k', 'set', 'v', 'k', 'pexpire', '1500'), '*0| *2|$-1|$-1|');
    assert.equal(client.ask('pttl k'), ':1500|');
    assert.equal(transact(client, 'k', 'pexpire', '99999999999999999'), '*0| *1|$-1|');
    assert.equal(transact(client, 'none', 'pexpire', '5'), '*0| *1|$-1|');
    assert.equal(client.ask('exists none'), ':0|');
  });

  it('report every failed precondition, and then write nothing', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    client.ask('set {a}k v');
    const context = contextOf(client, '{a}k');
    const before = valuesOf(node);
    const write = ['{a}w', 'set', 'x'];
    const unmet = [
      '{a}k',
      'absent',
      '',
      '{a}none',
      'exists',
      '',
      '{a}k',
      'value',
      'w',
      '{a}none',
      'value',
      '',
    ];
    assert.equal(
      transact(client, ...write, ...unmet, '{a}none', 'version', context),
      '*5|:1|:2|:3|:4|:5| *0|',
    );
    assert.deepEqual(valuesOf(node), before);
    const met = [
      '{a}k',
      'exists',
      '',
      '{a}none',
      'absent',
      '',
      '{a}k',
      'value',
      'v',
      '{a}k',
      'version',
      context,
    ];
    assert.equal(transact(client, ...met, ...write), '*0| *5|$-1|$-1|$-1|$-1|$-1|');
    client.ask('set {a}k v');
    assert.equal(
      transact(client, '{a}k', 'version', context),
      '*1|:0| *0|',
      'rewriting the same bytes makes a new version',
    );
  });

  it('check preconditions against the state before the transaction, wherever they appear', () => {
    const { client } = fakeServer(new FakeNode());
    assert.equal(transact(client, 'k', 'set', 'v', 'k', 'absent', ''), '*0| *2|$-1|$-1|');
    assert.equal(transact(client, 'k', 'del', '', 'k', 'exists', ''), '*0| *2|$-1|$-1|');
  });

  it('that fail undo the earlier ones', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    client.ask('set {a}text x');
    client.ask('set {a}max 9223372036854775807');
    const before = valuesOf(node);
    assert.equal(transact(client, '{a}new', 'set', '1', '{a}text', 'incrby', '1'), '*1|:1| *0|');
    assert.equal(transact(client, '{a}new', 'set', '1', '{a}max', 'incrby', '1'), '*1|:1| *0|');
    assert.deepEqual(valuesOf(node), before);
  });
});

describe('an invalid transaction', () => {
  it('is refused before any request to the node', () => {
    const node = inSplitMode(new FakeNode());
    const { client } = fakeServer(node);
    for (const steps of [
      ['k', 'set', 'v', 'k'],
      ['k', 'set', 'v', 'k', 'get'],
      ['k', 'append', 'v'],
      ['k', 'get', 'x'],
      ['k', 'incrby', ''],
      ['k', 'incrby', '1.5'],
      ['k', 'pexpire', '0'],
      ['k', 'version', '"x"'],
    ]) {
      assert.match(transact(client, ...steps), /^-ERR /, steps.join(' '));
    }
    const crossed = transact(client, 'a', 'set', '1', 'b', 'set', '1');
    assert.match(crossed, /'a' and 'b' are not: give them a common \{tag\}.*; nothing was written\|$/);
    const large = 'x'.repeat(10 * 1024 * 1024);
    assert.match(
      transact(client, 'a', 'set', large, 'a', 'set', large),
      /^-ERR a transaction may have at most \d+ bytes/,
    );
    assert.deepEqual(node.log, []);
  });

  it('is refused between MULTI and EXEC, which would not undo it', () => {
    const { client } = fakeServer(new FakeNode());
    client.ask('multi');
    assert.match(transact(client, 'a', 'set', '1'), /^-ERR Command not allowed inside a transaction/);
    assert.match(client.ask('exec'), /^-EXECABORT/);
  });

  it('is refused in a script, which is a transaction itself', () => {
    const { client } = fakeServer(new FakeNode());
    const script = "return redis.call('dure.transact', KEYS[1], 'get', '')";
    assert.match(
      client.askArgs(['eval', script, '1', 'a']),
      /^-ERR This Redis command is not allowed from script/,
    );
  });

  it('fails if it would read too many bytes', () => {
    const { client } = fakeServer(new FakeNode());
    client.askArgs(['set', 'k', 'x'.repeat(1_000_000)]);
    const reads = Array.from({ length: 21 }, () => ['k', 'get', '']).flat();
    assert.match(
      transact(client, 'k2{k}', 'absent', '', ...reads),
      /^-ERR .* 21000000 bytes of values, and the limit/,
    );
  });
});
