/**
 * Searches for an order in which one Redis (`redis-model.ts`) would have given all replies of a history. Each request is atomic.
 * The order must respect real time, which is strict serializability, and the order of each connection. A request of unknown
 * outcome is *optional*: it takes effect at one instant after its connection's earlier requests, or never.
 *
 * Requests span keys, so the history cannot be divided by key as for `search.ts`. A configuration is again the set of
 * ordered requests with the state, and none is explored twice. These pruning rules are exact:
 *
 * - A read that matches the state is ordered at once.
 * - A value is not replaced while a remaining request must read it, since no other request writes its first token.
 * - A token is not appended to a value while a remaining request must read it behind other tokens, since it is written only once.
 * - A key is not written while a remaining request must find it absent, and no remaining request can delete it in time.
 * - An optional request is ordered only where it changes the state, and of identical ones only the first.
 *
 * Most optional requests never took effect, and a depth-first search would try all their subsets at every dead end. This
 * search therefore continues from the configuration that has the most replies explained by the fewest optional requests.
 */

import { ErrorReply } from '../../../src/resp/value.ts';
import type { Reply } from '../../world/resp.ts';
import { UNDECIDED } from './checker.ts';
import {
  isRead,
  keysMissedBy,
  mayDelete,
  mismatchOf,
  type Step,
  type Store,
  tokensOf,
  valuesReadBy,
} from './redis-model.ts';

/** A command or a transaction. A precedes B in real time if and only if `A.return < B.invoke`. */
export interface Request {
  /** Who sent it. */
  readonly sender: string;
  readonly invoke: number;
  /** Infinity for an optional request. */
  readonly return: number;
  /** The last earlier request of its connection that succeeded. */
  readonly previous: Request | undefined;
  readonly steps: readonly Step[];
}

const configurationsMaxDefault = 1_000_000;

/** An optional request whose value nobody read costs a configuration as much rank as so many replies gain. */
const unseenPenalty = 6;
/** It costs less right after the optional request before it on its connection, since a pipeline mostly commits together. */
const pipelinedPenalty = 1;

interface Configuration {
  /** 1 for each request that is ordered. */
  readonly isOrdered: Uint8Array;
  readonly store: Store;
  /** The number of ordered requests that are not optional. */
  readonly replies: number;
  readonly penalty: number;
}

/** Returns the reason why no order explains the requests, or undefined if one does. */
export function serialOrderViolation(
  requests: readonly Request[],
  configurationsMax: number = configurationsMaxDefault,
): string | undefined {
  const violation = new Search(requests).run(configurationsMax);
  if (violation?.startsWith(UNDECIDED) !== true) return violation;
  // After an early wrong choice, the subsets of the optional requests can use up the limit. An order without any of them is
  // valid too, but the lack of one proves nothing.
  const required = requests.filter((request) => !isOptional(request));
  return new Search(required).run(configurationsMax) === undefined ? undefined : violation;
}

const isOptional = (request: Request): boolean => request.return === Infinity;

const firstTokenOf = (value: string | undefined = ''): string => value.slice(0, value.indexOf(';') + 1);

const lastTokenOf = (value: string): string => value.slice(value.lastIndexOf(';', value.length - 2) + 1);

class Search {
  /** In the order of their invocations. */
  readonly #requests: readonly Request[];
  readonly #previous: readonly number[];
  readonly #isRead: readonly boolean[];
  readonly #penalties: readonly number[];
  /** The index of the request just before it on its connection, if that is optional; otherwise -1. */
  readonly #optionalBefore: readonly number[];
  /** For an optional request, the index of the first with the same steps. */
  readonly #firstAlike: readonly number[];
  readonly #readsOfKey: Map<
    string,
    { readonly at: number; readonly value: string; readonly first: string }[]
  > = new Map();
  /** By key: the requests that have found it absent, each with those that can delete it before. */
  readonly #missesOfKey: Map<string, { readonly at: number; readonly deleters: readonly number[] }[]> =
    new Map();
  readonly #visited: Set<string> = new Set();
  /** Short names of keys with their values, for `#visited`. */
  readonly #numbers: Map<string, number> = new Map();
  /** The configurations to continue from, as one stack for each rank. */
  readonly #open: Map<number, Configuration[]> = new Map();

