/**
 * The merge rules of docs/concepts/weaker-policies.md, whose table shows the less obvious cases: commands run on both sides
 * of a network partition, and every node is read after it heals. Each side is the later one in turn, and collections are
 * stored in one row or in several.
 */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import type { PolicyPreset } from '../../../../src/policy/policy.ts';
import { isHeadKey, rowKeyOf } from '../../../../src/rows/key.ts';
import { PART_LIMITS, type PartLimits } from '../../../../src/rows/parts.ts';
import { fakeServer, showReply } from '../../../support/fake-server.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

/** Commands, and the reply that each must get. */
type Replies = Readonly<Record<string, string | RegExp>>;

interface Rule {
  /** The row of the table. The commands in backticks in the first two cells are sent. */
  readonly line: readonly [one: string, other: string, afterwards: string];
  /** Commands that run before the partition. */
  readonly given: readonly string[];
  /** The reply that both sides get during the partition. */
  readonly replyOnBothSides?: RegExp;
  /** How long the second side waits. It is then always the later one. */
  readonly pauseMs?: number;
  /** True if the case raises the type-conflict alarm. */
  readonly isAlarm?: boolean;
  /** The expected replies at every node. */
  readonly reads: Replies;
  /** Replaces `reads` if the first side was the later one. */
  readonly readsIfOneIsLater?: Replies;
  /** A write after the partition has healed, and the expected replies after it. */
  readonly next?: readonly [command: string, reads: Replies];
}

const text = ['SET k 10'];
const hash = ['HSET k a 1 b 1 c 1'];
const set = ['SADD k a b c'];
const sorted = ['ZADD k 1 a 2 b 3 c'];
const list = ['RPUSH k a b c'];
const stream = ['XADD k 1-0 F a', 'XADD k 2-0 F b', 'XADD k 3-0 F c'];
const group = [...stream, 'XGROUP CREATE k G $'];

const fields = (reply: string): Replies => ({
  'HGETALL k': reply,
  'HLEN k': `${reply.split(' ').length / 2}`,
});
const members = (reply: string): Replies => ({
  'SMEMBERS k': reply,
  'SCARD k': `${reply.split(' ').length}`,
});
const scores = (reply: string): Replies => ({ 'ZRANGE k 0 -1 WITHSCORES': reply });
const elements = (reply: string | RegExp): Replies => ({ 'LRANGE k 0 -1': reply });
const gone: Replies = { 'EXISTS k': '0', 'TYPE k': 'none' };

