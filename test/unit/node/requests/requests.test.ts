/**
 * Requests that involve several nodes or event-loop iterations: forwarding, update batches, shared reads and hedges,
 * and the identity that survives a restart.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { REQUEST_DEFAULTS, UpdateError } from '../../../../src/node/api/api.ts';
import { rowActor, rowCounter, rowLogical, rowTime } from '../../../../src/rows/row.ts';
import { SLOPPY_QUORUMS, STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster, textBody, textOf, updatesForTests } from '../../../support/pumped-cluster.ts';
import { advanceUntil, outcomeOf, replyOf } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';
import type { UpdateFunction } from '../../../support/update-functions.ts';

describe('forwarding', () => {
  test('with five nodes and N=3, every node reads, writes and updates every key', () => {
    for (const policy of ['PA/EL', 'PA/EC', 'PC/EC'] as const) {
      const cluster = new PumpedCluster({ nodes: 5, policy });
      for (let i = 0; i < 25; i++) {
        const key = `key ${i}`;
        cluster.mustWrite(cluster.ids[i % 5]!, key, `v${i}`);
        for (const id of cluster.ids) assert.equal(cluster.mustRead(id, key), `v${i}`);
        const update = cluster.update(cluster.ids[(i + 2) % 5]!, key, 'append', ['!']);
        cluster.pump();
        assert.equal(update.reply, `v${i}!`.length);
        const holders = cluster.ids.filter((id) => cluster.stored(id, key) !== undefined);
        assert.equal(holders.length, 3);
      }
      cluster.finish();
    }
  });

  test("the coordinator's error reaches the origin with its code and outcome", () => {
    const cluster = new PumpedCluster({ nodes: 5, limits: { pairBytesMax: 100 } });
    const key = cluster.keyNotAt('n1');
    const large = cluster.update('n1', key, 'append', ['x'.repeat(200)]);
    const unknown = cluster.update('n1', key, 'no such operation');
    cluster.pump();
    assert.equal(large.error?.code, 'pair-too-large');
    assert.equal(large.error?.outcome, 'fail');
    assert.equal(unknown.error?.code, 'unsupported');
    cluster.finish();
  });

  test('replies of every type reach the origin unchanged', () => {
    const shapes = [
      null,
      -1.5,
      2n ** 63n,
      'OK \xff',
      new Uint8Array([0, 255]),
      new UpdateError('WRONGTYPE of \xff'),
      [1, [null, 'x']],
    ];
    const shape: UpdateFunction = (_current, args) => ({ reply: shapes[args[0]![0]!]! });
    const updates = new Map<string, UpdateFunction>([['shape', shape]]);
    const cluster = new PumpedCluster({ nodes: 5, updates });
    const key = cluster.keyNotAt('n1');
    for (let i = 0; i < shapes.length; i++) {
      const call = cluster.update('n1', key, 'shape', [String.fromCharCode(i)]);
      cluster.pump();
      assert.deepEqual(call.reply, shapes[i]);
    }
    cluster.finish();
  });

  for (const [policy, outcome] of [
    ['PA/EC', 'ok'],
    ['PA/EL', 'unknown'],
  ] as const) {
    test(`if the coordinator dies under ${policy}, a read goes to the next replica, and a write and an update are ${outcome}`, () => {
      const cluster = new PumpedCluster({ nodes: 5, policy });
      const key = cluster.keyNotAt('n1');
      cluster.mustWrite('n1', key, 'v');
      const requests = {
        read: () => cluster.read('n1', key),
        write: () => cluster.write('n1', key, 'w'),
        update: () => cluster.update('n1', key, 'append', ['x']),
      };
      for (const [kind, request] of Object.entries(requests)) {
        for (const id of cluster.ids.slice(1)) cluster.hold(id, 'n1');
        cluster.trace = [];
        const call = request();
        cluster.pump();
        const target = cluster.trace[0]!.slice(3, 5);
        cluster.kill(target);
        cluster.releaseAll();
        assert.equal(outcomeOf(cluster, call), kind === 'read' ? 'ok' : outcome, kind);
        cluster.restart(target);
        cluster.advance(200, 20);
      }
      cluster.finish();
    });
  }

  test('requests fail without effect if no replica is reachable', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    const key = cluster.keyNotAt('n1');
    cluster.isolate('n1');
    const write = cluster.write('n1', key, 'v');
    const update = cluster.update('n1', key, 'incr');
    const read = cluster.read('n1', key);
    assert.deepEqual(
      [write, update, read].map((call) => outcomeOf(cluster, call)),
      ['fail', 'fail', 'none'],
    );
    cluster.finish();
    for (const id of cluster.ids) assert.equal(cluster.stored(id, key), undefined);
  });

  test('a replica whose storage has failed is skipped', () => {
    const cluster = new PumpedCluster({ nodes: 5, policy: 'PA/EC' });
    const key = cluster.keyNotAt('n1');
    const primary = 'n2';
    const owned = cluster.keyOf(primary);
    cluster.machine(primary).storage.writeError = new CodedError('storage-failed', 'unknown', 'fsync failed');
    cluster.write(primary, owned, 'v');
    cluster.pump();
    for (const each of [key, owned]) {
      for (const id of cluster.ids.filter((other) => other !== primary)) {
        const write = cluster.write(id, each, 'w');
        const update = cluster.update(id, each, 'append', ['x']);
        const read = cluster.read(id, each);
        cluster.pump();
        for (const call of [write, update, read]) assert.equal(call.error, undefined, call.error?.message);
      }
    }
    cluster.finish();
  });

  test('a forwarded request that times out has the outcome unknown for a write, and none for a read', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    const key = cluster.keyNotAt('n1');
    for (const id of cluster.ids.slice(1)) cluster.hold(id, 'n1');
    const write = cluster.write('n1', key, 'v', { timeoutMs: 30, policy: { r: 1, w: 1, strict: false } });
    const update = cluster.update('n1', key, 'incr', [], { timeoutMs: 30, policy: SLOPPY_QUORUMS });
    const read = cluster.read('n1', key, { timeoutMs: 30 });
    cluster.advance(40);
    assert.equal(write.error?.outcome, 'unknown');
    assert.equal(update.error?.outcome, 'unknown');
    assert.equal(read.error?.outcome, 'none');
    cluster.finish();
  });
});

describe('updates', () => {
  test('increments from all nodes are all counted, with few log messages', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    for (const id of cluster.ids) cluster.mustRead(id, 'counter');
    cluster.trace = [];
    const calls = Array.from({ length: 200 }, (_, i) =>
      cluster.update(cluster.ids[i % 5]!, 'counter', 'incr'),
    );
    cluster.pump();
    const replies = calls.map((call) => Number(call.reply)).sort((a, b) => a - b);
    assert.deepEqual(
      replies,
      Array.from({ length: 200 }, (_, i) => i + 1),
    );
    assert.equal(cluster.mustRead('n1', 'counter'), '200');
    const messages = cluster.trace.filter((line) => line.endsWith(' log')).length;
    assert.ok(messages > 0 && messages <= 30, `${messages} consensus messages for 200 increments`);
    cluster.finish();
  });

  test('a read-only update writes nothing, and fails with a write of its batch that it saw', () => {
    const cluster = new PumpedCluster({ durability: 'interval' });
    const primary = 'n1';
    const key = cluster.keyOf(primary);
    elect(cluster, primary, key);
    cluster.advance(20);
    const commits = () => cluster.ids.map((id) => cluster.machine(id).storage.commits);
    const before = commits();
    assert.equal(replyOf(cluster, cluster.update(primary, key, 'get', [], { isReadOnly: true })), null);
    assert.deepEqual(commits(), before);
    const [a, b, c] = [
      cluster.update(primary, key, 'append', ['x']),
      cluster.update(primary, key, 'append', ['y']),
      cluster.update(primary, key, 'get', [], { isReadOnly: true }),
    ];
    // The batch runs all three and sends its row, which no replica acknowledges.
    cluster.hold('n2', primary);
    cluster.hold('n3', primary);
    assert.deepEqual(
      [a, b, c].map((call) => outcomeOf(cluster, call)),
      ['unknown', 'unknown', 'none'],
    );
    cluster.finish();
  });

  test('an update sees a write that was acknowledged before it began, although a batch is in flight', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    const primary = 'n1';
    const key = cluster.keyOf(primary);
    const first = cluster.update(primary, key, 'get');
    cluster.endIteration(primary);
    const peer = cluster.waiting(primary, 'n2').length > 0 ? 'n2' : 'n3';
    const writer = peer === 'n2' ? 'n3' : 'n2';
    // The reply to the batch's read is held, and the write bypasses the primary.
    cluster.hold(peer, primary);
    cluster.hold(writer, primary);
    cluster.hold(primary, writer);
    cluster.mustWrite(writer, key, 'written', { policy: { r: 2, w: 2, strict: false, leaderless: true } });
    assert.equal(first.isDone, false);
    const later = cluster.update(primary, key, 'get');
    const deleted = cluster.update(primary, key, 'delete');
    cluster.releaseAll();
    cluster.pump();
    assert.ok(
      first.reply === null || first.reply === 'written',
      'it may be ordered on either side of the write',
    );
    assert.equal(later.reply, 'written');
    assert.equal(deleted.reply, 1);
    assert.equal(cluster.mustRead(writer, key), undefined);
    cluster.finish();
  });

  test('updates of one key with different policies do not share a batch', () => {
    const cluster = new PumpedCluster();
    const primary = 'n1';
    const key = cluster.keyOf(primary);
    cluster.kill('n3');
    const first = cluster.update(primary, key, 'append', ['a']);
    const other = cluster.update(primary, key, 'append', ['b']);
    const all = cluster.update(primary, key, 'append', ['c'], { policy: { r: 1, w: 3, strict: false } });
    const last = cluster.update(primary, key, 'append', ['d']);
    advanceUntil(cluster, () => [first, other, all, last].every(({ isDone }) => isDone));
    assert.equal(first.error, undefined);
    assert.equal(other.error, undefined);
    assert.equal(all.error?.code, 'quorum-unreachable', 'W=3 cannot be met with a node down');
    assert.equal(all.error?.outcome, 'fail');
    assert.equal(last.error, undefined);
    assert.equal(cluster.mustRead(primary, key), 'abd');
    cluster.finish();
  });

  test('an oversized update fails without affecting the others of its batch', () => {
    const cluster = new PumpedCluster({ limits: { pairBytesMax: 100 } });
    const key = cluster.keyOf('n1');
    const small = cluster.update('n1', key, 'append', ['a']);
    const large = cluster.update('n1', key, 'append', ['x'.repeat(200)]);
    const after = cluster.update('n1', key, 'append', ['b']);
    cluster.pump();
    assert.equal(small.error, undefined);
    assert.equal(large.error?.code, 'pair-too-large');
    assert.equal(after.reply, 2);
    const huge = cluster.update('n1', key, 'append', ['x'.repeat(25 * 1024 * 1024)]);
    assert.equal(huge.error?.code, 'pair-too-large', 'it is refused at once, since it would not fit a frame');
    cluster.finish();
  });

  test('each update of a batch keeps its own deadline', () => {
    const cluster = new PumpedCluster();
    const key = cluster.keyOf('n1');
    replyOf(cluster, cluster.update('n1', key, 'get'));
    for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
    const brief = cluster.update('n1', key, 'incr', [], { timeoutMs: 50 });
    const slow = cluster.update('n1', key, 'incr', [], { timeoutMs: 500 });
    cluster.advance(60);
    assert.equal(brief.error?.code, 'deadline-exceeded');
    assert.equal(brief.error?.outcome, 'unknown');
    assert.equal(slow.isDone, false);
    cluster.releaseAll();
    cluster.pump();
    assert.equal(slow.reply, 2);
    cluster.finish();
  });

  test('later updates of a batch see its delete', () => {
    const cluster = new PumpedCluster();
    const key = cluster.keyOf('n1');
    const calls = ['incr', 'delete', 'get', 'incr'].map((operation) => cluster.update('n1', key, operation));
    cluster.pump();
    assert.deepEqual(
      calls.map((call) => call.reply),
      [1, 1, null, 1],
    );
    cluster.finish();
  });

  test('an update that a callback issues synchronously runs, and does not hang', () => {
    const cluster = new PumpedCluster();
    const key = cluster.keyOf('n1');
    let left = 20;
    const again = (): void => {
      if (left-- === 0) return;
      const call = cluster.call<never>('incr again', again);
      cluster.node('n1').update(key, 'incr', [], {}, call.done);
    };
    again();
    cluster.pump();
    assert.equal(cluster.mustRead('n1', key), '20');
    cluster.finish();
  });
});

describe('shared reads', () => {
  test('reads of one key share a quorum read only within one event-loop iteration', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    cluster.mustWrite('n1', 'plum', 'old');
    for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
    const together = [cluster.read('n1', 'plum'), cluster.read('n1', 'plum'), cluster.read('n1', 'plum')];
    assert.equal(cluster.node('n1').stats().readsShared, 2);
    const brief = cluster.read('n1', 'plum', { timeoutMs: 50 });
    const own = cluster.read('n1', 'plum', { policy: { r: 3, w: 1, strict: false } });
    assert.equal(
      cluster.node('n1').stats().readsShared,
      2,
      'reads with another policy or deadline are not shared',
    );
    cluster.endIterations();
    cluster.read('n1', 'plum');
    assert.equal(cluster.node('n1').stats().readsShared, 2, 'a read of a later iteration is not shared');
    cluster.advance(60);
    assert.equal(brief.error?.code, 'deadline-exceeded', 'the read keeps its own deadline');
    cluster.releaseAll();
    cluster.pump();
    for (const call of [...together, own]) assert.equal(textOf(call.value), 'old');
    cluster.finish();
  });

  test('a read does not share one that began while the previous iteration was ending', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    const key = cluster.keyOf('n1', 'n2');
    cluster.mustWrite('n1', key, 'old');
    cluster.advance(20);
    cluster.trace.length = 0;
    cluster.hold('n2', 'n1');
    cluster.hold('n3', 'n1');
    // The write completes when the iteration's batch is stored, and its pipeline then starts a read.
    const write = cluster.call<never>('write', () => cluster.read('n1', key));
    const local = { ...REQUEST_DEFAULTS, policy: { r: 1, w: 1, strict: false } };
    cluster.node('n1').write(`{${key}}b`, textBody('x'), local, write.done);
    cluster.pump();
    assert.ok(cluster.trace.some((line) => line.startsWith('n1>n2 read')));
    cluster.mustWrite('n3', key, 'new');
    const later = cluster.read('n1', key);
    cluster.release('n2', 'n1');
    cluster.pump();
    assert.equal(textOf(later.value), 'new');
    cluster.finish();
  });
});

describe('hedges', () => {
  test('a read hedges after the p95 of a slow peer, not before, and only within the budget', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS, limits: { hedgeShareMax: 0.05 } });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'v');
    for (let i = 0; i < 20; i++) cluster.mustRead('n1', key);
    cluster.hold('n2', 'n1');
    const read = cluster.read('n1', key);
    cluster.pump();
    for (const machine of cluster.machines.values()) machine.clock.monotonicMs += 1;
    cluster.node('n1').tick();
    cluster.pump();
    assert.equal(read.isDone, false, 'too early');
    cluster.advance(5);
    assert.equal(textOf(read.value), 'v', 'n3 replied');
    assert.equal(cluster.node('n1').stats().hedges, 1);
    for (let i = 0; i < 100; i++) {
      cluster.read('n1', key);
      cluster.advance(5);
    }
    const { hedges, reads } = cluster.node('n1').stats();
    assert.ok(hedges > 1 && hedges <= 1 + reads * 0.05, `${hedges} hedges for ${reads} reads`);
    cluster.finish();
  });

  test('a share of 0 disables hedging', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS, limits: { hedgeShareMax: 0 } });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.hold('n2', 'n1');
    cluster.read('n1', key);
    cluster.advance(200);
    assert.equal(cluster.node('n1').stats().hedges, 0);
    cluster.finish();
  });

  test('a read whose peer dies moves to the next at once, without using the budget', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS, limits: { hedgeShareMax: 0 } });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'v');
    cluster.hold('n2', 'n1');
    const read = cluster.read('n1', key);
    cluster.pump();
    cluster.kill('n2');
    cluster.pump();
    assert.equal(textOf(read.value), 'v');
    cluster.finish();
  });
});

describe('identity', () => {
  test('after a restart, counters continue above the reserved block, and timestamps above the old clock', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    cluster.mustWrite('n1', 'plum', 'before');
    const before = cluster.stored('n1', 'plum')!;
    cluster.advance(50);
    cluster.kill('n1');
    cluster.machine('n1').clock.wallMs -= 400;
    cluster.restart('n1');
    cluster.mustWrite('n1', 'plum', 'after');
    const after = cluster.stored('n1', 'plum')!;
    assert.equal(rowActor(after), rowActor(before), 'the data directory keeps its actor');
    assert.ok(rowCounter(after) >= rowCounter(before) + 1_000_000, 'the counter is above all reserved ones');
    assert.ok(
      rowTime(after) > rowTime(before) ||
        (rowTime(after) === rowTime(before) && rowLogical(after) > rowLogical(before)),
    );
    assert.equal(cluster.mustRead('n2', 'plum'), 'after');
    cluster.finish();
  });

  test('no two nodes share an actor, and a wiped disk gets a new one', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS, nodes: 5 });
    const actors = new Set<number>();
    for (const id of cluster.ids) {
      const key = cluster.keyOf(id);
      cluster.mustWrite(id, key, 'v');
      actors.add(rowActor(cluster.stored(id, key)!));
    }
    assert.equal(actors.size, 5);
    cluster.kill('n1');
    cluster.machine('n1').storage.entries.clear();
    cluster.restart('n1');
    const key = cluster.keyOf('n1');
    cluster.mustWrite('n1', key, 'w');
    assert.equal(actors.has(rowActor(cluster.stored('n1', key)!)), false);
    cluster.finish();
  });

  test('no dot is issued twice across restarts', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    const dots = new Set<string>();
    for (let restart = 0; restart < 5; restart++) {
      for (let i = 0; i < 10; i++) {
        const key = `key ${restart} ${i}`;
        cluster.mustWrite('n1', key, 'v');
        const row = cluster.stored('n1', key)!;
        const dot = `${rowActor(row)}.${rowCounter(row)}`;
        assert.equal(dots.has(dot), false);
        dots.add(dot);
      }
      cluster.kill('n1');
      cluster.restart('n1');
    }
    cluster.finish();
  });

  test('a stopped node refuses writes, and accepts them after its restart', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    cluster.kill('n1');
    const machine = cluster.machine('n1');
    machine.storage.writeError = new CodedError('storage-full', 'fail', 'full');
    const { node } = machine;
    node.stop();
    assert.equal(cluster.write('n1', 'plum', 'v').error?.code, 'unavailable');
    machine.storage.writeError = undefined;
    cluster.restart('n1');
    cluster.mustWrite('n1', 'plum', 'v');
    cluster.finish();
  });
});

test('the test operation `incr` counts from 0 or from the stored number', () => {
  const context = { key: 'k', wall: 0, contextOf: () => new Uint8Array(0) };
  assert.equal(updatesForTests.get('incr')!(undefined, [], context).reply, 1);
  assert.equal(updatesForTests.get('incr')!(textBody('4'), [], context).reply, 5);
});
