/**
 * A replica that was unreachable, killed or without power recovers in a time that does not depend on the size of its
 * store.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf, readU48 } from '../../../../src/base/bytes.ts';
import { LOG_PREFIX } from '../../../../src/node/logged/replica/log-store.ts';
import { Node } from '../../../../src/node/node.ts';
import { PumpedCluster, type PumpedOptions, textOf } from '../../../support/pumped-cluster.ts';
import { advanceUntil, holdAll, replyOf } from '../../../support/pumped-faults.ts';
import { elect, isReceiptRecord, leaderOf, replicaOf } from '../../../support/pumped-logs.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

const keys = Array.from({ length: 8 }, (_, at) => `counter ${at}`);
const [key] = keys as [string];
const limits = { repairIntervalMs: 1e9 };

/** A node whose storage reports a loss as the disk engine does after a power loss. */
class NodeAfterPowerLoss extends Node {
  constructor(...[options, ports]: ConstructorParameters<typeof Node>) {
    super(options, { ...ports, storage: Object.assign(ports.storage, { isLossCertain: false }) });
  }
}

/** Three nodes with linearizable counters, led by n1. */
function begin(options: PumpedOptions = {}) {
  const cluster = new PumpedCluster({ partitionCount: 8, limits, ...options });
  elect(cluster, 'n1', key);
  const state = { count: 0 };
  const increment = (origin: string): void => {
    state.count++;
    for (const call of keys.map((each) => cluster.update(origin, each, 'incr')))
      assert.equal(replyOf(cluster, call), state.count);
  };
  const load = (ms: number): void => {
    for (let passed = 0; passed < ms; passed += 200) {
      increment('n2');
      cluster.advance(200, 100);
    }
  };
  const hasAllRows = (id: string): boolean =>
    keys.every((each) => textOf(cluster.stored(id, each)) === String(state.count));
  const assertReads = (id: string): void => {
    for (const each of keys) assert.equal(cluster.mustRead(id, each), String(state.count));
  };
  load(2000);
  return { cluster, state, increment, load, hasAllRows, assertReads };
}

/** A starting node waits a second for members that are down. */
function untilStarted(cluster: PumpedCluster, ids: readonly string[]): void {
  advanceUntil(cluster, () => ids.every((id) => cluster.machine(id).started!.isDone), 1200);
}

/** Restarts nodes, and stalls all range reads, and so anti-entropy, as a huge store would. Returns a function that resumes them. */
function restartWithoutScans(cluster: PumpedCluster, ids: readonly string[], loss?: string): () => void {
  holdAll(cluster);
  for (const id of ids) cluster.restart(id, loss);
  const stalled: (() => void)[] = [];
  for (const { storage } of cluster.machines.values()) {
    const range = storage.range.bind(storage);
    storage.range = (query, done) => void stalled.push(() => range(query, done));
    stalled.push(() => Object.assign(storage, { range }));
  }
  cluster.releaseAll();
  untilStarted(cluster, ids);
  return () => {
    for (const resume of stalled) resume();
  };
}

/** Returns a function that cuts a node's power, so that it loses what it has stored since this call. */
function lastSync(cluster: PumpedCluster, id: string): () => void {
  const { entries } = cluster.machine(id).storage;
  const synced = new Map(entries);
  return () => {
    cluster.kill(id);
    entries.clear();
    for (const entry of synced) entries.set(...entry);
  };
}

function logRecordsOf(cluster: PumpedCluster, id: string): string[] {
  return [...cluster.machine(id).storage.entries.keys()].filter((each) => each.startsWith(LOG_PREFIX));
}

function assertNeverIncomplete(cluster: PumpedCluster, id: string): void {
  assert.ok(replicaOf(cluster, id, key).isComplete);
  assert.ok(!cluster.machine(id).events.includes('log-entries-skipped'));
}

describe('a node that was down for a minute under load', () => {
  for (const [role, id] of [
    ['follower', 'n3'],
    ['leader', 'n1'],
  ] as const) {
    it(`catches up from the log and stays complete, as a former ${role}`, () => {
      const { cluster, load, hasAllRows, assertReads } = begin();
      cluster.kill(id);
      load(60_000);
      const resumeScans = restartWithoutScans(cluster, [id]);
      advanceUntil(cluster, () => hasAllRows(id), 500);
      assertNeverIncomplete(cluster, id);
      assertReads(id);
      resumeScans();
      cluster.finish();
    });
  }

  it('catches up from the log although the others have restarted meanwhile', () => {
    const { cluster, load, hasAllRows } = begin();
    cluster.kill('n3');
    for (const id of ['n1', 'n2']) {
      load(5000);
      cluster.kill(id);
      cluster.restart(id);
      untilStarted(cluster, [id]);
    }
    load(2000);
    restartWithoutScans(cluster, ['n3']);
    advanceUntil(cluster, () => hasAllRows('n3'), 500);
    assertNeverIncomplete(cluster, 'n3');
  });
});

