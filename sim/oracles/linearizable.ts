/**
 * P6: under a strict quorum with R+W>N, each key is a linearizable register, including read-modify-write
 * operations. So it is under a sloppy quorum whose reads and writes go through one log, except where a fallback affects the key (`fallbacks.ts`). Under
 * `LEADERLESS`, a strict quorum orders only the keys without updates, until a flush.
 *
 * The first checker follows Gibbons and Korach ("Testing shared memories", 1997). If every write has a unique
 * value, a write and its reads form a cluster. The cluster's *zone* is the interval between its first return
 * and its last invocation. If the return comes first, the value must have been current throughout (a
 * *forward* zone). Otherwise it was current at some instant in the interval (a *backward* zone). The history
 * is linearizable if and only if no read ends before its write begins, no two forward zones overlap, and no
 * backward zone lies within a forward one. Sorting decides this in O(n log n).
 *
 * The second checker is the search in `sim/oracles/linearizability/`. Where both apply they must agree, and a
 * disagreement is a finding. Only the search can check keys with deletes, because all deletes write the same
 * value. A key that the search cannot decide fails.
 *
 * - A write of unknown outcome may take effect at any later time. If its value was read, it counts as a write
 *   that never returned; otherwise it is omitted. A failed write must never be read. The initial value is
 *   nil.
 * - A value expires by the clock of the node that reads it. A nil read is therefore omitted if an expired
 *   value may have been current, and no value may be read long after its expiry.
 * - A successful flush deletes every key. Under default settings, one of unknown outcome does so at one instant or never.
 *   Otherwise it may take effect partly, so only the history before it is checked.
 * - Keys that would take too long to search are skipped and counted (`sim/monitors/coverage.ts`).
 */

import { hasLargeClockJumps } from '../faults/faults.ts';
import type { OpRecord } from '../monitors/history.ts';
import { familyOf } from '../plans/collection-plan.ts';
import { isOnRegister, keyOf } from '../plans/keys.ts';
import { hasDefaultSettings, hasLoggedReads, hasQuorumOverlap, isLinearizablePlan } from '../plans/plan.ts';
import { isReadOnly } from '../workloads/workload.ts';
import {
  asUnknown,
  exactPeriods,
  keysOfOp,
  opsBefore,
  opsWithin,
  type Period,
  withoutStaleReads,
} from './fallbacks.ts';
import { checkKey, type KeyVerdict } from './linearizability/checker.ts';
import { COLLECTION, type CollectionAction } from './linearizability/collections.ts';
import {
  COUNTER,
  REGISTER,
  type RegisterAction,
  UPDATES,
  type UpdateAction,
} from './linearizability/model.ts';
import type { SearchLimits } from './linearizability/search.ts';
import { type Operation, SEARCH_LIMITS_DEFAULT } from './linearizability/search.ts';
import {
  CLOCK_UNCERTAINTY_MS,
  describeOp,
  type Finding,
  findingOfSearch,
  INCONCLUSIVE,
  mayHaveApplied,
  type RunRecord,
  wallOf,
} from './oracle.ts';

/** A register operation. `value` is unique among writes; 0 is the initial value. */
export interface RegisterOp {
  readonly write: boolean;
  readonly value: number;
  readonly invoke: number;
  /** Infinity if the operation never returned. */
  readonly return: number;
}

interface Cluster {
  readonly value: number;
  write: RegisterOp | undefined;
  /** First return and last invocation of the cluster. */
  firstReturn: number;
  lastInvoke: number;
  reads: number;
}

interface Zone {
  readonly value: number;
  readonly from: number;
  readonly to: number;
}

