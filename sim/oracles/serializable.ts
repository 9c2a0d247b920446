/**
 * P14: the requests of `sim/workloads/transfers.ts` are strictly serializable, and each takes effect exactly once in
 * all its accounts or in none, so that the total of the accounts stays zero.
 *
 * The final ledgers give the order of each account's writes, and each reply names a version. The history is valid if
 * the graph of write-write, write-read, read-write and real-time dependencies has no cycle (Adya 1999; Kingsbury and
 * Alvaro 2020).
 *
 * Under an available policy with a majority as W, that holds for the accounts of which no write fell back or was split, and
 * for the reads that did not (`fallbacks.ts`). Single-key reads are exempt if R+W≤N. With a sloppy R=1 and W=N, a read
 * outside a transaction must see the writes that were acknowledged before it began, and may miss the others.
 *
 * A flush empties the ledgers. Under default settings, `sim/oracles/linearizability/serial-order.ts` then searches for
 * the order. Other runs with a flush are skipped.
 */

import { hasDataLoss } from '../faults/faults.ts';
import {
  hasDefaultSettings,
  hasLoggedReads,
  hasLoggedWrites,
  isLinearizablePlan,
  type Plan,
} from '../plans/plan.ts';
import { type Access, accountKeyOf, PAIR_KEYS, type TransferRecord } from '../workloads/transfers.ts';
import type { Micros } from '../world/schedule.ts';
import { exactPeriods, hasReadFallenBack } from './fallbacks.ts';
import { isFaultFree } from './fault-free.ts';
import type { Step } from './linearizability/redis-model.ts';
import { type Request, serialOrderViolation } from './linearizability/serial-order.ts';
import { flushRequestsOf } from './one-redis.ts';
import type { Finding, RunRecord } from './oracle.ts';
import { findingOfSearch } from './oracle.ts';
import { couldWork } from './service.ts';

/** The final entries of each account; undefined for one that is not checked. */
type Ledgers = readonly (readonly string[] | undefined)[];

export function checkSerializable(run: RunRecord): Finding[] {
  const { plan, transfers, coverage } = run;
  if (transfers.length === 0) return [];
  const texts = transfers.flatMap((record) => availabilityViolation(run, record) ?? []);
  const final = transfers.at(-1)!;
  if (hasExactTransactions(plan) && final.outcome === 'ok') {
    const isFlushed = run.history.some(({ kind }) => kind === 'flush');
    const exactUntil = final.accesses.map(({ account }) => exactUntilOf(run, [accountKeyOf(account)]));
    const isSearched = isFlushed && hasDefaultSettings(plan);
    for (const until of exactUntil)
      coverage.count('serializable', (isSearched || !isFlushed) && until === Infinity);
    if (isSearched) texts.push(...violationsAmongFlushes(run));
    const isExact = ({ account }: Access): boolean => exactUntil[account] === Infinity;
    const ledgers = final.accesses.map((access) => (isExact(access) ? access.entries : undefined));
    const ordered = transfers.filter((record) => isOrdered(run, record));
    const exact = ordered.map((record) => ({ ...record, accesses: record.accesses.filter(isExact) }));
    if (!isFlushed)
      texts.push(...safetyViolations(plan, exact, ledgers), ...earlyViolations(ordered, exactUntil));
  }
  return texts.map((text) => findingOfSearch('P14', text));
}

function violationsAmongFlushes({ plan, transfers, history }: RunRecord): string[] {
  const requests = transfers
    .filter(({ outcome, accesses }) => outcome !== 'fail' && outcome !== 'aborted' && accesses.length > 0)
    .map((record): Request => {
      const isOk = record.outcome === 'ok';
      const steps = record.accesses.flatMap(({ account, entry, length, entries }): Step[] => {
        const key = accountKeyOf(account);
        if (entry !== undefined) return [{ database: 0, words: ['RPUSH', key, `${entry};`], reply: length }];
        return entries === undefined
          ? []
          : [{ database: 0, words: ['LRANGE', key], reply: entries.map((each) => `${each};`) }];
      });
      const times = { invoke: record.sentAt, return: isOk ? record.answeredAt : Infinity };
      return { sender: describeTransfer(record), ...times, previous: undefined, steps };
    });
  const torn = transfers
    .filter(({ isTorn }) => isTorn)
    .map((record) => `${describeTransfer(record)} found half of an MSET`);
  return [...torn, ...[serialOrderViolation([...requests, ...flushRequestsOf(plan, history)]) ?? []].flat()];
}

/** Returns when a write of one of the keys first fell back or was split; infinity if none did. */
function exactUntilOf(run: RunRecord, keys: readonly string[]): Micros {
  return isLinearizablePlan(run.plan) ? Infinity : exactPeriods(run, keys)[0]!.until;
}

/** Checks the accounts whose final ledgers may have lost entries: until the fallback, each write had a position of its own. */
function earlyViolations(history: readonly TransferRecord[], exactUntil: readonly Micros[]): string[] {
  return exactUntil.flatMap((until, account) => {
    const writes = history.flatMap((record) => {
      const access = record.accesses.find((one) => one.account === account && one.entry !== undefined);
      return access?.length !== undefined && record.answeredAt < until
        ? [{ record, position: access.length }]
        : [];
    });
    writes.sort((a, b) => a.position - b.position);
    const at = writes.findIndex(({ record, position }, index) => {
      const next = writes[index + 1];
      return next !== undefined && (next.position === position || next.record.answeredAt < record.sentAt);
    });
    if (until === Infinity || at < 0) return [];
    const [one, next] = writes
      .slice(at)
      .map(({ record, position }) => `${describeTransfer(record)} returned position ${position}`);
    return [`in account ${account}, ${one}, and ${next}`];
  });
}

