/**
 * Sloppy quorums and hinted handoff, message by message: which fallback node is used, what counts towards a quorum,
 * what reads return while a replica is down, and that all hints are delivered when it returns.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { hintKey } from '../../../../src/node/leaderless/handoff/hint-keys.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { SLOPPY_QUORUMS, STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster, type PumpedOptions, textOf } from '../../../support/pumped-cluster.ts';
import { advanceUntil, outcomeOf, replyOf } from '../../../support/pumped-faults.ts';

function cluster5(options: PumpedOptions = {}): PumpedCluster {
  return new PumpedCluster({ policy: SLOPPY_QUORUMS, nodes: 5, ...options });
}

/** Returns a key's three replicas and its fallback nodes, both in ring order. */
function placeOf(cluster: PumpedCluster, key: string): { replicas: string[]; fallbacks: string[] } {
  const slot = slotOf(key);
  return {
    replicas: [...cluster.table.preferenceList(slot)],
    fallbacks: [...cluster.table.fallbacks(slot)],
  };
}

function hintsAt(cluster: PumpedCluster, id: string): number {
  return cluster.node(id).stats().hints;
}

function hintsEverywhere(cluster: PumpedCluster): number {
  return cluster.ids.reduce((sum, id) => sum + (cluster.machine(id).running ? hintsAt(cluster, id) : 0), 0);
}