/** Returns the reason why a register's history is not linearizable, or undefined if it is. */
export function registerViolation(ops: readonly RegisterOp[]): string | undefined {
  const clusters = new Map<number, Cluster>();
  const initial: RegisterOp = {
    write: true,
    value: 0,
    invoke: Number.NEGATIVE_INFINITY,
    return: Number.NEGATIVE_INFINITY,
  };
  for (const op of [initial, ...ops]) {
    let cluster = clusters.get(op.value);
    if (cluster === undefined) {
      cluster = {
        value: op.value,
        write: undefined,
        firstReturn: Number.POSITIVE_INFINITY,
        lastInvoke: Number.NEGATIVE_INFINITY,
        reads: 0,
      };
      clusters.set(op.value, cluster);
    }
    if (op.write) cluster.write = op;
    else cluster.reads++;
    cluster.firstReturn = Math.min(cluster.firstReturn, op.return);
    cluster.lastInvoke = Math.max(cluster.lastInvoke, op.invoke);
  }
  const forward: Zone[] = [];
  const backward: Zone[] = [];
  for (const cluster of clusters.values()) {
    const { value, write, firstReturn, lastInvoke } = cluster;
    if (write === undefined) return `value ${value} was read and never written`;
    if (cluster.reads === 0 && write.return === Number.POSITIVE_INFINITY) continue;
    if (firstReturn < write.invoke) return `value ${value} was read before it was written`;
    if (firstReturn < lastInvoke) forward.push({ value, from: firstReturn, to: lastInvoke });
    else backward.push({ value, from: lastInvoke, to: firstReturn });
  }
  return zonesViolation(forward, backward);
}

function zonesViolation(forward: Zone[], backward: readonly Zone[]): string | undefined {
  forward.sort((a, b) => a.from - b.from);
  for (let i = 1; i < forward.length; i++) {
    const before = forward[i - 1]!;
    const zone = forward[i]!;
    if (zone.from < before.to) {
      return `values ${before.value} and ${zone.value} must both have been current at one time`;
    }
  }
  for (const zone of backward) {
    const around = lastAtOrBefore(forward, zone.from);
    if (around !== undefined && around.from < zone.from && zone.to < around.to) {
      return `value ${zone.value} was written while value ${around.value} must have been current throughout`;
    }
  }
  return undefined;
}

/** Returns the last forward zone that begins at or before `time`. */
function lastAtOrBefore(zones: readonly Zone[], time: number): Zone | undefined {
  let low = 0;
  let high = zones.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (zones[middle]!.from <= time) low = middle + 1;
    else high = middle;
  }
  return zones[low - 1];
}

/** Converts a request to a register operation; undefined if it constrains nothing. */
function asRegisterOp(op: OpRecord): RegisterOp | undefined {
  if (op.kind === 'read') {
    if (op.outcome !== 'ok') return undefined;
    return { write: false, value: op.seen, invoke: op.invokeOrder, return: op.returnOrder };
  }
  if ((op.kind !== 'write' && op.kind !== 'expire') || !mayHaveApplied(op)) return undefined;
  const end = op.outcome === 'ok' ? op.returnOrder : Number.POSITIVE_INFINITY;
  return { write: true, value: op.id, invoke: op.invokeOrder, return: end };
}

/**
 * Kinds that are not checked per key: a flush has no key, a touch changes no value, and sessions and final
 * sums have their own oracles.
 */
const otherKinds: ReadonlySet<string> = new Set(['flush', 'touch', 'sum', 'open', 'renew', 'check']);
const isCheckedHere = ({ kind }: OpRecord): boolean => !otherKinds.has(kind);

/** The findings of a key; undefined if it was skipped. */
type Verdict = Finding[] | undefined;

