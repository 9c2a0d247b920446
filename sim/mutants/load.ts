/**
 * Loads mutated modules alongside the original ones, in the same process.
 *
 * A module whose URL ends in `?bug=NAME` passes that suffix on to each import that the mutant patches,
 * directly or transitively. Patches are applied at load time. All other modules are shared with the original
 * code, so error classes are the same on both sides and a mutant loads quickly.
 */

import { readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { AGREEMENT_BUGS } from './agreement.ts';
import { CLIENT_BUGS } from './client.ts';
import { CLOCK_BUGS } from './clocks.ts';
import { COLLECTION_BUGS } from './collections.ts';
import { COMMAND_BUGS } from './commands.ts';
import { ENGINE_BUGS } from './engine.ts';
import { HINT_BUGS } from './hints.ts';
import { MEMBER_BUGS } from './members.ts';
import type { PlantedBug } from './mutant.ts';
import { PUBSUB_BUGS } from './pubsub.ts';
import { REPAIR_BUGS } from './repair.ts';
import { REPLICA_BUGS } from './replica.ts';
import { REQUEST_BUGS } from './requests.ts';
import { SIBLING_BUGS } from './siblings.ts';
import { STRICT_BUGS } from './strict.ts';
import { TRACKING_BUGS } from './tracking.ts';
import { USER_BUGS } from './users.ts';

export const PLANTED_BUGS: readonly PlantedBug[] = [
  ...REPLICA_BUGS,
  ...REQUEST_BUGS,
  ...SIBLING_BUGS,
  ...COLLECTION_BUGS,
  ...STRICT_BUGS,
  ...HINT_BUGS,
  ...REPAIR_BUGS,
  ...MEMBER_BUGS,
  ...PUBSUB_BUGS,
  ...TRACKING_BUGS,
  ...USER_BUGS,
  ...AGREEMENT_BUGS,
  ...ENGINE_BUGS,
  ...CLIENT_BUGS,
  ...CLOCK_BUGS,
  ...COMMAND_BUGS,
];

const root = new URL('../../', import.meta.url).href;
const mark = '?bug=';

/** @throws Error if no mutant has this name */
export function bugNamed(name: string): PlantedBug {
  const found = PLANTED_BUGS.find((bug) => bug.name === name);
  if (found !== undefined) return found;
  throw new Error(`unknown mutant ${name}; known mutants: ${PLANTED_BUGS.map((bug) => bug.name).join(', ')}`);
}

/**
 * Applies the mutant's patches for `file` to its source.
 * @param file relative to the project root
 * @throws Error if a patch does not apply
 */
export function plant({ name, patches }: PlantedBug, file: string, source: string): string {
  let planted = source;
  for (const { file: patched, sound, broken } of patches) {
    if (patched !== file) continue;
    const [before, after, ...more] = planted.split(sound);
    if (after === undefined || more.length > 0) {
      const found = after === undefined ? 'was not found' : `occurs ${more.length + 1} times`;
      throw new Error(
        `mutant ${name} no longer applies to ${file}: the text it replaces ${found}. ` +
          `Update its patch in sim/mutants/: ${sound}`,
      );
    }
    planted = before + broken + after;
  }
  return planted;
}

/**
 * Imports a module with the mutant applied to it or to its imports.
 * @param file relative to the project root
 * @throws Error if the mutant patches neither
 */
export async function loadWithBug<Module>(name: string, file: string): Promise<Module> {
  if (!isChanged(file, bugNamed(name)))
    throw new Error(`mutant ${name} patches neither ${file} nor its imports`);
  return await import(root + file + mark + name);
}

/** Splits a URL into the project file and the mutant's name. */
function partsOf(url = ''): { readonly file: string | undefined; readonly bug: string | undefined } {
  const [path, bug] = url.split(mark);
  const isOurs = path!.startsWith(root) && !path!.includes('/node_modules/');
  return { file: isOurs ? path!.slice(root.length) : undefined, bug };
}

/** Matches relative imports and re-exports, except type-only ones. */
const importPattern = /^(?:import|export) (?!type )(?:[^;']*from )?'(\.[^']+)'/gm;
const imports = new Map<string, readonly string[]>();

function importsOf(file: string): readonly string[] {
  let found = imports.get(file);
  if (found === undefined) {
    const source = readFileSync(new URL(root + file), 'utf8');
    found = [...source.matchAll(importPattern)].map(
      ([, path]) => partsOf(new URL(path!, root + file).href).file!,
    );
    imports.set(file, found);
  }
  return found;
}

const changed = new Map<string, boolean>();

/** Returns true if the mutant patches the file or one of its transitive imports. */
function isChanged(file: string, bug: PlantedBug): boolean {
  const id = `${bug.name} ${file}`;
  let found = changed.get(id);
  if (found === undefined) {
    found =
      bug.patches.some((patch) => patch.file === file) ||
      importsOf(file).some((other) => isChanged(other, bug));
    changed.set(id, found);
  }
  return found;
}

registerHooks({
  resolve(specifier, context, nextResolve) {
    const resolved = nextResolve(specifier, context);
    const { bug } = partsOf(context.parentURL);
    const child = partsOf(resolved.url);
    if (bug === undefined || child.file === undefined || child.bug !== undefined) return resolved;
    return isChanged(child.file, bugNamed(bug)) ? { ...resolved, url: resolved.url + mark + bug } : resolved;
  },
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    const { file, bug } = partsOf(url);
    if (file === undefined || bug === undefined) return loaded;
    return { ...loaded, source: plant(bugNamed(bug), file, String(loaded.source)) };
  },
});
