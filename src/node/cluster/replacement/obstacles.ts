/** The conditions under which the cluster does not replace the members that are down, however long they have been. */

import { CodedError, caught } from '../../../base/errors.ts';
import { isLoggedPolicy, type Policy } from '../../../policy/policy.ts';
import { machineCountOf, machineOf } from '../../../ring/machines.ts';
import { checkRemoval, type RemovalContext } from '../../../topology/removal-check.ts';
import { shortageWith } from '../../../topology/spread.ts';
import { Topology, type TopologyMember } from '../../../topology/topology.ts';
import type { ReplacementObstacle } from '../../api/replacement.ts';

/** What one node knows about the cluster. */
export interface Situation extends RemovalContext {
  readonly topology: Topology;
  readonly down: readonly TopologyMember[];
  /** The other members that this node cannot reach. */
  readonly unreachable: readonly string[];
  /** The other members that do not report that they have room for their share of the replicas. */
  readonly withoutRoom: readonly string[];
  /** True if the live members can choose an epoch. */
  readonly hasQuorum: boolean;
  /** True while the data of release 0.5.0 or earlier has no cluster id. A member that is down may have the only copy of a user or policy. */
  readonly awaitsClusterId: boolean;
  readonly policies: readonly Policy[];
}

/** At most one in so many machines is replaced at a time, but at least one. */
const machinesPerReplacement = 5;

/** Returns true if so many machines are down that they probably share a cause, such as the network, which will be repaired. */
export function areManyDown({ members }: Topology, down: readonly TopologyMember[]): boolean {
  return machineCountOf(down) > Math.max(1, Math.floor(machineCountOf(members) / machinesPerReplacement));
}

/** Returns the members that would hold the data without those that are down. */
export function remainingOf({ owners }: Topology, down: readonly TopologyMember[]): TopologyMember[] {
  return owners.filter((member) => !down.includes(member));
}

/**
 * Returns why the members that are down cannot be replaced, or undefined if they can. The obstacles that a new node would
 * overcome are checked last, so that nobody adds a node in vain.
 *
 * @param successor a new node that would take over their replicas
 */
export function obstacleIn(
  situation: Situation,
  successor?: TopologyMember,
): ReplacementObstacle | undefined {
  const { topology, down, unreachable, withoutRoom } = situation;
  const machines = new Set(down.map(({ id }) => machineOf(id)));
  if (situation.awaitsClusterId) return { code: 'upgrade', nodes: [] };
  if (areManyDown(topology, down)) return { code: 'many-down', nodes: [] };
  const running = topology.members.filter((each) => machines.has(machineOf(each.id)) && !down.includes(each));
  if (running.length > 0) return { code: 'machine-up', nodes: running.map(({ id }) => id) };
  if (unreachable.length > 0) return { code: 'unreachable', nodes: unreachable };
  if (!situation.hasQuorum) return { code: 'no-quorum', nodes: [] };
  if (mayLoseWrites(situation)) return { code: 'only-copy', nodes: [] };
  const remaining = remainingOf(topology, down);
  if (remaining.every(({ httpPort }) => httpPort === 0)) return { code: 'no-http', nodes: [] };
  // The removal of a node that was only joining rolls its change back, and takes no replica away.
  if (down.every(({ id }) => !topology.read.has(id))) return undefined;
  const shortage = shortageWith(topology, successor === undefined ? remaining : [...remaining, successor]);
  if (shortage !== undefined) return { code: shortage === 'zones' ? 'few-zones' : 'few-nodes', nodes: [] };
  return successor === undefined && withoutRoom.length > 0
    ? { code: 'no-room', nodes: withoutRoom }
    : undefined;
}

/**
 * Returns true if the members that are down may be the only holders of an acknowledged write. They would bring it back on their
 * return, unless they have been replaced. They may also be merely cut off, and go on acknowledging writes.
 */
function mayLoseWrites(situation: Situation): boolean {
  const { topology, down, policies } = situation;
  const { epoch, phase, members, read, other, change } = topology;
  const needsMajority = (policy: Policy): boolean =>
    policy.strict && isLoggedPolicy(policy, read.siteListLength);
  if (policies.some((policy) => !needsMajority(policy) && policy.w <= down.length)) return true;
  const live = members.filter((member) => !down.includes(member));
  const without = new Topology({ epoch, phase, members: live, read, other, change });
  return caught(() => checkRemoval(topology, without, [], situation)) instanceof CodedError;
}
