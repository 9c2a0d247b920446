/** One comparison of the paths to a peer: a probe leaves on each, and their echoes are timed. */

import type { NodeId } from '../../../ports/transport.ts';

export class ProbeRound {
  readonly number: number;
  /** Monotonic milliseconds. */
  readonly startedAt: number;
  /** The paths that have echoed, the fastest first. A path is named by its next hop, which for the direct one is the peer. */
  readonly echoed: NodeId[] = [];
  /** The paths on which a probe has left. */
  readonly probed: Set<NodeId> = new Set();
  readonly #pending: Set<NodeId> = new Set();
  readonly #marginMs: number;
  #endsAt: number;
  #sentAt: number;

  /**
   * @param marginMs a path is clearly slower than the fastest if it takes twice as long, and this much more
   * @param timeoutMs the round ends then if no path has echoed
   */
  constructor(number: number, now: number, marginMs: number, timeoutMs: number) {
    this.number = number;
    this.startedAt = this.#sentAt = now;
    this.#marginMs = marginMs;
    this.#endsAt = now + timeoutMs;
  }

  sent(hop: NodeId): void {
    this.probed.add(hop);
    this.#pending.add(hop);
  }

  echo(hop: NodeId, now: number): void {
    if (!this.#pending.delete(hop)) return;
    if (this.echoed.push(hop) === 1) this.#endsAt = now + (now - this.startedAt) + this.#marginMs;
  }

  /**
   * Returns the paths on which to probe again, if none has echoed for a while. A connection that has broken since may have lost a
   * probe or its echo. The round would then outlast the failure detector, and requests would fall back although a path works.
   */
  takeUnanswered(now: number, afterMs: number): readonly NodeId[] {
    if (this.echoed.length > 0 || now - this.#sentAt < afterMs) return [];
    this.#sentAt = now;
    return [...this.#pending];
  }

  unreachable(hop: NodeId): void {
    this.#pending.delete(hop);
  }

  /** Once this is true, the paths that have not echoed are cut or clearly slower than the fastest. */
  isOver(now: number): boolean {
    return this.#pending.size === 0 || now >= this.#endsAt;
  }
}
