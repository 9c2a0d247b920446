/**
 * Checks a history of registers against `docs/concepts/guarantees.md`, and names the requests that violate a guarantee.
 *
 * | Guarantee | Check |
 * |---|---|
 * | P1 no acknowledged write is lost | no final read returns a value that an acknowledged write has superseded |
 * | P2 a failed write is not applied | no read returns the value of a write whose outcome was `fail` |
 * | P4 deleted keys do not return | a key that was deleted or has expired, and was not written again, is absent at the end |
 * | P6 strict keys are linearizable | the linearizability search, and separately that reads are monotonic |
 */

import { checkKey } from '../../sim/oracles/linearizability/checker.ts';
import { REGISTER, type RegisterAction } from '../../sim/oracles/linearizability/model.ts';
import type { Operation } from '../../sim/oracles/linearizability/search.ts';
import { byKey, endOf, mayApply, type Op } from './history.ts';

/**
 * Writes closer than this may be ordered either way where timestamps decide (policies `PA/…`). All nodes share one clock
 * here, but it counts whole milliseconds.
 */
const looseOrderMs = 5;
/** A key must be absent only for reads that begin this long after its expiry. */
const expiryMarginMs = 1000;
/** The number of examples that are reported for a violation. */
export const examplesMax = 5;

export interface Violation {
  readonly guarantee: string;
  readonly count: number;
  readonly examples: readonly string[];
}

export interface HistoryResult {
  /** The number of keys that have lost an acknowledged write. */
  readonly lost: number;
  readonly failedSeen: number;
  readonly deletedReturned: number;
  readonly expiredReturned: number;
  readonly readsBackwards: number;
  readonly strictViolated: number;
  /** Strict keys whose search reached its limit. They count as violations. */
  readonly strictUnknown: number;
  readonly strictKeys: number;
  readonly strictOperations: number;
  /** Final reads that failed, and so left their keys unchecked. */
  readonly unread: number;
  /** Reads that missed an acknowledged write. They are allowed under `PA/…`, and only counted. */
  readonly staleReads: number;
  readonly violations: readonly Violation[];
}

/**
 * @param history the requests of the workload
 * @param final the reads of every key through every node of the quiescent cluster
 */
export function checkHistory(history: readonly Op[], final: readonly Op[]): HistoryResult {
  const writer = new Map<string, Op>();
  for (const op of history) if (op.kind === 'write') writer.set(op.value, op);
  const ofKey = byKey(history);
  const finalOfKey = byKey(final);
  const lost: string[] = [];
  const deleted: string[] = [];
  const expired: string[] = [];
  for (const [key, reads] of finalOfKey) {
    checkFinalReads(ofKey.get(key) ?? [], reads, writer, { lost, deleted, expired });
  }
  for (const op of history) {
    if (op.kind !== 'read' || op.outcome !== 'ok' || op.seen === null) continue;
    const write = writer.get(op.seen);
    if (write !== undefined && op.at > write.expireAt + expiryMarginMs) expired.push(opText(op));
  }
  const failedSeen = [...history, ...final]
    .filter((op) => op.kind === 'read' && op.seen !== null && writer.get(op.seen)?.outcome === 'fail')
    .map((op) => `${opText(op)}: of ${opText(writer.get(op.seen!)!)}`);
  const strict = checkStrictKeys(history, final, writer);
  const unread = final.filter((op) => op.outcome !== 'ok');
  const violations: Violation[] = [];
  const add = (guarantee: string, findings: readonly string[]): void => {
    if (findings.length === 0) return;
    violations.push({ guarantee, count: findings.length, examples: findings.slice(0, examplesMax) });
  };
  add('an acknowledged write was lost', lost);
  add('a write that failed was seen', failedSeen);
  add('a deleted key returned', deleted);
  add('an expired key returned', expired);
  add('a strict read went backwards', strict.backwards);
  add('a strict key is not linearizable', strict.violated);
  add('the linearizability of a strict key is undecided', strict.unknown);
  add('a key could not be read at the end', unread.map(opText));
  return {
    lost: lost.length,
    failedSeen: failedSeen.length,
    deletedReturned: deleted.length,
    expiredReturned: expired.length,
    readsBackwards: strict.backwards.length,
    strictViolated: strict.violated.length,
    strictUnknown: strict.unknown.length,
    strictKeys: strict.keys,
    strictOperations: strict.operations,
    unread: unread.length,
    staleReads: countStale(ofKey, writer),
    violations,
  };
}

interface FinalFindings {
  readonly lost: string[];
  readonly deleted: string[];
  readonly expired: string[];
}

/** Checks the final reads of one key, and adds at most one finding. */
function checkFinalReads(
  ops: readonly Op[],
  reads: readonly Op[],
  writer: ReadonlyMap<string, Op>,
  findings: FinalFindings,
): void {
  const applied = ops.filter(mayApply);
  const acknowledged = applied.filter((op) => op.outcome === 'ok');
  for (const read of reads) {
    if (read.outcome !== 'ok') continue;
    const write = read.seen === null ? undefined : writer.get(read.seen);
    if (write !== undefined && read.at > write.expireAt + expiryMarginMs) {
      findings.expired.push(`${opText(read)}: of ${opText(write)}`);
      return;
    }
    const newer = acknowledged.filter((op) => follows(op, read.seen, applied, writer));
    if (newer.length === 0) continue;
    const last = newer.reduce((a, b) => (a.at > b.at ? a : b));
    // The value may have expired.
    if (last.kind === 'write' && read.seen === null && read.at > last.expireAt - expiryMarginMs) continue;
    const text = `${opText(read)}, after ${opText(last)}`;
    if (last.kind === 'delete') findings.deleted.push(text);
    else findings.lost.push(text);
    return;
  }
}

