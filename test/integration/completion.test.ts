/** `dure completion`: its scripts complete commands and flags in real shells. */

import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { DURE } from '../support/process.ts';

const directory = mkdtempSync(join(tmpdir(), 'dure-completion-'));
after(() => rmSync(directory, { recursive: true }));

function dure(...words: readonly string[]): string {
  return execFileSync(DURE[0]!, [...DURE.slice(1), ...words], { encoding: 'utf8' });
}

/** The arguments that make each shell print the completions of the last word, one per line. */
const shells: Readonly<Record<string, (script: string, words: readonly string[]) => readonly string[]>> = {
  bash: (script, words) => [
    '--norc',
    '-c',
    `source ${script}; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _dure; printf '%s\\n' "\${COMPREPLY[@]}"`,
    'bash',
    ...words,
  ],
  // zsh's completion functions need a terminal, so these replacements print their arguments.
  zsh: (script, words) => [
    '-f',
    '-c',
    `compdef() { }; compadd() { shift; print -l -- "$@" }; _files() { print -l -- *(N) }
     _describe() { print -l -- \${\${(P)@[-1]}%%:*} }
     source ${script}; words=("$@"); CURRENT=$#; _dure`,
    'zsh',
    ...words,
  ],
  fish: (script, words) => ['--no-config', '-c', `source ${script}; complete -C '${words.join(' ')}'`],
};

for (const [shell, argumentsFor] of Object.entries(shells)) {
  const isInstalled = spawnSync(shell, ['--version'], { stdio: 'ignore' }).status === 0;
  const skip = isInstalled ? false : `SKIPPED: ${shell} is not installed (node scripts/ensure-tools.ts)`;
  describe(`completion in ${shell}`, { skip }, () => {
    const script = join(directory, shell);
    const completed = (...words: readonly string[]): readonly string[] =>
      execFileSync(shell, argumentsFor(script, words), { encoding: 'utf8' })
        .split('\n')
        .map((line) => line.split('\t')[0]!.trim())
        .filter((word) => word.startsWith(words.at(-1)!));

    test('offers commands, and every flag that --help lists', () => {
      writeFileSync(script, dure('completion', shell));
      assert.deepEqual([...completed('dure', 'node', 'l')].sort(), ['leave', 'list']);
      assert.ok(completed('dure', '').includes('status'));
      for (const words of [['start'], ['dev'], ['node', 'join'], ['policy', 'set']]) {
        const flags = [...dure(...words, '--help').matchAll(/^ {2}(?:-\w, )?(--[\w-]+)/gm)].map(
          ([, flag]) => flag!,
        );
        assert.ok(flags.length >= 5);
        const found = new Set(completed('dure', ...words, '--'));
        assert.deepEqual(
          flags.filter((flag) => !found.has(flag)),
          [],
          `dure ${words.join(' ')}`,
        );
      }
    });

    test('offers the allowed values of a setting, and files for a path', () => {
      const engines = completed('dure', 'start', '--node-id', 'n4', '--storage-engine', '');
      assert.deepEqual([...engines].filter((word) => word !== '').sort(), ['disk', 'memory']);
      assert.ok(completed('dure', 'start', '--config', 'package').includes('package.json'));
    });
  });
}