describe('a node that has missed more than the log retains', () => {
  function beginIncomplete() {
    const fixture = begin({ limits: { ...limits, logBytesMax: 1 } });
    const { cluster } = fixture;
    cluster.kill('n3');
    fixture.load(3000);
    cluster.advance(1000, 100);
    const resumeScans = restartWithoutScans(cluster, ['n3']);
    const isComplete = (): boolean => replicaOf(cluster, 'n3', key).isComplete;
    advanceUntil(cluster, () => !isComplete(), 500);
    assert.ok(cluster.machine('n3').events.includes('log-entries-skipped'));
    assert.ok(!fixture.hasAllRows('n3'));
    return { ...fixture, resumeScans, isComplete };
  }

  it('takes a checkpoint, returns no stale row, and completes by anti-entropy', () => {
    const { cluster, assertReads, hasAllRows, resumeScans, isComplete } = beginIncomplete();
    cluster.advance(1000, 50);
    assertReads('n3');
    assert.ok(!isComplete());
    resumeScans();
    advanceUntil(cluster, isComplete);
    assert.ok(hasAllRows('n3'));
    cluster.finish();
  });

  it('is still incomplete after another restart', () => {
    const { cluster, assertReads, isComplete } = beginIncomplete();
    cluster.kill('n3');
    restartWithoutScans(cluster, ['n3']);
    cluster.advance(500, 50);
    assert.ok(!isComplete());
    assertReads('n3');
  });

  it('forms a majority, and hands over if it is elected for its higher log', () => {
    const { cluster, increment, assertReads } = beginIncomplete();
    cluster.hold('n1', 'n2');
    cluster.mustWrite('n1', 'other', 'value');
    cluster.kill('n1');
    increment('n3');
    assertReads('n2');
    assert.equal(cluster.mustRead('n2', 'other'), 'value');
    advanceUntil(cluster, () => leaderOf(cluster, key) === 'n2', 1000);
  });

  it('leads correctly if all other members drain', () => {
    const { cluster, increment, assertReads, isComplete } = beginIncomplete();
    cluster.node('n1').drain();
    cluster.node('n2').drain();
    advanceUntil(cluster, () => leaderOf(cluster, key) === 'n3', 1000);
    increment('n3');
    assertReads('n3');
    assert.ok(!isComplete());
  });
});

describe('linearizable keys', () => {
  const unsynced: PumpedOptions = { durability: 'interval', nodeClass: NodeAfterPowerLoss };

  for (const ids of [
    ['n1', 'n2', 'n3'],
    ['n2', 'n3'],
  ]) {
    it(`serve within two seconds after all nodes are killed, and ${ids.length} return`, () => {
      const { cluster, state, increment, assertReads } = begin();
      increment('n1');
      for (const id of cluster.ids) cluster.kill(id);
      restartWithoutScans(cluster, ids);
      const call = cluster.read('n3', key);
      advanceUntil(cluster, () => call.isDone, 800);
      assert.equal(textOf(call.value), String(state.count));
      increment('n3');
      for (const id of ids) assertReads(id);
    });
  }

  it('lose nothing if the leader loses power, and it catches up from the log', () => {
    const { cluster, load, hasAllRows, increment } = begin(unsynced);
    const cutPower = lastSync(cluster, 'n1');
    load(1000);
    cutPower();
    load(30_000);
    restartWithoutScans(cluster, ['n1'], 'power cut');
    advanceUntil(cluster, () => hasAllRows('n1'), 2000);
    assertNeverIncomplete(cluster, 'n1');
    cluster.kill('n2');
    increment('n1');
  });

  for (const order of [
    ['n1', 'n2', 'n3'],
    ['n3', 'n2', 'n1'],
  ]) {
    it(`serve within two seconds after all nodes lose power, from the longest log, which ${order[2]} has`, () => {
      const { cluster, state, load, increment, assertReads, hasAllRows } = begin(unsynced);
      const cuts = order.map((id) => {
        load(400);
        return lastSync(cluster, id);
      });
      const synced = state.count;
      load(200);
      for (const cutPower of cuts) cutPower();
      state.count = synced;
      const resumeScans = restartWithoutScans(cluster, order, 'power cut');
      const call = cluster.read('n2', key);
      advanceUntil(cluster, () => call.isDone, 800);
      assert.deepEqual([call.error, textOf(call.value)], [undefined, String(synced)]);
      for (const id of order) {
        increment(id);
        assertReads(id);
        assertNeverIncomplete(cluster, id);
      }
      assert.ok(
        order.some((id) => !cluster.node(id).groups.environment.context.readiness.isFull),
        'the rebuild has not ended',
      );
      resumeScans();
      cluster.finish();
      assert.ok(order.every(hasAllRows));
    });
  }
});

describe('the disk', () => {
  it('keeps only a header, a checkpoint and its receipts once all members have the entries', () => {
    const { cluster, load } = begin({ durability: 'interval' });
    cluster.kill('n3');
    load(5000);
    assert.ok(logRecordsOf(cluster, 'n1').length > 25);
    cluster.restart('n3');
    cluster.advance(5000, 50);
    assert.deepEqual(
      cluster.ids.map((id) => logRecordsOf(cluster, id).filter((each) => !isReceiptRecord(each)).length),
      [2, 2, 2],
    );
  });

  it('keeps no record of a retired group', () => {
    const cluster = new TopologyCluster({ nodes: 4, partitionCount: 8 });
    const groupsOf = (id: string): Set<number> =>
      new Set(logRecordsOf(cluster, id).map((each) => readU48(bytesOf(each), LOG_PREFIX.length)));
    for (const each of keys) replyOf(cluster, cluster.update('n1', each, 'incr'));
    assert.ok(groupsOf('n1').size > 1);
    cluster.mustBegin('n1', { kind: 'leave', id: 'n4' });
    cluster.untilSteady(30_000);
    cluster.advance(1000, 50);
    for (const id of ['n1', 'n2', 'n3'])
      assert.deepEqual([...groupsOf(id)], [replicaOf(cluster, id, key).group.id]);
    for (const each of keys) assert.equal(replyOf(cluster, cluster.update('n2', each, 'incr')), 2);
  });
});