describe('a sloppy write', () => {
  test('leaves a hint on the first fallback node, which delivers it when the replica returns', () => {
    const cluster = cluster5();
    const { replicas, fallbacks } = placeOf(cluster, 'plum');
    const [a, , c] = replicas as [string, string, string];
    cluster.kill(c);
    cluster.mustWrite(a, 'plum', 'blue');
    const stored = cluster.machine(fallbacks[0]!).storage.entries.get(hintKey(c, rowKeyOf('plum')));
    assert.ok(stored !== undefined, 'the fallback node stored the hint');
    assert.deepEqual(
      cluster.ids.filter((id) => id !== c).map((id) => hintsAt(cluster, id)),
      cluster.ids.filter((id) => id !== c).map((id) => (id === fallbacks[0] ? 1 : 0)),
    );
    cluster.restart(c);
    cluster.advance(100);
    assert.equal(textOf(cluster.stored(c, 'plum')), 'blue');
    assert.equal(hintsEverywhere(cluster), 0);
    assert.equal(cluster.machine(fallbacks[0]!).storage.entries.has(hintKey(c, rowKeyOf('plum'))), false);
    assert.equal(cluster.stored(fallbacks[0]!, 'plum'), undefined, 'a fallback node does not keep the row');
    assert.equal(cluster.node(fallbacks[0]!).stats().hintsDelivered, 1);
    cluster.finish();
  });

  test('replaces the earlier hint of its key', () => {
    const cluster = cluster5();
    const { replicas, fallbacks } = placeOf(cluster, 'plum');
    cluster.kill(replicas[2]!);
    for (let i = 0; i < 20; i++) {
      cluster.advance(5);
      cluster.mustWrite(replicas[i % 2]!, 'plum', `blue ${i}`);
    }
    assert.equal(hintsAt(cluster, fallbacks[0]!), 1);
    cluster.restart(replicas[2]!);
    cluster.advance(100);
    assert.equal(textOf(cluster.stored(replicas[2]!, 'plum')), 'blue 19');
    cluster.finish();
  });

  test('leaves a reference hint if there is no fallback node, and the current row is sent later', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    cluster.kill('n3');
    cluster.mustWrite('n1', 'plum', 'blue');
    cluster.pump();
    assert.equal(hintsAt(cluster, 'n1'), 1);
    assert.equal(hintsAt(cluster, 'n2'), 0);
    assert.equal(cluster.machine('n1').storage.entries.get(hintKey('n3', rowKeyOf('plum')))?.length, 6);
    cluster.advance(20);
    cluster.mustWrite('n2', 'plum', 'green');
    cluster.restart('n3');
    cluster.advance(100);
    assert.equal(textOf(cluster.stored('n3', 'plum')), 'green');
    assert.equal(hintsEverywhere(cluster), 0);
    cluster.finish();
  });

  test('leaves no hint while all nodes are up', () => {
    const cluster = cluster5();
    for (let i = 0; i < 20; i++) cluster.mustWrite('n1', `plum-${i}`, 'blue');
    cluster.advance(50);
    assert.equal(hintsEverywhere(cluster), 0);
    assert.equal(
      cluster.ids.reduce((sum, id) => sum + cluster.node(id).stats().fallbackWrites, 0),
      0,
    );
    cluster.finish();
  });

  test('that loses a replica uses a fallback node if it still needs W, and else a reference hint', () => {
    const cluster = cluster5({ policy: { r: 2, w: 3, strict: false, leaderless: true } });
    const { replicas, fallbacks } = placeOf(cluster, 'plum');
    const [a, b, c] = replicas as [string, string, string];
    cluster.hold(a, c);
    const write = cluster.write(a, 'plum', 'blue');
    cluster.pump();
    assert.equal(write.isDone, false, 'two of three acknowledgements');
    cluster.kill(c);
    cluster.pump();
    assert.equal(write.error, undefined);
    assert.equal(write.progress?.acknowledgements, 3);
    assert.equal(hintsAt(cluster, fallbacks[0]!), 1);
    cluster.release(a, c);
    cluster.restart(c);
    cluster.advance(50);
    assert.equal(textOf(cluster.stored(c, 'plum')), 'blue');
    // a and b satisfy W=2, so no fallback node is needed, and a stores a reference hint.
    cluster.hold(a, c);
    const second = cluster.write(a, 'plum', 'green', {
      policy: { r: 2, w: 2, strict: false, leaderless: true },
    });
    cluster.pump();
    assert.equal(second.isDone, true);
    cluster.kill(c);
    cluster.pump();
    assert.deepEqual(
      [a, b, fallbacks[0]!].map((id) => hintsAt(cluster, id)),
      [1, 0, 0],
    );
    cluster.release(a, c);
    cluster.restart(c);
    cluster.advance(50);
    assert.equal(textOf(cluster.stored(c, 'plum')), 'green');
    cluster.finish();
  });

  test('tries the next fallback node if one refuses or dies', () => {
    const cluster = cluster5({
      policy: { r: 2, w: 3, strict: false, leaderless: true },
      limits: { hintBytesMax: 100 },
    });
    const { replicas, fallbacks } = placeOf(cluster, 'plum');
    cluster.kill(replicas[2]!);
    // The row exceeds every node's hint limit, so both fallback nodes refuse it.
    const large = cluster.write(replicas[0]!, 'plum', 'x'.repeat(200));
    cluster.pump();
    assert.equal(large.error?.code, 'overloaded');
    assert.equal(large.error?.outcome, 'unknown');
    for (const id of fallbacks) assert.equal(cluster.node(id).stats().hintsRefused, 1, id);
    assert.equal(hintsEverywhere(cluster), 1, "only the coordinator's reference hint is stored");
    // The first fallback node is silent at first, and then dies.
    cluster.hold(replicas[0]!, fallbacks[0]!);
    const small = cluster.write(replicas[0]!, 'plum', 'blue');
    cluster.pump();
    assert.equal(small.isDone, false);
    cluster.kill(fallbacks[0]!);
    cluster.pump();
    assert.equal(small.error, undefined);
    assert.equal(hintsAt(cluster, fallbacks[1]!), 1);
    cluster.finish();
  });
});

