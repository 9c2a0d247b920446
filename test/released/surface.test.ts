/**
 * The names that programs and dashboards use in the previous release still exist: commands, INFO fields, settings and flags,
 * HTTP routes, metrics and exports. The test reads them from the release's package and from this checkout in the same way.
 */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { pathToFileURL } from 'node:url';
import { DURE, run } from '../support/process.ts';
import type { Nodes } from './nodes.ts';
import { installReleased, PREVIOUS_RELEASE } from './package.ts';
import { temporaryNodes } from './stored.ts';

function assertKept(released: readonly string[], present: readonly string[], example: string): void {
  assert.ok(released.includes(example), `"${example}" was not read from the release`);
  const lost = new Set(released).difference(new Set(present));
  assert.deepEqual([...lost], []);
}

/** Prints every command with each of its flags. It reads the help of all commands in one process. */
const helpReader = `
const cli = process.argv[1];
const write = process.stdout.write.bind(process.stdout);
let help = '';
process.stdout.write = (text) => { help += text; return true; };
const read = async (words) => {
  help = '';
  process.argv = [process.execPath, ...words, '--help'];
  await import(cli + '?' + words.join());
  for (const [, flag] of help.matchAll(/^  (?:-\\w, )?(--[\\w-]+)/gm)) write(words.join(' ') + ' ' + flag + '\\n');
  const [commands] = (help.split(/^Commands:$/m)[1] ?? '').split('\\n\\n');
  for (const [, name] of commands.matchAll(/^  (\\w[\\w-]*)/gm))
    if (name !== 'help') await read([...words, name]);
};
await read(['dure']);
process.exitCode = 0;
`;

async function flagsOf(cli: string): Promise<string[]> {
  const { stdout } = await run([process.execPath, '--input-type=module', '--eval', helpReader, '--', cli]);
  return stdout.split('\n');
}

/** Returns the exports of the two entry points, and the methods of their classes. */
async function exportsOf(root: URL, extension: string): Promise<string[]> {
  const names: string[] = [];
  for (const entry of ['client', 'embed']) {
    const module: Record<string, { prototype?: object }> = await import(`${root}${entry}/index.${extension}`);
    for (const [name, { prototype }] of Object.entries(module)) {
      names.push(`${entry} ${name}`);
      for (let own = prototype; own; own = Object.getPrototypeOf(own))
        names.push(...Object.getOwnPropertyNames(own).map((method) => `${entry} ${name}.${method}`));
    }
  }
  return names;
}

/** Starts the nodes, and returns the names that one of them serves. */
async function servedBy(nodes: Nodes, command: readonly string[]): Promise<string[]> {
  await nodes.startAll(command);
  await nodes.settled();
  const page = (path: string): Promise<Response> => fetch(nodes.url('n1', path));
  const matches = (kind: string, text: string, pattern: RegExp): string[] =>
    [...text.matchAll(pattern)].map(([, name]) => `${kind} ${name}`);
  const { paths } = (await (await page('/openapi.json')).json()) as { paths: Record<string, object> };
  const names = [
    ...matches(
      'command',
      await nodes.ask('n1', 'COMMAND', 'LIST', 'FILTERBY', 'PATTERN', '*'),
      /([\w.|-]+)/g,
    ),
    ...matches('INFO', await nodes.ask('n1', 'INFO'), /^(\w+):/gm),
    ...matches('metric', await (await page('/metrics')).text(), /^# TYPE (\S+ \S+)$/gm),
    ...Object.entries(paths).flatMap(([path, methods]) => Object.keys(methods).map((m) => `${m} ${path}`)),
  ];
  await Promise.all(nodes.names.map((name) => nodes.stop(name)));
  return names;
}

describe(`this checkout keeps the names of ${PREVIOUS_RELEASE.version}`, () => {
  const { directory, nodes } = temporaryNodes({
    nodes: ['n1', 'n2'],
    settings: { partitions: 16, replicas: 2, storage: { engine: 'memory' } },
  });
  const { root, command } = installReleased(PREVIOUS_RELEASE, join(directory, 'program'));
  const [released, present] = [pathToFileURL(join(root, 'dist/')), new URL('../../', import.meta.url)];

  it('in the command line, which has a flag for each setting', async () => {
    const flags = await flagsOf(`${released}src/main/cli.js`);
    assertKept(flags, await flagsOf(`${present}src/main/cli.ts`), 'dure config check --storage-engine');
  });

  it('in the exports', async () =>
    assertKept(await exportsOf(released, 'js'), await exportsOf(present, 'ts'), 'client Client.get'));

  it('in the commands, INFO, metrics and routes of a node', async () => {
    const [then, now] = [await servedBy(nodes, command), await servedBy(nodes, DURE)];
    for (const example of [
      'command client|list',
      'INFO used_memory',
      'metric dure_hints gauge',
      'get /v1/keys',
    ])
      assertKept(then, now, example);
  });
});