/** Returns true if an acknowledged write certainly came after every operation that could explain `seen`. */
function follows(
  op: Op,
  seen: string | null,
  applied: readonly Op[],
  writer: ReadonlyMap<string, Op>,
): boolean {
  if (seen !== null) {
    const write = writer.get(seen);
    return write === undefined || op.at > endOf(write) + looseOrderMs;
  }
  if (op.kind === 'delete') return false;
  // An absent key is explained by any delete that may have followed the write.
  return applied.every((other) => other.kind !== 'delete' || op.at > endOf(other) + looseOrderMs);
}

interface StrictFindings {
  readonly backwards: string[];
  readonly violated: string[];
  readonly unknown: string[];
  keys: number;
  operations: number;
}

function checkStrictKeys(
  history: readonly Op[],
  final: readonly Op[],
  writer: ReadonlyMap<string, Op>,
): StrictFindings {
  const findings: StrictFindings = { backwards: [], violated: [], unknown: [], keys: 0, operations: 0 };
  const isStrict = (op: Op): boolean => op.group === 'strict';
  for (const [key, ops] of byKey([...history.filter(isStrict), ...final.filter(isStrict)])) {
    const operations = ops.flatMap((op) => toOperation(op) ?? []);
    findings.keys++;
    findings.operations += operations.length;
    const { verdict, text } = checkKey(key, REGISTER, operations, undefined, timeText);
    if (verdict === 'violated') findings.violated.push(`${key}: ${text}`);
    if (verdict === 'unknown') findings.unknown.push(`${key}: ${text}`);
    findings.backwards.push(...backwardReads(ops, writer));
  }
  return findings;
}

function toOperation(op: Op): Operation<RegisterAction> | undefined {
  if (op.kind === 'read') {
    if (op.outcome !== 'ok') return undefined;
    return { invoke: op.at, return: op.end, action: { kind: 'read', value: shortValue(op.seen) } };
  }
  if (!mayApply(op)) return undefined;
  const action: RegisterAction =
    op.kind === 'delete' ? { kind: 'delete' } : { kind: 'write', value: shortValue(op.value) };
  return { invoke: op.at, return: endOf(op), action };
}

/** Returns the reads whose value is certainly older than one that was already read or acknowledged. */
function backwardReads(ops: readonly Op[], writer: ReadonlyMap<string, Op>): string[] {
  const events = ops
    .filter((op) => op.outcome === 'ok' && (op.kind === 'write' || (op.kind === 'read' && op.seen !== null)))
    .map((op) => ({ op, write: op.kind === 'write' ? op : writer.get(op.seen!) }));
  const byEnd = [...events].sort((a, b) => a.op.end - b.op.end);
  const byCall = [...events].sort((a, b) => a.op.at - b.op.at);
  const found: string[] = [];
  let next = 0;
  let newest: Op | undefined;
  for (const { op, write } of byCall) {
    while (next < byEnd.length && byEnd[next]!.op.end < op.at) {
      const known = byEnd[next++]!.write;
      if (known !== undefined && (newest === undefined || known.at > newest.at)) newest = known;
    }
    if (op.kind !== 'read' || newest === undefined || write === undefined) continue;
    if (endOf(write) < newest.at) found.push(`${opText(op)}, when ${shortValue(newest.value)} was known`);
  }
  return found;
}

/** Counts the reads of `PA/…` keys that missed a write which was acknowledged before they began. */
function countStale(ofKey: ReadonlyMap<string, readonly Op[]>, writer: ReadonlyMap<string, Op>): number {
  let stale = 0;
  for (const ops of ofKey.values()) {
    if (ops[0]!.group !== 'once' && ops[0]!.group !== 'loose') continue;
    const applied = ops.filter(mayApply);
    const acknowledged = applied
      .filter((op) => op.kind === 'write' && op.outcome === 'ok')
      .sort((a, b) => a.end - b.end);
    const reads = ops.filter((op) => op.kind === 'read' && op.outcome === 'ok').sort((a, b) => a.at - b.at);
    let next = 0;
    let newest: Op | undefined;
    for (const read of reads) {
      while (next < acknowledged.length && acknowledged[next]!.end < read.at) {
        const write = acknowledged[next++]!;
        if (newest === undefined || write.at > newest.at) newest = write;
      }
      if (newest !== undefined && follows(newest, read.seen, applied, writer)) stale++;
    }
  }
  return stale;
}

function shortValue(value: string | null): string | null {
  return value === null ? null : value.slice(0, value.indexOf('.'));
}

export function timeText(ms: number): string {
  return `${(ms / 1000).toFixed(4)} s`;
}

/** Formats a request. */
function opText(op: Op): string {
  const what = op.kind === 'write' ? `write ${shortValue(op.value)}` : op.kind;
  const saw = op.kind === 'read' && op.outcome === 'ok' ? ` saw ${shortValue(op.seen) ?? 'nothing'}` : '';
  const outcome = op.outcome === 'ok' ? '' : ` ${op.outcome} ${op.code}`;
  return `${what} of ${op.key}${saw}${outcome} by ${op.client} (${timeText(op.at)} to ${timeText(op.end)})`;
}
