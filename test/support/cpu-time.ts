/**
 * Measures the longest event-loop iteration in CPU time of this thread. Unlike elapsed time, that does not grow on a busy
 * machine.
 */
export class IterationCpuTime {
  /** The maximum so far. It includes all work between two samples, which are 5 ms apart. */
  longestMs = 0;
  #last: NodeJS.CpuUsage = process.threadCpuUsage();
  readonly #timer: NodeJS.Timeout = setInterval(() => this.#sample(), 5);

  #sample(): void {
    const { user, system } = process.threadCpuUsage(this.#last);
    this.longestMs = Math.max(this.longestMs, (user + system) / 1000);
    this.#last = process.threadCpuUsage();
  }

  end(): void {
    this.#sample();
    clearInterval(this.#timer);
  }
}