export function checkLinearizable(run: RunRecord): Finding[] {
  const { plan } = run;
  if (!hasLoggedReads(plan)) return plan.leaderless ? checkLeaderless(run) : [];
  const ofKey = new Map<string, OpRecord[]>();
  const flushes: OpRecord[] = [];
  const { ops: history, isWhole } = orderedHistory(run);
  for (const op of history) {
    if (op.kind === 'flush') {
      if (op.outcome !== 'fail' && op.outcome !== 'none') flushes.push(op);
      continue;
    }
    if (!isCheckedHere(op)) continue;
    const name = keyOf(op.kind, op.key);
    const ops = ofKey.get(name);
    if (ops === undefined) ofKey.set(name, [op]);
    else ops.push(op);
  }
  const findings: Finding[] = [];
  const readsLocally = plan.r === 1 && plan.n > 1 && !plan.strict;
  let checked = 0;
  for (const [name, ops] of ofKey) {
    const ordered = readsLocally ? ops.filter((op) => !isReadDuringWrite(op, [...ops, ...flushes])) : ops;
    const periods = orderedPeriods(run, ops[0]!);
    const verdicts = periods.map((period) => {
      const within = opsWithin(ordered, period);
      // A later period takes the key's initial value from the replies, which a flush would confuse.
      const isFlushed = period.from > 0 && flushes.some(({ invokedAt }) => invokedAt < period.until);
      if (within.length === 0 || isFlushed) return [];
      return checkKeyOfRun(run, name, within, opsBefore(flushes, period.until));
    });
    findings.push(...verdicts.flatMap((verdict) => verdict ?? []));
    if (
      verdicts[0]?.every(({ oracle }) => oracle !== INCONCLUSIVE) &&
      isWhole &&
      periods[0]!.until === Infinity
    )
      checked++;
  }
  const keys = new Set(run.history.filter(isCheckedHere).map(({ kind, key }) => keyOf(kind, key))).size;
  const oracle = isLinearizablePlan(plan) ? 'linearizable' : 'sloppy-log';
  run.coverage.count(oracle, true, checked);
  run.coverage.count(oracle, false, keys - checked);
  return findings;
}

/**
 * A sloppy R=1 reads local rows. Under W=N they have every acknowledged write, but replicas apply a write at different times,
 * so a read that overlaps it may miss it after another has seen it. The key is a regular register (Lamport 1986).
 */
function isReadDuringWrite(read: OpRecord, ops: readonly OpRecord[]): boolean {
  const overlaps = (op: OpRecord): boolean =>
    op.invokeOrder < read.returnOrder && (op.outcome !== 'ok' || op.returnOrder > read.invokeOrder);
  return isReadOnly(read) && ops.some((op) => !isReadOnly(op) && mayHaveApplied(op) && overlaps(op));
}

/** Checks the registers that only GET and SET use (Attiya, Bar-Noy and Dolev 1995). */
function checkLeaderless(run: RunRecord): Finding[] {
  if (!run.plan.strict || !hasQuorumOverlap(run.plan)) return [];
  const flush = run.history.find((op) => op.kind === 'flush' && mayHaveApplied(op));
  const history = historyBefore(run.history, flush?.invokeOrder).filter(isOnRegister);
  return [...Map.groupBy(history, ({ kind, key }) => keyOf(kind, key))]
    .filter(([, ops]) => ops.every(({ kind }) => kind === 'read' || kind === 'write' || kind === 'expire'))
    .flatMap(([name, ops]) => checkKeyOfRun(run, name, ops, []) ?? []);
}

/**
 * Returns the whole history under default settings. Otherwise it ends at the first flush of unknown outcome, and lacks the reads
 * that may have fallen back.
 */
export function orderedHistory(run: RunRecord): { ops: readonly OpRecord[]; isWhole: boolean } {
  if (hasDefaultSettings(run.plan)) return { ops: run.history, isWhole: true };
  const flush = run.history.find(({ kind, outcome }) => kind === 'flush' && isUnknown(outcome));
  const ops = historyBefore(run.history, flush?.invokeOrder);
  return { ops: run.plan.strict ? ops : withoutStaleReads(run, ops), isWhole: flush === undefined };
}

/** Returns the periods in which the log orders all writes of a request's key. */
export function orderedPeriods(run: RunRecord, op: OpRecord): Period[] {
  return run.plan.strict ? [{ from: 0, until: Infinity }] : exactPeriods(run, keysOfOp(op));
}

/** Returns the history as it stood before position `end`, or all of it. Requests still in flight have unknown outcomes. */
export function historyBefore(history: readonly OpRecord[], end: number | undefined): readonly OpRecord[] {
  if (end === undefined) return history;
  return history
    .filter(({ invokeOrder }) => invokeOrder < end)
    .map((op) => (op.returnOrder < end ? op : asUnknown(op)));
}

