/** Under a logged policy, a command that depends on a key's old value needs an authoritative replica of that key. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { packArguments } from '../../../../src/base/packed-arguments.ts';
import { type Step, transact } from '../../../../src/commands/transactions/conditional.ts';
import { REQUEST_DEFAULTS } from '../../../../src/node/api/api.ts';
import { EVENTS_METADATA_KEY } from '../../../../src/node/api/events.ts';
import { policyFromText } from '../../../../src/policy/policy-text.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { CommandCluster, type PumpedClient } from '../../../support/pumped-commands.ts';
import { advanceUntil, outcomeOf } from '../../../support/pumped-faults.ts';
import { AvailableSites } from '../../../support/pumped-sites.ts';

const refused = /^-TRYAGAIN this command depends on the value of a key .*; nothing was written; try again/;
/** Long enough for gossip to declare the killed nodes down. */
const verdictMs = 8000;

const contents = [
  'SET {t}s 1000',
  'PFADD {t}p a',
  'HSET {t}h a 1',
  'RPUSH {t}l a',
  'SADD {t}m a',
  'ZADD {t}z 1 a',
  'GEOADD {t}g 1 1 a',
  'XADD {t}x 5-1 f v',
  'XGROUP CREATE {t}x g 0',
];

/** Five nodes. The keys tagged `{t}` have a value of each type, and `client` is at a node that does not hold them. */
class Outage {
  readonly cluster: CommandCluster;
  readonly replicas: readonly string[];
  readonly origin: string;
  readonly #client: PumpedClient;

  constructor(options: PumpedOptions = {}) {
    this.cluster = new CommandCluster({ nodes: 5, partitionCount: 16, policy: 'PA/EC', ...options });
    this.replicas = this.cluster.table.preferenceList(slotOf('t'));
    this.origin = this.cluster.ids.find((id) => !this.replicas.includes(id))!;
    this.#client = this.cluster.client(this.origin);
    for (const line of contents) assert.doesNotMatch(this.ask(line), /^-/);
    this.cluster.advance(200, 50);
  }

  /** Returns the reply to the last command. */
  ask(...lines: readonly string[]): string {
    return this.#client.askAndWait(...lines).replace(/\|$/, '');
  }

  stop(ids: readonly string[] = this.replicas): this {
    for (const id of ids) this.cluster.kill(id);
    this.cluster.advance(verdictMs, 100);
    return this;
  }

  /** Starts the stopped nodes, and waits until all hints are delivered. */
  recover(): void {
    const { cluster } = this;
    for (const id of cluster.ids) if (!cluster.machine(id).running) cluster.restart(id);
    cluster.advance(3000, 50);
    advanceUntil(cluster, () => cluster.ids.every((id) => cluster.node(id).status().hints?.count === 0));
  }

  dump(): string[] {
    return [...'sphlmzgxn'].map((name) => this.ask(`DUMP {t}${name}`) + this.ask(`PTTL {t}${name}`));
  }
}

