/**
 * Drives the `dure dev` cluster for the guided tours: sends requests to individual nodes, and isolates, kills
 * and revives them. Injecting a fault completes only when the other nodes have detected it, so each step
 * starts from a known state.
 */

import type { TopologyResponse } from '../src/http/api/topology-json.ts';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import { fetchFromNode } from './polling.ts';
import { locateKey } from './ring.ts';

export type Fault = 'kill' | 'freeze' | 'revive' | 'cut' | 'slow' | 'mend' | 'cut-site' | 'mend-site';
export type InjectFault = (id: string, fault: Fault | 'add') => Promise<void>;

/** The outcome of a command. `text` is formatted as `redis-cli` would show it. */
interface CommandOutcome {
  readonly result: 'ok' | 'refused' | 'unknown';
  readonly text: string;
}

/** One result of a batch or transaction (docs/reference/http.md). */
interface OperationResult {
  readonly status: number;
  readonly text?: string;
  readonly value?: number;
  readonly etag?: string;
  readonly siblings?: readonly { readonly text: string }[];
  readonly problem?: ProblemJson;
}
interface ProblemJson {
  readonly detail: string;
  readonly outcome: string;
  readonly retryable: boolean;
}

/**
 * Timeout of a request that is expected to succeed. It is long so that a busy machine is not mistaken for a
 * network partition.
 */
const longTimeout = '10s';
const responseTimeoutMs = 20_000;
/** Upper bound on waiting. Detecting a network partition or starting a node can be slow on a busy machine. */
const waitTimeoutMs = 120_000;
const pauseMs = 300;

export class TourCluster {
  readonly #inject: InjectFault;
  /** A hash tag that places all keys of a tour on the same replicas. */
  #tag = '';
  partition = 0;
  /**
   * Node ids in the order that tours refer to them: the node that served the page, the other replicas of the
   * tour's keys, then the rest.
   */
  nodeIds: readonly string[] = [];
  /** The fault currently injected into each node. */
  readonly #faults: Map<string, Fault> = new Map();
  /** The ETag of the last read, used as the causal context of a `SEEN` write. */
  #lastEtag = '';

  constructor(inject: InjectFault) {
    this.#inject = inject;
  }

