/**
 * Issues this process's ballots. They differ only in their round, so all slot groups together use a handful of
 * ballot objects, which stay in the CPU cache. Every message about a record compares its ballot several times.
 */

import type { Ballot } from '../../paxos/ballot.ts';
import type { NodeId } from '../../ports/transport.ts';

/** Ballots of higher rounds are not shared. */
const sharedRoundsMax = 1024;

export class Ballots {
  readonly #node: NodeId;
  readonly #draw: number;
  /** The latest round issued for each group. No ballot may be issued twice for one group. */
  readonly #rounds: Uint32Array;
  readonly #byRound: Map<number, Ballot> = new Map();

  /** @param draw random, to tell these ballots from those of the node's earlier processes */
  constructor(node: NodeId, draw: number, groupCount: number) {
    this.#node = node;
    this.#draw = draw;
    this.#rounds = new Uint32Array(groupCount);
  }

  /** Returns a new ballot for the group, with a round above `above`. */
  next(group: number, above: number): Ballot {
    const round = Math.max(above, this.#rounds[group]!) + 1;
    this.#rounds[group] = round;
    const ballot = this.#byRound.get(round) ?? { round, node: this.#node, draw: this.#draw };
    if (round <= sharedRoundsMax) this.#byRound.set(round, ballot);
    return ballot;
  }
}
