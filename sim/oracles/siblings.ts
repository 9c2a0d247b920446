/**
 * P5: under policy `siblings`, all concurrent writes are kept, and only concurrent ones.
 *
 * The oracle builds a causal graph from the clients' history alone. A write's parents are the values that its
 * client read together with the context it wrote with. A write without descendants must be present at the
 * end, and an ancestor of an acknowledged write must not. The oracle does not use dots or version vectors. It
 * consults the disk monitor only where timestamps decide: flushes and `last-write-wins` (plain) writes.
 *
 * - No acknowledged value is lost unless a possibly applied write descends from it. This is checked on all
 *   disks when the fault phase ends, on the replicas after recovery, and in reads after healing. Strict reads
 *   with R+W>N are also checked during faults.
 * - No value is returned if an acknowledged write descends from it (false concurrency).
 * - A value deleted by a flush, expiry or a later plain write does not return.
 * - Reads return the same after all processes are killed.
 */

import { versionsOf } from '../../src/causality/version-set.ts';
import type { Row } from '../../src/rows/row.ts';
import { compareTimestamps, type Timestamp } from '../../src/rows/row.ts';
import { liveVersions, versionsOfRow } from '../../src/rows/siblings.ts';
import { Visibility } from '../../src/rows/visibility.ts';
import { mustConverge } from '../faults/faults.ts';
import { idOf, type OpRecord } from '../monitors/history.ts';
import { dependsOnWrongClocks } from '../plans/clock-plan.ts';
import { keyOf } from '../plans/keys.ts';
import { hasQuorumOverlap } from '../plans/plan.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';

/** Upper bound on clock differences, in milliseconds. */
const clockUncertaintyMs = 1500;

export function checkSiblings(run: RunRecord): Finding[] {
  if (run.plan.siblings === undefined) return [];
  run.coverage.count('siblings', !dependsOnWrongClocks(run.plan), run.plan.keys);
  if (dependsOnWrongClocks(run.plan)) return [];
  const graph = new CausalGraph(run);
  return [
    ...checkDisks(run, graph),
    ...checkReads(run, graph),
    ...checkStrictReads(run, graph),
    ...checkRestart(run, graph),
  ];
}

/** Returns true if a request may have changed its key. */
function mayHaveWritten(op: OpRecord): boolean {
  if (op.outcome === 'fail' || op.outcome === 'none') return false;
  if (op.kind === 'setnx') return op.outcome !== 'ok' || op.reply === 1;
  return op.kind === 'write' || op.kind === 'delete' || op.kind === 'expire';
}

/** The causal graph of a run's writes. */
class CausalGraph {
  readonly #run: RunRecord;
  readonly #ancestors: Map<number, ReadonlySet<number>> = new Map();
  readonly #descendants: Map<number, OpRecord[]> = new Map();
  readonly #byKey: Map<number, OpRecord[]> = new Map();
  readonly #flushes: readonly OpRecord[];

