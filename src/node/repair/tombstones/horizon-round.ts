/**
 * The state machine of one attempt to raise a partition's tombstone horizon. It chooses the next step from
 * the replicas' replies, and has no I/O or timers.
 *
 * 1. *settle*: the replicas run anti-entropy.
 * 2. *fence*: each raises its fence, and from then on rejects late rows at or below that time.
 * 3. *prove*: they compare again.
 * 4. *commit*: if all are equal, that time becomes the horizon, and older tombstones may be collected.
 *
 * A difference or a missing replica aborts the round. The horizon is unchanged, and any raised fence stays,
 * which is harmless.
 *
 * Equality after the fence is permanent: behind its fence, a replica accepts a row only from another replica
 * that holds it, so a row that none holds cannot appear.
 */

import type { NodeId } from '../../../ports/transport.ts';

export type HorizonStep = 'settle' | 'fence' | 'prove' | 'commit' | 'done' | 'abandoned';

export class HorizonRound {
  readonly partition: number;
  /** The target horizon, in timestamp milliseconds. */
  readonly time: number;
  /** The other replicas. */
  readonly peers: readonly NodeId[];
  step: HorizonStep = 'settle';
  /** Why the round was aborted, and the member responsible. */
  reason = '';
  heldBy: NodeId = '';
  readonly #replied: Set<NodeId> = new Set();

  constructor(partition: number, time: number, peers: readonly NodeId[]) {
    this.partition = partition;
    this.time = time;
    this.peers = peers;
    if (peers.length === 0) this.step = 'fence';
  }

  get isOver(): boolean {
    return this.step === 'done' || this.step === 'abandoned';
  }

  /** Peers that have not replied in this step. */
  get missing(): NodeId[] {
    return this.peers.filter((peer) => !this.#replied.has(peer));
  }

  /**
   * Records a completed comparison with a peer.
   * @param oldestDifference the lowest timestamp time among the winning versions of differing rows; Infinity
   *   if none differed
   * @returns true if the step is complete
   */
  compared(peer: NodeId, oldestDifference: number): boolean {
    if (this.step !== 'settle' && this.step !== 'prove') return false;
    // Differences above the target horizon do not matter, since those rows will not be collected.
    if (this.step === 'prove' && oldestDifference <= this.time) {
      this.abandon(peer, 'a row differed');
      return false;
    }
    return this.#countReply(peer);
  }

  /**
   * Records that a replica ('' for this node) raised its fence durably. @returns true if the step is complete
   */
  fenced(peer: NodeId): boolean {
    if (this.step !== 'fence') return false;
    return this.#countReply(peer);
  }

  /**
   * Counts a reply and advances the step once all have arrived. The fence step also waits for the local
   * fence.
   */
  #countReply(peer: NodeId): boolean {
    this.#replied.add(peer);
    if (this.missing.length > 0 || (this.step === 'fence' && !this.#replied.has(''))) return false;
    this.#replied.clear();
    this.step = this.#next();
    return true;
  }

  #next(): HorizonStep {
    if (this.step === 'settle') return 'fence';
    if (this.step === 'fence') return this.peers.length === 0 ? 'commit' : 'prove';
    return 'commit';
  }

  /** Aborts the round, for example because a replica is unavailable, rejected a step or timed out. */
  abandon(peer: NodeId, reason: string): void {
    if (this.isOver) return;
    this.step = 'abandoned';
    this.heldBy = peer;
    this.reason = reason;
  }

  committed(): void {
    this.step = 'done';
  }
}
