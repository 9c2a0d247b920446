/** Wall clocks that were ahead and are corrected: writes resume, later writes win, and expiry follows the wall clock. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import { readinessOf } from '../../../../src/http/health.ts';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import { NodeLane } from '../../../../src/node/assembly/lane.ts';
import { policyFor } from '../../../../src/policy/policy.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { updatesWithEdit } from '../../../support/edit-hash.ts';
import { PumpedCluster, type PumpedOptions, textBody } from '../../../support/pumped-cluster.ts';
import { electedKey } from '../../../support/pumped-logs.ts';

const dayMs = 86_400_000;
/** Horizons rise within seconds. */
const limits = { horizonMarginMs: 2000, horizonIntervalMs: 1000 };

/** Gives a collection a time to live, in milliseconds. */
const expire: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [key, ms]) {
    view.collection(byteString(key!)).expireAt = view.wall + Number(byteString(ms!));
    return 1;
  },
};
const updates = new Map([...updatesWithEdit, ['expire', expire]]);

function clusterOf(options: PumpedOptions = {}) {
  return new PumpedCluster({ partitionCount: 16, limits, updates, ...options }).settled(1000, 50);
}

function shift(cluster: PumpedCluster, ms: number, ids = cluster.ids) {
  for (const id of ids) cluster.machine(id).clock.wallMs += ms;
}

/** Sets all clocks a day ahead for long enough to raise horizons, and then corrects them. */
function runADayAhead(cluster: PumpedCluster, meanwhile = () => {}) {
  shift(cluster, dayMs);
  cluster.advance(1000, 50);
  meanwhile();
  cluster.advance(3000, 50);
  shift(cluster, -dayMs);
}

function awaitCall<T extends { isDone: boolean }>(cluster: PumpedCluster, call: T): T {
  cluster.pump();
  for (let i = 0; i < 100 && !call.isDone; i++) cluster.advance(50, 50);
  assert.ok(call.isDone);
  return call;
}

function edit(cluster: PumpedCluster, key: string, ...steps: string[]) {
  const call = awaitCall(cluster, cluster.update('n1', key, 'edit', [key, ...steps]));
  assert.equal(call.error, undefined, call.error?.message);
  return call.reply;
}

const codesOf = (cluster: PumpedCluster, id: string) =>
  cluster
    .node(id)
    .status()
    .reasons.map(({ code }) => code);

function isReady(cluster: PumpedCluster, id: string) {
  return readinessOf(cluster.node(id), { fault: () => undefined }, cluster.node(id).status()).ready;
}

for (const [nodes, policy] of [
  [1, 'PA/EC'],
  [3, 'PA/EC'],
  [3, 'PC/EC'],
  [5, 'PA/EC'],
] as const) {
  test(`${nodes} node(s), ${policy}: after all clocks were a day ahead, writes resume and supersede those of that day`, () => {
    const cluster = clusterOf({ nodes, policy, replicas: Math.min(3, nodes) });
    runADayAhead(cluster, () => {
      cluster.mustWrite('n1', 'k', 'ahead');
      cluster.mustWrite('n1', 'gone', 'ahead');
    });
    cluster.advance(1000, 50);
    assert.equal(awaitCall(cluster, cluster.write('n1', 'k', 'refused')).error?.code, 'clock-offset');
    assert.deepEqual(codesOf(cluster, 'n1'), ['clock-set-back']);
    assert.equal(isReady(cluster, 'n1'), false);

    cluster.advance(4000, 50);
    for (const id of cluster.ids) {
      assert.deepEqual(codesOf(cluster, id), []);
      assert.equal(isReady(cluster, id), true);
      cluster.mustWrite(id, 'k', id);
      assert.equal(cluster.mustRead('n1', 'k'), id);
    }
    cluster.mustWrite('n1', 'gone', undefined);
    assert.equal(cluster.mustRead('n1', 'gone'), undefined);
    const isKept = () => cluster.ids.some((id) => cluster.stored(id, 'gone') !== undefined);
    for (let i = 0; i < 60 && isKept(); i++) cluster.advance(1000, 100);
    assert.ok(!isKept(), 'tombstones are still collected');
    cluster.finish();
  });
}

