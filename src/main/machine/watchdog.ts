/**
 * Decides whether a process of the machine hangs, from its answers to the supervisor's probes.
 *
 * | State        | No answer for             | Consequence                        |
 * |--------------|---------------------------|------------------------------------|
 * | `responsive` | less than a second        |                                    |
 * | `paused`     | a second                  | it gets no connections             |
 * | `hung`       | `hungMs`                  | the machine fails liveness as well |
 * | `overdue`    | 2 or 12 times that, below | it is killed, and restarted        |
 *
 * A kill costs a memory engine its replicas, and a pause caused by the workload would hit the other replicas too. So a process
 * that is working, as in a long garbage collection, on a starved CPU or on a slow disk, gets the longer time. While it starts,
 * it may work for any time, because opening a database blocks the event loop.
 *
 * Time is counted in ticks, not read from a clock: if the whole machine was suspended, its processes are not at fault.
 */

import { readFileSync } from 'node:fs';

export const WATCHDOG_TICK_MS = 250;

const pausedMs = 1000;
const hungMsMin = 10_000;
const idleFactor = 2;
const workingFactor = 12;

export type Responsiveness = 'responsive' | 'paused' | 'hung' | 'overdue';

export interface WatchedProcess {
  /** Sends a probe, whose answer is to reach `Watchdog.onAnswer`. */
  probe(): void;
  isStarting(): boolean;
  /** See the function of that name. */
  isWorking(): boolean;
}

export class Watchdog {
  readonly #process: WatchedProcess;
  readonly #hungMs: number;
  /** The age of the unanswered probe, and the part of it in which the process did not work. */
  #silence: { totalMs: number; idleMs: number } | undefined = undefined;
  #state: Responsiveness = 'responsive';

  /** @param silenceMaxMs the setting: a pause that the other members tolerate is no hang */
  constructor(process: WatchedProcess, silenceMaxMs: number) {
    this.#process = process;
    this.#hungMs = Math.max(hungMsMin, silenceMaxMs);
  }

  get state(): Responsiveness {
    return this.#state;
  }

  onAnswer(): void {
    this.#silence = undefined;
    this.#state = 'responsive';
  }

  tick(): void {
    const silence = this.#silence;
    if (silence === undefined) {
      this.#silence = { totalMs: 0, idleMs: 0 };
      this.#process.probe();
      return;
    }
    silence.totalMs += WATCHDOG_TICK_MS;
    if (!this.#process.isWorking()) silence.idleMs += WATCHDOG_TICK_MS;
    const countedMs = this.#process.isStarting() ? silence.idleMs : silence.totalMs;
    if (silence.idleMs >= idleFactor * this.#hungMs || countedMs >= workingFactor * this.#hungMs)
      this.#state = 'overdue';
    else if (countedMs >= this.#hungMs) this.#state = 'hung';
    else if (silence.totalMs >= pausedMs) this.#state = 'paused';
  }
}

/**
 * Returns false if the main thread of a process sleeps (S) or is stopped by a signal (T), and true if it runs, waits for a CPU
 * or for a disk. Only Linux says which, in proc_pid_stat(5); elsewhere every process counts as working.
 */
export function isWorking(pid: number | undefined): boolean {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1');
    // The state follows the command's name, which may itself contain parentheses.
    return !/^\) [ST]/.test(stat.slice(stat.lastIndexOf(')')));
  } catch {
    return true;
  }
}
