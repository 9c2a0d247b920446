/**
 * Checks that a node's resources stay within their limits.
 *
 * Every queue, buffer and map is bounded. Those that report their size are sampled throughout a run,
 * including during faults.
 */

import { COMPARISONS_MAX } from '../../src/node/repair/recovery/rebuild.ts';
import { hasTwins } from '../plans/keys.ts';
import type { Plan } from '../plans/plan.ts';
import type { Machine } from '../world/cluster.ts';
import { hintBytesOf } from './history.ts';

/** Returns a message for each resource of the node that currently exceeds its limit. */
export function overLimits(machine: Machine, plan: Plan): string[] {
  const { node } = machine;
  if (node === undefined || !machine.ready) return [];
  const over: string[] = [];
  const { requestsInFlight, writesUnsettled, hintBytes } = node.stats();
  const check = (what: string, size: number, limit: number): void => {
    if (size > limit) over.push(`${machine.id}: ${size} ${what}, over the limit of ${limit}`);
  };
  // An update counts once as a waiting request, and again for each key while its read or write is in flight. A
  // leader also reads the keys of other origins, and admits `requestsMax` jobs for each member of its group. An update of
  // a collection may write any number of parts.
  const keysInSlotMax = plan.backups !== undefined ? 3 : hasTwins(plan) ? 2 : 1;
  const keysMax = Math.max(keysInSlotMax, plan.transfers?.accounts ?? 0);
  if (plan.parts === undefined)
    check('requests in flight', requestsInFlight, (1 + keysMax * plan.n) * plan.requestsMax);
  // The table of in-flight requests has its own limit (`src/node/runtime/in-flight-requests.ts`). Each queued
  // update may add a read, a prepare phase and an accept phase. A rebuild also fetches the consensus records
  // of each partition that it compares.
  const inFlightMax = (inFlightFactor + 4) * plan.requestsMax + COMPARISONS_MAX;
  check('requests and unsettled writes in flight', requestsInFlight + writesUnsettled, inFlightMax);
  // The rest of a transaction may exceed the quota, by no more than the hints of its write batch.
  const hintBytesMax = plan.maintenance.hintBytesMax + machine.hintBatchBytesMax;
  // `status` is expensive, so call it only if the total of all hints exceeds the limit for one member.
  if (hintBytes <= hintBytesMax) return over;
  for (const { target, bytes } of node.status().hints?.targets ?? []) {
    if (bytes <= hintBytesMax) continue;
    // The count includes the open write batch, whose size is not known yet.
    const stored = [...machine.disk.entries()].map(([key, value]) => ({ key, value }));
    check(`bytes of hints for ${target}`, hintBytesOf(stored, target), hintBytesMax);
  }
  return over;
}

const inFlightFactor = 4;
