/**
 * Recovery, the second phase of a run. Faults have ended, and the cluster must recover by itself within a
 * limit of virtual time.
 *
 * The fault phase checks only safety, which a cluster that never works again would also pass. This phase
 * checks liveness: every node is up and sees all others, requests are answered, no hints remain, and all
 * replicas converge without client reads.
 */

import { ANNOUNCEMENT_ENTRY } from '../../src/node/cluster/policies/announcement.ts';
import type { Table } from '../../src/ring/table.ts';
import { type Plan, patienceOf, slowdownOf } from '../plans/plan-types.ts';
import type { Workload } from '../workloads/workload.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import {
  differenceOf,
  greatestFlushMark,
  hasLoggedRows,
  inspectFlushMarks,
  inspectHints,
  inspectKeys,
  inspectOrphans,
  unsettledTopology,
} from '../world/inspection.ts';
import type { Micros, Schedule } from '../world/schedule.ts';
import type { Churn } from './churn.ts';
import { expiredBy, mustConverge } from './faults.ts';

/**
 * Time limit for recovery, in virtual milliseconds. Most runs need two or three seconds, but a lost
 * anti-entropy reply times out only after up to ten.
 */
const RECOVERY_MAX_MS = 20_000;

/**
 * How long the cluster must stay healthy after a half-open connection, which may look healthy until it is
 * detected.
 */
const stableForMs = 2500;

/** How long a write may still be in flight to some replicas, in milliseconds. */
const inFlightMs = 1100;
/** A write that has waited this long (milliseconds) started while its disk was slow. */
const slowWriteMs = 200;
/** A poll reads every disk, so they are rare while problems remain. Afterwards they must notice a short reconnection. */
const pollIntervalMs = { unhealthy: 100, healthy: 20 } as const;
const statusCheckIntervalMs = 200;

export class Recovery {
  readonly #schedule: Schedule;
  readonly #cluster: Cluster;
  readonly #workload: Workload;
  readonly #plan: Plan;
  readonly #table: Table;
  readonly #churn: Churn;
  /** The machines whose disks have been prompt since the last request. Background writes may keep a slow one busy for ever. */
  readonly #caughtUp: Set<Machine> = new Set();

  constructor(
    schedule: Schedule,
    cluster: Cluster,
    workload: Workload,
    plan: Plan,
    table: Table,
    churn: Churn,
  ) {
    this.#schedule = schedule;
    this.#cluster = cluster;
    this.#workload = workload;
    this.#plan = plan;
    this.#table = table;
    this.#churn = churn;
  }

  /** A process that was shutting down when the faults ended may have exited only now. */
  #startExited(): void {
    for (const machine of this.#cluster.present) if (!machine.up) this.#cluster.start(machine.index);
  }