const ofCollections: readonly Rule[] = [
  {
    line: ['`SADD k x`', '`SADD k y`', 'both stay'],
    given: set,
    reads: members('a b c x y'),
  },
  {
    line: ['`SREM k a`', '`SADD k x`', '`a` is gone, `x` stays'],
    given: set,
    reads: members('b c x'),
  },
  {
    line: ['`SADD k x`, `SREM k x`', '`SADD k x`', '`x` stays'],
    given: set,
    reads: members('a b c x'),
  },
  {
    line: ['`SREM k a`', '`SADD k a`', '`a` stays, although `SADD` returned 0'],
    given: set,
    reads: members('a b c'),
    next: ['SREM k a', members('b c')],
  },
  {
    line: ['`HSET k x 1`', '`HSET k y 2`', 'both stay'],
    given: hash,
    reads: fields('a 1 b 1 c 1 x 1 y 2'),
  },
  {
    line: ['`HSET k a 2`', '`HSET k a 3`', 'the later value'],
    given: hash,
    reads: fields('a 3 b 1 c 1'),
    readsIfOneIsLater: fields('a 2 b 1 c 1'),
    next: ['HDEL k a', fields('b 1 c 1')],
  },
  {
    line: ['`HDEL k a`', '`HSET k a 2`', '`a` stays, with 2'],
    given: hash,
    reads: fields('a 2 b 1 c 1'),
  },
  {
    line: ['`HDEL k a`', '`HSET k a 1` (unchanged)', '`a` stays'],
    given: hash,
    reads: fields('a 1 b 1 c 1'),
  },
  {
    line: [
      '`HINCRBY k a 2`',
      '`HINCRBY k a 3`',
      'in different sites, the sum; otherwise the later result, and **the other increment is lost**',
    ],
    given: hash,
    reads: fields('a 4 b 1 c 1'),
    readsIfOneIsLater: fields('a 3 b 1 c 1'),
  },
  {
    line: ['`HEXPIRE k 100 FIELDS 1 a`', '`HSET k a 2`', '`a` has 2, and does not expire'],
    given: hash,
    reads: { ...fields('a 2 b 1 c 1'), 'HTTL k FIELDS 1 a': '-1' },
    next: ['HDEL k a', fields('b 1 c 1')],
  },
  {
    line: ['`HPERSIST k FIELDS 1 a`', '`HSET k a 2`', '`a` has 2'],
    given: [...hash, 'HEXPIRE k 100 FIELDS 1 a'],
    reads: fields('a 2 b 1 c 1'),
  },
  {
    line: ['`HSET k a 2`, `HEXPIRE k 100 FIELDS 1 a`', '`HSET k a 3`', 'the later value, with its expiry'],
    given: hash,
    reads: { ...fields('a 3 b 1 c 1'), 'HTTL k FIELDS 1 a': '-1' },
    readsIfOneIsLater: { ...fields('a 2 b 1 c 1'), 'HTTL k FIELDS 1 a': /^[89]\d$/ },
  },
  {
    line: ['`HEXPIRE k 100 FIELDS 1 a`', '`HDEL k a`', '**`a` stays** until it expires'],
    given: hash,
    reads: { ...fields('a 1 b 1 c 1'), 'HTTL k FIELDS 1 a': /^[89]\d$/ },
  },
  {
    line: ['`ZADD k 4 x`', '`ZADD k 5 y`', 'both stay'],
    given: sorted,
    reads: scores('a 1 b 2 c 3 x 4 y 5'),
  },
  {
    line: ['`ZADD k 4 a`', '`ZADD k 5 a`', 'the later score'],
    given: sorted,
    reads: scores('b 2 c 3 a 5'),
    readsIfOneIsLater: scores('b 2 c 3 a 4'),
    next: ['ZREM k a', scores('b 2 c 3')],
  },
  {
    line: ['`ZREM k a`', '`ZADD k 5 a`', '`a` stays, with 5'],
    given: sorted,
    reads: scores('b 2 c 3 a 5'),
  },
  {
    line: ['`ZREM k a`', '`ZADD k 1 a` (unchanged)', '`a` stays'],
    given: sorted,
    reads: scores('a 1 b 2 c 3'),
  },
  {
    line: ['`ZREM k a`', '`ZADD k NX 1 a`', '`a` is gone: the `ZADD` wrote nothing'],
    given: sorted,
    reads: scores('b 2 c 3'),
  },
  {
    line: ['`ZREM k a`', '`ZINCRBY k 5 a`', '`a` stays, with its old score plus 5'],
    given: sorted,
    reads: scores('b 2 c 3 a 6'),
  },
  {
    line: [
      '`ZINCRBY k 4 a`',
      '`ZINCRBY k 5 a`',
      'in different sites, the sum; otherwise the later result, and **the other increment is lost**',
    ],
    given: sorted,
    reads: scores('b 2 c 3 a 6'),
    readsIfOneIsLater: scores('b 2 c 3 a 5'),
  },
  {
    line: [
      '`RPUSH k v`, `RPUSH k w`',
      '`RPUSH k x`, `RPUSH k y`',
      '`v w x y` or `x y v w`, never interleaved',
    ],
    given: list,
    reads: elements(/^a b c (?:v w x y|x y v w)$/),
  },
  {
    line: ['`LPOP k`', '`LPOP k`', '**both receive the same element**; it is gone'],
    given: list,
    replyOnBothSides: /^a$/,
    reads: elements('b c'),
  },
  {
    line: ['`LPOP k`', '`LSET k 0 x`', '`x` replaces the popped element'],
    given: list,
    reads: elements('x b c'),
  },
  {
    line: ['`LREM k 0 b`', '`LSET k 1 x`', '`x` replaces `b`'],
    given: list,
    reads: elements('a x c'),
  },
  {
    line: ['`LTRIM k 0 0`', '`RPUSH k x`', 'the first element and `x`, which `LTRIM` did not see'],
    given: list,
    reads: elements('a x'),
  },
  {
    line: ['`XADD k * F x`', '`XADD k * F y`', 'both stay'],
    given: stream,
    reads: { 'XRANGE k 4 +': /^\d+-0 F x \d+-0 F y$/, 'XLEN k': '5' },
    readsIfOneIsLater: { 'XRANGE k 4 +': /^\d+-0 F y \d+-0 F x$/, 'XLEN k': '5' },
  },
  {
    line: [
      '`XADD k 7-* F x`',
      '`XADD k 7-* F y`',
      'both stay, with the same id; likewise with `*` in the same millisecond',
    ],
    given: stream,
    reads: { 'XRANGE k 4 +': /^7-0 F (?:x 7-0 F y|y 7-0 F x)$/, 'XLEN k': '5' },
  },
  {
    line: ['`XADD k 7-0 F x`', '`XADD k 7-0 F y`', 'both stay, with the same id'],
    given: stream,
    reads: { 'XRANGE k 4 +': /^7-0 F (?:x 7-0 F y|y 7-0 F x)$/, 'XLEN k': '5' },
  },
  {
    line: [
      '`XADD k 9-* F x`, `XREADGROUP GROUP G C1 STREAMS k >`',
      '`XADD k 7-* F y`',
      'the consumer group receives `y` too, despite its lower id',
    ],
    given: group,
    reads: { 'XRANGE k 4 +': '7-0 F y 9-0 F x' },
    next: ['XREADGROUP GROUP G C2 STREAMS k >', { 'XPENDING k G': '2 7-0 9-0 C1 1 C2 1' }],
  },
  {
    line: [
      '`XADD k 9-0 F x`, `XREADGROUP GROUP G C1 STREAMS k >`',
      '`XADD k 7-0 F y`',
      'likewise with explicit ids',
    ],
    given: group,
    reads: { 'XRANGE k 4 +': '7-0 F y 9-0 F x' },
    next: ['XREADGROUP GROUP G C2 STREAMS k >', { 'XPENDING k G': '2 7-0 9-0 C1 1 C2 1' }],
  },
  {
    line: [
      '`XREADGROUP GROUP G C1 STREAMS k >`',
      '`XREADGROUP GROUP G C2 STREAMS k >`',
      '**both receive the same entries**',
    ],
    given: [...stream, 'XGROUP CREATE k G 2-0'],
    replyOnBothSides: /^\S+ 3-0 F c$/,
    reads: { 'XPENDING k G': /^1 3-0 3-0 C[12] 1$/, 'XREADGROUP GROUP G C3 STREAMS k >': '' },
  },
  {
    line: ['`DEL k`', '`SADD k x`', '`x` alone'],
    given: set,
    reads: members('x'),
  },
  {
    line: ['`DEL k`', '`SADD k a`', '`a` alone'],
    given: set,
    reads: members('a'),
  },
  {
    line: [
      '`SET k 1`',
      '`SADD k x`',
      'if `SADD` is later, `x` alone; if `SET` is, the string, and **`x` is lost**; raises an alarm',
    ],
    isAlarm: true,
    given: set,
    reads: members('x'),
    readsIfOneIsLater: { 'GET k': '1' },
  },
  {
    line: ['`EXPIRE k 2`', '`SADD k x` before that time', '`x` expires with the rest'],
    given: set,
    reads: gone,
  },
  {
    line: ['`EXPIRE k 2`', '`SADD k x` after that time', '`x` alone, which does not expire'],
    given: set,
    pauseMs: 2500,
    reads: { ...members('x'), 'TTL k': '-1' },
  },
  {
    line: ['`EXPIRE k 100`', '`EXPIRE k 1000`', 'the later command wins, even if shorter'],
    given: set,
    reads: { ...members('a b c'), 'TTL k': /^9\d\d$/ },
    readsIfOneIsLater: { ...members('a b c'), 'TTL k': /^[89]\d$/ },
  },
  {
    line: ['`EXPIRE k 100`', '`PERSIST k`', 'the later command wins'],
    given: [...set, 'EXPIRE k 1000'],
    reads: { ...members('a b c'), 'TTL k': '-1' },
    readsIfOneIsLater: { ...members('a b c'), 'TTL k': /^[89]\d$/ },
  },
  {
    line: [
      '`HSET k a 1 b 1 c 1`',
      '`SADD k x y z`',
      'a new key has the type of the later write; **the other is hidden, and lost with the next write**; raises an alarm',
    ],
    isAlarm: true,
    given: [],
    reads: { ...members('x y z'), 'HGET k a': /^WRONGTYPE / },
    readsIfOneIsLater: { ...fields('a 1 b 1 c 1'), 'SCARD k': /^WRONGTYPE / },
    next: ['DEL k', gone],
  },
];

