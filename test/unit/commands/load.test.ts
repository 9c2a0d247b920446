/** The loader, DURE.LOAD and RESTORE in steps, on real nodes with lost replies, delayed commands and crashes. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import { bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { Prng } from '../../../src/base/prng.ts';
import { decodeStep, encodeStep, STEP_LAST } from '../../../src/commands/load/step.ts';
import { STEP_ELEMENTS_MAX } from '../../../src/commands/load/step-encoder.ts';
import { LOAD, LOAD_TRANSACTION } from '../../../src/commands/load/transaction.ts';
import type { TransactionFunction } from '../../../src/node/api/api.ts';
import { policyFor } from '../../../src/policy/policy.ts';
import { openDump, RdbWriter } from '../../../src/rdb/rdb.ts';
import { slotOf } from '../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { KIND_LIST, KIND_SORTED_SET, KIND_STREAM } from '../../../src/rows/names.ts';
import { problemOfPiece } from '../../../src/transfer/load-limits.ts';
import type { PumpedOptions } from '../../support/pumped-cluster.ts';
import {
  dumpOfValue,
  type Fault,
  numbered,
  type Plain,
  PumpedLoad,
  piecesOf,
  RDB_HASH,
  RDB_SET,
  rdbValue,
} from '../../support/pumped-loader.ts';
import { OPERATIONS } from '../../support/scripts.ts';
import { seed } from '../../support/seed.ts';

/** Three steps, and two pieces. */
const elements = numbered(2 * STEP_ELEMENTS_MAX + 100);
const longList = rdbValue(elements);
const oneNode: PumpedOptions = { nodes: 1, replicas: 1 };

function reasonsOf({ skipped }: PumpedLoad): string[] {
  return skipped.map(({ key, reason }) => `${key.slice(0, 10)} ${reason}`).sort();
}

