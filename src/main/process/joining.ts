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
import { PEERS_HEADER } from '../../http/api/join-tokens.ts';
import type { ProblemBody } from '../../http/api/problem.ts';
import type { TopologyAnswer } from '../../http/api/topology-json.ts';
import type { Log } from '../../ports/log.ts';
import { decodeTopology } from '../../topology/codec.ts';
import type { Topology } from '../../topology/topology.ts';
import { type CallTls, callTlsOf } from '../common/call-tls.ts';
import { EXIT } from '../common/exit-codes.ts';
import { addressWords, httpCall, problemWords, wholeText } from '../common/http-call.ts';
import { StartError } from '../common/start-error.ts';
import type { NodeConfig } from '../config/config.ts';

/** Timeout of a topology request, in milliseconds. */
const askMs = 1500;
/**
 * Timeout of a join request, in milliseconds: a topology change takes several round trips between members.
 */
const changeMs = 20_000;
/** Bounds of the exponential backoff between join attempts, in milliseconds. */
const pauseMsLeast = 250;
const pauseMsMost = 5000;
/**
 * Give up if no member has responded for this many milliseconds. A process supervisor can restart the node.
 */
const nobodyMsMax = 120_000;
/**
 * Give up after this many milliseconds if members respond but cannot accept the join, because another change
 * is in progress.
 */
const busyMsMax = 12 * 3_600_000;
/** Minimum interval between identical log messages, in milliseconds. */
const tellEveryMs = 10_000;
const addressesMax = 1024;

/** Timing overrides for tests, in milliseconds. */
export interface JoinTimes {
  readonly nobodyMsMax?: number;
  readonly pauseMsMost?: number;
}

/**
 * The peer connections that a node supports: TLS only, TLS and plain text, or (undefined) plain text only.
 */
export type PeerSpeech = 'tls' | 'both' | undefined;

/**
 * Fetches the topology from an authenticated member.
 *
 * @param unverified the topology received over HTTP from `address`
 * @throws Error if no member can be authenticated
 */
export type Confirm = (told: Topology, address: string, waitMs: number) => Promise<Topology>;

/** A configuration, with the hooks needed to call other members. */
export interface Asking extends NodeConfig {
  /** If undefined, any response is trusted. */
  readonly confirm?: Confirm | undefined;
  /** See `CallTls`. */
  readonly dialPeer?: CallTls['dialPeer'];
  /** Called before each request to join. @throws StartError if the node could not start as a member */
  readonly beforeJoin?: () => Promise<void>;
}

export interface JoinOptions extends JoinTimes {
  readonly speaks?: PeerSpeech;
}

/** The result of querying members for their topology. */
export interface News {
  /** The latest topology reported, if it is newer than the known epoch. */
  readonly latest: Topology | undefined;
  /** The number of addresses at which a member of the cluster responded. */
  readonly answers: number;
  /** The number of addresses with an inconclusive result, such as a timeout. */
  readonly silent: number;
}

/**
 * Queries the addresses concurrently for a topology newer than epoch `known`. Each request takes at most
 * `waitMs`. Returns at once if there are no addresses.
 */
export async function askForNews(
  config: Asking,
  addresses: readonly string[],
  known: number,
  waitMs: number = askMs,
): Promise<News> {
  let latest: Topology | undefined;
  let [answers, silent] = [0, 0];
  const ask = async (address: string): Promise<void> => {
    try {
      const told = await topologyOf(config, address, waitMs);
      answers++;
      if (told.epoch > (latest?.epoch ?? known)) latest = told;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ECONNREFUSED') silent++;
    }
  };
  await Promise.all(others(config, addresses).map(ask));
  return { latest, answers, silent };
}

/**
 * Retries until a member supplies a topology of at least `epochMin`, which this node knew before it lost its
 * disk.
 *
 * @param canBootstrap true if the cluster persists nothing, so it may be bootstrapped again when no member is
 *   left
 * @returns undefined if the cluster is to be bootstrapped again
 * @throws StartError if no member supplies one within two minutes
 */
export async function askForLost(
  config: Asking,
  addresses: readonly string[],
  least: number,
  canFound: boolean,
  log: Log,
  times: JoinTimes = {},
): Promise<Topology | undefined> {
  const endAt = performance.now() + (times.nobodyMsMax ?? nobodyMsMax);
  for (let isFirst = true; ; isFirst = false) {
    const { latest, answers, silent } = await askForNews(config, addresses, least - 1);
    if (latest !== undefined) return latest;
    if (canFound && answers + silent === 0) return undefined;
    if (performance.now() > endAt) throw new StartError(EXIT.failed, lostWords(config, addresses, least));
    if (isFirst) log.write('warn', 'topology-lost', { epoch: least, meaning: lostMeaning });
    await delay(times.pauseMsMost ?? pauseMsMost);
  }
}

