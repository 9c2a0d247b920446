/**
 * The operator, who accepts the loss whenever a group refuses requests because a majority of its members have lost their disks.
 *
 * It is also the oracle for needless refusals: that many members must really have lost data, or have been removed.
 */

import type { LostMajority } from '../../src/node/api/lost-majority.ts';
import type { Finding } from '../oracles/oracle.ts';
import type { Plan } from '../plans/plan.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import { groupsOf } from '../world/leaders.ts';
import type { Schedule } from '../world/schedule.ts';
import type { Trace } from '../world/trace.ts';
import { causesDataLoss } from './faults.ts';

const lookEveryUs = 200_000;

export class Operator {
  /** While true, the operator only watches. */
  isAway = false;
  /** True once a node has reported a refusal. Whoever asks may reset it. */
  hasSeenRefusal = false;
  readonly #schedule: Schedule;
  readonly #trace: Trace;
  readonly #cluster: Cluster;
  readonly #plan: Plan;
  readonly #needless: Set<string> = new Set();

  constructor(schedule: Schedule, trace: Trace, cluster: Cluster, plan: Plan) {
    this.#schedule = schedule;
    this.#trace = trace;
    this.#cluster = cluster;
    this.#plan = plan;
  }

  watch(): void {
    this.#schedule.after(lookEveryUs, () => this.watch());
    const reports = this.#cluster.present.flatMap((machine) => {
      const loss = machine.ready ? groupsOf(machine.node!).lostMajorities.status() : undefined;
      return loss === undefined ? [] : [{ machine, loss }];
    });
    for (const { machine, loss } of reports) this.#checkNeed(machine, loss);
    this.hasSeenRefusal ||= reports.length > 0;
    // The nodes take turns, because some may be cut off.
    const { machine, loss } = reports[Math.floor(this.#schedule.now / lookEveryUs) % reports.length] ?? {};
    if (this.isAway || machine === undefined || loss === undefined || loss.disks.length === 0) return;
    this.#trace.log(this.#schedule.now, () => `ACCEPT at ${machine.id}: ${JSON.stringify(loss.disks)}`);
    this.#cluster.input(machine, (node) => node.acceptLoss(loss.disks, () => {}));
  }

  #checkNeed({ id, node }: Machine, { groups }: LostMajority): void {
    for (const { members } of groups) {
      const lost = members.filter((member) => !node!.topology.has(member) || this.#mayHaveLostData(member));
      if (2 * lost.length <= members.length)
        this.#needless.add(
          `${id} says that the group ${members.join()} refuses, but only [${lost.join()}] lost data`,
        );
    }
  }

  /** A power cut of the plan counts, because a node takes it for an old image if it has undone an earlier start. */
  #mayHaveLostData(id: string): boolean {
    const { faults, durability } = this.#plan;
    const { index, lostDataAt } = this.#cluster.machines.find((machine) => machine.id === id)!;
    return (
      lostDataAt >= 0 || faults.some(({ kind, node }) => node === index && causesDataLoss(kind, durability))
    );
  }

  check(): Finding[] {
    return [...this.#needless].map((text) => ({ oracle: 'loss', text }));
  }
}
