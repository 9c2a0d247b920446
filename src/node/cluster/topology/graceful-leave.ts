/**
 * Delays the installation of an epoch that drops members, so that they leave gracefully.
 *
 * A remaining member keeps its connections until the departing members know the epoch. A departing member
 * finishes its own requests, announces the new epoch number, and keeps serving as a replica of the previous
 * epoch until the remaining members know the new one. Slower members need it until then for requests that
 * involve all replicas (W=N or N=1). Every wait has a timeout.
 */

import type { Topology } from '../../../topology/topology.ts';
import type { Link } from '../peers/links.ts';
import type { TopologyContext } from './dependencies.ts';
import type { EpochTracker } from './epoch-tracker.ts';

/**
 * How long departing members have to confirm the epoch, and how long they then wait for the remaining
 * members. Milliseconds.
 */
const leaveTimeoutMs = 2000;
/** Interval for resending the epoch to departing members, in milliseconds. */
const resendMs = 300;
/** How long a departing node lets its requests finish, in milliseconds. Less than `leaveTimeoutMs`. */
const drainMs = 1200;

/** A later epoch that is not yet installed. */
export interface PendingEpoch {
  readonly topology: Topology;
  readonly value: Uint8Array;
  isStored: boolean;
  /** Monotonic time at which it became durable; 0 before. */
  storedAt: number;
  storeAgainAt: number;
}

export class GracefulLeave {
  readonly #context: TopologyContext;
  readonly #tracker: EpochTracker;
  readonly #isBusy: () => boolean;
  /** The epoch last sent to departing members, and when to resend it. */
  #sent: PendingEpoch | undefined = undefined;
  #resendAt = 0;
  /** Monotonic time at which this node, if departing, announced the new epoch number. */
  #announcedAt: number | undefined = undefined;

  /** @param isBusy returns true while clients are being drained, or their requests are in flight */
  constructor(context: TopologyContext, tracker: EpochTracker, isBusy: () => boolean) {
    this.#context = context;
    this.#tracker = tracker;
    this.#isBusy = isBusy;
  }

  /** True once this node has announced its departure. That is irreversible, and it starts no new work. */
  get isDeparting(): boolean {
    return this.#announcedAt !== undefined;
  }

  /** Returns true if a stored epoch may be installed, as far as departing members are concerned. */
  mayInstall(pending: PendingEpoch, now: number): boolean {
    const { topology, storedAt, value } = pending;
    if (!topology.has(this.#context.self)) return this.#mayDepart(pending, now);
    const departing = this.#unconfirmed(topology, false);
    if (departing.length === 0 || now - storedAt >= leaveTimeoutMs) return true;
    if (pending !== this.#sent || now >= this.#resendAt) {
      this.#sent = pending;
      this.#resendAt = now + resendMs;
      for (const link of departing) this.#tracker.sendEpoch(link, now, value);
    }
    return false;
  }

  #mayDepart({ topology, storedAt }: PendingEpoch, now: number): boolean {
    if (this.#announcedAt === undefined) {
      if (this.#isBusy() && now - storedAt < drainMs) return false;
      this.#announcedAt = now;
      const { inFlight, links } = this.#context;
      inFlight.expireAll();
      links.frames.epoch = topology.epoch;
      links.announce();
    }
    return now - this.#announcedAt >= leaveTimeoutMs || this.#unconfirmed(topology, true).length === 0;
  }

  /** Returns the connected members, either remaining or departing, that have not reported the epoch yet. */
  #unconfirmed(topology: Topology, staying: boolean): Link[] {
    const { epoch } = topology;
    return [...this.#context.links.all()].filter((link) => {
      const isSelected = topology.has(link.member.id) === staying && link.up;
      return isSelected && this.#tracker.epochOf(link) < epoch;
    });
  }
}
