/** The setting `processes`: how many a machine runs, and whether it can. See docs/operating/processes.md. */

import { availableCores } from '../../adapters/cgroup.ts';
import { formatBytes, plural } from '../../base/format.ts';
import { memberIdOf } from '../../ring/machines.ts';
import { ownPortsOf, PROCESSES_MAX } from '../../topology/processes.ts';
import type { MemberConfig, RawConfig } from './schema.ts';

/** `auto` leaves each process at least this much of the memory budget. */
const budgetBytesMin = 512 * 1024 * 1024;

/** @param budgetBytes the machine's memory budget */
export function processCountOf(setting: RawConfig['processes'], budgetBytes: number): number {
  if (setting !== 'auto') return setting;
  return Math.max(1, Math.min(availableCores(), Math.floor(budgetBytes / budgetBytesMin), PROCESSES_MAX));
}

/** Returns why the machine cannot run its processes at their ports, or undefined if it can. */
export function processesProblem(
  processes: number,
  self: MemberConfig,
  members: readonly MemberConfig[],
): string | undefined {
  if (processes === 1) return undefined;
  if (self.peerPort === 0 || self.httpPort === 0)
    return 'several processes need a peer port and an HTTP port, through which they join the cluster';
  const portsOf = ({ respPort, peerPort, httpPort }: ReturnType<typeof ownPortsOf>): number[] =>
    [respPort, peerPort, httpPort].filter((port) => port > 0);
  const neighbours = members.filter(({ host }) => host === self.host);
  const owners = new Map(neighbours.flatMap((each) => portsOf(each).map((port) => [port, each.id] as const)));
  for (let process = 1; process <= processes; process++) {
    const own = ownPortsOf(self, process);
    for (const port of portsOf(process === 1 ? { ...own, peerPort: 0, httpPort: 0 } : own)) {
      const owner = owners.get(port);
      if (port > 65_535 || owner !== undefined)
        return `process ${process} needs port ${port}, which ${owner === undefined ? 'does not exist' : `belongs to ${owner}`}; choose other ports, or fewer processes`;
      owners.set(port, memberIdOf(self.id, process));
    }
  }
  return undefined;
}

export function processesWarnings(processes: number, memoryBudgetBytes: number): string[] {
  if (processes === 1) return [];
  const warnings: string[] = [];
  const cores = availableCores();
  if (processes > cores)
    warnings.push(
      `${processes} processes share ${plural(cores, 'core')}, which is slower than fewer would be`,
    );
  if (memoryBudgetBytes < budgetBytesMin)
    warnings.push(
      `each of ${processes} processes has only ${formatBytes(memoryBudgetBytes)} of the memory budget: lower processes, or give the machine more memory`,
    );
  return warnings;
}
