/**
 * How long one turn of this event loop keeps others waiting, in CPU time of its thread: a machine with other things to do
 * makes everything late, and this figure no greater.
 */
export class IterationCpuTime {
  /** The longest so far, milliseconds, to the resolution of the watch. */
  longestMs = 0;
  #last: NodeJS.CpuUsage = process.threadCpuUsage();
  readonly #timer: NodeJS.Timeout = setInterval(() => this.#look(), 5);

  #look(): void {
    const { user, system } = process.threadCpuUsage(this.#last);
    this.longestMs = Math.max(this.longestMs, (user + system) / 1000);
    this.#last = process.threadCpuUsage();
  }

  end(): void {
    this.#look();
    clearInterval(this.#timer);
  }
}
