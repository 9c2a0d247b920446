/**
 * The cluster overview for the status page: the view of `dure status`, and each node's client activity.
 *
 * A browser may call only the node that served the page, so that node queries the others, on demand.
 * Concurrent requests with the same login share one result.
 */

import { CodedError } from '../../base/errors.ts';
import { withoutKeyNames } from '../../commands/acl/hidden-prefixes.ts';
import type { DescentStatus } from '../../node/api/status.ts';
import type { ActivityResponse } from '../api/activity.ts';
import type { CallTls } from '../client/call-tls.ts';
import { type ClusterView, clusterView, type NodeView } from '../client/cluster-view.ts';
import { httpCall, readBodyText } from '../client/http-call.ts';
import { type ClusterReport, fetchClusterStatus } from '../client/status-fetch.ts';
import { withKeyNames } from '../client/status-login.ts';
import type { HIDDEN_PREFIX } from '../key-names.ts';
import type { StatusResponse } from '../status.ts';
import type { DevState } from './fault-injection.ts';

/** A node's entry in the view, with a summary in place of its full status. */
export interface PageNode extends Omit<NodeView, 'answer'> {
  /** A summary of its own status; absent if it did not respond. */
  readonly own?: Pick<StatusResponse, 'uptimeMs' | 'fault' | 'storage' | 'partitions' | 'change'> & {
    readonly state: string;
    /** The number of hints (rows) that it holds for other nodes. */
    readonly hintsKept: number;
    readonly descents: readonly DescentStatus[];
    /** The members that it reaches, including itself. */
    readonly reaches: readonly string[];
  };
  /** Absent if the node did not report it. */
  readonly activity?: ActivityResponse;
}

/** The response to `GET /app/look`. */
export interface ClusterOverview extends Omit<ClusterView, 'nodes'> {
  /** The node that served the request. */
  readonly node: string;
  /** Why client activity is hidden: the visitor is not logged in, or lacks administrator permissions. */
  readonly locked?: LockedReason;
  readonly nodes: readonly PageNode[];
  /** Present if fault injection is available, which it is under `dure dev`. */
  readonly dev?: DevState;
}

/** Stands for the key prefixes that the visitor may not see. */
export type HiddenPrefix = typeof HIDDEN_PREFIX;

export type LockedReason = 'unauthorized' | 'forbidden';

export interface OverviewOptions {
  /** Host and HTTP port of this node. */
  readonly self: string;
  /** Protects the login that is forwarded to the other nodes. */
  readonly tls: CallTls;
}

/** Timeout per node. Longer than that of `dure status`, since a person can wait for a busy node. */
const timeoutMs = 2000;
/** How long a result is cached, in milliseconds. */
const cacheMs = 900;
/**
 * How long a rejected login is not retried. Nodes log each rejection, and an open page must not flood their
 * logs.
 */
const lockedMs = 60_000;

/** Fetches the overview. @param authorization the request's header, which is forwarded to the nodes */
export type FetchOverview = (authorization: string | undefined) => Promise<ClusterOverview>;

export function makeOverviewFetcher({ self, tls }: OverviewOptions): FetchOverview {
  let last: { authorization: string | undefined; at: number; overview: Promise<ClusterOverview> } | undefined;
  let rejected: { authorization: string | undefined; at: number; locked: LockedReason } | undefined;

  const lockedFor = (authorization: string | undefined): { locked?: LockedReason } =>
    rejected === undefined || rejected.authorization !== authorization ? {} : { locked: rejected.locked };

  /** Calls a node with the visitor's login. Resolves to undefined on any failure. */
  const fetchAs = async <T>(
    authorization: string | undefined,
    address: string,
    path: string,
  ): Promise<T | undefined> => {
    if (lockedFor(authorization).locked !== undefined) return undefined;
    try {
      const headers = authorization === undefined ? {} : { authorization };
      const response = await httpCall(address, path, { timeoutMs, headers, login: { tls } });
      const text = await readBodyText(response);
      const locked = lockedBy.get(response.status);
      if (locked !== undefined) rejected = { authorization, at: performance.now(), locked };
      return response.status === 200 ? (JSON.parse(text) as T) : undefined;
    } catch {
      return undefined;
    }
  };

  const overview = async (authorization: string | undefined): Promise<ClusterOverview> => {
    const cluster = await fetchClusterStatus([self], timeoutMs);
    if (cluster.nodes.length === 0) {
      throw new CodedError(
        'unavailable',
        'none',
        `this node did not answer itself: ${cluster.problems.join('; ')}`,
      );
    }
    const named =
      authorization === undefined
        ? cluster
        : await withKeyNames(redacted(cluster), ({ address }) => fetchAs(authorization, address, '/status'));
    const { nodes, ...view } = clusterView(named);
    const pageNodes = await Promise.all(
      nodes.map(async ({ answer, ...node }): Promise<PageNode> => {
        if (answer === undefined) return node;
        const activity = await fetchAs<ActivityResponse>(authorization, node.address, '/v1/activity');
        return { ...node, own: summaryOf(answer), ...(activity === undefined ? {} : { activity }) };
      }),
    );
    const node = nodes.find(({ address }) => address === self)?.id ?? '';
    return { ...view, node, nodes: pageNodes, ...lockedFor(authorization) };
  };

  return (authorization) => {
    const now = performance.now();
    if (
      rejected !== undefined &&
      (rejected.authorization !== authorization || now - rejected.at > lockedMs)
    ) {
      rejected = undefined;
    }
    if (last === undefined || last.authorization !== authorization || now - last.at > cacheMs) {
      last = { authorization, at: now, overview: overview(authorization) };
    }
    return last.overview;
  };
}

/** Without a login, the nodes have answered the default user, who may see more than the visitor. */
function redacted(cluster: ClusterReport): ClusterReport {
  const nodes = cluster.nodes.map((node) =>
    node.answer === undefined
      ? node
      : { ...node, answer: { ...node.answer, ...withoutKeyNames(node.answer) } },
  );
  return { ...cluster, nodes };
}

const lockedBy: ReadonlyMap<number, LockedReason> = new Map([
  [401, 'unauthorized'],
  [403, 'forbidden'],
]);

function summaryOf(answer: StatusResponse): NonNullable<PageNode['own']> {
  const { node, members, uptimeMs, fault, storage, partitions, hints, repair, change } = answer;
  return {
    uptimeMs,
    fault,
    storage,
    partitions,
    state: members.find(({ id }) => id === node)?.state ?? '',
    hintsKept: hints?.count ?? 0,
    descents: repair?.descents ?? [],
    reaches: members.filter(({ id, reachable }) => reachable || id === node).map(({ id }) => id),
    ...(change === undefined ? {} : { change }),
  };
}
