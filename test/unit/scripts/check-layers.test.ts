/**
 * The architecture rules, tested by feeding violations to the two tools that enforce them: Biome, with the project's
 * own configuration, and the layer checker.
 */

// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these strings are source code

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { after, before, describe, test } from 'node:test';
import { checkTree, formatFinding, readTree } from '../../../scripts/layers/check.ts';
import { LAYER_MAIN, LAYER_PURE_MAX, LAYERS } from '../../../scripts/layers/rules.ts';

const projectRoot = path.join(import.meta.dirname, '../../..');

function writeTree(files: Iterable<readonly [string, string]>): string {
  const root = realpathSync(mkdtempSync(path.join(tmpdir(), 'dure-layers-')));
  for (const [file, text] of files) {
    mkdirSync(path.dirname(path.join(root, file)), { recursive: true });
    writeFileSync(path.join(root, file), text);
  }
  return root;
}

describe('architecture rules in biome.json', () => {
  const files = new Map([
    ['package.json', '{}'],
    ['.gitignore', 'node_modules\n'],
  ]);
  const architectureRule = /plugin|Restricted|noImportCycles|noSelfImport/;
  const rejected = new Set<string>();
  let root = '';

  /** Adds source files to the tree, which Biome checks in a single run. Returns their paths. */
  function add(folder: string, sources: readonly string[]): string[] {
    return sources.map((source) => {
      const file = `${folder}/case-${files.size}.ts`;
      files.set(file, `${source}\n`);
      return file;
    });
  }

  function expect(name: string, cases: { rejects: readonly string[]; accepts: readonly string[] }): void {
    test(name, () => {
      const describeFile = (file: string): string => `${file}: ${files.get(file)}`;
      assert.deepEqual(cases.rejects.filter((file) => !rejected.has(file)).map(describeFile), [], 'missed');
      assert.deepEqual(
        cases.accepts.filter((file) => rejected.has(file)).map(describeFile),
        [],
        'false alarm',
      );
    });
  }

  before(() => {
    root = writeTree(files);
    for (const name of ['biome.json', 'scripts/layers']) {
      cpSync(path.join(projectRoot, name), path.join(root, name), { recursive: true });
    }
    const biome = path.join(projectRoot, 'node_modules/@biomejs/biome/bin/biome');
    const { stdout, stderr } = spawnSync(
      process.execPath,
      [biome, 'lint', '--reporter=github', '--max-diagnostics=none', '.'],
      { cwd: root, encoding: 'utf8' },
    );
    for (const [, rule, file] of stdout.matchAll(/^::error title=([^,]+),file=([^,]+),/gm)) {
      if (architectureRule.test(rule!)) rejected.add(path.relative(root, path.resolve(root, file!)));
    }
    assert.ok(rejected.size > 0, stderr);
  });
  after(() => rmSync(root, { recursive: true, force: true }));

  const foldersWhere = (holds: (layer: number) => boolean): string[] =>
    [...LAYERS].filter(([, layer]) => holds(layer)).map(([folder]) => `src/${folder}`);
  const impure = ['Date.now();', 'await x;', "import 'node:fs';"];
  expect('exactly layers 0 to 5 are pure', {
    rejects: foldersWhere((layer) => layer <= LAYER_PURE_MAX).flatMap((folder) => add(folder, impure)),
    accepts: foldersWhere((layer) => layer > LAYER_PURE_MAX).flatMap((folder) => add(folder, impure)),
  });

  const globals =
    `Date performance Temporal crypto setTimeout setInterval setImmediate clearTimeout clearInterval
    clearImmediate queueMicrotask MessageChannel AbortSignal WeakRef FinalizationRegistry process navigator __dirname
    __filename Buffer console fetch XMLHttpRequest WebSocket EventSource BroadcastChannel Worker localStorage
    sessionStorage indexedDB globalThis global require eval Intl Promise PromiseLike AsyncIterable AsyncIterator
    AsyncIterableIterator AsyncGenerator AsyncDisposable`.split(/\s+/);
  const localeMethods = `localeCompare toLocaleString toLocaleDateString toLocaleTimeString toLocaleUpperCase
    toLocaleLowerCase`.split(/\s+/);
  expect('pure layers use no clock, randomness, timer, environment, locale or I/O', {
    rejects: add('src/rows', [
      ...globals.flatMap((name) => [`use(${name});`, `let x: ${name};`]),
      ...localeMethods.map((name) => `a.${name}(b);`),
      'Math.random();',
      "Math['random']();",
      'Math[name]();',
      'const { random } = Math;',
      'const m = Math;',
      'const text = `${a}${`b ${Date.now()} `} c`;',
      'const at = import.meta.url;',
      'const y = \\u0044ate;',
      'const y = D\\u{61}te;',
    ]),
    accepts: add('src/rows', [
      ...globals.map((name) => `use(x.${name}, x?.${name}, { ${name}: 1 });`),
      '// Date.now()',
      "const a = 'Date \\u0044', b = /Date/, c = `Date`;",
      'interface A { Date: number; readonly process?: string }',
      'Math.max(Math.floor(a), Math.PI);',
    ]),
  });

  expect('pure layers are synchronous', {
    rejects: add('src/node', [
      'p.then(f);',
      'p?.then(f);',
      'await p;',
      'for await (const x of y) f(x);',
      'for await (const x of y) {\n  f(x);\n}',
      'await using x = y;',
      "import('./x.ts');",
      'const f = async () => 1;',
      'const f = async function () {};',
      '/** Doc. */\nasync function* f() {}',
      'export async function f() {}',
      'export default async function () {}',
      'const o = { async f() {} };',
      'class A {\n  /** Doc. */\n  private static async f() {}\n}',
    ]),
    accepts: add('src/node', [
      '/* await */ x.await(); x.async(); const then = 1; then(x);',
      'for (const x of y) f(x);',
      'class A { #await() {} asyncThing() {} }',
      "const f = () => 'async';",
    ]),
  });

  const packageImports = [
    "import 'fs';",
    "import fs from 'node:fs';",
    "import type { Stats } from 'node:fs';",
    "export * from 'node:os';",
    "export * as os from 'os';",
    "export { open } from 'node:fs/promises';",
    "import zod, { type ZodError } from 'zod';",
    "import x from '@scope/name/deep';",
    "let x: import('node:fs').Stats;",
  ];
  expect('pure layers import no packages or Node.js modules', {
    rejects: add('src/rows', packageImports),
    accepts: [...add('src/adapters', packageImports), ...add('src/rows', ["import '../../src/base/x.ts';"])],
  });

  const settingsReads = [
    ...['argv', 'argv0', 'env', 'execArgv', 'loadEnvFile'].map((name) => `use(process.${name});`),
    'const x = process?.argv[2];',
    "const x = process['env'];",
    'const x = process[name];',
    'const { env } = process;',
    'const p = process;',
    'p = process;',
    'const x = globalThis.process.env;',
    "import { argv } from 'node:process';",
    "import { argv } from 'process';",
    "import { parseArgs } from 'node:util';",
  ];
  const belowMain = [...foldersWhere((layer) => layer > LAYER_PURE_MAX && layer < LAYER_MAIN), 'embed'];
  expect('only src/main reads the command line and the environment', {
    rejects: [...belowMain, 'src/node'].flatMap((folder) => add(folder, settingsReads)),
    accepts: [
      ...add('src/main', settingsReads),
      ...add('src/server', ['const a = process.pid;', "import { inspect } from 'node:util';"]),
    ],
  });

  const importForms = [
    "import { x } from 'TARGET';",
    "import type { X } from 'TARGET';",
    "export * from 'TARGET';",
    "export type { X } from 'TARGET';",
    "import('TARGET');",
    "type Y = import('TARGET').X;",
    "type Y = typeof import('TARGET');",
  ];
  /** Adds a file that imports a second one, which imports either the first or nothing. Returns the first. */
  function addPair(folder: string, form: string, isCycle: boolean): string {
    const [first, second] = [`first-${files.size}.ts`, `second-${files.size}.ts`];
    files.set(`${folder}/${first}`, form.replace('TARGET', `./${second}`));
    files.set(`${folder}/${second}`, isCycle ? `import type { Y } from './${first}';` : '');
    return `${folder}/${first}`;
  }
  files.set('sim/self.ts', "import './self.ts';");
  const acyclic = ['src/ring', 'src/server', 'src/main', 'client', 'embed', 'page', 'examples', 'sim'];
  expect('import cycles are rejected, type-only ones included', {
    rejects: [
      ...acyclic.flatMap((folder) => importForms.map((form) => addPair(folder, form, true))),
      'sim/self.ts',
    ],
    accepts: acyclic.flatMap((folder) => importForms.slice(0, 4).map((form) => addPair(folder, form, false))),
  });
});