const isUnknown = (outcome: OpRecord['outcome']): boolean => outcome === 'unknown' || outcome === 'pending';

export function timed<A>({ invokeOrder, returnOrder, outcome }: OpRecord, action: A): Operation<A> {
  return { invoke: invokeOrder, return: outcome === 'ok' ? returnOrder : Number.POSITIVE_INFINITY, action };
}

/**
 * Checks a key that mixes read-modify-write operations with flushes or deletes, which only the search can do.
 */
function checkUpdates(
  run: RunRecord,
  name: string,
  ops: readonly OpRecord[],
  flushes: readonly OpRecord[],
): Verdict {
  // Values that were never read are interchangeable, so the search need not try their orders.
  const read = new Set(ops.filter(({ kind }) => kind === 'read').map(({ seen }) => seen));
  const actions = [...ops, ...flushes].flatMap((op): Operation<UpdateAction>[] => {
    const { kind, outcome, reply, id } = op;
    if (outcome === 'fail' || outcome === 'none') return [];
    const isKnown = outcome === 'ok';
    if (kind === 'incr')
      return [timed(op, { kind: 'increment', by: 1, result: isKnown ? reply : undefined })];
    const value = read.has(id) ? id : 'unread';
    if (kind === 'write') return [timed(op, { kind: 'write', value })];
    if (kind !== 'setnx') return [asOperation(op) ?? []].flat();
    return [timed(op, { kind: 'set-if-missing', value, result: isKnown ? reply === 1 : undefined })];
  });
  const hasBursts = ops.some(
    (op) => isDelete(op) || (op.kind === 'setnx' && op.key < (run.plan.twinned ?? 0)),
  );
  const model = ops.some(({ kind }) => kind === 'write' || kind === 'setnx') ? UPDATES : COUNTER;
  return findingsOf(name, checkKey(name, model, actions, limitsOf(ops, hasBursts), formatPosition));
}

/**
 * Conditional writes among deletes or in a burst on twins, and many unknown outcomes, can have too many orders. A long search
 * rarely decides such a history, so it stops early.
 */
function limitsOf(ops: readonly OpRecord[], hasBursts: boolean): SearchLimits {
  const isHard = hasBursts || ops.filter(({ outcome }) => isUnknown(outcome)).length > unknownMax;
  return isHard ? { ...SEARCH_LIMITS_DEFAULT, configurationsMax: 50_000 } : SEARCH_LIMITS_DEFAULT;
}

function findingsOf(name: string, { verdict, text }: KeyVerdict<string>): Finding[] {
  if (verdict === 'violated') return [{ oracle: 'P6', text: `the ${name} is not linearizable: ${text}` }];
  return verdict === 'unknown' ? [findingOfSearch('P6', `the ${name} is ${text}`)] : [];
}

/**
 * Returns the reason why the increments of a counter that started at 0 are not linearizable, or undefined if
 * they are.
 *
 * Each reply fixes its increment's position in the order, and gaps belong to increments of unknown outcome.
 * No increment may return before one with a lower position was invoked, and enough unknown increments must
 * have been invoked in time to fill the gaps.
 */
export function counterViolation(ops: readonly OpRecord[]): string | undefined {
  const answered = ops.filter(({ outcome }) => outcome === 'ok').sort((a, b) => a.reply - b.reply);
  const open = ops.filter(({ outcome }) => outcome === 'unknown' || outcome === 'pending');
  const invoked = open.map(({ invokeOrder }) => invokeOrder).sort((a, b) => a - b);
  // From the last position to the first, compute the latest possible invocation time.
  let latest = Number.POSITIVE_INFINITY;
  const latestAt = answered.map(() => 0);
  for (let at = answered.length - 1; at >= 0; at--) {
    const op = answered[at]!;
    if (op.invokeOrder > latest)
      return `${describeOp(op)} returned ${op.reply}, but a greater sum was returned before it was sent`;
    latest = Math.min(latest, op.returnOrder);
    latestAt[at] = latest;
  }
  let filled = 0;
  let sum = 0;
  for (const [at, op] of answered.entries()) {
    if (op.reply === sum) return `${describeOp(op)} returned ${op.reply}, as did another increment`;
    filled += op.reply - sum - 1;
    sum = op.reply;
    if (filled > 0 && !((invoked[filled - 1] ?? Number.POSITIVE_INFINITY) < latestAt[at]!))
      return `${describeOp(op)} returned ${op.reply}, but too few increments had been sent`;
  }
  return undefined;
}

