/**
 * Delays the installation of an epoch that drops members, so that they leave gracefully.
 *
 * A remaining member keeps its connections until the departing members know the epoch. A departing member
 * finishes its own requests, announces the new epoch number, and keeps serving as a replica of the previous
 * epoch until the remaining members know the new one. Slower members need it until then for requests that
 * involve all replicas (W=N or N=1). Every wait has a timeout.
 */

import type { Topology } from '../../topology/topology.ts';
import type { Link } from '../peers/links.ts';
import type { NodeContext } from '../shared/context.ts';
import type { TopologyWatch } from './topology-watch.ts';

/**
 * How long departing members have to confirm the epoch, and how long they then wait for the remaining
 * members. Milliseconds.
 */
const goodbyeMs = 2000;
/** Interval for resending the epoch to departing members, in milliseconds. */
const goodbyeAgainMs = 300;
/** How long a departing node lets its requests finish, in milliseconds. Less than `leaveTimeoutMs`. */
const finishMs = 1200;

/** A later epoch that is not yet installed. */
export interface Coming {
  readonly topology: Topology;
  readonly value: Uint8Array;
  isStored: boolean;
  /** Monotonic time at which it became durable; 0 before. */
  storedAt: number;
  storeAgainAt: number;
}

export class GracefulLeave {
  readonly #context: NodeContext;
  readonly #watch: TopologyWatch;
  readonly #isBusy: () => boolean;
  /** The epoch last sent to departing members, and when to resend it. */
  #told: Coming | undefined = undefined;
  #tellAt = 0;
  /** Monotonic time at which this node, if departing, announced the new epoch number. */
  #shownAt: number | undefined = undefined;

  /** @param isBusy returns true while client requests are in flight */
  constructor(context: NodeContext, watch: TopologyWatch, isBusy: () => boolean) {
    this.#context = context;
    this.#watch = watch;
    this.#isBusy = isBusy;
  }

  /** True once this node has announced its departure. That is irreversible, and it starts no new work. */
  get isGoing(): boolean {
    return this.#shownAt !== undefined;
  }

  /** Returns true if a stored epoch may be installed, as far as departing members are concerned. */
  isOver(coming: Coming, now: number): boolean {
    const { topology, storedAt, value } = coming;
    if (!topology.has(this.#context.self)) return this.#mayGo(coming, now);
    const going = this.#unaware(topology, false);
    if (going.length === 0 || now - storedAt >= goodbyeMs) return true;
    if (coming !== this.#told || now >= this.#tellAt) {
      this.#told = coming;
      this.#tellAt = now + goodbyeAgainMs;
      for (const link of going) this.#watch.tell(link, now, value);
    }
    return false;
  }

  #mayGo({ topology, storedAt }: Coming, now: number): boolean {
    if (this.#shownAt === undefined) {
      if (this.#isBusy() && now - storedAt < finishMs) return false;
      this.#shownAt = now;
      const { flights, links } = this.#context;
      flights.expireAll();
      links.epoch = topology.epoch;
      links.announce();
    }
    return now - this.#shownAt >= goodbyeMs || this.#unaware(topology, true).length === 0;
  }

  /** Returns the connected members, either remaining or departing, that have not reported the epoch yet. */
  #unaware(topology: Topology, staying: boolean): Link[] {
    const { epoch } = topology;
    return [...this.#context.links.all()].filter((link) => {
      const isMeant = topology.has(link.member.id) === staying && link.up;
      return isMeant && this.#watch.epochOf(link) < epoch;
    });
  }
}
