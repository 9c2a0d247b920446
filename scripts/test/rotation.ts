/** What differs between CI runs: the share of the rotating tests. */

import { spawnSync } from 'node:child_process';
import { crc32 } from 'node:zlib';
import { SHARES } from './catalog.ts';
import type { Job } from './job.ts';
import { isRecorded } from './suite.ts';

/**
 * Returns the number of a run. Runs with consecutive numbers execute consecutive shares.
 * @param given the value of `DURE_CI_RUN`; by default the number of commits at `root`, or 0 outside a git repository
 * @throws Error if `given` is not a whole number
 */
export function runNumberOf(root: string, given: string | undefined): number {
  if (given !== undefined) {
    if (!/^\d{1,15}$/.test(given)) throw new Error(`DURE_CI_RUN=${given}: expected a whole number`);
    return Number(given);
  }
  const git = (...args: string[]): string => {
    const { status, stdout } = spawnSync('git', args, { cwd: root, encoding: 'utf8' });
    return status === 0 ? stdout.trim() : '';
  };
  // All shallow clones count the same number of commits, and would execute the same share.
  const isShallow = git('rev-parse', '--is-shallow-repository') === 'true';
  return isShallow ? crc32(git('rev-parse', 'HEAD^{tree}')) : Number(git('rev-list', '--count', 'HEAD'));
}

/** The time that a job adds to a run. */
function costOf({ seconds, cores, isAlone }: Job): number {
  return isAlone ? seconds : (seconds * cores) / 2;
}

/**
 * Divides jobs into `SHARES` shares of about equal duration.
 *
 * A job that moves to another share between two runs can be missed by both. A job without a recorded duration is
 * therefore placed by its name, so that a new test moves no other.
 */
export function divideIntoShares(jobs: readonly Job[]): Job[][] {
  const shares = Array.from({ length: SHARES }, () => ({ jobs: [] as Job[], cost: 0 }));
  for (const job of jobs.filter(isRecorded).sort((a, b) => costOf(b) - costOf(a))) {
    const shortest = shares.reduce((a, b) => (b.cost < a.cost ? b : a));
    shortest.jobs.push(job);
    shortest.cost += costOf(job);
  }
  for (const job of jobs) if (!isRecorded(job)) shares[crc32(job.name) % SHARES]!.jobs.push(job);
  return shares.map((share) => share.jobs);
}
