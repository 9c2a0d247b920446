/** Linearizable keys in a pumped cluster: what the log commits, and what it leaves on disk. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import { LOG_PREFIX } from '../../../../src/node/logged/replica/log-store.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import type { Topology } from '../../../../src/topology/topology.ts';
import { PumpedCluster, textOf } from '../../../support/pumped-cluster.ts';
import { freeze, outcomeOf, replyOf } from '../../../support/pumped-faults.ts';
import { elect, replicaOf } from '../../../support/pumped-logs.ts';
import { completeChange } from '../../../support/topologies.ts';

const strict: Policy = { r: 2, w: 2, strict: true };

/** Delivers frames until `isDone` holds, and no further. The last node receives each sender's frames first. */
function until(cluster: PumpedCluster, isDone: () => boolean): void {
  for (let round = 0; round < 200 && !isDone(); round++) {
    for (const id of cluster.ids) {
      cluster.endIteration(id);
      for (const to of cluster.ids.toReversed()) {
        if (id === to || isDone() || cluster.isHeld(id, to)) continue;
        if (cluster.waiting(id, to).length > 0) cluster.deliver(id, to);
      }
    }
  }
  assert.ok(isDone());
}

function keyWhere(isWanted: (slot: number) => boolean): string {
  for (let at = 0; ; at++) if (isWanted(slotOf(`key-${at}`))) return `key-${at}`;
}

/** Returns true if a node's stored logs contain a value. */
function isLogged(cluster: PumpedCluster, id: string, text: string): boolean {
  return [...cluster.machine(id).storage.entries].some(
    ([name, record]) => name.startsWith(LOG_PREFIX) && byteString(record).includes(text),
  );
}

describe('a strict counter', () => {
  it('counts each increment once through any node, across the crash and restart of its leader', () => {
    const cluster = new PumpedCluster({ policy: strict });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    const replies: unknown[] = [];
    const count = (id: string): void => {
      const call = cluster.update(id, key, 'incr');
      cluster.advance(200, 10);
      assert.equal(call.error, undefined);
      replies.push(call.reply);
    };
    for (const id of ['n1', 'n2', 'n3', 'n1']) count(id);
    cluster.kill('n1');
    cluster.advance(2000, 100);
    for (const id of ['n2', 'n3', 'n2']) count(id);
    cluster.restart('n1');
    cluster.advance(3000, 100);
    for (const id of ['n1', 'n3']) count(id);
    assert.deepEqual(replies, [1, 2, 3, 4, 5, 6, 7, 8, 9]);
    for (const id of cluster.ids) assert.equal(cluster.mustRead(id, key), '9');
    cluster.finish();
  });

  it('with five replicas is updated without reading from followers, even after a restart', () => {
    const cluster = new PumpedCluster({ policy: { r: 3, w: 3, strict: true }, nodes: 5, replicas: 5 });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    const readsFromPeers = (): boolean => {
      const from = cluster.trace.length;
      const call = cluster.update('n1', key, 'incr');
      cluster.advance(100, 10);
      assert.equal(call.error, undefined);
      return cluster.trace.slice(from).some((line) => / read$/.test(line));
    };
    assert.deepEqual([readsFromPeers(), readsFromPeers(), readsFromPeers()], [false, false, false]);
    cluster.advance(1000, 50);
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(3000, 100);
    assert.equal(readsFromPeers(), false);
    assert.equal(cluster.mustRead('n2', key), '4');
    cluster.finish();
  });

  it('does not count an entry that only a dead leader held, even when that node returns', () => {
    const cluster = new PumpedCluster({ policy: strict });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    const near = keyWhere((slot) => slot === (slotOf(key) ^ 1));
    const count = (id: string, one: string): unknown => {
      const call = cluster.update(id, one, 'incr');
      cluster.advance(300, 10);
      return call.error ?? call.reply;
    };
    assert.deepEqual([count('n1', key), count('n2', near), count('n3', key)], [1, 1, 2]);
    cluster.hold('n1', 'n2');
    cluster.hold('n1', 'n3');
    const lost = cluster.update('n1', key, 'incr');
    cluster.pump();
    cluster.kill('n1');
    cluster.abandon(lost as never);
    cluster.releaseAll();
    cluster.advance(3000, 100);
    assert.deepEqual([count('n2', near), count('n3', key)], [2, 3]);
    cluster.restart('n1');
    cluster.advance(3000, 100);
    assert.deepEqual([count('n1', near), count('n1', key)], [3, 4]);
    cluster.finish();
  });

  it('is not read with a stale value at a deposed leader', () => {
    const cluster = new PumpedCluster({ policy: strict });
    const key = cluster.keyOf('n1');
    assert.equal(replyOf(cluster, cluster.update('n1', key, 'incr')), 1);
    const thaw = freeze(cluster, 'n1');
    elect(cluster, 'n2', key);
    assert.equal(replyOf(cluster, cluster.update('n2', key, 'incr')), 2);
    thaw();
    assert.equal(replicaOf(cluster, 'n1', key).log.role, 'leader');
    const [read, get] = [cluster.read('n1', key), cluster.update('n1', key, 'get')];
    assert.deepEqual([replyOf(cluster, get), outcomeOf(cluster, read), textOf(read.value)], ['2', 'ok', '2']);
    cluster.finish();
  });
});

