/** Reads file ranges in the thread pool and discards the bytes, so that the page cache holds them. */

import { read } from 'node:fs';

/** Threads of the pool that stay free for fsyncs and writes. */
const threadsReserved = 2;
/** Beyond this, reads are not prefetched. They then block, which slows down their clients. */
const waitingMax = 1024;
const chunkBytes = 256 * 1024;

interface Prefetch {
  readonly descriptor: number;
  readonly at: number;
  readonly bytes: number;
  readonly done: () => void;
}

class PrefetchQueue {
  /** The size of the thread pool: that of Node.js, unless the process was started with another. */
  poolThreads = 4;
  readonly #waiting: Prefetch[] = [];
  #running = 0;
  /** All reads share it, since nothing looks at the bytes. */
  #discarded: Uint8Array | undefined = undefined;

  /** The descriptor must stay open until `done`. Errors are left to the read that follows. */
  add(prefetch: Prefetch): void {
    if (this.#running < Math.max(1, this.poolThreads - threadsReserved)) {
      this.#running++;
      this.#read(prefetch);
    } else if (this.#waiting.length < waitingMax) this.#waiting.push(prefetch);
    else prefetch.done();
  }

  #read({ descriptor, at, bytes, done }: Prefetch): void {
    this.#discarded ??= new Uint8Array(chunkBytes);
    read(descriptor, this.#discarded, 0, Math.min(bytes, chunkBytes), at, (error, count) => {
      const hasMore = error === null && count > 0 && count < bytes;
      if (hasMore) this.#waiting.push({ descriptor, at: at + count, bytes: bytes - count, done });
      const next = this.#waiting.shift();
      if (next === undefined) this.#running--;
      else this.#read(next);
      if (!hasMore) done();
    });
  }
}

/** All stores of a process share the thread pool. */
export const PREFETCHES: PrefetchQueue = new PrefetchQueue();