const dependent = `
  INCR {t}s; DECRBY {t}s 2; INCRBYFLOAT {t}s 1.5; APPEND {t}s x; SETRANGE {t}s 1 x; SET {t}s 1 NX; SET {t}s 1 XX; SET {t}s 1 GET
  SET {t}s 1 KEEPTTL; SETNX {t}s 1; MSETNX {t}s 1 {t}n 1; GETSET {t}s 1; GETDEL {t}s; GETEX {t}s EX 100
  SETBIT {t}s 1 1; BITFIELD {t}s INCRBY u8 0 1; BITOP NOT {t}n {t}s; PFADD {t}p b; PFMERGE {t}p {t}n
  DEL {t}s; EXPIRE {t}s 100; PERSIST {t}s; RENAME {t}s {t}n; COPY {t}s {t}n
  HINCRBY {t}h a 1; HINCRBYFLOAT {t}h a 1; HSETNX {t}h a 2; HDEL {t}h a; HEXPIRE {t}h 100 FIELDS 1 a
  LPOP {t}l; BLPOP {t}l 1; RPUSHX {t}l b; LSET {t}l 0 b; LINSERT {t}l BEFORE a b; LTRIM {t}l 1 0; LMOVE {t}l {t}n LEFT LEFT
  SPOP {t}m; SREM {t}m a; SMOVE {t}m {t}n a; SUNIONSTORE {t}n {t}m
  ZINCRBY {t}z 1 a; ZADD {t}z INCR 1 a; ZADD {t}z NX 2 a; ZADD {t}z ch gt 0 a; ZPOPMIN {t}z; ZUNIONSTORE {t}n 1 {t}z
  GEOADD {t}g NX 2 2 a; XADD {t}x 1-1 f v; XADD {t}x NOMKSTREAM * f v; XTRIM {t}x MAXLEN 0; XACK {t}x g 5-1
  XGROUP CREATE {t}x g 0 MKSTREAM; XREADGROUP GROUP g c STREAMS {t}x >
  EVAL redis.call('set',KEYS[1],redis.call('get',KEYS[1])or'0') 1 {t}s
  EVAL redis.pcall('incr',KEYS[1]);redis.call('set',KEYS[2],1) 2 {t}s {t}n
  EVAL redis.call('incr','{t}s') 1 {t}n
  EVAL if(redis.call('sadd',KEYS[1],'a')==1)then(redis.call)('set',KEYS[2],1)end 2 {t}m {t}n`
  .trim()
  .split(/; |\n +/);

describe('with all replicas of a key down', () => {
  for (const policy of ['PA/EC', 'R=1 W=2 SLOPPY']) {
    it(`every command that depends on its value fails under ${policy}, and writes nothing`, () => {
      const outage = new Outage({ policy: policyFromText(policy, 3) });
      const before = outage.dump();
      outage.stop();
      for (const line of dependent) assert.match(outage.ask(line), refused, line);
      assert.match(outage.ask('MULTI', 'SET {t}n 1', 'INCR {t}s', 'EXEC'), /TRYAGAIN this command depends/);
      assert.match(outage.ask('MULTI', 'SADD {t}m b', 'SCARD {t}m', 'EXEC'), /TRYAGAIN this command depends/);
      assert.match(outage.ask('WATCH {t}s', 'MULTI', 'SET {t}s 1', 'EXEC'), /TRYAGAIN this command depends/);
      outage.recover();
      assert.deepEqual(outage.dump(), before);
    });
  }

  for (const events of ['', 'KEAn']) {
    it(`blind writes, additions and reads go on${events === '' ? '' : ', also with keyspace events'}`, () => {
      const outage = new Outage();
      const setting = new Map([[EVENTS_METADATA_KEY, bytesOf(events)]]);
      outage.cluster.node(outage.origin).setMetadata(setting, assert.ifError);
      outage.cluster.pump();
      outage.stop();
      for (const line of [
        'GET {t}s',
        'MGET {t}s {t}n',
        "EVAL_RO return(redis.call('get',KEYS[1])) 1 {t}s",
        'SET {t}s 1 EX 100',
        'MSET {t}s 2 {t}n 2',
        'HSET {t}h b 2',
        'LPUSH {t}l b',
        'ZADD {t}z CH 2 b',
        'GEOADD {t}g 2 2 b',
        'XADD {t}x MAXLEN ~ 100 * f w',
        "EVAL redis.call('set',KEYS[1],3);return(redis.call('sadd',KEYS[2],'b')) 2 {t}n {t}m",
      ])
        assert.doesNotMatch(outage.ask(line), /^-/, line);
      assert.equal(outage.ask('MULTI', 'SET {t}s 5', 'INCR {t}s', 'RPUSH {t}l c', 'EXEC'), '*3|+OK|:6|:2');
      outage.recover();
      const sizes = [
        'HLEN {t}h',
        'LLEN {t}l',
        'ZCARD {t}z',
        'ZCARD {t}g',
        'XLEN {t}x',
        'SCARD {t}m',
        'INCR {t}s',
      ];
      assert.equal(sizes.map((line) => outage.ask(line)).join(''), ':2:3:2:2:2:2:7');
    });
  }

  it('a conditional batch may only write blindly or add', () => {
    const { cluster, origin } = new Outage().stop();
    const run = (...steps: readonly Step[]): string => {
      const call = cluster.call<never>('batch');
      transact(cluster.node(origin), steps, REQUEST_DEFAULTS, call.done);
      return outcomeOf(cluster, call);
    };
    const step = (name: Step['name'], key: string, text = ''): Step => ({
      name,
      key,
      argument: name === 'COMMAND' ? packArguments(text.split(' ').map(bytesOf)) : bytesOf(text),
    });
    const add = step('COMMAND', '{t}m', 'SADD b');
    assert.equal(run(step('SET', '{t}s', '1'), add), 'ok');
    assert.equal(run(step('ABSENT', '{t}s'), step('SET', '{t}s', '1')), 'fail');
    assert.equal(run(step('INCRBY', '{t}s', '1')), 'fail');
    assert.equal(run(step('COMMAND', '{t}h', 'HINCRBY a 1')), 'fail');
    assert.equal(run(add, step('GET', '{t}m')), 'fail');
  });

  it('a command that is split by slot derives no other key from it', () => {
    const outage = new Outage();
    const other = outage.cluster.keyOf(outage.origin);
    outage.ask(`SET ${other} kept`);
    outage.stop();
    for (const line of [
      `BITOP NOT ${other} {t}s`,
      `SUNIONSTORE ${other} {t}m`,
      `SORT {t}l ALPHA STORE ${other}`,
      `COPY {t}s ${other} REPLACE`,
      'MOVE {t}s 1',
      'SORT {t}l ALPHA STORE {t}n',
    ])
      assert.match(outage.ask(line), /^-TRYAGAIN /, line);
    outage.recover();
    assert.equal(outage.ask(`GET ${other}`), '$4|kept');
  });

  it('mutant update-from-nothing is found', async () => {
    const outage = new Outage(await nodesWithMutant('update-from-nothing')).stop();
    assert.equal(outage.ask('INCR {t}s'), ':1');
  });

  it('a leaderless policy goes on, by choice', () => {
    const outage = new Outage({ policy: policyFromText('PA/EC LEADERLESS', 3) }).stop();
    assert.equal(outage.ask('INCR {t}s'), ':1');
  });
});