describe('a strict write', () => {
  it('stays in the log while only one replica has applied it', () => {
    const cluster = new PumpedCluster({ policy: strict });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'old');
    cluster.advance(1000, 50);
    const { storage } = cluster.machine('n1');
    storage.automatic = false;
    const write = cluster.write('n1', key, 'new');
    until(cluster, () => write.isDone);
    // The leader now stores the entry, but has not applied its row.
    cluster.hold('n1', 'n3');
    storage.complete();
    cluster.advance(300, 50);
    assert.deepEqual(
      cluster.ids.map((id) => textOf(cluster.stored(id, key))),
      ['old', 'new', 'old'],
    );
    assert.ok(isLogged(cluster, 'n2', 'new'));
    assert.notEqual(replicaOf(cluster, 'n2', key).tail.length, 0);
    cluster.finish();
  });

  it('that was in flight when its leader died has one outcome for all later reads', () => {
    const cluster = new PumpedCluster({ policy: strict });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'old');
    cluster.advance(1000, 50);
    const write = cluster.write('n1', key, 'new');
    // The entry reaches n2, whose acknowledgement is lost.
    cluster.hold('n2', 'n1');
    cluster.hold('n1', 'n3');
    cluster.pump();
    cluster.kill('n1');
    cluster.abandon(write as never);
    cluster.releaseAll();
    cluster.advance(3000, 100);
    const seen = cluster.mustRead('n3', key);
    for (let i = 0; i < 3; i++) assert.equal(cluster.mustRead(i % 2 === 0 ? 'n2' : 'n3', key), seen);
    cluster.restart('n1');
    cluster.advance(5000, 100);
    for (const id of cluster.ids) assert.equal(textOf(cluster.stored(id, key)), seen);
    cluster.finish();
  });

  it('leaves no log entry on a node whose slot moved while it was down', () => {
    const cluster = new PumpedCluster({ policy: strict, nodes: 4 });
    const { topology } = cluster.node('n1');
    const moved = completeChange(topology, { kind: 'weight', id: 'n4', weight: 3 });
    const key = keyWhere((slot) => {
      const owns = ({ read }: Topology): boolean => read.preferenceList(slot).includes('n1');
      return owns(topology) && !owns(moved);
    });
    cluster.mustWrite('n1', key, 'value');
    for (const id of cluster.ids) cluster.kill(id);
    assert.ok(isLogged(cluster, 'n1', 'value'));
    for (const id of cluster.ids) cluster.restart(id, undefined, moved);
    cluster.advance(15_000, 100);
    for (const id of cluster.ids) assert.equal(isLogged(cluster, id, 'value'), false, id);
    assert.equal(cluster.mustRead('n1', key), 'value');
    cluster.finish();
  });

  it('leaves the nodes settled, unless a replica lacks it for more than a second', () => {
    const cluster = new PumpedCluster({ policy: strict, limits: { repairIntervalMs: 300 } });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.advance(2000, 50);
    const areSettled = (): boolean => cluster.ids.every((id) => cluster.node(id).status().settled);
    assert.ok(areSettled());
    const write = cluster.write('n1', key, 'value');
    until(cluster, () => write.isDone);
    cluster.endIteration('n1');
    // The entry is committed, but no disk has its row yet.
    for (const id of ['n2', 'n3']) while (cluster.waiting('n1', id).length > 0) cluster.deliver('n1', id);
    assert.deepEqual(
      cluster.ids.map((id) => textOf(cluster.stored(id, key))),
      [undefined, undefined, undefined],
    );
    assert.ok(areSettled(), 'a write in flight does not unsettle the nodes');
    for (const { storage } of cluster.machines.values()) storage.automatic = false;
    const other = cluster.write('n1', key, 'other');
    for (let i = 0; i < 20 && !other.isDone; i++) {
      for (const id of ['n1', 'n2']) {
        const { storage } = cluster.machine(id);
        while (storage.pending.length > 0) storage.complete();
      }
      cluster.advance(10);
    }
    cluster.advance(1200, 50);
    assert.equal(areSettled(), false);
    for (const { storage } of cluster.machines.values()) {
      storage.automatic = true;
      while (storage.pending.length > 0) storage.complete();
    }
    cluster.advance(1500, 50);
    assert.ok(areSettled());
    cluster.finish();
  });

  it('is sent once, however long its group is busy', () => {
    const cluster = new PumpedCluster({ policy: strict });
    const tag = `{${cluster.keyOf('n1', 'n2', 'n3')}}`;
    elect(cluster, 'n1', tag);
    const sent = { n2: 0, n3: 0 };
    cluster.watch = (from, to, frame) => {
      if (from === 'n1') sent[to as keyof typeof sent] += frame.length;
    };
    const writes = Array.from({ length: 100 }, (_, i) => {
      const write = cluster.write('n1', `${tag}${i}`, 'x'.repeat(1000));
      // A new write is waiting whenever a round trip ends.
      for (let step = 0; step < 2; step++) {
        cluster.endIterations();
        for (const [from, to] of [
          ['n1', 'n2'],
          ['n2', 'n1'],
          ['n1', 'n3'],
          ['n3', 'n1'],
        ] as const)
          if (cluster.waiting(from, to).length > 0) cluster.deliver(from, to);
      }
      return write;
    });
    cluster.advance(1000, 50);
    for (const { error, isDone } of writes) assert.deepEqual([isDone, error], [true, undefined]);
    for (const bytes of Object.values(sent))
      assert.ok(bytes > 100_000 && bytes < 140_000, `a follower gets ${bytes} bytes`);
    cluster.finish();
  });

  it('is removed from the log once all replicas have applied it', () => {
    const cluster = new PumpedCluster({ policy: strict });
    cluster.mustWrite('n1', 'key', 'value');
    for (const id of cluster.ids) assert.ok(isLogged(cluster, id, 'value'));
    cluster.advance(15_000, 100);
    for (const id of cluster.ids)
      assert.deepEqual([textOf(cluster.stored(id, 'key')), isLogged(cluster, id, 'value')], ['value', false]);
    cluster.finish();
  });
});
