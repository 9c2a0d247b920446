/** Runs jobs in order, as many at a time as two cores can serve. */

import type { Job } from './job.ts';

/** Two jobs always run together. More of them do only if they all need little more than two cores. */
const jobsMin = 2;
const jobsMax = 4;
const coresMax = 2.2;

function hasRoom(running: readonly Job[], job: Job): boolean {
  if (running.length === 0) return true;
  if (running.length === jobsMax || [job, ...running].some(({ isAlone }) => isAlone)) return false;
  return running.length < jobsMin || running.reduce((sum, { cores }) => sum + cores, job.cores) <= coresMax;
}

/** Starts each job when there is room for it, and resolves when all have ended. */
export async function runPool(jobs: readonly Job[], run: (job: Job) => Promise<void>): Promise<void> {
  const running = new Map<Job, Promise<unknown>>();
  for (const job of jobs) {
    while (!hasRoom([...running.keys()], job)) await Promise.race(running.values());
    running.set(
      job,
      run(job).then(() => running.delete(job)),
    );
  }
  await Promise.all(running.values());
}

/** Returns how long `runPool` takes if every job takes its expected time. */
export function expectedSeconds(jobs: readonly Job[]): number {
  const ends = new Map<Job, number>();
  let now = 0;
  for (const job of jobs) {
    while (!hasRoom([...ends.keys()], job)) {
      now = Math.min(...ends.values());
      for (const [other, end] of ends) if (end === now) ends.delete(other);
    }
    ends.set(job, now + job.seconds);
  }
  return Math.max(now, ...ends.values());
}