test('writes resume when only horizons rose while the clocks were ahead, and with one node down', () => {
  const cluster = clusterOf();
  runADayAhead(cluster);
  cluster.kill('n3');
  cluster.advance(5000, 50);
  cluster.mustWrite('n1', 'k', 'first');
  cluster.restart('n3');
  cluster.advance(500, 50);
  cluster.mustWrite('n3', 'k', 'second');
  assert.equal(cluster.mustRead('n2', 'k'), 'second');
  cluster.finish();
});

test('the offset survives a restart of all nodes', () => {
  const cluster = clusterOf();
  runADayAhead(cluster, () => cluster.mustWrite('n1', 'k', 'ahead'));
  cluster.advance(5000, 50);
  cluster.mustWrite('n1', 'k', 'corrected');
  for (const id of cluster.ids) cluster.kill(id);
  for (const id of cluster.ids) cluster.restart(id);
  cluster.advance(500, 50);
  cluster.mustWrite('n2', 'k', 'restarted');
  assert.equal(cluster.mustRead('n3', 'k'), 'restarted');
  cluster.finish();
});

test('one node that wrote alone with a wrong clock recovers, and no key with a time to live is lost', () => {
  const cluster = clusterOf({ policy: 'PA/EL' });
  const expireAt = cluster.node('n2').wall() + 600_000;
  cluster.node('n2').write('session', { ...textBody('x'), expireAt }, {}, () => {});
  cluster.advance(100, 50);
  cluster.isolate('n1');
  cluster.advance(3000, 50);
  shift(cluster, dayMs, ['n1']);
  cluster.mustWrite('n1', 'k', 'ahead');
  shift(cluster, -dayMs, ['n1']);
  cluster.healAll();
  cluster.advance(15_000, 50);
  for (const id of cluster.ids) {
    cluster.mustWrite(id, 'k', id);
    assert.equal(cluster.mustRead('n1', 'k'), id);
    assert.equal(cluster.mustRead(id, 'session'), 'x');
  }
  cluster.finish();
});

test('a node whose clock jumps issues no timestamp from it, and needs no offset afterwards', () => {
  const cluster = clusterOf();
  const key = electedKey(cluster, 'n1');
  shift(cluster, dayMs, ['n1']);
  assert.equal(edit(cluster, key, '+a'), '1 a', 'another node takes over as the leader');
  assert.equal(
    awaitCall(cluster, cluster.update('n1', key, 'edit', [key, '+b'])).error?.code,
    'clock-offset',
  );
  assert.deepEqual(codesOf(cluster, 'n1'), ['clock-doubted']);
  assert.equal(isReady(cluster, 'n1'), false);
  shift(cluster, -dayMs, ['n1']);
  cluster.advance(50, 50);
  cluster.mustWrite('n1', key, 'v');
  shift(cluster, -dayMs, ['n1']);
  cluster.advance(6000, 50);
  for (const id of cluster.ids) assert.ok(!cluster.machine(id).events.includes('timestamp-offset-raised'));
  cluster.finish();
});

test('of two nodes, the one with the correct clock accepts writes again once the other is stopped', () => {
  const cluster = clusterOf({ nodes: 2, replicas: 2, policy: 'PA/EL' });
  shift(cluster, -dayMs, ['n2']);
  cluster.advance(1000, 50);
  assert.equal(awaitCall(cluster, cluster.write('n1', 'k', 'v')).error?.code, 'clock-offset');
  cluster.kill('n2');
  cluster.advance(11_000, 100);
  cluster.mustWrite('n1', 'k', 'v');
  cluster.finish();
});

test('a write is not acknowledged if it would lose to one from while the clocks were ahead', () => {
  const cluster = clusterOf();
  shift(cluster, dayMs, ['n1', 'n2']);
  cluster.isolate('n3');
  cluster.advance(3000, 50);
  cluster.mustWrite('n1', 'k', 'ahead');
  shift(cluster, -dayMs, ['n1', 'n2']);
  cluster.healAll();
  cluster.advance(1000, 50);
  assert.notEqual(awaitCall(cluster, cluster.write('n3', 'k', 'early')).error, undefined);
  cluster.advance(4000, 50);
  cluster.mustWrite('n3', 'k', 'later');
  assert.equal(cluster.mustRead('n1', 'k'), 'later');
  cluster.finish();
});