const lostMeaning =
  'this node has lost its database, including the topology: it is waiting for a member to supply it';

function lostWords({ nodeId, dataDir }: NodeConfig, addresses: readonly string[], least: number): string {
  return [
    `node ${nodeId} was in a cluster whose topology had reached epoch ${least}, and has lost its database. No other`,
    `member supplied the current topology (asked: ${addresses.join(', ') || 'no known members'}).`,
    'Start the other nodes. If all of them are lost as well and the cluster is to be created again, delete',
    `${dataDir}/members.json.`,
  ].join('\n');
}

/**
 * Requests to join until a member accepts. The request is idempotent.
 *
 * @returns a topology in which this node is a member
 * @throws StartError if the join is rejected permanently, or no member responds for two minutes
 */
export async function joinCluster(config: Asking, log: Log, times: JoinOptions = {}): Promise<Topology> {
  const addresses = new Set(others(config, config.join));
  const beganAt = performance.now();
  let answeredAt = beganAt;
  let pauseMs = pauseMsLeast;
  let tellAt = Number.NEGATIVE_INFINITY;
  let lastWords = '';
  for (;;) {
    const problems: string[] = [];
    let stranger: Stranger | undefined;
    // Addresses that are added during the loop are tried in the same pass.
    for (const address of addresses) {
      try {
        const topology = await askToJoin(config, address, times.speaks);
        log.write('info', 'joined', {
          through: address,
          epoch: topology.epoch,
          members: topology.members.length,
        });
        return topology;
      } catch (error) {
        if (error instanceof StartError) throw error;
        if (error instanceof Stranger) stranger = error;
        if (error instanceof Refusal) answeredAt = performance.now();
        for (const more of error instanceof Refusal ? error.members : []) {
          if (addresses.size < addressesMax) addresses.add(more);
        }
        problems.push(`${address}: ${problemWords(error, askMs)}`);
      }
    }
    const now = performance.now();
    if (now - answeredAt > (times.nobodyMsMax ?? nobodyMsMax) || now - beganAt > busyMsMax) {
      throw new StartError(EXIT.failed, refusedWords(config, problems, stranger));
    }
    const words = problems.join('; ');
    // Ignore elapsed times when comparing messages.
    const news = words.replaceAll(/begun \S+ ago/g, '');
    if (news !== lastWords || now > tellAt) {
      const action = stranger === undefined ? {} : { action: strangerAdvice(config, stranger) };
      const elapsedMs = Math.round(now - beganAt);
      // Members that are down or busy recover by themselves, but a wrong cluster name needs an operator.
      log.write(stranger === undefined ? 'info' : 'warn', 'joining', {
        problems: words,
        elapsedMs,
        ...action,
      });
      lastWords = news;
      tellAt = now + tellEveryMs;
    }
    await delay(pauseMs);
    pauseMs = Math.min(pauseMs * 1.6, times.pauseMsMost ?? pauseMsMost);
  }
}

/** The responding node belongs to another cluster. */
class Stranger extends Error {
  readonly cluster: string;

  constructor(cluster: string) {
    super(`it belongs to cluster "${cluster}"`);
    this.cluster = cluster;
  }
}

/** A member responded but did not accept the join; it may be retried. */
class Refusal extends Error {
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
async function askToJoin(config: Asking, address: string, speaks: PeerSpeech): Promise<Topology> {
  const { id, host, respPort, peerPort, httpPort, zone, weight } = config.self;
  const before = await topologyOf(config, address);
  if (!before.has(id)) {
    if (config.storage.evictionPolicy !== 'none') throw new StartError(EXIT.failed, evictsWords(config));
    const body = { id, host, respPort, peerPort, httpPort, zone, weight, cluster: config.clusterName };
    await config.beforeJoin?.();
    const headers = speaks === undefined ? {} : { [PEERS_HEADER]: speaks };
    const login = { password: config.password, tls: { ...callTlsOf(config.tls), dialPeer: config.dialPeer } };
    const call = { method: 'POST', body, headers, login, timeoutMs: changeMs } as const;
    const answer = await httpCall(address, '/v1/nodes', call);
    const text = await wholeText(answer);
    if (answer.status !== 200) {
      const problem = problemIn(text);
      const words = problem?.detail ?? `it answered HTTP ${answer.status}`;
      // A retry cannot fix a wrong password, or an ID or address that is in use.
      if (answer.status === 401 || problem?.code === 'invalid') {
        const reason = answer.status === 401 ? passwordWords(config) : words;
        throw new StartError(EXIT.failed, `${address} rejects the join of node ${id}: ${reason}`);
      }
      throw new Refusal(words, others(config, httpAddresses(before)));
    }
  }
  const now = before.has(id) ? before : await topologyOf(config, address);
  if (!now.has(id)) {
    throw new Refusal('its join was accepted, but then cancelled', others(config, httpAddresses(now)));
  }
  checkAddress(config, now);
  return now;
}

function evictsWords({ nodeId, storage }: NodeConfig): string {
  return [
    `node ${nodeId} evicts rows (storage.evictionPolicy is ${storage.evictionPolicy}): it could never prove that it holds`,
    'its share of the data, and its join would never complete. Create a cache with all its members; a node that joins',
    'a cluster needs storage.evictionPolicy none.',
  ].join('\n');
}

function problemIn(text: string): Partial<ProblemBody> | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? value : undefined;
  } catch {
    return undefined;
  }
}

