/**
 * `npm run docs`: regenerates the generated pages, tables, transcripts and images. Each generator runs in a process of
 * its own. Tests check that all but the screenshot are up to date.
 */

import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { EXPERIMENTS } from './consistency.ts';

/** By name: what it generates, and the arguments of each run. */
const generators: Readonly<Record<string, { summary: string; runs: readonly (readonly string[])[] }>> = {
  commands: { summary: 'the command reference', runs: [['commands.ts']] },
  settings: { summary: 'the tables of settings', runs: [['settings.ts']] },
  policies: {
    summary: 'the tables of docs/concepts/consistency.md, measured on real nodes',
    runs: [['consistency.ts', 'tables']],
  },
  experiments: {
    summary: 'the transcripts of docs/concepts/consistency.md, from examples/consistency/',
    runs: EXPERIMENTS.map((name) => ['consistency.ts', name]),
  },
  diagrams: { summary: 'the diagrams of docs/concepts/design.md', runs: [['diagrams.ts']] },
  screenshot: { summary: "the README's status page; needs Chromium", runs: [['screenshot.ts']] },
};

const usage = `npm run docs -- [NAME…]     without a name, all of them, which takes a few minutes
${Object.entries(generators)
  .map(([name, { summary }]) => `  ${name.padEnd(12)} ${summary}`)
  .join('\n')}`;

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(generators);
if (names.includes('--help')) {
  console.log(usage);
  process.exit(0);
}
const unknown = names.find((name) => !Object.hasOwn(generators, name));
if (unknown !== undefined) {
  console.error(`npm run docs: there is no generator "${unknown}"\n\n${usage}`);
  process.exit(2);
}

const runs = names.flatMap((name) => generators[name]!.runs.map(([file, ...args]) => ({ name, file, args })));
const failed = new Set<string>();
for (const [at, { name, file, args }] of runs.entries()) {
  console.log(`[${at + 1}/${runs.length}] ${[name, ...args].join(' ')}`);
  const argv = [join(import.meta.dirname, file!), ...args];
  if (spawnSync(process.execPath, argv, { stdio: 'inherit' }).status !== 0) failed.add(name);
}
if (failed.size > 0) {
  console.error(`npm run docs: failed: ${[...failed].join(', ')}`);
  process.exitCode = 1;
}
