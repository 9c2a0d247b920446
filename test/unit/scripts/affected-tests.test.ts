/** `npm test changed`: which tests a change affects, their order, the budget, and the report of those left out. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempDisposableSync, renameSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { affectedTests, withinBudget } from '../../../scripts/test/affected.ts';
import { readChange, selectTests } from '../../../scripts/test/changed.ts';
import { mutant } from '../../../sim/mutants/mutant.ts';

const viaCluster = "import { start } from '../support/cluster.ts';";
const checkout = new Map(
  Object.entries({
    'src/gossip/rumours.ts': '',
    'src/unused.ts': '',
    'src/node.ts': "import {\n  spread,\n} from './gossip/rumours.ts';",
    'guide/start.txt': '',
    'chart/templates/pod.yaml': '',
    'test/support/cluster.ts': "export const cli = new URL('../../src/node.ts', import.meta.url);",
    'test/any/far.test.ts': viaCluster,
    'test/gossip/by-folder.test.ts': viaCluster,
    'test/any/rumour.test.ts': viaCluster,
    'test/any/by-wording.test.ts': `${viaCluster} ${'rumour '.repeat(8)}`,
    'test/any/by-mutant.test.ts': `${viaCluster} load('never-spread');`,
    'test/any/direct.test.ts': "const { spread } = await import('../../src/gossip/rumours.ts');",
    'test/any/types.test.ts': "import type { A } from '../../src/node.ts';\n// See 'src/node.ts'.",
    'test/any/lists.test.ts': "glob('test/gossip/*.ts');",
    'test/any/reads.test.ts': "read('guide/start.txt'); glob('chart/templates/*.yaml');",
  }),
);
const tests = [...checkout.keys()].filter((file) => file.endsWith('.test.ts'));
const mutants = [mutant('never-spread', '', 'src/gossip/rumours.ts', 'a', 'b')];

const affectedBy = (...changed: string[]): string[] =>
  affectedTests(changed, tests, checkout, mutants).affected.map(
    ({ file }) => /([\w-]+)\.test/.exec(file)![1]!,
  );

describe('the tests that a change affects', () => {
  it('depend on it through imports and programs, but not through types or comments', () => {
    assert.deepEqual(affectedBy('src/node.ts').sort(), [
      'by-folder',
      'by-mutant',
      'by-wording',
      'far',
      'rumour',
    ]);
  });

  it('include those that read it or its folder, and all if a package changes', () => {
    assert.deepEqual(affectedBy('guide/start.txt'), ['reads']);
    assert.deepEqual(affectedBy('chart/templates/pod.yaml'), ['reads']);
    assert.equal(affectedBy('package-lock.json').length, tests.length);
    const { untested } = affectedTests(['src/unused.ts', 'src/node.ts'], tests, checkout, []);
    assert.deepEqual(untested, ['src/unused.ts']);
  });

  it('come first if they changed, and last if only a long chain of imports connects them', () => {
    const order = affectedBy('src/gossip/rumours.ts', 'test/any/types.test.ts');
    assert.deepEqual([order[0], order.at(-1), order.length], ['types', 'far', 7]);
  });

  it('run nearest first within the budget, and changed tests at any cost', () => {
    const nearness = [Number.POSITIVE_INFINITY, 3, 2, 1];
    const affected = ['20', '30', '5', '4'].map((file, at) => ({ file, nearness: nearness[at]! }));
    const inTurn = (files: readonly string[]): number => files.reduce((sum, file) => sum + Number(file), 0);
    assert.deepEqual(withinBudget(affected, 50, inTurn), ['20', '30']);
    assert.deepEqual(withinBudget(affected, 49, inTurn), ['20', '5', '4']);
    assert.deepEqual(withinBudget(affected, 0, inTurn), ['20']);
    const together = (files: readonly string[]): number => Math.max(...files.map(Number));
    assert.deepEqual(withinBudget(affected, 0, together), ['20', '5', '4']);
  });
});

describe('npm test changed', () => {
  it('finds committed, edited, renamed and new files, but not those of the other branch', () => {
    using root = mkdtempDisposableSync(join(tmpdir(), 'dure-changed-'));
    const git = (...args: string[]): void => {
      const settings = ['user.name=Test', 'user.email=test@example.com', 'commit.gpgsign=false'];
      execFileSync('git', [...settings.flatMap((it) => ['-c', it]), ...args], {
        cwd: root.path,
        stdio: 'pipe',
      });
    };
    const write = (file: string, text = file): void => writeFileSync(join(root.path, file), text);
    const commit = (...files: string[]): void => {
      for (const file of files) write(file);
      git('add', '.');
      git('commit', '--message', 'Add files');
    };
    git('init', '--initial-branch=main');
    commit('same.ts', 'edited.ts', 'old.ts');
    commit('theirs.ts');
    git('checkout', '-b', 'topic', 'HEAD~');
    commit('committed.ts');
    write('edited.ts', 'other text');
    renameSync(join(root.path, 'old.ts'), join(root.path, 'new.ts'));
    const uncommitted = ['edited.ts', 'new.ts', 'old.ts'];
    assert.deepEqual(readChange(root.path, 'HEAD').changed.sort(), uncommitted);
    assert.deepEqual(readChange(root.path, 'main').changed.sort(), ['committed.ts', ...uncommitted]);
    assert.throws(() => readChange(root.path, 'nowhere'), /nowhere/);
  });

  it('chooses the tests of a part of this project, and counts those that it leaves out', {
    skip: !existsSync('.git') && 'this copy is not a git repository',
  }, () => {
    const change = { ...readChange('.', 'HEAD'), changed: ['src/log/replicated-log.ts'] };
    const { files, report } = selectTests(change, 'main', 60);
    assert.ok(files.includes('test/property/replicated-log.test.ts'), `${files}`);
    const all = selectTests(change, 'main', Number.POSITIVE_INFINITY);
    assert.ok(all.files.includes('test/integration/kill.test.ts'), 'a test that only starts processes');
    assert.ok(!all.files.includes('test/unit/resp/fuzz.test.ts'), 'a test of a lower layer');
    assert.match(all.report.join('\n'), /left out: 0\.$/);
    const omitted = all.files.length - files.length;
    assert.match(report.join('\n'), new RegExp(`left out: ${omitted}\\.[\\s\\S]*npm test all changed main$`));
  });
});
