/**
 * The HTTP calls that a node makes before it starts: to join a cluster, or to fetch a topology that changed
 * while it was down.
 *
 * Any member can accept a join, and the joining node starts with the resulting topology. A returning node
 * only asks for a newer topology, and uses its own if no member is up.
 *
 * The node contacts the addresses in `join`, those in its stored topology, and any members that these list. A
 * stale address in the configuration is therefore harmless.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { formatAddress, httpAddresses } from '../../base/address.ts';
import { PEERS_HEADER } from '../../http/api/join-tokens.ts';
import type { ProblemBody } from '../../http/api/problem.ts';
import type { TopologyResponse } from '../../http/api/topology-json.ts';
import { type CallTls, callTlsOf } from '../../http/client/call-tls.ts';
import { describeCallError, httpCall, type Login, readBodyText } from '../../http/client/http-call.ts';
import type { Log } from '../../ports/log.ts';
import { machineCountOf, machineOf } from '../../ring/machines.ts';
import { decodeTopology } from '../../topology/codec.ts';
import { membersNamed, processOf } from '../../topology/processes.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { isSurplus } from '../machine/process-config.ts';
import { StartError } from './start-error.ts';

/** Timeout of a topology request, in milliseconds. */
const requestTimeoutMs = 1500;
/**
 * Timeout of a join request, in milliseconds: a topology change takes several round trips between members.
 */
const joinTimeoutMs = 20_000;
/** Bounds of the exponential backoff between join attempts, in milliseconds. */
const pauseMsMin = 250;
const pauseMsMax = 5000;
/** The further processes of all machines join one after another, so each tries again sooner. */
const processPauseMsMax = 1000;
/**
 * Give up if no member has responded for this many milliseconds. A process supervisor can restart the node.
 */
const noResponseMsMax = 120_000;
/**
 * Give up after this many milliseconds if members respond but cannot accept the join, because another change
 * is in progress.
 */
const busyMsMax = 12 * 3_600_000;
/** Minimum interval between identical log messages, in milliseconds. */
const logIntervalMs = 10_000;
const addressesMax = 1024;

/** Timing overrides for tests, in milliseconds. */
export interface JoinTimes {
  readonly noResponseMsMax?: number;
  readonly pauseMsMax?: number;
}

export const JOIN_TIMES: Required<JoinTimes> = { noResponseMsMax, pauseMsMax };

/** See `bootstrap-again.ts`. */
export const NEW_CLUSTER_ADVICE: string =
  'If every member has lost its data and none runs, start one node once with --new-cluster: ' +
  'it creates an empty cluster, which the others join';

/**
 * The peer connections that a node supports: TLS only, TLS and plain text, or (undefined) plain text only.
 */
export type PeerTlsMode = 'tls' | 'both' | undefined;

/**
 * Fetches the topology from an authenticated member.
 *
 * @param reported the topology received over HTTP from `address`
 * @throws Error if no member can be authenticated
 */
export type VerifyTopology = (reported: Topology, address: string, waitMs: number) => Promise<Topology>;

/** A configuration, with the hooks needed to call other members. */
export interface JoinConfig extends NodeConfig {
  /** If undefined, any response is trusted. */
  readonly confirm?: VerifyTopology | undefined;
  /** See `CallTls`. */
  readonly dialPeer?: CallTls['dialPeer'];
  /** Called before each request to join. @throws StartError if the node could not start as a member */
  readonly beforeJoin?: () => Promise<void>;
}

export interface JoinOptions extends JoinTimes {
  readonly tlsMode?: PeerTlsMode;
  /** Called with the topology of the member that is about to be asked. @throws StartError if the node must not join it */
  readonly checkCluster?: (topology: Topology, address: string) => Promise<void>;
}

/** Returns the credentials with which a node calls the HTTP API of a member. */
export function loginOf(config: JoinConfig): Login {
  return { password: config.password, tls: { ...callTlsOf(config.tls), dialPeer: config.dialPeer } };
}

/** The result of querying members for their topology. */
export interface TopologyQueryResult {
  /** The latest topology reported, if it is newer than the known epoch. */
  readonly latest: Topology | undefined;
  /** The number of addresses at which a member of the cluster responded. */
  readonly answers: number;
  /** The addresses with an inconclusive result, such as a timeout. */
  readonly silent: readonly string[];
}

/**
 * Queries the addresses concurrently for a topology newer than epoch `known`. Each request takes at most
 * `waitMs`. Returns at once if there are no addresses.
 */
