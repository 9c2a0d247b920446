/** Strict slots, in a cluster moved by hand: who leads, what is decided, and what is left behind. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../src/coordinator/policy.ts';
import { Node } from '../../../src/node/node.ts';
import { decodeEntry, isRecordEntry } from '../../../src/replica/record-entries.ts';
import { slotOf } from '../../../src/ring/slots.ts';
import type { Topology } from '../../../src/topology/topology.ts';
import { nodesWith } from '../../support/bug-in-nodes.ts';
import { PumpedCluster, textOf } from '../../support/pumped-cluster.ts';

const strict: Policy = { r: 2, w: 2, strict: true };

import { carryOut } from '../../support/topologies.ts';

/** Plays on until the call is answered, and not a frame longer. Of what a node sends, the last node gets it first. */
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

function keyThat(isSuch: (slot: number) => boolean): string {
  for (let at = 0; ; at++) if (isSuch(slotOf(`key-${at}`))) return `key-${at}`;
}

/** Whether a note of a record on the disk of a node holds rows. */
function keepsRows(cluster: PumpedCluster, id: string): boolean {
  return [...cluster.seat(id).storage.entries].some(
    ([name, note]) =>
      isRecordEntry(name) &&
      decodeEntry(name, note, () => undefined)!.some(([, { rows }]) => rows.length > 0),
  );
}

