/** Checks of the objects that a manifest refers to: quickly by a listing, or fully by their checksums. */

import { createHash } from 'node:crypto';
import { formatCount } from '../../base/format.ts';
import { DATA, damageMarkerName } from './layout.ts';
import type { ExpectedObject } from './manifest.ts';
import { DamagedObject, MissingObject, type ObjectStore, pathOf } from './store.ts';

/** The size of each object in a folder, by name. */
export type Sizes = ReadonlyMap<string, number>;

/** More than any data file that holds several records. */
const withheldBytesMax = 24 * 1024 * 1024;

export async function listSizes(store: ObjectStore, folder: string = DATA, after?: string): Promise<Sizes> {
  return new Map((await store.list(folder, after)).map(({ name, bytes }) => [name, bytes]));
}

/** Describes each object that is missing, has the wrong size, or is marked as damaged. */
export function knownProblems(
  store: ObjectStore,
  sizes: Sizes,
  objects: readonly ExpectedObject[],
): string[] {
  return objects.flatMap((object) => {
    const problem = sizeProblem(store, object, sizes.get(object.name));
    if (problem !== undefined || !sizes.has(damageMarkerName(object.name))) return problem ?? [];
    return `${pathOf(store, object.name)} is damaged: its checksum did not match at the last verify`;
  });
}

function sizeProblem(
  store: ObjectStore,
  object: ExpectedObject,
  bytes: number | undefined,
): string | undefined {
  if (bytes === object.bytes) return undefined;
  const path = pathOf(store, object.name);
  if (bytes === undefined) return `${path} is missing`;
  const state = bytes < object.bytes ? 'truncated' : 'damaged';
  return `${path} is ${state}: it has ${formatCount(bytes)} bytes instead of ${formatCount(object.bytes)}`;
}

/**
 * Reads an object. Its last 24 MiB are withheld until its size and checksum are verified, so a consumer never
 * sees a complete record of a damaged file.
 * @throws MissingObject, DamagedObject
 */
export async function* readVerified(store: ObjectStore, object: ExpectedObject): AsyncGenerator<Uint8Array> {
  const sha256 = createHash('sha256');
  const withheld: Uint8Array[] = [];
  let withheldBytes = 0;
  let bytes = 0;
  for await (const chunk of store.read(object.name)) {
    sha256.update(chunk);
    bytes += chunk.length;
    // Excess bytes are only counted, for the message.
    if (bytes > object.bytes) continue;
    withheld.push(chunk);
    withheldBytes += chunk.length;
    while (withheldBytes - withheld[0]!.length >= withheldBytesMax) {
      withheldBytes -= withheld[0]!.length;
      yield withheld.shift()!;
    }
  }
  const problem = sizeProblem(store, object, bytes);
  if (problem !== undefined) throw new DamagedObject(problem);
  if (sha256.digest('hex') !== object.sha256)
    throw new DamagedObject(`${pathOf(store, object.name)} is damaged: its checksum does not match`);
  yield* withheld;
}

/**
 * Reads every object. Returns a description of each that is missing or damaged, by name.
 * @param onProgress receives the share of the bytes that has been read
 * @param read may check more than `readVerified`, and yields the sizes of what it has read
 */
export async function checksumProblems(
  store: ObjectStore,
  objects: readonly ExpectedObject[],
  onProgress: (share: number) => void,
  read: (object: ExpectedObject) => AsyncIterable<{ readonly length: number }> = (object) =>
    readVerified(store, object),
): Promise<Map<string, string>> {
  const problems = new Map<string, string>();
  const total = objects.reduce((sum, { bytes }) => sum + bytes, 0);
  let done = 0;
  for (const object of objects) {
    let bytes = 0;
    try {
      for await (const chunk of read(object)) {
        bytes += chunk.length;
        onProgress((done + bytes) / total);
      }
    } catch (error) {
      if (!(error instanceof MissingObject || error instanceof DamagedObject)) throw error;
      problems.set(object.name, error.message);
    }
    done += object.bytes;
  }
  return problems;
}