export function hasExactTransactions(plan: Plan): boolean {
  const isAlone = plan.nodes === 1 && plan.churn === undefined && !hasDataLoss(plan);
  return hasLoggedWrites(plan) || isAlone;
}

/** Returns false for the requests that an available policy orders by the clock, or reads at the nearest replica. */
function isOrdered(run: RunRecord, record: TransferRecord): boolean {
  const { plan } = run;
  const { kind, isFinal, node, accesses, sentAt, answeredAt } = record;
  if (isLinearizablePlan(plan) || isFinal || kind === 'transfer' || kind === 'append') return true;
  const keys = kind === 'pair' ? PAIR_KEYS : accesses.map(({ account }) => accountKeyOf(account));
  if (hasReadFallenBack(run, node, keys, { from: sentAt, until: answeredAt })) return false;
  if (kind === 'pair' && answeredAt >= exactUntilOf(run, keys)) return false;
  if (readsNearestRows(plan, record)) {
    // The pair has two slots. After a fallback, even an acknowledged write may have failed to reach all replicas.
    if (kind === 'pair' || run.fallbacks.some(({ at }) => at <= answeredAt)) return false;
  }
  return hasLoggedReads(plan) || (kind === 'audit' && plan.r > 1);
}

/**
 * Returns true if the request takes each key's row from the nearest replica, without asking a leader. P6 does not cover
 * such a read, and it is a snapshot of each slot only. Replicas apply a write at different times, so until the write is
 * acknowledged, the read may miss it although another request has seen it.
 */
function readsNearestRows({ n, r, strict }: Plan, { kind, isMulti }: TransferRecord): boolean {
  return n > 1 && r === 1 && !strict && !isMulti && kind !== 'transfer' && kind !== 'append';
}

export function describeTransfer({ kind, number, node, sentAt }: TransferRecord): string {
  return `${kind} ${number} (at node ${node}, ${(sentAt / 1000).toFixed(3)} ms)`;
}

function availabilityViolation(run: RunRecord, record: TransferRecord): string | undefined {
  const { plan } = run;
  const { outcome, error, kind, isFinal, node, sentAt, answeredAt } = record;
  if (outcome === 'pending') return `${describeTransfer(record)} was never answered`;
  if (error === undefined) return undefined;
  const isRead = kind === 'audit' || kind === 'lookup';
  const isCalm = plan.failover === 'single' || (isFaultFree(plan) && !hasFlush(plan));
  const mustSucceed = isFinal || (isCalm && couldWork(run, node, sentAt, answeredAt));
  return mustSucceed || (isRead && error.code === 'UNKNOWN')
    ? `${describeTransfer(record)} failed: ${error.code} ${error.text}`
    : undefined;
}

function hasFlush({ ops }: Plan): boolean {
  return ops.some(({ kind }) => kind === 'flush');
}

function safetyViolations(plan: Plan, history: readonly TransferRecord[], ledgers: Ledgers): string[] {
  const texts = history.flatMap((record) => effectViolation(record, ledgers) ?? []);
  const total = ledgers.flat().reduce((sum, entry) => sum + (Number(entry) || 0), 0);
  if (total !== 0 && !ledgers.includes(undefined)) texts.push(`the total of the accounts is ${total}`);
  const cycle = texts.length === 0 ? cycleIn(dependencies(plan, history, ledgers)) : undefined;
  return cycle === undefined
    ? texts
    : [`each of these must precede the next: ${cycle.map(describeTransfer).join(', ')}`];
}

/** Compares the replies of one request with the final ledgers. */
function effectViolation(record: TransferRecord, ledgers: Ledgers): string | undefined {
  const { accesses, outcome, isTorn } = record;
  const name = describeTransfer(record);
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
function dependencies(plan: Plan, history: readonly TransferRecord[], ledgers: Ledgers): Graph {
  const byNumber = new Map(history.map((record) => [record.number, record]));
  const writers = ledgers.map((ledger = []) => ledger.map((entry) => byNumber.get(Number(entry.slice(1)))!));
  const effective = [...new Set([...writers.flat(), ...history.filter(({ outcome }) => outcome === 'ok')])];
  const graph = new Map(effective.map((record) => [record, new Set<TransferRecord>()]));
  const precedes = (earlier: TransferRecord | undefined, later: TransferRecord | undefined): void => {
    if (earlier !== undefined && later !== undefined) graph.get(earlier)!.add(later);
  };
  for (const order of writers) for (const [at, writer] of order.entries()) precedes(order[at - 1], writer);
  for (const record of effective) {
    const mayMiss = ({ outcome, answeredAt }: TransferRecord): boolean =>
      readsNearestRows(plan, record) && (outcome !== 'ok' || answeredAt >= record.sentAt);
    for (const { account, entries } of record.accesses) {
      if (entries === undefined) continue;
      precedes(writers[account]![entries.length - 1], record);
      const missed = writers[account]!.slice(entries.length).find((writer) => !mayMiss(writer));
      precedes(record, missed);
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