export async function queryTopology(
  config: JoinConfig,
  addresses: readonly string[],
  known: number,
  waitMs: number = requestTimeoutMs,
): Promise<TopologyQueryResult> {
  let latest: Topology | undefined;
  let answers = 0;
  const silent: string[] = [];
  const query = async (address: string): Promise<void> => {
    try {
      const reported = await topologyOf(config, address, waitMs);
      answers++;
      if (reported.epoch > (latest?.epoch ?? known)) latest = reported;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ECONNREFUSED') silent.push(address);
    }
  };
  await Promise.all(others(config, addresses).map(query));
  return { latest, answers, silent };
}

/**
 * Retries until a member supplies a topology of at least `epochMin`, which this node knew before it lost its
 * disk.
 *
 * @param canBootstrap true if the cluster persists nothing, so it may be bootstrapped again when no member is
 *   left, or when another bootstrap node has already done so
 * @returns undefined if the cluster is to be bootstrapped again
 * @throws StartError if no member supplies one within two minutes
 */
export async function recoverTopology(
  config: JoinConfig,
  addresses: readonly string[],
  epochMin: number,
  canBootstrap: boolean,
  log: Log,
  times: JoinTimes = {},
): Promise<Topology | undefined> {
  const endAt = performance.now() + (times.noResponseMsMax ?? noResponseMsMax);
  for (let isFirst = true; ; isFirst = false) {
    const { latest, answers, silent } = await queryTopology(config, addresses, 1);
    if (latest !== undefined && latest.epoch >= epochMin) return latest;
    // A cluster that was bootstrapped again stays in epoch 1 until all its bootstrap nodes have started.
    const isBootstrappedAgain = answers > 0 && latest === undefined && config.members.length > 1;
    if (canBootstrap && (answers + silent.length === 0 || isBootstrappedAgain)) return undefined;
    if (isFirst)
      log.write('warn', 'topology-lost', {
        epoch: epochMin,
        meaning: lostMeaning,
        action: NEW_CLUSTER_ADVICE,
      });
    if (performance.now() > endAt)
      throw new StartError(EXIT.failed, topologyLostMessage(config, addresses, epochMin));
    await delay(times.pauseMsMax ?? pauseMsMax);
  }
}

const lostMeaning =
  'this node has lost its database, including the topology: it is waiting for a member to supply it';

function topologyLostMessage({ nodeId }: NodeConfig, addresses: readonly string[], epochMin: number): string {
  return [
    `node ${nodeId} was in a cluster whose topology had reached epoch ${epochMin}, and has lost its database. No other`,
    `member supplied the current topology (asked: ${addresses.join(', ') || 'no known members'}).`,
    `Start the other nodes. ${NEW_CLUSTER_ADVICE}.`,
  ].join('\n');
}

/**
 * Requests to join until a member accepts. The request is idempotent.
 *
 * @returns a topology in which this node is a member
 * @throws StartError if the join is rejected permanently, or no member responds for two minutes
 */
export async function joinCluster(config: JoinConfig, log: Log, times: JoinOptions = {}): Promise<Topology> {
  const addresses = new Set(others(config, config.join));
  const isFurther = machineOf(config.nodeId) !== config.nodeId;
  const beganAt = performance.now();
  let answeredAt = beganAt;
  let pauseMs = pauseMsMin;
  let logAt = Number.NEGATIVE_INFINITY;
  let lastSummary = '';
  for (;;) {
    const problems: string[] = [];
    let wrongCluster: WrongClusterError | undefined;
    // Addresses that are added during the loop are tried in the same pass.
    for (const address of addresses) {
      try {
        const topology = await requestJoin(config, address, times);
        log.write('info', 'joined', {
          through: address,
          epoch: topology.epoch,
          members: topology.members.length,
        });
        return topology;
      } catch (error) {
        if (error instanceof StartError) throw error;
        if (error instanceof WrongClusterError) wrongCluster = error;
        if (error instanceof JoinDeferredError) answeredAt = performance.now();
        for (const more of error instanceof JoinDeferredError ? error.members : []) {
          if (addresses.size < addressesMax) addresses.add(more);
        }
        problems.push(`${address}: ${describeCallError(error, requestTimeoutMs)}`);
        // Many processes may be waiting for their turn, so each asks only one member.
        if (isFurther && error instanceof JoinDeferredError) break;
      }
    }
    const now = performance.now();
    const message = problems.join('; ');
    // Ignore elapsed times when comparing messages.
    const summary = message.replaceAll(/started \S+ ago/g, '');
    if (summary !== lastSummary || now > logAt) {
      const isUnanswered = answeredAt === beganAt && !isFurther;
      const action = wrongCluster
        ? wrongClusterAdvice(config, wrongCluster)
        : isUnanswered && NEW_CLUSTER_ADVICE;
      const fields = { problems: message, elapsedMs: Math.round(now - beganAt) };
      // Members that are busy recover by themselves, but a wrong cluster name or a lost cluster needs an operator.
      if (action === false) log.write('info', 'joining', fields);
      else log.write('warn', 'joining', { ...fields, action });
      lastSummary = summary;
      logAt = now + logIntervalMs;
    }
    if (now - answeredAt > (times.noResponseMsMax ?? noResponseMsMax) || now - beganAt > busyMsMax) {
      throw new StartError(EXIT.failed, joinFailedMessage(config, problems, wrongCluster));
    }
    await delay(pauseMs);
    pauseMs = Math.min(pauseMs * 1.6, times.pauseMsMax ?? (isFurther ? processPauseMsMax : pauseMsMax));
  }
}

