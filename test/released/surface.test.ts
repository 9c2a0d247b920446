/**
 * The public interface of each release still exists: settings with their defaults, the command line, exports and types.
 * Additions are allowed. A failure names what is missing, and how that affects users. `data.test.ts` compares what
 * running nodes expose.
 */

import assert from 'node:assert/strict';
import {
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { makeAuthority } from '../../src/adapters/net/certificate-authority.ts';
import { DURE, run } from '../support/process.ts';
import { guidePrograms, installReleased, RELEASES, type Release } from './package.ts';
import { presentModules } from './programs.ts';
import {
  assertNothingLost,
  commandLineOf,
  exportsOf,
  missing,
  presentCli,
  readSurface,
  type SettingSurface,
} from './surface.ts';

const directory = mkdtempSync(join(tmpdir(), 'dure-surface-'));
after(() => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));

/** The files that settings name. */
const authority = makeAuthority('dure');
const files = { password: 'none of yours', 'authority.crt': authority.cert, 'authority.key': authority.key };
for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);

let commandLine: readonly string[] | undefined;

type Settings = Readonly<Record<string, SettingSurface>>;

/** Formats a value for a flag or an environment variable. */
const formatted = (value: unknown): string => (typeof value === 'string' ? value : JSON.stringify(value));

/** The settings as a file, as flags, and as variables. */
function settingSources(settings: Settings): { file: string; flags: string[]; env: Record<string, string> } {
  const tree: Record<string, unknown> = {};
  for (const [path, { value }] of Object.entries(settings)) {
    const [section, key] = path.split('.') as [string, string | undefined];
    if (key === undefined) tree[section] = value;
    else tree[section] = { ...(tree[section] as object | undefined), [key]: value };
  }
  const file = join(directory, `${Object.keys(settings)[0]}.yaml`);
  writeFileSync(file, JSON.stringify(tree));
  const all = Object.values(settings);
  return {
    file,
    flags: all.map(({ flag, value }) => `--${flag}=${formatted(value)}`),
    env: Object.fromEntries(all.map(({ variable, value }) => [variable, formatted(value)])),
  };
}

async function checkSettings(settings: Settings): Promise<void> {
  const { file, flags, env } = settingSources(settings);
  // The command reads all three sources, and reports the problems of each.
  const { code, stderr } = await run([...DURE, 'config', 'check', '--config', file, ...flags], {
    env,
    cwd: directory,
  });
  assert.equal(code, 0, `a node with this configuration of the release would not start:\n${stderr}`);
  const unknown = Object.keys(env).filter((name) => stderr.includes(`the variable ${name} is not a setting`));
  assertNothingLost(unknown, 'nodes would ignore these environment variables');
}

function testSurface(release: Release): void {
  const surface = readSurface(release);

  it('accepts every setting, with its default, from a file, a flag and a variable', async () => {
    const { passwordFile, ...settings } = surface.settings;
    await checkSettings(settings);
    // `passwordFile` and `password` are mutually exclusive.
    if (passwordFile) await checkSettings({ passwordFile });
  });

  it('accepts every setting of the autoscaler', async () => {
    const { file, flags, env } = settingSources(surface.autoscale);
    const words = [...DURE, 'autoscale', '--autoscale-settings', file, ...flags];
    const { stderr } = await run(words, { env });
    // The autoscaler has no provider, which it reports only after it has accepted the settings.
    assert.match(
      stderr,
      /no way to create nodes/,
      `an autoscaler with these settings would not start:\n${stderr}`,
    );
  });

  it('has every command and flag of the command line', () => {
    commandLine ??= commandLineOf(presentCli);
    const lost = missing(surface.commandLine, commandLine);
    assertNothingLost(lost, 'scripts that use these commands or flags would fail');
  });

  it('has every export, with the same kind of value', async () => {
    const lost = missing(surface.exports, exportsOf(await presentModules()));
    assertNothingLost(lost, 'programs that import or call these exports would fail');
  });
}

/** Writes the programs of a release into a folder of its own, in which that release is installed. */
function writePrograms(release: Release, program: string): void {
  const { root } = installReleased(release, program);
  // The compiler takes packages of the same name and version for one, and 0.2.0 calls itself 0.1.0.
  const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as object;
  writeFileSync(join(root, 'package.json'), JSON.stringify({ ...manifest, version: release.version }));
  const text = readFileSync(new URL('./consumer.ts', import.meta.url), 'utf8');
  const theirs = text.replaceAll("'../../client/index.ts'", "'dure/client'");
  writeFileSync(join(program, 'consumer.ts'), theirs.replaceAll("'../../embed/index.ts'", "'dure'"));
  writeFileSync(join(program, 'inputs.ts'), inputs);
  writeFileSync(join(program, 'names.ts'), importsOfEveryName(root));
  for (const [name, guide] of Object.entries(guidePrograms(release, program) ?? {})) {
    const ours = guide.replaceAll("'dure/client'", `'${client}'`).replaceAll("'dure'", `'${embed}'`);
    writeFileSync(join(program, `${name}-guide.ts`), ours);
  }
}

