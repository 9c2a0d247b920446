/**
 * The processes of a machine (`src/ring/machines.ts`), and their ports.
 *
 * The topology lists the first process at the machine's ports, so that a change of `processes` moves no member. With several
 * processes, the machine's Redis port leads to any of them, so the first one needs another.
 */

import { machineOf } from '../ring/machines.ts';
import type { TopologyMember } from './topology.ts';

/** The distance between the ports of two processes. It leaves room for ten machines at consecutive ports of one host. */
const portStep = 10;

/** With more, the Redis ports would reach the default peer port. */
export const PROCESSES_MAX = 64;

/** Returns the number of a member's process on its machine, from 1. */
export function processOf(id: string): number {
  return Number(id.slice(machineOf(id).length + 1)) || 1;
}

/** Returns the members that an id names: all those of a machine, or one further process. */
export function membersNamed<T extends { readonly id: string }>(members: readonly T[], name: string): T[] {
  return members.filter(({ id }) => id === name || machineOf(id) === name);
}

type Ports = Pick<TopologyMember, 'respPort' | 'peerPort' | 'httpPort'>;

/** Returns the ports that lead to one of several processes. */
export function ownPortsOf({ respPort, peerPort, httpPort }: Ports, process: number): Ports {
  const own = (port: number): number => (port === 0 ? 0 : port + portStep * process);
  return process === 1
    ? { respPort: own(respPort), peerPort, httpPort }
    : { respPort: own(respPort), peerPort: own(peerPort), httpPort: own(httpPort) };
}

/** Returns the members, each with a Redis port that leads to no other process. */
export function withOwnPorts<T extends Ports & { readonly id: string }>(members: readonly T[]): readonly T[] {
  const shared = new Set(members.flatMap(({ id }) => (id === machineOf(id) ? [] : machineOf(id))));
  return members.map((member) => (shared.has(member.id) ? { ...member, ...ownPortsOf(member, 1) } : member));
}