const ofStrings: readonly Rule[] = [
  {
    line: ['`SET k 1`', '`SET k 2`', 'the later value'],
    given: text,
    reads: { 'GET k': '2' },
    readsIfOneIsLater: { 'GET k': '1' },
  },
  {
    line: [
      '`INCRBY k 2`',
      '`INCRBY k 3`',
      'in different sites, the sum; otherwise the later result, and **the other increment is lost**',
    ],
    given: text,
    reads: { 'GET k': '13' },
    readsIfOneIsLater: { 'GET k': '12' },
  },
  {
    line: ['`SET k 1`', '`INCR k`', 'the later one: 1, or the old value plus 1'],
    given: text,
    reads: { 'GET k': '11' },
    readsIfOneIsLater: { 'GET k': '1' },
  },
  {
    line: ['`DEL k`', '`INCR k`', 'the later one: no key, or the old value plus 1'],
    given: text,
    reads: { 'GET k': '11' },
    readsIfOneIsLater: gone,
  },
  {
    line: ['`SETBIT k 0 1`', '`SETBIT k 1 1`', 'the later string; **the other bit is lost**'],
    given: [],
    reads: { 'GETBIT k 0': '0', 'GETBIT k 1': '1' },
    readsIfOneIsLater: { 'GETBIT k 0': '1', 'GETBIT k 1': '0' },
  },
  {
    line: [
      '`PFADD k x`',
      '`PFADD k y z`',
      'in different sites, the union; otherwise the later string, and **the other additions are lost**',
    ],
    given: ['PFADD k a'],
    reads: { 'PFCOUNT k': '3' },
    readsIfOneIsLater: { 'PFCOUNT k': '2' },
  },
];

