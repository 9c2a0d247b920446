/**
 * Loads mutated modules alongside the original ones, in the same process.
 *
 * A module whose URL ends in `?mutant=NAME` passes that suffix on to each import that the mutant patches,
 * directly or transitively. Patches are applied at load time. All other modules are shared with the original
 * code, so error classes are the same on both sides and a mutant loads quickly.
 */

import { readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { AGREEMENT_MUTANTS } from './agreement.ts';
import { CHANGE_FEED_MUTANTS } from './change-feed.ts';
import { CLIENT_MUTANTS } from './client.ts';
import { CLOCK_MUTANTS } from './clocks.ts';
import { COLLECTION_MUTANTS } from './collections.ts';
import { COMMAND_MUTANTS } from './commands.ts';
import { CONNECTION_MUTANTS } from './connections.ts';
import { ENGINE_MUTANTS } from './engine.ts';
import { EVICTION_MUTANTS } from './eviction.ts';
import { GROUP_MUTANTS } from './groups.ts';
import { HINT_MUTANTS } from './hints.ts';
import { LIVENESS_MUTANTS } from './liveness.ts';
import { LOG_MUTANTS } from './log.ts';
import { LOST_MAJORITY_MUTANTS } from './lost-majority.ts';
import type { Mutant } from './mutant.ts';
import { POLICY_MUTANTS } from './policies.ts';
import { PUBSUB_MUTANTS } from './pubsub.ts';
import { REPAIR_MUTANTS } from './repair.ts';
import { REPLICA_MUTANTS } from './replica.ts';
import { REQUEST_MUTANTS } from './requests.ts';
import { RETRY_MUTANTS } from './retries.ts';
import { SCRIPT_MUTANTS } from './scripts.ts';
import { SIBLING_MUTANTS } from './siblings.ts';
import { SITE_MUTANTS } from './sites.ts';
import { SNAPSHOT_MUTANTS } from './snapshots.ts';
import { STATE_MUTANTS } from './state.ts';
import { TOPOLOGY_MUTANTS } from './topology.ts';
import { TRACKING_MUTANTS } from './tracking.ts';
import { USER_MUTANTS } from './users.ts';
import { WIDE_REQUEST_MUTANTS } from './wide-requests.ts';

export const MUTANTS: readonly Mutant[] = [
  ...REPLICA_MUTANTS,
  ...REQUEST_MUTANTS,
  ...SIBLING_MUTANTS,
  ...COLLECTION_MUTANTS,
  ...LOG_MUTANTS,
  ...LOST_MAJORITY_MUTANTS,
  ...GROUP_MUTANTS,
  ...RETRY_MUTANTS,
  ...LIVENESS_MUTANTS,
  ...POLICY_MUTANTS,
  ...WIDE_REQUEST_MUTANTS,
  ...HINT_MUTANTS,
  ...REPAIR_MUTANTS,
  ...TOPOLOGY_MUTANTS,
  ...STATE_MUTANTS,
  ...PUBSUB_MUTANTS,
  ...TRACKING_MUTANTS,
  ...USER_MUTANTS,
  ...SCRIPT_MUTANTS,
  ...AGREEMENT_MUTANTS,
  ...ENGINE_MUTANTS,
  ...CLIENT_MUTANTS,
  ...CLOCK_MUTANTS,
  ...COMMAND_MUTANTS,
  ...CONNECTION_MUTANTS,
  ...SNAPSHOT_MUTANTS,
  ...EVICTION_MUTANTS,
  ...SITE_MUTANTS,
  ...CHANGE_FEED_MUTANTS,
];

const root = new URL('../../', import.meta.url).href;
const mutantQuery = '?bug=';

/** @throws Error if no mutant has this name */
export function mutantNamed(name: string): Mutant {
  const found = MUTANTS.find((mutant) => mutant.name === name);
  if (found !== undefined) return found;
  throw new Error(
    `unknown mutant ${name}; known mutants: ${MUTANTS.map((mutant) => mutant.name).join(', ')}`,
  );
}

/**
 * Applies the mutant's patches for `file` to its source.
 * @param file relative to the project root
 * @throws Error if a patch does not apply
 */
export function applyMutant({ name, patches }: Mutant, file: string, source: string): string {
  let patchedSource = source;
  for (const { file: patched, original, mutated } of patches) {
    if (patched !== file) continue;
    const [before, after, ...more] = patchedSource.split(original);
    if (after === undefined || more.length > 0) {
      const found = after === undefined ? 'was not found' : `occurs ${more.length + 1} times`;
      throw new Error(
        `mutant ${name} no longer applies to ${file}: the text it replaces ${found}. ` +
          `Update its patch in sim/mutants/: ${original}`,
      );
    }
    patchedSource = before + mutated + after;
  }
  return patchedSource;
}

/**
 * Imports a module with the mutant applied to it or to its imports.
 * @param file relative to the project root
 * @throws Error if the mutant patches neither
 */
export async function loadMutant<Module>(name: string, file: string): Promise<Module> {
  if (!isAffected(file, mutantNamed(name)))
    throw new Error(`mutant ${name} patches neither ${file} nor its imports`);
  return await import(root + file + mutantQuery + name);
}

/** Splits a URL into the project file and the mutant's name. */
function partsOf(url = ''): { readonly file: string | undefined; readonly mutant: string | undefined } {
  const [path, mutant] = url.split(mutantQuery);
  const isOurs = path!.startsWith(root) && !path!.includes('/node_modules/');
  return { file: isOurs ? path!.slice(root.length) : undefined, mutant };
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
function isAffected(file: string, mutant: Mutant): boolean {
  const id = `${mutant.name} ${file}`;
  let found = changed.get(id);
  if (found === undefined) {
    found =
      mutant.patches.some((patch) => patch.file === file) ||
      importsOf(file).some((other) => isAffected(other, mutant));
    changed.set(id, found);
  }
  return found;
}

registerHooks({
  resolve(specifier, context, nextResolve) {
    const resolved = nextResolve(specifier, context);
    const { mutant } = partsOf(context.parentURL);
    const child = partsOf(resolved.url);
    if (mutant === undefined || child.file === undefined || child.mutant !== undefined) return resolved;
    return isAffected(child.file, mutantNamed(mutant))
      ? { ...resolved, url: resolved.url + mutantQuery + mutant }
      : resolved;
  },
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    const { file, mutant } = partsOf(url);
    if (file === undefined || mutant === undefined) return loaded;
    return { ...loaded, source: applyMutant(mutantNamed(mutant), file, String(loaded.source)) };
  },
});
