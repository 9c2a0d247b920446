/** Tells plans, in-flight requests and services that a peer's liveness or slowness has changed. */

import type { Link, LinkEvents } from '../cluster/peers/links.ts';
import type { Lanes } from './lanes.ts';
import type { Services } from './services.ts';
import type { SharedParts } from './shared-parts.ts';

export class PeerLiveness implements LinkEvents {
  readonly #shared: SharedParts;
  readonly #lanes: Lanes;
  readonly #services: Services;

  constructor(shared: SharedParts, lanes: Lanes, services: Services) {
    this.#shared = shared;
    this.#lanes = lanes;
    this.#services = services;
  }

  livenessChanged(link: Link): void {
    const { inFlight } = this.#shared;
    this.#lanes.invalidatePlans();
    if (link.live) inFlight.peerRecovered(link.member.id);
    // A peer that announced its shutdown still finishes its requests, so it counts as lost only when its
    // connection closes.
    else if (!link.up || link.status !== 'left') inFlight.peerLost(link.member.id);
    for (const listener of this.#services.listeners) listener.livenessChanged?.(link);
  }

  slownessChanged(): void {
    this.#lanes.invalidatePlans();
    this.#lanes.clusterLane.groups.directory.invalidate();
  }
}
