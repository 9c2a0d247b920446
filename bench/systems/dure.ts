/** Dure as a measured system: a cluster with the given durability, or one node with the memory engine. */

import { startNodes } from './dure-nodes.ts';
import { ask } from './processes.ts';
import { type Starter, type System, type SystemStart, target } from './system.ts';

export const startDure: Starter = (options) => startCheckout(options);

/** Dure of another checkout, which may share the packages of this one. */
export async function startBefore(options: SystemStart, source: string): Promise<System> {
  const system = await startCheckout(options, source);
  return { ...system, name: 'before', label: `${system.label}, before` };
}

async function startCheckout(options: SystemStart, source?: string): Promise<System> {
  const {
    durability,
    isRead,
    directory,
    isProfiled = false,
    isCounted = false,
    dureFlags = [],
    isBuilt = false,
    nodes = 3,
  } = options;
  const isMemory = durability === 'memory';
  const { respPorts, httpPorts, processes, counted } = await startNodes({
    count: isMemory ? 1 : nodes,
    directory,
    settings: { storage: isMemory ? { engine: 'memory' } : { durability } },
    flags: dureFlags,
    isProfiled,
    isCounted,
    isBuilt,
    source,
    embed: options.embed,
  });
  let currentPolicy: string | undefined;
  return {
    name: 'dure',
    label: isMemory
      ? 'Dure, 1 node, memory'
      : isRead
        ? `Dure, ${nodes} nodes, N=3`
        : `Dure, ${nodes} nodes, W=2, ${durability}`,
    protocol: 'resp',
    targets: respPorts.map((port) => target(port)),
    httpTargets: httpPorts.map((port) => target(port)),
    waitReplicas: 0,
    processes,
    counted,
    setPolicy: async (policy) => {
      if (policy === currentPolicy) return;
      const words = policy === undefined ? ['UNSET', ''] : ['SET', '', ...policy.split(' ')];
      const reply = await ask(respPorts[0]!, 'DURE.POLICY', ...words);
      if (reply.startsWith('-')) throw new Error(`DURE.POLICY ${words.join(' ')}: ${reply}`);
      currentPolicy = policy;
    },
  };
}
