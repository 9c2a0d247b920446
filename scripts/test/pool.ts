/** Runs jobs, as many at a time as two cores can serve. Whenever there is room, the first waiting job that fits starts. */

import type { Job } from './job.ts';

const coresAvailable = 2;
/** Two jobs always run together. More of them do only if they all need little more than two cores. */
const jobsMin = 2;
const jobsMax = 4;
/** A job's cores are an average, and are rounded up. With a limit of two, a core would often be idle. */
const coresMax = 2.5;

const coresOf = (jobs: readonly Job[]): number => jobs.reduce((sum, { cores }) => sum + cores, 0);

function hasRoom(running: readonly Job[], job: Job): boolean {
  if (running.length === 0) return true;
  if (running.length === jobsMax || [job, ...running].some(({ isAlone }) => isAlone)) return false;
  return running.length < jobsMin || coresOf([job, ...running]) <= coresMax;
}

/** Moves each job that fits from `waiting` to `running`, with the value that `start` returns for it. */
function fill<Value>(waiting: Set<Job>, running: Map<Job, Value>, start: (job: Job) => Value): void {
  for (const job of waiting) {
    if (!hasRoom([...running.keys()], job)) continue;
    waiting.delete(job);
    running.set(job, start(job));
  }
}

/** Starts each job when there is room for it, and resolves when all have ended. */
export async function runPool(jobs: readonly Job[], run: (job: Job) => Promise<void>): Promise<void> {
  const waiting = new Set(jobs);
  const running = new Map<Job, Promise<unknown>>();
  while (waiting.size + running.size > 0) {
    fill(waiting, running, (job) => run(job).then(() => running.delete(job)));
    await Promise.race(running.values());
  }
}

/** Returns how long `runPool` is expected to take. Jobs slow down while they need more cores than there are. */
export function expectedSeconds(jobs: readonly Job[]): number {
  const waiting = new Set(jobs);
  const secondsLeft = new Map<Job, number>();
  let now = 0;
  while (waiting.size + secondsLeft.size > 0) {
    fill(waiting, secondsLeft, ({ seconds }) => seconds);
    const passed = Math.min(...secondsLeft.values());
    now += passed * Math.max(1, coresOf([...secondsLeft.keys()]) / coresAvailable);
    for (const [job, left] of secondsLeft) {
      if (left === passed) secondsLeft.delete(job);
      else secondsLeft.set(job, left - passed);
    }
  }
  return now;
}
