/** A string in chunks gives the same replies as one in a single row, and never mixes concurrent versions. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { OPERATIONS } from '../../../sim/world/resp.ts';
import { Prng } from '../../../src/base/prng.ts';
import { KIND_CHUNKED } from '../../../src/rows/names.ts';
import type { PartLimits } from '../../../src/rows/parts.ts';
import { KIND_STRING, rowKind } from '../../../src/rows/row.ts';
import type { PumpedOptions } from '../../support/pumped-cluster.ts';
import { awaitReplies, CommandCluster, type PumpedClient, shown } from '../../support/pumped-commands.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';

const plain: PartLimits = { headBytes: 40, partBytes: 60, standbyBytes: 100 };
const chunked: PartLimits = { ...plain, stringBytes: 50 };

function begin(parts: PartLimits, options: PumpedOptions = {}) {
  const cluster = new CommandCluster({ updates: OPERATIONS, limits: { parts }, ...options });
  const clients = cluster.clients();
  const kindOf = (key: string, id = 'n1'): number | undefined => {
    cluster.advance(20);
    const row = cluster.stored(id, key);
    return row && rowKind(row);
  };
  return { cluster, clients, kindOf };
}

const keys = ['{k}a', '{k}b'];

function drawCommands(prng: Prng): string[][] {
  const text = (most: number): string =>
    Array.from({ length: prng.below(most) }, () => prng.pick(['a', 'z', '\x7f', '\0'])).join('');
  const bit = (): string => `${prng.below(3000)}`;
  const index = (): string => `${prng.between(-400, 400)}`;
  const type = (): string => prng.pick(['u1', 'u7', 'i13', 'u63', 'i64']);
  const draw = (key = prng.pick(keys), other = prng.pick(keys)): string[] =>
    prng.pick([
      ...Array(3).fill(() => ['SETBIT', key, bit(), prng.pick(['0', '1'])]),
      ...Array(3).fill(() => ['SETRANGE', key, `${prng.below(400)}`, text(100)]),
      ...Array(3).fill(() => ['APPEND', key, text(40)]),
      ...Array(2).fill(() => ['BITFIELD', key, 'INCRBY', type(), bit(), index(), 'GET', type(), bit()]),
      () => ['BITFIELD', key, 'OVERFLOW', 'FAIL', 'SET', type(), bit(), index()],
      () => ['BITFIELD_RO', key, 'GET', type(), bit()],
      () => ['GETBIT', key, bit()],
      () => ['GETRANGE', key, index(), index()],
      () => ['BITCOUNT', key, index(), index(), prng.pick(['BIT', 'BYTE'])],
      () => ['BITPOS', key, prng.pick(['0', '1']), index()],
      () => [prng.pick(['STRLEN', 'BITCOUNT', 'TYPE', 'EXISTS', 'PEXPIRETIME', 'DUMP']), key],
      () => [prng.pick(['INCR', 'HLEN', 'PFCOUNT', 'SORT', 'PERSIST']), key],
      () => ['GET', key],
      () => ['MGET', key, other],
      () => ['LCS', key, other, 'LEN'],
      () => ['OBJECT', 'ENCODING', key],
      () => ['PEXPIREAT', key, `${4e12 + prng.below(10)}`],
      () =>
        prng.pick([
          ['DEL', key],
          ['GETDEL', key],
          ['GETEX', key, 'PERSIST'],
          ['GETSET', key, text(200)],
          ['SET', key, text(200)],
          ['SET', key, text(200), 'XX', 'KEEPTTL'],
          ['BITOP', 'XOR', key, key, other],
          ['RENAME', key, other],
          ['COPY', key, other, 'REPLACE'],
        ]),
    ])();
  const commands = Array.from({ length: prng.between(1, 4) }, () => draw());
  return prng.chance(0.3) ? [['MULTI'], ...commands, ['EXEC']] : commands;
}

describe('a chunked string', () => {
  for (const nodes of [1, 3, 5]) {
    it(`answers random pipelines and transactions like a plain one, on ${nodes} nodes`, () => {
      const prng = new Prng(nodes);
      const worlds = [begin(plain, { nodes }), begin(chunked, { nodes })];
      let chunkedRounds = 0;
      for (let round = 0; round < 500; round++) {
        const commands = drawCommands(prng);
        const at = prng.below(nodes);
        const [expected, actual] = worlds.map(({ cluster, clients }) => {
          return awaitReplies(
            cluster,
            commands.map((command) => clients[at]!.send(command)),
          );
        });
        assert.deepEqual(actual, expected, `round ${round}: ${JSON.stringify(commands)}`);
        const { cluster, kindOf } = worlds[1]!;
        if (round % 10 === 0 && cluster.ids.some((id) => kindOf(keys[0]!, id) === KIND_CHUNKED))
          chunkedRounds++;
      }
      assert.ok(chunkedRounds > 10);
    });
  }

  it('is a string to SCAN, SORT, DURE.GET, MOVE and WATCH, and expires', () => {
    const { cluster, clients, kindOf } = begin(chunked);
    const client = clients[0]!;
    const value = `$101|${'v'.repeat(100)}w|`;
    client.askAndWait(['SET', 'k', 'v'.repeat(100)], 'RPUSH list k');
    assert.equal(kindOf('k'), KIND_STRING);
    client.askAndWait('APPEND k w');
    assert.equal(kindOf('k'), KIND_CHUNKED);
    assert.match(client.askAndWait('SCAN 0 TYPE string COUNT 100000'), /\*1\|\$1\|k\|$/);
    assert.equal(client.askAndWait('SORT list BY nosort GET *'), `*1|${value}`);
    assert.ok(client.askAndWait('DURE.GET k').includes(value));
    assert.equal(client.askAndWait('WATCH k', 'MULTI', 'STRLEN k', 'EXEC'), '*1|:101|');
    client.askAndWait('WATCH k');
    clients[1]!.askAndWait('SETRANGE k 0 v');
    assert.match(client.askAndWait('MULTI', 'STRLEN k', 'EXEC'), /^(\*-1|\$-1|_)\|$/);
    assert.equal(client.askAndWait('MOVE k 1', 'SELECT 1', 'GET k'), value);
    client.askAndWait('APPEND k x', 'PEXPIRE k 100');
    cluster.advance(200);
    assert.equal(client.askAndWait('SETBIT k 799 0', 'GET k'), `$100|${'\0'.repeat(100)}|`);
  });

  for (const command of ['SETRANGE k 0 minority', 'SET k minority', 'DEL k']) {
    it(`loses whole to ${command} without a majority, also if the majority changes it later`, () => {
      const { cluster, clients } = begin(chunked);
      const [one, , three] = clients as [PumpedClient, PumpedClient, PumpedClient];
      one.askAndWait(['SET', 'k', 'v'.repeat(200)], 'APPEND k w');
      cluster.advance(100);
      cluster.isolate('n3');
      cluster.advance(20_000, 50);
      assert.doesNotMatch(three.askAndWait(`DURE.WITH PA/EL DO ${command}`), /^-/);
      const expected = three.askAndWait('DURE.WITH PA/EL DO GET k');
      cluster.advance(100);
      assert.equal(one.askAndWait('SETRANGE k 100 majority'), ':201|');
      cluster.healAll();
      cluster.advance(20_000, 50);
      for (const client of clients) assert.equal(client.askAndWait('GET k'), expected);
      one.askAndWait('SETRANGE k 300 again');
      assert.equal(three.askAndWait('GETRANGE k 100 107').includes('majority'), false);
    });
  }

  it('outlives the collection of tombstones, and is read and changed by the leaders of other groups', () => {
    const limits = { parts: chunked, repairIntervalMs: 1000, horizonMarginMs: 10_000 };
    const { cluster, clients } = begin(chunked, { nodes: 5, limits });
    clients[0]!.askAndWait(['SET', 'k', 'v'.repeat(200)], 'APPEND k w');
    cluster.advance(60_000, 200);
    for (const [at, client] of clients.entries()) {
      assert.equal(client.askAndWait(`MGET k absent${at}`), `*2|$201|${'v'.repeat(200)}w|$-1|`);
      assert.equal(client.askAndWait('MULTI', `INCR n${at}`, 'SETRANGE k 0 v', 'EXEC'), '*2|:1|:201|');
    }
  });

  /** Runs a command on a hash that becomes a chunked string after the command's first read. */
  function raceWithHash(command: (key: string, other: string) => string, options: PumpedOptions = {}) {
    const { cluster, clients, kindOf } = begin(chunked, { nodes: 5, ...options });
    const [reader, writer] = clients as [PumpedClient, PumpedClient];
    const key = cluster.keyNotAt('n1');
    const other = cluster.keyOf('n1');
    writer.askAndWait(`HSET ${key} field value`);
    const held: (() => void)[] = [];
    reader.held = held;
    const answer = reader.send(command(key, other));
    held.shift()!();
    advanceUntil(cluster, () => held.length > 0);
    writer.askAndWait(`DEL ${key}`, ['SETRANGE', key, '0', 'v'.repeat(200)]);
    reader.held = undefined;
    held.shift()!();
    advanceUntil(cluster, () => !answer.pending);
    return {
      reply: shown(answer),
      kindOfOther: kindOf(other),
      valueOfOther: writer.askAndWait(`GET ${other}`),
    };
  }

  it('is a string to a DURE.GET that first found a hash', () => {
    assert.match(raceWithHash((key) => `DURE.GET ${key}`).reply, /\|\$200\|v{200}\|$/);
  });

  it('is a string to a DEBUG OBJECT that first found a hash', () => {
    assert.match(raceWithHash((key) => `DEBUG OBJECT ${key}`).reply, / encoding:raw /);
  });

  it('is copied as one row by a leaderless COPY that first found a hash', () => {
    assert.deepEqual(
      raceWithHash((key, other) => `DURE.WITH PA/EL DO COPY ${key} ${other}`, { crossSlot: 'split' }),
      { reply: ':1|', kindOfOther: KIND_STRING, valueOfOther: `$200|${'v'.repeat(200)}|` },
    );
  });

  it('is whole in a snapshot', () => {
    const { cluster, clients } = begin(chunked);
    clients[0]!.askAndWait(['SET', 'k', 'v'.repeat(200)], 'APPEND k w', 'SETRANGE k 0 u');
    const found: unknown[] = [];
    let isOver = false;
    cluster.node('n2').readSnapshot((error, reader) => {
      assert.ifError(error);
      const next = (): void =>
        reader!.next((failure, read) => {
          assert.ifError(failure);
          for (const { key, content } of read ?? []) found.push([key, content]);
          isOver = read === undefined;
          if (isOver) reader!.close();
          else next();
        });
      next();
    });
    advanceUntil(cluster, () => isOver);
    assert.deepEqual(found, [['k', new TextEncoder().encode(`u${'v'.repeat(199)}w`)]]);
  });

  it('stays in one row if several sites may write it, but not if one log spans them', () => {
    for (const [options, kind] of [
      [{ policy: 'PA/EC' }, KIND_STRING],
      [{}, KIND_CHUNKED],
    ] as const) {
      const { clients, kindOf } = begin(chunked, {
        nodes: 6,
        sites: ['a', 'a', 'a', 'b', 'b', 'b'],
        ...options,
      });
      assert.equal(clients[0]!.askAndWait('SETRANGE k 200 x'), ':201|');
      assert.equal(kindOf('k'), kind);
    }
  });
});
