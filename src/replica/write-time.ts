/** Times the write batches of a replica, of which one is in flight at a time. It shows a disk that is slow or hangs. */

/** One slow write, such as an fsync among buffered ones, does not make a slow disk. */
const writesCompared = 3;

export class WriteTime {
  readonly #now: () => number;
  readonly #durationsMs: number[] = new Array(writesCompared).fill(0);
  #count = 0;
  #beganAt: number | undefined = undefined;

  constructor(now: () => number) {
    this.#now = now;
  }

  began(): void {
    this.#beganAt = this.#now();
  }

  ended(): void {
    this.#durationsMs[this.#count++ % writesCompared] = this.pendingMs;
    this.#beganAt = undefined;
  }

  /** For how long the write in flight has been waiting; 0 if there is none. */
  get pendingMs(): number {
    return this.#beganAt === undefined ? 0 : this.#now() - this.#beganAt;
  }

  /** The time that a write takes now: that of the fastest recent one, unless the one in flight has waited longer. */
  get currentMs(): number {
    return Math.max(this.pendingMs, Math.min(...this.#durationsMs));
  }
}
