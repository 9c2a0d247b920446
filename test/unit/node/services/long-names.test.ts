/** An index that abbreviates long names gives the same replies as one that holds them in full, and uses less memory. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { OPERATIONS } from '../../../../sim/world/resp.ts';
import { ABBREVIATIONS } from '../../../../src/adapters/abbreviations.ts';
import { byteString } from '../../../../src/base/bytes.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { PART_LIMITS, type PartLimits } from '../../../../src/rows/parts.ts';
import { clusterWithClient } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';

function begin(parts: PartLimits) {
  const { cluster, client } = clusterWithClient('n3', { updates: OPERATIONS, limits: { parts } });
  const tag = `{${cluster.keyOf('n1', 'n2', 'n3')}}`;
  return { cluster, client, tag };
}

/** Few letters make ties in a prefix of two bytes common. Names of four bytes and more are abbreviated. */
function drawName(prng: Prng): string {
  return Array.from({ length: prng.between(1, 6) }, () => prng.pick(['a', 'b', 'c'])).join('');
}

function drawCommands(prng: Prng, tag: string): string[][] {
  const name = (): string => drawName(prng);
  const times = (one: () => string[]): string[] => Array.from({ length: prng.between(1, 12) }, one).flat();
  const names = (): string[] => times(() => [name()]);
  const score = (): string => `${prng.below(3)}`;
  const bound = (): string => prng.pick(['[', '(']) + name();
  const rank = (): string => `${prng.between(-20, 20)}`;
  const [s, t, z, y, h] = ['s', 't', 'z', 'y', 'h'].map((key) => tag + key) as [string, ...string[]];
  const [set, sorted] = [prng.pick([s, t!]), prng.pick([z!, y!])];
  const draw = (): string[] =>
    prng.pick([
      ...Array(3).fill(() => ['SADD', set, ...names()]),
      ...Array(4).fill(() => ['ZADD', sorted, ...times(() => [score(), name()])]),
      ...Array(2).fill(() => ['HSET', h!, ...times(() => [name(), name()])]),
      () => ['SREM', set, ...names()],
      () => ['SMISMEMBER', set, ...names()],
      () => ['SMOVE', s, t!, name()],
      () => [prng.pick(['SINTER', 'SUNION', 'SDIFF']), s, t!],
      () => ['SMEMBERS', set],
      () => ['SORT', prng.pick([set, sorted]), 'BY', 'nosort'],
      () => ['SSCAN', set, `${prng.u32()}`, 'COUNT', '5'],
      () => ['ZSCAN', sorted, `${prng.u32()}`, 'COUNT', '5'],
      () => ['ZREM', sorted, ...names()],
      () => ['ZINCRBY', sorted, prng.pick(['1', '-1', '0']), name()],
      () => [prng.pick(['ZRANK', 'ZREVRANK', 'ZSCORE']), sorted, name()],
      () => ['ZRANGE', sorted, rank(), rank(), 'WITHSCORES'],
      () => ['ZRANGEBYSCORE', sorted, score(), score(), 'LIMIT', '2', '30'],
      () => [prng.pick(['ZRANGEBYLEX', 'ZREVRANGEBYLEX', 'ZLEXCOUNT']), sorted, bound(), bound()],
      () => ['ZREMRANGEBYLEX', sorted, `[${name()}aa`, `[ab${name()}`],
      () => [prng.pick(['ZPOPMIN', 'ZPOPMAX']), sorted, '2'],
      () => ['ZINTER', '2', z!, y!, 'WITHSCORES'],
      () => ['HDEL', h!, ...names()],
      () => ['HMGET', h!, ...names()],
      () => [prng.pick(['HGETALL', 'HKEYS', 'HVALS']), h!],
      () => ['HSCAN', h!, `${prng.u32()}`],
      () => ['HPEXPIRE', h!, '1000000', 'FIELDS', '1', name()],
      () => (prng.chance(0.1) ? ['ZUNIONSTORE', y!, '2', z!, s] : ['ZCARD', y!]),
      () => (prng.chance(0.1) ? ['COPY', s, t!, 'REPLACE'] : ['SCARD', t!]),
    ])();
  return prng.chance(0.15) ? [['MULTI'], draw(), draw(), draw(), ['EXEC']] : [draw()];
}

