/**
 * P6: under a strict policy with R+W>N each key is a linearizable register, updates included.
 *
 * Gibbons and Korach ("Testing shared memories", 1997): when every write has its own value, the reads
 * of a value and its write form a cluster, and a cluster is a zone on the time line: from the first
 * return in it to the last invocation. If the return comes first the value must have been current
 * throughout (a *forward* zone); else it may have been current for a moment anywhere between (a
 * *backward* zone). The history is linearizable exactly if no read ends before its write begins, no
 * two forward zones overlap, and no backward zone lies within a forward one. Sorting decides that:
 * O(n log n), and exact.
 *
 * A write whose outcome is unknown may take effect at any later time: if its value was read it is a
 * write that never returned, else it is left out. A write that failed must never be read. The value
 * "nothing" was written before the beginning.
 *
 * Beside the zones stands the search of `sim/linearizability/`, which decides the same question by other
 * means. Both judge every key, and must agree: where they do not, one of the judges is wrong, and that
 * is a finding like any other. Keys with deletes only the search can judge, since deletes are writes of
 * one value, nothing. A key that the search cannot decide has not passed.
 *
 * A value expires by the clock of the node that reads it. So a read that finds nothing is left out if a value with a time to live
 * may have been current and expired then, and no value may be read long after its time.
 *
 * Keys that the search would take too long for are skipped, and counted (`coverage.ts`).
 *
 * A flush that was answered is a delete of each key. One whose outcome is unknown may take effect in part: of such a run only what
 * was over before it is judged.
 */

import { familyOf } from '../collection-plan.ts';
import { hasWildClocks } from '../faults.ts';
import type { OpRecord } from '../history.ts';
import { isOnRegister, keyOf } from '../keys.ts';
import { judgeKey, type KeyVerdict } from '../linearizability/checker.ts';
import { COLLECTION, type CollectionAction } from '../linearizability/collections.ts';
import { REGISTER, type RegisterAction, UPDATES, type UpdateAction } from '../linearizability/model.ts';
import { type Operation, SEARCH_LIMITS_DEFAULT } from '../linearizability/search.ts';
import { isJudgedAsRegisters } from '../plan.ts';
import { CLOCK_DOUBT_MS, type Finding, mayHaveApplied, opText, type RunRecord, wallOf } from './oracle.ts';

