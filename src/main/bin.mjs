#!/usr/bin/env node
/**
 * The `dure` executable. It is plain JavaScript, so that a Node.js too old to run TypeScript can still report
 * that, or delegate to a Node.js that npm installed with this package.
 *
 * It also limits V8's young generation, which can be configured only at process start, and enables the compile cache.
 */

import { spawn } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import module from 'node:module';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const [major, minor] = process.versions.node.split('.').map(Number);
// A checkout runs the sources; the published package runs the build.
const source = new URL('./cli.ts', import.meta.url);
const url = existsSync(source) ? source : new URL('../../dist/src/main/cli.js', import.meta.url);
const cli = fileURLToPath(url);

/** Semi-space size in MiB. V8's default is eight times larger (docs/internals/runtime.md). */
const young = '--max-semi-space-size=8';
const { NODE_OPTIONS: given = '' } = process.env;
const isChosen = [given, ...process.execArgv].some((flags) => /max.semi.space.size/.test(flags));
// Child processes inherit the flag through the environment.
if (!isChosen) process.env.NODE_OPTIONS = `${given} ${young}`.trim();
// The default directory of Node.js is below /tmp, where another account could plant code.
const { HOME: home, XDG_CACHE_HOME: caches = home && join(home, '.cache') } = process.env;
try {
  // One level at a time, because a recursive mkdir never returns below /proc, which is the home of some accounts.
  for (const folder of [caches, join(caches, 'dure')]) if (!existsSync(folder)) mkdirSync(folder, 0o700);
  process.env.NODE_COMPILE_CACHE ??= join(caches, 'dure');
} catch {
  // The command only starts more slowly.
}
if (process.env.NODE_COMPILE_CACHE) module.enableCompileCache?.();
const movesData = ['start', 'backup', 'restore', 'import', 'export'].includes(process.argv[2]);
/** These commands re-execute themselves to apply the flag, unless that would lose an IPC channel to the parent. */
const beginsAgain = !isChosen && movesData && process.channel === undefined && process.platform !== 'win32';

if (!existsSync(cli)) {
  process.stderr.write(
    'dure: this copy was never built, because npm ran no scripts when it installed it from its sources: run ' +
      '"npm uninstall dure" and install it again with --ignore-scripts=false, or install the package that "npm pack" ' +
      'makes in a checkout.\n',
  );
  process.exitCode = 1;
} else if (major > 22 || (major === 22 && minor >= 18)) {
  // The flag is also passed as an argument, so the new process cannot loop even if it loses its environment.
  const argv = [process.execPath, young, ...process.execArgv, ...process.argv.slice(1)];
  // Before Node.js 22.21.1 and 24.10 the default environment of execve is empty.
  if (beginsAgain) process.execve?.(process.execPath, argv, { ...process.env });
  // Both specifiers are literals. The second resolves to the build through the exports of package.json.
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
    // The IPC channel closes when this process dies, even by kill -9, which notifies the child.
    const child = spawn(pinned, [cli, ...process.argv.slice(2)], {
      stdio: ['inherit', 'inherit', 'inherit', 'ipc'],
    });
    for (const signal of ['SIGTERM', 'SIGHUP']) process.on(signal, () => child.kill(signal));
    // Ctrl-C reaches the whole process group, so just wait for the child to exit.
    process.on('SIGINT', () => {});
    child.on('exit', (code, signal) => {
      process.exitCode = signal === null ? (code ?? 1) : 1;
    });
  }
}
