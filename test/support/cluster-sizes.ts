/**
 * Runs a suite on three nodes and on five. Three nodes have one log. Five have several, so pipelines, transactions and
 * scripts span groups.
 */

import { describe, type TestOptions } from 'node:test';

/** Defines the suite once for each size. `--test-name-pattern 'on 5 nodes'` of `node --test` selects one. */
export function describeOnEachSize(
  name: string,
  suite: (nodeCount: number) => void,
  options: TestOptions = {},
): void {
  for (const nodeCount of [3, 5]) describe(`${name}, on ${nodeCount} nodes`, options, () => suite(nodeCount));
}
