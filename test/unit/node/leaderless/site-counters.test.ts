/** Increments at different sites: the table of docs/operating/sites.md, expiry, and seeded runs with exact totals. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { smallParts } from '../../../../sim/plans/collection-plan.ts';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { REQUEST_DEFAULTS } from '../../../../src/node/api/api.ts';
import { EVICT_KEY_NAME, evictKeyArguments } from '../../../../src/node/execution/transactions/evict-key.ts';
import { evictionTombstone } from '../../../../src/rows/eviction-tombstone.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { rowTime, rowTimestamp } from '../../../../src/rows/row.ts';
import { writeWrite } from '../../../../src/wire/messages.ts';
import { AvailableSites, eu, us } from '../../../support/pumped-sites.ts';

const { DURE_TEST_RUNS: runs = '3' } = process.env;
const limits = { repairIntervalMs: 1e9, horizonIntervalMs: 1e9 };

/** Returns a reply without the markup of RESP. */
function ask(cluster: AvailableSites, at: string, command: string): string {
  const reply = cluster.ask(at, command);
  assert.doesNotMatch(reply, /^-/, command);
  return reply
    .split('|')
    .filter((line) => !/^[*$]\d+$/.test(line))
    .map((line) => line.replace(/^[:+]/, ''))
    .join(' ');
}

function reconnect(cluster: AvailableSites): void {
  cluster.healAll();
  cluster.advance(12_000, 50);
}

function assertEverywhere(cluster: AvailableSites, answers: Record<string, string | RegExp>): void {
  for (const at of [eu[1]!, us[1]!]) {
    for (const [command, expected] of Object.entries(answers)) {
      const reply = ask(cluster, at, command);
      if (typeof expected === 'string') assert.equal(reply, expected, `${command} at ${at}`);
      else assert.match(reply, expected, `${command} at ${at}`);
    }
  }
}

/** Runs commands in the two sites during a network partition between them. A number is a pause in milliseconds. */
function runPartitioned(
  cluster: AvailableSites,
  ...steps: (readonly [site: readonly string[], command: string] | number)[]
): void {
  cluster.advance(100);
  cluster.isolateSite(us);
  for (const step of steps) {
    if (typeof step !== 'number') ask(cluster, step[0][0]!, step[1]);
    cluster.advance(typeof step === 'number' ? step : 10, 10);
  }
  reconnect(cluster);
}

/** Merges a row into each replica of a site. */
function deliver(cluster: AvailableSites, site: readonly string[], rowKey: string, row: Uint8Array): void {
  for (const [at, id] of site.entries()) {
    const sender = site[(at + 1) % site.length]!;
    cluster.node(id).frame(
      sender,
      cluster.forge(sender, id, (writer) => writeWrite(writer, 0, rowKey, row)),
    );
  }
  cluster.pump();
}

describe('the documented table of counters', () => {
  const manual = readFileSync(new URL('../../../../docs/operating/sites.md', import.meta.url), 'utf8');
  const rows = manual
    .split('## Counters')[1]!
    .split('\n## ')[0]!
    .split('\n')
    .filter((line) => line.startsWith('| `'));
  it('has cases', () => assert.ok(rows.length > 5));
  // The page states these in a sentence: other commands and types behave as its rows do.
  const further = [
    '| `INCR new` | `INCR new` | 2 |',
    '| `INCRBYFLOAT n 0.1` | `INCRBYFLOAT n 0.2` | 10.3 |',
    '| `HINCRBY h a 2` | `HINCRBY h a 3` | 6 |',
    '| `ZINCRBY z 4 a` | `ZADD z INCR 5 a` | 10 |',
    '| `PFADD new x y` | `PFADD new y z` | 3 elements |',
    '| `HSET h a 100` | `HINCRBY h a 3` | 103 |',
  ];

  for (const row of [...rows, ...further]) {
    const [first, then, result] = row.split('|').slice(1, 4) as [string, string, string];
    const [one, other] = [first, then].map((cell) => [...cell.matchAll(/`(.*?)`/g)].map(([, text]) => text!));
    const key = other![0]!.split(' ')[1]!;
    const read =
      { h: 'HGET h a', z: 'ZSCORE z a' }[key] ?? `${first.includes('PFADD') ? 'PFCOUNT' : 'GET'} ${key}`;
    it(row, () => {
      for (const [earlier, later] of [
        [eu, us],
        [us, eu],
      ] as const) {
        const cluster = new AvailableSites();
        for (const command of ['SET n 10', 'HSET h a 1 b 1', 'ZADD z 1 a 2 b']) ask(cluster, 'n1', command);
        runPartitioned(
          cluster,
          ...one!.map((command) => [earlier, command] as const),
          ...other!.map((command) => [later, command] as const),
        );
        const value = /[\d.]+/.exec(result)?.[0];
        assertEverywhere(cluster, {
          [read]: value ?? 'nil',
          [`TTL ${key}`]: value === undefined ? '-2' : result.includes('expires') ? /^[6-9]\d$/ : '-1',
          DBSIZE: `${3 + Number(key === 'new') - Number(value === undefined)}`,
        });
      }
    });
  }
});

