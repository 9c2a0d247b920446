/**
 * Derives the change in progress from the topology and the provisioner's instances. Since it uses observed
 * state, an autoscaler that restarts during a change resumes it and does not request it twice.
 *
 * | The instance is | and                        | Action                    |
 * |-----------------|----------------------------|---------------------------|
 * | a member        | the topology is steady     | none                      |
 * | not a member    | it left in the last change | delete it, if removable   |
 * | not a member    | otherwise                  | wait: it joins by itself  |
 *
 * Where IDs are reused (the pods of a StatefulSet), a newly requested instance looks like the one that left
 * under the same name. `requested` tells them apart. If the autoscaler has restarted since, the new instance
 * is deleted and requested again.
 */

import { durationWords } from '../../base/words.ts';
import type { TopologyAnswer } from '../../http/api/topology-json.ts';
import type { Sight } from './metrics-poller.ts';
import type { Instance } from './provisioner.ts';

export interface Situation {
  /** Descriptions of the change in progress and of its progress; empty if there is none. */
  readonly underWay: string;
  readonly progress: string;
  /** The ID of an instance that has left the cluster and should be deleted, or empty. */
  readonly left: string;
  /** Why no change can start now, or empty. */
  readonly obstacle: string;
}

const nothing: Situation = { underWay: '', progress: '', left: '', obstacle: '' };

/**
 * @param requested the requested instances, with the epoch of each request
 * @param now wall-clock time in milliseconds
 */
export function situationOf(
  sight: Sight,
  instances: readonly Instance[],
  asked: ReadonlyMap<string, number>,
  now: number,
): Situation {
  const { topology } = sight;
  if (topology === undefined) return { ...nothing, obstacle: sight.problems.join('; ') };
  if (topology.phase !== 'steady') {
    return { ...nothing, underWay: changeWords(topology), progress: progressWords(topology, sight, now) };
  }
  const members = new Set(topology.members.map(({ id }) => id));
  const away = topology.members.filter(({ live }) => live !== true).map(({ id }) => id);
  const obstacle =
    away.length === 0 ? '' : `a change would wait for ${away.join(', ')}, which cannot be reached`;
  const strangers = instances.filter(({ id }) => !members.has(id));
  const isGone = ({ id }: Instance): boolean => hasLeft(topology, id) && asked.get(id) !== topology.epoch;
  const left = strangers.find((instance) => instance.removable && isGone(instance));
  if (left !== undefined) {
    return { ...nothing, underWay: `${left.id} has left and is being removed`, left: left.id, obstacle };
  }
  // Do not wait for an instance that has left but is not yet removable.
  const coming = strangers.filter((instance) => !isGone(instance)).map(({ id }) => id);
  const underWay = coming.length === 0 ? '' : `waiting for ${coming.join(', ')} to join`;
  return { ...nothing, underWay, obstacle };
}

function hasLeft({ change }: TopologyAnswer, id: string): boolean {
  if (change === undefined) return false;
  const { kind, nodes, gone } = change;
  return gone.includes(id) || ((kind === 'leave' || kind === 'remove') && nodes.includes(id));
}

function changeWords({ change, phase, epoch }: TopologyAnswer): string {
  if (change === undefined) return `epoch ${epoch} is in phase ${phase}`;
  return `${change.kind} of ${change.nodes.join(', ')}: phase ${phase}`;
}

function progressWords({ change, epoch }: TopologyAnswer, { topologies }: Sight, now: number): string {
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
  const far = all === 0 ? '' : `, ${done} of ${all} partitions moved`;
  const waits = waitsFor.size === 0 ? '' : `; it waits for ${[...waitsFor].sort().join(', ')}`;
  return `, started ${durationWords(now - Date.parse(change.beganAt))} ago${far}${waits}`;
}
