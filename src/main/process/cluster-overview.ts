/**
 * What the page at `/` shows of the whole cluster: the view of `dure status`, and what clients do at each node.
 *
 * A browser may ask only the node that the page came from, so that one asks the others, when a page asks it and not
 * otherwise. All pages that look at one time are given one look.
 */

import { CodedError } from '../../base/errors.ts';
import type { ActivityAnswer } from '../../http/api/activity.ts';
import type { StatusAnswer } from '../../http/status.ts';
import type { DescentStatus } from '../../node/api/status.ts';
import { lookAtCluster } from '../cli/status-fetch.ts';
import { withKeyNames } from '../cli/status-login.ts';
import { type ClusterView, clusterView, type NodeView } from '../cli/status-view.ts';
import type { CallTls } from '../common/call-tls.ts';
import { httpCall, wholeText } from '../common/http-call.ts';

/** A node: what the view says of it, without its whole answer. */
export interface PageNode extends Omit<NodeView, 'answer'> {
  /** What it says of itself; left out if it did not answer. */
  readonly own?: Pick<StatusAnswer, 'uptimeMs' | 'fault' | 'storage' | 'partitions' | 'change'> & {
    readonly state: string;
    /** Rows that it keeps for others. */
    readonly hintsKept: number;
    readonly descents: readonly DescentStatus[];
  };
  /** Left out if it did not tell. */
  readonly activity?: ActivityAnswer;
}

/** What `GET /app/look` answers. */
export interface PageLook extends Omit<ClusterView, 'nodes'> {
  /** The node that was asked. */
  readonly node: string;
  /** Why what clients do is not shown: nobody has logged in, or they have not the rights of an administrator. */
  readonly locked?: Locked;
  readonly nodes: readonly PageNode[];
  /** Nodes may be killed and brought back from this page: `dure dev` runs them. */
  readonly mayBreak?: boolean;
}

export type Locked = 'unauthorized' | 'forbidden';

export interface PageLookOptions {
  /** Host and HTTP port of this node. */
  readonly self: () => string;
  /** Protects the login that is passed on to the other nodes. */
  readonly tls: CallTls;
}

/** For each node. A person waits, so there is more patience with a busy one than a script would have. */
const timeoutMs = 2000;
/** A look is good for so long, milliseconds. */
const freshMs = 900;
/** Nodes note who is refused: a page that is left open is not to fill their logs. */
const lockedMs = 60_000;

/** Looks at the cluster. @param authorization the header of the request, which the nodes are shown too */
export type Look = (authorization: string | undefined) => Promise<PageLook>;

export function makeLook({ self, tls }: PageLookOptions): Look {
  let last: { authorization: string | undefined; at: number; look: Promise<PageLook> } | undefined;
  let refused: { authorization: string | undefined; at: number; locked: Locked } | undefined;

  const lockedFor = (authorization: string | undefined): { locked?: Locked } =>
    refused === undefined || refused.authorization !== authorization ? {} : { locked: refused.locked };

  /** Asks a node with the visitor's login; undefined if it does not answer. */
  const askAs = async <T>(
    authorization: string | undefined,
    address: string,
    path: string,
  ): Promise<T | undefined> => {
    if (lockedFor(authorization).locked !== undefined) return undefined;
    try {
      const headers = authorization === undefined ? {} : { authorization };
      const response = await httpCall(address, path, { timeoutMs, headers, login: { tls } });
      const text = await wholeText(response);
      const locked = lockedBy.get(response.status);
      if (locked !== undefined) refused = { authorization, at: performance.now(), locked };
      // A node of an older version has no such page.
      return response.status === 200 ? (JSON.parse(text) as T) : undefined;
    } catch {
      return undefined;
    }
  };

  const look = async (authorization: string | undefined): Promise<PageLook> => {
    const own = self();
    const seen = await lookAtCluster([own], timeoutMs);
    if (seen.nodes.length === 0) {
      throw new CodedError(
        'unavailable',
        'none',
        `this node did not answer itself: ${seen.problems.join('; ')}`,
      );
    }
    const named =
      authorization === undefined
        ? seen
        : await withKeyNames(seen, ({ address }) => askAs(authorization, address, '/status'));
    const { nodes, ...view } = clusterView(named);
    const shown = await Promise.all(
      nodes.map(async ({ answer, ...node }): Promise<PageNode> => {
        if (answer === undefined) return node;
        const activity = await askAs<ActivityAnswer>(authorization, node.address, '/v1/activity');
        return { ...node, own: ownWords(answer), ...(activity === undefined ? {} : { activity }) };
      }),
    );
    const node = nodes.find(({ address }) => address === own)?.id ?? '';
    return { ...view, node, nodes: shown, ...lockedFor(authorization) };
  };

  return (authorization) => {
    const now = performance.now();
    if (refused !== undefined && (refused.authorization !== authorization || now - refused.at > lockedMs)) {
      refused = undefined;
    }
    if (last === undefined || last.authorization !== authorization || now - last.at > freshMs) {
      last = { authorization, at: now, look: look(authorization) };
    }
    return last.look;
  };
}

const lockedBy: ReadonlyMap<number, Locked> = new Map([
  [401, 'unauthorized'],
  [403, 'forbidden'],
]);

function ownWords(answer: StatusAnswer): NonNullable<PageNode['own']> {
  const { node, members, uptimeMs, fault, storage, partitions, hints, repair, change } = answer;
  return {
    uptimeMs,
    fault,
    storage,
    partitions,
    state: members.find(({ id }) => id === node)?.state ?? '',
    hintsKept: hints?.count ?? 0,
    // A node of an older version does not tell them.
    descents: repair?.descents ?? [],
    ...(change === undefined ? {} : { change }),
  };
}
