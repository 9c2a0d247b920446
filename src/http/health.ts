/**
 * Health: whether the node should be sent requests, and if not, why.
 *
 * *Live* means that the process answers at all; a supervisor restarts what is not. *Ready* means that it
 * can serve: it has started, its storage works, its clock allows writes, and it reaches enough replicas for a quorum. A node that
 * misses a quorum for some partitions is still ready, since it serves the others and no other node would
 * do better; one that has a quorum for none is not. A node at a limit (load, connections, disk space) stays ready and names the
 * problem: moving its clients would take the next node to the same limit.
 */

import type { NodeApi } from '../node/api/api.ts';
import { type NodeStatus, REFUSAL_CODES, type ReasonCode } from '../node/api/status.ts';
import { partitionsWithoutQuorum } from '../node/status/reach.ts';

export interface Readiness {
  readonly ready: boolean;
  /** What is wrong, in words; empty when nothing is. */
  readonly problems: readonly string[];
  readonly membersLive: number;
  readonly members: number;
  readonly partitions: number;
  /** Partitions for which fewer nodes are reachable than the default policy needs. */
  readonly partitionsWithoutQuorum: number;
}

/** The node refuses every write for these reasons, and other nodes may not. */
const notReadyCodes: readonly ReasonCode[] = ['storage-failed', 'clock-doubted', 'clock-set-back'];

/** @param fault why the node cannot serve, as far as the process knows (starting, storage lost). */
export function readinessOf(node: NodeApi, fault: string | undefined, { reasons }: NodeStatus): Readiness {
  const members = node.members();
  const membersLive = members.filter(({ live }) => live).length;
  const partitions = node.table.partitionCount;
  const without = partitionsWithoutQuorum(node);
  const problems: string[] = [];
  if (fault !== undefined) problems.push(fault);
  if (without > 0) {
    problems.push(
      `no quorum for ${without} of ${partitions} partitions: ${membersLive} of ${members.length} live`,
    );
  }
  for (const { code, what } of reasons) {
    if (code === 'quorum-lost' || !REFUSAL_CODES.includes(code)) continue;
    // Health needs no login, and the text of this reason names keys.
    problems.push(
      code === 'siblings-full' ? 'writes are rejected for keys that have too many siblings' : what,
    );
  }
  const refusesWrites = reasons.some(({ code }) => notReadyCodes.includes(code));
  return {
    ready: fault === undefined && !refusesWrites && without < partitions,
    problems,
    membersLive,
    members: members.length,
    partitions,
    partitionsWithoutQuorum: without,
  };
}