describe('a counter', () => {
  it('behaves like any other string', () => {
    const cluster = new AvailableSites();
    runPartitioned(cluster, [eu, 'INCRBY {a}n 20'], [us, 'INCRBY {a}n 22']);
    assertEverywhere(cluster, {
      'TYPE {a}n': 'string',
      'STRLEN {a}n': '2',
      'MGET {a}n x': '42 nil',
      'KEYS *': '{a}n',
    });
    for (const command of ['COPY {a}n {a}copy', 'APPEND {a}n 0', 'INCR {a}n']) ask(cluster, 'n4', command);
    cluster.advance(100);
    assertEverywhere(cluster, { 'GET {a}n': '421', 'GET {a}copy': '42' });
    assert.match(cluster.ask('n1', 'HSET {a}n f v'), /^-WRONGTYPE/);
  });

  it('is exact beyond 2^53', () => {
    const cluster = new AvailableSites();
    runPartitioned(cluster, [eu, 'INCRBY n 4000000000000000001'], [us, 'INCRBY n 4000000000000000002']);
    assertEverywhere(cluster, { 'GET n': '8000000000000000003' });
  });

  it('adds up although its home was unreachable', () => {
    const cluster = new AvailableSites();
    ask(cluster, 'n1', 'INCR job:n');
    runPartitioned(cluster, [us, 'INCR job:n'], [eu, 'INCR job:n']);
    assertEverywhere(cluster, { 'GET job:n': '3' });
  });

  it('adds up under PA/EL, and in a script', () => {
    const cluster = new AvailableSites(undefined, { policy: 'PA/EL' });
    runPartitioned(
      cluster,
      [eu, 'INCR n'],
      [us, "EVAL return(redis.call('incrby',KEYS[1],5)) 1 n"],
      [eu, 'INCR n'],
    );
    assertEverywhere(cluster, { 'GET n': '7' });
  });

  it('stays deleted although a site that had added to it keeps incrementing', () => {
    const cluster = new AvailableSites();
    ask(cluster, 'n4', 'INCRBY n 5');
    runPartitioned(cluster, [eu, 'DEL n'], [us, 'INCR n']);
    assertEverywhere(cluster, { 'EXISTS n': '0', DBSIZE: '0' });
    assert.equal(ask(cluster, 'n4', 'INCR n'), '1');
  });

  it('expires with the value that another site has assigned, so that a rate limit always ends', () => {
    const cluster = new AvailableSites();
    runPartitioned(cluster, [us, 'INCR n'], [eu, 'SET n 0 EX 20'], [us, 'INCR n']);
    assertEverywhere(cluster, { 'GET n': '0' });
    cluster.advance(10_000, 100);
    assertEverywhere(cluster, { 'EXISTS n': '0', DBSIZE: '0' });
  });

  it('begins again at each site after its expiry', () => {
    const cluster = new AvailableSites();
    for (const command of ['INCRBY n 50', 'EXPIRE n 3']) ask(cluster, 'n1', command);
    runPartitioned(cluster, [us, 'INCRBY n 9'], 3000, [eu, 'INCR n'], [us, 'INCR n']);
    assertEverywhere(cluster, { 'GET n': '2', 'TTL n': '-1' });
  });

  it('that has expired does not affect one that another site creates later', () => {
    const cluster = new AvailableSites();
    runPartitioned(
      cluster,
      [eu, 'INCRBY n 50'],
      [eu, 'EXPIRE n 1'],
      [eu, 'SET m 50 EX 1'],
      2000,
      [us, 'INCR n'],
      [us, 'INCR m'],
    );
    assertEverywhere(cluster, { 'MGET n m': '1 1', 'TTL n': '-1', 'TTL m': '-1' });
  });

  it('in a field keeps the expiry that another site has set', () => {
    const cluster = new AvailableSites();
    runPartitioned(cluster, [eu, 'HINCRBY h f 1'], [eu, 'HEXPIRE h 100 FIELDS 1 f'], [us, 'HINCRBY h f 1']);
    ask(cluster, 'n4', 'HINCRBY h f 1');
    cluster.advance(100);
    assertEverywhere(cluster, { 'HGET h f': '3', 'HTTL h FIELDS 1 f': /^[6-9]\d$/ });
  });

  it('of distinct elements (PFADD) is replaced by a SET, and reset by a DEL', () => {
    const cluster = new AvailableSites();
    for (const command of ['PFADD p a', 'PFADD q a']) ask(cluster, 'n4', command);
    runPartitioned(
      cluster,
      [eu, 'SET p text'],
      [eu, 'DEL q'],
      [eu, 'PFADD q x y'],
      [us, 'PFADD p b'],
      [us, 'PFADD q b c d'],
    );
    assertEverywhere(cluster, { 'GET p': 'text', 'PFCOUNT q': '2' });
  });
});

