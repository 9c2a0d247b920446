/**
 * Invariants of every run: no node throws, every request is answered exactly once and at most shortly after
 * its deadline, requests succeed after healing, nothing is left in flight, and no dot is issued twice. In a
 * fault-free run, no request fails and every increment counts.
 */

import { NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import { INTER_SITE_ROUND_TRIP_MS_MAX } from '../../src/node/cluster/peers/links.ts';
import { INTER_SITE_TRIPS } from '../../src/node/execution/admission/admission.ts';
import type { OpRecord } from '../monitors/history.ts';
import type { Plan } from '../plans/plan.ts';
import { isLinearizablePlan, isWrittenBySeveralSites } from '../plans/plan.ts';
import { CLOCK_OFFSET_MAX_MS } from '../plans/plan-types.ts';
import { isFaultFree } from './fault-free.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';

/** The failure detector declares a member down within so many milliseconds. */
const VERDICT_MS_MAX = 6 * NODE_LIMITS_DEFAULT.silenceMaxMs;

/**
 * Returns the allowed delay after a deadline: two ticks, an iteration, and two more ticks for a forwarded
 * request.
 */
function slackMs(plan: Plan): number {
  return 5 * plan.tickMs + plan.iterationUs / 500 + 20;
}

/**
 * Returns how much later a request's deadline may be because of the latest extension while it ran. Its origin waits a
 * quarter of a timeout longer than its coordinator. Long scripts, the listings and long commands of `sim/workloads/pipelines.ts`,
 * large replies and collections with parts cause long work, and a ledger of
 * `sim/workloads/transfers.ts` grows to have some at the default limits. Between sites, a live majority also extends a deadline.
 */
function extendedMs({ plan, extensions }: RunRecord, { invokedAt, returnedAt }: OpRecord): number {
  const hasParts = plan.parts !== undefined || plan.transfers !== undefined;
  const at =
    hasParts ||
    (plan.longCommands ?? plan.largeValues ?? plan.hasPipelines) !== undefined ||
    plan.sites !== undefined
      ? extensions.findLast((time) => time <= returnedAt)
      : undefined;
  return at === undefined || at < invokedAt ? 0 : (at - invokedAt) / 1000 + plan.requestTimeoutMs / 4;
}

/** Returns how long a request may wait for the failure detector, which is only while its node truly lacks a majority. */
function verdictMs({ lackedMajority }: RunRecord, { node, invokedAt, returnedAt }: OpRecord): number {
  return lackedMajority(node, invokedAt - 1000 * NODE_LIMITS_DEFAULT.silenceMaxMs, returnedAt)
    ? VERDICT_MS_MAX
    : 0;
}

export function checkBounds(run: RunRecord): Finding[] {
  const findings: Finding[] = [];
  const report = (oracle: string, text: string) => findings.push({ oracle, text });
  for (const fault of run.faults) report('machine', fault);
  for (const leftover of run.leftovers) report('bounds', leftover);
  for (const violation of run.diskMonitor.violations) report('dots', violation);
  const slack = slackMs(run.plan);
  for (const op of run.history) {
    if (op.outcome === 'pending') report('bounds', `${describeOp(op)} was never answered`);
    if (op.answers > 1) report('bounds', `${describeOp(op)} was answered ${op.answers} times`);
    if (
      op.phase !== 'workload' &&
      op.phase !== 'discover' &&
      op.outcome !== 'ok' &&
      op.outcome !== 'pending' &&
      op.code !== 'SIBLINGS'
    ) {
      report('bounds', `after healing ${describeOp(op)} failed: ${op.code}`);
    }
    const tookMs = (op.returnedAt - op.invokedAt) / 1000;
    // A flush waits out the clock offset while W members are unreachable.
    const waitMs = op.kind === 'flush' && !isFaultFree(run.plan) ? CLOCK_OFFSET_MAX_MS : 0;
    if (
      !op.disturbed &&
      op.phase === 'workload' &&
      op.outcome !== 'pending' &&
      tookMs >
        (run.plan.requestTimeoutMs + slack + interSiteMs(run.plan)) * op.deadlines +
          waitMs +
          extendedMs(run, op) +
          verdictMs(run, op)
    ) {
      report(
        'bounds',
        `${describeOp(op)} took ${Math.round(tookMs)} ms, its deadline was ${run.plan.requestTimeoutMs} ms`,
      );
    }
  }
  if (isFaultFree(run.plan)) findings.push(...checkFaultFree(run));
  return findings;
}

/**
 * Returns true if a request failed before its deadline. No error code distinguishes a missing quorum from a
 * timeout.
 */
function isQuorumMissing({ requestTimeoutMs }: Plan, op: OpRecord): boolean {
  const isInTime = op.returnedAt - op.invokedAt < requestTimeoutMs * 1000;
  return isInTime && (op.code === 'TRYAGAIN' || op.code === 'UNKNOWN');
}

/**
 * With W=N, a flush also needs a joining node, which may not have started yet
 * (docs/internals/known-limitations.md).
 */
function isFlushWaiting(plan: Plan, op: OpRecord): boolean {
  if (op.kind !== 'flush' || !isQuorumMissing(plan, op)) return false;
  return plan.churn?.changes.some(({ kind }) => kind === 'join') === true;
}

function checkFaultFree(run: RunRecord): Finding[] {
  const findings: Finding[] = [];
  const increments = new Map<number, OpRecord[]>();
  for (const op of run.history) {
    // Even without faults, the sibling limit applies, and a joining or leaving node rejects requests.
    const isJoiningOrLeaving = run.plan.churn !== undefined && (op.code === 'LOADING' || op.code === 'MOVED');
    const isExcused =
      op.code === 'SIBLINGS' || op.isForeign || isJoiningOrLeaving || isFlushWaiting(run.plan, op);
    if (op.outcome !== 'ok' && !isExcused) {
      findings.push({
        oracle: 'fault-free',
        text: `in a fault-free run, ${describeOp(op)} returned ${op.outcome} ${op.code}`,
      });
    }
    if (op.kind === 'incr') increments.set(op.key, [...(increments.get(op.key) ?? []), op]);
  }
  // Only a node that joins or leaves may reach no majority.
  const moving = run.plan.churn?.changes.filter(({ kind }) => kind === 'join' || kind === 'leave') ?? [];
  const fallback = run.fallbacks.find(({ node }) => !moving.some((change) => change.node === node));
  if (fallback !== undefined)
    findings.push({ oracle: 'fault-free', text: `in a fault-free run, ${fallback.text}` });
  // When a key's primary changes, two nodes may briefly coordinate it (docs/concepts/guarantees.md).
  if (run.plan.churn !== undefined || run.history.some((op) => op.kind === 'flush')) return findings;
  // Each site replies with the increments that have reached it. `counters.ts` checks the totals.
  if (isWrittenBySeveralSites(run.plan)) return findings;
  for (const [key, ops] of increments) {
    const replies = new Set(ops.map((op) => op.reply));
    if (replies.size !== ops.length || Math.max(...replies) !== ops.length) {
      const text = `counter${key} was incremented ${ops.length} times but returned ${[...replies].join(' ')}`;
      findings.push({ oracle: 'fault-free', text });
    }
  }
  return findings;
}

/** Returns how much longer a request may take that all sites decide together. A fault may lengthen the measured round trip. */
function interSiteMs(plan: Plan): number {
  if (plan.sites === undefined || !isLinearizablePlan(plan)) return 0;
  return INTER_SITE_TRIPS * (isFaultFree(plan) ? plan.sites.roundTripMs + 50 : INTER_SITE_ROUND_TRIP_MS_MAX);
}
