/**
 * Gauges: whether anything in a node has grown beyond its limit.
 *
 * Every queue, buffer and map has a bound; those that tell their size are read now and then during a run, under faults
 * too.
 */

import { COMPARISONS_MAX } from '../src/node/recovery/rebuild.ts';
import type { Machine } from './cluster.ts';
import type { Plan } from './plan.ts';

/** What is beyond its limit in a machine's node now, as sentences. */
export function overLimits(machine: Machine, plan: Plan): string[] {
  const { node } = machine;
  if (node === undefined || !machine.ready) return [];
  const over: string[] = [];
  const { requestsInFlight, writesUnsettled, hintBytes } = node.figures();
  const check = (what: string, size: number, limit: number): void => {
    if (size > limit) over.push(`${machine.id}: ${size} ${what}, beyond the limit of ${limit}`);
  };
  // An update counts as a waiting request, and again while its read or its write is under way. One of a collection may write any number
  // of parts.
  if (plan.parts === undefined) check('requests in flight', requestsInFlight, 2 * plan.requestsMax);
  // The table of flights has a limit of its own (`src/node/shared/in-flight-requests.ts`); queued updates come on top, each with a read, a ballot and a record.
  // So does the rebuild, which fetches the redo records of each partition that it compares.
  const flightsMax = (flightsFactor + 4) * plan.requestsMax + COMPARISONS_MAX;
  check('flights', requestsInFlight + writesUnsettled, flightsMax);
  // A status is dear: it is asked for when all hints together are beyond the limit of one member's.
  if (hintBytes <= plan.upkeep.hintBytesMax) return over;
  const { hints } = node.status();
  for (const { target, bytes } of hints?.targets ?? []) {
    check(`hints for ${target}`, bytes, plan.upkeep.hintBytesMax);
  }
  return over;
}

const flightsFactor = 4;
