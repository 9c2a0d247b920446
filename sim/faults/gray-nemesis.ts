/**
 * Injects the faults of a liveness plan (`sim/plans/liveness-plan.ts`). Each is aimed by the true roles of the replicas
 * when it begins, and lasts until `heal`.
 */

import { Prng } from '../../src/base/prng.ts';
import { WIDE_KEY } from '../../src/ring/slots.ts';
import { rejoinMsMax } from '../plans/liveness-plan.ts';
import type { GrayFault, Plan } from '../plans/plan-types.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import { hasRole, type LeaderChange, replicasOf, watchLeaders } from '../world/leaders.ts';
import type { Micros, Schedule } from '../world/schedule.ts';
import { EVENT, type Trace } from '../world/trace.ts';
import { restartWhenSafe, startAndAwaitReady } from './rolling-restart.ts';

/** A fault waits so long for a candidate, and then hits the leader. A candidacy lasts about one round trip. */
const candidateWait = { maxUs: 700_000, pollUs: 100 } as const;
const diskCheckPollUs = 10_000;
/** A starved process runs for this long at a time. */
const sliceUs = { min: 2000, max: 10_000 } as const;

const linkKinds: ReadonlySet<GrayFault['kind']> = new Set(['cut', 'black-hole', 'lossy', 'delay']);

/** A fault as it was injected. */
export interface Onset {
  readonly at: Micros;
  /** When a restarted node was ready again; infinity for any other fault. */
  until: Micros;
  readonly fault: GrayFault;
  /** The machines that P15 no longer covers. A fault of a single link has none, since its ends can use a relay. */
  readonly unhealthy: readonly number[];
  readonly text: string;
}

/**
 * The period in which a group of three has two faulty members, because one was killed to cause an election. It ends when that one has
 * started and checked its disk, or should have by `rejoinMsMax`.
 */
export interface DoubleFault {
  readonly from: Micros;
  readonly until: Micros;
}

/** What happened in a liveness plan until its faults were healed. */
export interface LivenessRecord {
  readonly isRestarting: boolean;
  readonly onsets: readonly Onset[];
  readonly leaderChanges: readonly LeaderChange[];
  readonly doubleFault?: DoubleFault | undefined;
}

export class GrayNemesis {
  /** True from the first restart of a plan until its last node is ready. */
  isRestarting = false;
  readonly #schedule: Schedule;
  readonly #trace: Trace;
  readonly #cluster: Cluster;
  readonly #faults: readonly GrayFault[];
  readonly #canSpareTwo: boolean;
  readonly #prng: Prng;
  readonly #onsets: Onset[] = [];
  readonly #victims: Set<Machine> = new Set();
  #leaderChanges: readonly LeaderChange[] = [];
  /** When the killed node started again, and when it had checked its disk. */
  #revival: { readonly death: Onset; readonly at: Micros; checkedAt: Micros } | undefined = undefined;
  #isOver = false;

  /** @param plan must have `liveness` */
  constructor(schedule: Schedule, trace: Trace, cluster: Cluster, plan: Plan) {
    this.#schedule = schedule;
    this.#trace = trace;
    this.#cluster = cluster;
    this.#faults = plan.liveness!.faults;
    this.#canSpareTwo = plan.n >= 5;
    this.#prng = new Prng(plan.seed ^ 0x67726179);
  }

  begin(startMs: number): void {
    this.#leaderChanges = watchLeaders(this.#schedule, this.#cluster);
    // Each restart begins the next.
    for (const fault of this.#faults[0]?.kind === 'restart' ? this.#faults.slice(0, 1) : this.#faults) {
      const at = (startMs + fault.atMs) * 1000;
      this.#schedule.at(at, () => this.#aim(fault, at + candidateWait.maxUs));
    }
  }

