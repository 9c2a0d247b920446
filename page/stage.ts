/**
 * Drives the `dure dev` cluster for the guided tours: sends requests to individual nodes, and isolates, kills
 * and revives them. Injecting a fault completes only when the other nodes have detected it, so each step
 * starts from a known state.
 */

import type { TopologyAnswer } from '../src/http/api/topology-json.ts';
import type { PageLook } from '../src/main/process/cluster-overview.ts';
import { ask } from './asking.ts';
import { placeOf } from './ring.ts';

export type Treatment = 'kill' | 'freeze' | 'revive' | 'cut' | 'slow' | 'mend';
export type Treat = (id: string, treatment: Treatment | 'add') => Promise<void>;

/** The outcome of a command. `text` is formatted as `redis-cli` would show it. */
interface Answer {
  readonly result: 'ok' | 'refused' | 'unknown';
  readonly words: string;
}

/** One result of a batch or transaction (docs/reference/http.md). */
interface SentAnswer {
  readonly status: number;
  readonly text?: string;
  readonly value?: number;
  readonly etag?: string;
  readonly siblings?: readonly { readonly text: string }[];
  readonly problem?: SentProblem;
}
interface SentProblem {
  readonly detail: string;
  readonly outcome: string;
  readonly retryable: boolean;
}

/**
 * Timeout of a request that is expected to succeed. It is long so that a busy machine is not mistaken for a
 * network partition.
 */
const patientTimeout = '10s';
const answerMs = 20_000;
/** Upper bound on waiting. Detecting a network partition or starting a node can be slow on a busy machine. */
const patienceMs = 120_000;
const pauseMs = 300;

export class Stage {
  readonly #treat: Treat;
  /** A hash tag that places all keys of a tour on the same replicas. */
  #tag = '';
  partition = 0;
  /**
   * Node ids in the order that tours refer to them: the node that served the page, the other replicas of the
   * tour's keys, then the rest.
   */
  cast: readonly string[] = [];
  /** The fault currently injected into each node. */
  readonly #amiss: Map<string, Treatment> = new Map();
  /** The ETag of the last read, used as the causal context of a `SEEN` write. */
  #seen = '';

  constructor(treat: Treat) {
    this.#treat = treat;
  }

  /** Picks a hash tag for which this node is a replica, and orders the nodes accordingly. */
  async open(): Promise<void> {
    const [look, response] = [await this.look(), await ask('v1/topology?lists=true')];
    const topology = (await response.json()) as TopologyAnswer;
    let owners: readonly string[] = [];
    while (!owners.includes(look.node)) {
      this.#tag = `{${Math.random().toString(36).slice(2, 6)}}`;
      ({ owners, partition: this.partition } = placeOf(this.#tag, topology));
    }
    this.cast = [...new Set([look.node, ...owners, ...topology.lists!.ids])];
  }

  async look(): Promise<PageLook> {
    return (await (await ask('app/look')).json()) as PageLook;
  }

  /** Injects or clears a fault on the given nodes, and waits until all nodes have detected the change. */
  async treat(treatment: Treatment, ids: readonly string[]): Promise<void> {
    for (const id of ids) {
      await this.#treat(id, treatment);
      if (treatment === 'revive' || treatment === 'mend') this.#amiss.delete(id);
      else this.#amiss.set(id, treatment);
    }
    const isApart = (id: string): boolean => (this.#amiss.get(id) ?? 'slow') !== 'slow';
    await this.wait(({ nodes }) =>
      nodes.every(({ id, own, others }) => {
        const voices = nodes.filter((other) => other.own !== undefined && other.id !== id);
        const isGone = this.#amiss.get(id) === 'kill';
        const missing = voices.filter((other) => isApart(id) || isApart(other.id));
        return (own?.fault === '') !== isGone && others.down === missing.length;
      }),
    );
  }

  /** Clears all faults, in case the user abandons a tour. */
  async close(): Promise<void> {
    for (const [id, treatment] of this.#amiss)
      await this.#treat(id, treatment === 'kill' ? 'revive' : 'mend');
    this.#amiss.clear();
  }

  /** Adds nodes until the cluster has `count`. */
  async grow(count: number): Promise<void> {
    const { nodes } = await this.look();
    for (let left = count - nodes.length; left > 0; left--) await this.#treat('', 'add');
    const isThere = ({ nodes: now }: PageLook): boolean =>
      now.length >= count && now.every(({ own }) => own?.fault === '' && own.change === undefined);
    await this.wait(isThere);
    await this.open();
  }

  /** Polls the cluster overview until the condition holds or the wait times out. */
  async wait(isWanted: (look: PageLook) => boolean): Promise<PageLook> {
    for (const end = Date.now() + patienceMs; ; ) {
      const look = await this.look().catch(() => undefined);
      if (look !== undefined && (isWanted(look) || Date.now() > end)) return look;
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
  async say(id: string, policy: string, words: string, wanted = ''): Promise<string> {
    for (const end = Date.now() + patienceMs; ; ) {
      const timeout = wanted === '' ? '' : `&timeout=${patientTimeout}`;
      const answer = await this.#ask(id, policy, words, timeout).catch(() => undefined);
      const isWanted = wanted === '' || wanted === answer?.result || wanted === answer?.words;
      if (answer !== undefined && (isWanted || Date.now() > end)) {
        const [verb, key, ...rest] = words.split(' ');
        return `${id}> ${[verb, key + this.#tag, ...rest].join(' ')} (${policy}) → ${answer.words}`;
      }
      await pause();
    }
  }

  async #ask(id: string, policy: string, words: string, timeout: string): Promise<Answer> {
    const [verb, name, text, option] = words.split(' ');
    const key = name + this.#tag;
    const conditions = { NX: { ifNoneMatch: '*' }, SEEN: { ifMatch: this.#seen } }[option ?? ''];
    const operation = {
      SET: { op: 'put', key, text, ttl: '1h', ...conditions },
      GET: { op: 'get', key, as: 'text' },
      DEL: { op: 'delete', key },
      INCR: { op: 'increment', key },
    }[verb!];
    const route = verb === 'INCR' ? 'transactions' : 'batch';
    const query = `consistency=${encodeURIComponent(policy)}${timeout}`;
    const response = await ask(`app/nodes/${id}/${route}?${query}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ operations: [operation] }),
      signal: AbortSignal.timeout(answerMs),
    });
    const sent = (await response.json()) as { results?: readonly SentAnswer[] } & SentProblem;
    const [answer] = sent.results ?? [{ status: response.status, problem: sent }];
    this.#seen = answer!.etag ?? this.#seen;
    return answerOf(answer!, verb !== 'GET');
  }
}

function answerOf({ status, text, value, siblings, problem }: SentAnswer, isWrite: boolean): Answer {
  if (status === 404 || status === 412) return { result: 'ok', words: '(nil)' };
  if (problem !== undefined) {
    const { detail, outcome, retryable } = problem;
    if (outcome === 'unknown') return { result: 'unknown', words: `UNKNOWN ${detail}` };
    const end = isWrite ? '; nothing was written' : '';
    return { result: 'refused', words: `${retryable ? 'TRYAGAIN' : 'ERR'} ${detail}${end}` };
  }
  const values = siblings?.map((each) => each.text) ?? (text === undefined ? [] : [text]);
  const quoted = values.map((each) => `"${each}"`).join(' and ');
  return { result: 'ok', words: quoted || String(value ?? 'OK') };
}

function pause(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, pauseMs));
}
