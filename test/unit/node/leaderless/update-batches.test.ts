/**
 * Update batches of one key, in a pumped cluster: queues with mixed policies, rows with future timestamps, and the
 * default TTL that each update of a batch gets.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import { TimestampOffset } from '../../../../src/causality/timestamp-offset.ts';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import { QuorumRead } from '../../../../src/node/leaderless/quorum/quorum-read.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { encodeRunTimeRules, RUN_TIME_POLICIES_ENTRY } from '../../../../src/policy/policy-entries.ts';
import { rowExpireAt } from '../../../../src/rows/row.ts';
import { applyAt } from '../../../support/cluster-state.ts';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster, textBody } from '../../../support/pumped-cluster.ts';
import { replyOf } from '../../../support/pumped-faults.ts';
import { OPERATIONS as UPDATES } from '../../../support/scripts.ts';
import type { UpdateFunction } from '../../../support/update-functions.ts';

const noTtl: Policy = { r: 2, w: 2, strict: false };
const expiring: Policy = { ...noTtl, ttlMs: 5000 };

describe('update batches', () => {
  test('give each update its reply in a long queue whose policies alternate', () => {
    const cluster = new PumpedCluster({ nodes: 1, updates: UPDATES, storageAutomatic: false });
    const key = cluster.keyOf('n1');
    const first = cluster.update('n1', key, 'incr', ['1'], { policy: { r: 1, w: 1, strict: false } });
    const policies: Policy[] = [
      { r: 1, w: 1, strict: false },
      { r: 1, w: 1, strict: false, ttlMs: 5000 },
    ];
    cluster.pump();
    const calls = Array.from({ length: 9000 }, (_, i) =>
      cluster.update('n1', key, 'set', ['x', 'N', '0'], { policy: policies[i % 2]! }),
    );
    cluster.machine('n1').storage.automatic = true;
    while (cluster.machine('n1').storage.pending.length > 0) cluster.machine('n1').storage.complete();
    cluster.pump();
    assert.equal(Number(first.reply), 1);
    for (const { isDone, error, reply } of calls)
      assert.deepEqual([isDone, error, reply], [true, undefined, null]);
    cluster.finish();
  });
});

describe('a leaderless batch that waits for its reads', () => {
  function begin() {
    const cluster = new PumpedCluster({ updates: UPDATES, policy: SLOPPY_QUORUMS });
    for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
    return { cluster, key: cluster.keyOf('n1') };
  }

  test('goes on without an update that times out, and does not read again', (t) => {
    const { cluster, key } = begin();
    const reads = t.mock.method(QuorumRead.prototype, 'start');
    const hurried = cluster.update('n1', key, 'incr', ['10'], { timeoutMs: 20 });
    const other = cluster.update('n1', key, 'incr', ['1']);
    cluster.pump();
    cluster.advance(40, 10);
    assert.deepEqual([hurried.error?.outcome, other.isDone], ['fail', false]);
    cluster.releaseAll();
    assert.equal(Number(replyOf(cluster, other)), 1);
    assert.equal(reads.mock.callCount(), 1);
    cluster.finish();
  });

  test('keeps the order of arrival around an update with another quorum', () => {
    const { cluster, key } = begin();
    const policies = [SLOPPY_QUORUMS, { ...SLOPPY_QUORUMS, w: 3 }, SLOPPY_QUORUMS];
    const calls = policies.map((policy) => cluster.update('n1', key, 'incr', ['1'], { policy }));
    cluster.pump();
    cluster.releaseAll();
    assert.deepEqual(
      calls.map((call) => Number(replyOf(cluster, call))),
      [1, 2, 3],
    );
    cluster.finish();
  });
});

describe('a leaderless transaction with undeclared keys', () => {
  test('does not undo a SET that arrives while it fetches one between two pauses', () => {
    const paused: (() => void)[] = [];
    const sum: TransactionFunction = {
      keysOf: (_, key) => [key],
      *run(view, _, key) {
        const first = Number(byteString(view.get(key)!.value));
        yield (resume) => void paused.push(resume);
        const second = view.get(`{${key}}other`) === undefined ? 0 : 1;
        view.put(key, textBody(String(first + second)), false);
        return first + second;
      },
    };
    const cluster = new PumpedCluster({ updates: new Map([['sum', sum]]), policy: SLOPPY_QUORUMS });
    const key = cluster.keyOf('n1');
    cluster.mustWrite('n1', key, '1');
    cluster.mustWrite('n1', `{${key}}other`, 'x');
    const call = cluster.update('n1', key, 'sum');
    cluster.pump();
    for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
    paused.pop()!();
    cluster.pump();
    const set = cluster.write('n1', key, '100');
    cluster.pump();
    cluster.releaseAll();
    cluster.advance(1000, 20);
    assert.deepEqual([set.isDone, set.error, call.isDone], [true, undefined, false]);
    while (paused.length > 0) {
      paused.pop()!();
      cluster.pump();
    }
    assert.deepEqual([replyOf(cluster, call), cluster.mustRead('n1', key)], [101, '101']);
    cluster.finish();
  });

  for (const position of [3, 5000]) {
    test(`ends its search for the first key that exists, at position ${position}`, () => {
      let furthest = 0;
      const search: TransactionFunction = {
        keysOf: (_, key) => [key],
        run(view, _, key) {
          // The bound stands for the time limit of a script.
          for (let at = 0; at < 20_000; at++) {
            furthest = Math.max(furthest, at);
            if (view.get(`{${key}}${at}`) !== undefined) return at;
          }
          return null;
        },
      };
      const cluster = new PumpedCluster({ updates: new Map([['search', search]]), policy: SLOPPY_QUORUMS });
      const key = cluster.keyOf('n1');
      cluster.mustWrite('n1', `{${key}}${position}`, 'x');
      assert.equal(replyOf(cluster, cluster.update('n1', key, 'search')), position);
      assert.ok(furthest < 2 * position + 2000, `it looked at ${furthest} keys`);
      cluster.finish();
    });
  }
});

test('updates whose batches are being stored count as requests in flight', () => {
  const limits = { requestsMax: 100 };
  const cluster = new PumpedCluster({ updates: UPDATES, storageAutomatic: false, limits });
  const calls = [];
  const key = `{${cluster.keyOf('n1')}}`;
  for (let i = 0; i < 30; i++) {
    for (let j = 0; j < 10; j++) calls.push(cluster.update('n1', `${key}-${i}`, 'incr', ['1']));
    cluster.pump();
  }
  const refused = calls.filter(({ error }) => error?.code === 'overloaded').length;
  assert.ok(refused >= 200, `${refused} of 300 are refused`);
  for (const { storage } of cluster.machines.values()) {
    storage.automatic = true;
    while (storage.pending.length > 0) storage.complete();
  }
  cluster.pump();
  assert.equal(calls.filter(({ error }) => error === undefined).length, 300 - refused);
  assert.equal(cluster.node('n1').stats().requestsInFlight, 0);
  cluster.finish();
});

describe('a row with a future timestamp', () => {
  test('makes an update that would be older than it fail', (t) => {
    const strict: Policy = { r: 2, w: 2, strict: true };
    const cluster = new PumpedCluster({ policy: strict, updates: UPDATES });
    const key = cluster.keyOf('n3');
    for (const { clock } of cluster.machines.values()) clock.wallMs += 3_600_000;
    cluster.advance(1000, 100);
    cluster.mustWrite('n1', key, '5');
    for (const { clock } of cluster.machines.values()) clock.wallMs -= 3_600_000;
    // With a new disk, its hybrid clock has not seen the future timestamp.
    cluster.kill('n3');
    cluster.machine('n3').storage.entries.clear();
    // A raised offset would end the refusals.
    t.mock.method(TimestampOffset.prototype, 'raise', () => false);
    cluster.restart('n3');
    cluster.advance(3000, 100);
    for (const policy of [strict, noTtl]) {
      const sum = cluster.update('n3', key, 'incr', ['1'], { policy });
      const kept = cluster.update('n3', key, 'set', ['x', 'N', '0'], { policy });
      cluster.advance(1500, 100);
      assert.deepEqual([sum.error?.code, sum.error?.outcome], ['clock-offset', 'fail']);
      // An update that writes nothing gets the same error if it saw the failed write.
      assert.ok(kept.error?.code === 'clock-offset' || kept.reply === null);
    }
    const noWrite = cluster.update('n3', key, 'set', ['x', 'N', '0'], { policy: noTtl });
    cluster.advance(1500, 100);
    assert.deepEqual([noWrite.error, noWrite.reply], [undefined, null]);
    cluster.finish();
  });
});

describe('siblings with future timestamps', () => {
  test('make an older strict last-write-wins write fail, at a node that holds other siblings', (t) => {
    const siblings: Policy = { r: 2, w: 2, strict: true, conflicts: 'siblings' };
    const plain: Policy = { ...siblings, conflicts: 'last-write-wins' };
    const cluster = new PumpedCluster({ policy: siblings });
    const key = cluster.keyOf('n3', 'n1');
    cluster.mustWrite('n1', key, 'eggs');
    cluster.isolate('n3');
    cluster.advance(6000, 100);
    for (const id of ['n1', 'n2']) cluster.machine(id).clock.wallMs += 3_600_000;
    cluster.advance(1000, 100);
    cluster.mustWrite('n1', key, 'milk');
    for (const id of ['n1', 'n2']) cluster.machine(id).clock.wallMs -= 3_600_000;
    // A raised offset would end the refusals.
    t.mock.method(TimestampOffset.prototype, 'raise', () => false);
    cluster.healAll();
    cluster.advance(3000, 100);
    const write = cluster.write('n3', key, 'bread', { policy: plain });
    cluster.advance(1500, 100);
    assert.deepEqual([write.error?.code, write.error?.outcome], ['clock-offset', 'fail']);
    cluster.finish();
  });
});

describe('the default TTL of a policy', () => {
  function with5s(run: (cluster: PumpedCluster, wallMs: number) => void): void {
    const cluster = new PumpedCluster({ updates: UPDATES, policy: expiring });
    run(cluster, cluster.machine('n1').clock.wallMs);
    cluster.finish();
  }

  /** Runs updates in one batch, and returns their replies. */
  function runBatch(
    cluster: PumpedCluster,
    key: string,
    ...updates: [name: string, ...args: string[]][]
  ): unknown[] {
    const calls = updates.map(([name, ...args]) => cluster.update('n1', key, name, args));
    cluster.pump();
    // The rows are stored on a tick. The wall clocks do not advance.
    for (const { node } of cluster.machines.values()) node.tick();
    cluster.pump();
    for (const { error } of calls) assert.equal(error, undefined);
    return calls.map(({ reply }) => reply);
  }

  for (const options of ['X', 'G', 'XG']) {
    test(`applies when SET with ${options} overwrites a value that has an expiry`, () =>
      with5s((cluster, wallMs) => {
        const key = cluster.keyOf('n1');
        cluster.mustWrite('n1', key, 'old');
        runBatch(cluster, key, ['set', 'new', options, '0']);
        assert.equal(cluster.mustRead('n2', key), 'new');
        assert.equal(rowExpireAt(cluster.stored('n1', key)!), wallMs + 5000);
      }));
  }
  test('is removed by PERSIST and GETEX PERSIST, and not changed by APPEND or KEEPTTL', () =>
    with5s((cluster, wallMs) => {
      const key = cluster.keyOf('n1');
      cluster.mustWrite('n1', key, 'old');
      runBatch(cluster, key, ['append', 'er']);
      assert.equal(rowExpireAt(cluster.stored('n1', key)!), wallMs + 5000);
      assert.deepEqual(runBatch(cluster, key, ['persist']), [1]);
      assert.equal(rowExpireAt(cluster.stored('n1', key)!), 0);
      runBatch(cluster, key, ['append', 'est']);
      runBatch(cluster, key, ['set', 'kept', 'K', '0']);
      assert.equal(rowExpireAt(cluster.stored('n1', key)!), 0);
      cluster.mustWrite('n1', key, 'again');
      runBatch(cluster, key, ['getex', '0']);
      assert.equal(rowExpireAt(cluster.stored('n1', key)!), 0);
    }));
  test('applies to a key that is created within a batch, and later updates of the batch see it', () =>
    with5s((cluster, wallMs) => {
      const [key, other, third] = [0, 1, 2].map((i) => `${cluster.keyOf('n1')}${i}`) as [
        string,
        string,
        string,
      ];
      cluster.mustWrite('n1', key, 'old');
      runBatch(cluster, key, ['del'], ['set', 'new', 'N', '0']);
      assert.equal(rowExpireAt(cluster.stored('n1', key)!), wallMs + 5000);
      assert.deepEqual(runBatch(cluster, other, ['set', 'a', 'N', '0'], ['persist']), [1, 1]);
      assert.equal(rowExpireAt(cluster.stored('n1', other)!), 0);
      const at = String(wallMs + 100_000);
      assert.deepEqual(runBatch(cluster, third, ['set', 'a', 'N', '0'], ['expire', at, 'NX']), [1, 0]);
      assert.equal(rowExpireAt(cluster.stored('n1', third)!), wallMs + 5000);
    }));
});