  /** Picks a hash tag for which this node is a replica, and orders the nodes accordingly. */
  async open(): Promise<void> {
    const [overview, response] = [await this.overview(), await fetchFromNode('v1/topology?lists=true')];
    const topology = (await response.json()) as TopologyResponse;
    let owners: readonly string[] = [];
    while (!owners.includes(overview.node)) {
      this.#tag = `{${Math.random().toString(36).slice(2, 6)}}`;
      ({ owners, partition: this.partition } = locateKey(this.#tag, topology));
    }
    this.nodeIds = [...new Set([overview.node, ...owners, ...topology.lists!.ids])];
  }

  async overview(): Promise<ClusterOverview> {
    return (await (await fetchFromNode('app/look')).json()) as ClusterOverview;
  }

  /** Injects or clears a fault on the given nodes, and waits until all nodes have detected the change. */
  async inject(fault: Fault, ids: readonly string[]): Promise<void> {
    for (const id of ids) {
      await this.#inject(id, fault);
      if (fault === 'revive' || fault === 'mend') this.#faults.delete(id);
      else this.#faults.set(id, fault);
    }
    const isDisconnected = (id: string): boolean => (this.#faults.get(id) ?? 'slow') !== 'slow';
    await this.wait(({ nodes }) =>
      nodes.every(({ id, own, others }) => {
        const observers = nodes.filter((other) => other.own !== undefined && other.id !== id);
        const isKilled = this.#faults.get(id) === 'kill';
        const missing = observers.filter((other) => isDisconnected(id) || isDisconnected(other.id));
        return (own?.fault === '') !== isKilled && others.down === missing.length;
      }),
    );
  }

  /** Clears all faults, in case the user abandons a tour. */
  async close(): Promise<void> {
    for (const [id, fault] of this.#faults) await this.#inject(id, fault === 'kill' ? 'revive' : 'mend');
    this.#faults.clear();
  }

  /** Adds nodes until the cluster has `count`. */
  async grow(count: number): Promise<void> {
    const { nodes } = await this.overview();
    for (let left = count - nodes.length; left > 0; left--) await this.#inject('', 'add');
    const hasGrown = ({ nodes: now }: ClusterOverview): boolean =>
      now.length >= count && now.every(({ own }) => own?.fault === '' && own.change === undefined);
    await this.wait(hasGrown);
    await this.open();
  }

  /** Polls the cluster overview until the condition holds or the wait times out. */
  async wait(isExpected: (overview: ClusterOverview) => boolean): Promise<ClusterOverview> {
    for (const end = Date.now() + waitTimeoutMs; ; ) {
      const overview = await this.overview().catch(() => undefined);
      if (overview !== undefined && (isExpected(overview) || Date.now() > end)) return overview;
      await pause();
    }
  }

  /**
   * Sends a command to a node, retrying until it has the expected outcome or the wait times out.
   * @param command `SET key value`, optionally with `NX` or `SEEN` (the context of the last GET); `GET key`;
   *   `DEL key`; or `INCR key`
   * @param expected the expected `result` or reply text. If omitted, the first reply is returned and the
   *   default timeout applies.
   * @returns a transcript line
   */
  async run(id: string, policy: string, command: string, expected = ''): Promise<string> {
    for (const end = Date.now() + waitTimeoutMs; ; ) {
      const timeout = expected === '' ? '' : `&timeout=${longTimeout}`;
      const answer = await this.#send(id, policy, command, timeout).catch(() => undefined);
      const isExpected = expected === '' || expected === answer?.result || expected === answer?.text;
      if (answer !== undefined && (isExpected || Date.now() > end)) {
        const [verb, key, ...rest] = command.split(' ');
        return `${id}> ${[verb, key + this.#tag, ...rest].join(' ')} (${policy}) → ${answer.text}`;
      }
      await pause();
    }
  }

  async #send(id: string, policy: string, command: string, timeout: string): Promise<CommandOutcome> {
    const [verb, name, text, option] = command.split(' ');
    const key = name + this.#tag;
    const conditions = { NX: { ifNoneMatch: '*' }, SEEN: { ifMatch: this.#lastEtag } }[option ?? ''];
    const operation = {
      SET: { op: 'put', key, text, ttl: '1h', ...conditions },
      GET: { op: 'get', key, as: 'text' },
      DEL: { op: 'delete', key },
      INCR: { op: 'increment', key },
    }[verb!];
    const route = verb === 'INCR' ? 'transactions' : 'batch';
    const query = `consistency=${encodeURIComponent(policy)}${timeout}`;
    const response = await fetchFromNode(`app/nodes/${id}/${route}?${query}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ operations: [operation] }),
      signal: AbortSignal.timeout(responseTimeoutMs),
    });
    const sent = (await response.json()) as { results?: readonly OperationResult[] } & ProblemJson;
    const [answer] = sent.results ?? [{ status: response.status, problem: sent }];
    this.#lastEtag = answer!.etag ?? this.#lastEtag;
    return outcomeOf(answer!, verb !== 'GET');
  }
}

function outcomeOf(
  { status, text, value, siblings, problem }: OperationResult,
  isWrite: boolean,
): CommandOutcome {
  if (status === 404 || status === 412) return { result: 'ok', text: '(nil)' };
  if (problem !== undefined) {
    const { detail, outcome, retryable } = problem;
    if (outcome === 'unknown') return { result: 'unknown', text: `UNKNOWN ${detail}` };
    const end = isWrite ? '; nothing was written' : '';
    return { result: 'refused', text: `${retryable ? 'TRYAGAIN' : 'ERR'} ${detail}${end}` };
  }
  const values = siblings?.map((each) => each.text) ?? (text === undefined ? [] : [text]);
  const quoted = values.map((each) => `"${each}"`).join(' and ');
  return { result: 'ok', text: quoted || String(value ?? 'OK') };
}

function pause(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, pauseMs));
}