  constructor(run: RunRecord) {
    this.#run = run;
    this.#flushes = run.history.filter(
      (op) => op.kind === 'flush' && op.outcome !== 'fail' && op.outcome !== 'none',
    );
    for (const op of run.history) {
      if (!mayHaveWritten(op)) continue;
      const list = this.#byKey.get(op.key);
      if (list === undefined) this.#byKey.set(op.key, [op]);
      else list.push(op);
      for (const id of this.ancestors(op)) {
        const known = this.#descendants.get(id);
        if (known === undefined) this.#descendants.set(id, [op]);
        else known.push(op);
      }
    }
  }

  writes(key: number): readonly OpRecord[] {
    return this.#byKey.get(key) ?? [];
  }

  ancestors(op: OpRecord): ReadonlySet<number> {
    const known = this.#ancestors.get(op.id);
    if (known !== undefined) return known;
    const all = new Set<number>();
    for (const id of op.basis) {
      const parent = this.#run.history[id - 1];
      if (parent === undefined) continue;
      all.add(id);
      for (const older of this.ancestors(parent)) all.add(older);
    }
    this.#ancestors.set(op.id, all);
    return all;
  }

  /** Returns the possibly applied writes that descend from this one. */
  descendants(id: number): readonly OpRecord[] {
    return this.#descendants.get(id) ?? [];
  }

  timestamp(op: OpRecord): Timestamp | undefined {
    return this.#run.diskMonitor.timestamps.get(op.id);
  }

  /**
   * Returns true if a plain write or a flush sent before `order` may have superseded this write by timestamp.
   */
  mayBeSuperseded(op: OpRecord, order = Number.POSITIVE_INFINITY): boolean {
    const timestamp = this.timestamp(op);
    const plain = this.writes(op.key).some((other) => {
      if (!other.plain || other.id === op.id || other.invokeOrder > order) return false;
      const theirs = this.timestamp(other);
      // The timestamp is unknown for a plain delete, and for a write that was superseded before it was
      // stored.
      return timestamp === undefined || theirs === undefined || compareTimestamps(theirs, timestamp) > 0;
    });
    if (plain) return true;
    if (order === Number.POSITIVE_INFINITY && timestamp !== undefined)
      return compareTimestamps(timestamp, this.#run.flushMark) <= 0;
    return this.#flushes.some((flush) => flush.invokeOrder < order && flush.returnOrder > op.invokeOrder);
  }

  /** Returns true if the write must be present, considering only writes sent before `order`. */
  mustBePresent(op: OpRecord, order = Number.POSITIVE_INFINITY): boolean {
    if (op.outcome !== 'ok' || op.kind === 'delete' || op.kind === 'expire' || !mayHaveWritten(op))
      return false;
    if (this.descendants(op.id).some((other) => other.invokeOrder < order)) return false;
    return !this.mayBeSuperseded(op, order);
  }
}

/** Returns the findings if a key holds exactly the values with these ids. */
function contradictions(
  run: RunRecord,
  graph: CausalGraph,
  key: number,
  visible: ReadonlySet<number>,
  where: string,
): Finding[] {
  const findings: Finding[] = [];
  const report = (text: string): void => void findings.push({ oracle: 'P5', text });
  for (const op of graph.writes(key)) {
    if (op.phase !== 'workload') continue;
    if (!visible.has(op.id) && graph.mustBePresent(op)) {
      report(
        `${describeOp(op)} was acknowledged and never overwritten, but is not ${where}: found [${[...visible]}]`,
      );
    }
  }
  const lastFlush = run.history.reduce(
    (last, op) => (op.kind === 'flush' && op.outcome === 'ok' ? Math.max(last, op.invokeOrder) : last),
    -1,
  );
  for (const id of visible) {
    const op = run.history[id - 1];
    if (op === undefined) continue;
    const successor = graph.descendants(id).find(({ outcome }) => outcome === 'ok');
    if (successor !== undefined) {
      report(
        `${describeOp(op)} is ${where} although ${describeOp(successor)} had seen it and was acknowledged`,
      );
    }
    if (op.outcome === 'ok' && op.returnOrder < lastFlush) {
      report(`${describeOp(op)} is ${where} although it was acknowledged before a successful flush`);
    }
    const timestamp = graph.timestamp(op);
    const plain = graph.writes(key).find((other) => {
      const theirs = other.plain && other.outcome === 'ok' ? graph.timestamp(other) : undefined;
      return timestamp !== undefined && theirs !== undefined && compareTimestamps(theirs, timestamp) > 0;
    });
    if (plain !== undefined)
      report(`${describeOp(op)} is ${where} although ${describeOp(plain)} superseded it`);
  }
  return findings;
}

function visibleIds(run: RunRecord, row: Row | undefined): Set<number> {
  const versions = liveVersions(row, new Visibility(run.scannedAtMs, run.flushMark));
  return new Set(versions.map(({ value }) => idOf(value.value, 0)));
}

function checkDisks(run: RunRecord, graph: CausalGraph): Finding[] {
  const findings: Finding[] = [];
  for (const state of run.chaosEnded) {
    if (state.kind !== 'register') continue;
    const held = new Set(versionsOf(versionsOfRow(state.copy)).map(({ value }) => idOf(value.value, 0)));
    for (const op of graph.writes(state.key)) {
      if (op.returnedAt > run.chaosEndedAt || held.has(op.id) || !graph.mustBePresent(op)) continue;
      findings.push({
        oracle: 'P5',
        text: `${describeOp(op)} was acknowledged and never overwritten, but was on no disk when the fault phase ended`,
      });
    }
  }
  const check = (states: RunRecord['recovered'], when: string): void => {
    for (const state of states) {
      if (state.kind !== 'register') continue;
      for (const { node, row, damaged } of state.replicas) {
        if (damaged) continue;
        findings.push(
          ...contradictions(run, graph, state.key, visibleIds(run, row), `on the disk of ${node} ${when}`),
        );
      }
    }
  };
  if (mustConverge(run.plan)) check(run.recovered, 'after recovery');
  check(run.afterRepair, 'after a read at R=N');
  return findings;
}

