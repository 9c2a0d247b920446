/** Asks git which files have changed recently. */

import { spawnSync } from 'node:child_process';

export interface Changes {
  /** Paths relative to the project root, including those of deleted files. */
  readonly files: readonly string[];
  /** Identifies the commit under test. It decides where the rotation of the remaining tests starts. */
  readonly commit: string;
}

/** CI gets a clone without a base branch, so by default "recently" is a period before the last commit. */
const recentHours = 12;

/**
 * Returns the uncommitted changes and those of recent commits, or undefined outside a git repository.
 * @param since a revision: the commits after it are the recent ones
 * @throws Error if git does not know `since`
 */
export function recentChanges(root: string, since: string | undefined): Changes | undefined {
  const git = (...args: string[]): string[] | undefined => {
    const { status, stdout } = spawnSync('git', args, { cwd: root, encoding: 'utf8', maxBuffer: 2 ** 28 });
    return status === 0 ? stdout.split('\n').filter((line) => line !== '') : undefined;
  };
  const [commit, time] = git('log', '-1', '--format=%H%n%ct') ?? [];
  if (commit === undefined) return undefined;
  const range = since === undefined ? `--max-age=${Number(time) - recentHours * 3600}` : `${since}..HEAD`;
  const names = ['--name-only', '--no-renames'];
  const committed = git('log', ...names, '--format=', range, '--');
  if (committed === undefined) throw new Error(`DURE_TEST_SINCE=${since}: git knows no such revision`);
  const modified = git('diff', ...names, 'HEAD', '--') ?? [];
  const added = git('ls-files', '--others', '--exclude-standard') ?? [];
  return { files: [...new Set([...committed, ...modified, ...added])], commit };
}
