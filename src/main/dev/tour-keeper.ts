/**
 * Undoes what a guided tour of the status page did to the cluster of `dure dev`.
 *
 * A browser cannot do that reliably, because its tab may be reloaded or closed at any step. The supervisor therefore records
 * the faults, nodes and keys of the tour, and restores the cluster when the tour ends. Only one tour runs at a time. It also
 * ends if something else breaks the cluster, since its steps would wait for a state that never comes.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { TopologyResponse } from '../../http/api/topology-json.ts';
import type { CallTls } from '../../http/client/call-tls.ts';
import { httpCall, readBodyText } from '../../http/client/http-call.ts';
import { fetchTopology } from '../../http/client/topology-fetch.ts';
import type { DevState, FaultAction } from '../../http/page/fault-injection.ts';
import { addressOf, type Child } from './child-process.ts';
import type { FaultRequest, ParentMessage, TourRequest } from './fault-injection.ts';

export interface TourKeeperOptions {
  readonly supervisor: {
    readonly children: readonly Child[];
    readonly isStopping: boolean;
    readonly faults: DevState['faults'];
  };
  /** Returns the node that `add` has started. */
  readonly apply: (id: string, action: FaultAction) => Child | undefined;
  readonly tls: CallTls;
}

interface Tour {
  readonly id: string;
  /** The cluster is restored with the permissions of the user who began the tour. */
  readonly authorization: string | undefined;
  /** Sends a message to the node that serves the page. */
  readonly notify: (message: ParentMessage) => void;
  /** The action that undoes the last fault of each node. */
  readonly undo: Map<string, FaultAction>;
  readonly added: Child[];
  readonly keys: Set<string>;
  phase: 'running' | 'restoring' | 'over';
}

const opposites: Readonly<Partial<Record<FaultAction, FaultAction>>> = {
  kill: 'revive',
  freeze: 'revive',
  cut: 'mend',
  slow: 'mend',
  'cut-site': 'mend-site',
};
/** A tour writes about five. */
const keysMax = 100;
const pollIntervalMs = 250;
const pollTimeoutMs = 2000;
const callTimeoutMs = 15_000;

export class TourKeeper {
  readonly #options: TourKeeperOptions;
  /** The latest tour. */
  #tour: Tour | undefined;

  constructor(options: TourKeeperOptions) {
    this.#options = options;
  }

  get phase(): DevState['tour'] {
    return this.#tour?.phase === 'over' ? undefined : this.#tour?.phase;
  }

  onRequest(request: TourRequest, notify: Tour['notify']): void {
    const { id } = request;
    const tour = this.#tour;
    if (request.kind === 'begin') {
      if (this.phase !== undefined) {
        notify({ tourEnded: id });
        return;
      }
      const { authorization } = request;
      this.#tour = {
        id,
        authorization,
        notify,
        undo: new Map(),
        added: [],
        keys: new Set(),
        phase: 'running',
      };
      notify({ tourBegan: id });
    } else if (tour?.id === id && request.kind === 'keys') {
      for (const key of request.keys) if (tour.keys.size < keysMax) tour.keys.add(key);
      // A write that was in flight when the tour ended may have taken effect after the keys were deleted.
      if (tour.phase === 'over') this.#restore(tour);
    } else if (tour?.id === id) this.end();
  }

  /** Applies a fault, unless it is a late request of a tour that has ended. */
  onFault({ id, action, tourId }: FaultRequest): void {
    const { apply } = this.#options;
    const tour = this.#tour;
    if (tourId === undefined) {
      this.end();
      apply(id, action);
    } else if (tour?.id === tourId && tour.phase === 'running') {
      const added = apply(id, action);
      if (added !== undefined) tour.added.push(added);
      const opposite = opposites[action];
      if (opposite === undefined) tour.undo.delete(id);
      else tour.undo.set(id, opposite);
    }
  }

  /** A tour expects only the departure of a node that it has added. */
  onDeparted(child: Child): void {
    if (this.#tour?.added.includes(child) !== true) this.end();
  }

  /** Ends the running tour, if any. Its faults are cleared at once, and its nodes and keys are removed in the background. */
  end(): void {
    const tour = this.#tour;
    if (tour?.phase !== 'running') return;
    tour.notify({ tourEnded: tour.id });
    for (const [id, action] of tour.undo) this.#options.apply(id, action);
    this.#restore(tour);
  }

  async #restore(tour: Tour): Promise<void> {
    tour.phase = 'restoring';
    while (!this.#options.supervisor.isStopping) {
      const topology = await this.#settledTopology();
      if (topology !== undefined && (await this.#removeNext(tour, topology)) === 'done') break;
      await delay(pollIntervalMs);
    }
    tour.phase = 'over';
  }

  /** The nodes that have no fault. Those that the user has broken stay broken, and are not waited for. */
  get #intact(): readonly Child[] {
    const { children, faults } = this.#options.supervisor;
    return children.filter(({ node }) => (faults[node.id] ?? 'external') === 'external');
  }

  /** Returns the topology if no change is in progress, and the intact nodes reach each other. */
  async #settledTopology(): Promise<TopologyResponse | undefined> {
    const intact = this.#intact;
    if (!intact.every(({ isReady }) => isReady)) return undefined;
    const { answers } = await fetchTopology(intact.map(addressOf), { tls: this.#options.tls }, pollTimeoutMs);
    const ids = intact.map(({ node }) => node.id);
    const isSettled = ids.every((id) => {
      const own = answers.find(({ node }) => node === id);
      const reaches = (other: string): boolean =>
        own!.members.some((each) => each.id === other && each.live !== false);
      return own?.phase === 'steady' && ids.every(reaches);
    });
    return isSettled ? answers[0] : undefined;
  }

  /** Tries to delete the tour's keys, or else to decommission one of its nodes. */
  async #removeNext(tour: Tour, { members }: TopologyResponse): Promise<'done' | 'more'> {
    const keys = [...tour.keys];
    const added = tour.added.find(({ node }) => members.some(({ id }) => id === node.id));
    if (keys.length === 0 && added === undefined) return 'done';
    if (keys.length > 0) {
      tour.keys.clear();
      const operations = keys.map((key) => ({ op: 'delete', key }));
      if (await this.#mustRetry(tour, '/v1/batch', { operations }))
        for (const key of keys) tour.keys.add(key);
    } else if (added?.hasExited === true) this.#options.apply(added.node.id, 'revive');
    else if (!(await this.#mustRetry(tour, `/v1/nodes/${added!.node.id}/leave`, {})))
      tour.added.splice(tour.added.indexOf(added!), 1);
    return 'more';
  }

  /** Sends a request. Returns false if it succeeded, or was refused for good. */
  async #mustRetry({ authorization }: Tour, path: string, body: object): Promise<boolean> {
    const headers = authorization === undefined ? {} : { authorization };
    const login = { tls: this.#options.tls };
    try {
      const call = { method: 'POST', body, headers, login, timeoutMs: callTimeoutMs } as const;
      const answer = await httpCall(addressOf(this.#intact[0]!), path, call);
      const { results = [], detail } = JSON.parse(await readBodyText(answer)) as {
        readonly results?: readonly { readonly status: number }[];
        readonly detail?: string;
      };
      if (answer.status >= 400 && answer.status < 500)
        process.stderr.write(`dure: a guided tour was not fully undone: POST ${path}: ${detail}\n`);
      return [answer, ...results].some(({ status }) => status >= 500);
    } catch {
      return true;
    }
  }
}