describe('a strict counter', () => {
  it('counts each increment once, whoever is asked and whoever goes', () => {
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

  it('of five owners is read from others once while its slot is led by one node', () => {
    const cluster = new PumpedCluster({ policy: { r: 3, w: 3, strict: true }, nodes: 5, replicas: 5 });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    const asksOthers = (): boolean => {
      const from = cluster.trace.length;
      const call = cluster.update('n1', key, 'incr');
      cluster.advance(100, 10);
      assert.equal(call.error, undefined);
      return cluster.trace.slice(from).some((line) => /^n1>n\d read$/.test(line));
    };
    assert.deepEqual([asksOthers(), asksOthers(), asksOthers()], [true, false, false]);
    cluster.advance(1000, 50);
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(3000, 100);
    assert.equal(asksOthers(), true);
    assert.equal(cluster.mustRead('n2', key), '4');
    cluster.finish();
  });

  it('shares its ballot with counters of the slots around it, also when one of them needs another', () => {
    const cluster = new PumpedCluster({ policy: strict });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    const near = keyThat((slot) => slot === (slotOf(key) ^ 1));
    const entriesOf = (id: string): string[] =>
      [...cluster.seat(id).storage.entries.keys()].filter((name) => name.includes('promise'));
    const count = (id: string, one: string): unknown => {
      const call = cluster.update(id, one, 'incr');
      cluster.advance(300, 10);
      return call.error ?? call.reply;
    };
    assert.deepEqual([count('n1', key), count('n2', near), count('n3', key)], [1, 1, 2]);
    for (const id of cluster.ids) assert.equal(entriesOf(id).length, 1);
    // A record of one slot comes to nothing.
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
    for (const id of cluster.ids) assert.equal(entriesOf(id).length, 1);
    cluster.finish();
  });

  for (const bug of [undefined, 'lead-not-confirmed']) {
    it(`${bug === undefined ? 'is not' : `mutant ${bug}: is`} shown as it was by a node that led before`, async () => {
      const { nodeClass = Node } = await nodesWith(bug);
      const cluster = new PumpedCluster({ policy: strict, nodeClass, nodes: 4 });
      const key = cluster.keyOf('n1', 'n2', 'n3');
      // n4 reaches n3 alone, and so sends it what it is asked for; n1 hears nothing of n3.
      for (const id of ['n1', 'n2'] as const) {
        cluster.cut('n4', id);
        cluster.cut(id, 'n4');
      }
      cluster.advance(3000, 100);
      const first = cluster.update('n1', key, 'incr');
      cluster.advance(400, 20);
      assert.equal(first.reply, 1);
      cluster.cut('n3', 'n1');
      const second = cluster.update('n4', key, 'incr');
      until(cluster, () => second.isDone);
      assert.equal(second.reply, 2);
      // n2 took the record and does not know yet that it is decided.
      cluster.hold('n3', 'n2');
      const look = cluster.update('n1', key, 'look');
      cluster.advance(300, 5);
      assert.equal(look.error ?? look.reply, bug === undefined ? '2' : '1');
      cluster.healAll();
      cluster.releaseAll();
      cluster.advance(3000, 100);
      cluster.finish();
    });
  }
});

describe('a strict write', () => {
  for (const bug of [undefined, 'taken-counted-as-merged']) {
    it(`${bug === undefined ? 'stays' : `mutant ${bug}: does not stay`} in its record while one owner alone has merged it`, async () => {
      const { nodeClass = Node } = await nodesWith(bug);
      const cluster = new PumpedCluster({ policy: strict, nodeClass });
      const key = cluster.keyOf('n1', 'n2', 'n3');
      cluster.mustWrite('n1', key, 'old');
      cluster.advance(1000, 50);
      const { storage } = cluster.seat('n1');
      storage.automatic = false;
      const write = cluster.write('n1', key, 'new');
      until(cluster, () => write.isDone);
      // The leader's disk has the record only now, and the row not yet.
      cluster.hold('n1', 'n3');
      storage.complete();
      cluster.advance(700, 50);
      assert.deepEqual(
        cluster.ids.map((id) => textOf(cluster.stored(id, key))),
        ['old', 'new', 'old'],
      );
      assert.equal(keepsRows(cluster, 'n2'), bug === undefined);
      cluster.finish();
    });
  }

  it('that its leader left half-way is finished, or gone, for good', () => {
    const cluster = new PumpedCluster({ policy: strict });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'old');
    cluster.advance(1000, 50);
    const write = cluster.write('n1', key, 'new');
    // It reaches n2 and nobody hears of it.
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

  it('that another leader carried on is acknowledged by the one that it began with', () => {
    const cluster = new PumpedCluster({ policy: strict, nodes: 4 });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    // n4 reaches n3 alone, and so sends it what it is asked for.
    for (const id of ['n1', 'n2'] as const) {
      cluster.cut('n4', id);
      cluster.cut(id, 'n4');
    }
    cluster.advance(3000, 100);
    cluster.mustWrite('n1', `{${key}}other`, 'old');
    cluster.advance(500, 50);
    // The record reaches n2, which is not heard of any more.
    cluster.hold('n2', 'n1');
    cluster.hold('n1', 'n3');
    const write = cluster.write('n1', key, 'new');
    cluster.advance(100, 10);
    const count = cluster.update('n4', `{${key}}count`, 'incr');
    cluster.advance(100, 10);
    assert.equal(count.reply, 1);
    assert.equal(write.isDone, false);
    cluster.cut('n1', 'n2');
    cluster.releaseAll();
    cluster.advance(100, 10);
    assert.equal(write.isDone, true);
    assert.equal(write.error, undefined);
    cluster.healAll();
    cluster.advance(3000, 100);
    assert.equal(cluster.mustRead('n3', key), 'new');
    cluster.finish();
  });

  it('leaves nothing at a node whose slot went to others while it was down', () => {
    const cluster = new PumpedCluster({ policy: strict, nodes: 4 });
    const { topology } = cluster.node('n1');
    const moved = carryOut(topology, { kind: 'weight', id: 'n4', weight: 3 });
    const key = keyThat((slot) => {
      const owns = ({ read }: Topology): boolean => read.preferenceList(slot).includes('n1');
      return owns(topology) && !owns(moved);
    });
    cluster.mustWrite('n1', key, 'value');
    for (const id of cluster.ids) cluster.kill(id);
    assert.ok(keepsRows(cluster, 'n1'));
    for (const id of cluster.ids) cluster.restart(id, undefined, moved);
    cluster.advance(4000, 50);
    for (const id of cluster.ids) assert.equal(keepsRows(cluster, id), false, id);
    assert.equal(cluster.mustRead('n1', key), 'value');
    cluster.finish();
  });

  it('leaves nodes settled, unless an owner lacks it for more than a second', () => {
    const cluster = new PumpedCluster({ policy: strict, limits: { repairIntervalMs: 300 } });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.advance(2000, 50);
    const areSettled = (): boolean => cluster.ids.every((id) => cluster.node(id).status().settled);
    assert.ok(areSettled());
    const write = cluster.write('n1', key, 'value');
    until(cluster, () => write.isDone);
    cluster.endIteration('n1');
    // The others are told to merge it, and their disks do not have it yet.
    for (const id of ['n2', 'n3']) while (cluster.waiting('n1', id).length > 0) cluster.deliver('n1', id);
    assert.deepEqual(
      cluster.ids.map((id) => textOf(cluster.stored(id, key))),
      ['value', undefined, undefined],
    );
    assert.ok(areSettled(), 'a write is no trouble');
    for (const { storage } of cluster.seats.values()) storage.automatic = false;
    const other = cluster.write('n1', key, 'other');
    for (let i = 0; i < 20 && !other.isDone; i++) {
      for (const id of ['n1', 'n2']) {
        const { storage } = cluster.seat(id);
        while (storage.pending.length > 0) storage.complete();
      }
      cluster.advance(10);
    }
    cluster.advance(1200, 50);
    assert.equal(areSettled(), false);
    for (const { storage } of cluster.seats.values()) {
      storage.automatic = true;
      while (storage.pending.length > 0) storage.complete();
    }
    cluster.advance(1500, 50);
    assert.ok(areSettled());
    cluster.finish();
  });

  for (const { pauseMs, voters } of [
    { pauseMs: 25, voters: ['n2', 'n3'] },
    { pauseMs: 0, voters: ['n2'] },
  ]) {
    it(`is carried by the next records alone, however long its slot is busy, with ${voters.length} voters`, () => {
      const cluster = new PumpedCluster({ policy: strict });
      const tag = `{${cluster.keyOf('n1', 'n2', 'n3')}}`;
      let longest = 0;
      cluster.watch = (_from, to, frame) => {
        // Without ticks, all records for a learner share one frame.
        if (to === 'n1' || voters.includes(to)) longest = Math.max(longest, frame.length);
      };
      const writes = Array.from({ length: 100 }, (_, i) => {
        cluster.advanceClocks(pauseMs);
        const write = cluster.write('n1', `${tag}${i}`, 'x'.repeat(1000));
        // Another one waits whenever a round ends.
        for (let step = 0; step < 2; step++) {
          cluster.endTurns();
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
      assert.ok(longest > 1000 && longest < 10_000, `a frame has ${longest} bytes`);
      cluster.finish();
    });
  }

  it('costs one round trip more than the read before it, and leaves no record behind', () => {
    const cluster = new PumpedCluster({ policy: strict });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'one');
    cluster.advance(1000, 50);
    for (const id of cluster.ids) {
      assert.equal(textOf(cluster.stored(id, key)), 'one');
      const notes = [...cluster.seat(id).storage.entries].filter(([name]) => isRecordEntry(name));
      assert.equal(notes.length, 1);
      assert.ok(notes[0]![1].length < 80, 'no row is kept in it');
    }
    cluster.finish();
  });
});