  constructor(all: readonly Request[]) {
    const requests = all
      .filter((request) => !isOptional(request) || !request.steps.every(isRead))
      .sort((a, b) => a.invoke - b.invoke);
    this.#requests = requests;
    this.#previous = requests.map(({ previous }) =>
      previous === undefined ? -1 : requests.indexOf(previous),
    );
    this.#isRead = requests.map(({ steps }) => steps.every(isRead));
    const seen: Set<string> = new Set();
    for (const [at, { steps }] of requests.entries()) {
      for (const [key, value] of new Map(steps.flatMap(valuesReadBy))) {
        const reads = this.#readsOfKey.get(key) ?? [];
        this.#readsOfKey.set(key, reads);
        reads.push({ at, value, first: firstTokenOf(value) });
        for (const token of tokensOf(value)) seen.add(token);
      }
    }
    for (const [at, request] of requests.entries()) {
      for (const key of new Set(request.steps.flatMap(keysMissedBy))) {
        const deleters = requests.flatMap(({ invoke, steps }, index) =>
          invoke <= request.return && steps.some((step) => mayDelete(step, key)) ? index : [],
        );
        this.#missesOfKey.set(key, [...(this.#missesOfKey.get(key) ?? []), { at, deleters }]);
      }
    }
    const isSeen = ({ steps }: Request): boolean =>
      steps.some(({ words }) => words.some((word) => seen.has(word)));
    this.#penalties = requests.map((request) =>
      isOptional(request) && !isSeen(request) ? unseenPenalty : 0,
    );
    this.#optionalBefore = requests.map(({ sender }, at) => {
      const before = requests.findLastIndex((other, index) => index < at && other.sender === sender);
      return before >= 0 && isOptional(requests[before]!) ? before : -1;
    });
    const texts = requests.map((request) => (isOptional(request) ? JSON.stringify(request.steps) : ''));
    this.#firstAlike = texts.map((text) => texts.indexOf(text));
  }

  run(configurationsMax: number): string | undefined {
    const replies = this.#requests.filter((request) => !isOptional(request)).length;
    const isOrdered = new Uint8Array(this.#requests.length);
    this.#enter({ isOrdered, store: new Map(), replies: 0, penalty: 0 });
    let best: Configuration | undefined;
    for (let next = this.#take(); next !== undefined; next = this.#take()) {
      if (next.replies === replies) return undefined;
      if (best === undefined || next.replies > best.replies) best = next;
      if (this.#visited.size >= configurationsMax)
        return `${UNDECIDED} ${configurationsMax} configurations: ${this.#explain(best, replies)}`;
      this.#expand(next);
    }
    return this.#explain(best!, replies);
  }

  #take(): Configuration | undefined {
    const rank = Math.max(...this.#open.keys());
    const stack = this.#open.get(rank);
    if (stack?.length === 1) this.#open.delete(rank);
    return stack?.pop();
  }

  /** Returns the requests that may come next. */
  #candidatesOf(isOrdered: Uint8Array): number[] {
    const candidates: number[] = [];
    let firstReturn = Infinity;
    for (let at = 0; at < this.#requests.length && this.#requests[at]!.invoke <= firstReturn; at++) {
      if (isOrdered[at] === 1) continue;
      firstReturn = Math.min(firstReturn, this.#requests[at]!.return);
      if (isOrdered[this.#previous[at]!] !== 0) candidates.push(at);
    }
    return candidates;
  }

  #expand(from: Configuration): void {
    const candidates = this.#candidatesOf(from.isOrdered).filter((at) => !this.#isRead[at]);
    const optional = candidates.filter((at) => isOptional(this.#requests[at]!));
    const distinct = new Map(optional.toReversed().map((at) => [this.#firstAlike[at], at])).values();
    // The request that returned first is entered last, and so is tried first.
    const required = candidates
      .filter((at) => !optional.includes(at))
      .sort((a, b) => this.#requests[b]!.return - this.#requests[a]!.return);
    for (const at of [...distinct, ...required]) {
      const request = this.#requests[at]!;
      const store = new Map(from.store);
      if (request.steps.some((step) => mismatchOf(store, step) !== undefined)) continue;
      const changed = [...new Set([...from.store.keys(), ...store.keys()])].filter(
        (key) => store.get(key) !== from.store.get(key),
      );
      if (isOptional(request) && changed.length === 0) continue;
      const isOrdered = from.isOrdered.slice();
      isOrdered[at] = 1;
      if (changed.some((key) => this.#preventsRead(isOrdered, key, from.store.get(key), store.get(key))))
        continue;
      const replies = from.replies + (isOptional(request) ? 0 : 1);
      const penaltyMax = isOrdered[this.#optionalBefore[at]!] === 1 ? pipelinedPenalty : unseenPenalty;
      const penalty = from.penalty + Math.min(penaltyMax, this.#penalties[at]!);
      this.#enter({ isOrdered, store, replies, penalty });
    }
  }

  /** Returns true if a key's change leaves a remaining request no way to read its value. */
  #preventsRead(isOrdered: Uint8Array, key: string, before: string | undefined, after = ''): boolean {
    const isMissedInVain = (this.#missesOfKey.get(key) ?? []).some(
      ({ at, deleters }) => isOrdered[at] === 0 && deleters.every((deleter) => isOrdered[deleter] === 1),
    );
    if (after !== '' && isMissedInVain) return true;
    const firsts = [firstTokenOf(before), firstTokenOf(after)];
    const last = `;${lastTokenOf(after)}`;
    return (this.#readsOfKey.get(key) ?? []).some(({ at, value, first }) => {
      if (isOrdered[at] === 1 || (after !== '' && value.startsWith(after))) return false;
      return firsts.includes(first) || (after.endsWith(';') && value.includes(last));
    });
  }

  /** Orders the reads that match, and keeps the configuration unless it was visited. */
  #enter({ isOrdered, store, replies: before, penalty }: Configuration): void {
    const matches = (at: number): boolean =>
      this.#isRead[at]! && this.#requests[at]!.steps.every((step) => mismatchOf(store, step) === undefined);
    let replies = before;
    for (let reads = [-1]; reads.length > 0; replies += reads.length) {
      reads = this.#candidatesOf(isOrdered).filter(matches);
      for (const at of reads) isOrdered[at] = 1;
    }
    const state = [...store].map(([key, value]) => this.#numberOf(`${key} ${value}`)).sort();
    const name = `${Buffer.from(isOrdered).toString('latin1')}${state.join()}`;
    if (this.#visited.has(name)) return;
    this.#visited.add(name);
    const stack = this.#open.get(replies - penalty) ?? [];
    this.#open.set(replies - penalty, stack);
    stack.push({ isOrdered, store, replies, penalty });
  }

  #numberOf(text: string): number {
    if (!this.#numbers.has(text)) this.#numbers.set(text, this.#numbers.size);
    return this.#numbers.get(text)!;
  }

  /** Describes why each request that could come next does not fit the furthest configuration. */
  #explain({ isOrdered, store, replies }: Configuration, total: number): string {
    const next = this.#candidatesOf(isOrdered).filter((at) => !isOptional(this.#requests[at]!));
    const lines = next.map((at) => {
      const request = this.#requests[at]!;
      const after = new Map(store);
      for (const step of request.steps) {
        const expected = mismatchOf(after, step);
        if (expected !== undefined)
          return `${describe(request)}: Redis would answer ${step.words[0]} with ${formatReply(expected)}`;
      }
      const ordered = isOrdered.with(at, 1);
      const lost = [...this.#readsOfKey.keys()].find((key) =>
        this.#preventsRead(ordered, key, store.get(key), after.get(key)),
      );
      return `${describe(request)}: a remaining request has read another value of ${lost}`;
    });
    const state = [...store].map(([key, value]) => `${key} = ${formatReply(value)}`).join(', ');
    return [
      `at most ${replies} of ${total} replies fit one order. None of these fits {${state}}:`,
      ...lines,
    ].join('\n    ');
  }
}

function describe({ sender, invoke, return: end, steps }: Request): string {
  const texts = steps.map(
    ({ database, words, reply }) => `[${database}] ${formatReply(words)} → ${formatReply(reply ?? null)}`,
  );
  return `${texts.join(', ')} (${sender}, ${invoke / 1000} to ${end / 1000} ms)`;
}

/** Abbreviates padding and long lists. */
export function formatReply(reply: Reply): string {
  if (reply instanceof ErrorReply) return reply.text;
  if (!Array.isArray(reply)) return String(reply ?? 'nil').replaceAll(/_{4,}/g, '…');
  return `${reply.slice(0, 12).map(formatReply).join(' ')}${reply.length > 12 ? ` and ${reply.length - 12} more` : ''}`;
}
