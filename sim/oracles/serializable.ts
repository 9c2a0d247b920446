/**
 * P14: the requests of `../transfers.ts` are strictly serializable, and each takes effect exactly once in all its accounts
 * or in none, so that the total of the accounts stays zero.
 *
 * The final ledgers give the order of each account's writes, and each reply names a version. The history is valid if
 * the graph of write-write, write-read, read-write and real-time dependencies has no cycle (Adya 1999; Kingsbury and
 * Alvaro 2020).
 *
 * Under an available policy with a majority as W, that holds unless an update ran without a majority. Single-key reads are
 * exempt if R+W≤N, or once any request has. Runs with a flush are skipped, because it empties the ledgers.
 */

import { hasDataLoss } from '../faults.ts';
import { hasLoggedReads, hasLoggedWrites, isLinearizablePlan, type Plan } from '../plan.ts';
import { startMsOf } from '../plan-types.ts';
import type { TransferRecord } from '../transfers.ts';
import { isFaultFree } from './fault-free.ts';
import type { Finding, RunRecord } from './oracle.ts';

type Ledgers = readonly (readonly string[])[];

export function checkSerializable(run: RunRecord): Finding[] {
  const { plan, transfers, coverage } = run;
  if (transfers.length === 0) return [];
  const texts = transfers.flatMap((record) => availabilityViolation(plan, record) ?? []);
  const final = transfers.at(-1)!;
  if (hasExactTransactions(plan) && final.outcome === 'ok') {
    const isChecked =
      !run.history.some(({ kind }) => kind === 'flush') &&
      (isLinearizablePlan(plan) || run.fallbacks.length === 0);
    coverage.count('serializable', isChecked, final.accesses.length);
    const ledgers = final.accesses.map(({ entries }) => entries!);
    const ordered = transfers.filter((record) => isOrdered(run, record));
    if (isChecked) texts.push(...safetyViolations(ordered, ledgers));
  }
  return texts.map((text) => ({ oracle: 'P14', text }));
}

export function hasExactTransactions(plan: Plan): boolean {
  const isAlone = plan.nodes === 1 && plan.churn === undefined && !hasDataLoss(plan);
  return hasLoggedWrites(plan) || isAlone;
}

/** Returns false for the requests that an available policy orders by the clock, or reads at the nearest replica. */
function isOrdered(
  { plan, firstFallback }: RunRecord,
  { kind, isFinal, answeredAt }: TransferRecord,
): boolean {
  if (isLinearizablePlan(plan) || isFinal) return true;
  if (hasLoggedReads(plan) && answeredAt < (firstFallback?.after ?? Infinity)) return true;
  return kind === 'audit' ? plan.r > 1 : kind !== 'lookup' && kind !== 'pair';
}

function describe({ kind, number, node, sentAt }: TransferRecord): string {
  return `${kind} ${number} (at node ${node}, ${(sentAt / 1000).toFixed(3)} ms)`;
}

function availabilityViolation(plan: Plan, record: TransferRecord): string | undefined {
  const { outcome, error, kind, isFinal, node, answeredAt } = record;
  if (outcome === 'pending') return `${describe(record)} was never answered`;
  if (error === undefined) return undefined;
  const isRead = kind === 'audit' || kind === 'lookup';
  const isSurvivor =
    !plan.churn?.changes.some((change) => change.node === node) &&
    !plan.faults.some((fault) => fault.node === node && startMsOf(plan) + fault.atMs <= answeredAt / 1000);
  const mustSucceed =
    isFinal || (isSurvivor && (plan.failover === 'single' || (isFaultFree(plan) && !hasFlush(plan))));
  return mustSucceed || (isRead && error.code === 'UNKNOWN')
    ? `${describe(record)} failed: ${error.code} ${error.text}`
    : undefined;
}

function hasFlush({ ops }: Plan): boolean {
  return ops.some(({ kind }) => kind === 'flush');
}

