/** What a guided tour consists of: steps, their actions, and the output that an action shows. */

import type { Translated } from './messages.ts';
import type { Fault, TourCluster } from './tour-cluster.ts';

/** A string is the same in both languages. */
export type Cell = string | Translated;

export interface Table {
  readonly head: readonly Cell[];
  readonly rows: readonly (readonly Cell[])[];
}

/** A line of a transcript, a sentence about a measurement, or a table. */
export type Output = { readonly line: Cell } | { readonly note: Translated } | Table;

/**
 * One action of a step.
 * @param preview shows output while the action runs. The next call, or the result, replaces it.
 */
export type Action = (
  cluster: TourCluster,
  preview: (outputs: readonly Output[]) => void,
) => Promise<readonly Output[]>;

export interface Step {
  /** `{0}` is replaced with the node that served the page, and `{1}` and higher with the others. */
  readonly description: Translated;
  readonly actions: readonly Action[];
}

export interface Tour {
  /** Its part of the link `#trial/id`. The manual links to it. */
  readonly id: string;
  readonly name: Translated;
  /** The page of the manual that explains it. */
  readonly manual: string;
  readonly steps: readonly Step[];
}

export const NODE: Translated = ['Node', '노드'];
export const ELAPSED: Translated = ['After', '경과 시간'];
export const NO_ANSWER: Translated = ['no answer', '응답 없음'];

export function note(en: string, ko: string): Output {
  return { note: [en, ko] };
}

/**
 * Returns an action that runs a command on the node with this index. See `TourCluster.run` for the other
 * parameters.
 */
export function at(node: number, policy: string, command: string, expected: string): Action {
  return async (cluster) => [await cluster.run(cluster.nodeIds[node]!, policy, command, expected)];
}

/**
 * Returns an action that applies `fault` to the nodes with indices from `first` up to, but excluding, `end`.
 */
export function inject(fault: Fault, first: number, end: number = first + 1): Action {
  return async (cluster) => {
    await cluster.inject(fault, cluster.nodeIds.slice(first, end));
    return [];
  };
}
