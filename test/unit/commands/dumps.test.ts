/** DUMP and RESTORE: payloads from several versions of Redis, corrupted payloads, and the formats for other servers. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { Prng } from '../../../src/base/prng.ts';
import { ListpackWriter, listpackValues } from '../../../src/rdb/listpack.ts';
import { RdbWriter } from '../../../src/rdb/rdb.ts';
import { DUMPED_VALUES } from '../../support/dumped-values.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { type FakeClient, fakeServer } from '../../support/fake-server.ts';

const dumps = readFileSync(new URL('../../fixtures/dumps.txt', import.meta.url), 'utf8')
  .trim()
  .split('\n')
  .map((line) => {
    const [version, key, base64] = line.split(' ') as [string, string, string];
    return { version, key, dump: Uint8Array.from(Buffer.from(base64, 'base64')) };
  });

/** The commands that read a whole value, by type. */
const readCommands: Readonly<Record<string, readonly string[]>> = {
  string: ['get KEY'],
  list: ['lrange KEY 0 -1'],
  set: ['smembers KEY'],
  hash: ['hgetall KEY', 'hpexpiretime KEY fields 4 a b 1f 3f'],
  zset: ['zrange KEY 0 -1 withscores'],
  stream: ['xrange KEY - +', 'xpending KEY group - + 10', 'xinfo consumers KEY group'],
};

function contentOf(client: FakeClient, key: string): string[] {
  const type = client.ask(`type ${key}`).slice(1, -1);
  return [type, ...(readCommands[type] ?? []).map((command) => client.ask(command.replace('KEY', key)))];
}

/** Appends a valid version and checksum to any content. */
function withFooter(content: Uint8Array): Uint8Array {
  const writer = new RdbWriter(content.length);
  writer.raw(content);
  return writer.finish(10);
}