test('with an offset, strings and collections expire by the wall clock', () => {
  const cluster = clusterOf();
  runADayAhead(cluster);
  cluster.advance(5000, 50);
  const node = cluster.node('n1');
  const writtenAt = node.wall();
  node.write('s', { ...textBody('x'), expireAt: writtenAt + 10_000 }, {}, () => {});
  cluster.pump();
  cluster.advance(9000, 50);
  assert.equal(
    cluster.mustRead('n2', 's'),
    'x',
    'the key is live, although the horizon is past its expiry time',
  );
  let shownAt: number | undefined;
  node.readVersions('s', {}, (_, read) => {
    shownAt = read?.versions[0]?.time;
  });
  cluster.advance(1500, 50);
  assert.equal(shownAt, writtenAt);
  assert.equal(cluster.mustRead('n2', 's'), undefined);

  for (const field of ['a', 'b']) {
    assert.equal(edit(cluster, 'h', `+${field}`, '!'), `1 ${field}`);
    cluster.advance(50, 50);
    assert.equal(edit(cluster, 'h', '+late'), `2 ${field} late`);
    assert.deepEqual(cluster.mustScan('n1', 100), ['h']);
    cluster.advance(100, 50);
    assert.equal(edit(cluster, 'h'), '0');
    assert.deepEqual(cluster.mustScan('n1', 100), []);
  }
  cluster.finish();
});

test('with an offset, the parts of a large collection stay until it expires by the wall clock', () => {
  const cluster = clusterOf();
  runADayAhead(cluster);
  cluster.advance(5000, 50);
  for (let i = 0; i < 10; i++)
    edit(cluster, 'big', ...Array.from({ length: 20 }, (_, j) => `+${i}-${j}-${'x'.repeat(1000)}`));
  assert.equal(
    awaitCall(cluster, cluster.update('n1', 'big', 'expire', ['big', '3600000'])).error,
    undefined,
  );
  assert.ok(
    [...cluster.machine('n1').storage.entries.keys()].filter((key) => key.startsWith(rowKeyOf('big')))
      .length > 1,
  );
  cluster.advance(45_000, 100);
  assert.match(String(edit(cluster, 'big')), /^200 /);
  cluster.finish();
});

test('an expired collection that only one replica has collected does not block the horizon', () => {
  const cluster = clusterOf();
  edit(cluster, 'h', '+a');
  assert.equal(awaitCall(cluster, cluster.update('n1', 'h', 'expire', ['h', '20000'])).error, undefined);
  runADayAhead(cluster);
  cluster.kill('n3');
  assert.ok(cluster.machine('n3').storage.entries.delete(rowKeyOf('h')));
  cluster.restart('n3');
  cluster.advance(10_000, 50);
  const isKept = () => cluster.ids.some((id) => cluster.stored(id, 'h') !== undefined);
  for (let i = 0; i < 70 && isKept(); i++) cluster.advance(1000, 100);
  assert.ok(!isKept(), 'the horizon rises, and all replicas collect it');
  cluster.finish();
});

test('after clocks are corrected, policies can change again, and an earlier flush does not delete new writes', () => {
  const cluster = clusterOf();
  const change = (preset: 'PA/EL' | 'PC/EC') => {
    let outcome = 'unanswered';
    cluster.node('n2').setPolicy('p:', policyFor(preset, 3), (error) => {
      outcome = error?.code ?? 'ok';
    });
    cluster.advance(100, 50);
    return outcome;
  };
  runADayAhead(cluster, () => {
    assert.equal(change('PA/EL'), 'ok');
    assert.equal(awaitCall(cluster, cluster.flush('n1')).error, undefined);
  });
  cluster.advance(5000, 50);
  assert.equal(change('PC/EC'), 'ok');
  assert.equal(cluster.node('n3').policyOf('p:').strict, true);
  cluster.mustWrite('n3', 'k', 'v');
  assert.equal(cluster.mustRead('n1', 'k'), 'v');
  cluster.finish();
});

test('a pause in the middle of a tick is not mistaken for a jump of the wall clock', (t) => {
  const cluster = clusterOf();
  t.mock.method(NodeLane.prototype, 'tick', () => cluster.advanceClocks(2000), { times: 1 });
  cluster.node('n1').tick();
  assert.ok(!cluster.machine('n1').events.includes('clock-skew-detected'));
});
