/**
 * The one definition of a node that cannot work. It records when each machine was impaired and why, from the state of the
 * simulated world and from the plan. No oracle has an excuse of its own for a node, and the belief of a node excuses nothing.
 *
 * The world is sampled, so a period begins at the last sample before its impairment, and ends at the first one after it.
 * What two nodes can tell each other is a property of the pair, which `reachability.ts` records.
 */

import type { Machine } from './cluster.ts';
import type { Micros } from './schedule.ts';

/**
 * - `stopped`: it has no process, or its process is starting or stopping.
 * - `paused`: its process is frozen, or short of CPU time.
 * - `degraded`: it is the target of a fault of a liveness plan, such as a hung disk.
 * - `unwritable`: its disk is full, or has failed a write or an fsync.
 * - `recovering`: it has lost data, and has not yet reached all other nodes for long.
 * - `joining`, `leaving`: the plan has begun to add or to remove it.
 * - `removed`: its process has ended while it was leaving. The others may have removed it, and then reject its connections.
 */
export type Impairment =
  'stopped' | 'paused' | 'degraded' | 'unwritable' | 'recovering' | 'joining' | 'leaving' | 'removed';

/** The impairments that may fail any request of a node's own clients. A recovering node uses the other replicas instead. */
export const FAULTS: readonly Impairment[] = ['stopped', 'paused', 'degraded', 'unwritable', 'removed'];
/** The impairments under which a node may turn its clients away, and may reach no majority. */
export const MOVES: readonly Impairment[] = ['joining', 'leaving'];

/** The part of a machine that shows its health. */
export type ObservedMachine = Pick<
  Machine,
  'index' | 'incarnation' | 'ready' | 'frozen' | 'frozenAt' | 'slowUs' | 'busyUntil' | 'hasWriteFailed'
> & { readonly disk: { readonly volume: { readonly bytesMax: number; readonly hasFailed?: boolean } } };

interface Period {
  readonly from: Micros;
  until: Micros;
}

export class Health {
  /** By the index of the machine. */
  readonly #periods: Map<Impairment, Period[]>[] = [];
  readonly #previous: Pick<Machine, 'incarnation' | 'ready' | 'frozen'>[] = [];

  /** Returns true if a machine had one of the impairments at some time in a period. */
  had(index: number, impairments: readonly Impairment[], from: Micros, until: Micros = Infinity): boolean {
    return impairments.some((impairment) =>
      this.#periods[index]?.get(impairment)?.some((period) => period.from <= until && from <= period.until),
    );
  }

  /** Records an impairment. By default, it never ends. */
  add(index: number, impairment: Impairment, from: Micros, until: Micros = Infinity): void {
    this.#periods[index] ??= new Map();
    const periods = this.#periods[index].getOrInsert(impairment, []);
    const last = periods.at(-1);
    if (last !== undefined && last.from <= from && from <= last.until)
      last.until = Math.max(last.until, until);
    else periods.push({ from, until });
  }

  /** Records what has impaired a machine between the previous sample and this one, however briefly. */
  sample(machine: ObservedMachine, since: Micros, now: Micros): void {
    const { index, incarnation, ready, frozen } = machine;
    const previous = this.#previous[index] ?? machine;
    this.#previous[index] = { incarnation, ready, frozen };
    const hasRestarted = incarnation !== previous.incarnation;
    if (hasRestarted || !ready || !previous.ready) this.add(index, 'stopped', since, now);
    if (hasRestarted && this.had(index, ['leaving'], since, now)) this.add(index, 'removed', since);
    const wasFrozen = frozen || previous.frozen || machine.frozenAt >= since;
    if (wasFrozen || machine.slowUs > 0 || machine.busyUntil > since) this.add(index, 'paused', since, now);
    const { bytesMax, hasFailed } = machine.disk.volume;
    if (bytesMax === 0 || hasFailed || machine.hasWriteFailed) this.add(index, 'unwritable', since, now);
  }
}
