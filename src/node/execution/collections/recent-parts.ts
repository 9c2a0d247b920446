/**
 * The latest changed parts of the collections whose parts a peer has listed. A wide leader that keeps a copy of such a
 * collection asks for these first, so that a command does not cost a scan of all parts whenever the owner has changed one.
 *
 * The record may lack any change. The wide leader checks its copy against the head row's digest, and lists all parts if that
 * does not match (`part-fetch.ts`).
 */

import type { ByteString } from '../../../base/bytes.ts';
import { type RowKey, rowKeyElement } from '../../../rows/key.ts';
import { type Row, rowTimestamp, type Timestamp, timestampTime } from '../../../rows/row.ts';

/** The limits on collections, and on the parts of each. Together they take at most about 10 MiB. */
const collectionsMax = 128;
const partsMax = 256;

export class RecentParts {
  /** The timestamps by head row and element. Both maps have their oldest entry first. */
  readonly #collections: Map<RowKey, Map<ByteString, Timestamp>> = new Map();

  /** Records the changes of a collection from now on, or for longer. */
  watch(head: RowKey): void {
    setLatest(this.#collections, head, this.#collections.get(head) ?? new Map(), collectionsMax);
  }

  partChanged(rowKey: RowKey, row: Row): void {
    if (this.#collections.size === 0) return;
    const element = rowKeyElement(rowKey);
    const parts = this.#collections.get(rowKey.slice(0, -element.length));
    if (parts !== undefined) setLatest(parts, element, new Uint8Array(rowTimestamp(row)), partsMax);
  }

  /** Returns the recorded parts of a series whose timestamps have at least this time. */
  changedSince(head: RowKey, series: ByteString, time: number): Map<ByteString, Timestamp> {
    const changed: Map<ByteString, Timestamp> = new Map();
    for (const [element, timestamp] of this.#collections.get(head) ?? [])
      if (element.startsWith(series) && timestampTime(timestamp) >= time) changed.set(element, timestamp);
    return changed;
  }
}

function setLatest<V>(map: Map<ByteString, V>, key: ByteString, value: V, sizeMax: number): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > sizeMax) map.delete(map.keys().next().value!);
}
