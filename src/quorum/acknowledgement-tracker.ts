/**
 * Tracks a quorum write by node: which nodes were sent the row, which have stored it, and which fallback node
 * substitutes for which replica. `WriteCore` counts the quorum. On a new epoch, a new tracker inherits from
 * the old one, because an acknowledgement stays true in any epoch.
 */

import type { NodeId } from '../ports/transport.ts';
import type { Plan } from './plan.ts';
import { WriteCore, type WriteState } from './write-core.ts';

export class AcknowledgementTracker extends WriteCore {
  readonly plan: Plan;
  readonly #waiting: NodeId[] = [];
  /** The replicas that have acknowledged, one bit each in the order of `Plan.targets`. */
  #storedBits = 0;
  /** The fallback nodes that have acknowledged. */
  #fallbacksStored: NodeId[] | undefined = undefined;
  /** Maps each fallback node in use to the replica that it substitutes for. */
  #fallbacks: Map<NodeId, NodeId> | undefined = undefined;
  #nextFallback = 0;
  /** Restarted members that are sent the row again once they are reachable. The write waits for them. */
  #toResend: NodeId[] | undefined = undefined;
  /** Replicas that missed the row and have no fallback node. */
  missed: NodeId[] | undefined = undefined;

  /**
   * @param needed the acknowledgements required from the replica set that serves reads
   * @param neededOther those required from the second replica set, if there is one
   */
  constructor(plan: Plan, needed: number, neededOther: number) {
    super(plan, needed, neededOther);
    this.plan = plan;
  }

  /** Returns the bit of the replica for which `peer`'s acknowledgement counts. */
  bitOf(peer: NodeId): number {
    return bitOf(this.plan, this.targetOf(peer));
  }

  /** Records that the row was sent to a replica, or to a fallback node that has been assigned. */
  sent(peer: NodeId): void {
    this.#waiting.push(peer);
  }

  get waiting(): readonly NodeId[] {
    return this.#waiting;
  }

  /** Stops waiting for a peer that has replied or never will. Returns false if it was not awaited. */
  stopWaitingFor(peer: NodeId): boolean {
    const at = this.#waiting.indexOf(peer);
    if (at < 0) return false;
    this.#waiting.splice(at, 1);
    return true;
  }

  /** Records a remote node's acknowledgement. */
  storedBy(peer: NodeId): WriteState {
    const bit = bitOf(this.plan, peer);
    if (bit === 0) return this.storedByFallback(peer);
    this.#storedBits |= bit;
    return this.acknowledge(bit);
  }

  /**
   * Records the acknowledgement of a fallback node, possibly this node. It is ignored if the node substitutes
   * for no replica.
   */
  storedByFallback(peer: NodeId): WriteState {
    if (!this.isFallback(peer)) return this.state;
    this.#fallbacksStored ??= [];
    this.#fallbacksStored.push(peer);
    return this.acknowledge(this.bitOf(peer));
  }

  /**
   * Retracts the acknowledgement of a restarted peer, and waits for it again. Returns false if it had not
   * acknowledged.
   */
  onRestart(peer: NodeId): boolean {
    if (this.holds(peer)) this.#storedBits &= ~bitOf(this.plan, peer);
    else {
      const index = this.#fallbacksStored?.indexOf(peer) ?? -1;
      if (index < 0) return false;
      this.#fallbacksStored!.splice(index, 1);
    }
    this.retract(this.bitOf(peer));
    this.#waiting.push(peer);
    this.#toResend ??= [];
    this.#toResend.push(peer);
    return true;
  }

  /** Returns true, once, if the row must be resent to a peer that has become reachable. */
  takeResend(peer: NodeId): boolean {
    const at = this.#toResend?.indexOf(peer) ?? -1;
    if (at < 0) return false;
    this.#toResend!.splice(at, 1);
    return this.#waiting.includes(peer);
  }

  /** Returns true if a replica has missed the row. It then no longer counts as failed, and the caller must send it the row. */
  takeMissed(peer: NodeId): boolean {
    const at = this.missed?.indexOf(peer) ?? -1;
    if (at < 0) return false;
    this.missed!.splice(at, 1);
    this.regain(bitOf(this.plan, peer));
    return true;
  }

  /** Returns true if a remote replica has acknowledged the row. */
  holds(peer: NodeId): boolean {
    return (this.#storedBits & bitOf(this.plan, peer)) !== 0;
  }

  /** Returns the replica that `peer` substitutes for, or `peer` itself. */
  targetOf(peer: NodeId): NodeId {
    return this.#fallbacks?.get(peer) ?? peer;
  }

  isFallback(peer: NodeId): boolean {
    return this.#fallbacks?.has(peer) ?? false;
  }

  /** Returns the plan's next unused fallback node. */
  nextFallback(): NodeId | undefined {
    const { fallbacks } = this.plan;
    while (this.#nextFallback < fallbacks.length) {
      const peer = fallbacks[this.#nextFallback++]!;
      if (!this.isFallback(peer)) return peer;
    }
    return undefined;
  }

  /** Assigns a fallback node to a replica. The replica's bit can then still be acknowledged. */
  assignFallback(peer: NodeId, target: NodeId): void {
    this.#fallbacks ??= new Map();
    this.#fallbacks.set(peer, target);
  }

  // Epoch changes.

  /** Returns true if an awaited fallback node is a replica under `plan`, which makes its reply ambiguous. */
  isAmbiguousUnder(plan: Plan): boolean {
    return this.#waiting.some((peer) => this.isFallback(peer) && plan.targets.includes(peer));
  }

  /** Returns true if the row is, or may later be, stored on a node that does not count under `plan`. */
  leavesBehind({ targets }: Plan): boolean {
    const isLeft = (peer: NodeId): boolean => !targets.includes(this.targetOf(peer));
    if (this.#waiting.some(isLeft) || (this.#fallbacksStored?.some(isLeft) ?? false)) return true;
    return this.plan.targets.some((peer) => this.holds(peer) && !targets.includes(peer));
  }

  /**
   * Copies the state of a remote replica from the previous tracker: acknowledged, awaited, or covered by a
   * fallback node. Returns false if there is none, in which case the row must be sent.
   * @param dropOutstanding true if replies to earlier messages are no longer awaited
   */
  inherit(target: NodeId, before: AcknowledgementTracker, dropOutstanding: boolean): boolean {
    if (before.holds(target)) {
      this.storedBy(target);
      return true;
    }
    if (dropOutstanding) return false;
    if (before.#waiting.includes(target) && !before.isFallback(target)) {
      this.sent(target);
      if (before.#toResend?.includes(target)) {
        this.#toResend ??= [];
        this.#toResend.push(target);
      }
      return true;
    }
    return this.#inheritFallback(target, before);
  }

  #inheritFallback(target: NodeId, before: AcknowledgementTracker): boolean {
    for (const [peer, substituted] of before.#fallbacks ?? []) {
      if (substituted !== target || this.plan.targets.includes(peer)) continue;
      const isStored = before.#fallbacksStored?.includes(peer) ?? false;
      if (!isStored && !before.#waiting.includes(peer)) continue;
      this.assignFallback(peer, target);
      if (isStored) this.storedByFallback(peer);
      else this.sent(peer);
      return true;
    }
    return false;
  }
}

/** Returns the bit of a replica, or 0 for any other node. */
function bitOf({ targets }: Plan, id: NodeId): number {
  const at = targets.indexOf(id);
  return at < 0 ? 0 : 1 << at;
}
