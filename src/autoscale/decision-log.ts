/**
 * A bounded log of the controller's decisions and their reasons. The controller repeats the same decision
 * every few seconds for hours, so only changes are recorded.
 */

import type { Measure } from './load.ts';

export type Action = 'grow' | 'shrink' | 'hold';

/**
 * The reason for a decision:
 *
 * - `unknown`: no node reports the topology, or too few report their load.
 * - `under-way`, `cooling-down`: a change is in progress, or ended recently.
 * - `obstacle`: a change would block on an unreachable member.
 * - `bottleneck`: one slot or the wide leader is the limit, so another node would not help.
 * - `in-band`: the cluster has the right size.
 * - `above`, `below`: the load is outside the band, but not yet for long enough.
 * - `at-ceiling`, `at-floor`: the maximum or minimum size prevents a change.
 * - `samples-missing`: a node may be surplus, but not every node reports its load.
 * - `none-removable`: a node is surplus, but none can be removed.
 * - `failed`: the change could not be started and will be retried.
 * - `below-floor`: the cluster is below its minimum size.
 * - `vacancy`: a node was lost, and a new one takes its place.
 * - `load`: the load requires the change.
 */
export type DecisionCode =
  | 'unknown'
  | 'under-way'
  | 'cooling-down'
  | 'obstacle'
  | 'bottleneck'
  | 'in-band'
  | 'above'
  | 'below'
  | 'at-ceiling'
  | 'at-floor'
  | 'samples-missing'
  | 'none-removable'
  | 'failed'
  | 'below-floor'
  | 'vacancy'
  | 'load';

export interface Decision {
  /** The time passed with the observation, in milliseconds. */
  readonly at: number;
  readonly action: Action;
  readonly code: DecisionCode;
  /** The node to decommission; empty unless the action is `shrink`. */
  readonly node: string;
  /** A readable explanation, with the measurements behind it. */
  readonly reason: string;
  /** Number of members. */
  readonly nodes: number;
  readonly epoch: number | undefined;
  readonly measures: readonly Measure[];
}

export class DecisionLog {
  readonly #entriesMax: number;
  #entries: Decision[] = [];
  #about = '';

  /** @param entriesMax older entries are dropped */
  constructor(entriesMax: number) {
    this.#entriesMax = entriesMax;
  }

  /** Oldest first. */
  get entries(): readonly Decision[] {
    return this.#entries;
  }

  /**
   * Appends a decision unless it repeats the previous one for the same reason.
   *
   * @param about distinguishes reasons that share a code
   * @returns true if the decision was appended
   */
  add(decision: Decision, about: string): boolean {
    const last = this.#entries.at(-1);
    const same =
      last !== undefined &&
      last.action === decision.action &&
      last.code === decision.code &&
      last.node === decision.node &&
      this.#about === about;
    if (same) return false;
    this.#about = about;
    this.#entries.push(decision);
    if (this.#entries.length > this.#entriesMax) this.#entries.shift();
    return true;
  }
}
