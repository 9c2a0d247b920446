/** What differs between CI runs: the share of the rotating tests, and the seeds of the sweep. */

import { spawnSync } from 'node:child_process';
import { crc32 } from 'node:zlib';
import { SHARES } from './catalog.ts';
import type { Job } from './job.ts';
import { isRecorded } from './suite.ts';

export interface Rotation {
  /** Runs with consecutive numbers execute consecutive shares. */
  readonly run: number;
  /** The first seed of the sweep. */
  readonly firstSeed: number;
}

/**
 * Derives the rotation from the commit at `root`. Outside a git repository, the run is 0 and the first seed 1.
 * @param run the value of `DURE_CI_RUN`; the number of commits by default
 * @throws Error if `run` is not a whole number
 */
export function rotationOf(root: string, run: string | undefined): Rotation {
  if (run !== undefined && !/^\d{1,15}$/.test(run))
    throw new Error(`DURE_CI_RUN=${run}: expected a whole number`);
  const git = (...args: string[]): string => {
    const { status, stdout } = spawnSync('git', args, { cwd: root, encoding: 'utf8' });
    return status === 0 ? stdout.trim() : '';
  };
  // The hash is that of the files, so a merge or a rebase that leaves them unchanged runs the seeds that their author has run.
  // Seven hexadecimal digits keep every seed of a sweep below 2^31.
  const hash = Number(`0x0${git('rev-parse', 'HEAD^{tree}').slice(0, 7)}`);
  // All shallow clones count the same number of commits, and would execute the same share.
  const isShallow = git('rev-parse', '--is-shallow-repository') === 'true';
  return { run: Number(run ?? (isShallow ? hash : git('rev-list', '--count', 'HEAD'))), firstSeed: hash + 1 };
}

/** The time that a job adds to a run. */
function costOf({ seconds, cores, isAlone }: Job): number {
  return isAlone ? seconds : (seconds * Math.min(1, Math.max(0.5, cores))) / 2;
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
