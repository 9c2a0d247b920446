/** The limits on the size and the duration of a batch. */

import type { NodeContext } from '../../runtime/context.ts';

/** Once a batch has this many bytes of writes and replies, the remaining jobs wait for the next batch. */
const bytesMax = 4 * 1024 * 1024;
/** Likewise once its jobs have run for this many milliseconds, as scripts may. */
const runMsMax = 20;
/** A large batch takes about as long to commit, so it may run longer. More changes of a large document then share that commit. */
const extraMsPerByte = 20 / (1024 * 1024);

/** Tells the owner of a batch when to stop adding jobs. A batch always takes its first job. */
export class RunLimit {
  readonly #context: NodeContext;
  /** Monotonic milliseconds. */
  #cutoffAt = 0;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Call it before jobs begin to run. */
  begin(): void {
    this.#cutoffAt = this.#context.now() + runMsMax;
  }

  allows(bytes: number): boolean {
    return bytes <= bytesMax && this.#context.now() < this.#cutoffAt + bytes * extraMsPerByte;
  }
}
