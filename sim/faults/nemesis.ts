/**
 * The nemesis injects a plan's faults and finally heals them all.
 *
 * Lasting faults (a network partition, a slow link, a full disk) end after their duration, and killed
 * processes are restarted. Convergence is checked after `healAll`.
 */

import { Prng } from '../../src/base/prng.ts';
import { LOG_PREFIX } from '../../src/node/logged/replica/log-store.ts';
import { isHeadKey, isRowKey } from '../../src/rows/key.ts';
import type { Plan } from '../plans/plan.ts';
import type { Cluster } from '../world/cluster.ts';
import type { DiskSnapshot } from '../world/disk.ts';
import type { LinkFaults } from '../world/network.ts';
import type { Schedule } from '../world/schedule.ts';
import { EVENT, type Trace } from '../world/trace.ts';
import type { PlanFault } from './faults.ts';
import type { ForeignDisks } from './foreign-disks.ts';

/** Time after which peers know how far a node's disk has progressed, in milliseconds. */
const progressKnownMs = 300;

interface DiskCopy {
  readonly files: DiskSnapshot;
  /** The volume's change counter when the copy was made. */
  readonly changes: number;
  /** True if the copy lacks writes that peers know about. */
  isOutdated: boolean;
  /** True if it lacks rows or log records. */
  lacksData: boolean;
}

export class Nemesis {
  readonly #schedule: Schedule;
  readonly #trace: Trace;
  readonly #cluster: Cluster;
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #copies = new Map<PlanFault, DiskCopy>();
  readonly #foreignDisks: ForeignDisks | undefined;
  #over = false;

  /** @param foreignDisks needed if the plan has such a fault */
  constructor(schedule: Schedule, trace: Trace, cluster: Cluster, plan: Plan, foreignDisks?: ForeignDisks) {
    this.#foreignDisks = foreignDisks;
    this.#schedule = schedule;
    this.#trace = trace;
    this.#cluster = cluster;
    this.#plan = plan;
    this.#prng = new Prng(plan.seed ^ 0x6e656d65);
  }

