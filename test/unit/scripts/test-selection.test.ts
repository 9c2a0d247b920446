/** The levels of `npm test`: the catalog matches the tree and the promises, and shares and parts add up to the whole. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import {
  ALONE,
  ALWAYS_IN_CI,
  PROMISES,
  QUICK,
  SHARES,
  SLOW_IN_PROCESS,
} from '../../../scripts/test/catalog.ts';
import type { Job } from '../../../scripts/test/job.ts';
import { expectedSeconds, runPool } from '../../../scripts/test/pool.ts';
import { divideIntoShares, runNumberOf } from '../../../scripts/test/rotation.ts';
import { type Part, type Step, stepsOfLevel } from '../../../scripts/test/steps.ts';
import { fileJob, isListed, levelOf, SEARCHES_FILE, testFiles } from '../../../scripts/test/suite.ts';
import { MUTANTS } from '../../../sim/mutants/load.ts';
import { MUTANT_SEARCHES } from '../../../sim/search/mutant-search.ts';

const files = testFiles();
const searches = MUTANT_SEARCHES.map(({ mutant }) => mutant);
const mandatory = Object.values(PROMISES).flat();

const jobsOf = (steps: readonly Step[]): Job[] => steps.flatMap(({ jobs }) => jobs);

/** Returns the test files and the searched mutants that the steps run. */
function contentOf(steps: readonly Step[]): string[] {
  return jobsOf(steps).flatMap(({ work, env }) => {
    if ('argv' in work) return [];
    return work.files[0] === SEARCHES_FILE ? env!.DURE_TEST_MUTANTS!.split(',') : work.files;
  });
}

