/**
 * Which files of the checkout refer to which others. Tests also run programs and read documents, charts and fixtures, so
 * any quoted path counts, and not only an import. Imports of types do not count, because they are stripped.
 */

import { posix } from 'node:path';

/** The text of each file, by its path from the root. It is empty for a file that is deleted or is not code. */
export type Checkout = ReadonlyMap<string, string>;

/** For each file or folder, the files that refer to it. */
export type Referrers = ReadonlyMap<string, readonly string[]>;

/** A file that refers to a folder often uses only a part of it, so that counts as this many imports. */
const folderDistance = 3;

const ignored = /^(?:import|export) type [^;=]*;|^[ \t]*(?:\/\/.*|\/\*[\s\S]*?\*\/)/gm;
/** A quoted path. In a pattern or a template, it matches the folder before the variable part. */
const paths = /['"`]([\w.-]+[./][\w./-]+(?=['"`])|[\w./-]+\/(?=[\w.-]*[*${]))/g;

function foldersOf(file: string): string[] {
  const folder = posix.dirname(file);
  return folder === '.' ? [] : [folder, ...foldersOf(folder)];
}

export function referrersIn(checkout: Checkout): Referrers {
  const known = new Set(checkout.keys().flatMap((file) => [file, ...foldersOf(file)]));
  const referrers = new Map<string, string[]>();
  for (const [file, text] of checkout) {
    for (const [, path] of text.replace(ignored, '').matchAll(paths)) {
      const target = [posix.dirname(file), '.']
        .map((base) => posix.join(base, path!, '.'))
        .find((each) => known.has(each));
      if (target !== undefined) referrers.getOrInsert(target, []).push(file);
    }
  }
  return referrers;
}

/** Returns the files that depend on a file, each with the length of its shortest chain of references. */
export function distancesTo(file: string, referrers: Referrers): Map<string, number> {
  const distances = new Map<string, number>();
  const byDistance: (string[] | undefined)[] = [[file]];
  for (const [distance, files = []] of byDistance.entries()) {
    for (const each of files) {
      if (distances.has(each)) continue;
      distances.set(each, distance);
      // Some files list the tests of a folder. That does not make them depend on all that those tests use.
      const folders = distance > 0 && each.endsWith('.test.ts') ? [] : foldersOf(each);
      for (const target of [each, ...folders]) {
        const next = distance + (target === each ? 1 : folderDistance);
        if (referrers.has(target))
          byDistance[next] = [...(byDistance[next] ?? []), ...referrers.get(target)!];
      }
    }
  }
  return distances;
}