describe('the loader', () => {
  for (const options of [oneNode, {}]) {
    it(`replaces a string that is damaged on every replica, with N=${options.replicas ?? 3}`, async () => {
      const world = new PumpedLoad(options);
      world.ask('SET', '{a}damaged', 'old');
      world.cluster.advance(3000);
      for (const id of world.cluster.ids) {
        const { entries } = world.cluster.machine(id).storage;
        const row = entries.get(rowKeyOf('{a}damaged'))!;
        entries.set(rowKeyOf('{a}damaged'), row.with(-1, row.at(-1)! ^ 1));
      }
      assert.notEqual(world.ask('GET', '{a}damaged'), 'old');
      const pieces = [
        ...piecesOf('{a}damaged', rdbValue('new')),
        ...piecesOf('{a}set', rdbValue(['x'], RDB_SET)),
      ];
      await world.load(pieces, world.loader(true));
      assert.deepEqual([world.ask('GET', '{a}damaged'), world.ask('SCARD', '{a}set')], ['new', 1]);
    });
  }

  it('writes all databases with their expiry times, and without the default TTL', async () => {
    const world = new PumpedLoad({ policy: { ...policyFor('PA/EC', 3), ttlMs: 5000 } });
    const expireAt = world.wall + 60_000;
    world.ask('FLUSHALL');
    const loader = await world.load([
      ...numbered(16).flatMap((text, database) => piecesOf('k', rdbValue(text), { database })),
      ...piecesOf('set', rdbValue(['a'], RDB_SET)),
      ...piecesOf('list', longList),
      ...piecesOf('text ttl', rdbValue('v'), { expireAt }),
      ...piecesOf('hash ttl', rdbValue(['f', 'v'], RDB_HASH), { expireAt }),
      ...piecesOf('expired', rdbValue('v'), { expireAt: 1 }),
    ]);
    assert.deepEqual([loader.keys, loader.expired, world.skipped], [20, 1, []]);
    const times = ['k', 'set', 'list', 'text ttl', 'hash ttl', 'expired'].map((key) =>
      world.ask('PEXPIRETIME', key),
    );
    assert.deepEqual(times, [-1, -1, -1, expireAt, expireAt, -2]);
    await world.load(piecesOf('set', rdbValue('plain')), world.loader(true));
    assert.deepEqual([world.ask('GET', 'set'), world.ask('PTTL', 'set')], ['plain', -1]);
    world.ask('LPUSH', 'list', 'first');
    world.ask('RPUSH', 'list', 'last');
    world.ask('LINSERT', 'list', 'AFTER', '0', 'between');
    assert.deepEqual(world.ask('LRANGE', 'list', 0, -1), [
      'first',
      '0',
      'between',
      ...elements.slice(1),
      'last',
    ]);
    for (const database of numbered(16)) {
      world.ask('SELECT', database);
      assert.equal(world.ask('GET', 'k'), database);
    }
  });

  it('keeps existing keys, counts equal ones as loaded, and overwrites any type with replace', async () => {
    const world = new PumpedLoad(oneNode);
    const pieces = [
      ...piecesOf('equal', longList),
      ...piecesOf('shorter', longList),
      ...piecesOf('longer', rdbValue(['a'], RDB_SET)),
      ...piecesOf('text', rdbValue('new')),
      ...piecesOf('other', rdbValue(['a'])),
      ...piecesOf('expired', rdbValue('v'), { expireAt: 1 }),
    ];
    await world.load([
      ...piecesOf('equal', longList),
      ...piecesOf('shorter', rdbValue(elements.slice(0, 1000))),
    ]);
    world.ask('SADD', 'longer', 'a', 'b');
    world.ask('HSET', 'text', 'f', 'v');
    world.ask('MSET', 'other', 'old', 'expired', 'old');
    const state = (): Plain[] => [
      world.ask('LLEN', 'shorter'),
      world.ask('SCARD', 'longer'),
      ...['text', 'other', 'expired'].map((key) => world.ask('TYPE', key)),
    ];
    assert.equal((await world.load(pieces)).keys, 1);
    assert.deepEqual(reasonsOf(world), ['longer exists', 'other exists', 'shorter exists', 'text exists']);
    assert.deepEqual(state(), [1000, 2, 'hash', 'string', 'string']);
    assert.equal((await world.load(pieces.slice(2), world.loader(true))).keys, 4);
    assert.deepEqual(state(), [elements.length, 1, 'string', 'list', 'none']);
  });

  it('keeps a leaderless string that its coordinator has missed, and loads the keys beside it', async () => {
    const world = new PumpedLoad({ policy: { ...policyFor('PA/EC', 3), leaderless: true } });
    const { cluster } = world;
    const missed = cluster.keyOf('n1');
    const others = numbered(20, `{${missed}}`);
    cluster.mustWrite('n1', missed, 'old');
    cluster.machine('n1').storage.entries.delete(rowKeyOf(missed));
    const loader = await world.load([missed, ...others].flatMap((key) => piecesOf(key, rdbValue('new'))));
    assert.deepEqual([loader.keys, world.skipped.map(({ key }) => key)], [20, [missed]]);
    assert.deepEqual(world.ask('MGET', missed, ...others), ['old', ...others.map(() => 'new')]);
  });

  it('skips what does not fit, as the check predicts, and leaves none of it behind', async () => {
    const world = new PumpedLoad({ ...oneNode, limits: { pairBytesMax: 100 } });
    const pieces = [
      ...piecesOf('database', rdbValue('v'), { database: 16 }),
      ...piecesOf('k'.repeat(32_001), rdbValue('v')),
      ...piecesOf('\xff{db01}k', rdbValue('v')),
      ...piecesOf('value', rdbValue('v'.repeat(96))),
      ...piecesOf('twice', rdbValue(['a', 'a'], RDB_SET)),
      ...piecesOf('member', rdbValue([...elements, 'm'.repeat(65_001)], RDB_SET)),
    ];
    const loader = await world.load([...pieces.slice(0, -1), ...piecesOf('fits', rdbValue('v'.repeat(96)))]);
    assert.equal(world.ask('EXISTS', 'member'), 1);
    await world.load(pieces.slice(-1), loader);
    const reasons = ['unsupported', 'too-large', 'unsupported', 'too-large', 'invalid', 'too-large'];
    assert.deepEqual(
      world.skipped.map(({ reason }) => reason),
      reasons,
    );
    assert.deepEqual(world.ask('KEYS', '*'), ['fits']);
    const limits = { pairBytesMax: 100, elementBytesMax: 1e6 };
    assert.deepEqual(
      pieces.flatMap((piece) => problemOfPiece(piece, limits)?.reason ?? []),
      reasons,
    );
  });

  it('deletes an unfinished key when it is aborted or expires, and restarts it when it begins again', async () => {
    const world = new PumpedLoad(oneNode);
    const loader = world.loader();
    const [first, last] = piecesOf('expires', longList, { expireAt: world.wall + 3000 });
    const begun = ['aborted', 'restarted', 'abandoned', 'deleted'].map((key) => piecesOf(key, longList)[0]!);
    await world.load([first!, ...begun], loader);
    assert.equal(world.ask('DBSIZE'), 5);
    world.cluster.advance(3000, 500);
    world.ask('DEL', 'deleted');
    loader.abort(0, 'aborted');
    await world.load(
      [last!, piecesOf('deleted', longList)[1]!, ...piecesOf('restarted', rdbValue(['x']))],
      loader,
    );
    await world.load(piecesOf('abandoned', rdbValue(['y'])));
    assert.deepEqual([loader.keys, loader.expired, reasonsOf(world)], [1, 1, ['deleted invalid']]);
    const lists = ['restarted', 'abandoned'].map((key) => world.ask('LRANGE', key, 0, -1));
    assert.deepEqual([world.ask('DBSIZE'), lists], [2, [['x'], ['y']]]);
  });

  it('loads a hash whose first steps have only expired fields', async () => {
    const world = new PumpedLoad(oneNode);
    const writer = new RdbWriter(64);
    writer.u8(22);
    writer.length(elements.length);
    for (const [at, field] of elements.entries()) {
      writer.length(at < 2050 ? 1 : world.wall + 9000);
      writer.text(field);
      writer.text('v');
    }
    assert.equal((await world.load(piecesOf('h', writer.take()))).keys, 1);
    assert.deepEqual([world.ask('HLEN', 'h'), world.ask('PTTL', 'h')], [50, -1]);
    assert.ok(Number(world.ask('HPTTL', 'h', 'FIELDS', 1, '2099')) > 0);
  });

  it('keeps the entries, counters, groups and pending entries of a stream', async () => {
    const world = new PumpedLoad(oneNode);
    const { client } = world.server();
    for (let id = 1; id <= 1100; id++) client.send(['XADD', 's', `${id}-1`, 'f', String(id)]);
    world.ask('XGROUP', 'CREATE', 's', 'g', '0');
    for (const consumer of ['b', 'a'])
      world.ask('XREADGROUP', 'GROUP', 'g', consumer, 'COUNT', 520, 'STREAMS', 's', '>');
    world.ask('XDEL', 's', '7-1');
    const dump = world.ask('DUMP', 's');
    await world.load(piecesOf('copy', openDump(bytesOf(dump as string))!.content));
    assert.equal(world.ask('DUMP', 'copy'), dump);
    assert.deepEqual((world.ask('XPENDING', 'copy', 'g') as Plain[]).slice(0, 3), [1040, '1-1', '1040-1']);
    const next = world.ask('XREADGROUP', 'GROUP', 'g', 'a', 'COUNT', 1, 'STREAMS', 'copy', '>');
    assert.match(JSON.stringify(next), /1041-1/);
  });

  it('restores siblings under their policy, once, and otherwise only the newest value', async () => {
    const policy = {
      ...policyFor('PA/EC', 3),
      conflicts: 'siblings',
      siblingsRead: 'error',
      ttlMs: 50,
    } as const;
    const world = new PumpedLoad({ rules: [{ prefix: 's', policy }], limits: { siblingsMax: 3 } });
    const older = (...values: string[]) => ({
      siblings: values.map((text) => ({ value: bytesOf(text), expireAt: 0 })),
    });
    const valuesOf = (key: string): string[] => siblingsOf(world, key);
    const pieces = ['s', 'plain'].flatMap((key) => piecesOf(key, rdbValue('c'), older('b', 'a')));
    world.fault = (command) => (command < 2 ? 'reply-lost' : 'none');
    await world.load([...pieces, ...piecesOf('s full', rdbValue('d'), older('c', 'b', 'a'))]);
    await world.load(pieces);
    assert.deepEqual(['s', 'plain', 's full'].map(valuesOf), [['c', 'b', 'a'], ['c'], []]);
    assert.deepEqual(reasonsOf(world), ['s full too-large']);
    await world.load(piecesOf('s', rdbValue('x')), world.loader(true));
    assert.deepEqual(valuesOf('s'), ['x']);
    await world.load(pieces, world.loader(true));
    await world.load(piecesOf('s', rdbValue(['x'])), world.loader(true));
    assert.deepEqual(world.ask('LRANGE', 's', 0, -1), ['x']);
  });

  for (const policy of ['PA/EC', 'PC/EC'] as const) {
    it(`loads the right data despite lost replies, delayed commands and a crash, under ${policy}`, async () => {
      const prng = new Prng(seed);
      const world = new PumpedLoad({ policy });
      const coordinator = world.cluster.table.preferenceList(slotOf('list'))[0]!;
      const faults: Fault[] = ['reply-lost', 'delayed', 'none'];
      let untilCrash = 1 + (prng.u32() % 3);
      world.fault = (command, node) => {
        if (node === coordinator && --untilCrash === 0) return 'crash';
        return command < 12 ? faults[prng.u32() % 3]! : 'none';
      };
      const keys = numbered(10, 'k');
      const loader = await world.load([
        ...piecesOf('list', longList),
        ...keys.flatMap((key) => piecesOf(key, rdbValue([key]))),
      ]);
      assert.deepEqual([loader.keys, world.skipped], [11, []]);
      world.cluster.restart(coordinator);
      world.cluster.advance(3000, 100);
      world.deliverDelayed();
      assert.deepEqual(world.ask('DURE.WITH', 'R=3', 'W=2', 'DO', 'LRANGE', 'list', 0, -1), elements);
      assert.equal(world.ask('PTTL', 'list'), -1);
      for (const key of keys) assert.deepEqual(world.ask('LRANGE', key, 0, -1), [key]);
    });
  }

  /** Returns the first element after the reply to a step was lost and a client popped that step's elements. */
  async function headAfterRetry(options: PumpedOptions): Promise<Plain> {
    const world = new PumpedLoad({ ...oneNode, ...options });
    world.fault = (command) => {
      if (command === 2) world.ask('LPOP', 'list', STEP_ELEMENTS_MAX + 1);
      return command === 1 ? 'reply-lost' : 'none';
    };
    await world.load(piecesOf('list', longList));
    return world.ask('LINDEX', 'list', 0);
  }

  it('applies a step once, which the mutant load-step-repeated does not', async () => {
    assert.equal(await headAfterRetry({}), '1001');
    type Module = typeof import('../../../src/commands/load/transaction.ts');
    const mutant = await loadMutant<Module>('load-step-repeated', 'src/commands/load/transaction.ts');
    assert.equal(
      await headAfterRetry({ updates: new Map([...OPERATIONS, [LOAD_TRANSACTION, mutant.LOAD]]) }),
      '1000',
    );
  });

  it('is not overtaken by its own delayed attempt', async () => {
    const world = new PumpedLoad(oneNode);
    world.fault = (command) => (command === 0 ? 'delayed' : 'none');
    const pieces = [...piecesOf('text', rdbValue('loaded')), ...piecesOf('list', rdbValue(['loaded']))];
    await world.load(pieces, world.loader(true));
    world.ask('MSET', 'text', 'later', 'list', 'later');
    world.deliverDelayed();
    assert.deepEqual(world.ask('MGET', 'text', 'list'), ['later', 'later']);
  });

  it('gives up after a minute without a quorum', async () => {
    const world = new PumpedLoad();
    for (const id of ['n2', 'n3']) world.cluster.kill(id);
    await assert.rejects(world.load(piecesOf('k', rdbValue('v'))), /kept failing for 60 s \(n1: TRYAGAIN/);
  });
});

/** Returns the siblings of a key, newest first. */
function siblingsOf(world: PumpedLoad, key: string): string[] {
  let versions: string[] = [];
  world.cluster.advance(100, 100);
  world.cluster.node('n1').readVersions(key, {}, (_, read) => {
    versions = read!.versions.map(({ value }) => Buffer.from(value).toString());
  });
  world.cluster.pump();
  return versions;
}

describe('DURE.LOAD', () => {
  const header = {
    flags: STEP_LAST,
    database: 0,
    expireAt: 0,
    token: 0,
    index: 0,
    earlierCount: 0,
    earlierUntil: 0,
  };
  const stepOf = (kind: number, name: string, value: string): Uint8Array =>
    encodeStep({ ...header, kind, elements: [{ name, value: bytesOf(value) }] });

  for (const [name, ...allowance] of [['STEPS'], ['OVERFILL', '1000']] as const) {
    const commandOf = ({ wall }: PumpedLoad, ...keys: string[]) => [
      ...['DURE.LOAD', name, String(wall + 1000), ...allowance],
      ...keys.flatMap((key) => [key, stepOf(1, '', 'v')]),
    ];

    it(`${name} needs a permission of its own, and obeys key patterns`, () => {
      const world = new PumpedLoad(oneNode);
      world.ask('ACL', 'SETUSER', 'writer', 'on', 'nopass', '~*', '+@write', '+@read');
      world.ask('ACL', 'SETUSER', 'loader', 'on', 'nopass', '~a*', '+dure.load');
      const load = (key: string): string => String(world.ask(...commandOf(world, key)));
      world.ask('AUTH', 'writer', 'x');
      assert.match(load('a'), /^NOPERM/);
      world.ask('AUTH', 'loader', 'x');
      assert.match(load('b'), /^NOPERM/);
      assert.equal(load('a'), `${world.wall},0`);
    });

    it(`${name} does not wait for the commands ahead of it in a pipeline`, (test) => {
      const world = new PumpedLoad({ policy: 'PA/EC' });
      world.ask('SET', 'warm', 'v');
      const update = test.mock.method(world.cluster.node('n1'), 'update');
      const { client } = world.server('n1');
      const answers = ['a', 'b', 'c'].map((key) => client.send(commandOf(world, `${key}1`, `${key}2`)));
      assert.equal(update.mock.callCount(), 6);
      for (const answer of answers) assert.match(String(world.wait(answer)), /^\d+,0,0$/);
    });
  }

  it('rejects steps that would store what commands cannot read', () => {
    const world = new PumpedLoad(oneNode);
    const steps = [
      stepOf(1, '', 'v').subarray(0, 40),
      stepOf(2, '', 'v'),
      stepOf(KIND_LIST, 'position', 'v'),
      stepOf(KIND_SORTED_SET, 'member', 'short'),
      ...['e', 'm', 'g', 'c', 'p', 'x'].map((tag) => stepOf(KIND_STREAM, tag, 'v')),
    ];
    for (const step of steps)
      assert.match(
        String(world.ask('DURE.LOAD', 'STEPS', world.wall + 1000, 'k', step)),
        /^ERR a load step is malformed/,
      );
    assert.equal(world.ask('EXISTS', 'k'), 0);
  });
});

describe('RESTORE of a large collection under PA/EC', () => {
  const many = numbered(10_001);
  const dump = dumpOfValue(rdbValue(many));

  it('validates the payload before it touches the key', () => {
    const world = new PumpedLoad({ ...oneNode, policy: 'PA/EC' });
    world.ask('SET', 'k', 'old');
    const truncated = dumpOfValue(rdbValue(many).subarray(0, -1));
    assert.equal(world.ask('RESTORE', 'k', 0, truncated, 'REPLACE'), 'ERR Bad data format');
    assert.match(String(world.ask('RESTORE', 'k', 0, dump)), /^BUSYKEY/);
    assert.match(String(world.ask('RESTORE', 'k', 1, dump, 'ABSTTL')), /^BUSYKEY/);
    assert.match(String(world.ask('RESTORE', 'k', -1, dump)), /^BUSYKEY/);
    assert.match(String(world.ask('RESTORE', 'other', -1, dump)), /^ERR Invalid TTL/);
    assert.equal(world.ask('GET', 'k'), 'old');
  });

  it('deletes the incomplete key when a step fails', () => {
    const failing: TransactionFunction = {
      keysOf: LOAD.keysOf,
      run(view, args, key) {
        const { index, elements } = decodeStep(args[2]!);
        if (index === 2 && elements.length > 0) throw new CodedError('pair-too-large', 'fail', 'too large');
        return LOAD.run(view, args, key);
      },
    };
    const world = new PumpedLoad({
      ...oneNode,
      policy: 'PA/EC',
      updates: new Map([...OPERATIONS, [LOAD_TRANSACTION, failing]]),
    });
    assert.equal(
      world.ask('RESTORE', 'k', 0, dump),
      'ERR too large; the key was not restored, and does not exist now',
    );
    assert.equal(world.ask('EXISTS', 'k'), 0);
  });

  it('runs in steps, also in a pipeline, and outlives the leader', () => {
    const world = new PumpedLoad({ policy: 'PA/EC' });
    world.ask('SET', 'other', 'v');
    const key = 'k';
    const [leader, follower] = [...world.cluster.node('n1').groups.layout.groups.values()][0]!.candidates;
    const { client, serverContext } = world.server(follower!);
    const expireAt = world.wall + 100_000;
    client.send(['SADD', key, 'old']);
    const answer = client.send(['RESTORE', key, String(expireAt), dump, 'REPLACE', 'ABSTTL']);
    const length = client.send(['LLEN', key]);
    world.cluster.pump();
    serverContext.tick();
    const { entries } = world.cluster.machine(leader!).storage;
    const sizeBefore = entries.size;
    for (let rounds = 0; entries.size < sizeBefore + 50; rounds++) {
      assert.ok(
        answer.pending && rounds < 1000,
        `the key is written in steps: ${entries.size - sizeBefore} rows after ${rounds} rounds`,
      );
      world.cluster.endIterations();
      for (const from of world.cluster.ids) {
        for (const to of world.cluster.ids)
          if (from !== to && world.cluster.waiting(from, to).length > 0) world.cluster.deliver(from, to);
      }
    }
    world.cluster.kill(leader!);
    assert.deepEqual([world.wait(answer), world.wait(length)], ['OK', many.length]);
    assert.deepEqual(world.ask('LRANGE', key, 0, -1), many);
    assert.equal(world.ask('PEXPIRETIME', key), expireAt);
  });
});