describe('a counter that another site evicts', () => {
  /** Evicts a key in the site us, as if its value were recent, or behind a fence that lies after it. */
  function evict(cluster: AvailableSites, key: string, age: 'recent' | 'old'): void {
    const row = cluster.stored('n4', key)!;
    const tombstone = evictionTombstone(
      rowKeyOf(key),
      rowTimestamp(row),
      age === 'old' ? rowTime(row) + 50 : 0,
    );
    deliver(cluster, us, rowKeyOf(key), tombstone);
    assert.equal(ask(cluster, 'n4', `GET ${key}`), 'nil');
  }

  /** Returns a cluster in which `n` is 100 with a TTL in both sites, which are then partitioned from each other. */
  function withQuota(): AvailableSites {
    const cluster = new AvailableSites('eu eu eu us us us');
    ask(cluster, 'n1', 'SET n 100 EX 3600');
    cluster.advance(100);
    cluster.isolateSite(us);
    return cluster;
  }

  for (const age of ['recent', 'old'] as const) {
    it(`keeps its value and its TTL if the evicted value is ${age}`, () => {
      const cluster = withQuota();
      ask(cluster, 'n1', 'DECR n');
      evict(cluster, 'n', age);
      reconnect(cluster);
      assertEverywhere(cluster, { 'GET n': '99', 'TTL n': /^35\d\d$/ });
    });
  }

  it('is discarded entirely if the evicted value had replaced its base, or if that site has begun a new counter', () => {
    const [replaced, begun] = [withQuota(), withQuota()];
    ask(replaced, 'n4', 'SET n 500 EX 3600');
    replaced.advance(100);
    evict(replaced, 'n', 'recent');
    evict(begun, 'n', 'old');
    ask(begun, 'n4', 'INCRBY n 7');
    for (const cluster of [replaced, begun]) {
      cluster.advance(100);
      ask(cluster, 'n1', 'DECR n');
      reconnect(cluster);
    }
    assertEverywhere(replaced, { 'GET n': 'nil' });
    assertEverywhere(begun, { 'GET n': '7' });
  });

  it('is evicted by a volatile policy, without the concurrent writes of other sites', () => {
    const cluster = withQuota();
    for (const command of ['DECR n', 'INCR m', 'EXPIRE m 3600']) ask(cluster, 'n4', command);
    for (const command of ['DECR n', 'SET m kept']) ask(cluster, 'n1', command);
    cluster.advance(100);
    for (const key of ['n', 'm']) {
      const args = evictKeyArguments(bytesOf(key), 'volatile', false);
      cluster.node('n4').update(key, EVICT_KEY_NAME, args, REQUEST_DEFAULTS, () => {});
      cluster.advance(100);
      assert.equal(ask(cluster, 'n4', `GET ${key}`), 'nil');
    }
    reconnect(cluster);
    assertEverywhere(cluster, { 'GET n': '99', 'TTL n': /^35\d\d$/, 'GET m': 'kept' });
  });
});