/** A SETNX on a register. */
export interface SetnxOp extends RegisterOp {
  /** Whether it set the value; undefined if the outcome is unknown. */
  readonly isSet: boolean | undefined;
}

/**
 * Returns the reason why a register with SETNX operations is not linearizable, or undefined if it is.
 *
 * There are no deletes, so a successful SETNX is the first write. The first write can be linearized as early
 * as possible: once it and all nil reads were invoked. The rest of the history follows it, and is an ordinary
 * register.
 */
export function setnxViolation(ops: readonly RegisterOp[], setnxOps: readonly SetnxOp[]): string | undefined {
  const set = setnxOps.filter(({ isSet }) => isSet === true);
  if (set.length > 1)
    return `values ${set[0]!.value} and ${set[1]!.value} were both set by a successful SETNX`;
  const rejected = setnxOps.filter(({ isSet }) => isSet === false);
  const seen = ops.filter(({ value }) => value !== 0);
  const nothingUntil = Math.max(...ops.filter(({ value }) => value === 0).map(({ invoke }) => invoke));
  const firstIs = (first: RegisterOp): string | undefined => {
    const at = Math.max(first.invoke, nothingUntil);
    const early = [first, ...seen, ...rejected].find((op) => op.return < at);
    if (early !== undefined)
      return `value ${early.value} was observed before the first write, value ${first.value}`;
    const later = seen
      .filter((op) => op !== first)
      .map((op) => ({ ...op, invoke: Math.max(op.invoke, at + 0.5) }));
    return registerViolation([{ ...first, write: true, invoke: at, return: at + 0.25 }, ...later]);
  };
  if (set.length === 1) return firstIs(set[0]!);
  let violation =
    rejected.length > 0
      ? `SETNX of value ${rejected[0]!.value} was rejected although the key was missing`
      : registerViolation(ops);
  const mayBeFirst = [
    ...seen.filter(({ write }) => write),
    ...setnxOps.filter((one) => !rejected.includes(one)),
  ];
  for (const first of mayBeFirst) violation = violation && firstIs(first);
  return violation;
}

/** Checks a register with SETNX operations and no deletes. */
function checkSetnx(name: string, ops: readonly OpRecord[]): Finding[] {
  const setnxOps = ops
    .filter(({ kind, outcome }) => kind === 'setnx' && outcome !== 'fail' && outcome !== 'none')
    .map((op) => {
      const isKnown = op.outcome === 'ok';
      return {
        ...{ write: true, value: op.id, invoke: op.invokeOrder },
        return: isKnown ? op.returnOrder : Number.POSITIVE_INFINITY,
        isSet: isKnown ? op.reply === 1 : undefined,
      };
    });
  const violation = setnxViolation(
    ops.flatMap((op) => asRegisterOp(op) ?? []),
    setnxOps,
  );
  return violation === undefined ? [] : [{ oracle: 'P6', text: `${name} is not linearizable: ${violation}` }];
}

/** With more unknown outcomes than this, a complete search of a history with read-modify-write operations may take too long. */
const unknownMax = 8;

/**
 * Converts the requests on a collection for the search. Returns undefined if the collection expires, or is
 * a set with a pop of unknown outcome.
 */
