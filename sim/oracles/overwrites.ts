/**
 * Blind writes and updates of the same keys (`sim/workloads/overwrites.ts`).
 *
 * 1. Under every policy, a reply names a write of that key that was sent before and did not fail (P2).
 * 2. An acknowledged write replaces those that ended more than the clock uncertainty before it (P1). That holds for the final
 *    reads. An update reads only its leader's rows, which a SET that fell back reaches later.
 * 3. Where a log orders the writes, all are linearizable, except while a write of that key that fell back affects it
 *    (`fallbacks.ts`). If only SETs fall back, updates remain so (P13), as does an MSET that is atomic across slots (P14).
 *
 * Unless the settings are the defaults, checks 2 and 3 skip runs with a flush and, where clocks order the writes, runs with wrong clocks.
 */

import { hasLargeClockJumps } from '../faults/faults.ts';
import type { OpRecord } from '../monitors/history.ts';
import { hasDefaultSettings, hasLoggedWrites, isLinearizablePlan } from '../plans/plan.ts';
import { type Call, describeCall } from '../workloads/client.ts';
import { OVERWRITTEN_KEYS, type Overwrite } from '../workloads/overwrites.ts';
import { exactPeriods, isAlwaysExact, type Period } from './fallbacks.ts';
import { checkKey } from './linearizability/checker.ts';
import { UPDATES, type UpdateAction } from './linearizability/model.ts';
import { type Operation, SEARCH_LIMITS_DEFAULT } from './linearizability/search.ts';
import {
  CLOCK_UNCERTAINTY_MS,
  type Finding,
  findingOfSearch,
  mayHaveApplied,
  type RunRecord,
} from './oracle.ts';

type Run = Pick<RunRecord, 'plan' | 'overwrites' | 'history' | 'fallbacks' | 'coverage'>;
type Kind = Overwrite['kind'];

export function checkOverwrites(run: Run): Finding[] {
  if (run.overwrites.length === 0) return [];
  return OVERWRITTEN_KEYS.flatMap((key) => {
    const requests = run.overwrites.filter(({ keys, call }) => keys.includes(key) && call.outcome !== 'fail');
    const finding = checkRequests(run, key, requests);
    return finding === undefined ? [] : [{ ...finding, text: `${key}: ${finding.text}` }];
  });
}

/** @param requests those of one key that may have taken effect */
function checkRequests(run: Run, key: string, requests: readonly Overwrite[]): Finding | undefined {
  const { plan, history, coverage } = run;
  if (requests.at(-1)?.kind !== 'get' || requests.at(-1)!.call.outcome !== 'ok')
    return { oracle: 'bounds', text: 'the read after healing failed' };
  const readers = requests.filter(hasRead);
  const invented = readers.find((one) => one.call.reply !== null && writerOf(one, requests) === undefined);
  if (invented !== undefined)
    return { oracle: 'P2', text: `${describeRead(invented)}, which no earlier request can have written` };
  const isLinearizable = isLinearizablePlan(plan) || (hasLoggedWrites(plan) && isAlwaysExact(run, [key]));
  const flushes = history.filter(({ kind }) => kind === 'flush');
  const isChecked =
    hasDefaultSettings(plan) || (flushes.length === 0 && (isLinearizable || !hasLargeClockJumps(plan)));
  coverage.count('overwrites', isChecked);
  if (!isChecked) return undefined;
  if (isLinearizable) return orderViolation('P6', requests, [], flushes.filter(mayHaveApplied));
  const violationIn = (
    periods: readonly Period[],
    oracle: string,
    exempt: readonly Kind[],
  ): Finding | undefined =>
    hasLoggedWrites(plan)
      ? periods.map((period) => orderViolation(oracle, within(requests, period), exempt)).find(Boolean)
      : undefined;
  const unordered = violationIn(exactPeriods(run, [key]), 'P6', []);
  if (unordered !== undefined) return unordered;
  const final = requests.at(-1)!;
  const missed = missedBy(final, requests);
  if (missed !== undefined)
    return { oracle: 'P1', text: `${describeRead(final)}, which ${describeCall(missed.call)} had replaced` };
  const ofUpdates = exactPeriods(run, [key], ['update']);
  // In the mode `split`, an MSET is a plain SET of each key.
  return (
    violationIn(ofUpdates, 'exactly-once', ['set', 'mset']) ??
    (plan.isSplit ? undefined : violationIn(ofUpdates, 'P14', ['set']))
  );
}

