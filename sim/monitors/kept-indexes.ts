/**
 * Checks that a new epoch leaves a node the index of each large collection that it stores before and after. The oracles of
 * collections check that such an index gives the right answers.
 */

import { Node } from '../../src/node/node.ts';
import { rowKeyOf, rowKeySlot } from '../../src/rows/key.ts';
import type { Topology } from '../../src/topology/topology.ts';
import type { Finding } from '../oracles/oracle.ts';
import { FAMILIES } from '../plans/collection-plan.ts';
import type { NodeFactory } from '../world/cluster.ts';

/** Returns a factory whose nodes add their violations to `findings`. */
export function withIndexCheck(factory: NodeFactory, findings: Finding[]): NodeFactory {
  return (options, ports) => {
    const node = factory(options, ports);
    if (!(node instanceof Node)) return node;
    const { collections } = node.groups.environment.context;
    const adopt = collections.topologyChanged!.bind(collections);
    collections.topologyChanged = (before, next) => {
      const isStored = (key: string, topology: Topology): boolean =>
        topology.isHolder(topology.read.partitionOfSlot(rowKeySlot(rowKeyOf(key))), node.id);
      const isCached = (key: string): boolean => collections.isCached(rowKeyOf(key));
      const kept = FAMILIES.filter((key) => isCached(key) && isStored(key, before) && isStored(key, next));
      adopt(before, next);
      for (const key of kept.filter((each) => !isCached(each)))
        findings.push({
          oracle: 'indexes',
          text: `${node.id} discarded the index of ${key} in epoch ${next.epoch}`,
        });
    };
    return node;
  };
}
