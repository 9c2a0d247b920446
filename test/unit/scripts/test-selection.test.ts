/** The levels of `npm test`: the catalog matches the tree, CI chooses by what has changed, and parts add up to the whole. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, globSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { ALONE, ALWAYS_IN_CI, AREAS, QUICK, SLOW_IN_PROCESS } from '../../../scripts/test/catalog.ts';
import { recentChanges } from '../../../scripts/test/changes.ts';
import type { Job } from '../../../scripts/test/job.ts';
import { runPool } from '../../../scripts/test/pool.ts';
import { loadSuite, selectForCi } from '../../../scripts/test/selection.ts';
import { stepsOfLevel } from '../../../scripts/test/steps.ts';
import { isListed, levelOf, SEARCHES_FILE, testFiles } from '../../../scripts/test/suite.ts';

const files = testFiles();
const suite = await loadSuite(files);

/** Returns the test files and the searched mutants that the jobs run. */
function contentOf(jobs: readonly Job[]): string[] {
  return jobs.flatMap(({ work, env }) => {
    if ('argv' in work) return [];
    return work.files[0] === SEARCHES_FILE ? env!.DURE_TEST_MUTANTS!.split(',') : work.files;
  });
}

describe('the test catalog', () => {
  it('names only tests and paths that exist', () => {
    const names = [SLOW_IN_PROCESS, QUICK, ALWAYS_IN_CI, ALONE, ...AREAS.map(({ tests }) => tests)];
    assert.deepEqual(
      names.flat().filter((name) => !files.some((file) => isListed(file, [name]))),
      [],
    );
    assert.deepEqual(
      AREAS.flatMap(({ paths }) => paths).filter((path) => !existsSync(path)),
      [],
    );
  });

  it('has an area for every test that CI does not always run', () => {
    const listed = AREAS.flatMap(({ tests }) => tests);
    assert.deepEqual(
      files.filter((file) => levelOf(file) === 'all' && !isListed(file, listed)),
      [],
    );
  });

  it('has an area for every folder of src/', () => {
    const paths = AREAS.flatMap(({ paths }) => paths);
    const folders = globSync('src/{*,*/*}/');
    assert.ok(folders.length > 50);
    const overlaps = (a: string, b: string): boolean => `${a}/`.startsWith(`${b}/`) || b.startsWith(`${a}/`);
    assert.deepEqual(
      folders.filter((folder) => !paths.some((path) => overlaps(folder, path))),
      [],
    );
  });
});

describe('the selection for CI', () => {
  const select = (changed: string[], commit = 'a') => selectForCi(suite, { files: changed, commit });

  it('runs a check of every mutant whose file has changed, whatever the time budget', () => {
    const always = files.filter((file) => levelOf(file) !== 'all');
    const patched = suite.mutants.flatMap(({ name, patches }) => patches.map(({ file }) => ({ name, file })));
    const missed = [...Map.groupBy(patched, ({ file }) => file)].flatMap(([file, mutants]) => {
      const run = new Set([...always, ...contentOf(select([file]).required)]);
      const loaded = suite.tests.flatMap((test) => (run.has(test.file) ? test.mutants : []));
      return mutants.filter(({ name }) => !run.has(name) && !loaded.includes(name));
    });
    assert.deepEqual(missed, []);
  });

  it('offers every other test and search exactly once', () => {
    const rest = [...files.filter((file) => levelOf(file) === 'all'), ...suite.searches].sort();
    for (const changed of [[], ['src/log/replicated-log.ts', 'sim/run.ts']]) {
      const { required, optional } = select(changed);
      assert.equal(required.length > 0, changed.length > 0);
      assert.deepEqual(contentOf([...required, ...optional]).sort(), rest);
    }
  });

  /** Returns the tests that run if there is time for this share of the jobs. */
  function within(share: number, jobs: readonly Job[]): string[] {
    const costOf = ({ seconds, isAlone }: Job): number => seconds * (isAlone ? 2 : 1);
    let left = share * jobs.reduce((sum, job) => sum + costOf(job), 0);
    return contentOf(
      jobs.filter((job) => {
        left -= costOf(job);
        return left >= 0;
      }),
    );
  }

  it('prefers a test if its folder, its file or one of its imports has changed', () => {
    const test = 'test/integration/helm-upgrade.test.ts';
    for (const changed of ['deploy/helm/dure/values.yaml', test, 'test/support/api-server.ts'])
      for (const commit of 'abcde') assert.ok(within(0.2, select([changed], commit).optional).includes(test));
  });

  it('keeps a share for unaffected tests when many folders have changed', () => {
    const changed = ['src/quorum/new.ts', 'src/transfer/new.ts'];
    const affected = AREAS.filter(({ paths }) =>
      changed.some((file) => paths.some((it) => file.startsWith(it))),
    );
    const names = affected.flatMap(({ tests }) => tests);
    const run = [...'abcde'].flatMap((commit) => within(0.15, select(changed, commit).optional));
    const unaffected = run.filter((file) => !isListed(file, names));
    assert.ok(unaffected.length > 0 && run.length > unaffected.length);
  });

  it('reaches every test over successive commits', () => {
    const first = Array.from({ length: 200 }, (_, at) => within(0.2, select([], String(at)).optional));
    assert.deepEqual([...new Set(first.flat())].sort(), contentOf(select([]).optional).sort());
  });
});