  /** Schedules every fault. */
  begin(startMs: number): void {
    this.#plan.faults.forEach((fault, number) => {
      if (fault.kind === 'restore') this.#copyDisk(fault, startMs);
      this.#schedule.at((startMs + fault.atMs) * 1000, () => {
        if (this.#over) return;
        this.#trace.add(this.#schedule.now, EVENT.fault, fault.node, number, fault.peer);
        this.#trace.log(this.#schedule.now, () => `FAULT ${describeFault(fault, this.#cluster)}`);
        this.#apply(fault);
      });
    });
  }

  /** Heals all links and disks, resets the clocks to their initial skew, and starts every process. */
  healAll(): void {
    this.#over = true;
    this.#cluster.network.healAll();
    for (const machine of this.#cluster.machines) {
      this.#foreignDisks?.remove(machine.index);
      machine.disk.full = false;
      machine.disk.volume.slowFactor = 1;
      this.#cluster.slowCpu(machine.index, 0);
      machine.clock.setSkew(this.#plan.clocks[machine.index]!.skewMs);
      this.#cluster.thaw(machine.index);
      // A node whose disk failed serves nothing until it is restarted.
      if (this.#failed.has(machine.index)) this.#cluster.crash(machine.index);
      machine.disk.volume.syncsFail = 0;
      machine.disk.volume.writesFail = 0;
      // Undetected damage cannot be repaired. Restart to empty the caches, then read every row.
      if (machine.disk.isDamaged) this.#cluster.crash(machine.index);
      this.#cluster.start(machine.index);
      if (machine.disk.isDamaged) machine.storage?.all();
    }
    this.#trace.log(this.#schedule.now, () => 'HEALED');
  }

  readonly #failed = new Set<number>();

  #apply(fault: PlanFault): void {
    const undo = this.#applyToProcess(fault) ?? this.#applyToMachine(fault) ?? this.#applyToLink(fault);
    if (undo) this.#later(fault, undo);
  }

  /**
   * Injects a fault that kills or stops a process. Returns a function that undoes it, or undefined for other
   * kinds.
   */
  #applyToProcess(fault: PlanFault): (() => void) | undefined {
    const cluster = this.#cluster;
    const { node } = fault;
    switch (fault.kind) {
      case 'crash':
        cluster.crash(node);
        break;
      case 'crash-loop':
        this.#crashAgain(fault, fault.amount);
        break;
      case 'power':
        cluster.losePower(node);
        break;
      case 'torn':
        cluster.losePower(node, true);
        break;
      case 'wipe':
        cluster.wipe(node);
        break;
      case 'restore':
        this.#restore(fault);
        break;
      case 'stop':
        cluster.stop(node);
        break;
      case 'edit':
        cluster.machines[node]!.isConfigEdited = true;
        // A frozen process ignores the signal.
        cluster.thaw(node);
        cluster.stop(node);
        break;
      case 'foreign':
        this.#foreignDisks!.insert(fault);
        return () => {
          this.#foreignDisks!.remove(node);
          cluster.start(node);
        };
      case 'outage':
        for (const { index } of cluster.present) cluster.crash(index);
        this.#later({ ...fault, forMs: fault.forMs - fault.amount }, () => cluster.start(node));
        return () => {
          for (const { index } of cluster.present) cluster.start(index);
        };
      default:
        return undefined;
    }
    return () => cluster.start(node);
  }

  /** Like `#applyToProcess`, for faults of a machine or its disk. */
  #applyToMachine(fault: PlanFault): (() => void) | undefined {
    const cluster = this.#cluster;
    const { node } = fault;
    const machine = cluster.machines[node]!;
    const { disk } = machine;
    switch (fault.kind) {
      case 'rot':
        this.#rot(fault);
        return () => {};
      case 'decay':
        for (let left = fault.amount; left > 0; left--) disk.decay(this.#prng);
        return () => {};
      case 'slow-cpu':
        cluster.slowCpu(node, fault.amount);
        return () => cluster.slowCpu(node, 0);
      case 'freeze':
        cluster.freeze(node);
        return () => cluster.thaw(node);
      case 'clock-jump':
        machine.clock.setSkew(fault.amount);
        return () => {};
      case 'disk-slow':
        disk.volume.slowFactor = fault.amount;
        return () => {
          disk.volume.slowFactor = 1;
        };
      case 'disk-full':
        disk.full = true;
        return () => {
          disk.full = false;
        };
      case 'disk-error':
        return this.#failDisk(fault);
      default:
        return undefined;
    }
  }

  /** Injects a network fault. Returns a function that undoes it, unless the fault ends by itself. */
  #applyToLink(fault: PlanFault): (() => void) | undefined {
    const { network } = this.#cluster;
    const { node, peer } = fault;
    switch (fault.kind) {
      case 'break':
        network.breakConnection(node, peer);
        return undefined;
      case 'corrupt':
        network.corrupt(node, peer, fault.amount);
        return undefined;
      case 'slow':
        network.slow(node, peer, fault.amount);
        return () => network.slow(node, peer, 1);
      case 'delay':
        return this.#degradeLink(fault, { delayUs: fault.amount * 1000 }, { delayUs: 0 });
      case 'drop':
        return this.#degradeLink(fault, { drop: fault.amount / 100 }, { drop: 0 });
      case 'double':
        return this.#degradeLink(fault, { double: fault.amount / 100 }, { double: 0 });
      case 'reorder':
        return this.#degradeLink(fault, { reorder: fault.amount / 100 }, { reorder: 0 });
      case 'half-open':
        network.halfOpen(node, peer);
        return undefined;
      case 'isolate-in-repair':
        this.#isolateDuringRepair(fault);
        return undefined;
      case 'flap':
        this.#flap(fault, 0);
        return undefined;
      default:
        this.#blockFor(this.#directions(fault), fault.forMs);
        return undefined;
    }
  }

  #degradeLink({ node, peer }: PlanFault, begin: Partial<LinkFaults>, end: Partial<LinkFaults>): () => void {
    const { network } = this.#cluster;
    network.setLinkFaults(node, peer, begin);
    return () => network.setLinkFaults(node, peer, end);
  }

  /** Schedules a snapshot of the disk `amount` milliseconds before it is restored. */
  #copyDisk(fault: PlanFault, startMs: number): void {
    const { disk } = this.#cluster.machines[fault.node]!;
    const at = (beforeMs: number, run: () => void): void =>
      this.#schedule.at((startMs + Math.max(0, fault.atMs - beforeMs)) * 1000, run);
    at(fault.amount, () => {
      const isWriting = this.#cluster.machines[fault.node]!.writingSince !== undefined;
      const copy = {
        files: disk.snapshot(),
        changes: disk.volume.changes,
        isOutdated: false,
        lacksData: isWriting,
      };
      this.#copies.set(fault, copy);
      this.#cluster.writeListeners.push(({ index }, batch) => {
        copy.lacksData ||=
          index === fault.node && batch.some(({ key }) => isRowKey(key) || key.startsWith(LOG_PREFIX));
      });
    });
    if (fault.amount <= progressKnownMs) return;
    at(progressKnownMs, () => {
      const copy = this.#copies.get(fault)!;
      copy.isOutdated = disk.volume.changes > copy.changes;
    });
  }

  /**
   * Restores the snapshot. If it lacks only the most recent rows, the process is just killed instead, because such a loss is
   * undetectable (see the limits in docs/internals/lost-disks.md). An undetectable loss of votes must be tolerated.
   */
  #restore(fault: PlanFault): void {
    const { files, isOutdated, lacksData } = this.#copies.get(fault)!;
    if (lacksData && fault.isUnwitnessed) this.#cluster.wipe(fault.node);
    else if (isOutdated || !lacksData) this.#cluster.restore(fault.node, files);
    else this.#cluster.crash(fault.node);
  }

  /**
   * Crashes the process `times` times, with short restarts in between. `#later` performs the final restart.
   */
  #crashAgain(fault: PlanFault, times: number): void {
    const cluster = this.#cluster;
    cluster.crash(fault.node);
    if (times <= 1) return;
    const pauseUs = Math.floor((fault.forMs * 1000) / (2 * fault.amount));
    this.#schedule.after(pauseUs, () => {
      if (this.#over) return;
      cluster.start(fault.node);
      this.#schedule.after(pauseUs, () => {
        if (!this.#over) this.#crashAgain(fault, times - 1);
      });
    });
  }

  /** Flips bits in stored rows, but not in the node's metadata. */
  #rot(fault: PlanFault): void {
    const { disk } = this.#cluster.machines[fault.node]!;
    const keys = [...disk.entries()].map(([key]) => key).filter((key) => isRowKey(key));
    keys.sort();
    for (let left = fault.amount; left > 0 && keys.length > 0; left--) {
      disk.rot(this.#prng.pick(keys), this.#prng.u32());
    }
  }

  /**
   * Injects an I/O error in a write or fsync, which stops the node from serving. Undoing the fault restarts
   * the process.
   */
  #failDisk(fault: PlanFault): () => void {
    const cluster = this.#cluster;
    const { volume } = cluster.machines[fault.node]!.disk;
    volume[this.#prng.chance(0.5) ? 'syncsFail' : 'writesFail'] += fault.amount;
    this.#failed.add(fault.node);
    return () => {
      volume.syncsFail = 0;
      volume.writesFail = 0;
      this.#failed.delete(fault.node);
      cluster.crash(fault.node);
      this.#later({ ...fault, forMs: 20 }, () => cluster.start(fault.node));
    };
  }

  /** Isolates the node as soon as its disk stores a part of a collection. */
  #isolateDuringRepair(fault: PlanFault): void {
    const { disk } = this.#cluster.machines[fault.node]!;
    const { onEntry } = disk;
    disk.onEntry = (key, value) => {
      onEntry?.(key, value);
      if (this.#over || !isRowKey(key) || isHeadKey(key)) return;
      disk.onEntry = onEntry;
      this.#trace.log(this.#schedule.now, () => `CUT   ${describeFault(fault, this.#cluster)}`);
      this.#blockFor(this.#directions({ ...fault, kind: 'isolate' }), fault.forMs);
    };
  }

  #flap(fault: PlanFault, elapsed: number): void {
    if (this.#over || elapsed > fault.forMs) return;
    this.#blockFor(this.#directions({ ...fault, kind: 'cut' }), 30);
    this.#schedule.after(70_000, () => this.#flap(fault, elapsed + 70));
  }

  #blockFor(directions: readonly (readonly [number, number])[], forMs: number): void {
    for (const [from, to] of directions) this.#cluster.network.block(from, to);
    this.#schedule.after(forMs * 1000, () => {
      if (this.#over) return;
      for (const [from, to] of directions) this.#cluster.network.unblock(from, to);
    });
  }

  /** Returns the directed links that a fault blocks. */
  #directions(fault: PlanFault): (readonly [number, number])[] {
    const { node, peer } = fault;
    const all = this.#cluster.machines.map((machine) => machine.index);
    if (fault.isOfSites) {
      const { ofNode } = this.#plan.sites!;
      const near = all.filter((index) => ofNode[index] === ofNode[node]);
      const far = all.filter((index) =>
        fault.kind === 'isolate' ? !near.includes(index) : ofNode[index] === ofNode[peer],
      );
      const out = near.flatMap((a) => far.map((b) => [a, b] as const));
      return fault.kind === 'cut-one-way' ? out : [...out, ...out.map(([a, b]) => [b, a] as const)];
    }
    switch (fault.kind) {
      case 'cut-one-way':
        return [[node, peer]];
      case 'isolate':
        return all
          .filter((other) => other !== node)
          .flatMap((other) => [[node, other] as const, [other, node] as const]);
      case 'split': {
        // One side is half of the nodes, starting at `node` and wrapping around.
        const side = (index: number) => (index - node + all.length) % all.length < all.length / 2;
        return all.flatMap((a) => all.filter((b) => side(a) !== side(b)).map((b) => [a, b] as const));
      }
      default:
        return [
          [node, peer],
          [peer, node],
        ];
    }
  }

  #later(fault: PlanFault, act: () => void): void {
    this.#schedule.after(fault.forMs * 1000, () => {
      if (this.#over) return;
      this.#trace.add(this.#schedule.now, EVENT.fault, fault.node, -1, 0);
      this.#trace.log(this.#schedule.now, () => `END   ${describeFault(fault, this.#cluster)}`);
      act();
    });
  }
}

function describeFault(fault: PlanFault, cluster: Cluster): string {
  const id = (index: number) => cluster.machines[index]?.id ?? '?';
  return `${fault.kind} ${id(fault.node)} (peer ${id(fault.peer)}, for ${fault.forMs} ms, amount ${fault.amount})`;
}