describe('without a quorum of live replicas,', () => {
  test('fallback nodes serve reads, writes and updates, and later deliver all hints', () => {
    const cluster = cluster5();
    const { replicas, fallbacks } = placeOf(cluster, 'plum');
    const [x, y] = fallbacks as [string, string];
    for (const id of replicas) cluster.kill(id);
    cluster.mustWrite(x, 'plum', 'blue');
    assert.equal(cluster.mustRead(y, 'plum'), 'blue');
    cluster.advance(5);
    cluster.mustWrite(y, 'plum', 'green');
    assert.equal(cluster.mustRead(x, 'plum'), 'green');
    for (const [id, reply] of [
      [x, 1],
      [y, 2],
      [y, 3],
    ] as const) {
      const update = cluster.update(id, 'plum', 'append', ['!']);
      assert.equal(replyOf(cluster, update), 'green'.length + reply);
    }
    for (const id of replicas) cluster.restart(id);
    cluster.advance(200);
    assert.equal(hintsEverywhere(cluster), 0);
    for (const id of fallbacks) assert.equal(cluster.stored(id, 'plum'), undefined);
    assert.equal(
      cluster.mustRead(replicas[0]!, 'plum', { policy: { r: 3, w: 2, strict: false, leaderless: true } }),
      'green!!!',
    );
    cluster.finish();
  });

  test('requests under a strict policy fail, and use no fallback node', () => {
    const cluster = cluster5({ policy: STRICT_QUORUMS });
    const { replicas, fallbacks } = placeOf(cluster, 'plum');
    cluster.kill(replicas[1]!);
    cluster.kill(replicas[2]!);
    const write = cluster.write(replicas[0]!, 'plum', 'blue');
    const read = cluster.read(replicas[0]!, 'plum');
    advanceUntil(cluster, () => write.isDone && read.isDone);
    assert.equal(write.error?.code, 'quorum-unreachable');
    assert.equal(write.error?.outcome, 'fail');
    assert.equal(read.error?.code, 'quorum-unreachable');
    const far = cluster.write(fallbacks[0]!, 'plum', 'blue');
    assert.equal(outcomeOf(cluster, far), 'fail');
    assert.equal(hintsEverywhere(cluster), 0);
    cluster.finish();
  });

  test('an origin coordinates a request itself if it reaches more nodes than the live replica does', () => {
    const cluster = cluster5({ policy: { r: 3, w: 3, strict: false, leaderless: true } });
    const { replicas, fallbacks } = placeOf(cluster, 'plum');
    const [a, b, c] = replicas as [string, string, string];
    const [x, y] = fallbacks as [string, string];
    cluster.kill(b);
    cluster.kill(c);
    // a reaches only x, while x reaches a and y.
    cluster.cut(a, y);
    cluster.cut(y, a);
    cluster.mustWrite(x, 'plum', 'blue');
    assert.equal(cluster.mustRead(x, 'plum'), 'blue');
    assert.equal(replyOf(cluster, cluster.update(x, 'plum', 'append', ['!'])), 5);
    cluster.restart(b);
    cluster.restart(c);
    cluster.healAll();
    cluster.advance(2000);
    assert.equal(hintsEverywhere(cluster), 0);
    for (const id of replicas) assert.equal(textOf(cluster.stored(id, 'plum')), 'blue!');
    cluster.finish();
  });
});

