/**
 * Liveness and readiness.
 *
 * *Live* means that the process responds; a supervisor restarts it otherwise. *Ready* means that the node can
 * serve requests: it has started, its storage works, its clock allows writes, and it reaches a quorum for at
 * least one partition. A node that lacks a quorum for only some partitions stays ready, because it serves the
 * rest and no other node would do better. A node at a limit (load, connections, disk space) stays ready and
 * reports the problem, because moving its clients would push the next node to the same limit. For that reason a node
 * whose disk has stalled is not ready only while the disks of most others work.
 *
 * After a start, a node is ready only once it has caught up with its logs, because an orchestrator then stops the next node.
 * Lag that arises later does not count: the node still serves through the leaders.
 *
 * A node that rebuilds lost data is ready too, because it forwards requests. An orchestrator, however, stops the next node
 * once this one is ready, which may delete the last copy of a key. It must use `rebuiltReadinessOf`.
 */

import type { NodeApi } from '../node/api/api.ts';
import { type NodeStatus, REFUSAL_CODES, type ReasonCode } from '../node/api/status.ts';
import { partitionsWithoutQuorum } from '../node/services/status/availability.ts';

export interface Readiness {
  readonly ready: boolean;
  /** Descriptions of the current problems, if any. */
  readonly problems: readonly string[];
  readonly membersLive: number;
  readonly members: number;
  readonly partitions: number;
  /** Partitions for which fewer nodes are reachable than the default policy needs. */
  readonly partitionsWithoutQuorum: number;
}

/** These reasons make the node reject every write, while other nodes may still accept them. */
const notReadyCodes: readonly ReasonCode[] = [
  'storage-failed',
  'clock-doubted',
  'clock-set-back',
  'upgrade-pending',
];

export interface ProcessState {
  /** Returns why the process cannot serve, such as that it is starting or has lost its storage. */
  fault(): string | undefined;
  /** Returns true from when it can serve until it has first caught up (`src/node/services/status/loading.ts`). */
  isCatchingUp?(): boolean;
}

const catchingUpProblem = 'the node has started, and is catching up on the writes that it missed';

export function readinessOf(node: NodeApi, state: ProcessState, { reasons, storage }: NodeStatus): Readiness {
  const fault = state.fault() ?? (state.isCatchingUp?.() === true ? catchingUpProblem : undefined);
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
  for (const { code, subject, what } of reasons) {
    const isOwnStall = code === 'storage-stalled' && subject === node.id;
    if (code === 'quorum-lost' || !(isOwnStall || REFUSAL_CODES.includes(code))) continue;
    // Health checks need no login, and this reason's text contains key names.
    problems.push(
      code === 'siblings-full' ? 'writes are rejected for keys that have too many siblings' : what,
    );
  }
  const rejectsWrites = reasons.some(({ code }) => notReadyCodes.includes(code));
  return {
    ready: fault === undefined && !rejectsWrites && storage.stall !== 'alone' && without < partitions,
    problems,
    membersLive,
    members: members.length,
    partitions,
    partitionsWithoutQuorum: without,
  };
}

/**
 * Also requires that the node has read every partition from its live replicas. It does not wait for a replica that is
 * down, or a rollout could never reach and repair that one.
 */
export function rebuiltReadinessOf(readiness: Readiness, status: NodeStatus): Readiness {
  const missing = partitionsToRebuild(status);
  if (missing === 0) return readiness;
  const problem = `${missing} of the node's ${status.past!.partitions} partitions are not rebuilt yet`;
  return { ...readiness, ready: false, problems: [...readiness.problems, problem] };
}

/** Returns the number of lost partitions that the node has not yet read from all their live replicas. */
export function partitionsToRebuild({ past }: NodeStatus): number {
  return past === undefined || past.whole ? 0 : past.partitions - past.vouched - past.vouchedLoosely;
}
