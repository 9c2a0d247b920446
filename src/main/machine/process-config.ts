/** The configuration and the data directory of one of a machine's several processes. */

import { dirname, join } from 'node:path';
import { httpAddresses } from '../../base/address.ts';
import { memberIdOf } from '../../ring/machines.ts';
import { ownPortsOf, processOf } from '../../topology/processes.ts';
import type { NodeConfig } from '../config/config.ts';
import type { MemberConfig } from '../config/schema.ts';
import { bootstrapSites } from '../config/sites.ts';

/** The first process has the machine's data directory, and each further one a directory in it. */
const directoryPrefix = 'process-';

/** Returns the further process that has a directory of this name, if any. */
export function processOfDirectory(name: string): number | undefined {
  const process = Number(name.slice(directoryPrefix.length));
  return process > 1 && name === `${directoryPrefix}${process}` ? process : undefined;
}

export function machineDirectoryOf({ nodeId, dataDir }: NodeConfig): string {
  return processOf(nodeId) === 1 ? dataDir : dirname(dataDir);
}

/** Returns the configuration of one of a machine's several processes. A further process is a joining node. */
export function processConfigOf(machine: NodeConfig, process: number): NodeConfig {
  const ports = ownPortsOf(machine.self, process);
  if (process === 1) return { ...machine, respListenPort: ports.respPort };
  const self: MemberConfig = { ...machine.self, ...ports, id: memberIdOf(machine.nodeId, process) };
  return {
    ...machine,
    nodeId: self.id,
    dataDir: join(machine.dataDir, `${directoryPrefix}${process}`),
    self,
    respListenPort: self.respPort,
    members: [self],
    sites: bootstrapSites({}, [self]),
    join: [...httpAddresses([machine.self, ...machine.members]), ...machine.join],
  };
}

/** Returns true for a process that runs only to leave the cluster, because `processes` was lowered. */
export function isSurplus({ nodeId, processes }: NodeConfig): boolean {
  return processOf(nodeId) > processes;
}
