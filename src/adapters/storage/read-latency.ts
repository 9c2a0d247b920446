/**
 * Detects that reads wait for a slow device instead of being served from the page cache, which Node.js cannot ask
 * beforehand. See "Slow disks" in docs/internals/storage-engine.md.
 */

/** Up to this duration, in milliseconds, waiting is cheaper than the thread pool. A local SSD is faster. */
const fastReadMs = 0.2;
/** One read counts for no more than this, since the thread may merely have been preempted. */
const countedMsMax = 2;
/** Reads are slow once they have taken this much longer in total than fast ones would have. */
const excessMsMax = 5;
/**
 * Prefetched reads are fast and show nothing, so reads become synchronous again after a period. The first one is
 * short, because a few cache misses in a row also happen by chance.
 */
const periodMsMin = 80;
const periodMsMax = 5000;
/** The period grows by `periodGrowth` if reads are slow again within this many. */
const confirmingReadsMax = 100;
const periodGrowth = 4;
/** Larger reads take long even from the page cache. */
const sampledBytesMax = 64 * 1024;

export class ReadLatency {
  readonly #now: () => number;
  #excessMs = 0;
  /** 0 while reads are fast. */
  #slowUntil = 0;
  #periodMs = 0;
  /** The reads since the last period ended. */
  #reads = 0;

  /** @param now monotonic milliseconds */
  constructor(now: () => number) {
    this.#now = now;
  }

  get isSlow(): boolean {
    if (this.#slowUntil !== 0 && this.#now() >= this.#slowUntil) this.#slowUntil = 0;
    return this.#slowUntil !== 0;
  }

  /** Records a synchronous read. */
  sample(bytes: number, elapsedMs: number): void {
    if (bytes > sampledBytesMax) return;
    if (this.#slowUntil === 0) this.#reads++;
    this.#excessMs = Math.max(0, this.#excessMs + Math.min(elapsedMs, countedMsMax) - fastReadMs);
    if (this.#excessMs < excessMsMax) return;
    this.#excessMs = 0;
    const grownMs = this.#reads <= confirmingReadsMax ? periodGrowth * this.#periodMs : 0;
    this.#periodMs = Math.min(periodMsMax, Math.max(periodMsMin, grownMs));
    this.#reads = 0;
    this.#slowUntil = this.#now() + this.#periodMs;
  }
}