describe('a read while replicas are down', () => {
  test("uses a fallback node's hint if too few replicas are live", () => {
    const cluster = cluster5();
    const { replicas, fallbacks } = placeOf(cluster, 'plum');
    const [a, b, c] = replicas as [string, string, string];
    const [x, y] = fallbacks as [string, string];
    cluster.kill(b);
    cluster.kill(c);
    cluster.isolate(a);
    cluster.mustWrite(x, 'plum', 'blue');
    // a reconnects only to y, which holds the hint for b.
    cluster.heal(a, y);
    cluster.heal(y, a);
    cluster.pump();
    assert.equal(cluster.stored(a, 'plum'), undefined);
    assert.equal(cluster.mustRead(a, 'plum'), 'blue');
    assert.equal(textOf(cluster.stored(a, 'plum')), 'blue', 'the read repairs the replica a');
    assert.equal(cluster.stored(y, 'plum'), undefined);
    for (const id of [b, c]) cluster.restart(id);
    cluster.healAll();
    cluster.advance(2000);
    assert.equal(hintsEverywhere(cluster), 0);
    cluster.finish();
  });

  test('returns a hinted row only once it is durable', () => {
    const cluster = cluster5();
    const { replicas, fallbacks } = placeOf(cluster, 'plum');
    const [x, y] = fallbacks as [string, string];
    for (const id of replicas) cluster.kill(id);
    for (const id of fallbacks) cluster.machine(id).storage.automatic = false;
    const write = cluster.write(x, 'plum', 'blue');
    cluster.pump();
    const read = cluster.read(y, 'plum');
    cluster.pump();
    assert.equal(read.isDone, false, 'both hints are still being stored');
    for (const id of fallbacks) {
      const { storage } = cluster.machine(id);
      storage.automatic = true;
      while (storage.pending.length > 0) storage.complete();
    }
    cluster.pump();
    assert.equal(write.error, undefined);
    assert.equal(textOf(read.value), 'blue');
    cluster.finish();
  });

  test('does not return a flushed row that a fallback node held as a hint', () => {
    const cluster = cluster5();
    const { replicas, fallbacks } = placeOf(cluster, 'plum');
    cluster.kill(replicas[2]!);
    cluster.mustWrite(replicas[0]!, 'plum', 'blue');
    cluster.advance(5);
    const flush = cluster.flush(replicas[0]!);
    cluster.pump();
    assert.equal(flush.error, undefined, flush.error?.message);
    assert.equal(hintsAt(cluster, fallbacks[0]!), 1);
    cluster.restart(replicas[2]!);
    cluster.advance(500);
    assert.equal(hintsEverywhere(cluster), 0);
    assert.equal(
      cluster.mustRead(replicas[2]!, 'plum', { policy: { r: 3, w: 2, strict: false, leaderless: true } }),
      undefined,
    );
    cluster.finish();
  });
});

