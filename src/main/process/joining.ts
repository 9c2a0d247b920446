/**
 * Joins a cluster over HTTP. A member that has lost its database gets its topology back in the same way.
 *
 * Any member can accept a join, and the joining node starts with the resulting topology. The node contacts the addresses
 * in `join`, and any members that these list. A stale address in the configuration is therefore harmless.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { httpAddresses } from '../../base/address.ts';
import { PEERS_HEADER } from '../../http/api/join-tokens.ts';
import type { ProblemBody } from '../../http/api/problem.ts';
import { describeCallError, httpCall, readBodyText } from '../../http/client/http-call.ts';
import type { Log } from '../../ports/log.ts';
import { machineOf } from '../../ring/machines.ts';
import { isBusy } from '../../topology/changes.ts';
import { membersNamed, processOf } from '../../topology/processes.ts';
import { replacementOf } from '../../topology/replacements.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { isSurplus } from '../machine/process-config.ts';
import {
  ADDRESSES_MAX,
  askMember,
  loginOf,
  type MemberAnswer,
  objectIn,
  otherAddresses,
  QUERY_TIMEOUT_MS,
  type QueryConfig,
  WrongClusterError,
} from './member-query.ts';
import { checkMove } from './own-address.ts';
import { clusterIdOf } from './own-cluster.ts';
import { StartError } from './start-error.ts';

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

export interface JoinConfig extends QueryConfig {
  /** Called before each request to join. @throws StartError if the node could not start as a member */
  readonly beforeJoin?: () => Promise<void>;
}

export interface JoinOptions extends JoinTimes {
  readonly tlsMode?: PeerTlsMode;
  /** Called with the answer of the member that is about to be asked. @throws StartError if the node must not join it; Error to try another */
  readonly checkCluster?: (answer: MemberAnswer) => Promise<void>;
}

/**
 * Requests to join until a member accepts. The request is idempotent.
 *
 * @returns an answer with a topology in which this node is a member
 * @throws StartError if the join is rejected permanently, or no member responds for two minutes
 */
export async function joinCluster(
  config: JoinConfig,
  log: Log,
  times: JoinOptions = {},
): Promise<MemberAnswer> {
  const addresses = new Set(otherAddresses(config, config.join));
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
        const answer = await requestJoin(config, address, times);
        const { topology } = answer;
        log.write('info', 'joined', {
          through: address,
          epoch: topology.epoch,
          members: topology.members.length,
        });
        return answer;
      } catch (error) {
        if (error instanceof StartError) throw error;
        if (error instanceof WrongClusterError) wrongCluster = error;
        if (error instanceof JoinDeferredError) answeredAt = performance.now();
        for (const more of error instanceof JoinDeferredError ? error.members : []) {
          if (addresses.size < ADDRESSES_MAX) addresses.add(more);
        }
        problems.push(`${address}: ${describeCallError(error, QUERY_TIMEOUT_MS)}`);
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

/** A member responded but did not accept the join; it may be retried. */
export class JoinDeferredError extends Error {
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
): Promise<MemberAnswer> {
  const first = await askMember(config, address);
  const members = otherAddresses(config, httpAddresses(first.topology.members));
  if (first.introduction.kind === 'empty' && !first.topology.has(config.nodeId))
    throw new JoinDeferredError('its cluster is not founded yet, or it has lost its disk', members);
  await checkCluster?.(first);
  if (first.topology.has(config.nodeId)) {
    await checkMove(config, first.topology, first.live.includes(config.nodeId));
    return first;
  }
  const deferral = await postJoin(config, first, tlsMode);
  if (deferral !== undefined) throw new JoinDeferredError(deferral, members);
  const second = await askMember(config, address);
  if (second.topology.has(config.nodeId)) return second;
  throw new JoinDeferredError('its join was accepted, but then cancelled', members);
}

/** Returns why the member has deferred the join, or undefined if it has accepted it. @throws StartError; JoinDeferredError */
async function postJoin(
  config: JoinConfig,
  { address, topology, introduction }: MemberAnswer,
  tlsMode: PeerTlsMode,
): Promise<string | undefined> {
  const { id, host, respPort, peerPort, httpPort } = config.self;
  const machine = machineOf(id);
  if (machine !== id) checkTurn(config, topology);
  // The topology takes precedence over the configuration, also for the machine's further processes.
  const { zone, site } = topology.member(machine) ?? config.self;
  const { weight } = topology.member(machine) ?? replacementOf(topology, id) ?? config.self;
  const cluster = { cluster: config.clusterName, clusterId: clusterIdOf(introduction) };
  const body = { id, host, respPort, peerPort, httpPort, zone, site, weight, ...cluster };
  await config.beforeJoin?.();
  const headers = tlsMode === undefined ? {} : { [PEERS_HEADER]: tlsMode };
  const call = { method: 'POST', body, headers, login: loginOf(config), timeoutMs: joinTimeoutMs } as const;
  const answer = await httpCall(address, '/v1/nodes', call);
  const problem = objectIn<ProblemBody>(await readBodyText(answer));
  if (answer.status === 200) return undefined;
  const message = problem?.detail ?? `it answered HTTP ${answer.status}`;
  // A retry cannot fix a wrong password, a lack of permission, or an ID or address that is in use.
  if (answer.status !== 401 && answer.status !== 403 && problem?.code !== 'invalid') return message;
  const reason = answer.status === 401 ? passwordMessage(config) : message;
  throw new StartError(EXIT.failed, `${address} rejects the join of node ${id}: ${reason}`);
}

/** Checks that a further process may ask to join now. @throws JoinDeferredError; StartError if it is surplus */
function checkTurn(config: NodeConfig, topology: Topology): void {
  const machine = machineOf(config.nodeId);
  if (!topology.has(machine)) throw new JoinDeferredError(`${machine} has not joined yet`);
  if (isSurplus(config)) throw notMember(config, topology);
  if (isBusy(topology)) throw new JoinDeferredError('waiting for another membership change');
}

function passwordMessage({ password }: NodeConfig): string {
  return password === undefined
    ? 'the cluster has a password; set the same one here (password, or DURE_PASSWORD)'
    : 'the cluster has a different password from this node (password, or DURE_PASSWORD)';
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
      ? `No running member has admitted it. Check join, and start this node again when the members are up.\n${NEW_CLUSTER_ADVICE}.`
      : `Fix the configuration and start it again: ${wrongClusterAdvice(config, wrongCluster)}.`,
  ].join('\n');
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
