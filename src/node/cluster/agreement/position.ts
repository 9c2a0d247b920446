/**
 * A position in the one sequence of topology epochs and changes of the cluster state. Each position is an instance of Paxos, whose
 * value raises either the epoch or the revision.
 */

export interface Position {
  /** The current topology epoch. Its voters are the acceptors. */
  readonly epoch: number;
  /** The current revision of the cluster state. */
  readonly revision: number;
}

/** Returns a negative number if `a` is earlier. */
export function comparePositions(a: Position, b: Position): number {
  return a.epoch - b.epoch || a.revision - b.revision;
}
