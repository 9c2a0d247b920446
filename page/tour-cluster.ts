/**
 * Drives the `dure dev` cluster for one run of a guided tour: sends requests to individual nodes, and isolates, kills,
 * revives and adds them. Injecting a fault completes only when the other nodes have detected it, so each step
 * starts from a known state. Each request names the tour, so that `dure dev` can undo it (`tour-run.ts`).
 */

import type { ProblemBody } from '../src/http/api/problem.ts';
import type { TopologyResponse } from '../src/http/api/topology-json.ts';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import type { InspectionRequest } from '../src/http/page/inspection.ts';
import type { StatusResponse } from '../src/http/status.ts';
import { type ChangeRequest, send } from './change-preview.ts';
import type { Translated } from './messages.ts';
import { fetchFromNode, fetchOverview } from './polling.ts';
import { ApiError, checkResponse, problemInKorean } from './problems.ts';
import { locateKey } from './ring.ts';

export type Fault = 'kill' | 'freeze' | 'revive' | 'cut' | 'slow' | 'mend' | 'cut-site' | 'mend-site';

/** The outcome of a command. `text` is formatted as `redis-cli` would show it. */
interface CommandOutcome {
  readonly result: 'ok' | 'refused' | 'unknown';
  readonly text: Translated;
}

/** A command and its reply. */
export interface Transcript {
  readonly line: Translated;
  readonly result: CommandOutcome['result'];
}

/** One result of a batch or transaction (docs/reference/http.md). */
interface OperationResult {
  readonly status: number;
  readonly text?: string;
  readonly value?: number;
  readonly etag?: string;
  readonly siblings?: readonly { readonly text: string }[];
  readonly problem?: ProblemBody;
}

/**
 * Timeout of a request that is expected to succeed. It is long so that a busy machine is not mistaken for a
 * network partition.
 */
const longTimeout = '10s';
const responseTimeoutMs = 20_000;
/** Upper bound on waiting. Detecting a network partition or starting a node can be slow on a busy machine. */
const waitTimeoutMs = 120_000;
const pauseMs = 100;
/** The errors of a membership change that may succeed later, for example when the previous change has ended. */
const transientCodes: ReadonlySet<string> = new Set([
  'unavailable',
  'quorum-unreachable',
  'deadline-exceeded',
]);

/** Thrown if the cluster does not reach the state that a tour waits for. */
export class TourTimeout extends Error {}

export class TourCluster {
  readonly #headers: Readonly<Record<string, string>>;
  /** Aborted when the tour ends. A step that is still running then stops. */
  readonly #ended: AbortSignal;
  /** A hash tag that places all keys of a tour on the same replicas. */
  #tag = '';
  partition = 0;
  /**
   * Node ids in the order that tours refer to them: the node that served the page, the other replicas of the
   * tour's keys, then the rest.
   */
  nodeIds: readonly string[] = [];
  /** The replicas of the tour's keys. */
  replicaIds: readonly string[] = [];
  readonly #addedIds: string[] = [];
  readonly #numbers: Map<string, Set<number>> = new Map();
  /** The fault currently injected into each node. */
  readonly #faults: Map<string, Fault> = new Map();
  /** The ETag of the last read, used as the causal context of a `SEEN` write. */
  #lastEtag = '';

  constructor(tourId: string, ended: AbortSignal) {
    this.#headers = { 'dure-tour': tourId };
    this.#ended = ended;
  }

