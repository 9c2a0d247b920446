/**
 * Installs the package of a release (`test/fixtures/released/COMMIT/package.tar.br`) as `node_modules/dure` of a folder.
 * A dependency comes from `dependencies/` if that requires the same version, and otherwise from this checkout. Releases 0.1.0 and 0.2.0 have data only.
 */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { brotliDecompressSync } from 'node:zlib';
import older from './dependencies/package.json' with { type: 'json' };

const ownModules = fileURLToPath(new URL('../../node_modules/', import.meta.url));
const olderModules = fileURLToPath(new URL('./dependencies/node_modules/', import.meta.url));

export interface Release {
  readonly version: string;
  /** Also the name of its folder of fixtures. */
  readonly commit: string;
}

export const FIRST_RELEASE: Release = { version: '0.1.0', commit: '37bd41f' };
export const SECOND_RELEASE: Release = { version: '0.2.0', commit: 'cfb33fa1' };
export const THIRD_RELEASE: Release = { version: '0.3.0', commit: '83cbe0ae' };
export const FOURTH_RELEASE: Release = { version: '0.4.0', commit: '3f7f19d8' };
export const FIFTH_RELEASE: Release = { version: '0.5.0', commit: '1761135a' };
export const SIXTH_RELEASE: Release = { version: '0.6.0', commit: 'cf6d7314' };
/** The release from which a running cluster can be upgraded. */
export const PREVIOUS_RELEASE: Release = SIXTH_RELEASE;
export const RELEASES: readonly Release[] = [
  FIRST_RELEASE,
  SECOND_RELEASE,
  THIRD_RELEASE,
  FOURTH_RELEASE,
  FIFTH_RELEASE,
  SIXTH_RELEASE,
];

export function releaseNamed(commit: string | undefined): Release {
  const release = RELEASES.find((each) => each.commit === commit);
  assert.ok(release, `name a release: ${RELEASES.map((each) => each.commit).join(' or ')}`);
  return release;
}

/** The path of one of the files that a release made. */
export function fixtureOf({ commit }: Release, name: string): string {
  return fileURLToPath(new URL(`../fixtures/released/${commit}/${name}`, import.meta.url));
}

/** Unpacks an archive of the fixtures into a folder, which it creates. */
export function unpack(release: Release, name: string, directory: string): void {
  mkdirSync(directory, { recursive: true });
  const input = brotliDecompressSync(readFileSync(fixtureOf(release, name)));
  execFileSync('tar', ['-C', directory, '-x'], { input });
}

export interface ReleasedPackage {
  /** Programs in this folder import `dure` and `dure/client` from the release. */
  readonly directory: string;
  /** The package itself. */
  readonly root: string;
  /** Its command line. */
  readonly command: readonly string[];
}

/** Makes a project of `directory`, with the released package installed. */
export function installReleased(release: Release, directory: string): ReleasedPackage {
  assert.ok(existsSync(olderModules), 'run "npm ci --prefix test/released/dependencies" first');
  const modules = join(directory, 'node_modules');
  unpack(release, 'package.tar.br', modules);
  const root = join(modules, 'dure');
  const { dependencies, optionalDependencies } = JSON.parse(
    readFileSync(join(root, 'package.json'), 'utf8'),
  ) as {
    dependencies: Record<string, string>;
    optionalDependencies?: Record<string, string>;
  };
  const olderVersions: Readonly<Record<string, string>> = older.dependencies;
  const needed = { ...dependencies, ...optionalDependencies, '@types/node': '*' };
  for (const [name, version] of Object.entries(needed)) {
    const found = join(olderVersions[name] === version ? olderModules : ownModules, name);
    assert.ok(existsSync(found), `the released package needs ${name}: add it to test/released/dependencies`);
    mkdirSync(dirname(join(modules, name)), { recursive: true });
    symlinkSync(found, join(modules, name));
  }
  writeFileSync(join(directory, 'package.json'), '{ "name": "program", "type": "module" }\n');
  return { directory, root, command: [process.execPath, join(root, 'src', 'main', 'bin.mjs')] };
}
