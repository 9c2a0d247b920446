/**
 * Health, metrics and draining for a machine with several processes. Its first process has the machine's HTTP port, and
 * asks the others. Any other process answers for itself alone.
 */

import type { NodeApi } from '../node/api/api.ts';
import { memberState } from '../topology/member-state.ts';
import { membersNamed, processOf } from '../topology/processes.ts';
import type { Readiness } from './health.ts';

/** What one process answers. */
export interface ProcessAnswers {
  /** @param mustBeRebuilt see `rebuiltReadinessOf` */
  readiness(mustBeRebuilt: boolean): Readiness;
  metrics(): Promise<string>;
  /** See `NodeProcess.drain`. */
  drain(graceMs: number): Promise<number>;
}

export type Question =
  | { readonly kind: 'readiness'; readonly mustBeRebuilt: boolean }
  | { readonly kind: 'metrics' }
  | { readonly kind: 'drain'; readonly graceMs: number };

/** The channel between the processes of a machine. */
export interface Siblings {
  /** Resolves to undefined if the process does not answer in time. */
  ask(from: string, to: string, question: Question, timeoutMs: number): Promise<unknown>;
  onQuestion: ((question: Question) => unknown) | undefined;
  /** The processes that hang, according to their supervisor. */
  readonly hung: readonly string[];
}

/** In milliseconds. The first is below the timeouts of the chart's probes. */
const answerMs = 1500;
const drainMs = 8000;

export class Machine {
  readonly #node: Pick<NodeApi, 'id' | 'topology'>;
  readonly #own: ProcessAnswers;
  readonly #siblings: Siblings | undefined;

  constructor(node: Pick<NodeApi, 'id' | 'topology'>, own: ProcessAnswers, siblings: Siblings | undefined) {
    this.#node = node;
    this.#own = own;
    this.#siblings = siblings;
    if (siblings === undefined) return;
    siblings.onQuestion = (question) => {
      if (question.kind === 'readiness') return own.readiness(question.mustBeRebuilt);
      return question.kind === 'metrics' ? own.metrics() : own.drain(question.graceMs);
    };
  }

  /** A machine is live unless one of its processes hangs. One that has exited or is starting does not. */
  livenessProblems(): string[] {
    const hung = processOf(this.#node.id) === 1 ? (this.#siblings?.hung ?? []) : [];
    return hung.filter((id) => id !== this.#node.id).map((id) => `${id}: the process hangs`);
  }

  /** A machine is ready if all its processes are, except those that are joining or leaving. */
  async readiness(mustBeRebuilt: boolean): Promise<Readiness> {
    const others = await this.#ask<Readiness>({ kind: 'readiness', mustBeRebuilt }, answerMs);
    const own = this.#own.readiness(mustBeRebuilt);
    const problems = others
      .filter(([id, answer]) => answer?.ready !== true && memberState(this.#node.topology, id) === 'owning')
      .map(([id, answer]) => `${id}: ${answer?.problems.join('; ') ?? 'the process does not answer'}`);
    return { ...own, ready: own.ready && problems.length === 0, problems: [...own.problems, ...problems] };
  }

  async metrics(): Promise<string> {
    const [own, others] = await Promise.all([
      this.#own.metrics(),
      this.#ask<string>({ kind: 'metrics' }, answerMs),
    ]);
    return others.length === 0 ? own : mergedMetrics([[this.#node.id, own], ...others]);
  }

  async drain(graceMs: number): Promise<number> {
    const others = this.#ask<number>({ kind: 'drain', graceMs }, graceMs + drainMs);
    const own = await this.#own.drain(graceMs);
    return (await others).reduce((sum, [, unfinished = 0]) => sum + unfinished, own);
  }

  #ask<T>(question: Question, timeoutMs: number): Promise<(readonly [string, T | undefined])[]> {
    const { id: self, topology } = this.#node;
    const others = membersNamed(topology.members, self).filter(({ id }) => id !== self);
    return Promise.all(
      others.map(
        async ({ id }) => [id, (await this.#siblings?.ask(self, id, question, timeoutMs)) as T] as const,
      ),
    );
  }
}

/** Labels each sample with its process. The text format requires that the samples of one metric follow each other. */
function mergedMetrics(pages: readonly (readonly [id: string, page: string | undefined])[]): string {
  const families = new Map<string, string[]>();
  for (const [id, page = ''] of pages) {
    const label = `process="${processOf(id)}"`;
    for (const family of page.split(/^(?=# HELP )/m)) {
      const [help = '', type = '', ...samples] = family.split('\n').filter((line) => line !== '');
      const name = help.split(' ')[2];
      if (name === undefined) continue;
      const labelled = samples.map((line) =>
        line.replace(/[{ ]/, (end) => (end === '{' ? `{${label},` : `{${label}} `)),
      );
      families.set(name, [...(families.get(name) ?? [help, type]), ...labelled]);
    }
  }
  return `${[...families.values()].flat().join('\n')}\n`;
}
