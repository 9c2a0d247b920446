/**
 * What a client may expect of its node: whether a request may fail there, and the one definition of the time that it may take.
 * Both follow from the plan and from the simulated world (`sim/world/health.ts`), and never from what a node reports.
 */

import { NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import { INTER_SITE_ROUND_TRIP_MS_MAX } from '../../src/node/cluster/peers/links.ts';
import { INTER_SITE_TRIPS } from '../../src/node/execution/admission/admission.ts';
import { LARGE_WAIT_TIMEOUTS } from '../../src/node/execution/admission/large-requests.ts';
import type { OpRecord } from '../monitors/history.ts';
import { PAUSE_MS_MAX } from '../plans/liveness-plan.ts';
import { isLinearizablePlan, type Plan } from '../plans/plan.ts';
import { CLOCK_OFFSET_MAX_MS } from '../plans/plan-types.ts';
import { FAULTS, MOVES } from '../world/health.ts';
import type { Micros } from '../world/schedule.ts';
import type { RunRecord } from './oracle.ts';

/** A request of any workload. Without `deadlines`, it has no deadline that the oracles know. */
export type Request = Pick<OpRecord, 'node' | 'invokedAt' | 'returnedAt'> &
  Partial<Pick<OpRecord, 'kind' | 'code' | 'deadlines' | 'previous' | 'isForeign' | 'hasId'>>;

type World = Pick<RunRecord, 'plan' | 'health' | 'lackedMajority' | 'longWork'> &
  Partial<Pick<RunRecord, 'liveness'>>;

/** The failure detector declares a member down within so many milliseconds. */
const verdictMs = 6 * NODE_LIMITS_DEFAULT.silenceMaxMs;
/** A request that several sites decide together is repeated for so many milliseconds. */
const interSiteRetriesMs = 15_000;
/**
 * After long work, a request has so many timeouts left. The work counts as going on for a quarter of one, the request then gets a
 * whole one, and its origin waits a quarter longer than its leader.
 */
const renewedTimeouts = 1.5;

/** Returns true if nothing impaired a node throughout a period, not even a membership change. */
export function couldWork(
  { health }: Pick<World, 'health'>,
  node: number,
  from: Micros,
  until: Micros,
): boolean {
  return !health.had(node, [...FAULTS, ...MOVES], from, until);
}

/** Returns true if the state of a request's own node explains its error. A joining or leaving node may only turn it away. */
export function isFailureExcused({ health }: Pick<World, 'health'>, request: Request): boolean {
  const { node, invokedAt, returnedAt, code } = request;
  const isTurnedAway = code === 'LOADING' || code === 'MOVED';
  return health.had(node, isTurnedAway ? [...FAULTS, ...MOVES] : FAULTS, invokedAt, returnedAt);
}

/** Returns how many milliseconds a request may take, or infinity if nothing limits that. */
export function timeLimitMs(world: World, request: Request): number {
  const { plan, health } = world;
  const { node, invokedAt, returnedAt, deadlines, previous } = request;
  if (plan.liveness !== undefined && !health.had(node, FAULTS, invokedAt, returnedAt)) {
    // A pipeline takes effect in order, so a request's own time begins with the reply before it.
    const queuedMs = ((previous?.returnedAt ?? 0) - invokedAt) / 1000;
    return PAUSE_MS_MAX + Math.max(queuedMs, doubleFaultMs(world, request));
  }
  // A request with an id moves from node to node, and a foreign flush waits for commands that the history lacks.
  if (deadlines === undefined || request.hasId || request.isForeign) return Infinity;
  // A timer needs only the CPU, so no other impairment excuses a late reply.
  if (health.had(node, ['paused'], invokedAt, returnedAt)) return Infinity;
  // A flush waits out the clock offset while W members are unreachable.
  const allowedMs =
    deadlines * deadlineMs(world, request) + (request.kind === 'flush' ? CLOCK_OFFSET_MAX_MS : 0);
  // The time begins again with long work, unless it has run out before.
  let limitMs = allowedMs;
  for (const at of world.longWork) {
    const sinceMs = (at - invokedAt) / 1000;
    if (sinceMs > limitMs) break;
    if (sinceMs >= 0) limitMs = sinceMs + allowedMs + (renewedTimeouts - 1) * plan.requestTimeoutMs;
  }
  return limitMs;
}

/** Returns the milliseconds from a request's start to the end of a double fault that it met, or else 0. P15 applies from that end. */
export function doubleFaultMs(
  { liveness }: Pick<World, 'liveness'>,
  { invokedAt, returnedAt }: Request,
): number {
  const period = liveness?.doubleFault;
  return period === undefined || returnedAt < period.from ? 0 : Math.max(0, period.until - invokedAt) / 1000;
}

/** Returns how long one of the steps of a request may take that have a deadline each. */
function deadlineMs({ plan, lackedMajority }: World, { node, invokedAt, returnedAt }: Request): number {
  // A node notices a deadline within two ticks and an iteration, and within two more ticks if it has forwarded the request.
  let ms = plan.requestTimeoutMs + 5 * plan.tickMs + plan.iterationUs / 500 + 20;
  // A fetch of many rows, a reply in fragments and the budget for large values begin a timeout again without long work.
  if (hasLargeRequests(plan)) ms += renewedTimeouts * plan.requestTimeoutMs;
  if (hasLargeValues(plan)) ms += LARGE_WAIT_TIMEOUTS * plan.requestTimeoutMs;
  const isLinearizable = isLinearizablePlan(plan);
  if (plan.sites !== undefined && (isLinearizable || plan.ops.some(({ kind }) => kind === 'flush')))
    ms += interSiteRetriesMs + INTER_SITE_TRIPS * INTER_SITE_ROUND_TRIP_MS_MAX;
  // A request that may fall back waits for the failure detector. Its node notices late that a majority is back.
  const since = invokedAt - 1000 * NODE_LIMITS_DEFAULT.silenceMaxMs;
  return !isLinearizable && lackedMajority(node, since, returnedAt) ? ms + verdictMs : ms;
}

/** Returns true if requests may queue for the budget for large values, before their timeout begins. */
function hasLargeValues({ largeValues, knobs }: Plan): boolean {
  return (largeValues ?? knobs?.['node/api/large-values.ts LARGE_BYTES']) !== undefined;
}

/** Knobs can make any request count as large. */
function hasLargeRequests({ parts, transfers, largeValues, hasPipelines, knobs }: Plan): boolean {
  return (parts ?? transfers ?? largeValues ?? hasPipelines ?? knobs) !== undefined;
}