function passwordWords({ password }: NodeConfig): string {
  return password === undefined
    ? 'the cluster has a password; set the same one here (password, or DURE_PASSWORD)'
    : 'the cluster has a different password from this node (password, or DURE_PASSWORD)';
}

/** Fetches a member's topology. @throws Error; CodedError if the topology cannot be decoded */
async function topologyOf(config: Asking, address: string, timeoutMs: number = askMs): Promise<Topology> {
  // The route needs no login, so the password is not sent.
  const response = await httpCall(address, '/v1/topology?encoded=true', { timeoutMs });
  const text = await wholeText(response);
  if (response.status !== 200) {
    throw new Error(problemIn(text)?.detail ?? `it answered HTTP ${response.status}`);
  }
  const answer = problemIn(text) as Partial<TopologyAnswer> | undefined;
  if (typeof answer?.encoded !== 'string')
    throw new Error('it is not a Dure node, or runs an incompatible version');
  if (answer.cluster !== config.clusterName) throw new Stranger(String(answer.cluster));
  const told = decodeTopology(Buffer.from(answer.encoded, 'base64'));
  return config.confirm === undefined ? told : await config.confirm(told, address, timeoutMs);
}

/** Returns the HTTP addresses of the members that have an HTTP port. */
export function httpAddresses({ members }: Pick<Topology, 'members'>): string[] {
  return members.flatMap(({ host, httpPort }) => (httpPort > 0 ? [addressWords(host, httpPort)] : []));
}

/** Removes duplicates and this node's own address. */
function others({ self }: NodeConfig, addresses: readonly string[]): string[] {
  const own = addressWords(self.host, self.httpPort);
  return [...new Set(addresses)].filter((address) => address !== own).slice(0, addressesMax);
}

function strangerAdvice({ clusterName }: NodeConfig, { cluster }: Stranger): string {
  return `this node is to join cluster "${clusterName}": set clusterName to "${cluster}", or join to addresses of "${clusterName}"`;
}

function refusedWords(
  config: NodeConfig,
  problems: readonly string[],
  stranger: Stranger | undefined,
): string {
  return [
    `node ${config.nodeId} could not join:`,
    ...problems.map((problem) => `  ${problem}`),
    stranger === undefined
      ? 'join must list HTTP addresses of running members. Start this node again when they are up.'
      : `Fix the configuration and start it again: ${strangerAdvice(config, stranger)}.`,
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
  const words = differing.map((field) => `  ${field} is ${known[field]} there, and ${self[field]} here`);
  throw new StartError(
    EXIT.failed,
    [
      `the cluster knows ${nodeId} at another address (epoch ${topology.epoch} of its topology):`,
      ...words,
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
export function topologyWarnings({ self, members, join }: NodeConfig, topology: Topology): string[] {
  const warnings: string[] = [];
  const known = topology.member(self.id)!;
  for (const field of ['zone', 'weight'] as const) {
    if (known[field] === self[field]) continue;
    const advice = field === 'weight' ? '; "dure node weight" changes it' : '';
    warnings.push(
      `${field} of this node is ${self[field]} in the configuration and ${known[field]} in the topology, ` +
        `which takes precedence${advice}`,
    );
  }
  const gone = members.filter(({ id }) => !topology.has(id)).map(({ id }) => id);
  if (gone.length > 0 && join.length === 0) {
    warnings.push(`members lists ${gone.join(', ')}, not in the cluster; the topology takes precedence`);
  }
  const others =
    topology.members.length > 1 && members.every(({ id }) => id === self.id || !topology.has(id));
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
