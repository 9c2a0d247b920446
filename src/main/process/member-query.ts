/**
 * Asks other nodes over HTTP for their cluster and its topology. A node does so before it has peer connections, and while
 * it has lost them. `own-cluster.ts` decides which of the answers concern it.
 */

import { formatAddress } from '../../base/address.ts';
import type { ProblemBody } from '../../http/api/problem.ts';
import type { TopologyResponse } from '../../http/api/topology-json.ts';
import type { CallTls } from '../../http/client/call-tls.ts';
import { httpCall, type Login, readBodyText } from '../../http/client/http-call.ts';
import type { ClusterId, Introduction } from '../../ports/cluster-check.ts';
import type { NodeId } from '../../ports/transport.ts';
import { type MemberAddress, withAddresses } from '../../topology/addresses.ts';
import { decodeTopology } from '../../topology/codec.ts';
import type { Topology } from '../../topology/topology.ts';
import { callTlsOf } from '../config/call-tls.ts';
import type { NodeConfig } from '../config/config.ts';

export const QUERY_TIMEOUT_MS = 1500;
export const ADDRESSES_MAX = 1024;

/**
 * Fetches the topology from an authenticated member.
 *
 * @param reported the topology received over HTTP from the member at `address`
 * @throws Error if no member can be authenticated
 */
export type VerifyTopology = (reported: Topology, address: string, waitMs: number) => Promise<Topology>;

/** A configuration, with the hooks needed to call other members. */
export interface QueryConfig extends NodeConfig {
  /** If undefined, any response is trusted. */
  readonly confirm?: VerifyTopology | undefined;
  /** See `CallTls`. */
  readonly dialPeer?: CallTls['dialPeer'];
}

/** Returns the credentials with which a node calls the HTTP API of a member. */
export function loginOf(config: QueryConfig): Login {
  return { password: config.password, tls: { ...memberTlsOf(config), dialPeer: config.dialPeer } };
}

/** `https://` in `join` also covers the members that those addresses list, or one of them could get the password in plain text. */
function memberTlsOf(config: NodeConfig): CallTls {
  return { ...callTlsOf(config), ...(config.isJoinHttps ? { requiredFor: 'all' } : {}) };
}

/** What a node with this node's cluster name has reported. */
export interface MemberAnswer {
  /** The HTTP address at which it was asked. */
  readonly address: string;
  readonly node: NodeId;
  readonly introduction: Introduction;
  readonly topology: Topology;
  /** See `TopologyResponse.presentAddresses`. */
  readonly presentAddresses: readonly MemberAddress[];
  /** The members that it can reach. */
  readonly live: readonly NodeId[];
}

/** The responding node has another cluster name. */
export class WrongClusterError extends Error {
  readonly cluster: string;

  constructor(cluster: string) {
    super(`it belongs to cluster "${cluster}"`);
    this.cluster = cluster;
  }
}

export interface QueryResult {
  readonly answers: readonly MemberAnswer[];
  /** The answers of nodes that `confirm` has rejected, such as those of a cluster with another CA. */
  readonly unconfirmed: readonly MemberAnswer[];
  /** The addresses with an inconclusive result, such as a timeout or an unconfirmed answer. */
  readonly silent: readonly string[];
}

/** Asks the addresses concurrently, except this node's own. Each request takes at most `waitMs`. */
export async function queryMembers(
  config: QueryConfig,
  addresses: readonly string[],
  waitMs: number = QUERY_TIMEOUT_MS,
): Promise<QueryResult> {
  const [answers, unconfirmed]: [MemberAnswer[], MemberAnswer[]] = [[], []];
  const silent: string[] = [];
  const query = async (address: string): Promise<void> => {
    let reported: MemberAnswer | undefined;
    try {
      reported = await fetchAnswer(config, address, waitMs);
      answers.push(await confirmed(config, reported, waitMs));
    } catch (error) {
      if (reported !== undefined) unconfirmed.push(reported);
      if ((error as NodeJS.ErrnoException).code !== 'ECONNREFUSED') silent.push(address);
    }
  };
  await Promise.all(otherAddresses(config, addresses).map(query));
  return { answers, unconfirmed, silent };
}

/** Asks one address. @throws WrongClusterError; Error */
export async function askMember(config: QueryConfig, address: string): Promise<MemberAnswer> {
  return confirmed(config, await fetchAnswer(config, address, QUERY_TIMEOUT_MS), QUERY_TIMEOUT_MS);
}

async function fetchAnswer(config: NodeConfig, address: string, timeoutMs: number): Promise<MemberAnswer> {
  // The route needs no login, so the password is not sent.
  const login = { tls: memberTlsOf(config) };
  const response = await httpCall(address, '/v1/topology?encoded=true', { timeoutMs, login });
  const text = await readBodyText(response);
  if (response.status !== 200) {
    throw new Error(objectIn<ProblemBody>(text)?.detail ?? `it answered HTTP ${response.status}`);
  }
  const body = objectIn<TopologyResponse>(text);
  if (typeof body?.encoded !== 'string')
    throw new Error('it is not a Dure node, or runs an incompatible version');
  if (body.cluster !== config.clusterName) throw new WrongClusterError(String(body.cluster));
  const topology = decodeTopology(Buffer.from(body.encoded, 'base64'));
  const present = body.presentAddresses ?? [];
  return {
    address,
    node: String(body.node),
    introduction: introductionFrom(body.clusterId, body.isEmpty === true),
    topology,
    presentAddresses: withAddresses(topology, present).members.filter((member) =>
      present.some(({ id }) => id === member.id),
    ),
    live: (body.members ?? []).flatMap(({ id, live }) => (live ? id : [])),
  };
}

/** Returns an introduction for the checks outside the handshake, which do not compare actors. */
export function introductionFrom(clusterId: ClusterId | undefined, isEmpty: boolean): Introduction {
  if (clusterId !== undefined) return { kind: 'member', clusterId };
  return isEmpty ? { kind: 'empty' } : { kind: 'unnamed', actor: 0 };
}

async function confirmed(config: QueryConfig, answer: MemberAnswer, waitMs: number): Promise<MemberAnswer> {
  if (config.confirm === undefined) return answer;
  const reported = withAddresses(answer.topology, answer.presentAddresses);
  const member = reported.member(answer.node);
  const address = member === undefined ? answer.address : formatAddress(member.host, member.httpPort);
  return { ...answer, topology: await config.confirm(reported, address, waitMs) };
}

/** Parses a response body, or returns undefined if it is not a JSON object. The fields are not validated. */
export function objectIn<T>(text: string): Partial<T> | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? value : undefined;
  } catch {
    return undefined;
  }
}

/** Removes duplicates, this node's own address, and the empty address of a member without an HTTP port. */
export function otherAddresses({ self }: NodeConfig, addresses: readonly string[]): string[] {
  const own = formatAddress(self.host, self.httpPort);
  return [...new Set(addresses)].filter((each) => each !== own && each !== '').slice(0, ADDRESSES_MAX);
}