/** Runs the compiler in a folder, as strictly as on the project itself. */
async function compile(folder: string, sources: object, options: object): Promise<void> {
  const compilerOptions = { typeRoots: [pathOf('node_modules/@types')], ...options };
  const settings = { extends: pathOf('tsconfig.json'), compilerOptions, exclude: [], ...sources };
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(settings));
  const { code, stdout } = await run([pathOf('node_modules/.bin/tsc'), '-p', folder]);
  assert.equal(code, 0, `programs written for the types of a release would not compile:\n${stdout}`);
}

/** The programs see the present code as users do, by its declarations, which saves checking its sources again. */
async function compilePrograms(): Promise<void> {
  mkdirSync(present);
  symlinkSync(pathOf('node_modules'), join(present, 'node_modules'));
  copyFileSync(pathOf('package.json'), join(present, 'package.json'));
  await compile(
    present,
    { include: [pathOf('client/index.ts'), pathOf('embed/index.ts')] },
    { noEmit: false, noCheck: true, emitDeclarationOnly: true, rootDir: pathOf(''), outDir: present },
  );
  const programs = join(directory, 'programs');
  for (const release of RELEASES) writePrograms(release, join(programs, release.version));
  const forPrograms = { noUnusedLocals: false, isolatedDeclarations: false, declaration: false };
  await compile(programs, { include: ['*/*.ts'] }, forPrograms);
}

const pathOf = (name: string): string => fileURLToPath(new URL(`../../${name}`, import.meta.url));
/** The folder for the declarations of the present code. */
const present = join(directory, 'present');
const [client, embed] = [join(present, 'client/index.js'), join(present, 'embed/index.js')];

/** Returns a module that imports from the present code every type and value that the package at `root` exports. */
function importsOfEveryName(root: string): string {
  const lines = ['client', 'embed'].map((part) => {
    const declarationsOf = (module: string): string =>
      readFileSync(join(root, 'dist', part, `${module}.d.ts`), 'utf8');
    const declared = declarationsOf('index').replace(/^export \* from '(.*)\.js';/gm, (_, module: string) =>
      declarationsOf(module),
    );
    const names = [...declared.matchAll(/^export (?:type )?\{(.*?)\}/gms)].flatMap(
      ([, list]) => list!.match(/\b(?!type\b)\w+/g)!,
    );
    assert.ok(names.length > 30, declared);
    const entry = join(present, part, 'index.js');
    return `import type { ${names.map((name) => `${name} as ${part}${name}`).join(', ')} } from '${entry}';`;
  });
  return lines.join('\n');
}

/** Type checks: the present client accepts every input of the released one, and its outputs fit the released types. */
const inputs = `
import type * as Old from 'dure/client';
import type * as New from '${client}';

type Accepts<Released extends Present, Present> = Released;
type Returns<Present extends Released, Released> = Present;
type Value = { readonly name: string };

export type Inputs = [
  Accepts<Omit<Old.ConnectOptions<Value>, 'dial'>, New.ConnectOptions<Value>>,
  Accepts<Old.SpaceOptions<Value>, New.SpaceOptions<Value>>,
  Accepts<Old.GetOptions<Value>, New.GetOptions<Value>>,
  Accepts<Old.PutOptions, New.PutOptions>,
  Accepts<Old.UpdateOptions<Value>, New.UpdateOptions<Value>>,
  Accepts<Old.ScanOptions, New.ScanOptions>,
  Accepts<Old.BatchOperation<Value>, New.BatchOperation<Value>>,
  Accepts<Old.BatchOptions, New.BatchOptions>,
];
export type Outputs = [
  Returns<New.ClientMetrics, Old.ClientMetrics>,
  Returns<New.Versions<Value>, Old.Versions<Value>>,
  Returns<New.BatchResult<Value>, Old.BatchResult<Value>>,
];
`;

for (const release of RELEASES)
  describe(`the public interface of ${release.version}`, () => testSurface(release));

it('programs with all types of each release, and those of its guides, compile', compilePrograms);