function checkReads(run: RunRecord, graph: CausalGraph): Finding[] {
  const { plan } = run;
  if (plan.r + plan.w <= plan.n && !mustConverge(plan)) return [];
  return run.history.flatMap((read) => {
    if (read.kind !== 'versions' || read.outcome !== 'ok') return [];
    if (read.phase === 'workload' || read.phase === 'probe' || read.phase === 'discover') return [];
    const name = `in the result of a read of ${keyOf('read', read.key)} by node ${read.node} (#${read.id}, ${read.phase})`;
    const findings = contradictions(run, graph, read.key, new Set(read.seenAll), name);
    for (const id of read.seenAll) {
      const op = run.history[id - 1];
      if (op === undefined || op.expireAt === 0 || op.expireAt + clockUncertaintyMs > run.scannedAtMs)
        continue;
      if (read.phase === 'restart')
        findings.push({ oracle: 'P4', text: `${describeOp(op)} has expired and is ${name}` });
    }
    return findings;
  });
}

/**
 * Checks that even during faults, strict reads with R+W>N see every write that was acknowledged before they
 * were sent.
 */
function checkStrictReads(run: RunRecord, graph: CausalGraph): Finding[] {
  const { plan } = run;
  if (!plan.strict || !hasQuorumOverlap(plan)) return [];
  const findings: Finding[] = [];
  for (const read of run.history) {
    if (read.kind !== 'versions' || read.outcome !== 'ok' || read.phase !== 'workload') continue;
    const visible = new Set(read.seenAll);
    for (const op of graph.writes(read.key)) {
      if (op.returnOrder > read.invokeOrder || visible.has(op.id)) continue;
      if (!graph.mustBePresent(op, read.returnOrder)) continue;
      findings.push({
        oracle: 'P5',
        text: `${describeOp(op)} was acknowledged and never overwritten, but ${describeOp(read)} returned [${read.seenAll}]`,
      });
    }
    for (const id of visible) {
      const successor = graph
        .descendants(id)
        .find((op) => op.outcome === 'ok' && op.returnOrder < read.invokeOrder);
      if (successor === undefined) continue;
      findings.push({
        oracle: 'P5',
        text: `${describeOp(read)} returned the value of #${id}, which ${describeOp(successor)} had seen and overwritten`,
      });
    }
  }
  return findings;
}

/** Checks that reads return the same after all processes are killed. */
function checkRestart(run: RunRecord, graph: CausalGraph): Finding[] {
  const findings: Finding[] = [];
  const reads = run.history.filter(({ kind }) => kind === 'versions');
  const before = new Map(reads.filter((op) => op.phase === 'repair').map((op) => [op.key, op]));
  for (const after of reads) {
    const earlier = before.get(after.key);
    if (after.phase !== 'restart' || after.outcome !== 'ok' || earlier?.outcome !== 'ok') continue;
    // A write of unknown outcome may arrive late, between the two reads.
    const late = graph.writes(after.key).filter(({ outcome }) => outcome === 'unknown');
    const gone = earlier.seenAll.filter((id) => {
      const isExplained =
        run.history[id - 1]?.expireAt !== 0 || late.some((op) => op.plain || graph.ancestors(op).has(id));
      return !after.seenAll.includes(id) && !isExplained;
    });
    const appeared = after.seenAll.filter(
      (id) => !earlier.seenAll.includes(id) && !late.some((op) => op.id === id),
    );
    if (gone.length + appeared.length === 0) continue;
    findings.push({
      oracle: 'restart',
      text: `${keyOf('read', after.key)} read as [${earlier.seenAll}]; after all processes were restarted, as [${after.seenAll}]`,
    });
  }
  return findings;
}