describe('an update without a majority', () => {
  for (const survivor of [0, 1, 2]) {
    it(`continues from the value at replica ${survivor + 1}`, () => {
      const outage = new Outage();
      outage.stop(outage.replicas.filter((_, at) => at !== survivor));
      assert.equal(outage.ask('INCR {t}s'), ':1001');
    });
  }

  it('passes over a replica that has lost its disk, and fails if only such are left', () => {
    const outage = new Outage();
    const { cluster } = outage;
    const [first, second, third] = outage.replicas as [string, string, string];
    const wipe = (id: string): void => {
      cluster.kill(id);
      cluster.machine(id).storage.entries.clear();
      cluster.restart(id);
    };
    outage.stop([third]);
    wipe(first);
    cluster.advance(verdictMs, 100);
    for (const id of [outage.origin, first, second])
      assert.match(cluster.client(id).askAndWait('INCR {t}s'), /^:100[123]/);
    cluster.kill(first);
    wipe(second);
    wipe(first);
    cluster.advance(verdictMs, 100);
    assert.match(outage.ask('INCR {t}s'), /^-TRYAGAIN /);
  });

  it('runs in another site if its own has only fallback nodes left', () => {
    const cluster = new AvailableSites('eu eu eu eu eu us us us');
    const site = cluster.ids.slice(0, 5);
    assert.equal(cluster.ask('n1', 'INCRBY k 1000'), ':1000');
    cluster.advance(500, 50);
    const replicas = cluster.holders('k').filter((id) => site.includes(id));
    const origin = site.find((id) => !replicas.includes(id))!;
    for (const id of replicas) cluster.kill(id);
    cluster.advance(verdictMs, 100);
    assert.equal(cluster.ask(origin, 'INCR k'), ':1001');
    for (const id of cluster.outside(site)) cluster.kill(id);
    cluster.advance(verdictMs, 100);
    assert.match(cluster.ask(origin, 'INCR k'), refused);
  });
});