/** Returns limits under which hashes and streams are split into parts at the same size as the other types. */
function limitsOf({ given }: Rule): { parts: PartLimits } {
  const { headBytes } = PART_LIMITS;
  const isStream = given.some((command) => command.startsWith('XADD'));
  return {
    parts: { ...PART_LIMITS, objectBytes: headBytes, ...(isStream && { scatteredPartBytes: headBytes }) },
  };
}

/** The size of an element that is written as one lowercase letter, and whether three of them are stored in parts. */
const sizes = {
  small: { bytes: 1, partsBefore: false },
  'nearly too large for one row': { bytes: 1200, partsBefore: false },
  'in parts': { bytes: 1500, partsBefore: true },
} as const;

type Size = (typeof sizes)[keyof typeof sizes];

/** The key's replicas are n1, n2 and n3. Under W=2, n4 is the fallback node on the side of n1. */
const sides = [
  ['n1', 'n4'],
  ['n2', 'n3'],
] as const;

const policies: readonly PolicyPreset[] = ['PA/EC', 'PA/EL'];

function runCase(rule: Rule, size: Size, policy: PolicyPreset, isOneLater: boolean): void {
  const where = `${policy}, ${isOneLater ? 'the first' : 'the other'} side later`;
  const limits = limitsOf(rule);
  const cluster = new PumpedCluster({ nodes: 4, replicas: 3, policy, updates: OPERATIONS, limits });
  const key = cluster.keyOf('n1', 'n2', 'n3');
  const clients = new Map(cluster.ids.map((id) => [id, fakeServer(cluster.node(id)).client]));
  const advance = (ms: number): void => cluster.advance(ms, 100);

  const ask = (id: string, command: string): string => {
    const args = command.split(' ');
    const answer = clients
      .get(id)!
      .send(args.map((arg) => (arg === 'k' ? key : /^[a-z]$/.test(arg) ? arg.padEnd(size.bytes, '_') : arg)));
    cluster.pump();
    for (let i = 0; i < 40 && answer.pending; i++) advance(100);
    assert.equal(answer.pending, false, `${where}: ${command} at ${id} is answered`);
    return showReply(answer.reply)
      .split('|')
      .filter((part) => !/^(?:[*$]|$)/.test(part))
      .map((part) => part.replace(/^[-+:]|_+$/g, ''))
      .join(' ');
  };
  const write = (id: string, command: string): string => {
    const actual = ask(id, command);
    assert.doesNotMatch(actual, /^[A-Z]{3,} /, `${where}: ${command} at ${id}`);
    advance(100);
    return actual;
  };
  const check = (reads: Replies): void => {
    for (const id of cluster.ids) {
      for (const [command, expected] of Object.entries(reads)) {
        const actual = ask(id, command);
        const matches = typeof expected === 'string' ? actual === expected : expected.test(actual);
        assert.ok(matches, `${where}: ${command} at ${id} returned "${actual}", not "${expected}"`);
      }
    }
  };
  const hasParts = (id: string): boolean =>
    [...cluster.machine(id).storage.entries.keys()].some(
      (at) => at.startsWith(rowKeyOf(key)) && !isHeadKey(at),
    );

  for (const command of rule.given) write('n1', command);
  if (rule.given.length > 0)
    assert.equal(hasParts('n2'), size.partsBefore, 'the collection is stored in parts');
  for (const one of sides[0]) {
    for (const other of sides[1]) {
      cluster.cut(one, other);
      cluster.cut(other, one);
    }
  }
  advance(500);
  for (const side of isOneLater ? [1, 0] : [0, 1]) {
    if (side === 1) advance(rule.pauseMs ?? 0);
    for (const [, command] of rule.line[side]!.matchAll(/`(.+?)`/g)) {
      const actual = write(sides[side]![0], command!);
      if (rule.replyOnBothSides !== undefined) assert.match(actual, rule.replyOnBothSides, where);
    }
  }
  if (size.partsBefore) assert.ok(hasParts('n1') && hasParts('n2'), 'the collection is stored in parts');
  cluster.healAll();
  advance(3000);
  check((isOneLater ? rule.readsIfOneIsLater : undefined) ?? rule.reads);
  for (const id of cluster.ids) {
    const isCounted = cluster.node(id).stats().typeConflicts > 0;
    const alarms = cluster.machine(id).events.filter((event) => event === 'type-conflict');
    assert.equal(alarms.length, isCounted ? 1 : 0, `${where}: alarms of ${id}`);
  }
  const isAlarm = cluster.ids.some((id) => cluster.node(id).stats().typeConflicts > 0);
  assert.equal(isAlarm, rule.isAlarm === true, `${where}: an alarm`);
  if (rule.next === undefined) return;
  write('n3', rule.next[0]);
  check(rule.next[1]);
}