  /** Ends the faults that `Nemesis.healAll` does not know. Call that next. */
  heal(): LivenessRecord {
    this.#isOver = true;
    for (const { disk } of this.#cluster.machines) disk.volume.recover();
    return {
      isRestarting: this.isRestarting,
      onsets: this.#onsets,
      leaderChanges: [...this.#leaderChanges],
      doubleFault: this.#doubleFault,
    };
  }

  get #doubleFault(): DoubleFault | undefined {
    if (this.#revival === undefined || this.#canSpareTwo) return undefined;
    const { death, at, checkedAt } = this.#revival;
    const others = this.#onsets.filter((onset) => onset !== death && onset.unhealthy.length > 0);
    const dueAt = at + 1000 * rejoinMsMax(others.map(({ fault }) => fault));
    return { from: death.at, until: Math.min(checkedAt, dueAt) };
  }

  #aim(fault: GrayFault, until: Micros): void {
    if (this.#isOver) return;
    const { present } = this.#cluster;
    if (fault.target === 'all') {
      for (const machine of present) this.#inject(fault, machine, this.#othersThan(machine));
      this.#record(fault, present, 'every node');
      return;
    }
    const isSpared = (machine: Machine): boolean => !this.#victims.has(machine);
    const candidate = present.find((machine) => isSpared(machine) && hasRole(machine, 'candidate'));
    if (fault.target === 'candidate' && candidate === undefined && this.#schedule.now < until) {
      this.#schedule.after(candidateWait.pollUs, () => this.#aim(fault, until));
      return;
    }
    const { replicas, leader } = replicasOf(this.#cluster, fault.key || WIDE_KEY);
    if (fault.target === 'candidate' && candidate !== undefined)
      this.#hit(fault, candidate, 'candidate', leader);
    else if (fault.target !== 'follower' && leader !== undefined && isSpared(leader))
      this.#hit(fault, leader, 'leader', leader);
    else {
      const followers = replicas.filter((machine) => isSpared(machine) && machine !== leader);
      if (followers.length > 0) this.#hit(fault, this.#prng.pick(followers), 'follower', leader);
      else this.#hit(fault, leader!, 'leader', leader);
    }
  }

  #hit(fault: GrayFault, victim: Machine, role: string, leader: Machine | undefined): void {
    const peers = linkKinds.has(fault.kind) ? this.#peersOf(fault, victim, leader) : [];
    this.#victims.add(victim);
    if (fault.kind === 'restart') {
      this.#restart(fault, victim, role);
      return;
    }
    this.#inject(fault, victim, peers);
    const links =
      peers.length === 0 ? '' : `, links ${fault.direction} with ${peers.map(({ id }) => id).join(' ')}`;
    this.#record(fault, peers.length === 1 ? [] : [victim], `the ${role} ${victim.id}${links}`);
  }

  #restart(fault: GrayFault, victim: Machine, role: string): void {
    const schedule = this.#schedule;
    this.isRestarting = true;
    restartWhenSafe(schedule, this.#cluster, victim, fault.amount * 1000, {
      stopping: () => this.#record(fault, [victim], `the ${role} ${victim.id}`),
      ready: () => {
        this.isRestarting = false;
        this.#onsets.at(-1)!.until = schedule.now;
        const next = this.#faults[this.#onsets.length];
        if (next !== undefined) this.#aim(next, schedule.now);
      },
    });
  }

