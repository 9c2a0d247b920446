/** The operator of a pumped cluster in which a majority of a group may have lost their disks. */

import assert from 'node:assert/strict';
import type { NodeId } from '../../src/ports/transport.ts';
import type { PumpedCluster } from './pumped-cluster.ts';
import { advanceUntil, outcomeOf } from './pumped-faults.ts';

/** Accepts the loss that a node reports, and waits until that node knows of no refusing group. Fails if it reports none. */
export function acceptLoss(cluster: PumpedCluster, id: NodeId): void {
  const node = cluster.node(id);
  const { disks } = node.status().lostMajority ?? assert.fail(`${id} reports no lost majority`);
  const call = cluster.call<never>(`acceptance at ${id}`);
  node.acceptLoss(disks, call.done);
  assert.equal(outcomeOf(cluster, call), 'ok', call.error?.message);
  advanceUntil(cluster, () => node.status().lostMajority === undefined);
}