/** A request on a register. `value` is unique among writes; 0 is what was there at the beginning. */
export interface RegisterOp {
  readonly write: boolean;
  readonly value: number;
  readonly invoke: number;
  /** Infinity for one that never returned. */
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

/** The reason why a history of one register is not linearizable, or undefined if it is. */
export function registerFault(ops: readonly RegisterOp[]): string | undefined {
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
  return zonesFault(forward, backward);
}

function zonesFault(forward: Zone[], backward: readonly Zone[]): string | undefined {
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

/** The forward zone that begins last, not after `time`. */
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

/** The history of one key as a register; undefined for a request that says nothing. */
function asRegisterOp(op: OpRecord): RegisterOp | undefined {
  if (op.kind === 'read') {
    if (op.outcome !== 'ok') return undefined;
    return { write: false, value: op.seen, invoke: op.invokeOrder, return: op.returnOrder };
  }
  if ((op.kind !== 'write' && op.kind !== 'expire') || !mayHaveApplied(op)) return undefined;
  const end = op.outcome === 'ok' ? op.returnOrder : Number.POSITIVE_INFINITY;
  return { write: true, value: op.id, invoke: op.invokeOrder, return: end };
}

/** A flush has no key, a touch changes no value, and sessions and final sums have oracles of their own. */
const otherKinds: ReadonlySet<string> = new Set(['flush', 'touch', 'sum', 'open', 'renew', 'check']);
const isJudgedHere = ({ kind }: OpRecord): boolean => !otherKinds.has(kind);

/** The findings of a key; undefined if it was skipped. */
type Verdict = Finding[] | undefined;

export function judgeLinearizable(run: RunRecord): Finding[] {
  const { plan } = run;
  if (!isJudgedAsRegisters(plan)) return [];
  const ofKey = new Map<string, OpRecord[]>();
  const flushes: OpRecord[] = [];
  const history = beforeUnknownFlush(run.history);
  for (const op of history) {
    if (op.kind === 'flush') {
      if (op.outcome !== 'fail' && op.outcome !== 'none') flushes.push(op);
      continue;
    }
    if (!isJudgedHere(op)) continue;
    const name = keyOf(op.kind, op.key);
    const ops = ofKey.get(name);
    if (ops === undefined) ofKey.set(name, [op]);
    else ops.push(op);
  }
  const findings: Finding[] = [];
  let judged = 0;
  for (const [name, ops] of ofKey) {
    const verdict = judgeKeyOfRun(run, name, ops, flushes);
    findings.push(...(verdict ?? []));
    if (verdict !== undefined && history === run.history) judged++;
  }
  const keys = new Set(run.history.filter(isJudgedHere).map(({ kind, key }) => keyOf(kind, key))).size;
  run.coverage.count('linearizable', true, judged);
  run.coverage.count('linearizable', false, keys - judged);
  return findings;
}

/** The history as it stood when the first flush was asked for whose outcome is not known. */
export function beforeUnknownFlush(history: readonly OpRecord[]): readonly OpRecord[] {
  const end = history.find(({ kind, outcome }) => kind === 'flush' && isOpen(outcome))?.invokeOrder;
  if (end === undefined) return history;
  return history
    .filter(({ invokeOrder }) => invokeOrder < end)
    .map((op) => (op.returnOrder < end ? op : { ...op, outcome: 'unknown', told: undefined, isTorn: false }));
}

const isOpen = (outcome: OpRecord['outcome']): boolean => outcome === 'unknown' || outcome === 'pending';

function timed<A>({ invokeOrder, returnOrder, outcome }: OpRecord, action: A): Operation<A> {
  return { invoke: invokeOrder, return: outcome === 'ok' ? returnOrder : Number.POSITIVE_INFINITY, action };
}

/** Strings between flushes and deletes, where some look before they write: only the search can judge them. */
function judgeUpdates(
  run: RunRecord,
  name: string,
  ops: readonly OpRecord[],
  flushes: readonly OpRecord[],
): Verdict {
  if (ops.filter(({ kind, outcome }) => kind !== 'read' && isOpen(outcome)).length > unknownMax)
    return undefined;
  // Values that nobody read are all the same to the others: so the search need not try their orders.
  const read = new Set(ops.filter(({ kind }) => kind === 'read').map(({ seen }) => seen));
  const actions = [...ops, ...flushes].flatMap((op): Operation<UpdateAction>[] => {
    const { kind, outcome, reply, id } = op;
    if (outcome === 'fail' || outcome === 'none') return [];
    const isTold = outcome === 'ok';
    if (kind === 'incr') return [timed(op, { kind: 'increment', by: 1, result: isTold ? reply : undefined })];
    const value = read.has(id) ? id : 'unread';
    if (kind === 'write') return [timed(op, { kind: 'write', value })];
    if (kind !== 'setnx') return [asOperation(op) ?? []].flat();
    return [timed(op, { kind: 'set-if-missing', value, result: isTold ? reply === 1 : undefined })];
  });
  const mayGiveUp = ops.some(
    (op) => isDelete(op) || (op.kind === 'setnx' && op.key < (run.plan.twinned ?? 0)),
  );
  if (!mayGiveUp) return findingsOf(name, judgeKey(name, UPDATES, actions, undefined, placeText));
  const verdict = judgeKey(name, UPDATES, actions, limitsOfBursts, placeText);
  return verdict.verdict === 'unknown' ? undefined : findingsOf(name, verdict);
}

/** Conditional writes among deletes, or in the burst on twins, can have too many orders to try: the search stops early, and skips the key. */
const limitsOfBursts = { ...SEARCH_LIMITS_DEFAULT, configurationsMax: 50_000 };

function findingsOf(name: string, { verdict, text }: KeyVerdict<string>): Finding[] {
  if (verdict === 'violated') return [{ oracle: 'P6', text: `the ${name} is not linearizable: ${text}` }];
  return verdict === 'unknown' ? [{ oracle: 'P6', text: `the ${name} is ${text}` }] : [];
}

/**
 * The reason why increments by one of a counter that began at nothing are not linearizable, or undefined if they are.
 *
 * Each reply has its place in the order, and a place without a reply is for an increment whose outcome is unknown. Nobody may
 * have been answered before somebody with a lower place asked; and of those without an answer enough must have asked in time for
 * the places they fill.
 */
export function counterFault(ops: readonly OpRecord[]): string | undefined {
  const answered = ops.filter(({ outcome }) => outcome === 'ok').sort((a, b) => a.reply - b.reply);
  const open = ops.filter(({ outcome }) => outcome === 'unknown' || outcome === 'pending');
  const asked = open.map(({ invokeOrder }) => invokeOrder).sort((a, b) => a - b);
  // From the last place to the first: by when an increment of that place must have been asked for.
  let latest = Number.POSITIVE_INFINITY;
  const latestAt = answered.map(() => 0);
  for (let at = answered.length - 1; at >= 0; at--) {
    const op = answered[at]!;
    if (op.invokeOrder > latest)
      return `${opText(op)} was answered ${op.reply}, and a later sum was told before it began`;
    latest = Math.min(latest, op.returnOrder);
    latestAt[at] = latest;
  }
  let filled = 0;
  let sum = 0;
  for (const [at, op] of answered.entries()) {
    if (op.reply === sum) return `${opText(op)} was answered ${op.reply}, as was another`;
    filled += op.reply - sum - 1;
    sum = op.reply;
    if (filled > 0 && !((asked[filled - 1] ?? Number.POSITIVE_INFINITY) < latestAt[at]!))
      return `${opText(op)} was answered ${op.reply}, and too few increments had been asked for`;
  }
  return undefined;
}

/** A request that sets a register if nothing is there. */
export interface RegisterTry extends RegisterOp {
  /** Whether it did; undefined if nobody was told. */
  readonly isSet: boolean | undefined;
}

/**
 * The reason why a register that some set only if nothing is there is not linearizable, or undefined if it is.
 *
 * Nothing takes values away, so whoever found nothing was the first to write. That may as well have been as early as it could: when the
 * first writer and all who read nothing had asked. Everything else came later, and is a register again.
 */
export function triesFault(ops: readonly RegisterOp[], tries: readonly RegisterTry[]): string | undefined {
  const set = tries.filter(({ isSet }) => isSet === true);
  if (set.length > 1) return `values ${set[0]!.value} and ${set[1]!.value} were both set where nothing was`;
  const refused = tries.filter(({ isSet }) => isSet === false);
  const seen = ops.filter(({ value }) => value !== 0);
  const nothingUntil = Math.max(...ops.filter(({ value }) => value === 0).map(({ invoke }) => invoke));
  const firstIs = (first: RegisterOp): string | undefined => {
    const at = Math.max(first.invoke, nothingUntil);
    const early = [first, ...seen, ...refused].find((op) => op.return < at);
    if (early !== undefined) return `value ${early.value} was there before value ${first.value}, the first`;
    const later = seen
      .filter((op) => op !== first)
      .map((op) => ({ ...op, invoke: Math.max(op.invoke, at + 0.5) }));
    return registerFault([{ ...first, write: true, invoke: at, return: at + 0.25 }, ...later]);
  };
  if (set.length === 1) return firstIs(set[0]!);
  let fault = refused.length > 0 ? `value ${refused[0]!.value} was refused by nothing` : registerFault(ops);
  const mayBeFirst = [...seen.filter(({ write }) => write), ...tries.filter((one) => !refused.includes(one))];
  for (const first of mayBeFirst) fault = fault && firstIs(first);
  return fault;
}

/** Sets of what is not there look before they write. */
function judgeTries(name: string, ops: readonly OpRecord[]): Finding[] {
  const tries = ops
    .filter(({ kind, outcome }) => kind === 'setnx' && outcome !== 'fail' && outcome !== 'none')
    .map((op) => {
      const isKnown = op.outcome === 'ok';
      return {
        ...{ write: true, value: op.id, invoke: op.invokeOrder },
        return: isKnown ? op.returnOrder : Number.POSITIVE_INFINITY,
        isSet: isKnown ? op.reply === 1 : undefined,
      };
    });
  const fault = triesFault(
    ops.flatMap((op) => asRegisterOp(op) ?? []),
    tries,
  );
  return fault === undefined ? [] : [{ oracle: 'P6', text: `${name} is not linearizable: ${fault}` }];
}

/** With more requests of unknown outcome the search for an order takes too long, where some look before they write. */
const unknownMax = 8;

/** Collections of which it is known what was drawn from them, and whose requests of unknown outcome are few. */
function judgeCollection(name: string, ops: readonly OpRecord[], flushes: readonly OpRecord[]): Verdict {
  const open = ops.filter(({ outcome }) => outcome === 'unknown');
  const family = familyOf(ops[0]!.key);
  const isDrawnUnseen = family === 'set' && open.some(({ collection }) => collection!.deed === 'take');
  const isExpiring = ops.some(
    ({ collection, outcome }) => collection!.deed === 'expire' && outcome !== 'fail',
  );
  if (open.length > unknownMax || isDrawnUnseen || isExpiring) return undefined;
  const actions = ops.flatMap((op): Operation<CollectionAction>[] => {
    const { id, target, told, invokeOrder: invoke, outcome } = op;
    const { deed, name: own } = op.collection!;
    if (outcome === 'fail' || outcome === 'none') return [];
    const end = outcome === 'ok' ? op.returnOrder : Number.POSITIVE_INFINITY;
    return [{ invoke, return: end, action: { family, deed, name: own, id, target, told } }];
  });
  const clear = { family, deed: 'clear', name: '', target: 0, told: undefined } as const;
  for (const flush of flushes) actions.push(timed(flush, { ...clear, id: flush.id }));
  return findingsOf(name, judgeKey(name, COLLECTION, actions, undefined, placeText));
}

function judgeKeyOfRun(
  run: RunRecord,
  name: string,
  ops: readonly OpRecord[],
  flushes: readonly OpRecord[],
): Verdict {
  if (ops[0]!.kind === 'collection') return judgeCollection(name, ops, flushes);
  if (!isOnRegister(ops[0]!) && ops[0]!.kind !== 'incr') return judgeToken(name, ops, flushes);
  const looks = ops.some(({ kind }) => kind === 'incr' || kind === 'setnx');
  const isExpiring = ops.some(({ kind }) => kind === 'expire');
  if (looks && isExpiring) return undefined;
  if (looks && (flushes.length > 0 || ops.some(isDelete))) return judgeUpdates(run, name, ops, flushes);
  if (ops[0]!.kind === 'incr') {
    const fault = counterFault(ops);
    return fault === undefined ? [] : [{ oracle: 'P6', text: `${name} is not linearizable: ${fault}` }];
  }
  if (ops.some(({ kind }) => kind === 'setnx')) return judgeTries(name, ops);
  if (!isExpiring) return judgeRegister(run, ops, flushes);
  const rest = ops.filter((op) => !mayHaveFoundExpired(run, ops, op));
  return [...judgeExpiredReads(run, ops), ...judgeRegister(run, rest, flushes)];
}

const isDelete = ({ kind }: OpRecord): boolean => kind === 'delete' || kind === 'del';

/** Returns true for a read that found nothing while a value with a time to live may have been current and expired. */
function mayHaveFoundExpired(run: RunRecord, ops: readonly OpRecord[], read: OpRecord): boolean {
  if (read.kind !== 'read' || read.outcome !== 'ok' || read.seen !== 0) return false;
  const before = ops.filter(
    (op) => op.kind === 'write' && op.outcome === 'ok' && op.returnOrder < read.invokeOrder,
  );
  const overwrittenUpTo = Math.max(...before.map(({ invokeOrder }) => invokeOrder));
  const latestWall = hasWildClocks(run.plan)
    ? Number.POSITIVE_INFINITY
    : wallOf(read.returnedAt) + CLOCK_DOUBT_MS;
  return ops.some(
    (op) =>
      op.kind === 'expire' &&
      mayHaveApplied(op) &&
      op.invokeOrder < read.returnOrder &&
      op.expireAt <= latestWall &&
      (op.outcome !== 'ok' || op.returnOrder > overwrittenUpTo),
  );
}

/** No value is read long after its time. The time to live starts when the command runs, at the latest when it is answered. */
function judgeExpiredReads(run: RunRecord, ops: readonly OpRecord[]): Finding[] {
  if (hasWildClocks(run.plan)) return [];
  return ops.flatMap((read) => {
    const write = read.kind === 'read' && read.outcome === 'ok' ? run.history[read.seen - 1] : undefined;
    if (write?.kind !== 'expire' || write.outcome !== 'ok') return [];
    const latest = write.expireAt + (write.returnedAt - write.invokedAt) / 1000 + CLOCK_DOUBT_MS;
    if (wallOf(read.invokedAt) < latest) return [];
    return { oracle: 'P4', text: `${opText(read)} found the value of ${opText(write)}, which had expired` };
  });
}

/** A token is a register that holds its place, and RENAME is a compare-and-set. */
function judgeToken(name: string, ops: readonly OpRecord[], flushes: readonly OpRecord[]): Verdict {
  const actions = [...ops, ...flushes].filter(mayHaveApplied).flatMap((op): Operation<UpdateAction>[] => {
    const isTold = op.outcome === 'ok';
    if (op.kind === 'flush') return [timed(op, { kind: 'delete' })];
    if (op.kind === 'place') return [timed(op, { kind: 'write', value: 1 })];
    if (op.kind === 'locate') return isTold ? [timed(op, { kind: 'read', value: op.seen || null })] : [];
    const result = isTold ? op.reply === 1 : undefined;
    return [timed(op, { kind: 'compare-and-set', expected: 3 - op.target, value: op.target, result })];
  });
  return findingsOf(name, judgeKey(name, UPDATES, actions, undefined, placeText));
}

function judgeRegister(run: RunRecord, ops: readonly OpRecord[], flushes: readonly OpRecord[]): Finding[] {
  const { key } = ops[0]!;
  const actions = [...ops, ...flushes].flatMap((op) => asOperation(op) ?? []);
  const { verdict, text } = judgeKey(key, REGISTER, actions, undefined, placeText);
  const finding = (words: string): Finding => ({ oracle: 'P6', text: words });
  if (verdict === 'unknown') return [finding(`key${key} is ${text}`)];
  // Deletes all write the same, nothing: the zones cannot tell them apart.
  if (flushes.length > 0 || ops.some(isDelete)) {
    return verdict === 'violated' ? [finding(`key${key} is not linearizable: ${text}`)] : [];
  }
  const fault = registerFault(ops.flatMap((op) => asRegisterOp(op) ?? []));
  if ((fault !== undefined) !== (verdict === 'violated')) {
    const zones = fault ?? 'linearizable';
    return [
      finding(`the judges of key${key} disagree: zones say ${zones}; the search says ${verdict}\n${text}`),
    ];
  }
  return fault === undefined ? [] : [finding(`${faultText(run, key, fault)}\n${text}`)];
}

/** The same for the search, which knows deletes. */
function asOperation(op: OpRecord): Operation<RegisterAction> | undefined {
  if (isDelete(op) || op.kind === 'flush')
    return op.outcome === 'fail' || op.outcome === 'none' ? undefined : timed(op, { kind: 'delete' });
  const registerOp = asRegisterOp(op);
  if (registerOp === undefined) return undefined;
  const { write, value, invoke, return: end } = registerOp;
  const held = value === 0 ? null : value;
  return { invoke, return: end, action: { kind: write ? 'write' : 'read', value: held } };
}

/** Times are places among all invocations and returns. */
function placeText(place: number): string {
  return `place ${place}`;
}

/** The fault, and the requests on the values it names. */
function faultText(run: RunRecord, key: number, fault: string): string {
  const values = [...fault.matchAll(/\d+/g)].map((match) => Number(match[0]));
  const lines = run.history
    .filter((op) => op.key === key && op.kind !== 'incr')
    .filter(
      (op) =>
        values.includes(op.kind === 'read' ? op.seen : op.id) && (op.kind !== 'read' || op.outcome === 'ok'),
    )
    .slice(0, 20)
    .map((op) => {
      const end = op.outcome === 'ok' ? `${(op.returnedAt / 1000).toFixed(3)} ms` : op.outcome;
      return `    ${opText(op)} to ${end}${op.kind === 'read' ? `: value ${op.seen}` : `: writes value ${op.id}`}`;
    });
  return `key${key} is not linearizable: ${fault}\n${lines.join('\n')}`;
}
