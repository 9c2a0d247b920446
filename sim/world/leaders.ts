/** Reads the true roles of the replicas of each log, to aim faults and to count leader changes. */

import type { Role } from '../../src/log/replicated-log.ts';
import type { Groups } from '../../src/node/logged/groups.ts';
import type { Node } from '../../src/node/node.ts';
import { slotOf } from '../../src/ring/slots.ts';
import type { Cluster, Machine, SimulatedNode } from './cluster.ts';
import type { Micros, Schedule } from './schedule.ts';

const pollIntervalUs = 20_000;

export function groupsOf(node: SimulatedNode): Groups {
  return (node as Node).groups;
}

/** Returns the machines that replicate a key in the latest epoch, and the one that leads them with the highest ballot. */
export function replicasOf(
  cluster: Cluster,
  key: string,
): { replicas: Machine[]; leader: Machine | undefined } {
  const ids = cluster.topology!.read.preferenceList(slotOf(key));
  const replicas = cluster.present.filter(({ id }) => ids.includes(id));
  const name = ids.toSorted().join();
  const ballotOf = ({ node }: Machine): number => {
    const members = node === undefined ? [] : [...groupsOf(node).members.values()];
    const member = members.find(({ replica }) => replica.group.members.join() === name);
    return member?.leader === undefined ? 0 : member.replica.log.promised;
  };
  const [leader] = replicas.filter((one) => ballotOf(one) > 0).sort((a, b) => ballotOf(b) - ballotOf(a));
  return { replicas, leader };
}

/** Returns true if the machine has this role in any log. */
export function hasRole({ node }: Machine, role: Role): boolean {
  return (
    node !== undefined &&
    [...groupsOf(node).members.values()].some(({ replica }) => replica.log.role === role)
  );
}

/** Another member has become the leader of a group. */
export interface LeaderChange {
  readonly at: Micros;
  /** The members of the group. */
  readonly group: string;
  readonly leader: string;
}

/** Returns a list to which every leader change is added, from now until the run ends. */
export function watchLeaders(schedule: Schedule, cluster: Cluster): readonly LeaderChange[] {
  const changes: LeaderChange[] = [];
  const latest: Map<number, { readonly ballot: number; readonly leader: string }> = new Map();
  const poll = (): void => {
    for (const { id, node } of cluster.machines) {
      for (const { leader, replica } of node === undefined ? [] : groupsOf(node).members.values()) {
        const groupId = replica.group.id;
        const known = latest.get(groupId);
        if (leader === undefined || replica.log.promised <= (known?.ballot ?? 0)) continue;
        latest.set(groupId, { ballot: replica.log.promised, leader: id });
        if (known !== undefined && known.leader !== id)
          changes.push({ at: schedule.now, group: replica.group.members.join(' '), leader: id });
      }
    }
    schedule.after(pollIntervalUs, poll);
  };
  poll();
  return changes;
}
