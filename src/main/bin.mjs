#!/usr/bin/env node
/**
 * The `dure` command. Plain JavaScript, so that a Node.js that is too old to read TypeScript can still
 * say so; it hands over to the Node.js that npm installed with this package where there is one.
 *
 * It also sees to it that nodes keep little garbage, which Node.js can be told only when a process begins.
 */

import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const [major, minor] = process.versions.node.split('.').map(Number);
// In a checkout the sources are run; the package holds what was built of them.
const source = new URL('./cli.ts', import.meta.url);
const url = existsSync(source) ? source : new URL('../../dist/src/main/cli.js', import.meta.url);
const cli = fileURLToPath(url);

/** Memory for new objects, MiB: V8 would let it grow to eight times as much (docs/internals/runtime.md). */
const young = '--max-semi-space-size=8';
const { NODE_OPTIONS: given = '' } = process.env;
const isChosen = [given, ...process.execArgv].some((flags) => /max.semi.space.size/.test(flags));
// For all processes that are started from here, too.
if (!isChosen) process.env.NODE_OPTIONS = `${given} ${young}`.trim();
/** This process is to be a node, and so begins once more. It would lose a channel to its parent. */
const beginsAgain =
  !isChosen && process.argv[2] === 'start' && process.channel === undefined && process.platform !== 'win32';

if (!existsSync(cli)) {
  process.stderr.write(
    'dure: this copy was never built, because npm ran no scripts when it installed it from its sources: run ' +
      '"npm uninstall dure" and install it again with --ignore-scripts=false, or install the package that "npm pack" ' +
      'makes in a checkout.\n',
  );
  process.exitCode = 1;
} else if (major > 22 || (major === 22 && minor >= 18)) {
  // The flag is an argument too, so the new process never restarts, whatever becomes of its environment.
  const argv = [process.execPath, young, ...process.execArgv, ...process.argv.slice(1)];
  // Before Node.js 22.21.1 and 24.10 the default environment of execve is empty.
  if (beginsAgain) process.execve?.(process.execPath, argv, { ...process.env });
  // Each by its name: the second is what the manifest says of this package's own built files.
  if (url === source) await import('./cli.ts');
  else await import('dure/cli');
} else {
  const pinned = ['../../node_modules/node/bin/node', '../../../node/bin/node']
    .map((path) => fileURLToPath(new URL(path, import.meta.url)))
    .find((path) => existsSync(path));
  if (pinned === undefined) {
    const command = url === source ? '"npm ci" in this checkout' : '"npm install node@24" in this project';
    process.stderr.write(
      `dure: Node.js ${process.versions.node} is too old to run a node of Dure: install Node.js 24 ` +
        `(22.18 is the oldest that works), or let ${command} bring one that dure finds by itself.\n`,
    );
    process.exitCode = 1;
  } else {
    // The channel tells the other process when this one is gone, even by kill -9.
    const child = spawn(pinned, [cli, ...process.argv.slice(2)], {
      stdio: ['inherit', 'inherit', 'inherit', 'ipc'],
    });
    for (const signal of ['SIGTERM', 'SIGHUP']) process.on(signal, () => child.kill(signal));
    // Ctrl-C reaches the whole group by itself: only stay until the other is done.
    process.on('SIGINT', () => {});
    child.on('exit', (code, signal) => {
      process.exitCode = signal === null ? (code ?? 1) : 1;
    });
  }
}