export function collectionOperations(ops: readonly OpRecord[]): Operation<CollectionAction>[] | undefined {
  const open = ops.filter(({ outcome }) => outcome === 'unknown');
  const family = familyOf(ops[0]!.key);
  const hasUnknownPop = family === 'set' && open.some(({ collection }) => collection!.operation === 'take');
  const isExpiring = ops.some(
    ({ collection, outcome }) => collection!.operation === 'expire' && outcome !== 'fail',
  );
  if (hasUnknownPop || isExpiring) return undefined;
  return ops.filter(mayHaveApplied).map((op) => {
    const { id, target, result } = op;
    const { operation, name } = op.collection!;
    return timed(op, { family, operation, name, id, target, result });
  });
}

function checkCollection(name: string, ops: readonly OpRecord[], flushes: readonly OpRecord[]): Verdict {
  const actions = collectionOperations(ops);
  if (actions === undefined) return undefined;
  const family = familyOf(ops[0]!.key);
  const clear = { family, operation: 'clear', name: '', target: 0, result: undefined } as const;
  for (const flush of flushes) actions.push(timed(flush, { ...clear, id: flush.id }));
  return findingsOf(name, checkKey(name, COLLECTION, actions, limitsOf(ops, false), formatPosition));
}

function checkKeyOfRun(
  run: RunRecord,
  name: string,
  ops: readonly OpRecord[],
  flushes: readonly OpRecord[],
): Verdict {
  if (ops[0]!.kind === 'collection') return checkCollection(name, ops, flushes);
  if (!isOnRegister(ops[0]!) && ops[0]!.kind !== 'incr') return checkToken(name, ops, flushes);
  const hasReadModifyWrite = ops.some(({ kind }) => kind === 'incr' || kind === 'setnx');
  const isExpiring = ops.some(({ kind }) => kind === 'expire');
  if (hasReadModifyWrite && isExpiring) return undefined;
  if (hasReadModifyWrite && (flushes.length > 0 || ops.some(isDelete)))
    return checkUpdates(run, name, ops, flushes);
  if (ops[0]!.kind === 'incr') {
    const violation = counterViolation(ops);
    return violation === undefined
      ? []
      : [{ oracle: 'P6', text: `${name} is not linearizable: ${violation}` }];
  }
  if (ops.some(({ kind }) => kind === 'setnx')) return checkSetnx(name, ops);
  if (!isExpiring) return checkRegister(run, ops, flushes);
  const rest = ops.filter((op) => !mayHaveFoundExpired(run, ops, op));
  return [...checkExpiredReads(run, ops), ...checkRegister(run, rest, flushes)];
}

const isDelete = ({ kind }: OpRecord): boolean => kind === 'delete' || kind === 'del';

/** Returns true for a nil read at a time when an expired value may have been current. */
function mayHaveFoundExpired(run: RunRecord, ops: readonly OpRecord[], read: OpRecord): boolean {
  if (read.kind !== 'read' || read.outcome !== 'ok' || read.seen !== 0) return false;
  const before = ops.filter(
    (op) => op.kind === 'write' && op.outcome === 'ok' && op.returnOrder < read.invokeOrder,
  );
  const overwrittenUpTo = Math.max(...before.map(({ invokeOrder }) => invokeOrder));
  const latestWall = hasLargeClockJumps(run.plan)
    ? Number.POSITIVE_INFINITY
    : wallOf(read.returnedAt) + CLOCK_UNCERTAINTY_MS;
  return ops.some(
    (op) =>
      op.kind === 'expire' &&
      mayHaveApplied(op) &&
      op.invokeOrder < read.returnOrder &&
      op.expireAt <= latestWall &&
      (op.outcome !== 'ok' || op.returnOrder > overwrittenUpTo),
  );
}

/**
 * Checks that no value is read long after its expiry. The TTL starts when the command executes, at the latest
 * when it is answered.
 */
function checkExpiredReads(run: RunRecord, ops: readonly OpRecord[]): Finding[] {
  if (hasLargeClockJumps(run.plan)) return [];
  return ops.flatMap((read) => {
    const write = read.kind === 'read' && read.outcome === 'ok' ? run.history[read.seen - 1] : undefined;
    if (write?.kind !== 'expire' || write.outcome !== 'ok') return [];
    const latest = write.expireAt + (write.returnedAt - write.invokedAt) / 1000 + CLOCK_UNCERTAINTY_MS;
    if (wallOf(read.invokedAt) < latest) return [];
    return {
      oracle: 'P4',
      text: `${describeOp(read)} found the value of ${describeOp(write)}, which had expired`,
    };
  });
}

