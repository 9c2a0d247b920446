/**
 * Takes members away for long, and does for a replaced one what `src/main/process/rejoining.ts` does: its process ends, and once the
 * others hold its partitions, it joins with an empty disk. If the operator cancels the replacement first, it starts with its old disk.
 */

import { isReplaced, mayRejoin, replacementOf } from '../../src/topology/replacements.ts';
import type { Topology } from '../../src/topology/topology.ts';
import type { Coverage } from '../monitors/coverage.ts';
import type { PlanChange } from '../plans/churn-plan.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import type { Schedule } from '../world/schedule.ts';
import type { Trace } from '../world/trace.ts';

type Absence = NonNullable<PlanChange['absence']>;

export class Absences {
  /** The machines that the operator has given up. They never return. */
  readonly destroyed: Set<number> = new Set();
  readonly #schedule: Schedule;
  readonly #trace: Trace;
  readonly #cluster: Cluster;
  readonly #coverage: Coverage;
  readonly #requestJoin: (index: number) => void;
  readonly #absent: Set<number> = new Set();
  #isHealed = false;

  constructor(
    schedule: Schedule,
    trace: Trace,
    cluster: Cluster,
    coverage: Coverage,
    requestJoin: (index: number) => void,
  ) {
    this.#schedule = schedule;
    this.#trace = trace;
    this.#cluster = cluster;
    this.#coverage = coverage;
    this.#requestJoin = requestJoin;
  }

  begin(index: number, { cause, forMs }: Absence): void {
    const cluster = this.#cluster;
    // The founding needs every member.
    if (!cluster.isFounded || this.#absent.has(index)) return;
    const { id } = cluster.machines[index]!;
    this.#trace.log(this.#schedule.now, () => `ABSENCE ${cause} ${id} for ${forMs} ms`);
    this.#absent.add(index);
    const others = cluster.machines.map((other) => other.index).filter((other) => other !== index);
    const links =
      cause === 'isolate'
        ? others.flatMap(
            (other) =>
              [
                [index, other],
                [other, index],
              ] as const,
          )
        : [];
    for (const [from, to] of links) cluster.network.block(from, to);
    if (cause !== 'isolate') cluster[cause](index);
    this.#schedule.after(forMs * 1000, () => {
      if (this.#isHealed) return;
      this.#trace.log(this.#schedule.now, () => `END   absence of ${id}`);
      this.#absent.delete(index);
      for (const [from, to] of links) cluster.network.unblock(from, to);
      cluster.thaw(index);
      cluster.start(index);
    });
  }

  /** The nemesis heals the links and starts the processes. */
  healed(): void {
    this.#isHealed = true;
    this.#absent.clear();
  }

  /** The number of replaced machines that have yet to ask to join. */
  get pending(): number {
    const { machines, topology } = this.#cluster;
    if (topology === undefined) return 0;
    return machines.filter((machine) => this.#mayReturn(machine) && isReplaced(topology, machine.id)).length;
  }

  #mayReturn({ index, state }: Machine): boolean {
    return state !== 'unborn' && !this.#absent.has(index) && !this.destroyed.has(index);
  }

  poll(topology: Topology): void {
    const cluster = this.#cluster;
    for (const machine of cluster.machines) {
      const { id, index } = machine;
      if (!this.#mayReturn(machine) || replacementOf(topology, id) === undefined) continue;
      if (topology.has(id)) {
        if (machine.state === 'gone') cluster.admit(index, topology);
      } else if (machine.state === 'present') cluster.retire(index, false);
      else if (mayRejoin(topology, id)) {
        this.#trace.log(this.#schedule.now, () => `${id} discards its data`);
        this.#coverage.tally('rejoins');
        cluster.wipe(index);
        machine.state = 'unborn';
        this.#requestJoin(index);
      }
    }
  }
}
