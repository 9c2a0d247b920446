/**
 * Recovery: the second phase of a run. Faults have ended; from now on the cluster must get well by itself,
 * within a bound of virtual time, and stay so.
 *
 * During the faults only safety is asked for; a cluster that is safe and never works again would pass that. So here
 * progress is asked for: every node is up and sees all others, requests are answered, no hints are left to hand over,
 * and the replicas of every partition are equal although no client reads anything.
 */

import type { Table } from '../src/ring/table.ts';
import type { Churn } from './churn.ts';
import type { Cluster } from './cluster.ts';
import { expiredBy, isMadeEqual } from './faults.ts';
import {
  differenceOf,
  greatestFloor,
  inspectFloors,
  inspectHints,
  inspectKeys,
  inspectRecords,
  unsettledTopology,
} from './inspection.ts';
import type { Plan } from './plan.ts';
import type { Micros, Schedule } from './schedule.ts';
import type { Workload } from './workload.ts';

/**
 * After healing everything is well again within so long, milliseconds of virtual time. Most runs need two or
 * three seconds; an answer of anti-entropy that was lost under way is waited for up to ten.
 */
const RECOVERY_MAX_MS = 20_000;

/** A half-open pipe is no cut that heals: it must be noticed, and until then all may look well. */
const stableForMs = 2500;

/** A write may be on its way to some replicas for so long, milliseconds. */
const underwayMs = 1100;
/** A write that has waited so long for its disk was begun while that was slow, milliseconds. */
const slowWriteMs = 200;
/** Between two looks, milliseconds. */
const lookEveryMs = 20;
/** Nodes are asked for their status every so many looks. */
const lieEveryLooks = 8;

export class Recovery {
  readonly #schedule: Schedule;
  readonly #cluster: Cluster;
  readonly #workload: Workload;
  readonly #plan: Plan;
  readonly #table: Table;
  readonly #churn: Churn;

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

  /** Waits until the cluster is well. @returns what is not when the time is over, as sentences. */
  await(lastWriteAt: Micros): string[] {
    const deadline = this.#schedule.now + RECOVERY_MAX_MS * 1000;
    const stableMs = this.#plan.faults.some(({ kind }) => kind === 'half-open') ? stableForMs : 0;
    let wellSince = this.#schedule.now;
    for (let look = 0; ; look++) {
      if (look % lieEveryLooks === 0 && this.lies(lastWriteAt).length > 0) {
        // A node may just have finished what somebody left half-way: that is on its way to the others for a moment.
        this.#schedule.runUntil(this.#schedule.now + underwayMs * 1000);
        const lies = this.lies(lastWriteAt);
        if (lies.length > 0) return lies;
      }
      // A process that was told to stop may have ended only now.
      for (const machine of this.#cluster.present) if (!machine.up) this.#cluster.start(machine.index);
      const ills = this.#ills();
      if (ills.length > 0) wellSince = this.#schedule.now;
      else if (this.#schedule.now - wellSince >= stableMs * 1000) return [];
      if (ills.length > 0 && this.#schedule.now >= deadline)
        return ills.map((ill) => `${RECOVERY_MAX_MS} ms after healing ${ill}`);
      this.#schedule.runUntil(this.#schedule.now + lookEveryMs * 1000);
    }
  }

  /** Whether what the nodes say of themselves contradicts the disks: all settled, and replicas differ. */
  lies(lastWriteAt: Micros): string[] {
    const lies: string[] = [];
    // Requests sent before the faults ended may write for a while yet.
    const { pending, answeredAt } = this.#workload;
    const quietMs = (this.#schedule.now - Math.max(lastWriteAt, answeredAt)) / 1000;
    // A write that was just made may be on its way to some replicas.
    let settled = pending === 0 && quietMs > 1000;
    for (const machine of this.#cluster.present) {
      const hints = inspectHints(machine);
      // A status is dear: what this one says matters no more.
      if (!settled && hints === 0) continue;
      const status = machine.ready ? machine.node?.status() : undefined;
      const roundAgeMs = status?.repair?.roundAgeMs ?? Number.POSITIVE_INFINITY;
      settled &&= status?.settled === true && roundAgeMs < quietMs;
      if (status?.settled && hints > 0)
        lies.push(`${machine.id} says it is settled and holds ${hints} hints`);
    }
    if (!settled) return lies;
    return [...lies, ...this.#differences().map((words) => `every node says it is settled, and ${words}`)];
  }

  #differences(): string[] {
    const floor = greatestFloor(inspectFloors(this.#cluster));
    const wall = expiredBy(this.#plan, this.#cluster.present[0]!.clock.wall());
    return inspectKeys(this.#cluster, this.#cluster.topology?.read ?? this.#table, this.#plan.keys).flatMap(
      (state) => {
        const difference = differenceOf(state, floor, wall, true);
        return difference === undefined ? [] : [`the replicas differ of ${difference}`];
      },
    );
  }

  /** What is not well, the cheapest questions first: the next one is asked when all before it is well. */
  #ills(): string[] {
    const questions = [
      () => this.#unready(),
      () => this.#unfinished(),
      () => this.#open(),
      () => this.#unsure(),
      () => (isMadeEqual(this.#plan) ? this.#differences() : []),
    ];
    for (const ask of questions) {
      const ills = ask();
      if (ills.length > 0) return ills;
    }
    return [];
  }

  #unready(): string[] {
    const { pending } = this.#workload;
    const ills = pending > 0 ? [`${pending} requests are not answered`] : [];
    for (const machine of this.#cluster.present) {
      // Its request may have been given up, and replicas are equal only until it is done.
      const waitedMs = (this.#schedule.now - (machine.writingSince ?? Number.POSITIVE_INFINITY)) / 1000;
      if (waitedMs > slowWriteMs) ills.push(`${machine.id} waits for its disk`);
      if (!machine.node || !machine.ready) ills.push(`${machine.id} is not ready`);
      else {
        for (const member of machine.node.members()) {
          if (!member.live) ills.push(`${machine.id} does not see ${member.id}`);
        }
      }
    }
    return ills;
  }

  /** Changes of the members, and hints. */
  #unfinished(): string[] {
    const ills = unsettledTopology(this.#cluster);
    if (this.#churn.pending > 0) ills.push(`${this.#churn.pending} changes of the members are asked for yet`);
    for (const machine of this.#cluster.present) {
      const hints = inspectHints(machine);
      if (hints > 0) ills.push(`${machine.id} still holds ${hints} hints`);
    }
    return ills;
  }

  /** Strict writes that nobody finished yet. */
  #open(): string[] {
    const records = this.#cluster.present.map((machine) => ({
      id: machine.id,
      count: inspectRecords(machine),
    }));
    return records
      .filter(({ count }) => count > 0)
      .map(({ id, count }) => `${id} keeps ${count} open records`);
  }

  /** Nodes that do not know yet whether their disks lost something, or have not got it back; and nodes that refuse writes for their clocks. */
  #unsure(): string[] {
    for (const { id, node } of this.#cluster.present) {
      const { past, reasons = [] } = node?.status() ?? {};
      const refusal = reasons.find(({ code }) => code === 'clock-doubted' || code === 'clock-set-back');
      if (refusal !== undefined) return [refusal.what];
      // A loss that nobody told of yet begins later.
      if ((past?.unheard ?? 0) > 0) return [`${id} has not heard everybody's memory of it`];
      if (past?.whole === false) return [`${id} is not whole`];
    }
    return [];
  }
}