/** Checks a token as a register that holds its location, with RENAME as a compare-and-set. */
function checkToken(name: string, ops: readonly OpRecord[], flushes: readonly OpRecord[]): Verdict {
  const actions = [...ops, ...flushes].filter(mayHaveApplied).flatMap((op): Operation<UpdateAction>[] => {
    const isKnown = op.outcome === 'ok';
    if (op.kind === 'flush') return [timed(op, { kind: 'delete' })];
    if (op.kind === 'place') return [timed(op, { kind: 'write', value: 1 })];
    if (op.kind === 'locate') return isKnown ? [timed(op, { kind: 'read', value: op.seen || null })] : [];
    const result = isKnown ? op.reply === 1 : undefined;
    return [timed(op, { kind: 'compare-and-set', expected: 3 - op.target, value: op.target, result })];
  });
  return findingsOf(name, checkKey(name, UPDATES, actions, undefined, formatPosition));
}

function checkRegister(run: RunRecord, ops: readonly OpRecord[], flushes: readonly OpRecord[]): Finding[] {
  const { key } = ops[0]!;
  const actions = [...ops, ...flushes].flatMap((op) => asOperation(op) ?? []);
  const { verdict, text } = checkKey(key, REGISTER, actions, undefined, formatPosition);
  const finding = (message: string): Finding => ({ oracle: 'P6', text: message });
  if (verdict === 'unknown') return [findingOfSearch('P6', `key${key} is ${text}`)];
  // All deletes write the same value, so the zone checker does not apply.
  if (flushes.length > 0 || ops.some(isDelete)) {
    return verdict === 'violated' ? [finding(`key${key} is not linearizable: ${text}`)] : [];
  }
  const violation = registerViolation(ops.flatMap((op) => asRegisterOp(op) ?? []));
  if ((violation !== undefined) !== (verdict === 'violated')) {
    const zones = violation ?? 'linearizable';
    return [
      finding(`the checkers disagree on key${key}: zones say ${zones}; the search says ${verdict}\n${text}`),
    ];
  }
  return violation === undefined ? [] : [finding(`${describeViolation(run, key, violation)}\n${text}`)];
}

/** Like `asRegisterOp`, but for the search, which also supports deletes. */
function asOperation(op: OpRecord): Operation<RegisterAction> | undefined {
  if (isDelete(op) || op.kind === 'flush')
    return op.outcome === 'fail' || op.outcome === 'none' ? undefined : timed(op, { kind: 'delete' });
  const registerOp = asRegisterOp(op);
  if (registerOp === undefined) return undefined;
  const { write, value, invoke, return: end } = registerOp;
  const held = value === 0 ? null : value;
  return { invoke, return: end, action: { kind: write ? 'write' : 'read', value: held } };
}

/** Formats a time, which is a position in the order of all invocations and returns. */
function formatPosition(position: number): string {
  return `position ${position}`;
}

/** Describes a violation and lists the requests on the values that it names. */
function describeViolation(run: RunRecord, key: number, violation: string): string {
  const values = [...violation.matchAll(/\d+/g)].map((match) => Number(match[0]));
  const lines = run.history
    .filter((op) => op.key === key && op.kind !== 'incr')
    .filter(
      (op) =>
        values.includes(op.kind === 'read' ? op.seen : op.id) && (op.kind !== 'read' || op.outcome === 'ok'),
    )
    .slice(0, 20)
    .map((op) => {
      const end = op.outcome === 'ok' ? `${(op.returnedAt / 1000).toFixed(3)} ms` : op.outcome;
      return `    ${describeOp(op)} to ${end}${op.kind === 'read' ? `: value ${op.seen}` : `: writes value ${op.id}`}`;
    });
  return `key${key} is not linearizable: ${violation}\n${lines.join('\n')}`;
}
