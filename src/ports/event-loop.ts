/**
 * The event-loop port. In each iteration, the node handles all input that arrived together, then
 * commits once and writes once to each peer. A node with pending output calls `wake`, and its driver calls
 * `endIteration` when the available input is exhausted.
 */

export interface EventLoop {
  /** Schedules `endIteration`. Cheap, and idempotent within an iteration. */
  wake(): void;

  /**
   * Event-loop lag: how late the last tick ran, in milliseconds. A request waits about this long for other
   * work or for a core. Absent means no lag.
   */
  readonly lateMs?: number;

  /**
   * The CPU time that this thread took between the last two ticks, in milliseconds. Lag beyond it is time in which the
   * thread was blocked or did not get a core. Absent means 0.
   */
  readonly busyMs?: number;
}