describe('RESTORE', () => {
  it('derives the entries-read of a group from a dump that predates this counter', () => {
    const { client } = fakeServer(new FakeNode());
    for (const time of [4, 5, 6]) client.ask(`xadd log ${time} n 1`);
    // Strip the type byte in front, and the counts, ids and footer behind.
    const entries = (client.send(['dump', 'log']).reply as Uint8Array).subarray(1, -19);
    const [length, lastId, name, groupId] = [3, [6, 0], [1, 0x67], [4, 0]] as const;
    const old = Uint8Array.of(15, ...entries, length, ...lastId, 1, ...name, ...groupId, 0, 0);
    client.send(['restore', 'old', '0', withFooter(old)]);
    assert.match(client.ask('xinfo groups old'), /entries-read\|:1\|\$3\|lag\|:2\|$/);
  });

  it('restores the dumps of several Redis versions, which then round-trip through DUMP', () => {
    const restored = new Set<string>();
    for (const { version, key, dump } of dumps) {
      const name = `${key} of ${version}`;
      // The same value, built by the commands that built the dump.
      const reference = fakeServer(new FakeNode()).client;
      for (const command of DUMPED_VALUES[key]!) reference.askArgs(command);
      const { client } = fakeServer(new FakeNode());
      const reply = client.askArgs(['restore', key, '0', dump]);
      assert.equal(reply, '+OK|', name);
      if (key === 'given-back') {
        // Only Redis 8.8 has a command that releases a pending entry. Check that another consumer can claim it.
        const claim = 'xautoclaim given-back group bob 1000 0 justid';
        const redumped = client.send(['dump', key]).reply as Uint8Array;
        assert.equal(
          client.askArgs(['restore', 'again', '0', redumped]),
          '+OK|',
          'every pending entry has a consumer',
        );
        assert.equal(client.ask(claim), '*3|$3|0-0|*1|$3|5-1|*0|', name);
        continue;
      }
      const idle = /\$4\|idle\|:\d+\||\$8\|inactive\|:\d+\||:\d{3,}\|:1\|/g;
      const expected = contentOf(reference, key).map((text) => text.replace(idle, ''));
      assert.deepEqual(
        contentOf(client, key).map((text) => text.replace(idle, '')),
        expected,
        name,
      );
      const redumped = client.send(['dump', key]).reply as Uint8Array;
      assert.equal(client.askArgs(['restore', 'again', '0', redumped]), '+OK|');
      assert.deepEqual(contentOf(client, 'again'), contentOf(client, key), name);
      restored.add(`${version} ${dump[0]}`);
    }
    assert.ok(restored.size > 25, `${restored.size} encodings`);
  });

  it('refuses a truncated, corrupted or newer payload, and stores nothing', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const wrong = '-ERR DUMP payload version or checksum are wrong|';
    const [{ dump }] = dumps as [(typeof dumps)[0]];
    for (let length = 0; length < dump.length; length++)
      assert.equal(client.askArgs(['restore', 'k', '0', dump.subarray(0, length)]), wrong);
    for (let at = 0; at < dump.length; at++) {
      const damaged = dump.map((byte, index) => (index === at ? byte ^ 1 : byte));
      assert.equal(client.askArgs(['restore', 'k', '0', damaged]), wrong);
    }
    const writer = new RdbWriter(10);
    writer.raw(dump.subarray(0, -10));
    assert.equal(client.askArgs(['restore', 'k', '0', writer.finish(18)]), wrong, 'a later version');
    assert.equal(node.rows.size, 0);
  });

  it('restores or refuses corrupted content that has a valid checksum', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const prng = new Prng(1);
    const replies = new Set<string>();
    for (let i = 0; i < 1000; i++) {
      const content = prng.pick(dumps).dump.slice(0, -10);
      const corruptibleBytes = prng.chance(0.7) ? Math.min(40, content.length) : content.length;
      for (let left = prng.between(1, 3); left > 0; left--)
        content[prng.below(corruptibleBytes)] = prng.below(256);
      const length = prng.chance(0.2) ? prng.below(content.length) : content.length;
      const reply = client.askArgs(['restore', 'k', '0', withFooter(content.subarray(0, length))]);
      replies.add(reply.replace(/\d+/g, 'N'));
      assert.match(reply, /^(\+OK|-ERR Bad data format)\|$/);
      assert.equal(client.ask('exists k'), reply === '+OK|' ? ':1|' : ':0|');
      contentOf(client, 'k');
      client.ask('del k');
    }
    assert.equal(replies.size, 2, 'some corrupted payloads are still readable');
  });

  it('has the options and errors of Redis', () => {
    const { client } = fakeServer(new FakeNode());
    client.ask('set a text');
    const dump = client.send(['dump', 'a']).reply as Uint8Array;
    const restore = (key: string, ttl: string, ...options: string[]): string =>
      client.askArgs(['restore', key, ttl, dump, ...options]);
    assert.equal(restore('a', '0'), '-BUSYKEY Target key name already exists.|');
    assert.equal(restore('a', '0', 'replace'), '+OK|');
    assert.equal(restore('b', '1000', 'idletime', '5'), '+OK|');
    assert.equal(client.ask('pttl b'), ':1000|');
    assert.equal(restore('c', '1700000005000', 'absttl', 'freq', '7'), '+OK|');
    assert.equal(client.ask('pttl c'), ':5000|');
    assert.equal(restore('a', '1', 'absttl', 'replace'), '+OK|');
    assert.equal(client.ask('exists a'), ':0|', 'the key has already expired');
    assert.equal(restore('d', '-1'), '-ERR Invalid TTL value, must be >= 0|');
    assert.equal(restore('d', 'x'), '-ERR value is not an integer or out of range|');
    assert.equal(restore('d', '0', 'freq', '256'), '-ERR Invalid FREQ value, must be >= 0 and <= 255|');
    assert.equal(restore('d', '0', 'idletime', '-1'), '-ERR Invalid IDLETIME value, must be >= 0|');
    assert.equal(restore('d', '0', 'idletime', '1', 'freq', '1'), '-ERR syntax error|');
    assert.equal(client.askArgs(['restore-asking', 'e', '0', dump]), '+OK|');
    client.ask('rpush list x');
    assert.equal(restore('list', '0', 'replace'), '+OK|');
    assert.equal(client.ask('get list'), '$4|text|');
    assert.equal(client.ask('dump none'), '$-1|');
  });
});

const hexOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
/** The RDB version in the footer of a payload. */
const versionOf = (dump: Uint8Array): number => dump.at(-10)!;