  /** Picks a hash tag for which this node is a replica, and orders the nodes accordingly. */
  async open(): Promise<void> {
    const topology = await this.topology();
    let owners: readonly string[] = [];
    while (!owners.includes(topology.node)) {
      this.#tag = `{${Math.random().toString(36).slice(2, 6)}}`;
      ({ owners, partition: this.partition } = locateKey(this.#tag, topology));
    }
    this.replicaIds = owners;
    this.nodeIds = [...new Set([topology.node, ...owners, ...topology.lists!.ids])];
  }

  /**
   * Returns the rank of a number among those of its series that the tour has seen, from 1. Ballots, incarnations and the
   * counters of clocks skip ahead by thousands or millions, and only their order matters.
   */
  rankOf(series: string, value: number): number {
    const seen = this.#numbers.get(series) ?? new Set();
    this.#numbers.set(series, seen.add(value));
    return [...seen].filter((each) => each <= value).length;
  }

  async topology(): Promise<TopologyResponse> {
    const response = await checkResponse(await fetchFromNode('v1/topology?lists=true'));
    return (await response.json()) as TopologyResponse;
  }

  /** Returns a node's own, current status, or undefined if it does not answer. */
  async status(id: string): Promise<StatusResponse | undefined> {
    const response = await fetchFromNode(`app/nodes/${id}/status`).catch(() => undefined);
    if (response?.status === 401) await checkResponse(response);
    return response?.ok === true ? ((await response.json()) as StatusResponse) : undefined;
  }

  /** Sends a request to the storage of the node that served the page. @throws ApiError */
  async inspect<Result>(body: InspectionRequest): Promise<Result> {
    return (await (await send({ path: 'app/storage', method: 'POST', body })).json()) as Result;
  }

  /** Returns the key that a name in a command stands for. */
  keyOf(name: string): string {
    return name + this.#tag;
  }

  /** Injects or clears a fault, without waiting for its effect. */
  async apply(fault: Fault, id: string): Promise<void> {
    if (fault === 'revive' || fault === 'mend') this.#faults.delete(id);
    else this.#faults.set(id, fault);
    await this.#inject(id, fault);
  }

  /** Injects or clears a fault on the given nodes, and waits until all nodes have detected the change. */
  async inject(fault: Fault, ids: readonly string[]): Promise<void> {
    for (const id of ids) await this.apply(fault, id);
    await this.settle();
  }

  /** Waits until all nodes have detected the current faults. */
  async settle(): Promise<void> {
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

  async #inject(id: string, treatment: Fault | 'add'): Promise<void> {
    this.#ended.throwIfAborted();
    await send({ path: 'app/nodes', method: 'POST', body: { id, treatment }, headers: this.#headers });
  }

  /** Adds nodes until the cluster has `count`. */
  async grow(count: number): Promise<void> {
    for (let size = this.nodeIds.length; size < count; size++) await this.addNode();
    await this.open();
  }

  /** Starts a node, and returns its id when it has joined. */
  async addNode(): Promise<string> {
    const before = (await this.topology()).members.map(({ id }) => id);
    await this.#inject('', 'add');
    const { members } = await this.#whenSteady((topology) => topology.members.length > before.length);
    const { id } = members.find((member) => !before.includes(member.id))!;
    this.#addedIds.push(id);
    return id;
  }

  /** Changes the weight of a node that the tour has added, and waits until the data has moved. */
  async setWeight(id: string, weight: number): Promise<void> {
    await this.#change({ path: `v1/nodes/${id}/weight`, method: 'PUT', body: { weight } });
    await this.#whenSteady(({ members }) => members.some((each) => each.id === id && each.weight === weight));
  }

  async removeAddedNodes(): Promise<void> {
    for (const id of this.#addedIds.splice(0)) {
      await this.#change({ path: `v1/nodes/${id}/leave`, method: 'POST' });
      await this.#whenSteady(({ members }) => members.every((each) => each.id !== id));
    }
  }

  /** Requests a membership change as soon as no other is in progress. Such requests are idempotent. */
  async #change(request: ChangeRequest): Promise<void> {
    await this.#whenSteady(() => true);
    await this.until(() =>
      send(request).catch((error: unknown) => {
        if (error instanceof ApiError && !transientCodes.has(error.problem.code ?? '')) throw error;
        return undefined;
      }),
    );
  }

  /** Waits for a topology that meets the condition, with no change in progress, on which all members serve. */
  #whenSteady(isExpected: (topology: TopologyResponse) => boolean): Promise<TopologyResponse> {
    return this.until(async () => {
      const topology = await this.topology();
      if (topology.phase !== 'steady' || !isExpected(topology)) return undefined;
      const statuses = await Promise.all(topology.members.map(({ id }) => this.status(id)));
      return statuses.every((each) => each?.fault === '' && each.epoch === topology.epoch)
        ? topology
        : undefined;
    });
  }

  /** Polls the cluster overview until the condition holds. @throws TourTimeout */
  wait(isExpected: (overview: ClusterOverview) => boolean): Promise<ClusterOverview> {
    return this.until(async () => {
      const overview = await fetchOverview().catch(() => undefined);
      return overview?.nodes !== undefined && isExpected(overview) ? overview : undefined;
    });
  }

  /** Calls `attempt` until it returns a result. @throws TourTimeout */
  async until<Result>(attempt: () => Promise<Result | undefined>): Promise<Result> {
    for (const end = Date.now() + waitTimeoutMs; Date.now() <= end; await pause()) {
      this.#ended.throwIfAborted();
      const result = await attempt();
      this.#ended.throwIfAborted();
      if (result !== undefined) return result;
    }
    throw new TourTimeout();
  }

  /**
   * Sends a command to a node, retrying until it has the expected outcome.
   * @param command `SET key value`, optionally with `NX` or `SEEN` (the context of the last GET); `GET key`;
   *   `DEL key`; or `INCR key`
   * @param expected the expected `result` or reply text. If omitted, the first reply is returned and the
   *   default timeout applies.
   * @throws TourTimeout
   */
  run(id: string, policy: string, command: string, expected = ''): Promise<Transcript> {
    const [verb, key, ...rest] = command.split(' ');
    const prompt = `${id}> ${[verb, this.keyOf(key!), ...rest].join(' ')} (${policy}) → `;
    return this.until(async () => {
      const timeout = expected === '' ? '' : `&timeout=${longTimeout}`;
      const answer = await this.#send(id, policy, command, timeout).catch(() => undefined);
      if (answer === undefined) return undefined;
      const {
        result,
        text: [en, ko],
      } = answer;
      return ['', result, en].includes(expected) ? { line: [prompt + en, prompt + ko], result } : undefined;
    });
  }

  async #send(id: string, policy: string, command: string, timeout: string): Promise<CommandOutcome> {
    const [verb, name, text, option] = command.split(' ');
    const key = this.keyOf(name!);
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
      headers: { 'content-type': 'application/json', ...this.#headers },
      body: JSON.stringify({ operations: [operation] }),
      signal: AbortSignal.timeout(responseTimeoutMs),
    });
    const sent = (await response.json()) as { results?: readonly OperationResult[] } & ProblemBody;
    const [answer] = sent.results ?? [{ status: response.status, problem: sent }];
    this.#lastEtag = answer!.etag ?? this.#lastEtag;
    return outcomeOf(answer!);
  }
}

function outcomeOf({ status, text, value, siblings, problem }: OperationResult): CommandOutcome {
  if (status === 404 || status === 412) return { result: 'ok', text: ['(nil)', '(nil)'] };
  if (problem !== undefined) {
    const { detail, outcome, retryable } = problem;
    const code = outcome === 'unknown' ? 'UNKNOWN' : retryable ? 'TRYAGAIN' : 'ERR';
    const korean = problemInKorean({ ...problem, outcome: outcome === 'fail' ? 'none' : outcome });
    const end: Translated =
      outcome === 'fail' ? ['; nothing was written', ' 아무것도 쓰지 않았습니다.'] : ['', ''];
    return {
      result: outcome === 'unknown' ? 'unknown' : 'refused',
      text: [`${code} ${detail.replace(end[0], '')}${end[0]}`, `${code} ${korean}${end[1]}`],
    };
  }
  const values = siblings?.map((each) => each.text) ?? (text === undefined ? [] : [text]);
  const reply = values.map((each) => `"${each}"`).join(', ') || String(value ?? 'OK');
  return { result: 'ok', text: [reply, reply] };
}

function pause(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, pauseMs));
}
