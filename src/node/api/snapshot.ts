/** A snapshot of the cluster's keys at one instant, for backups and exports. See docs/internals/backups.md. */

import { CodedError } from '../../base/errors.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { FeedPosition } from '../../rows/feed-position.ts';
import type { SnapshotKey } from '../../rows/snapshot-key.ts';

/** How full a node was at the instant of a snapshot. */
export interface NodeFill {
  /** Its size limit; 0 for none, and then its data is not counted. */
  readonly bytesMax: number;
  readonly usedBytes: number;
}

/**
 * The records of the change feed that a snapshot has. It cuts each group's log at the same instant, but not at the same position. So it has
 * all records up to a cursor that was taken before it opened, and some of the later ones. `snapshot-changes.ts` applies this.
 */
export interface SnapshotChanges {
  readonly after: FeedPosition;
  /** The later records that it has, in order. */
  readonly included: readonly FeedPosition[];
}

export interface SnapshotReader {
  /** The instant of the snapshot, in Unix milliseconds. */
  readonly time: number;
  /** The share of the slots that has been delivered, from 0 to 1. */
  readonly progress: number;
  /** The members that take no part, or no longer, with the reasons. */
  readonly missing: ReadonlyMap<NodeId, string>;
  /**
   * Valid after the last page, if the snapshot was opened with a cursor. It is undefined if the feed cannot continue the snapshot: a collection
   * was being loaded, and is shown with its previous value, or records after the cursor had been dropped when it opened.
   */
  readonly changes?: SnapshotChanges | undefined;
  /**
   * Delivers the next page of keys, possibly empty, or undefined at the end. A page is valid until the next call.
   * `done` may be called before this returns.
   */
  next(done: (error: CodedError | undefined, keys: readonly SnapshotKey[] | undefined) => void): void;
  /** Releases the snapshot on all nodes. Must be called, also after an error. */
  close(): void;
}

export type SnapshotDone = (error: CodedError | undefined, reader: SnapshotReader | undefined) => void;

export type SnapshotReplyDone = (error: CodedError | undefined, reply: Uint8Array | undefined) => void;

/** The rest of a snapshot would not be consistent with what was delivered. A new snapshot can succeed. */
export class SnapshotOutdated extends CodedError {
  constructor(message: string) {
    super('unavailable', 'none', message);
  }
}