  #record(fault: GrayFault, unhealthy: readonly Machine[], where: string): void {
    const at = this.#schedule.now;
    const text = `${fault.kind}${fault.amount === 0 ? '' : ` ${fault.amount}`} at ${where}`;
    this.#onsets.push({ at, until: Infinity, fault, unhealthy: unhealthy.map(({ index }) => index), text });
    this.#trace.add(at, EVENT.fault, unhealthy[0]?.index ?? 0, this.#onsets.length, fault.amount);
    this.#trace.log(at, () => `FAULT ${text}`);
  }

  #othersThan(machine: Machine): Machine[] {
    return this.#cluster.machines.filter((other) => other !== machine);
  }

  /** Chooses the far ends of the faulty links. A follower's link to its leader matters most, so that usually comes first. */
  #peersOf({ links }: GrayFault, victim: Machine, leader: Machine | undefined): Machine[] {
    if (links === 'all') return this.#othersThan(victim);
    const prng = this.#prng;
    const others = this.#cluster.present.filter((other) => other !== victim);
    const count = links === 'one' ? 1 : prng.between(Math.min(2, others.length - 1), others.length - 1);
    const peers: Machine[] = [];
    while (peers.length < count) {
      const left = others.filter((other) => !peers.includes(other));
      peers.push(
        leader !== undefined && left.includes(leader) && prng.chance(0.7) ? leader : prng.pick(left),
      );
    }
    return peers;
  }

  #inject(fault: GrayFault, machine: Machine, peers: readonly Machine[]): void {
    const { index, disk } = machine;
    switch (fault.kind) {
      case 'dead':
        this.#cluster.crash(index);
        if (fault.amount > 0) this.#schedule.after(fault.amount * 1000, () => this.#revive(machine));
        break;
      case 'disk-hung':
        disk.volume.hung = 'all';
        break;
      case 'sync-hung':
        disk.volume.hung = 'syncs';
        break;
      case 'sync-slow':
        disk.volume.syncDelayUs = fault.amount * 1000;
        break;
      case 'disk-slow':
        disk.volume.addedDelayUs = fault.amount * 1000;
        break;
      case 'starved':
        // Nodes that are starved alike do not run at the same moments.
        this.#schedule.after(fault.target === 'all' ? this.#prng.below(fault.amount * 1000) : 0, () =>
          this.#starve(machine, fault.amount * 1000),
        );
        break;
      case 'slow-cpu':
        this.#cluster.slowCpu(index, fault.amount);
        break;
      default:
        for (const peer of peers) {
          if (fault.direction !== 'in') this.#degradeLink(fault, index, peer.index);
          if (fault.direction !== 'out') this.#degradeLink(fault, peer.index, index);
        }
    }
  }

  /** Starts a killed process again. It counts as healthy once it is ready, and is not hit again. */
  #revive(machine: Machine): void {
    const onset = this.#onsets.find(({ unhealthy }) => unhealthy.includes(machine.index))!;
    startAndAwaitReady(this.#schedule, this.#cluster, machine, () => {
      onset.until = this.#schedule.now;
    });
    const revival = { death: onset, at: this.#schedule.now, checkedAt: Infinity };
    this.#revival = revival;
    const poll = (): void => {
      if (machine.ready) revival.checkedAt = this.#schedule.now;
      else if (!this.#isOver) this.#schedule.after(diskCheckPollUs, poll);
    };
    poll();
  }

  #degradeLink({ kind, amount }: GrayFault, from: number, to: number): void {
    const { network } = this.#cluster;
    if (kind === 'cut') network.refuse(from, to, true);
    else if (kind === 'black-hole') network.block(from, to);
    else
      network.setLinkFaults(from, to, kind === 'lossy' ? { loss: amount / 100 } : { delayUs: amount * 1000 });
  }

  /** Pauses the process for about `pauseUs`, lets it run for one slice, and repeats. */
  #starve(machine: Machine, pauseUs: Micros): void {
    if (this.#isOver) return;
    const cluster = this.#cluster;
    const prng = this.#prng;
    cluster.freeze(machine.index);
    this.#schedule.after(prng.between(0.8 * pauseUs, 1.2 * pauseUs), () => {
      if (this.#isOver) return;
      // Its overdue timer fires before or after it reads its sockets, depending on where it was paused.
      const tick = (): void => cluster.input(machine, (node) => node.tick());
      if (prng.chance(0.5)) machine.pending.unshift(tick);
      else machine.pending.push(tick);
      cluster.thaw(machine.index);
      this.#schedule.after(prng.between(sliceUs.min, sliceUs.max), () => this.#starve(machine, pauseUs));
    });
  }
}
