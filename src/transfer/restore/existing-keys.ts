/** Finds keys of a backup that the cluster already has, so that a restore can refuse before it writes. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import type { Backup } from '../backup/repository.ts';
import type { Cluster } from '../cluster.ts';
import type { DatabaseKey } from '../import/database-key.ts';
import { itemsOf } from '../replies.ts';
import { selectedKeys } from './backup-keys.ts';
import type { KeySelection } from './options.ts';

/** The limits of one request. */
const keysMax = 256;
const keyBytesMax = 256 * 1024;
const requestsInFlightMax = 4;

/** Returns the first few existing keys; none only if no selected key exists. */
export async function findExistingKeys(
  cluster: Cluster,
  backup: Backup,
  selection: KeySelection,
  onProgress: (share: number) => void,
): Promise<DatabaseKey[]> {
  const databases = await occupiedDatabases(cluster, selection.database);
  if (databases.size === 0) return [];
  const inFlight: Promise<DatabaseKey[]>[] = [];
  for await (const [database, keys] of requestsOf(backup, selection, databases, onProgress)) {
    const request = existingOf(cluster, database, keys);
    // A failure is thrown when the request's turn comes.
    request.catch(() => {});
    if (inFlight.push(request) < requestsInFlightMax) continue;
    const found = await inFlight.shift()!;
    if (found.length > 0) return [...found, ...(await Promise.all(inFlight)).flat()];
  }
  return (await Promise.all(inFlight)).flat();
}

/** Returns the databases that have keys. @param only undefined for all databases */
export async function occupiedDatabases(cluster: Cluster, only: number | undefined): Promise<Set<number>> {
  const databases = only === undefined ? [...Array(DATABASE_COUNT).keys()] : [only];
  const replies = await cluster.pipeline(databases.map((database) => ['DURE.LOAD', 'ISEMPTY', database]));
  return new Set(databases.filter((_, at) => replies[at] !== 1));
}

/** Divides the unexpired keys of the given databases into requests. */
async function* requestsOf(
  backup: Backup,
  selection: KeySelection,
  databases: ReadonlySet<number>,
  onProgress: (share: number) => void,
): AsyncGenerator<[database: number, keys: ByteString[]]> {
  const requests = new Map(
    [...databases].map((database) => [database, { keys: [] as ByteString[], bytes: 0 }]),
  );
  for await (const { pieces, share } of selectedKeys(backup, selection)) {
    const now = Date.now();
    for (const { database, key, index, expireAt } of pieces) {
      const request = requests.get(database);
      if (request === undefined || index > 0 || (expireAt !== 0 && expireAt <= now)) continue;
      request.bytes += key.length;
      if (request.keys.push(key) < keysMax && request.bytes < keyBytesMax) continue;
      request.bytes = 0;
      yield [database, request.keys.splice(0)];
    }
    onProgress(share);
  }
  for (const [database, { keys }] of requests) if (keys.length > 0) yield [database, keys];
}

async function existingOf(
  cluster: Cluster,
  database: number,
  keys: readonly ByteString[],
): Promise<DatabaseKey[]> {
  const reply = await cluster.call(['DURE.LOAD', 'EXISTS', database, ...keys.map(bytesOf)]);
  const counts = itemsOf(reply, 'cannot check for existing keys');
  return keys.filter((_, at) => counts[at] === 1).map((key) => ({ database, key }));
}
