/**
 * Whether the cluster may hold acknowledged writes that a quorum read at this node misses.
 *
 * The other side of a network partition takes writes at fallback nodes, or under W=1. They are unseen while a member is
 * unreachable, and afterwards until its hints are delivered. A member's hint watermark passes the end of the outage only then.
 */

import type { NodeId } from '../../../ports/transport.ts';
import type { Links } from '../../cluster/peers/links.ts';

/** Members that start at different times are not a network partition. In milliseconds. */
const startMs = 10_000;

export class UnseenWrites {
  readonly #links: Links;
  /** Monotonic time of the first tick. */
  #startedAt: number | undefined = undefined;
  /** The timestamp time at which a member was last suspected or down; undefined once all hints of then are delivered. */
  #outageAt: number | undefined = undefined;

  constructor(links: Links) {
    this.#links = links;
  }

  get mayExist(): boolean {
    if (this.#outageAt !== undefined) return true;
    // A member that has announced its shutdown takes no writes.
    for (const { live, status } of this.#links.all()) if (!live && status !== 'left') return true;
    return false;
  }

  /** @param time the current time, as timestamps have it */
  tick(now: number, time: number, watermarkOf: (member: NodeId) => number, self: NodeId): void {
    this.#startedAt ??= now;
    if (now - this.#startedAt < startMs) return;
    for (const { status } of this.#links.all())
      if (status === 'suspect' || status === 'down') this.#outageAt = time;
    const outageAt = this.#outageAt;
    if (outageAt === undefined || watermarkOf(self) <= outageAt) return;
    const isDelivered = [...this.#links.all()].every(({ member }) => watermarkOf(member.id) > outageAt);
    if (isDelivered) this.#outageAt = undefined;
  }
}