describe('npm test all', () => {
  it('runs every test and search in exactly one of its parts', async () => {
    for (const count of [1, 3]) {
      const parts: Job[][] = [];
      for (let index = 1; index <= count; index++)
        parts.push((await stepsOfLevel('all', { index, count })).flatMap(({ jobs }) => jobs));
      assert.deepEqual(contentOf(parts.flat()).sort(), [...files, ...suite.searches].sort());
      assert.ok(parts.every((jobs) => contentOf(jobs).length > 10));
      for (const name of [/^lint$/, /^types$/, / seeds$/])
        assert.equal(parts.flat().filter((job) => name.test(job.name)).length, 1);
    }
  });
});

describe('recent changes', () => {
  it('are those of the last hours of commits or since a revision, and the uncommitted ones', (context) => {
    const root = mkdtempSync(join(tmpdir(), 'dure-changes-'));
    context.after(() => rmSync(root, { recursive: true, force: true }));
    const git = (hour: number, ...args: string[]): void => {
      const env = { ...process.env, GIT_COMMITTER_DATE: new Date(Date.UTC(2020, 0, 1, hour)).toISOString() };
      const settings = ['user.name=Test', 'user.email=test@example.com', 'commit.gpgsign=false'];
      execFileSync('git', [...settings.flatMap((it) => ['-c', it]), ...args], {
        cwd: root,
        env,
        stdio: 'pipe',
      });
    };
    assert.equal(recentChanges(root, undefined), undefined);
    git(0, 'init');
    for (const hour of [0, 1, 20, 30]) {
      writeFileSync(join(root, `hour-${hour}`), '');
      git(hour, 'add', '.');
      git(hour, 'commit', '--message', 'Add a file');
    }
    const changed = (since?: string) => recentChanges(root, since)!.files.toSorted();
    assert.deepEqual(changed(), ['hour-20', 'hour-30']);
    assert.deepEqual(changed('HEAD~3'), ['hour-1', 'hour-20', 'hour-30']);
    writeFileSync(join(root, 'hour-0'), 'edited');
    writeFileSync(join(root, 'untracked'), '');
    assert.deepEqual(changed('HEAD'), ['hour-0', 'untracked']);
    assert.throws(() => changed('nowhere'), /DURE_TEST_SINCE=nowhere/);
  });
});

describe('the job pool', () => {
  it('runs two jobs at a time, an exclusive one alone, and none that the budget refuses', async () => {
    const jobs = [...'abcXdeYf'].map((name) => ({
      name,
      work: { argv: [] },
      seconds: 1,
      isAlone: name < 'a',
    }));
    const running = new Set<string>();
    const seen: string[] = [];
    const run = async ({ name }: Job): Promise<void> => {
      seen.push([...running.add(name)].join(''));
      await nextIteration();
      running.delete(name);
    };
    const refused = await runPool(jobs, run, ({ name }) => name !== 'Y');
    assert.deepEqual(seen, ['a', 'ab', 'bc', 'X', 'd', 'de', 'ef']);
    assert.deepEqual(refused, [jobs[6]]);
  });
});