/** The responding node belongs to another cluster. */
class WrongClusterError extends Error {
  readonly cluster: string;

  constructor(cluster: string) {
    super(`it belongs to cluster "${cluster}"`);
    this.cluster = cluster;
  }
}

/** A member responded but did not accept the join; it may be retried. */
class JoinDeferredError extends Error {
  /** HTTP addresses of the members that it listed. */
  readonly members: readonly string[];

  constructor(message: string, members: readonly string[] = []) {
    super(message);
    this.members = members;
  }
}

/**
 * Makes one join attempt.
 *
 * @throws JoinDeferredError if it should be retried; StartError if that is pointless; or a system error
 */
async function requestJoin(
  config: JoinConfig,
  address: string,
  { tlsMode, checkCluster }: JoinOptions,
): Promise<Topology> {
  const { id, host, respPort, peerPort, httpPort } = config.self;
  const before = await topologyOf(config, address);
  await checkCluster?.(before, address);
  if (!before.has(id)) {
    const machine = machineOf(id);
    if (machine !== id) checkTurn(config, before);
    // The topology takes precedence over the configuration, also for the machine's further processes.
    const { zone, site, weight } = before.member(machine) ?? config.self;
    const body = { id, host, respPort, peerPort, httpPort, zone, site, weight, cluster: config.clusterName };
    await config.beforeJoin?.();
    const headers = tlsMode === undefined ? {} : { [PEERS_HEADER]: tlsMode };
    const call = { method: 'POST', body, headers, login: loginOf(config), timeoutMs: joinTimeoutMs } as const;
    const answer = await httpCall(address, '/v1/nodes', call);
    const text = await readBodyText(answer);
    if (answer.status !== 200) {
      const problem = problemIn(text);
      const message = problem?.detail ?? `it answered HTTP ${answer.status}`;
      // A retry cannot fix a wrong password, or an ID or address that is in use.
      if (answer.status === 401 || problem?.code === 'invalid') {
        const reason = answer.status === 401 ? passwordMessage(config) : message;
        throw new StartError(EXIT.failed, `${address} rejects the join of node ${id}: ${reason}`);
      }
      throw new JoinDeferredError(message, others(config, httpAddresses(before.members)));
    }
  }
  const now = before.has(id) ? before : await topologyOf(config, address);
  if (!now.has(id)) {
    throw new JoinDeferredError(
      'its join was accepted, but then cancelled',
      others(config, httpAddresses(now.members)),
    );
  }
  checkAddress(config, now);
  return now;
}

/** Checks that a further process may ask to join now. @throws JoinDeferredError; StartError if it is surplus */
function checkTurn(config: NodeConfig, topology: Topology): void {
  const machine = machineOf(config.nodeId);
  if (!topology.has(machine)) throw new JoinDeferredError(`${machine} has not joined yet`);
  if (isSurplus(config)) throw notMember(config, topology);
  if (topology.phase !== 'steady') throw new JoinDeferredError('waiting for another membership change');
}

function problemIn(text: string): Partial<ProblemBody> | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? value : undefined;
  } catch {
    return undefined;
  }
}

function passwordMessage({ password }: NodeConfig): string {
  return password === undefined
    ? 'the cluster has a password; set the same one here (password, or DURE_PASSWORD)'
    : 'the cluster has a different password from this node (password, or DURE_PASSWORD)';
}

/** Fetches a member's topology. @throws Error; CodedError if the topology cannot be decoded */
async function topologyOf(
  config: JoinConfig,
  address: string,
  timeoutMs: number = requestTimeoutMs,
): Promise<Topology> {
  // The route needs no login, so the password is not sent.
  const response = await httpCall(address, '/v1/topology?encoded=true', { timeoutMs });
  const text = await readBodyText(response);
  if (response.status !== 200) {
    throw new Error(problemIn(text)?.detail ?? `it answered HTTP ${response.status}`);
  }
  const answer = problemIn(text) as Partial<TopologyResponse> | undefined;
  if (typeof answer?.encoded !== 'string')
    throw new Error('it is not a Dure node, or runs an incompatible version');
  if (answer.cluster !== config.clusterName) throw new WrongClusterError(String(answer.cluster));
  const reported = decodeTopology(Buffer.from(answer.encoded, 'base64'));
  return config.confirm === undefined ? reported : await config.confirm(reported, address, timeoutMs);
}

