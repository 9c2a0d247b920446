/**
 * Every fallback and split must be justified by the true state of the cluster (`sim/monitors/fallbacks.ts`). An
 * unjustified one fails the run, and excuses nothing. A justified one excuses only what it affects:
 *
 * - A read may be stale, so the oracles drop the reads of its keys that its node had in flight.
 * - A write is not ordered with the log, so they do not check its keys until it has reached every replica.
 */

import type { Fallback } from '../monitors/fallbacks.ts';
import type { OpRecord } from '../monitors/history.ts';
import { isOnRegister, keyOf, twinOf } from '../plans/keys.ts';
import { isReadOnly } from '../workloads/workload.ts';
import type { Micros } from '../world/schedule.ts';
import { type Finding, mayHaveApplied, type RunRecord } from './oracle.ts';

type Run = Pick<RunRecord, 'fallbacks'>;

/** The kinds of fallback that write. */
export const WRITES: readonly Fallback['kind'][] = ['set', 'update'];

export function checkFallbacks({ fallbacks }: Run): Finding[] {
  const unjustified = fallbacks.filter(({ isJustified }) => !isJustified);
  const kinds = Map.groupBy(unjustified, ({ kind, isSplit }) => `${kind} ${isSplit}`);
  return [...kinds.values()].map(([first, ...more]) => ({
    oracle: 'fallback',
    text: `${first!.text}${more.length === 0 ? '' : ` (and ${more.length} more)`}`,
  }));
}

/** A period in which no write that fell back affects a key. The first begins at 0, and the last may never end. */
export interface Period {
  readonly from: Micros;
  readonly until: Micros;
}

/** Returns the periods in which no justified fallback of these kinds affects any of the keys. */
export function exactPeriods(
  { fallbacks }: Run,
  keys: readonly string[],
  kinds: readonly Fallback['kind'][] = WRITES,
): Period[] {
  const periods: Period[] = [];
  let from = 0;
  for (const fallback of fallbacks) {
    if (!kinds.includes(fallback.kind) || !affects(fallback, keys)) continue;
    if (fallback.at >= from) periods.push({ from, until: fallback.at });
    from = Math.max(from, fallback.settledAt);
  }
  return from === Infinity ? periods : [...periods, { from, until: Infinity }];
}

/** Returns true if no justified fallback of these kinds ever affects any of the keys. */
export function isAlwaysExact(
  run: Run,
  keys: readonly string[],
  kinds: readonly Fallback['kind'][] = WRITES,
): boolean {
  return exactPeriods(run, keys, kinds)[0]!.until === Infinity;
}

/** Returns true if a read of one of the keys fell back at the node, with justification, within the period. */
export function hasReadFallenBack(
  { fallbacks }: Run,
  node: number,
  keys: readonly string[],
  period: Period,
): boolean {
  return fallbacks.some(
    (fallback) =>
      fallback.node === node &&
      period.from <= fallback.at &&
      fallback.at <= period.until &&
      !WRITES.includes(fallback.kind) &&
      affects(fallback, keys),
  );
}

function affects({ isJustified, keys: own }: Fallback, keys: readonly string[]): boolean {
  return isJustified && own.some((key) => keys.includes(key));
}

/** Returns the keys that a request of the main workload may access. */
export function keysOfOp({ kind, key }: OpRecord): string[] {
  const name = keyOf(kind, key);
  return [name, twinOf(name)];
}

/** Drops the reads that may have fallen back. */
export function withoutStaleReads(run: Run, ops: readonly OpRecord[]): readonly OpRecord[] {
  return ops.filter(
    (op) =>
      !isReadOnly(op) ||
      !hasReadFallenBack(run, op.node, keysOfOp(op), { from: op.invokedAt, until: op.returnedAt }),
  );
}

/** Returns the requests as they stood at a time. Those in flight have unknown outcomes. */
export function opsBefore(ops: readonly OpRecord[], time: Micros): readonly OpRecord[] {
  return ops
    .filter(({ invokedAt }) => invokedAt < time)
    .map((op) => (op.returnedAt < time ? op : asUnknown(op)));
}

export function asUnknown(op: OpRecord): OpRecord {
  return { ...op, outcome: 'unknown', result: undefined, isTorn: false };
}

/**
 * Returns the requests on one key as a history of their own for a period, which then begins with a missing key.
 * Returns none for a later period of a key other than a register or a counter, since no reply reveals its whole initial state.
 */
export function opsWithin(all: readonly OpRecord[], { from, until }: Period): readonly OpRecord[] {
  const ops = opsBefore(all, until);
  if (from === 0) return ops;
  const later = ops.filter(({ invokedAt }) => invokedAt >= from);
  const earlier = ops.filter((op) => op.invokedAt < from && !isReadOnly(op) && mayHaveApplied(op));
  const isOver = ({ outcome, returnedAt }: OpRecord): boolean => outcome === 'ok' && returnedAt < from;
  const open = earlier.filter((op) => !isOver(op)).map(asUnknown);
  if (later.length === 0) return [];
  if (ops.every(({ kind }) => kind === 'incr' || kind === 'sum')) return [...open, ...countedFromZero(later)];
  if (!ops.every(isOnRegister)) return [];
  // Any earlier write may have won, and the reads tell which. A rejected SETNX may have met a value that no read saw.
  const seen = new Set(later.map((op) => op.seen));
  const returnOrder = later[0]!.invokeOrder - 0.5;
  const winners = earlier.filter((op) => isOver(op) && seen.has(op.id)).map((op) => ({ ...op, returnOrder }));
  return [
    ...[...winners, ...open].map((op): OpRecord => (op.kind === 'setnx' ? { ...op, kind: 'write' } : op)),
    ...later.filter(({ kind, outcome, reply }) => kind !== 'setnx' || outcome !== 'ok' || reply === 1),
  ];
}

/** Shifts the replies of a counter so that its least acknowledged increment returns 1. */
function countedFromZero(ops: readonly OpRecord[]): OpRecord[] {
  const sums = ops
    .filter(({ kind, outcome }) => kind === 'incr' && outcome === 'ok')
    .map(({ reply }) => reply);
  const initial = sums.length === 0 ? 0 : Math.min(...sums) - 1;
  return ops.map((op) => ({ ...op, reply: op.reply - initial }));
}