/** Returns the requests as they stood at the end of a period. Those in flight, and those sent before it, have unknown outcomes. */
function within(requests: readonly Overwrite[], { from, until }: Period): Overwrite[] {
  const isInside = ({ sentAt, answeredAt }: Call): boolean => sentAt >= from && answeredAt < until;
  return requests
    .filter(({ call }) => call.sentAt < until)
    .map((one) => (isInside(one.call) ? one : { ...one, call: { ...one.call, outcome: 'unknown' } }));
}

function hasRead({ kind, call }: Overwrite): boolean {
  return (kind === 'get' || kind === 'getset') && call.outcome === 'ok';
}

function describeRead({ call }: Overwrite): string {
  return `${describeCall(call)} returned ${call.reply}`;
}

function writerOf(reader: Overwrite, requests: readonly Overwrite[]): Overwrite | undefined {
  const { reply, answeredAt } = reader.call;
  return requests.find((one) => one !== reader && one.value === reply && one.call.sentAt <= answeredAt);
}

/** Returns a write that was acknowledged before the reader was sent, and that is certainly later than the value read. */
function missedBy(reader: Overwrite, requests: readonly Overwrite[]): Overwrite | undefined {
  const seen = writerOf(reader, requests)?.call;
  if (seen?.outcome === 'unknown') return undefined;
  const seenUntil = (seen?.answeredAt ?? -Infinity) + CLOCK_UNCERTAINTY_MS * 1000;
  return requests.find(
    ({ call }) => call.outcome === 'ok' && seenUntil < call.sentAt && call.answeredAt < reader.call.sentAt,
  );
}

/** @param exempt the kinds of write that may take effect at any later time, or never */
function orderViolation(
  oracle: string,
  requests: readonly Overwrite[],
  exempt: readonly Kind[],
  flushes: readonly OpRecord[] = [],
): Finding | undefined {
  const seen = new Set(requests.filter(hasRead).map(({ call }) => call.reply));
  const operations = requests.flatMap((request): Operation<UpdateAction>[] => {
    const { kind, value, call } = request;
    const isOptional = call.outcome === 'unknown' || exempt.includes(kind);
    // An optional write that nobody saw explains no reply, and would only lengthen the search.
    if (isOptional && !seen.has(value)) return [];
    return [
      { invoke: call.sentAt, return: isOptional ? Infinity : call.answeredAt, action: actionOf(request) },
    ];
  });
  for (const { invokedAt, returnedAt, outcome } of flushes)
    operations.push({
      invoke: invokedAt,
      return: outcome === 'ok' ? returnedAt : Infinity,
      action: { kind: 'delete' },
    });
  const { verdict, text } = checkKey(
    '',
    UPDATES,
    operations,
    SEARCH_LIMITS_DEFAULT,
    (at) => `${at / 1000} ms`,
  );
  return verdict === 'linearizable'
    ? undefined
    : findingOfSearch(oracle, `no order of the writes explains the replies: ${text}`);
}

function actionOf(request: Overwrite): UpdateAction {
  const { kind, value, call } = request;
  if (!hasRead(request)) return { kind: 'write', value };
  const expected = call.reply as string | null;
  return kind === 'get'
    ? { kind: 'read', value: expected }
    : { kind: 'compare-and-set', expected, value, result: true };
}