  /** Waits until the cluster has recovered. Returns the problems that remain at the time limit. */
  await(lastWriteAt: Micros): string[] {
    // Topology changes and anti-entropy take a fixed number of round trips.
    const limitMs = patienceOf(this.#plan, RECOVERY_MAX_MS);
    const deadline = this.#schedule.now + limitMs * 1000;
    const stableMs = this.#plan.faults.some(({ kind }) => kind === 'half-open') ? stableForMs : 0;
    let healthySince = this.#schedule.now;
    this.#caughtUp.clear();
    for (let statusCheckAt = 0; ;) {
      const isStatusDue = this.#schedule.now >= statusCheckAt;
      if (isStatusDue) statusCheckAt = this.#schedule.now + statusCheckIntervalMs * 1000;
      const suspected = isStatusDue ? this.statusMismatches(lastWriteAt) : [];
      if (suspected.length > 0) {
        // A node may have just evicted a key or completed an interrupted write, which needs a moment to reach the
        // other replicas. By then it may have evicted another key.
        this.#schedule.runUntil(this.#schedule.now + inFlightMs * 1000);
        const statusMismatches = this.statusMismatches(lastWriteAt).filter((text) =>
          suspected.includes(text),
        );
        if (statusMismatches.length > 0) return statusMismatches;
      }
      this.#startExited();
      const problems = this.#problems();
      if (problems.length > 0) healthySince = this.#schedule.now;
      else if (this.#schedule.now - healthySince >= stableMs * 1000) return [];
      if (problems.length > 0 && this.#isOverdue(problems, deadline, limitMs))
        return [...new Set([...problems, ...this.#unfinished()])].map(
          (problem) => `${limitMs} ms after healing ${problem}`,
        );
      const pauseMs = problems.length > 0 ? pollIntervalMs.unhealthy : pollIntervalMs.healthy;
      this.#schedule.runUntil(this.#schedule.now + pauseMs * 1000);
    }
  }

  /** The removal of orphaned rows begins only after a topology change has ended, so it has a time limit of its own. */
  #isOverdue(problems: readonly string[], deadline: Micros, limitMs: number): boolean {
    const { now } = this.#schedule;
    if (now < deadline) return false;
    const orphans = inspectOrphans(this.#cluster);
    return now >= deadline + limitMs * 1000 || problems.some((problem) => !orphans.includes(problem));
  }

  /** Returns the cases where the nodes report `settled` although hints remain or replicas differ. */
  statusMismatches(lastWriteAt: Micros): string[] {
    const statusMismatches: string[] = [];
    // Requests sent before the faults ended may still be writing.
    const { pending, answeredAt } = this.#workload;
    const quietMs = (this.#schedule.now - Math.max(lastWriteAt, answeredAt)) / 1000;
    // A recent write may still be in flight to some replicas.
    let settled = pending === 0 && quietMs > 1000;
    for (const machine of this.#cluster.present) {
      const hints = inspectHints(machine);
      // `status` is expensive, so skip it if it cannot affect the result.
      if (!settled && hints === 0) continue;
      const status = machine.ready ? machine.node?.status() : undefined;
      const roundAgeMs = status?.repair?.roundAgeMs ?? Number.POSITIVE_INFINITY;
      settled &&= status?.settled === true && roundAgeMs < quietMs;
      if (status?.settled && hints > 0)
        statusMismatches.push(`${machine.id} reports settled but holds hints`);
    }
    if (!settled) return statusMismatches;
    return [
      ...statusMismatches,
      ...this.#differences().map((difference) => `every node reports settled, but ${difference}`),
    ];
  }

  #differences(): string[] {
    const flushMark = greatestFlushMark(inspectFlushMarks(this.#cluster));
    const wall = expiredBy(this.#plan, this.#cluster.present[0]!.clock.wall());
    return inspectKeys(this.#cluster, this.#cluster.topology?.read ?? this.#table, this.#plan.keys).flatMap(
      (state) => {
        const difference = differenceOf(state, flushMark, wall, true);
        return difference === undefined ? [] : [`the replicas differ for ${difference}`];
      },
    );
  }

  /** Returns the problems of the first check that fails. The cheapest checks run first. */
  #problems(): string[] {
    const checks = [
      () => this.#unready(),
      () => this.#retainedEntries(),
      () => this.#unfinished(),
      () => this.#notAuthoritative(),
      () => (mustConverge(this.#plan) ? this.#differences() : []),
    ];
    for (const check of checks) {
      const problems = check();
      if (problems.length > 0) return problems;
    }
    return [];
  }

  #unready(): string[] {
    const { pending } = this.#workload;
    const problems = pending > 0 ? [`${pending} requests are not answered`] : [];
    for (const machine of this.#cluster.present) {
      // The write's request may have timed out, and the replicas will differ once it completes.
      const waitedMs = (this.#schedule.now - (machine.writingSince ?? Number.POSITIVE_INFINITY)) / 1000;
      if (waitedMs <= slowWriteMs && pending === 0) this.#caughtUp.add(machine);
      const isExcused = slowdownOf(this.#plan) > 1 && this.#caughtUp.has(machine);
      if (waitedMs > slowWriteMs && !isExcused) problems.push(`${machine.id} waits for its disk`);
      if (!machine.node || !machine.ready) problems.push(`${machine.id} is not ready`);
      else {
        for (const member of machine.node.members()) {
          if (!member.live) problems.push(`${machine.id} does not see ${member.id}`);
        }
      }
    }
    return problems;
  }

  /** Reports unfinished changes of the topology or of a policy, and pending hints. */
  #unfinished(): string[] {
    const problems = unsettledTopology(this.#cluster);
    if (this.#churn.pending > 0) problems.push(`${this.#churn.pending} topology changes are still pending`);
    for (const machine of this.#cluster.present) {
      if (machine.node?.metadata.has(ANNOUNCEMENT_ENTRY))
        problems.push(`${machine.id} holds the keys of a changing policy`);
      const hints = inspectHints(machine);
      if (hints > 0) problems.push(`${machine.id} still holds ${hints} hints`);
    }
    return problems;
  }

  /** Reports the first node that retains log entries. Most polls end here, after reading one disk. */
  #retainedEntries(): string[] {
    const machine = this.#cluster.present.find(hasLoggedRows);
    return machine === undefined ? [] : [`${machine.id} holds log entries with rows`];
  }

  /**
   * Reports nodes that have not ruled out data loss or are still rebuilding, and nodes that reject writes
   * because of their clocks.
   */
  #notAuthoritative(): string[] {
    for (const { id, node } of this.#cluster.present) {
      const { past, reasons = [] } = node?.status() ?? {};
      const refusal = reasons.find(({ code }) => code === 'clock-doubted' || code === 'clock-set-back');
      if (refusal !== undefined) return [refusal.what];
      // A peer that has not reported yet may still reveal a loss.
      if ((past?.unheard ?? 0) > 0) return [`${id} has not completed its data-loss check with every peer`];
      if (past?.whole === false) return [`${id} is still rebuilding`];
    }
    return [];
  }
}