describe('hinted handoff', () => {
  test('keeps and resends a hint that changes while its row is in flight', () => {
    const cluster = cluster5();
    const { replicas, fallbacks } = placeOf(cluster, 'plum');
    const [a, , c] = replicas as [string, string, string];
    const fallback = fallbacks[0]!;
    cluster.kill(c);
    cluster.mustWrite(a, 'plum', 'blue');
    cluster.restart(c);
    cluster.hold(c, fallback);
    cluster.advance(20);
    assert.equal(textOf(cluster.stored(c, 'plum')), 'blue', 'the row is delivered but not yet acknowledged');
    assert.equal(hintsAt(cluster, fallback), 1);
    // c is partitioned from a, so a newer row for c reaches the fallback node meanwhile.
    cluster.cut(a, c);
    cluster.cut(c, a);
    cluster.mustWrite(a, 'plum', 'green');
    assert.equal(hintsAt(cluster, fallback), 1, 'the hints are merged');
    cluster.release(c, fallback);
    cluster.advance(50);
    assert.equal(textOf(cluster.stored(c, 'plum')), 'green');
    assert.equal(hintsAt(cluster, fallback), 0);
    cluster.finish();
  });

  test('keeps all hints, with exact counts, across a restart of the fallback node', () => {
    const cluster = cluster5();
    cluster.kill('n5');
    for (let i = 0; i < 200; i++) cluster.mustWrite(`n${1 + (i % 4)}`, `plum-${i}`, `blue ${i}`);
    cluster.pump();
    for (const id of cluster.ids.slice(0, 4)) {
      const before = cluster.node(id).stats();
      cluster.kill(id);
      cluster.restart(id);
      cluster.advance(10);
      const after = cluster.node(id).stats();
      assert.equal(after.hintsLoading, 0);
      assert.deepEqual([after.hints, after.hintBytes], [before.hints, before.hintBytes], id);
    }
    assert.ok(hintsEverywhere(cluster) >= 100);
    cluster.restart('n5');
    cluster.advance(1000);
    assert.equal(hintsEverywhere(cluster), 0);
    for (const id of cluster.ids.slice(0, 4)) {
      assert.equal(cluster.node(id).stats().hintBytes, 0);
      assert.equal(
        [...cluster.machine(id).storage.entries.keys()].filter((key) => key.startsWith('\xffhint')).length,
        0,
      );
    }
    for (let i = 0; i < 200; i++) {
      if (!cluster.table.preferenceList(slotOf(`plum-${i}`)).includes('n5')) continue;
      assert.equal(textOf(cluster.stored('n5', `plum-${i}`)), `blue ${i}`);
    }
    cluster.finish();
  });

  test('backs off from a target that refuses rows, and loses no hint', () => {
    const cluster = cluster5();
    const { replicas, fallbacks } = placeOf(cluster, 'plum');
    const [a, , c] = replicas as [string, string, string];
    cluster.kill(c);
    cluster.mustWrite(a, 'plum', 'blue');
    cluster.restart(c);
    cluster.machine(c).storage.writeError = new CodedError('storage-full', 'fail', 'full');
    cluster.advance(2000);
    assert.equal(hintsAt(cluster, fallbacks[0]!), 1);
    const tries = cluster.trace.filter((line) => line === `${fallbacks[0]}>${c} readRepair`).length;
    assert.ok(tries >= 2 && tries <= 8, `tried ${tries} times in two seconds`);
    cluster.machine(c).storage.writeError = undefined;
    cluster.advance(6000, 20);
    assert.equal(hintsAt(cluster, fallbacks[0]!), 0);
    assert.equal(textOf(cluster.stored(c, 'plum')), 'blue');
    cluster.finish();
  });

  test('stays within its rate limit', () => {
    const cluster = cluster5({ limits: { handoffBytesPerSecond: 10_000 } });
    const { replicas, fallbacks } = placeOf(cluster, '{plum}');
    const [a, , c] = replicas as [string, string, string];
    cluster.kill(c);
    for (let i = 0; i < 40; i++) cluster.mustWrite(a, `{plum}${i}`, 'x'.repeat(1000));
    cluster.restart(c);
    cluster.advance(1000);
    const { hintsDelivered } = cluster.node(fallbacks[0]!).stats();
    assert.ok(hintsDelivered >= 8 && hintsDelivered <= 13, `${hintsDelivered} KB in a second`);
    cluster.advance(4000);
    assert.equal(hintsAt(cluster, fallbacks[0]!), 0);
    cluster.finish();
  });

  test('shrinks its window while clients wait, but is never starved', () => {
    const cluster = cluster5();
    const { replicas, fallbacks } = placeOf(cluster, '{plum}');
    const [a, b, c] = replicas as [string, string, string];
    const fallback = fallbacks[0]!;
    cluster.kill(c);
    for (let i = 0; i < 200; i++) cluster.mustWrite(a, `{plum}${i}`, 'x');
    const inFlight = (): number => cluster.node(fallback).stats().writesUnsettled;
    cluster.hold(fallback, c);
    cluster.restart(c);
    cluster.advance(20);
    assert.equal(inFlight(), 64, 'an idle node uses the full window');
    cluster.release(fallback, c);
    cluster.hold(c, fallback);
    // Clients of the fallback node wait for replies from a and b.
    for (const id of [a, b]) cluster.hold(id, fallback);
    const reads = Array.from({ length: 640 }, (_, i) => cluster.read(fallback, `{plum}${i % 200}`));
    cluster.pump();
    for (let i = 0; i < 64; i++) if (cluster.waiting(c, fallback).length > 0) cluster.deliver(c, fallback);
    cluster.advance(10);
    assert.equal(inFlight(), 5, '64 * 64 / (64 + 640)');
    cluster.releaseAll();
    cluster.pump();
    assert.ok(reads.every((read) => read.isDone && read.error === undefined));
    cluster.advance(100);
    assert.equal(hintsAt(cluster, fallback), 0);
    cluster.finish();
  });

  test('keeps and reports hints for a node that is no longer a member', () => {
    const cluster = cluster5();
    const { storage } = cluster.machine('n1');
    const row = storage.entries.get(rowKeyOf('plum')) ?? new Uint8Array(40);
    cluster.kill('n1');
    storage.entries.set(hintKey('gone', rowKeyOf('plum')), row);
    cluster.restart('n1');
    cluster.advance(100);
    assert.equal(hintsAt(cluster, 'n1'), 1);
    const { targets } = cluster.node('n1').status().hints!;
    assert.deepEqual(
      targets.map(({ target, count, state }) => [target, count, state]),
      [['gone', 1, 'waiting']],
    );
    cluster.finish();
  });
});
