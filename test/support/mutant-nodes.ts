/** Pumped clusters whose nodes have a mutant: by them a test shows that it would notice. */

import { loadMutant } from '../../sim/mutants/load.ts';
import type { PumpedOptions } from './pumped-cluster.ts';

/** Options for such a cluster. @param bug its name in `sim/mutants/`; undefined for sound nodes */
export async function nodesWithMutant(bug: string | undefined): Promise<Pick<PumpedOptions, 'nodeClass'>> {
  if (bug === undefined) return {};
  const { Node } = await loadMutant<typeof import('../../src/node/node.ts')>(bug, 'src/node/node.ts');
  return { nodeClass: Node };
}
