/** Replicas are reported as equal although writes are always in flight. A rolling restart waits for that report. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { updatesWithEdit } from '../../../support/edit-hash.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

const repairIntervalMs = 20_000;
const limits = { repairIntervalMs, parts: { headBytes: 150, partBytes: 200, standbyBytes: 100_000 } };
const stepMs = 100;

function start() {
  const cluster = new PumpedCluster({ partitionCount: 4, policy: 'PA/EL', limits, updates: updatesWithEdit });
  return { cluster, key: cluster.keyOf('n2') };
}

/** Creates a large hash, and returns a function that removes a field from another part at each step. */
function removingFields(cluster: PumpedCluster, key: string): (step: number) => void {
  const fields = Array.from({ length: 3000 }, (_, at) => `+field ${at}`);
  cluster.update('n2', key, 'edit', [key, ...fields]);
  cluster.advance(stepMs);
  return (step) => void cluster.update('n2', key, 'edit', [key, `-field ${(step * 997) % fields.length}`]);
}

/** Advances one step, at whose end a write of n2 reaches n3. Until then, n1 and n3 differ. */
function writeLate(cluster: PumpedCluster, write: () => void): void {
  cluster.hold('n2', 'n3');
  write();
  cluster.advance(stepMs, 10);
  cluster.releaseAll();
  cluster.pump();
}

/** Writes for a repair interval and a half. Returns how many partitions differed for n1 and n3, in each step of the last half. */
function differingUnder(cluster: PumpedCluster, write: (step: number) => void): (readonly number[])[] {
  const counts: number[][] = [];
  for (let step = 0; step < (1.5 * repairIntervalMs) / stepMs; step++) {
    writeLate(cluster, () => write(step));
    counts.push(['n1', 'n3'].map((id) => cluster.node(id).status().repair!.differing));
  }
  assert.ok(
    counts.some(([n1, n3]) => n1! > 0 && n3! > 0),
    'a comparison met a write in flight',
  );
  return counts.slice(repairIntervalMs / stepMs);
}

const isNone = (counts: readonly number[]): boolean => counts.every((count) => count === 0);

describe('a partition that is written continuously', () => {
  it('counts as equal on both replicas after its recheck', () => {
    const { cluster, key } = start();
    const counts = differingUnder(cluster, (step) => cluster.write('n2', key, `value ${step}`));
    assert.ok(counts.filter(isNone).length > counts.length / 2);
  });

  it('counts as equal if the writes change parts of a collection that were last written long ago', () => {
    const { cluster, key } = start();
    const counts = differingUnder(cluster, removingFields(cluster, key));
    assert.ok(counts.filter(isNone).length > counts.length / 2);
  });

  it('keeps differing while an old row does, although each comparison exchanges it', () => {
    const { cluster, key } = start();
    const old = `{${key}}old`;
    cluster.write('n2', old, 'value');
    cluster.advance(100);
    const { entries } = cluster.machine('n3').storage;
    const set = entries.set.bind(entries);
    entries.delete(rowKeyOf(old));
    entries.set = (rowKey, row) => (rowKey === rowKeyOf(old) ? entries : set(rowKey, row));
    const counts = differingUnder(cluster, (step) => cluster.write('n2', key, `value ${step}`));
    assert.ok(counts.every(([n1, n3]) => n1! > 0 && n3! > 0));
  });
});
