/**
 * Under last-write-wins with a majority as W, every update takes effect exactly once and returns its true reply. An update that
 * failed has no effect, and one of unknown outcome takes effect at most once.
 *
 * So the updates of a counter, a lock or a collection are linearizable among themselves, together with the reads after
 * recovery. Other reads may be concurrent with anything later, but where quorums intersect they see every update that was
 * acknowledged before they were sent.
 *
 * - Keys with blind writes or a TTL are left to other oracles, because clocks order those.
 * - The history ends at the first flush. Under a sloppy quorum, it leaves out what a justified fallback affects (`fallbacks.ts`).
 * - Keys that would take too long to search are skipped and counted (`sim/monitors/coverage.ts`).
 */

import { hasDataLoss } from '../faults/faults.ts';
import type { OpRecord } from '../monitors/history.ts';
import { keyOf } from '../plans/keys.ts';
import {
  hasLoggedReads,
  hasLoggedWrites,
  hasQuorumOverlap,
  isLinearizablePlan,
  type Plan,
} from '../plans/plan.ts';
import { isReadOnly } from '../workloads/workload.ts';
import { opsWithin, withoutStaleReads } from './fallbacks.ts';
import { isFaultFree } from './fault-free.ts';
import { checkKey, UNDECIDED } from './linearizability/checker.ts';
import { COLLECTION } from './linearizability/collections.ts';
import { type KeyValue, type Model, UPDATES, type UpdateAction } from './linearizability/model.ts';
import { type Operation, SEARCH_LIMITS_DEFAULT } from './linearizability/search.ts';
import {
  collectionOperations,
  counterViolation,
  historyBefore,
  orderedPeriods,
  timed,
} from './linearizable.ts';
import { describeOp, type Finding, findingOfSearch, mayHaveApplied, type RunRecord } from './oracle.ts';

/** The violations of a key; undefined if it was skipped. */
type Verdict = string[] | undefined;

export function checkExactlyOnce(run: RunRecord): Finding[] {
  const { plan, coverage } = run;
  if (!hasLoggedWrites(plan)) return [];
  const flush = run.history.find((op) => op.kind === 'flush' && mayHaveApplied(op));
  const findings: Finding[] = [];
  for (const [name, all] of Map.groupBy(run.history, ({ kind, key }) => keyOf(kind, key))) {
    const check = checkerOf(plan, all);
    if (check === undefined) continue;
    const unflushed = historyBefore(all, flush?.invokeOrder);
    const fresh = readsSeeUpdates(plan) ? unflushed : withoutStaleReads(run, unflushed);
    const periods = orderedPeriods(run, all[0]!);
    for (const period of check === checkCounter ? periods : periods.slice(0, 1)) {
      const ops = opsWithin(fresh, period).flatMap((op) => asObserved(run, op));
      const verdict = ops.length === 0 ? [] : check(name, ops);
      const texts = [...(verdict ?? [])];
      if (period.from === 0) {
        coverage.count(
          'exactly-once',
          verdict?.every((text) => !text.includes(UNDECIDED)) === true &&
            flush === undefined &&
            period.until === Infinity,
        );
        for (const op of ops) if (op.isTorn) texts.push(`${describeOp(op)} found half of a transaction`);
      }
      for (const text of texts) findings.push(findingOfSearch('exactly-once', `${name}: ${text}`));
    }
  }
  return findings;
}

/** Returns the checker for a key's requests, or undefined if this oracle does not apply to the key. */
function checkerOf(plan: Plan, ops: readonly OpRecord[]): typeof checkCounter | undefined {
  const changes = ops.filter((op) => !isReadOnly(op));
  const isEvery = (test: (op: OpRecord) => boolean): boolean => changes.length > 0 && changes.every(test);
  if (isEvery(({ kind }) => kind === 'incr')) return checkCounter;
  // Only failover and liveness plans release every lock by GETDEL, whose reply names the holder.
  if (
    (plan.failover ?? plan.liveness) !== undefined &&
    isEvery(({ kind }) => kind === 'setnx' || kind === 'del')
  )
    return checkLock;
  // `linearizable.ts` checks the collections of linearizable plans, with all their reads.
  if (isLinearizablePlan(plan)) return undefined;
  return isEvery(({ collection }) => collection !== undefined && collection.operation !== 'expire')
    ? checkCollection
    : undefined;
}

/** Drops a read that may be stale, and lets any other read before recovery last until the end of the run. */
function asObserved({ plan, history }: RunRecord, op: OpRecord): OpRecord[] {
  if (!isReadOnly(op)) return [op];
  if (op.outcome !== 'ok') return [];
  if (op.phase === 'repair' || op.phase === 'restart') return [op];
  return readsSeeUpdates(plan) || hasLoggedReads(plan) ? [{ ...op, returnOrder: 2 * history.length }] : [];
}

/** Returns true if every read quorum includes a replica of every write quorum. A fallback node would not be one. */
function readsSeeUpdates(plan: Plan): boolean {
  if (!hasQuorumOverlap(plan)) return false;
  if (plan.strict) return true;
  return plan.churn === undefined && (plan.nodes === plan.n ? !hasDataLoss(plan) : isFaultFree(plan));
}

function checkCounter(_name: string, ops: readonly OpRecord[]): Verdict {
  const increments = ops.filter(({ kind }) => kind === 'incr');
  const violation = counterViolation(increments);
  if (violation !== undefined) return [violation];
  // `counters.ts` checks that no read is too high.
  for (const read of ops.filter(({ kind }) => kind === 'sum')) {
    const missed = increments.find(
      ({ outcome, returnOrder, reply }) =>
        outcome === 'ok' && returnOrder < read.invokeOrder && reply > read.reply,
    );
    if (missed !== undefined)
      return [
        `${describeOp(read)} returned ${read.reply} after ${describeOp(missed)} returned ${missed.reply}`,
      ];
  }
  return [];
}

function checkLock(name: string, ops: readonly OpRecord[]): Verdict {
  const operations = ops.filter(mayHaveApplied).map((op) => timed(op, lockActionOf(op)));
  return search(name, UPDATES, operations);
}

function lockActionOf({ id, kind, outcome, reply, seen }: OpRecord): UpdateAction {
  const isKnown = outcome === 'ok';
  if (kind === 'setnx')
    return { kind: 'set-if-missing', value: id, result: isKnown ? reply === 1 : undefined };
  if (!isKnown) return { kind: 'delete' };
  if (kind === 'read' || seen === 0) return { kind: 'read', value: seen || null };
  return { kind: 'compare-and-set', expected: seen, value: null, result: true };
}

function checkCollection(name: string, ops: readonly OpRecord[]): Verdict {
  const operations = collectionOperations(ops);
  return operations && search(name, COLLECTION, operations);
}

/** Requests pile up during a failover, and may then have too many orders. */
const searchLimits = { ...SEARCH_LIMITS_DEFAULT, configurationsMax: 20_000 };

function search<A>(name: string, model: Model<KeyValue, A>, operations: Operation<A>[]): Verdict {
  const { verdict, text } = checkKey(name, model, operations, searchLimits, (at) => `position ${at}`);
  return verdict === 'linearizable' ? [] : [`no order of the updates explains their replies: ${text}`];
}
