/** The simulation reports a status mismatch when all nodes claim to be settled although their replicas differ. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Churn } from '../../../sim/faults/churn.ts';
import { Recovery } from '../../../sim/faults/recovery.ts';
import { drawPlan } from '../../../sim/plans/plan.ts';
import type { Workload } from '../../../sim/workloads/workload.ts';
import type { Cluster } from '../../../sim/world/cluster.ts';
import { Schedule } from '../../../sim/world/schedule.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { encodeRow, type Row } from '../../../src/rows/row.ts';
import { textBody } from '../../support/pumped-values.ts';
import { bootstrapTopologyOfSize } from '../../support/topologies.ts';

const key = rowKeyOf('key0');
const timestamp = { time: 1, logical: 0, actor: 1, counter: 1 };

/** Two nodes report that they are settled and compared everything a second ago, but one of them lacks a row. */
function recoveryAfter(workload: { pending: number; answeredAt: number }): Recovery {
  const schedule = new Schedule();
  schedule.now = 10_000_000;
  const topology = bootstrapTopologyOfSize(2);
  const row = encodeRow(key, textBody('value'), timestamp);
  const present = [new Map<string, Row>([[key, row]]), new Map<string, Row>()].map((rows, at) => ({
    id: `n${at + 1}`,
    ready: true,
    clock: { wall: () => 0 },
    disk: { peek: (name: string) => rows.get(name), entries: () => rows.entries() },
    node: { status: () => ({ settled: true, repair: { roundAgeMs: 1000 } }) },
  }));
  const cluster = { present, topology } as unknown as Cluster;
  const plan = { ...drawPlan(1, {}), keys: 1, faults: [] };
  return new Recovery(schedule, cluster, workload as Workload, plan, topology.read, {} as Churn);
}

describe('nodes that report being settled', () => {
  it('are a mismatch if their replicas differ although they were compared after the last write', () => {
    const mismatches = recoveryAfter({ pending: 0, answeredAt: 8_500_000 }).statusMismatches(5_000_000);
    assert.equal(mismatches.length, 1);
    assert.match(mismatches[0]!, /every node reports settled, but the replicas differ for key0/);
  });

  it('are no mismatch if a request wrote after the comparison, or is still pending', () => {
    assert.deepEqual(recoveryAfter({ pending: 0, answeredAt: 9_500_000 }).statusMismatches(5_000_000), []);
    assert.deepEqual(recoveryAfter({ pending: 1, answeredAt: 8_500_000 }).statusMismatches(5_000_000), []);
  });
});
