/**
 * Records which nodes could truly reach which, from the state of the simulated machines and links. Neither the plan nor the
 * belief of a node enters it. `sim/monitors/fallbacks.ts` uses it to decide whether a fallback was justified. Each sample also
 * updates the health of the single machines.
 */

import type { Cluster, Machine } from './cluster.ts';
import { Health } from './health.ts';
import type { Micros, Schedule } from './schedule.ts';

const sampleIntervalUs = 25_000;
/** A node that needs this long for an input, or a link for a frame, is as good as unreachable for a request that cannot wait. */
const lateUs = 350_000;
/** The search for a detour lasts 250 ms, and its probe and the echo cross four links and the nodes between them. */
const detourLateUs = 250_000 / 4;
/** A node that lost data has polled the other members once it has reached them all for this long. */
const recoveryUs = 2_000_000;

/** What one node has observed of another, had it known the truth. Each time is minus infinity if that never happened. */
class View {
  /** When it last had no prompt path to the other, directly or through one node. */
  missedAt: Micros = Number.NEGATIVE_INFINITY;
  /** Since when it has had no path of any length or speed; infinity while it has one. */
  cutOffSince: Micros = Number.POSITIVE_INFINITY;
  /** The earlier periods without a path. */
  readonly cutOffs: { readonly since: Micros; readonly until: Micros }[] = [];
  /** When the other had last been cut off for a sustained time, or had announced its shutdown. */
  downAt: Micros = Number.NEGATIVE_INFINITY;
}

/** A node counts as down once no path has led to it for this long. The failure detector must take longer. */
export const SUSTAINED_US = 1_000_000;

export class Reachability {
  /** Since when all nodes have been running, and have had prompt direct links; infinity while they do not. */
  wholeSince: Micros = Number.POSITIVE_INFINITY;
  readonly health: Health = new Health();
  readonly #schedule: Schedule;
  readonly #cluster: Cluster;
  readonly #views: readonly (readonly View[])[];
  /** For each machine, since when it has reached all others. */
  readonly #reachesAllSince: Micros[];
  /** For each machine, each change of the number of members to which it had no prompt path, or that had lost data. */
  readonly #misses: readonly { readonly at: Micros; readonly count: number }[][];
  #sampledAt: Micros = 0;

  constructor(schedule: Schedule, cluster: Cluster) {
    const { machines } = cluster;
    this.#schedule = schedule;
    this.#cluster = cluster;
    this.#views = machines.map(() => machines.map(() => new View()));
    this.#misses = machines.map(() => []);
    this.#reachesAllSince = machines.map(() => Number.POSITIVE_INFINITY);
  }

  /** Samples the cluster, now and until the run ends. */
  watch(): void {
    this.sample();
    this.#schedule.after(sampleIntervalUs, () => this.watch());
  }

  /** Returns true if `from` lacked a prompt path to `to`, directly or through one node, at some time since `since`. */
  wasMissed(from: number, to: number, since: Micros): boolean {
    return this.#views[from]![to]!.missedAt >= since;
  }

  /** Returns true if, at some time since `since`, `to` had shut down, or had been cut off from `from` for `SUSTAINED_US`. */
  wasDown(from: number, to: number, since: Micros): boolean {
    return this.#views[from]![to]!.downAt >= since;
  }

  /** Returns the most members that a node missed at once within a period. */
  mostMissed(from: number, since: Micros, until: Micros): number {
    const misses = this.#misses[from]!.filter(({ at }) => at <= until);
    const first = Math.max(
      0,
      misses.findLastIndex(({ at }) => at <= since),
    );
    return Math.max(0, ...misses.slice(first).map(({ count }) => count));
  }

  /** Returns true if `from` had no path to `to` throughout a period. */
  wasCutOff(from: number, to: number, since: Micros, until: Micros): boolean {
    const { cutOffs, cutOffSince } = this.#views[from]![to]!;
    return cutOffSince <= since || cutOffs.some((period) => period.since <= since && until <= period.until);
  }

