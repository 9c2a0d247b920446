/** Copies the change feed into a backup's location, from where the archive of the latest backup ends. */

import { ByteWriter } from '../../base/bytes.ts';
import { encodeReply } from '../../resp/encoder.ts';
import { type FeedPosition, positionText } from '../../rows/feed-position.ts';
import { readManifests } from '../backup/catalog.ts';
import type { ObjectStore } from '../backup/store.ts';
import { recordEnd } from './ends.ts';
import { FeedGap, type LiveFeed } from './live-feed.ts';
import { type Reach, reachOf, timeText } from './ranges.ts';
import { type ChangePage, replyOfRecord } from './records.ts';
import { listSegments, writeSegment } from './segment.ts';

export interface ArchiveResult {
  readonly records: number;
  /** The size of the new files. */
  readonly bytes: number;
  /** See `ChangePage.until`. */
  readonly until: number;
}

export interface ArchiveOptions {
  /** Stops the work, which then fails with the signal's reason. */
  readonly signal?: AbortSignal;
  warn(message: string): void;
  onProgress?(result: ArchiveResult): void;
}

/** No backup in the location can be continued by the cluster's feed. */
export class NoBaseBackup extends FeedGap {}

/** A segment is complete once its records have this size. */
const segmentBytes = 8 * 1024 * 1024;

/** The segment that has a position nearly always begins within this time before it. */
const listedBeforeMs = 3_600_000;

export class Archiver {
  /** The totals so far. */
  result: ArchiveResult = { records: 0, bytes: 0, until: 0 };
  readonly #store: ObjectStore;
  readonly #live: LiveFeed;
  readonly #options: ArchiveOptions;
  #cursor: FeedPosition;
  #isFirst: boolean;

  /** @param isFirst see `SegmentRange` */
  constructor(
    store: ObjectStore,
    live: LiveFeed,
    after: FeedPosition,
    isFirst: boolean,
    options: ArchiveOptions,
  ) {
    this.#store = store;
    this.#live = live;
    this.#cursor = after;
    this.#isFirst = isFirst;
    this.#options = options;
  }

  /**
   * Continues the cluster's latest backup, because records that no backup precedes restore nothing.
   * @throws FeedGap if the feed has begun again since that backup, or NoBaseBackup
   */
  static async continuing(store: ObjectStore, live: LiveFeed, options: ArchiveOptions): Promise<Archiver> {
    for await (const { id, clusterId, changes } of readManifests(store)) {
      if (clusterId !== live.state.clusterId || changes === undefined) continue;
      if (changes.generation === live.state.generation)
        return new Archiver(store, live, changes.after, false, options);
      throw new FeedGap(
        `the archive of changes has a gap: the change feed has begun again since backup ${id}, as after "dure changes disable", a change of its prefixes, or an accepted loss`,
      );
    }
    throw new NoBaseBackup(
      `${store.location} has no backup of this cluster from while its change feed was on`,
    );
  }

  /** Archives at least the writes that have been acknowledged. Calls must not overlap. @throws FeedGap, TransferError */
  async catchUp(): Promise<void> {
    const { signal, warn } = this.#options;
    const reach = await this.#reach();
    this.#cursor = reach.cursor;
    const pending = new ByteWriter();
    let records = 0;
    let last: ChangePage | undefined;
    try {
      for await (const page of this.#live.pagesAfter(reach.cursor)) {
        signal?.throwIfAborted();
        for (const record of page.records) encodeReply(pending, replyOfRecord(record), 2);
        records += page.records.length;
        last = { ...page, until: Math.max(page.until, last?.until ?? 0) };
        if (pending.length < segmentBytes) continue;
        await this.#write(last, pending.view(), records);
        pending.clear();
        [records, last] = [0, undefined];
      }
    } catch (error) {
      if (!(error instanceof FeedGap)) throw error;
      const until = Math.max(reach.until, this.result.until);
      const end = until === 0 ? '' : `it ends at ${timeText(until)}, and `;
      throw new FeedGap(`the archive of changes has a gap: ${end}${error.message}`);
    }
    if (last !== undefined) await this.#write(last, pending.view(), records);
    if (reach.next?.isFirst === false)
      warn(
        `a file of the archive with the records after ${positionText(reach.cursor)} was missing or damaged; the cluster still had them, and they are archived again`,
      );
  }

  /** An archive gains 1,440 files a day, so all are listed only if the recent ones do not continue the cursor without a gap. */
  async #reach(): Promise<Reach> {
    const feed = this.#live.state;
    const recent = await listSegments(this.#store, { ...feed, time: this.#cursor.time - listedBeforeMs });
    const reach = reachOf(recent, feed, this.#cursor);
    if (reach.until > 0 && reach.next === undefined) return reach;
    return reachOf(await listSegments(this.#store), feed, this.#cursor);
  }

  async #write(
    { cursor: end, until, coverage }: ChangePage,
    encoded: Uint8Array,
    records: number,
  ): Promise<void> {
    const { clusterId, generation } = this.#live.state;
    const range = { clusterId, generation, after: this.#cursor, end, until, isFirst: this.#isFirst };
    const { name, bytes } = await writeSegment(this.#store, range, coverage, encoded);
    await recordEnd(this.#store, name);
    this.#cursor = end;
    this.#isFirst = false;
    const before = this.result;
    this.result = {
      records: before.records + records,
      bytes: before.bytes + bytes,
      until: Math.max(before.until, until),
    };
    this.#options.onProgress?.(this.result);
  }
}

/** Archives the changes since the last run. @throws FeedGap, TransferError */
export async function archiveChanges(
  store: ObjectStore,
  live: LiveFeed,
  options: ArchiveOptions,
): Promise<ArchiveResult> {
  const archiver = await Archiver.continuing(store, live, options);
  await archiver.catchUp();
  return archiver.result;
}
