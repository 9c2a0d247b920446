/** A key with its whole value, as a snapshot delivers it and an RDB file stores it. */

import type { ByteString } from '../base/bytes.ts';
import type { Collection } from './collection.ts';

export interface SnapshotKey {
  /** The row key. Keys are delivered in its byte order, which is the same in every cluster. */
  readonly position: ByteString;
  readonly database: number;
  /** Without a database prefix. */
  readonly key: ByteString;
  /** Unix milliseconds; 0 for never. */
  readonly expireAt: number;
  /** A string, or a collection that is not empty. Of several siblings, the newest. */
  readonly content: Uint8Array | Collection;
  /** The other siblings, newest first. */
  readonly siblings?: readonly { readonly value: Uint8Array; readonly expireAt: number }[];
}