function runCases(rule: Rule, size: Size): void {
  for (const policy of policies) {
    runCase(rule, size, policy, false);
    if (rule.pauseMs === undefined) runCase(rule, size, policy, true);
  }
}

const titleOf = ({ line }: Rule): string => `${line[0]} concurrent with ${line[1]}`.replaceAll('`', '');

describe('when a network partition heals', () => {
  for (const [name, size] of Object.entries(sizes)) {
    for (const rule of ofCollections) it(`${titleOf(rule)}, ${name}`, () => runCases(rule, size));
  }
  for (const rule of ofStrings) it(titleOf(rule), () => runCases(rule, sizes.small));

  it('every documented row is a case, and every case with a loss or a duplicate is documented', () => {
    const document = readFileSync(
      new URL('../../../../docs/concepts/weaker-policies.md', import.meta.url),
      'utf8',
    );
    const section = document.split(/^## /m).find((one) => one.startsWith('Merge rules'))!;
    const rows = section
      .split('\n')
      .filter((line) => line.startsWith('|'))
      .slice(2);
    const cases = [...ofCollections, ...ofStrings].map(({ line }) => `| ${line.join(' | ')} |`);
    assert.deepEqual(
      rows,
      cases.filter((row) => rows.includes(row) || row.includes('**')),
    );
  });
});