/** Removes duplicates and this node's own address. */
function others({ self }: NodeConfig, addresses: readonly string[]): string[] {
  const own = formatAddress(self.host, self.httpPort);
  return [...new Set(addresses)].filter((address) => address !== own).slice(0, addressesMax);
}

function wrongClusterAdvice({ clusterName }: NodeConfig, { cluster }: WrongClusterError): string {
  return `this node is to join cluster "${clusterName}": set clusterName to "${cluster}", or join to addresses of "${clusterName}"`;
}

function joinFailedMessage(
  config: NodeConfig,
  problems: readonly string[],
  wrongCluster: WrongClusterError | undefined,
): string {
  return [
    `node ${config.nodeId} could not join:`,
    ...problems.map((problem) => `  ${problem}`),
    wrongCluster === undefined
      ? `join must list HTTP addresses of running members. Start this node again when they are up.\n${NEW_CLUSTER_ADVICE}.`
      : `Fix the configuration and start it again: ${wrongClusterAdvice(config, wrongCluster)}.`,
  ].join('\n');
}

/**
 * Checks that this node listens at its address in the topology, which is where its peers connect.
 *
 * @throws StartError if it does not
 */
export function checkAddress({ self, nodeId, dataDir }: NodeConfig, topology: Topology): void {
  const known = topology.member(nodeId)!;
  const differing = (['host', 'respPort', 'peerPort', 'httpPort'] as const).filter((field) => {
    return known[field] !== self[field];
  });
  if (differing.length === 0) return;
  const message = differing.map((field) => `  ${field} is ${known[field]} there, and ${self[field]} here`);
  throw new StartError(
    EXIT.failed,
    [
      `the cluster knows ${nodeId} at another address (epoch ${topology.epoch} of its topology):`,
      ...message,
      'The address of a member cannot change. Restore the configuration; or decommission the node ("dure node',
      `leave ${nodeId}", while it still runs at its old address) or replace it ("dure node replace ${nodeId}"), and`,
      `join with the new address under another id and with another data directory than ${dataDir}.`,
    ].join('\n'),
  );
}

/**
 * Returns warnings for harmless differences between the configuration and the topology, which takes
 * precedence.
 */
export function topologyWarnings(
  { self, members, join, processes }: NodeConfig,
  topology: Topology,
): string[] {
  const warnings: string[] = [];
  // The first process warns for its machine.
  if (machineOf(self.id) !== self.id) return warnings;
  const known = topology.member(self.id)!;
  for (const field of ['zone', 'site', 'weight'] as const) {
    if (known[field] === self[field] || self[field] === undefined) continue;
    const advice = field === 'weight' ? '; "dure node weight" changes it' : '';
    warnings.push(
      `${field} of this node is ${self[field]} in the configuration and ${known[field]} in the topology, ` +
        `which takes precedence${advice}`,
    );
  }
  const surplus = membersNamed(topology.members, self.id).filter(({ id }) => processOf(id) > processes);
  if (surplus.length > 0) {
    warnings.push(
      `processes is ${processes}, so the members ${surplus.map(({ id }) => id).join(', ')} will be decommissioned`,
    );
  }
  const gone = members.filter(({ id }) => !topology.has(id)).map(({ id }) => id);
  if (gone.length > 0 && join.length === 0) {
    warnings.push(`members lists ${gone.join(', ')}, not in the cluster; the topology takes precedence`);
  }
  const others =
    machineCountOf(topology.members) > 1 && members.every(({ id }) => id === self.id || !topology.has(id));
  if (others && join.length === 0) {
    warnings.push(
      'the configuration names no other member of the cluster: set join, so that after a disk loss this ' +
        'node rejoins instead of creating a cluster of its own',
    );
  }
  return warnings;
}

/** Returns the error for a node that is no longer a member of its cluster. */
export function notMember({ nodeId, clusterName, dataDir }: NodeConfig, topology: Topology): StartError {
  return new StartError(
    EXIT.notMember,
    [
      `node ${nodeId} is no longer a member of cluster ${clusterName}: it left or was removed before ` +
        `epoch ${topology.epoch} of the topology.`,
      `The data in ${dataDir} is no longer used and was left unchanged. It may be deleted; to become a member again, the`,
      'node must join with an empty data directory.',
    ].join('\n'),
  );
}
