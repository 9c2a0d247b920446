/**
 * Installs the package of a release (`test/fixtures/released/COMMIT/package.tar.br`) as `node_modules/dure` of a folder.
 * Its dependencies come from this checkout.
 */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { brotliDecompressSync } from 'node:zlib';
import { programOf } from '../support/guide.ts';

const ownModules = fileURLToPath(new URL('../../node_modules/', import.meta.url));

export interface Release {
  readonly version: string;
  /** Also the name of its folder of fixtures. */
  readonly commit: string;
  /** The latest peer protocol that it speaks. */
  readonly protocol: number;
  /** The paths in `guides.tar.br`, if it has one. */
  readonly guides?: { readonly client: string; readonly embedding: string };
}

export const FIRST_RELEASE: Release = { version: '0.1.0', commit: '37bd41f', protocol: 5 };
export const SECOND_RELEASE: Release = {
  version: '0.2.0',
  commit: 'cfb33fa1',
  protocol: 6,
  guides: { client: 'docs/client.md', embedding: 'docs/embedding.md' },
};
export const THIRD_RELEASE: Release = {
  version: '0.3.0',
  commit: '83cbe0ae',
  protocol: 7,
  guides: { client: 'docs/coding/typescript-client.md', embedding: 'docs/coding/embedding.md' },
};
export const FOURTH_RELEASE: Release = {
  version: '0.4.0',
  commit: '3f7f19d8',
  protocol: 8,
  guides: { client: 'docs/coding/typescript-client.md', embedding: 'docs/coding/embedding.md' },
};
export const FIFTH_RELEASE: Release = {
  version: '0.5.0',
  commit: '1761135a',
  protocol: 9,
  guides: { client: 'docs/coding/typescript-client.md', embedding: 'docs/coding/embedding.md' },
};
export const RELEASES: readonly Release[] = [
  FIRST_RELEASE,
  SECOND_RELEASE,
  THIRD_RELEASE,
  FOURTH_RELEASE,
  FIFTH_RELEASE,
];

/** Returns true if new clusters of the release run transactions across slots, which came with peer protocol 7. */
export function crossesSlots({ protocol }: Release): boolean {
  return protocol >= 7;
}

/** Returns true if the release keeps a replicated log for each replica set, which came with peer protocol 8. */
export function hasReplicatedLogs({ protocol }: Release): boolean {
  return protocol >= 8;
}

/** Returns true if the release writes chunked strings and WAL references (data format 4), which came with peer protocol 9. */
export function hasChunksAndReferences({ protocol }: Release): boolean {
  return protocol >= 9;
}

export function releaseNamed(commit: string | undefined): Release {
  const release = RELEASES.find((each) => each.commit === commit);
  assert.ok(release, `name a release: ${RELEASES.map((each) => each.commit).join(' or ')}`);
  return release;
}

/** The path of one of the files that a release made. */
export function fixtureOf({ commit }: Release, name: string): string {
  return fileURLToPath(new URL(`../fixtures/released/${commit}/${name}`, import.meta.url));
}

/** Only its autoscaler on Kubernetes loads it. */
const optional = new Set(['@kubernetes/client-node']);

/** Unpacks an archive of the fixtures into a folder, which it creates. */
export function unpack(release: Release, name: string, directory: string): void {
  mkdirSync(directory, { recursive: true });
  const input = brotliDecompressSync(readFileSync(fixtureOf(release, name)));
  execFileSync('tar', ['-C', directory, '-x'], { input });
}

/** Returns the programs that the code samples of its guides make. @param directory gets the guides */
export function guidePrograms(
  release: Release,
  directory: string,
): { client: string; embedding: string } | undefined {
  if (release.guides === undefined) return undefined;
  unpack(release, 'guides.tar.br', directory);
  const programIn = (guide: string): string => programOf(readFileSync(join(directory, guide), 'utf8'), 6);
  return { client: programIn(release.guides.client), embedding: programIn(release.guides.embedding) };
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
  const modules = join(directory, 'node_modules');
  unpack(release, 'package.tar.br', modules);
  const root = join(modules, 'dure');
  const { dependencies, optionalDependencies } = JSON.parse(
    readFileSync(join(root, 'package.json'), 'utf8'),
  ) as {
    dependencies: Record<string, string>;
    optionalDependencies?: Record<string, string>;
  };
  for (const name of [...Object.keys({ ...dependencies, ...optionalDependencies }), '@types/node']) {
    const found = existsSync(join(ownModules, name));
    if (!found && optional.has(name)) continue;
    assert.ok(found, `the released package needs ${name} to run: keep it among the devDependencies`);
    mkdirSync(dirname(join(modules, name)), { recursive: true });
    symlinkSync(join(ownModules, name), join(modules, name));
  }
  writeFileSync(join(directory, 'package.json'), '{ "name": "program", "type": "module" }\n');
  return { directory, root, command: [process.execPath, join(root, 'src', 'main', 'bin.mjs')] };
}
