/**
 * Ties a backup to the change feed: archives the feed while the backup runs, and confirms the snapshot against it.
 * A failure of the feed never fails the backup, which is needed most when the cluster is unwell. `finish` reports it.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { endOfSnapshot, type SnapshotChanges, SnapshotFilter } from '../../node/api/snapshot-changes.ts';
import { compareFeedPositions, type FeedPosition } from '../../rows/feed-position.ts';
import type { BackupChanges, Manifest } from '../backup/manifest.ts';
import type { ObjectStore } from '../backup/store.ts';
import { TransferError } from '../errors.ts';
import type { Snapshot } from '../snapshot.ts';
import {
  type ArchiveOptions,
  type ArchiveResult,
  Archiver,
  archiveChanges,
  NoBaseBackup,
} from './archiver.ts';
import { readChanges } from './change-reader.ts';
import { FeedGap, type LiveFeed } from './live-feed.ts';

/** A backup may take longer than the feed keeps its records. */
const archiveEveryMs = 30_000;

export class BackupFeed {
  readonly #store: ObjectStore;
  readonly #live: LiveFeed;
  readonly #options: ArchiveOptions;
  readonly #closing = new AbortController();
  #archiver: Archiver | undefined;
  /** The latest call of `catchUp`. It never rejects. */
  #archiving: Promise<unknown> = Promise.resolve();
  #failure: TransferError | undefined;

  constructor(store: ObjectStore, live: LiveFeed, options: ArchiveOptions) {
    this.#store = store;
    this.#live = live;
    this.#options = options;
  }

  /** Returns the cursor for a snapshot that is about to open, or undefined if the feed has failed. */
  readonly cursor = (): Promise<FeedPosition | undefined> =>
    this.#unlessFailed(async () => {
      if (this.#archiver === undefined) {
        this.#archiver = await this.#begin();
        void this.#keepUp();
      }
      return await this.#live.latest();
    });

  /**
   * Call it after the snapshot's last page. Returns undefined if the feed cannot continue the snapshot.
   * @throws SnapshotOutdated if the snapshot holds a write that never committed
   */
  readonly confirm = ({ changes, time }: Snapshot): Promise<BackupChanges | undefined> =>
    this.#unlessFailed(async () => {
      if (changes === undefined) return undefined;
      await this.#catchUp();
      const endTime = Math.max(time, await this.#confirmedTime(changes));
      // A node whose clock is behind may have ended the archive before that time.
      for (let attempt = 0; attempt < 10 && this.#archiver!.result.until < endTime; attempt++) {
        await sleep(Math.min(endTime - this.#archiver!.result.until, 1000));
        await this.#catchUp();
      }
      return { ...changes, generation: this.#live.state.generation, time: Math.ceil(endTime) };
    });

  /** Call it once the backup is stored. @throws TransferError if the archive does not reach the present */
  async finish({ id, changes }: Manifest): Promise<ArchiveResult> {
    await this.close();
    if (this.#failure !== undefined) throw this.#failure;
    if (changes !== undefined) return this.#archiver!.result;
    this.#options.warn(
      `the change feed cannot continue backup ${id}, because a restore or import was loading a collection, or the feed had dropped its latest records; "dure restore --at" cannot start from it, so make another`,
    );
    return await archiveChanges(this.#store, this.#live, this.#options);
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await this.#archiving;
  }

  async #begin(): Promise<Archiver> {
    try {
      const archiver = await Archiver.continuing(this.#store, this.#live, this.#options);
      await archiver.catchUp();
      return archiver;
    } catch (error) {
      if (!(error instanceof FeedGap)) throw error;
      if (!(error instanceof NoBaseBackup))
        this.#options.warn(`${error.message}. The times between its end and this backup cannot be restored`);
      return new Archiver(this.#store, this.#live, await this.#live.latest(), true, this.#options);
    }
  }

  async #keepUp(): Promise<void> {
    const { signal } = this.#closing;
    // `confirm` meets a lasting failure again.
    while (await sleep(archiveEveryMs, true, { signal }).catch(() => false))
      await this.#catchUp().catch(() => {});
  }

  #catchUp(): Promise<void> {
    const archiving = this.#archiving.then(() => this.#archiver!.catchUp());
    this.#archiving = archiving.catch(() => {});
    return archiving;
  }

  /** Returns the latest time of the records up to the end of the snapshot. @throws SnapshotOutdated */
  async #confirmedTime(changes: SnapshotChanges): Promise<number> {
    const filter = new SnapshotFilter(changes);
    const end = endOfSnapshot(changes);
    const sources = { store: this.#store, live: this.#live, warn: this.#options.warn };
    let time = 0;
    for await (const { records, cursor } of readChanges(sources, this.#live.state, changes.after)) {
      for (const record of records) {
        filter.lacks(record.position);
        if (compareFeedPositions(record.position, end) <= 0) time = Math.max(time, record.time);
      }
      filter.passed(cursor);
      if (filter.isConfirmed) return time;
    }
    throw new FeedGap('the change feed ends before the writes that the snapshot holds');
  }

  async #unlessFailed<T>(run: () => Promise<T>): Promise<T | undefined> {
    if (this.#failure !== undefined) return undefined;
    try {
      return await run();
    } catch (error) {
      if (!(error instanceof TransferError) || this.#options.signal?.aborted) throw error;
      this.#failure = error;
      return undefined;
    }
  }
}
