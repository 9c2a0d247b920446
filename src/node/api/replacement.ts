/** What a node reports about the automatic replacement of members that stay down. */

import type { NodeId } from '../../ports/transport.ts';

/** `src/node/cluster/replacement/obstacles.ts` has the conditions. */
export const OBSTACLE_CODES = [
  'upgrade',
  'many-down',
  'machine-up',
  'unreachable',
  'no-quorum',
  'only-copy',
  'no-http',
  'few-nodes',
  'few-zones',
  'no-room',
] as const;

export type ObstacleCode = (typeof OBSTACLE_CODES)[number];

export interface ReplacementObstacle {
  readonly code: ObstacleCode;
  /** The members that cause it, if it has any. */
  readonly nodes: readonly NodeId[];
}

export interface ReplacementStatus {
  /** The machines that are down. */
  readonly nodes: readonly NodeId[];
  /** The milliseconds until they are due, which is not before the end of a maintenance window; 0 once they are. */
  readonly inMs: number;
  /** Present while they could not be replaced. */
  readonly obstacle?: ReplacementObstacle;
}

export interface ReplacedStatus {
  readonly id: NodeId;
  /** Milliseconds since it was replaced. */
  readonly ageMs: number;
}

/** Returns true if a node that joins would overcome the obstacle. */
export function isShortage({ code }: ReplacementObstacle): boolean {
  return code === 'few-nodes' || code === 'few-zones' || code === 'no-room';
}

/** Returns true if the replacement of one machine is due, and waits only for a node to join. */
export function needsNewNode({ nodes, inMs, obstacle }: ReplacementStatus): boolean {
  return nodes.length === 1 && inMs === 0 && obstacle !== undefined && isShortage(obstacle);
}

/** Returns a clause that can follow "because". */
export function describeObstacle({ code, nodes }: ReplacementObstacle): string {
  const names = nodes.join(', ');
  const clauses: Record<ObstacleCode, string> = {
    upgrade: 'the upgrade from 0.5.0 is not finished',
    'many-down': 'too many nodes are down at once',
    'machine-up': `the machine still runs ${names}`,
    unreachable: `${names} cannot be reached either`,
    'no-quorum': 'too few members can vote',
    'only-copy':
      'acknowledged writes could be lost, as under a policy with W=1 or while another replica is rebuilt',
    'no-http': 'no other member has an HTTP port, which a replaced node needs to join again',
    'few-nodes': 'too few nodes would remain for all replicas',
    'few-zones': 'no other node is in that zone',
    'no-room': `there is too little room on ${names}`,
  };
  return clauses[code];
}
