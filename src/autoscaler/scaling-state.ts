/**
 * Derives the change in progress from the topology and the provisioner's instances. Since it uses observed
 * state, an autoscaler that restarts during a change resumes it and does not request it twice.
 *
 * | The instance is | and                        | Action                    |
 * |-----------------|----------------------------|---------------------------|
 * | a member        | the topology is steady     | none                      |
 * | not a member    | it was replaced            | none: it may return       |
 * | not a member    | it has left (`departedOf`) | delete it, if removable   |
 * | not a member    | otherwise                  | wait: it joins by itself  |
 *
 * Where IDs are reused (the pods of a StatefulSet), a newly requested instance looks like the one that left
 * under the same name. `requested` tells them apart. If the autoscaler has restarted since, the new instance
 * is deleted and requested again.
 */

import { formatDuration } from '../base/format.ts';
import type { TopologyResponse } from '../http/api/topology-json.ts';
import { machineOf } from '../ring/machines.ts';
import type { ClusterSnapshot } from './metrics-poller.ts';
import type { Instance } from './provisioner.ts';

export interface ScalingState {
  /** Descriptions of the change in progress and of its progress; empty if there is none. */
  readonly inProgress: string;
  readonly progress: string;
  /** The ID of an instance that has left the cluster and should be deleted, or empty. */
  readonly left: string;
  /** Why no change can start now, or empty. */
  readonly obstacle: string;
}

const idle: ScalingState = { inProgress: '', progress: '', left: '', obstacle: '' };

/**
 * Returns the IDs of the instances whose nodes are leaving or have left. The topology names only its last change, and the next one may
 * begin before an instance is deleted, so the autoscaler carries the result from poll to poll.
 * @param requested the requested instances, with the epoch of each request
 * @param known the previous result
 */
export function departedOf(
  topology: TopologyResponse,
  instances: readonly Instance[],
  requested: ReadonlyMap<string, number>,
  known: readonly string[],
): string[] {
  const isDeparted = (id: string): boolean =>
    hasLeft(topology, id)
      ? requested.get(id) !== topology.epoch
      : known.includes(id) && !topology.members.some((member) => member.id === id);
  return instances.map(({ id }) => id).filter(isDeparted);
}

/**
 * @param departed see `departedOf`
 * @param now wall-clock time in milliseconds
 */
export function scalingStateOf(
  snapshot: ClusterSnapshot,
  instances: readonly Instance[],
  departed: readonly string[],
  now: number,
): ScalingState {
  const { topology } = snapshot;
  if (topology === undefined) return { ...idle, obstacle: snapshot.problems.join('; ') };
  // The cluster cancels its own rebalance for a join or a leave, so the autoscaler need not wait for that.
  if (topology.phase !== 'steady' && topology.change?.kind !== 'rebalance') {
    return {
      ...idle,
      inProgress: describeChange(topology),
      progress: describeProgress(topology, snapshot, now),
    };
  }
  const members = new Set(topology.members.map(({ id }) => id));
  // The join of a new node removes a member whose place is vacant, and so does not wait for it.
  const vacant = new Set(topology.vacancies?.map(({ id }) => id));
  const unreachable = topology.members
    .filter(({ id, live }) => live !== true && !vacant.has(machineOf(id)))
    .map(({ id }) => id);
  const obstacle =
    unreachable.length === 0
      ? ''
      : `a change would wait for ${unreachable.join(', ')}, which cannot be reached`;
  const nonMembers = instances.filter(({ id }) => !members.has(id) && !topology.replaced?.includes(id));
  const isGone = ({ id }: Instance): boolean => departed.includes(id);
  const left = nonMembers.find((instance) => instance.removable && isGone(instance));
  if (left !== undefined) {
    return { ...idle, inProgress: `${left.id} has left and is being removed`, left: left.id, obstacle };
  }
  // Do not wait for an instance that has left but is not yet removable.
  const joining = nonMembers.filter((instance) => !isGone(instance)).map(({ id }) => id);
  const inProgress = joining.length === 0 ? '' : `waiting for ${joining.join(', ')} to join`;
  return { ...idle, inProgress, obstacle };
}

function hasLeft({ change }: TopologyResponse, id: string): boolean {
  if (change === undefined) return false;
  const { kind, nodes, gone } = change;
  return gone.includes(id) || ((kind === 'leave' || kind === 'remove') && nodes.includes(id));
}

function describeChange({ change, phase, epoch }: TopologyResponse): string {
  if (change === undefined) return `epoch ${epoch} is in phase ${phase}`;
  return `${change.kind} of ${change.nodes.join(', ')}: phase ${phase}`;
}

function describeProgress(
  { change, epoch }: TopologyResponse,
  { topologies }: ClusterSnapshot,
  now: number,
): string {
  if (change === undefined) return '';
  const waitsFor = new Set<string>();
  let done = 0;
  let all = 0;
  for (const { moves, epoch: theirs } of topologies.values()) {
    for (const id of moves.waitsFor) waitsFor.add(id);
    if (theirs !== epoch || moves.epoch !== epoch) continue;
    done += moves.partitionsDone;
    all += moves.partitions;
  }
  const moved = all === 0 ? '' : `, ${done} of ${all} partitions moved`;
  const waits = waitsFor.size === 0 ? '' : `; it waits for ${[...waitsFor].sort().join(', ')}`;
  return `, started ${formatDuration(now - Date.parse(change.beganAt))} ago${moved}${waits}`;
}