describe('the test catalog', () => {
  it('names only tests that exist', () => {
    const names = [SLOW_IN_PROCESS, QUICK, ALWAYS_IN_CI, ALONE, mandatory].flat();
    assert.deepEqual(
      names.filter((name) => !files.some((file) => isListed(file, [name]))),
      [],
    );
  });

  it('has tests for every promise of the manual', () => {
    const promises = readFileSync('docs/concepts/guarantees.md', 'utf8').match(/(?<=^#+ .*\()P\d+(?=\)$)/gm);
    assert.deepEqual(
      Object.keys(PROMISES)
        .filter((promise) => PROMISES[promise]!.length > 0)
        .sort(),
      promises?.sort(),
    );
  });

  it('has a search for every mutant, or a test that names it', () => {
    // That file tests the loader. It names some mutants without detecting them.
    const texts = files
      .filter((file) => file !== 'test/sim/mutants.test.ts')
      .map((file) => readFileSync(file, 'utf8'));
    const quoted = texts.flatMap((text) => text.match(/'[a-z0-9 -]+'/g) ?? []);
    const named = new Set([...searches, ...quoted.flatMap((text) => text.slice(1, -1).split(' '))]);
    assert.deepEqual(
      MUTANTS.map(({ name }) => name).filter((name) => !named.has(name)),
      [],
    );
  });
});

const ciRuns = await Promise.all(Array.from({ length: SHARES }, (_, at) => stepsOfLevel('ci', 1001 + at)));

describe('CI', () => {
  it('runs the tests of every promise, and a sweep from the first seed, in each run', () => {
    for (const steps of ciRuns) {
      const content = contentOf(steps);
      assert.deepEqual(
        mandatory.filter((name) => !content.some((file) => isListed(file, [name]))),
        [],
      );
      assert.ok(
        jobsOf(steps).some(({ work }) => 'argv' in work && work.argv.join(' ').includes('--seeds 100 --ci')),
      );
    }
  });

  it(`runs every other test and search exactly once in ${SHARES} consecutive runs`, () => {
    const always = new Set(files.filter((file) => levelOf(file) !== 'all'));
    const isRotating = (name: string): boolean => !always.has(name);
    assert.deepEqual(
      ciRuns.flatMap(contentOf).filter(isRotating).sort(),
      [...files, ...searches].filter(isRotating).sort(),
    );
  });

  it('moves no test to another share when a test is added', () => {
    const jobs = files.filter((file) => levelOf(file) === 'all').map(fileJob);
    const added = fileJob('test/integration/added.test.ts');
    const shares = divideIntoShares([added, ...jobs]);
    assert.ok(shares.flat().includes(added));
    assert.deepEqual(
      shares.map((share) => share.filter((job) => job !== added)),
      divideIntoShares(jobs),
    );
  });

  it('is expected to end within 22 of its 25 minutes', () => {
    const minutes = ciRuns.map((steps) =>
      steps.reduce((sum, { jobs }) => sum + expectedSeconds(jobs) / 60, 0),
    );
    assert.ok(Math.max(...minutes) <= 22, `shorten tests: ${minutes.map(Math.round)} minutes`);
  });

  it('derives the number of the run from the commit', (context) => {
    const root = mkdtempSync(join(tmpdir(), 'dure-rotation-'));
    context.after(() => rmSync(root, { recursive: true, force: true }));
    const git = (...args: string[]): void => {
      const settings = ['user.name=Test', 'user.email=test@example.com', 'commit.gpgsign=false'];
      execFileSync('git', [...settings.flatMap((it) => ['-c', it]), ...args], { cwd: root, stdio: 'pipe' });
    };
    assert.equal(runNumberOf(root, undefined), 0);
    git('init');
    const runs = [1, 2, 3].map((number) => {
      writeFileSync(join(root, 'file'), String(number));
      git('add', 'file');
      git('commit', '--message', 'Change a file');
      return runNumberOf(root, undefined);
    });
    assert.deepEqual(runs, [1, 2, 3]);
    assert.equal(runNumberOf(root, '40'), 40);
    assert.throws(() => runNumberOf(root, 'next'), /DURE_CI_RUN=next/);
    git('clone', '--depth=1', `file://${root}`, 'shallow');
    git('checkout', 'HEAD~');
    git('clone', '--depth=1', `file://${root}`, 'earlier');
    assert.notEqual(
      runNumberOf(join(root, 'shallow'), undefined),
      runNumberOf(join(root, 'earlier'), undefined),
    );
  });
});

describe('npm test all', () => {
  const thirds = [1, 2, 3].map((index) => ({ index, count: 3 }));
  const divisions: Record<string, (Part | undefined)[]> = {
    'at once': [undefined],
    'in parts': [...thirds, 'sweep'],
  };
  for (const [how, parts] of Object.entries(divisions))
    it(`runs every check, test and search exactly once, ${how}`, async () => {
      const steps = (await Promise.all(parts.map((part) => stepsOfLevel('all', 0, part)))).flat();
      assert.deepEqual(contentOf(steps).sort(), [...files, ...searches].sort());
      for (const name of [/^lint$/, /^types$/, /^mutants$/, /^types of test/, /^1000 seeds/])
        assert.equal(jobsOf(steps).filter((job) => name.test(job.name)).length, 1);
    });
});

describe('the job pool', () => {
  /** Returns a job of one second for each letter. A capital letter runs alone. */
  const jobsNamed = (letters: string, cores: number): Job[] =>
    [...letters].map((name) => ({ name, work: { argv: [] }, seconds: 1, cores, isAlone: name < 'a' }));

  /** Returns the jobs that are running whenever one has started. */
  async function overlapsOf(jobs: readonly Job[]): Promise<string[]> {
    const running = new Set<string>();
    const seen: string[] = [];
    await runPool(jobs, async ({ name }) => {
      seen.push([...running.add(name)].join(''));
      await nextIteration();
      running.delete(name);
    });
    return seen;
  }

  it('runs two busy jobs at a time, and an exclusive one alone', async () => {
    const jobs = jobsNamed('abcXdef', 2);
    assert.deepEqual(await overlapsOf(jobs), ['a', 'ab', 'bc', 'cd', 'de', 'ef', 'X']);
    assert.equal(expectedSeconds(jobs), 7, 'two jobs that need two cores each take twice as long');
  });

  it('starts a later job that fits while an earlier one waits', async () => {
    const jobs = [...jobsNamed('abc', 1), ...jobsNamed('d', 0.5)];
    assert.deepEqual((await overlapsOf(jobs)).slice(0, 3), ['a', 'ab', 'abd']);
    assert.equal(expectedSeconds(jobs), 2.25);
  });

  it('runs up to four jobs at a time if they mostly wait', async () => {
    assert.deepEqual(await overlapsOf(jobsNamed('abcd', 0.7)), ['a', 'ab', 'abc', 'bcd']);
    assert.deepEqual(await overlapsOf(jobsNamed('abcde', 0.1)), ['a', 'ab', 'abc', 'abcd', 'bcde']);
  });
});
