/** Records with guards: the first write of a key by a leader, whose own copy may be old. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Node } from '../../../src/node/node.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { nodesWith } from '../../support/bug-in-nodes.ts';
import { PumpedCluster, textOf } from '../../support/pumped-cluster.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';

interface Scene {
  readonly cluster: PumpedCluster;
  readonly key: string;
  /** Another key of its slot. */
  readonly other: string;
}

/** A counter at 3, of which one owner holds 1 and is told no more. n1 leads its slot, and has not touched it. */
async function behind(id: string, bug?: string): Promise<Scene> {
  const { nodeClass = Node } = await nodesWith(bug);
  const limits = { hintBytesMax: 1, repairIntervalMs: 600_000 };
  const cluster = new PumpedCluster({ policy: { r: 2, w: 2, strict: true }, nodeClass, limits });
  const key = cluster.keyOf('n1', 'n2', 'n3');
  const other = `{${key}}other`;
  const unled = { policy: { r: 2, w: 2, strict: false } };
  cluster.mustWrite('n1', key, '1', unled);
  const old = cluster.stored(id, key)!;
  cluster.mustWrite('n1', key, '3', unled);
  cluster.mustWrite('n1', other, 'value');
  cluster.advance(1000, 50);
  // As if it had missed the second write.
  cluster.seat(id).storage.entries.set(rowKeyOf(key), old);
  cluster.trace = [];
  return { cluster, key, other };
}

function count({ cluster, key }: Scene, id: string): unknown {
  const call = cluster.update(id, key, 'incr');
  cluster.advance(200, 10);
  return call.error ?? call.reply;
}

const wasRead = ({ cluster }: Scene): boolean => cluster.trace.some((line) => /^n1>n\d read$/.test(line));

describe('the first increment of a key by a leader', () => {
  for (const id of ['n2', 'n3']) {
    it(`needs no read, though ${id} is behind`, async () => {
      const scene = await behind(id);
      assert.deepEqual([count(scene, 'n1'), wasRead(scene)], [4, false]);
      scene.cluster.finish();
    });

    for (const slow of ['n2', 'n3']) {
      it(`reaches ${id}, which is behind, where all must have it and ${slow} answers last`, async () => {
        const { cluster, key } = await behind(id);
        cluster.hold(slow, 'n1');
        const call = cluster.update('n1', key, 'incr', [], { policy: { r: 2, w: 3, strict: true } });
        cluster.pump();
        cluster.releaseAll();
        cluster.advance(20);
        assert.deepEqual([call.error ?? call.reply, textOf(cluster.stored(id, key))], [4, '4']);
        cluster.finish();
      });
    }
  }

  for (const bug of [undefined, 'record-guards-ignored']) {
    it(`that is behind ${bug === undefined ? 'runs again on the newest' : `counts from the old value with the mutant ${bug}`}`, async () => {
      const scene = await behind('n1', bug);
      assert.deepEqual([count(scene, 'n1'), wasRead(scene)], bug === undefined ? [4, true] : [2, false]);
      scene.cluster.finish();
    });
  }

  for (const bug of [undefined, 'guarded-record-taken-first']) {
    it(`that is behind and crashes ${bug === undefined ? 'leaves nothing' : `sets it back with the mutant ${bug}`}`, async () => {
      const scene = await behind('n1', bug);
      const { cluster, key } = scene;
      for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
      const lost = cluster.update('n1', key, 'incr');
      cluster.pump();
      cluster.kill('n1');
      cluster.abandon(lost as never);
      cluster.releaseAll();
      cluster.restart('n1');
      cluster.advance(3000, 100);
      assert.equal(count(scene, 'n1'), bug === undefined ? 4 : 3);
      cluster.finish();
    });
  }

  for (const id of ['n1', 'n2']) {
    it(`counts once and does not wait for a silent owner, where ${id} is behind`, async () => {
      const scene = await behind(id);
      scene.cluster.hold('n3', 'n1');
      assert.equal(count(scene, 'n1'), 4);
      scene.cluster.releaseAll();
      assert.equal(count(scene, 'n1'), 5);
      scene.cluster.finish();
    });
  }
});

describe('a look at a key in the round of a write that fails', () => {
  for (const bug of [undefined, 'look-outlives-record']) {
    it(bug === undefined ? 'fails too' : `shows an old value with the mutant ${bug}`, async () => {
      const { cluster, key, other } = await behind('n1', bug);
      for (const id of ['n2', 'n3']) cluster.hold('n1', id);
      const look = cluster.update('n1', key, 'look');
      const write = cluster.write('n1', other, 'next');
      cluster.pump();
      cluster.isolate('n1');
      advanceUntil(cluster, () => write.isDone && look.isDone);
      assert.equal(write.error?.outcome, 'unknown');
      assert.equal(look.error?.outcome ?? look.reply, bug === undefined ? 'fail' : '1');
      cluster.finish();
    });
  }
});
