/** Reads the CPU time and the memory of processes from Linux's /proc. */

import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

interface Running {
  readonly child: { readonly pid?: number | undefined };
}

/** CPU time since a process started. */
export interface CpuTime {
  readonly userMs: number;
  readonly systemMs: number;
}

/** The unit of CPU time in /proc. */
const tickMs = 10;

/** Returns the fields of a `stat` file of proc(5) from the third. They follow the name, which may hold blanks. */
function statFields(path: string): number[] {
  const stat = readFileSync(path, 'latin1');
  return stat
    .slice(stat.lastIndexOf(')') + 2)
    .split(' ')
    .map(Number);
}

/** Returns the processes, and the children that they have now. @throws where there is no /proc */
export function withChildren(processes: readonly Running[]): Running[] {
  const parents = new Set(processes.map(({ child }) => child.pid));
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger);
  const isChild = (pid: number): boolean => {
    try {
      return parents.has(statFields(`/proc/${pid}/stat`)[1]);
    } catch {
      // It has just exited.
      return false;
    }
  };
  return [...processes, ...pids.filter(isChild).map((pid) => ({ child: { pid } }))];
}

/**
 * Returns the CPU time of all threads of the processes, and of their children that have exited (Redis rewrites its log in
 * one). Both times are NaN where there is no /proc.
 */
export function cpuTime(processes: readonly Running[]): CpuTime {
  let [userMs, systemMs] = [0, 0];
  try {
    for (const { child } of processes) {
      const fields = statFields(`/proc/${child.pid}/stat`);
      userMs += (fields[11]! + fields[13]!) * tickMs;
      systemMs += (fields[12]! + fields[14]!) * tickMs;
    }
  } catch {
    return { userMs: Number.NaN, systemMs: Number.NaN };
  }
  return { userMs, systemMs };
}

/** Returns the sum of both times of `cpuTime`. */
export function cpuMsOf(processes: readonly Running[]): number {
  const { userMs, systemMs } = cpuTime(processes);
  return userMs + systemMs;
}

export function cpuMsOfEach(processes: readonly Running[]): number[] {
  return processes.map((one) => cpuMsOf([one]));
}

/** Waits for 100 ms in which no process takes over a fifth of a core, but no longer than `timeoutMs`. */
export async function untilQuiet(processes: readonly Running[], timeoutMs: number): Promise<void> {
  const windowMs = 100;
  for (let waitedMs = 0; waitedMs < timeoutMs; waitedMs += windowMs) {
    const before = cpuMsOfEach(processes);
    await sleep(windowMs);
    if (!cpuMsOfEach(processes).some((ms, at) => ms - before[at]! > windowMs / 5)) return;
  }
}

/** Returns the CPU time of the processes by kind of thread, in milliseconds; empty where there is no /proc. */
export function threadTimes(processes: readonly Running[]): Map<string, number> {
  const times = new Map<string, number>();
  for (const { child } of processes) {
    try {
      for (const thread of readdirSync(`/proc/${child.pid}/task`)) {
        const path = `/proc/${child.pid}/task/${thread}`;
        const name = readFileSync(`${path}/comm`, 'latin1').trim();
        const kind = Number(thread) === child.pid ? 'main thread' : `other threads "${name}"`;
        const fields = statFields(`${path}/stat`);
        times.set(kind, (times.get(kind) ?? 0) + (fields[11]! + fields[12]!) * tickMs);
      }
    } catch {
      // The thread or the process has just exited.
    }
  }
  return times;
}

/** Returns the resident memory of a process, now and at its peak. @throws where there is no /proc */
export function memoryOf({ child }: Running): { readonly bytes: number; readonly bytesMax: number } {
  const status = readFileSync(`/proc/${child.pid}/status`, 'latin1');
  const bytesOf = (name: string): number =>
    Number(new RegExp(`^${name}:\\s+(\\d+) kB`, 'm').exec(status)?.[1]) * 1024;
  return { bytes: bytesOf('VmRSS'), bytesMax: bytesOf('VmHWM') };
}