describe('the layer checker', () => {
  /** The rules that `source` violates as the content of `file`, next to an empty file `other`. */
  function violations(file: string, source: string, other = 'src/main/b.ts'): string[] {
    const tree = new Map([
      [other, '/** Other. */\n'],
      [file, `/** Header. */\n${source}\n`],
    ]);
    return checkTree(tree).map(({ rule }) => rule);
  }

  function importing(from: string, to: string): string[] {
    return violations(
      from,
      `import { x } from './${path.posix.relative(path.posix.dirname(from), to)}';`,
      to,
    );
  }

  test('accepts this project', () => {
    assert.deepEqual(checkTree(readTree(projectRoot)).map(formatFinding), []);
  });

  test('allows imports from the same folder, lower layers and earlier modules', () => {
    for (const [from, to] of [
      ['src/rows/a.ts', 'src/rows/b.ts'],
      ['src/rows/deep/a.ts', 'src/rows/b.ts'],
      ['src/main/a.ts', 'src/base/b.ts'],
      ['src/node/a.ts', 'src/quorum/b.ts'],
      ['src/node/a.ts', 'src/node/repair/anti-entropy/b.ts'],
      ['src/node/repair/anti-entropy/a.ts', 'src/node/cluster/peers/b.ts'],
      ['src/node/cluster/peers/a.ts', 'src/topology/b.ts'],
      ['client/a.ts', 'src/resp/b.ts'],
      ['client/a.ts', 'src/ring/slots.ts'],
      ['examples/a.ts', 'client/b.ts'],
      ['examples/consistency/a.ts', 'src/node/b.ts'],
    ] as const) {
      assert.deepEqual(importing(from, to), [], `${from} → ${to}`);
    }
  });

  test('rejects all other imports', () => {
    for (const [from, to, rule] of [
      ['src/rows/a.ts', 'src/wire/b.ts', 'layer'],
      ['src/resp/a.ts', 'src/ring/b.ts', 'layer'],
      ['src/base/a.ts', 'src/main/b.ts', 'layer'],
      ['src/server/a.ts', 'src/http/b.ts', 'layer'],
      ['src/main/a.ts', 'client/b.ts', 'layer'],
      ['client/a.ts', 'src/node/b.ts', 'layer'],
      ['client/a.ts', 'src/ring/placement.ts', 'layer'],
      ['client/a.ts', 'src/ports/clock.ts', 'layer'],
      ['page/a.ts', 'src/node/b.ts', 'layer'],
      ['examples/a.ts', 'src/resp/b.ts', 'layer'],
      ['src/node/cluster/peers/a.ts', 'src/node/cluster/topology/b.ts', 'module'],
      ['src/node/cluster/peers/a.ts', 'src/node/b.ts', 'module'],
      ['src/node/logged/a.ts', 'src/node/leaderless/b.ts', 'module'],
      ['src/node/leaderless/quorum/a.ts', 'src/node/logged/b.ts', 'module'],
      ['src/node/unlisted/a.ts', 'src/node/cluster/peers/b.ts', 'module'],
    ] as const) {
      assert.deepEqual(importing(from, to), [rule], `${from} → ${to}`);
    }
    assert.deepEqual(violations('src/main/a.ts', "import x from '../../test/x.ts';"), ['layer']);
    assert.deepEqual(violations('src/main/a.ts', "import x from '../../../elsewhere.ts';"), ['layer']);
  });

  test('finds every form of import, and none in comments or messages', () => {
    const check = (form: string): string[] =>
      violations('src/http/a.ts', form.replace('TARGET', '../main/b.ts'));
    for (const form of [
      "import 'TARGET';",
      "import x, * as y from 'TARGET';",
      "import type { X } from 'TARGET';",
      "import {\n  x, // it's; here\n  type Y,\n} from 'TARGET';",
      "/* Note. */ import x from 'TARGET';",
      "export * as x from 'TARGET';",
      "export type { X } from 'TARGET';",
      "export {\n  x,\n} from 'TARGET';",
      "const x = await import(\n  'TARGET'\n);",
      "let x: import('TARGET').X;",
    ]) {
      assert.deepEqual(check(form), ['layer'], form);
    }
    for (const form of [
      "// import('TARGET')",
      "/*\nimport x from 'TARGET';\n*/",
      `export const message = "read from 'TARGET'";`,
      'loader.import(name);',
    ]) {
      assert.deepEqual(check(form), [], form);
    }
  });

  test('rejects imports that it cannot resolve', () => {
    for (const source of [
      'import(name);',
      "import('./' + name);",
      "import './b';",
      "import './missing.ts';",
    ]) {
      assert.deepEqual(violations('src/main/a.ts', source), ['unresolved'], source);
    }
  });

  test('allows the client no packages, and TCP in one file', () => {
    assert.deepEqual(violations('client/socket.ts', "import 'node:net';"), []);
    assert.deepEqual(violations('client/dispatcher.ts', "import 'node:net';"), ['layer']);
    assert.deepEqual(violations('client/socket.ts', "import 'node:fs';"), ['layer']);
    assert.deepEqual(violations('client/codec.ts', "import 'zod';"), ['layer']);
  });

  test('requires a layer and a header for every file, and rejects suppressions', () => {
    assert.deepEqual(violations('src/index.ts', ''), ['unknown-folder']);
    assert.deepEqual(violations('src/unlisted/a.ts', ''), ['unknown-folder']);
    for (const text of ['', '// Text.', '/* Text. */', '/** */', '/**\n *\n */', 'f();\n/** Text. */']) {
      assert.equal(checkTree(new Map([['src/base/a.ts', text]]))[0]?.rule, 'doc-comment', text);
    }
    assert.deepEqual(violations('src/base/a.ts', '// biome-ignore lint: reason'), ['suppression']);
  });

  test('exits with 1 for violations, 0 for none and 2 for invalid arguments', (t) => {
    const root = writeTree([
      ['bad/src/base/a.ts', "/** A. */\n\nimport '../ring/b.ts';\n"],
      ['good/src/base/a.ts', '/** A. */\n'],
    ]);
    t.after(() => rmSync(root, { recursive: true, force: true }));
    const script = path.join(projectRoot, 'scripts/check-layers.ts');
    const run = (argument: string) =>
      spawnSync(process.execPath, [script, argument], { cwd: root, encoding: 'utf8' });
    const bad = run('bad');
    assert.equal(bad.status, 1, bad.stderr);
    assert.match(bad.stdout, /^src\/base\/a\.ts:3: error \[layer\] imports src\/ring\/b\.ts/);
    assert.equal(run('good').status, 0);
    assert.equal(run('--unknown').status, 2);
    assert.equal(run('missing').status, 2);
  });
});
