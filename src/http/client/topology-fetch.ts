/**
 * Fetches the topology from the seeds, and then from every member that they list. Each node reports its
 * topology and its own rebalancing progress. The latest epoch wins, and progress is summed over the nodes in
 * that epoch.
 */

import { httpAddresses } from '../../base/address.ts';
import type { RebalanceStats } from '../../node/api/rebalance-stats.ts';
import type { TopologyResponse } from '../api/topology-json.ts';
import { callNode } from './api-call.ts';
import type { Login } from './http-call.ts';
import { foreignProblem, isForeign, mostCommonId } from './same-cluster.ts';

/** The responses to one topology query. */
export interface TopologySnapshot {
  /** Latest epoch first. Empty if no node responded. */
  readonly answers: readonly TopologyResponse[];
  /** One error message for each node that did not respond. */
  readonly problems: readonly string[];
}

/** Rebalancing progress in the latest epoch, summed over all nodes. */
export interface RebalanceProgress
  extends Pick<RebalanceStats, 'partitions' | 'partitionsDone' | 'bytes' | 'bytesLeft' | 'bytesPerSecond'> {
  /** Members that block the change. */
  readonly waitsFor: readonly string[];
  /** Partitions whose former replicas have yet to delete their orphaned rows. */
  readonly strays: number;
  readonly fetching: readonly { readonly node: string; readonly partitions: number; readonly done: number }[];
}

/** @param addresses the seeds' HTTP addresses, as `host:port` */
export async function fetchTopology(
  addresses: readonly string[],
  login: Login | undefined,
  timeoutMs: number,
): Promise<TopologySnapshot> {
  const answers = new Map<string, TopologyResponse>();
  const problems: string[] = [];
  const queried = new Set<string>();
  let clusterId: string | undefined;
  const query = async (address: string): Promise<{ address: string; body: TopologyResponse }[]> => {
    if (queried.has(address)) return [];
    queried.add(address);
    const call = { path: '/v1/topology', method: 'GET' as const, timeoutMs, redisCommand: 'DURE.TOPOLOGY' };
    const reply = await callNode<TopologyResponse>({ id: 'the node', address }, call, login);
    if ('body' in reply) return [{ address, body: reply.body }];
    problems.push(reply.problem);
    return [];
  };
  const queryAll = async (round: readonly string[]): Promise<void> => {
    const replies = (await Promise.all(round.map(query))).flat();
    clusterId ??= mostCommonId(replies.map(({ body }) => body.clusterId));
    for (const { address, body } of replies) {
      if (isForeign(body.clusterId, clusterId))
        problems.push(`${address}: ${foreignProblem(body.clusterId)}`);
      else answers.set(body.node, body);
    }
  };
  await queryAll(addresses);
  await queryAll([...answers.values()].flatMap(({ members }) => httpAddresses(members)));
  const latestFirst = [...answers.values()].sort((a, b) => b.epoch - a.epoch || (a.node < b.node ? -1 : 1));
  return { answers: latestFirst, problems };
}

/** Sums the progress of the nodes that know the latest epoch. */
export function rebalanceProgressOf(answers: readonly TopologyResponse[]): RebalanceProgress {
  const epoch = answers[0]?.epoch ?? 0;
  const current = answers.filter((answer) => answer.epoch === epoch);
  const moves = current.map((answer) => answer.moves);
  const add = (read: (move: (typeof moves)[number]) => number): number =>
    moves.reduce((sum, move) => sum + read(move), 0);
  const silent = (current[0]?.members ?? []).filter(({ live, state }) => live === false && state !== 'gone');
  const behind = answers.filter((answer) => answer.epoch < epoch).map(({ node }) => node);
  return {
    partitions: add((move) => move.partitions),
    partitionsDone: add((move) => move.partitionsDone),
    bytes: add((move) => move.bytes),
    bytesLeft: add((move) => move.bytesLeft),
    bytesPerSecond: add((move) => move.bytesPerSecond),
    waitsFor: [
      ...new Set([...moves.flatMap(({ waitsFor }) => waitsFor), ...silent.map(({ id }) => id), ...behind]),
    ].sort(),
    strays: add((move) => move.strays),
    fetching: current
      .filter(({ moves: { partitions } }) => partitions > 0)
      .map(({ node, moves: { partitions, partitionsDone } }) => ({ node, partitions, done: partitionsDone })),
  };
}
