/**
 * What became of the jobs of a queue while a node died: each that was added is carried out, and twice only if the library
 * said that it had stalled.
 */

import { delay, until } from './wait.ts';

/** A queue of some library, with a worker that reports here. */
export class Jobs {
  readonly name: string;
  readonly #add: (id: string) => Promise<unknown>;
  readonly #added: Set<string> = new Set();
  readonly #done: Map<string, number> = new Map();
  readonly #stalled: Set<string> = new Set();
  #isOver = false;
  #adding: Promise<void> | undefined = undefined;

  /** @param add hands a job of this id to the library; it is repeated while it fails, as an application would */
  constructor(name: string, add: (id: string) => Promise<unknown>) {
    this.name = name;
    this.#add = add;
  }

  /** Jobs that were carried out at least once. */
  get count(): number {
    return this.#done.size;
  }

  /** The worker has carried out a job. */
  done(id: string): void {
    this.#done.set(id, (this.#done.get(id) ?? 0) + 1);
  }

  /** The library says that a job lost its worker, and will be carried out again. */
  stalled(id: string): void {
    this.#stalled.add(id);
  }

  /** Adds jobs, one after the other, until `finish`. */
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

  /** Adds no more. */
  async end(): Promise<void> {
    this.#isOver = true;
    await this.#adding;
  }

  /** Adds no more, and waits until all that were added are carried out. */
  async finish(timeoutMs: number): Promise<void> {
    await this.end();
    const left = (): string[] => [...this.#added].filter((id) => !this.#done.has(id));
    await until(
      () => left().length === 0,
      () => `${this.name} carries out ${left()}`,
      timeoutMs,
    );
  }

  /** Those that were carried out several times, though the library did not say that it would. */
  get duplicates(): string[] {
    return [...this.#done].filter(([id, times]) => times > 1 && !this.#stalled.has(id)).map(([id]) => id);
  }
}
