/**
 * Watches a running node's topology: saves the cluster id and the members' addresses to the data directory, and detects when the
 * node is no longer a member.
 *
 * Members do not talk to a node that they have removed, so they cannot notify it. A node therefore fetches
 * the topology over HTTP from members that are silent: promptly if all are, and occasionally otherwise. It also
 * asks the addresses in its configuration, which lead to members that have moved.
 *
 * For a joining node, it also logs the members that block the join (`src/node/cluster/topology/join-wait.ts`). For a process beyond the machine's
 * `processes`, it requests the decommissioning.
 */

import { httpAddresses } from '../../base/address.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { JoinWait } from '../../node/cluster/topology/join-wait.ts';
import type { ClusterId } from '../../ports/cluster-check.ts';
import type { Log } from '../../ports/log.ts';
import type { PeerAddress } from '../../ports/transport.ts';
import type { MemberAddress } from '../../topology/addresses.ts';
import { isBusy } from '../../topology/changes.ts';
import { membersNamed, processOf } from '../../topology/processes.ts';
import { absentPeersOf, isReplaced } from '../../topology/replacements.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeConfig } from '../config/config.ts';
import { isSurplus } from '../machine/process-config.ts';
import { writeMembersFile } from './identity-file.ts';
import { introductionFrom, type QueryConfig, queryMembers } from './member-query.ts';
import { latestAnswer, ownAnswers } from './own-cluster.ts';

/** Why a node is no longer a member. */
export interface Departure {
  /**
   * `left`: it was decommissioned and has transferred its data. `removed`: the cluster continues without it. `replaced`: likewise, but
   * it joins again at its next start (`rejoining.ts`).
   */
  readonly kind: 'left' | 'removed' | 'replaced';
  readonly epoch: number;
}

const pollIntervalMs = 100;
/**
 * A node that hears no peer for about this many milliseconds fetches the topology, and repeats at this
 * interval.
 */
const isolatedMs = 3000;
/**
 * If only some peers are silent, it fetches this many times less often. The silent ones may have
 * force-removed this node and the peers that it still hears.
 */
const partialSilenceFactor = 5;

/** Returns how a node left the topology, or undefined if it is a member. */
export function departureOf(topology: Topology, id: string): Departure | undefined {
  if (topology.has(id)) return undefined;
  const { change, epoch } = topology;
  if (isReplaced(topology, id)) return { kind: 'replaced', epoch };
  const left = change?.kind === 'leave' && change.nodes.includes(id) && !change.gone.includes(id);
  return { kind: left ? 'left' : 'removed', epoch };
}

/** A node that can be given a topology obtained outside its peer connections. */
export type WatchedNode = NodeApi & { learnTopology(topology: Topology): void };

export interface WatchConfig extends QueryConfig {
  /** Called once, when the node knows the id of its cluster. */
  readonly onClusterId?: ((id: ClusterId) => void) | undefined;
  /** Called with the address at which a silent member is said to listen. */
  readonly onAddress?: ((address: MemberAddress) => void) | undefined;
  /** Called for each epoch, with `absentPeersOf` it. */
  readonly onAbsentPeers?: ((peers: readonly PeerAddress[]) => void) | undefined;
  /** Called for each epoch in a machine's first process, with the numbers of the machine's processes that are members. */
  readonly onProcesses?: ((processes: readonly number[]) => void) | undefined;
}

export interface TopologyWatcher {
  /** Resolves when the node has left or was removed. */
  readonly departed: Promise<Departure>;
  stop(): void;
}

/**
 * Starts watching the topology.
 *
 * @param hasDirectory whether to write the members file
 * @param timeoutMs how long an isolated node waits before it fetches the topology
 */