describe('listpack back-lengths', () => {
  // The length of a string, and the back-length that Redis 7.2.11 (long) and Redis 8.8.0 or Valkey 9.1.0 (short) write after it.
  const backLengths = [
    [125, '7f', '7f'],
    [126, '0180', '0180'],
    [16_377, '7ffe', '7ffe'],
    [16_378, '00ffff', '7fff'],
    [16_379, '018080', '018080'],
    [2_097_145, '7ffffe', '7ffffe'],
    [2_097_146, '00ffffff', '7fffff'],
    [2_097_147, '01808080', '01808080'],
  ] as const;

  it('are written and read in both forms, at and around each boundary', () => {
    for (const [length, long, short] of backLengths) {
      for (const [form, expected] of Object.entries({ long, short })) {
        const writer = new ListpackWriter(form as 'long' | 'short');
        writer.text(new Uint8Array(length).fill(0x78));
        writer.integer(0n);
        const pack = writer.take();
        assert.equal(
          hexOf(pack.subarray(pack.lastIndexOf(0x78) + 1)),
          `${expected}0001ff`,
          `${length} ${form}`,
        );
        assert.deepEqual(
          [...listpackValues(pack)].map((value) => value.length),
          [length, 1],
        );
      }
    }
  });

  it('follow the server that DURE.DUMP names, and DUMP is marked so that newer servers refuse it', () => {
    const { client } = fakeServer(new FakeNode());
    client.askArgs(['xadd', 'log', '1-1', 'f', 'x'.repeat(16_378)]);
    for (const [command, backLength, isMarked] of [
      ['dump log', '00ffff', true],
      ['dure.dump log redis 7.2.11', '00ffff', false],
      ['dure.dump log redis 8.6', '00ffff', false],
      ['dure.dump log valkey 9.0.3', '00ffff', false],
      ['dure.dump log REDIS 8.8.0', '7fff', false],
      ['dure.dump log redis 8.10.0', '7fff', false],
      ['dure.dump log VALKEY 9.1.0', '7fff', false],
    ] as const) {
      const dump = client.send(command.split(' ')).reply as Uint8Array;
      assert.ok(hexOf(dump).includes(`7878${backLength}0401ff`), command);
      assert.equal(versionOf(dump), isMarked ? 0 : 10, command);
      // The entry count comes first in the listpack, after the number of its elements.
      assert.ok(hexOf(dump).includes(isMarked ? '0a00813102' : '0a000101'), command);
      assert.equal(client.askArgs(['restore', 'again', '0', dump, 'replace']), '+OK|', command);
      assert.equal(client.ask('xrange again - +'), client.ask('xrange log - +'));
    }
  });
});

describe('DURE.DUMP', () => {
  it('writes field expiry in the encoding of the server that it names', () => {
    const { client } = fakeServer(new FakeNode());
    client.ask('hset h a x b y');
    client.ask('hpexpireat h 4102444800000 fields 1 a');
    const dumpOf = (command: string): Uint8Array => client.send(command.split(' ')).reply as Uint8Array;
    // As Valkey 9.1.0 dumps it: each field, its value, and its expiry or -1.
    const forValkey = dumpOf('dure.dump h valkey 9.0.0');
    assert.equal(
      hexOf(forValkey.subarray(0, -8)),
      '16020161017800d8c32cbb03000001620179ffffffffffffffff5000',
    );
    assert.equal(client.askArgs(['restore', 'again', '0', forValkey]), '+OK|');
    assert.deepEqual(contentOf(client, 'again'), contentOf(client, 'h'));
    assert.deepEqual(dumpOf('dure.dump h redis 7.4'), dumpOf('dump h'));
    for (const server of ['redis 7.2.11', 'valkey 8.1.4'])
      assert.match(client.ask(`dure.dump h ${server}`), /^-ERR the hash has fields that expire/);
    client.ask('hpersist h fields 1 a');
    assert.equal(versionOf(dumpOf('dure.dump h valkey 8.1.4')), 9);
  });

  it('refuses an unknown server and a malformed version', () => {
    const { client } = fakeServer(new FakeNode());
    assert.equal(client.ask('dure.dump k redis 8.8'), '$-1|');
    assert.equal(client.ask('dure.dump k other 1.0'), '-ERR syntax error|');
    assert.match(client.ask('dure.dump k valkey 9'), /^-ERR invalid server version/);
  });
});