  sample(): void {
    const { machines, network } = this.#cluster;
    const { now } = this.#schedule;
    // A starved process may run only between two samples.
    const isRunning = (machine: Machine): boolean => hasRun(machine, this.#sampledAt);
    const running = maskOf(machines, isRunning);
    const answeringWithin = (us: Micros): number =>
      maskOf(machines, (one) => hasRun(one, now - us) && one.busyUntil - now < us);
    const [prompt, swift] = [answeringWithin(lateUs), answeringWithin(detourLateUs)];
    const present = maskOf(machines, ({ state }) => state === 'present');
    const linksOf = (test: (from: number, to: number) => boolean): number[] =>
      machines.map((a) =>
        maskOf(machines, (b) => a === b || (test(a.index, b.index) && test(b.index, a.index))),
      );
    const open = linksOf((from, to) => network.isOpen(from, to));
    const fast = linksOf((from, to) => network.isPrompt(from, to, this.#sampledAt, lateUs));
    const quick = linksOf((from, to) => network.isPrompt(from, to, this.#sampledAt, detourLateUs));
    let isWhole = (prompt & present) === present;
    for (const machine of machines) {
      const { index } = machine;
      this.health.sample(machine, this.#sampledAt, now);
      const direct = hasBit(prompt, index) ? fast[index]! & prompt : 0;
      const near = direct | (neighborsOf(direct & quick[index]! & swift, quick) & swift);
      // A node's own absence is no evidence about the others, so it then has the links that it could open.
      const first = isRunning(machine)
        ? open[index]!
        : maskOf(
            machines,
            (other) => !network.isCut(index, other.index) && !network.isCut(other.index, index),
          );
      const connected = closureOf(first & running, open, running) | (1 << index);
      for (const other of machines) {
        if (other === machine) continue;
        const view = this.#views[index]![other.index]!;
        if (!hasBit(near, other.index)) view.missedAt = now;
        if (hasBit(connected, other.index) && view.cutOffSince < now)
          view.cutOffs.push({ since: view.cutOffSince, until: this.#sampledAt });
        view.cutOffSince = hasBit(connected, other.index)
          ? Number.POSITIVE_INFINITY
          : Math.min(view.cutOffSince, now);
        if (now - view.cutOffSince >= SUSTAINED_US || other.hasShutDown) view.downAt = now;
      }
      const count = machines.filter(
        (other) =>
          other.state !== 'unborn' &&
          (this.wasMissed(index, other.index, now) ||
            this.health.had(other.index, ['recovering'], this.#sampledAt)),
      ).length;
      if (count !== this.#misses[index]!.at(-1)?.count) this.#misses[index]!.push({ at: now, count });
      this.#sampleRecovery(machine, isRunning(machine) && (connected & present) === present);
      if (hasBit(present, index)) isWhole &&= (direct & present) === present;
    }
    this.wholeSince = isWhole ? Math.min(this.wholeSince, now) : Number.POSITIVE_INFINITY;
    this.#sampledAt = now;
  }

  #sampleRecovery({ index, lostDataAt }: Machine, reachesAll: boolean): void {
    const { now } = this.#schedule;
    const since = reachesAll ? Math.min(this.#reachesAllSince[index]!, now) : Number.POSITIVE_INFINITY;
    this.#reachesAllSince[index] = since;
    const wasRecovering =
      lostDataAt >= this.#sampledAt || this.health.had(index, ['recovering'], this.#sampledAt);
    if (wasRecovering && now - Math.max(since, lostDataAt) < recoveryUs)
      this.health.add(index, 'recovering', this.#sampledAt, now);
  }
}

/** Returns true if the process has started, is not shutting down, and has had the CPU since a time. */
function hasRun({ ready, frozen, frozenAt }: Machine, since: Micros): boolean {
  return ready && (!frozen || frozenAt >= since);
}

// A set of machines is a bit mask of their indexes, and `links` has the set of each machine's neighbors.

function maskOf(machines: readonly Machine[], test: (machine: Machine) => boolean): number {
  let mask = 0;
  for (const machine of machines) if (test(machine)) mask |= 1 << machine.index;
  return mask;
}

function hasBit(mask: number, index: number): boolean {
  return (mask & (1 << index)) !== 0;
}

function neighborsOf(mask: number, links: readonly number[]): number {
  let neighbors = 0;
  for (let index = 0; index < links.length; index++) if (hasBit(mask, index)) neighbors |= links[index]!;
  return neighbors;
}

/** Returns the machines among `allowed` to which a path through those leads from `mask`. */
function closureOf(mask: number, links: readonly number[], allowed: number): number {
  const wider = neighborsOf(mask, links) & allowed;
  return wider === mask ? mask : closureOf(wider, links, allowed);
}