describe('a transaction on keys of which some are linearizable', () => {
  const strict: Policy = { r: 2, w: 2, strict: true };
  const two: TransactionFunction = {
    keysOf: (args) => args.slice(0, 1).map((arg) => byteString(arg)),
    run: (view, args) => {
      // The second key is undeclared, as in a script.
      for (const arg of args) view.put(byteString(arg), { kind: 1, value: arg, expireAt: 0 }, true);
      return 1;
    },
  };

  test('runs if the others are default keys', () => {
    const rules = [{ prefix: '{t}lock', policy: strict }];
    const cluster = new PumpedCluster({ updates: new Map([['two', two]]), rules });
    const keys = ['{t}other', '{t}lock'];
    cluster.update('n1', keys[0]!, 'two', keys);
    cluster.pump();
    for (const key of keys) assert.equal(cluster.mustRead('n2', key), key);
    cluster.finish();
  });

  test('is refused if the others have siblings, in either order, even if the key is undeclared', () => {
    const updates = new Map<string, UpdateFunction | TransactionFunction>([...UPDATES, ['two', two]]);
    const cluster = new PumpedCluster({
      updates,
      policy: { ...noTtl, conflicts: 'siblings' },
      rules: [{ prefix: '{t}lock', policy: strict }],
    });
    for (const keys of [
      ['{t}lock', '{t}other'],
      ['{t}other', '{t}lock'],
    ]) {
      const call = cluster.update('n1', keys[0]!, 'two', keys);
      cluster.pump();
      assert.match(
        call.error?.message ?? '',
        /cannot mix linearizable and other keys.*PC\/EC.*PA\/EC|PA\/EC.*PC\/EC/,
      );
      for (const key of keys) assert.equal(cluster.mustRead('n1', key), undefined);
    }
    cluster.finish();
  });

  test('keeps its policies if a policy is set while it waits', () => {
    const both: TransactionFunction = { ...two, keysOf: (args) => args.map((arg) => byteString(arg)) };
    const updates = new Map<string, UpdateFunction | TransactionFunction>([...UPDATES, ['both', both]]);
    const cluster = new PumpedCluster({ updates, policy: noTtl });
    const tag = `{${cluster.keyOf('n1')}}`;
    const [first, second] = [`${tag}a`, `${tag}b`];
    // n1 becomes the leader. A request that is returned to its origin gets the new policy.
    replyOf(cluster, cluster.update('n1', first, 'both', [first]));
    cluster.hold('n2', 'n1');
    cluster.hold('n3', 'n1');
    const calls = [1, 2].map(() => cluster.update('n1', first, 'both', [first, second]));
    cluster.pump();
    applyAt(
      cluster,
      'n1',
      RUN_TIME_POLICIES_ENTRY,
      encodeRunTimeRules([{ prefix: second, policy: strict, time: 1 }]),
    );
    cluster.pump();
    assert.equal(cluster.node('n1').policyOf(second).strict, true);
    cluster.releaseAll();
    cluster.advance(200, 10);
    for (const { isDone, error } of calls) assert.deepEqual([isDone, error], [true, undefined]);
    cluster.finish();
  });
});
