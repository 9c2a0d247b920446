/** Databases 0 to 15, as a client sees them. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { databaseOf, databasePrefix, databaseSlot, keyInDatabase } from '../../../src/ring/databases.ts';
import { slotOf } from '../../../src/ring/slots.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer, showReply } from '../../support/fake-server.ts';

/** Each line is a command, ` → ` and its reply. */
function assertTranscript(script: string, node = new FakeNode()) {
  const { client } = fakeServer(node);
  for (const line of script.trim().split('\n')) {
    const [command, expected] = line.trim().split(' → ') as [string, string];
    assert.equal(client.ask(command), expected, command);
  }
}

const reserved = /^-ERR keys that begin with the byte 0xff and the name of a database/;

describe('a database', () => {
  it('scopes CLUSTER COUNTKEYSINSLOT and GETKEYSINSLOT', () => {
    assertTranscript(`
      set other 0 → +OK|
      select 3 → +OK|
      set a 3 → +OK|
      cluster countkeysinslot ${slotOf('other')} → :0|
      cluster countkeysinslot ${databaseSlot(3)} → :1|
      cluster getkeysinslot ${databaseSlot(3)} 10 → *1|$1|a|
    `);
  });

  it('has its own keys', () => {
    assertTranscript(`
      set a 0 → +OK|
      select 3 → +OK|
      get a → $-1|
      set a 3 → +OK|
      incr a → :4|
      dbsize → :1|
      keys * → *1|$1|a|
      scan 0 match a → *2|$1|0|*1|$1|a|
      randomkey → $1|a|
      select 0 → +OK|
      get a → $1|0|
      dbsize → :1|
      keys * → *1|$1|a|
      select 16 → -ERR DB index is out of range|
      select -1 → -ERR DB index is out of range|
      get a → $1|0|
      select 3 → +OK|
      reset → +RESET|
      get a → $1|0|`);
  });

  it('is emptied by its own FLUSHDB and by FLUSHALL, but not by the FLUSHDB of another', () => {
    assertTranscript(`
      set a 0 → +OK|
      select 1 → +OK|
      set a 1 → +OK|
      flushdb → +OK|
      get a → $-1|
      set a 1 → +OK|
      select 0 → +OK|
      get a → $1|0|
      flushdb → +OK|
      get a → $-1|
      select 1 → +OK|
      get a → $1|1|
      flushall → +OK|
      get a → $-1|`);
  });

  it('exchanges keys with others by MOVE and COPY', () => {
    assertTranscript(`
      set a 1 ex 100 → +OK|
      move a 0 → -ERR source and destination objects are the same|
      move a 16 → -ERR DB index is out of range|
      move b 1 → :0|
      move a 1 → :1|
      exists a → :0|
      set a 2 → +OK|
      move a 1 → :0|
      copy a a db 1 → :0|
      copy a a db 1 replace → :1|
      copy a b db 0 → :1|
      select 1 → +OK|
      mget a b → *2|$1|2|$-1|
      swapdb 0 1 → -ERR databases cannot be swapped: they are stored on different nodes; nothing was done; SELECT the other database, or MOVE the keys|`);
  });

  it('cannot be changed within a transaction', () => {
    assertTranscript(`
      select 2 → +OK|
      watch a → +OK|
      multi → +OK|
      set a 1 → +QUEUED|
      incr a → +QUEUED|
      exec → *2|+OK|:2|
      multi → +OK|
      copy a b db 5 → +QUEUED|
      get a → +QUEUED|
      exec → *2|:1|$1|2|
      multi → +OK|
      select 2 → +QUEUED|
      get a → +QUEUED|
      exec → *2|+OK|$1|2|
      multi → +OK|
      select 5 → +QUEUED|
      get b → +QUEUED|
      select 2 → +QUEUED|
      exec → *3|+OK|$1|2|+OK|
      get a → $1|2|
      select 5 → +OK|
      get b → $1|2|`);
  });

  it('applies to the commands after SELECT in a pipeline, and not to those before it', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    node.holdsReplies = true;
    const lines = ['set a 0', 'select 1', 'set a 1', 'select 16', 'get a', 'reset', 'get a'];
    const results = lines.map((line) => client.send(line.split(' ')));
    while (node.held.length > 0) node.release();
    const replies = results.map(({ reply }) => showReply(reply));
    assert.deepEqual(replies, [
      '+OK|',
      '+OK|',
      '+OK|',
      '-ERR DB index is out of range|',
      '$1|1|',
      '+RESET|',
      '$1|0|',
    ]);
  });

  it('can be selected before each of 20,000 queued commands within a CPU limit', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    node.holdsReplies = true;
    const results = [client.send(['set', 'a', '0'])];
    const count = 20_000;
    const startUsage = process.cpuUsage();
    for (let i = 0; i < count; i++) {
      client.send(['select', String(i % 16)]);
      results.push(client.send(['set', `k${i}`, '1']));
    }
    while (node.held.length > 0) node.release();
    const { user } = process.cpuUsage(startUsage);
    assert.ok(results.every(({ pending }) => !pending));
    for (const i of [0, 17, count - 1]) assert.ok(node.rows.has(`${databasePrefix(i % 16)}k${i}`));
    assert.ok(user < 5_000_000, `${user / 1000} ms of CPU time`);
  });

  it('cannot be reached through the stored form of its keys', () => {
    const { client } = fakeServer(new FakeNode());
    const stored = Buffer.from(`${databasePrefix(4)}a`, 'latin1');
    for (const args of [
      ['set', stored, '1'],
      ['get', stored],
      ['copy', 'a', stored],
      ['mget', 'a', stored],
    ]) {
      assert.match(showReply(client.send(args).reply), reserved);
    }
    const similar = Buffer.from('\xff{db16}a', 'latin1');
    assert.equal(showReply(client.send(['set', similar, '1']).reply), '+OK|');
  });

  it('other than 0 has a single slot of its own', () => {
    const slots = new Set();
    for (let database = 1; database < 16; database++) {
      const key = `${databasePrefix(database)}{tag}x`;
      assert.deepEqual([databaseOf(key), keyInDatabase(key)], [database, '{tag}x']);
      assert.equal(slotOf(key), databaseSlot(database));
      slots.add(databaseSlot(database));
    }
    assert.equal(slots.size, 15);
    assert.deepEqual(
      ['a', '', '\xff', '\xff{db00}', '\xff{db', '{db01}'].map((key) => databaseOf(key)),
      [0, 0, 0, 0, 0, 0],
    );
  });

  it('accepts DURE.POLICY SET and INFO after SELECT', () => {
    const { client } = fakeServer(new FakeNode());
    client.ask('select 7');
    assert.match(client.ask('dure.policy set cart: PC/EC'), /acknowledged/);
    assert.match(client.ask('info keyspace'), /# Keyspace/);
  });
});
