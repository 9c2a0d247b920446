/**
 * A read barrier: one question to a group's leader, shared by the reads that arrive in one event-loop iteration (Raft's
 * ReadIndex). Once it has passed, this node's rows include every write that was acknowledged before those reads arrived.
 */

export interface BarrierWaiter {
  /** Called once, when the state has become `passed` or `failed`. */
  barrierEnded(): void;
}

export interface ReadBarrier {
  /**
   * - `open`: reads may join it. The question is sent at the end of the iteration.
   * - `asked`: the question is on its way.
   * - `passed`: its reads may use it as `RequestOptions.barrier`.
   * - `failed`: no leader has answered promptly. Its reads run as ordinary requests, which find out why.
   */
  readonly state: 'open' | 'asked' | 'passed' | 'failed';
  /** The number of its group, as from `NodeApi.groupOf`. */
  readonly group: number;
  /** When its first read arrived, in monotonic milliseconds. */
  readonly openedAt: number;
  /** Call it only while the barrier is open. */
  addWaiter(waiter: BarrierWaiter): void;
}