describe('abbreviated names', () => {
  const small = { headBytes: 100, partBytes: 200, standbyBytes: 200 };

  for (const [seed, cachedBytesMax] of [1e9, 1e9, 1].entries()) {
    it(`give the same replies through failovers, with a cache of ${cachedBytesMax} bytes, seed ${seed}`, () => {
      let digests = 0;
      const digestOf = (name: string): Uint8Array => {
        digests++;
        return ABBREVIATIONS.digestOf(name);
      };
      const abbreviations = { nameBytesMin: 4, prefixBytes: 2, digestOf };
      const [plain, abbreviating] = [begin(small), begin({ ...small, cachedBytesMax, abbreviations })];
      const prng = new Prng(seed);
      for (let step = 0; step < 1200; step++) {
        if (step % 400 === 200) abbreviating.cluster.kill('n1');
        if (step % 400 === 300) abbreviating.cluster.restart('n1');
        if (step % 20 === 0) abbreviating.cluster.advance(step % 100 === 0 ? 1100 : 50, 25);
        const commands = drawCommands(prng, plain.tag);
        const reply = abbreviating.client.askAndWait(...commands);
        assert.equal(reply, plain.client.askAndWait(...commands), `${step}: ${commands.join('; ')}`);
        assert.doesNotMatch(reply, /^-/);
      }
      assert.ok(digests > 1000, `${digests} digests`);
    });
  }

  const memberOf = (number: number): string => String(number).padStart(5000, 'x');
  const parts = { ...PART_LIMITS, abbreviations: ABBREVIATIONS, indexBytesMax: 400_000, cachedBytesMax: 1 };

  /** Writes 400 elements, which are five times the limit of an index. */
  function filled(commandOf: (key: string, number: number) => string[]) {
    const { cluster, client, tag } = begin(parts);
    for (let number = 0; number < 400; number++)
      assert.equal(client.askAndWait(commandOf(tag, number)), ':1|');
    const ask = (command: string, ...args: string[]): string => client.askAndWait([command, tag, ...args]);
    return { cluster, client, tag, ask };
  }

  it('let a set exceed the memory limit, and be read by a scan but not in one reply', () => {
    const { cluster, client, tag, ask } = filled((key, number) => ['SADD', key, memberOf(number)]);
    assert.equal(ask('SMISMEMBER', memberOf(399), memberOf(400)), '*2|:1|:0|');
    assert.match(ask('SMEMBERS'), /^-ERR more than 100000 bytes of members .*use ranges or a scan/);
    assert.match(ask('DUMP'), /^-ERR the collection is \d+ bytes .*read it in ranges/);
    assert.match(ask('RENAME', `${tag}other`), /^-ERR more than .*nothing was written/);
    const found = new Set<string>();
    let cursor = '0';
    do {
      const answer = client.send(['SSCAN', tag, cursor, 'COUNT', '15']);
      advanceUntil(cluster, () => !answer.pending);
      const [next, members] = answer.reply as [Uint8Array, Uint8Array[]];
      for (const member of members) found.add(byteString(member));
      cursor = byteString(next);
    } while (cursor !== '0');
    assert.deepEqual(found, new Set(Array.from({ length: 400 }, (_, number) => memberOf(number))));
    const popped = ask('SPOP').split('|')[1]!;
    assert.ok(found.has(popped));
    assert.deepEqual([ask('SISMEMBER', popped), ask('SCARD')], [':0|', ':399|']);
  });

  it('return values of any size from the parts of a hash', () => {
    const { client, tag } = begin({ ...PART_LIMITS, abbreviations: ABBREVIATIONS });
    const sizes = [20_000, 0, 1, 1023, 300_000, 0, 5000, 262_144, 1];
    const pairs = sizes.map((size, at) => [`${at}`.padEnd(600), `${at}`.repeat(size)]);
    for (const pair of pairs) assert.equal(client.askAndWait(['HSET', tag, ...pair]), ':1|');
    const answer = client.askAndWait(['HVALS', tag]);
    assert.ok(answer === `*9|${pairs.map(([, value]) => `$${value!.length}|${value}|`).join('')}`);
  });

  it('let a sorted set exceed the memory limit, and be read and removed in ranges', () => {
    const { ask } = filled((key, number) => ['ZADD', key, `${-number}`, memberOf(number)]);
    assert.equal(ask('ZRANGE', '1', '1'), `*1|$5000|${memberOf(398)}|`);
    assert.equal(ask('ZRANK', memberOf(0)), ':399|');
    assert.match(ask('ZRANGE', '0', '-1'), /^-ERR more than 100000 bytes/);
    // Member order needs all names, because they share their prefix.
    assert.match(ask('ZLEXCOUNT', '[a', '+'), /^-ERR the collection has reached/);
    assert.equal(ask('ZREMRANGEBYSCORE', '-9', '0'), ':10|');
    assert.equal(ask('ZREMRANGEBYRANK', '0', '-1'), ':390|');
  });

  it('stay in memory, within its limit, if they tie in score and prefix', () => {
    const { client, tag } = begin(parts);
    let added = 0;
    while (added < 400 && client.askAndWait(['ZADD', tag, '1', memberOf(999 - added)]) === ':1|') added++;
    assert.ok(added > 50 && added < 80, `${added} members`);
    assert.equal(client.askAndWait(['ZRANGE', tag, '0', '0']), `*1|$5000|${memberOf(1000 - added)}|`);
  });
});
