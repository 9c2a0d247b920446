/**
 * Fetches the topology from the seeds, and then from every member that they list. Each node reports its
 * topology and its own rebalancing progress. The latest epoch wins, and progress is summed over the nodes in
 * that epoch.
 */

import type { TopologyAnswer, TopologyMemberJson } from '../../http/api/topology-json.ts';
import { addressWords, type Login } from '../common/http-call.ts';
import { askNode } from './cluster-call.ts';

/** The responses to one topology query. */
export interface TopologyLook {
  /** Latest epoch first. Empty if no node responded. */
  readonly answers: readonly TopologyAnswer[];
  /** One error message for each node that did not respond. */
  readonly problems: readonly string[];
}

/** Rebalancing progress in the latest epoch, summed over all nodes. */
export interface MoveSum {
  readonly partitions: number;
  readonly partitionsDone: number;
  readonly bytes: number;
  readonly bytesLeft: number;
  readonly bytesPerSecond: number;
  /** Members that block the change. */
  readonly waitsFor: readonly string[];
  /** Partitions whose former replicas have yet to delete their orphaned rows. */
  readonly strays: number;
  readonly fetching: readonly { readonly node: string; readonly partitions: number; readonly done: number }[];
}

/** @param addresses the seeds' HTTP addresses, as `host:port` */
export async function lookAtTopology(
  addresses: readonly string[],
  login: Login | undefined,
  timeoutMs: number,
): Promise<TopologyLook> {
  const answers = new Map<string, TopologyAnswer>();
  const problems: string[] = [];
  const asked = new Set<string>();
  const ask = async (address: string): Promise<void> => {
    if (asked.has(address)) return;
    asked.add(address);
    const call = { path: '/v1/topology', method: 'GET' as const, timeoutMs, byHand: 'DURE.TOPOLOGY' };
    const reply = await askNode<TopologyAnswer>({ id: 'the node', address }, call, login);
    if ('body' in reply) answers.set(reply.body.node, reply.body);
    else problems.push(reply.problem);
  };
  await Promise.all(addresses.map(ask));
  const named = [...answers.values()].flatMap(({ members }) => members.flatMap(httpAddressOf));
  await Promise.all(named.map(ask));
  const latestFirst = [...answers.values()].sort((a, b) => b.epoch - a.epoch || (a.node < b.node ? -1 : 1));
  return { answers: latestFirst, problems };
}

function httpAddressOf({ host, httpPort }: TopologyMemberJson): string[] {
  return host === undefined || httpPort === undefined || httpPort === 0 ? [] : [addressWords(host, httpPort)];
}

/** Sums the progress of the nodes that know the latest epoch. */
export function moveSumOf(answers: readonly TopologyAnswer[]): MoveSum {
  const epoch = answers[0]?.epoch ?? 0;
  const there = answers.filter((answer) => answer.epoch === epoch);
  const moves = there.map((answer) => answer.moves);
  const add = (read: (move: (typeof moves)[number]) => number): number =>
    moves.reduce((sum, move) => sum + read(move), 0);
  const silent = (there[0]?.members ?? []).filter(({ live, state }) => live === false && state !== 'gone');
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
    fetching: there
      .filter(({ moves: { partitions } }) => partitions > 0)
      .map(({ node, moves: { partitions, partitionsDone } }) => ({ node, partitions, done: partitionsDone })),
  };
}
