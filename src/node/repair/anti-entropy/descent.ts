/**
 * Records the latest comparisons that found differing rows, with the path through the Merkle tree that led to
 * them. Used only for display.
 */

import type { NodeId } from '../../../ports/transport.ts';
import type { DescentStatus } from '../../api/status.ts';
import type { PartitionOutcome } from './outcome.ts';
import { nodeFirst, nodeLevel, partitionRoot } from './tree.ts';

const recentMax = 4;

interface Descent {
  readonly peer: NodeId;
  readonly outcome: PartitionOutcome;
  readonly at: number;
}

export class Descents {
  readonly #partitionCount: number;
  /** Newest first. */
  #recent: readonly Descent[] = [];

  constructor(partitionCount: number) {
    this.#partitionCount = partitionCount;
  }

  /** Records a finished comparison. @param at monotonic milliseconds */
  record(peer: NodeId, outcome: PartitionOutcome, at: number): void {
    if (outcome.differing === 0 || outcome.descent === undefined) return;
    this.#recent = [{ peer, outcome, at }, ...this.#recent.slice(0, recentMax - 1)];
  }

  status(now: number): DescentStatus[] {
    return this.#recent.map(({ peer, outcome, at }) => ({
      peer,
      partition: outcome.partition,
      ageMs: Math.round(now - at),
      levels: this.#levelsOf(outcome),
      rowsDiffering: outcome.differing,
      rowsSent: outcome.rowsSent,
      rowsTaken: outcome.rowsTaken,
    }));
  }

  #levelsOf({ partition, descent }: PartitionOutcome): DescentStatus['levels'] {
    const root = partitionRoot(partition, this.#partitionCount);
    // Indexed by tree level, leaves first. Levels that are not compared are holes, which `flatMap` skips.
    const levels = descent!.flatMap((firsts, level) => [
      {
        of: 2 ** (nodeLevel(root) - level),
        differing: firsts.map((first) => (first - nodeFirst(root)) / 2 ** level),
      },
    ]);
    return levels.reverse();
  }
}
