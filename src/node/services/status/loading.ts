/**
 * The phases of a node from its start until it is ready.
 *
 * - `loading`: it has not yet been able to serve the default policy. Redis clients know this state from a Redis that reads
 *   its dump, and wait or retry until it ends.
 * - `catching-up`: it serves through the leaders, but lacks writes that it missed. It fails its readiness check, so that a
 *   rolling restart does not stop the next node yet.
 * - `serving`.
 *
 * A node never returns to an earlier phase, even if it loses its quorum or falls behind. Readiness therefore cannot flap
 * with the load.
 */

import { quorumOf } from '../../../policy/policy.ts';
import type { NodeApi } from '../../api/api.ts';
import { DISK_RECORD_WAIT_MS } from '../../cluster/identity/peer-records.ts';
import { partitionsWithoutQuorum } from './availability.ts';

/** A peer that has just started serves no reads while it waits for the members that are down. */
const peerStartMs = DISK_RECORD_WAIT_MS + 250;
/** After this many milliseconds it is enough to serve any policy, since the other members may not return soon. */
const graceMs = 10_000;

export class Loading {
  phase: 'loading' | 'catching-up' | 'serving' = 'loading';
  readonly #node: NodeApi;
  readonly #startedAt: number;
  /** Monotonic time since which every partition has had a quorum. */
  #quorumSince: number | undefined = undefined;

  constructor(node: NodeApi) {
    this.#node = node;
    this.#startedAt = node.monotonic();
  }

  get isLoading(): boolean {
    return this.phase === 'loading';
  }

  /** True if the node is loading but has its quorum, so that it will serve within about a second. */
  get isAlmostDone(): boolean {
    return this.isLoading && this.#quorumSince !== undefined;
  }

  /** Updates `phase`. Call it several times a second, from the start of the node until it is `serving`. */
  check(): void {
    if (this.phase === 'loading' && this.#canServe()) this.phase = 'catching-up';
    if (this.phase === 'catching-up' && this.#node.groupsCatchingUp === 0) this.phase = 'serving';
  }

  #canServe(): boolean {
    const node = this.#node;
    const now = node.monotonic();
    if (node.upgradeWaitsFor !== undefined) {
      // With all members present, the conversion is brief. If it stalls, the operator needs the node's status.
      const isBrief = node.upgradeWaitsFor.length === 0 && now - this.#startedAt < graceMs;
      this.#quorumSince = isBrief ? now : undefined;
      return false;
    }
    if (!node.cluster.hasState) return false;
    const members = node.members();
    const liveCount = members.filter(({ live }) => live).length;
    if (partitionsWithoutQuorum(node) === 0) {
      this.#quorumSince ??= now;
      return liveCount === members.length || now - this.#quorumSince >= peerStartMs;
    }
    this.#quorumSince = undefined;
    if (now - this.#startedAt < graceMs) return false;
    const n = node.replicas;
    return node
      .policies()
      .some(({ policy: { r, w } }) => Math.min(quorumOf(r, n), quorumOf(w, n)) <= liveCount);
  }
}
