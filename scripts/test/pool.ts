/** Runs jobs in order, several at a time. */

import type { Job } from './job.ts';

/** Most jobs keep a core busy or run a whole cluster, and the recorded durations assume two at a time. */
export const JOBS_AT_ONCE = 2;

/**
 * Starts each job when there is room for it, and resolves when all have ended.
 * @param mayStart is asked when a job is next, and again if the job had to wait for others to end
 * @returns the jobs that `mayStart` refused
 */
export async function runPool(
  jobs: readonly Job[],
  run: (job: Job) => Promise<void>,
  mayStart: (job: Job) => boolean = () => true,
): Promise<Job[]> {
  const running = new Map<Job, Promise<unknown>>();
  const hasRoomFor = (job: Job): boolean =>
    running.size === 0 ||
    (running.size < JOBS_AT_ONCE && ![job, ...running.keys()].some(({ isAlone }) => isAlone));
  const refused: Job[] = [];
  for (const job of jobs) {
    while (!hasRoomFor(job) && mayStart(job)) await Promise.race(running.values());
    if (!hasRoomFor(job) || !mayStart(job)) refused.push(job);
    else
      running.set(
        job,
        run(job).then(() => running.delete(job)),
      );
  }
  await Promise.all(running.values());
  return refused;
}
