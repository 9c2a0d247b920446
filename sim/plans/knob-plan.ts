/** The variation of a plan that gives thresholds small values (`sim/knobs/`). */

import { drawKnobs } from '../knobs/knobs.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import { finalTimeoutMsOf, type Plan, slowdownOf } from './plan-types.ts';

/** The share of the knobs that a plan changes. */
const knobShare = 0.3;
/** Knobs multiply the disk operations of a write. On the slowest disk, background work alone could then keep it busy. */
const diskDelayUsMax = 2000;

export function withSmallThresholds(drawn: Plan): Plan {
  const disk = { ...drawn.disk, delayMeanUs: Math.min(drawn.disk.delayMeanUs, diskDelayUsMax) };
  const plan = { ...drawn, disk, knobs: drawKnobs(drawn.seed, knobShare) };
  if (!isFaultFree(plan)) return plan;
  // Without faults, no request may run out of time.
  const knobs = { ...plan.knobs, 'commands/scripting/listings.ts listingMsMax': 50_000 };
  const requestTimeoutMs = Math.max(slowdownOf(plan) * plan.requestTimeoutMs, finalTimeoutMsOf(plan));
  return { ...plan, knobs, requestTimeoutMs };
}
