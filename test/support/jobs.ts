/**
 * Tracks the jobs of a queue while a node fails. Every added job must run, and may run twice only if the library reported
 * it as stalled.
 */

import { delay, until } from './wait.ts';

/** The jobs of one library's queue. Its worker calls `done` and `stalled`. */
export class Jobs {
  readonly name: string;
  readonly #add: (id: string) => Promise<unknown>;
  readonly #added: Set<string> = new Set();
  readonly #done: Map<string, number> = new Map();
  readonly #stalled: Set<string> = new Set();
  #isOver = false;
  #adding: Promise<void> | undefined = undefined;

  /** @param add enqueues a job with this id. It is retried until it succeeds, as an application would do */
  constructor(name: string, add: (id: string) => Promise<unknown>) {
    this.name = name;
    this.#add = add;
  }

  /** The number of jobs that have run at least once. */
  get count(): number {
    return this.#done.size;
  }

  /** Records that a job has run. */
  done(id: string): void {
    this.#done.set(id, (this.#done.get(id) ?? 0) + 1);
  }

  /** Records that the library reported a job as stalled, and will run it again. */
  stalled(id: string): void {
    this.#stalled.add(id);
  }

  /** Adds jobs one at a time, until `end` or `finish`. */
  begin(): void {
    this.#adding = (async () => {
      for (let at = 0; !this.#isOver; at++) {
        const id = `job${at}`;
        let isAdded = false;
        while (!isAdded && !this.#isOver) {
          try {
            await this.#add(id);
            isAdded = true;
          } catch {
            await delay(20);
          }
        }
        if (isAdded) this.#added.add(id);
      }
    })();
  }

  /** Stops adding jobs. */
  async end(): Promise<void> {
    this.#isOver = true;
    await this.#adding;
  }

  /** Stops adding jobs, and waits until all have run. */
  async finish(timeoutMs: number): Promise<void> {
    await this.end();
    const left = (): string[] => [...this.#added].filter((id) => !this.#done.has(id));
    await until(
      () => left().length === 0,
      () => `${this.name} runs ${left()}`,
      timeoutMs,
    );
  }

  /** The jobs that ran more than once without being reported as stalled. */
  get duplicates(): string[] {
    return [...this.#done].filter(([id, times]) => times > 1 && !this.#stalled.has(id)).map(([id]) => id);
  }
}
