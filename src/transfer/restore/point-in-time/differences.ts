/** Compares a past state with a snapshot of the cluster. Both are in the order of row keys, so neither is held in memory. */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { ExportEncoder, fileFormatOf } from '../../../rdb/export-encoder.ts';
import type { RdbItem } from '../../../rdb/items.ts';
import { databasePrefix } from '../../../ring/databases.ts';
import { makeRowKey } from '../../../rows/key.ts';
import type { DatabaseKey } from '../../import/database-key.ts';
import { type DigestedKey, PieceDigester } from '../../import/file-sample.ts';
import { differenceOf, KeyDigest, TYPE_UNREADABLE } from '../../import/key-digest.ts';
import { readRdb } from '../../rdb-input.ts';
import type { Snapshot } from '../../snapshot.ts';
import type { PastState } from './past-state.ts';

/** What makes a key of the cluster equal to the past one. A key that has expired by now counts as absent. */
export type Action = 'restore' | 'change' | 'delete' | 'none';

export interface Difference extends DatabaseKey {
  /** `expired` is a past key that has expired, and that the cluster lacks too. */
  readonly action: Action | 'expired';
  /** Counts the keys of the past state from 0. Undefined if that lacks the key. */
  readonly index: number | undefined;
  /** The earliest expiry of the key or of a field, on either side. */
  readonly changesAt: number;
}

interface OrderedKey extends DigestedKey {
  readonly position: ByteString;
}

/** Yields every key that the past state includes, and that either side has. */
export async function* differencesOf(
  past: Pick<PastState, 'items' | 'includes'>,
  snapshot: Snapshot,
  onProgress: (share: number) => void,
): AsyncGenerator<Difference> {
  const pastKeys = digestsOf(past.items(), past.includes);
  const presentKeys = digestsOf(
    readRdb(rdbOf(snapshot, past.includes, onProgress), 'the snapshot'),
    past.includes,
  );
  const next = async (keys: AsyncGenerator<OrderedKey, undefined>): Promise<OrderedKey | undefined> =>
    (await keys.next()).value;
  try {
    let [then, now] = [await next(pastKeys), await next(presentKeys)];
    for (let index = 0; then !== undefined || now !== undefined;) {
      const first = then === undefined || (now !== undefined && now.position < then.position) ? now! : then;
      const [before, present] = [then, now].map((key) =>
        key?.position === first.position ? key.digest : undefined,
      );
      yield {
        database: first.database,
        key: first.key,
        action: actionOf(before, present),
        index: before && index,
        changesAt: Math.min(before?.changesAt ?? Infinity, present?.changesAt ?? Infinity),
      };
      if (before !== undefined) [then, index] = [await next(pastKeys), index + 1];
      if (present !== undefined) now = await next(presentKeys);
    }
  } finally {
    await Promise.allSettled([pastKeys.return(undefined), presentKeys.return(undefined)]);
  }
}

function actionOf(past: KeyDigest | undefined, present: KeyDigest | undefined): Difference['action'] {
  const now = Date.now();
  const [before, after] = [past, present].map((digest) =>
    digest === undefined || digest.type === 'none' || (digest.expireAt || Infinity) <= now
      ? undefined
      : digest,
  );
  if (before === undefined) return after === undefined ? 'expired' : 'delete';
  if (after === undefined) return 'restore';
  return differenceOf(before, after, 0) === undefined ? 'none' : 'change';
}

async function* rdbOf(
  snapshot: Snapshot,
  includes: PastState['includes'],
  onProgress: (share: number) => void,
): AsyncGenerator<Uint8Array> {
  // This format holds every value.
  const options = { format: fileFormatOf('redis-7.4')!, database: undefined, onMismatch: () => {} };
  const encoder = new ExportEncoder(options, snapshot.time, []);
  for await (const keys of snapshot.pages()) {
    yield* encoder.encode(keys.filter(includes));
    onProgress(snapshot.progress);
  }
  yield* encoder.end();
}

async function* digestsOf(
  pages: AsyncIterable<readonly RdbItem[]>,
  includes: PastState['includes'],
): AsyncGenerator<OrderedKey, undefined> {
  const digester = new PieceDigester();
  let previous = '';
  for await (const items of pages) {
    for (const item of items) {
      if ((item.type !== 'key' && item.type !== 'unsupported') || !includes(item)) continue;
      const key =
        item.type === 'key' ? digester.add(item) : { ...item, digest: new KeyDigest(TYPE_UNREADABLE, 0) };
      if (key === undefined) continue;
      const position = makeRowKey(databasePrefix(key.database) + key.key);
      assert(position > previous, 'a snapshot has its keys in the order of their row keys');
      previous = position;
      yield { ...key, position };
    }
  }
}
