/** How Sentinels share the master of each application: each decision is the topic of an `Advertisement`. */

import type { NodeApi } from '../../node/api/api.ts';
import { TOPIC_NODES } from '../../node/api/pubsub.ts';
import type { NodeId } from '../../ports/transport.ts';

/** What Sentinels have seen of an application's client library. A trait stays for as long as the assignment. */
export interface Traits {
  /**
   * It closes connections that are in use as soon as it learns of a new master, and resends their commands, as go-redis
   * and node-redis do. Its master must therefore stop executing commands before another is named.
   */
  readonly abandonsCommands: boolean;
  /** It has asked for replicas, and may check that they have that role. */
  readonly usesReplicas: boolean;
}

/** The decision that a member is the master of an application. */
export interface Assignment extends Traits {
  readonly application: string;
  readonly master: NodeId;
  /** One more than that of the assignment that it replaces. */
  readonly generation: number;
  /** Wall time of the decision, in milliseconds. */
  readonly time: number;
}

const prefix = 'sentinel-master ';

export function topicOf(assignment: Assignment): string {
  const { generation, time, master, abandonsCommands, usesReplicas, application } = assignment;
  return `${prefix}${generation} ${time} ${master} ${Number(abandonsCommands)} ${Number(usesReplicas)} ${application}`;
}

function assignmentOf(topic: string): Assignment {
  const [generation, time, master = '', abandons, replicas, ...application] = topic
    .slice(prefix.length)
    .split(' ');
  return {
    application: application.join(' '),
    master,
    generation: Number(generation),
    time: Number(time),
    abandonsCommands: abandons === '1',
    usesReplicas: replicas === '1',
  };
}

/**
 * Returns true if `a` takes precedence over `b`. Of two concurrent decisions the earlier one wins, since clients may
 * already use it.
 */
export function supersedes(a: Assignment, b: Assignment): boolean {
  if (a.generation !== b.generation) return a.generation > b.generation;
  return a.time === b.time ? topicOf(a) < topicOf(b) : a.time < b.time;
}

/** Returns the winning assignment of each application, among those of live nodes. Each site has its own. */
export function advertisedAssignments({ id, pubsub, topology }: NodeApi): Map<string, Assignment> {
  const assignments = new Map<string, Assignment>();
  for (const topic of pubsub.names(TOPIC_NODES)) {
    if (!topic.startsWith(prefix)) continue;
    const assignment = assignmentOf(topic);
    if (topology.siteOf(assignment.master) !== topology.siteOf(id)) continue;
    const other = assignments.get(assignment.application);
    if (other === undefined || supersedes(assignment, other))
      assignments.set(assignment.application, assignment);
  }
  return assignments;
}