it('a counter with an expiry in two rows of a hash loses no increment if the rows arrive separately', () => {
  const cluster = new AvailableSites('eu eu eu us us us', {
    limits: { ...limits, parts: smallParts(3, 200) },
  });
  ask(
    cluster,
    'n1',
    `HSET h ${Array.from({ length: 12 }, (_, at) => `field${at} ${'v'.repeat(150)}`).join(' ')}`,
  );
  cluster.advance(100);
  cluster.isolateSite(us);
  const rowsAt = (site: readonly string[]) => cluster.machine(site[0]!).storage.entries;
  const increment = (site: readonly string[]): void => {
    ask(cluster, site[0]!, 'HINCRBY h visits 1');
    cluster.advance(100);
  };
  const relay = (rowKey: string, from: readonly string[], to: readonly string[]): void =>
    deliver(cluster, to, rowKey, rowsAt(from).get(rowKey)!);
  const [inUs, inEu] = [us, eu].map((site) => {
    increment(site);
    return [...rowsAt(site)].find(
      ([key, row]) => key.startsWith(rowKeyOf('h')) && byteString(row).includes('visits'),
    )![0];
  }) as [string, string];
  assert.notEqual(inUs, inEu);
  ask(cluster, 'n1', 'HEXPIRE h 3600 FIELDS 1 visits');

  // The row of eu gets a copy of the share of us, which then grows.
  relay(inUs, us, eu);
  increment(eu);
  increment(us);
  increment(eu);
  relay(inEu, eu, us);
  // eu joins the rows again, and us receives only one of them.
  relay(inUs, us, eu);
  increment(eu);
  relay(inUs, eu, us);
  increment(us);
  reconnect(cluster);
  assertEverywhere(cluster, { 'HGET h visits': '7' });

  increment(eu);
  for (const id of cluster.ids) cluster.machine(id).clock.wallMs += 3_600_000;
  cluster.advance(3000, 50);
  assertEverywhere(cluster, { 'HLEN h': '12' });
});

describe('random increments in three sites, with outages', () => {
  for (let seed = 1; seed <= Number(runs); seed++) {
    it(`add up exactly, in collections of ${seed % 3 === 0 ? 'one row' : 'many rows'}, with seed ${seed}`, () => {
      const prng = new Prng(seed);
      const parts = seed % 3 === 0 ? undefined : smallParts(seed, 200);
      const cluster = new AvailableSites('eu eu eu us us us ap ap ap', { limits: { ...limits, parts } });
      const sites = [eu, us, ['n7', 'n8', 'n9']];
      const names = Array.from({ length: 12 }, (_, at) => `f${at}`.padEnd(at % 4 === 0 ? 600 : 0, '.'));
      const totals = new Map<string, number>();
      for (let step = 0; step < 400; step++) {
        if (step % 100 === 30) cluster.isolateSite(prng.pick(sites));
        if (step % 100 === 70) cluster.healAll();
        if (step % 100 >= 85 && prng.chance(0.2)) cluster.holdFrom(prng.pick(sites));
        if (step % 100 === 99) cluster.releaseAll();
        const [name, by] = [prng.pick(names), prng.between(-4, 12)];
        const [command, read] = prng.pick([
          [`INCRBY ${name} ${by}`, `GET ${name}`],
          [`HINCRBY h ${name} ${by}`, `HGET h ${name}`],
          [`HINCRBY expiring ${name} ${by}`, `HGET expiring ${name}`],
          [`ZINCRBY z ${by || 1} ${name}`, `ZSCORE z ${name}`],
        ] as const);
        const at = prng.pick(cluster.ids);
        ask(cluster, at, command);
        if (read.includes('expiring')) ask(cluster, at, `HEXPIRE expiring 3600 FIELDS 1 ${name}`);
        totals.set(read, (totals.get(read) ?? 0) + (read.startsWith('Z') ? by || 1 : by));
        if (prng.chance(0.2)) cluster.advance(prng.pick([5, 200]), 25);
      }
      reconnect(cluster);
      const ranked = names
        .filter((name) => totals.has(`ZSCORE z ${name}`))
        .sort()
        .sort((a, b) => totals.get(`ZSCORE z ${a}`)! - totals.get(`ZSCORE z ${b}`)!);
      for (const [at] of sites) {
        for (const [read, total] of totals)
          assert.equal(ask(cluster, at!, read), `${total}`, `${read} at ${at}`);
        assert.equal(ask(cluster, at!, 'ZRANGE z 0 -1'), ranked.join(' '));
      }
      for (const id of cluster.ids) cluster.machine(id).clock.wallMs += 3_600_000;
      cluster.advance(3000, 50);
      for (const [at] of sites) assert.equal(ask(cluster, at!, 'HLEN expiring'), '0');
    });
  }
});
