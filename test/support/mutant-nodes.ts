/** Builds pumped clusters from a mutant, so that a test can show that it detects the bug. */

import { loadMutant } from '../../sim/mutants/load.ts';
import type { PumpedOptions } from './pumped-cluster.ts';

/** @param mutant its name in `sim/mutants/`; undefined for the original code */
export async function nodesWithMutant(mutant: string | undefined): Promise<Pick<PumpedOptions, 'nodeClass'>> {
  if (mutant === undefined) return {};
  const { Node } = await loadMutant<typeof import('../../src/node/node.ts')>(mutant, 'src/node/node.ts');
  return { nodeClass: Node };
}
