/**
 * P15, in a liveness plan (`sim/plans/liveness-plan.ts`). While the faults of single members last, at every node that can work:
 *
 * - no request fails, takes more than two seconds, falls back or is split;
 * - from two seconds after a fault began, nine of ten requests are about as fast as they were before it. A member that adds
 *   little may be tolerated, and each of a request's round trips may then wait for it. A node that joins later must find the
 *   faulty member by itself, and gets two seconds too.
 *
 * While two members of three are faulty (`DoubleFault`), a request may fail or fall back, and both periods of two seconds begin only
 * afterwards. A request that fails even later is still reported.
 *
 * The same holds during a rolling restart, for the nodes that are ready.
 *
 * If all nodes are slow alike, no member is better than its leader, so each group may change its leader at most once.
 */

import type { LivenessRecord, Onset } from '../faults/gray-nemesis.ts';
import { addedMsOf, PAUSE_MS_MAX } from '../plans/liveness-plan.ts';
import { raceWindowMsOf } from '../plans/plan-types.ts';
import { FAULTS } from '../world/health.ts';
import type { Micros } from '../world/schedule.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';
import { describeTransfer } from './serializable.ts';
import { couldWork, doubleFaultMs, isFailureExcused, type Request, timeLimitMs } from './service.ts';

/** A member that adds up to so many milliseconds to a round trip need not be avoided. */
const toleratedMs = 100;
/** The round trips of a transaction across groups: to its leader, for the loans and the reads, and to commit each. */
const roundTripsMax = 10;
const leaderChangesMax = 1;

/** A request of any workload, as its client saw it. */
interface Served extends Request {
  readonly tookMs: number;
  readonly error: string | undefined;
  readonly name: string;
}

export function checkLiveness(run: RunRecord): Finding[] {
  const { plan, liveness } = run;
  if (liveness === undefined) return [];
  const texts = plan.liveness!.mode === 'uniform' ? lostLeaders(liveness) : lostService(run, liveness);
  const faults = liveness.onsets.map(({ text, at }) => `${text} from ${at / 1000} ms`).join(' and ');
  return texts.map((text) => ({ oracle: 'P15', text: `with ${faults}: ${text}` }));
}

function lostLeaders({ onsets, leaderChanges }: LivenessRecord): string[] {
  const changes = leaderChanges.filter(({ at }) => at >= (onsets[0]?.at ?? Infinity));
  return [...Map.groupBy(changes, ({ group }) => group)]
    .filter(([, { length }]) => length > leaderChangesMax)
    .map(([group, own]) => {
      const list = own.map(({ leader, at }) => `${leader} at ${at / 1000} ms`).join(', ');
      return `the group ${group} changed its leader ${own.length} times: ${list}`;
    });
}

function lostService(run: RunRecord, { onsets, isRestarting, doubleFault }: LivenessRecord): string[] {
  const served = requestsOf(run).filter((request) =>
    request.error === undefined
      ? !run.health.had(request.node, FAULTS, request.invokedAt, request.returnedAt)
      : !isFailureExcused(run, request),
  );
  const failed = served.filter(
    (request) =>
      request.error !== undefined &&
      (doubleFaultMs(run, request) === 0 || request.tookMs > timeLimitMs(run, request)),
  );
  const isInDoubleFault = (at: Micros): boolean =>
    doubleFault !== undefined && doubleFault.from <= at && at <= doubleFault.until;
  const late = served.filter(
    (request) => request.error === undefined && request.tookMs > timeLimitMs(run, request),
  );
  const fallbacks = run.fallbacks.filter(
    ({ node, at }) => at < run.chaosEndedAt && couldWork(run, node, at, at) && !isInDoubleFault(at),
  );
  return [
    ...failed
      .slice(0, 1)
      .map(({ name, error }) => `${failed.length} requests failed, first ${name}: ${error}`),
    ...late
      .slice(0, 1)
      .map(
        ({ name, tookMs }) =>
          `${late.length} requests were late, first ${name} with ${Math.round(tookMs)} ms`,
      ),
    ...fallbacks
      .slice(0, 1)
      .map(({ text }) => `${fallbacks.length} requests fell back or were split, first: ${text}`),
    ...(isRestarting ? ['the rolling restart did not finish'] : []),
    ...lastingDelay(run, onsets, served),
  ];
}

function lastingDelay(
  { plan, liveness, health }: RunRecord,
  onsets: readonly Onset[],
  served: readonly Served[],
): string[] {
  if (onsets.length === 0) return [];
  const before = served.filter(({ returnedAt }) => returnedAt < onsets[0]!.at);
  const since = Math.max(onsets.at(-1)!.at, liveness?.doubleFault?.until ?? 0);
  const hasJoinedBy = (node: number, at: Micros): boolean => health.had(node, ['joining'], 0, at);
  const meetsNewNode = ({ invokedAt, returnedAt }: Served): boolean =>
    plan.clocks.some(
      (_, node) => hasJoinedBy(node, returnedAt) && !hasJoinedBy(node, invokedAt - 1000 * PAUSE_MS_MAX),
    );
  const after = served.filter(
    (request) => request.invokedAt >= since + 1000 * PAUSE_MS_MAX && !meetsNewNode(request),
  );
  // A shrunk plan may have too few requests for a measurement.
  const normalMs = before.length < 10 ? roundTripsMax * raceWindowMsOf(plan) : p90Of(before);
  const addedMs = onsets.map(({ fault }) => addedMsOf(fault)).filter((ms) => ms <= toleratedMs);
  const limitMs = 2 * normalMs + toleratedMs + roundTripsMax * Math.max(0, ...addedMs);
  if (after.length < 10 || p90Of(after) <= limitMs) return [];
  const slow = after.filter(({ tookMs }) => tookMs > limitMs);
  return [
    `p90 latency stayed at ${Math.round(p90Of(after))} ms, and is normally ${Math.round(normalMs)} ms; ` +
      `${slow.length} of ${after.length} requests were slow, last ${slow.at(-1)!.name}`,
  ];
}

function p90Of(requests: readonly Served[]): number {
  return requests.map(({ tookMs }) => tookMs).sort((a, b) => a - b)[Math.floor(0.9 * requests.length)]!;
}

/** Returns the requests that were sent under the faults. */
function requestsOf({ history, transfers }: RunRecord): Served[] {
  const all = [
    ...history
      .filter(({ phase }) => phase === 'workload')
      .map((op) => ({
        node: op.node,
        invokedAt: op.invokedAt,
        returnedAt: op.outcome === 'pending' ? op.invokedAt : op.returnedAt,
        previous: op.previous,
        code: op.code,
        error: op.outcome === 'ok' ? undefined : op.code || op.outcome,
        name: describeOp(op),
      })),
    ...transfers
      .filter(({ isFinal }) => !isFinal)
      .map((record) => ({
        node: record.node,
        invokedAt: record.sentAt,
        returnedAt: record.answeredAt,
        code: record.error?.code ?? '',
        error: record.error && `${record.error.code} ${record.error.text}`,
        name: describeTransfer(record),
      })),
  ];
  return all
    .map((request) => ({ ...request, tookMs: (request.returnedAt - request.invokedAt) / 1000 }))
    .sort((a, b) => a.invokedAt - b.invokedAt);
}