export function safetyViolations(history: readonly TransferRecord[], ledgers: Ledgers): string[] {
  const texts = history.flatMap((record) => effectViolation(record, ledgers) ?? []);
  const total = ledgers.flat().reduce((sum, entry) => sum + (Number(entry) || 0), 0);
  if (total !== 0) texts.push(`the total of the accounts is ${total}`);
  const cycle = texts.length === 0 ? cycleIn(dependencies(history, ledgers)) : undefined;
  return cycle === undefined
    ? texts
    : [`each of these must precede the next: ${cycle.map(describe).join(', ')}`];
}

/** Compares the replies of one request with the final ledgers. */
function effectViolation(record: TransferRecord, ledgers: Ledgers): string | undefined {
  const { accesses, outcome, isTorn } = record;
  const name = describe(record);
  if (isTorn) return `${name} found half of an MSET`;
  const writes = accesses.filter(({ entry }) => entry !== undefined);
  const counts = writes.map(
    ({ account, entry }) => ledgers[account]!.filter((each) => each === entry).length,
  );
  const allowed = outcome === 'ok' ? [1] : outcome === 'fail' || outcome === 'aborted' ? [0] : [0, 1];
  if (!allowed.some((expected) => counts.every((count) => count === expected)))
    return `${name} ended as ${outcome}, and took effect ${counts.join(' and ')} times`;
  for (const { account, entry, length, entries } of accesses) {
    const ledger = ledgers[account]!;
    if (entry !== undefined && length !== undefined && ledger[length - 1] !== entry)
      return `${name} returned position ${length} in account ${account}, but is at ${ledger.indexOf(entry) + 1}`;
    if (entries?.some((each, at) => each !== ledger[at]))
      return `${name} read ${entries.join('')} from account ${account}, which ended as ${ledger.join('')}`;
  }
  return undefined;
}

type Graph = ReadonlyMap<TransferRecord, ReadonlySet<TransferRecord>>;

/** Maps each request that took effect to those that must follow it. */
function dependencies(history: readonly TransferRecord[], ledgers: Ledgers): Graph {
  const byNumber = new Map(history.map((record) => [record.number, record]));
  const writers = ledgers.map((ledger) => ledger.map((entry) => byNumber.get(Number(entry.slice(1)))!));
  const effective = [...new Set([...writers.flat(), ...history.filter(({ outcome }) => outcome === 'ok')])];
  const graph = new Map(effective.map((record) => [record, new Set<TransferRecord>()]));
  const precedes = (earlier: TransferRecord | undefined, later: TransferRecord | undefined): void => {
    if (earlier !== undefined && later !== undefined) graph.get(earlier)!.add(later);
  };
  for (const order of writers) for (const [at, writer] of order.entries()) precedes(order[at - 1], writer);
  for (const record of effective) {
    for (const { account, entries } of record.accesses) {
      if (entries === undefined) continue;
      precedes(writers[account]![entries.length - 1], record);
      precedes(record, writers[account]![entries.length]);
    }
    if (record.outcome !== 'ok') continue;
    for (const later of effective) if (record.answeredAt < later.sentAt) precedes(record, later);
  }
  return graph;
}

/** Returns a cycle whose first request is repeated at its end, if there is one. */
function cycleIn(graph: Graph): TransferRecord[] | undefined {
  const finished: Set<TransferRecord> = new Set();
  const path: TransferRecord[] = [];
  const visit = (record: TransferRecord): TransferRecord[] | undefined => {
    if (finished.has(record)) return undefined;
    const successors = graph.get(record)!;
    path.push(record);
    const closing = path.findLastIndex((earlier) => successors.has(earlier));
    if (closing >= 0) return [...path.slice(closing), path[closing]!];
    for (const next of successors) {
      const cycle = visit(next);
      if (cycle !== undefined) return cycle;
    }
    finished.add(path.pop()!);
    return undefined;
  };
  for (const record of graph.keys()) {
    const cycle = visit(record);
    if (cycle !== undefined) return cycle;
  }
  return undefined;
}
