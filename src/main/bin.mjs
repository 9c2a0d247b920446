#!/usr/bin/env node
/**
 * The `dure` executable. It is plain JavaScript, so that a Node.js that is too old can still report that.
 *
 * It also limits V8's young generation, which can be configured only at process start, and enables the compile cache.
 */

import { existsSync, mkdirSync } from 'node:fs';
import module from 'node:module';
import { join } from 'node:path';

if (process.versions.node.localeCompare('26.1', 'en', { numeric: true }) < 0) {
  process.stderr.write(
    `dure: Node.js ${process.versions.node} is too old, so nothing was started: install Node.js 26.1 or later.\n`,
  );
  process.exit(1);
}

// A checkout runs the sources; the published package runs the build.
const source = new URL('./cli.ts', import.meta.url);
const url = existsSync(source) ? source : new URL('../../dist/src/main/cli.js', import.meta.url);

/** Semi-space size in MiB. V8's default is several times larger (docs/internals/runtime.md). */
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
if (process.env.NODE_COMPILE_CACHE) module.enableCompileCache();
const movesData = ['start', 'backup', 'restore', 'import', 'export'].includes(process.argv[2]);
/** These commands re-execute themselves to apply the flag, unless that would lose an IPC channel to the parent. */
const beginsAgain = !isChosen && movesData && process.channel === undefined && process.platform !== 'win32';

if (!existsSync(url)) {
  process.stderr.write(
    'dure: this copy was never built, because npm ran no scripts when it installed it from its sources: run ' +
      '"npm uninstall dure" and install it again with --ignore-scripts=false, or install the package that "npm pack" ' +
      'makes in a checkout.\n',
  );
  process.exitCode = 1;
} else {
  // The flag is also passed as an argument, so the new process cannot loop even if it loses its environment.
  const argv = [process.execPath, young, ...process.execArgv, ...process.argv.slice(1)];
  if (beginsAgain) process.execve(process.execPath, argv);
  // Both specifiers are literals. The second resolves to the build through the exports of package.json.
  if (url === source) await import('./cli.ts');
  else await import('dure/cli');
}
