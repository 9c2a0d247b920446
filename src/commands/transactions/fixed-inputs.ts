/**
 * The random seed and the time of a request, which stay the same when it runs again. A script may derive the names of its keys
 * from them, and would otherwise need other keys in every run. See "Reruns" in docs/internals/scripts.md.
 */

import type { ScriptsContext } from '../scripting/scripts-context.ts';

/** An input that the request does not carry is chosen at its first use. */
export class FixedInputs {
  /** Wall-clock milliseconds. */
  time: number | undefined;
  /** True once a run has reached its end. */
  hasCompleted = false;
  readonly #source: Pick<ScriptsContext, 'seed'>;
  #seed: number | undefined;

  constructor(source: Pick<ScriptsContext, 'seed'>, seed?: number, time?: number) {
    this.#source = source;
    this.#seed = seed;
    this.time = time;
  }

  get seed(): number {
    this.#seed ??= this.#source.seed();
    return this.#seed;
  }

  /** @param wall the time of the current run */
  timeOr(wall: number): number {
    this.time ??= wall;
    return this.time;
  }
}