export function watchTopology(
  config: WatchConfig,
  node: WatchedNode,
  log: Log,
  hasDirectory: boolean,
  timeoutMs: number = isolatedMs,
): TopologyWatcher {
  const { promise, resolve } = Promise.withResolvers<Departure>();
  let seen: Topology | undefined;
  let hasId = false;
  const checkId = (): void => {
    if (hasId || node.cluster.id === undefined) return;
    hasId = true;
    config.onClusterId?.(node.cluster.id);
  };
  // Check twice per `timeoutMs`, and fetch if the node was isolated both times.
  let checkedAt = performance.now();
  let wasIsolated = false;
  let checksSinceFetch = 0;
  const joinWait = new JoinWait(config.nodeId, log);
  const poll = (): void => {
    checkId();
    joinWait.check(node, performance.now());
    if (performance.now() - checkedAt > timeoutMs / 2) {
      const silent = silentOf(node);
      const isIsolated = silent.length > 0 && silent.length === node.members().length - 1;
      const isDue = isIsolated ? wasIsolated : ++checksSinceFetch > 2 * partialSilenceFactor;
      if (isDue || silent.length === 0) checksSinceFetch = 0;
      if (isDue && silent.length > 0) void refreshTopology(config, node, silent, log, resolve);
      if (isSurplus(config) && silent.length === 0) requestLeave(node, log);
      checkedAt = performance.now();
      wasIsolated = isIsolated && !wasIsolated;
    }
    const { topology } = node;
    if (topology === seen) return;
    seen = topology;
    if (hasDirectory) saveMembers(config, topology, log);
    config.onAbsentPeers?.(absentPeersOf(topology));
    const departure = departureOf(topology, config.nodeId);
    if (departure !== undefined) resolve(departure);
    else if (processOf(config.nodeId) === 1)
      config.onProcesses?.(membersNamed(topology.members, config.nodeId).map(({ id }) => processOf(id)));
  };
  poll();
  const timer = setInterval(poll, pollIntervalMs);
  timer.unref();
  const stop = (): void => {
    clearInterval(timer);
    checkId();
  };
  return { departed: promise, stop };
}

/** Call it until the node has left: only one change runs at a time. */
function requestLeave(node: NodeApi, log: Log): void {
  if (isBusy(node.topology) || !node.topology.has(node.id)) return;
  node.changeTopology({ kind: 'leave', id: node.id }, (error) => {
    log.write('info', 'process-leaving', { reason: 'processes was lowered', waitsBecause: error?.message });
  });
}

/** Returns the IDs of the peers that are not live. */
function silentOf(node: NodeApi): string[] {
  return node.members().flatMap(({ id, live }) => (id === node.id || live ? [] : [id]));
}

/** Fetches the topology from the silent members and through `join`, and adopts it if it is newer. */
async function refreshTopology(
  config: WatchConfig,
  node: WatchedNode,
  silent: readonly string[],
  log: Log,
  onReplaced: (departure: Departure) => void,
): Promise<void> {
  const members = [...node.topology.members, ...config.members].filter(({ id }) => silent.includes(id));
  const result = await queryMembers(config, [...httpAddresses(members), ...config.join]);
  const own = introductionFrom(node.cluster.id, !node.cluster.hasState);
  // Only the handshake makes a running node part of a cluster.
  const answers = own.kind === 'empty' ? [] : ownAnswers(own, result.answers);
  for (const address of answers.flatMap(({ presentAddresses }) => presentAddresses))
    config.onAddress?.(address);
  // A peer that is connected sends its epochs by itself.
  const connected = node.members().flatMap(({ id, live }) => (live && id !== node.id ? id : []));
  const unheard = answers.filter((answer) => !connected.includes(answer.node));
  const latest = latestAnswer(unheard, node.topology.epoch)?.topology;
  if (latest === undefined) return;
  log.write('warn', 'topology-fetched', { epoch: latest.epoch, before: node.topology.epoch });
  // The node does not store that epoch, so it can resume with its data if the operator cancels the replacement.
  if (isReplaced(latest, config.nodeId)) {
    onReplaced({ kind: 'replaced', epoch: latest.epoch });
    return;
  }
  try {
    node.learnTopology(latest);
  } catch (error) {
    // Both clusters have no id yet, and differ in their partitions.
    log.write('warn', 'topology-rejected', { reason: String(error) });
  }
}

/**
 * Writes the members file. It is advisory, so a failure is only logged; a full disk is reported elsewhere.
 */
function saveMembers(config: NodeConfig, topology: Topology, log: Log): void {
  try {
    writeMembersFile(config, topology);
  } catch (error) {
    log.write('warn', 'members-file-write-failed', { reason: String(error) });
  }
}
