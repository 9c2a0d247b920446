/**
 * What guided tours are played on: the nodes of `dure dev`, each asked as a client beside it would, cut off and killed and
 * brought back. A deed ends when the others have noticed, so the next one meets what it expects.
 */

import type { TopologyAnswer } from '../src/http/api/topology-json.ts';
import type { PageLook } from '../src/main/process/cluster-overview.ts';
import { ask } from './asking.ts';
import { placeOf } from './ring.ts';

export type Treatment = 'kill' | 'freeze' | 'revive' | 'cut' | 'slow' | 'mend';
export type Treat = (id: string, treatment: Treatment | 'add') => Promise<void>;

/** What was answered; the words are as `redis-cli` shows it. */
interface Answer {
  readonly result: 'ok' | 'refused' | 'unknown';
  readonly words: string;
}

/** As the results of a batch and of a transaction are (docs/reference/http.md). */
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

/** Of a request that is to succeed: a busy machine is no cut network. */
const patientTimeout = '10s';
const answerMs = 20_000;
/** It takes a while until links are cut and nodes have started, more on a busy machine. */
const patienceMs = 120_000;
const pauseMs = 300;

export class Stage {
  readonly #treat: Treat;
  /** All keys of a tour lie on the same nodes. */
  #tag = '';
  partition = 0;
  /** The node that the page came from, then the others that hold copies of the keys, then those that do not. */
  cast: readonly string[] = [];
  /** Who was killed, cut off or slowed down, and not brought back yet. */
  readonly #amiss: Map<string, Treatment> = new Map();
  /** What the last read saw of values that were written without knowing of each other. */
  #seen = '';

  constructor(treat: Treat) {
    this.#treat = treat;
  }

  /** Finds keys of which this node holds a copy, and who else does. */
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

  /** Does something to nodes, and waits until all have noticed. */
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

  /** Brings everybody back, for who leaves a tour half-way. */
  async close(): Promise<void> {
    for (const [id, treatment] of this.#amiss)
      await this.#treat(id, treatment === 'kill' ? 'revive' : 'mend');
    this.#amiss.clear();
  }

  /** Takes nodes in until there are so many. */
  async grow(count: number): Promise<void> {
    const { nodes } = await this.look();
    for (let left = count - nodes.length; left > 0; left--) await this.#treat('', 'add');
    const isThere = ({ nodes: now }: PageLook): boolean =>
      now.length >= count && now.every(({ own }) => own?.fault === '' && own.change === undefined);
    await this.wait(isThere);
    await this.open();
  }

  /** Looks until it is as wanted, or patience ends. */
  async wait(isWanted: (look: PageLook) => boolean): Promise<PageLook> {
    for (const end = Date.now() + patienceMs; ; ) {
      const look = await this.look().catch(() => undefined);
      if (look !== undefined && (isWanted(look) || Date.now() > end)) return look;
      await pause();
    }
  }

  /**
   * Sends a command to a node until it is answered as wanted.
   * @param words `SET key value`, with `NX` or `SEEN` (over what the last GET saw), `GET key`, `DEL key` or `INCR key`
   * @param wanted how it is to end, or the answer itself; left out, the first answer is taken, after the usual timeout
   * @returns a line of a terminal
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
  const words = values.map((each) => `"${each}"`).join(' and ');
  return { result: 'ok', words: words || String(value ?? 'OK') };
}

function pause(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, pauseMs));
}
