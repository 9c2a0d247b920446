/**
 * The last steps of a session on the initiator (`session.ts`): comparing the entries of differing buckets,
 * and then pushing and fetching rows.
 *
 * A row at or below the higher of the two horizons that only the replica with the lower horizon holds is not
 * transferred. The other replica has deleted and collected it, so it is deleted here too.
 *
 * Buckets are compared in key order, one range at a time, so that a large slot costs linear time. This node ends the
 * range when its list is full, and the peer may end it earlier. Both sides have seen all their rows before that end, and
 * neither infers anything about a row beyond it. A peer that takes no ranges gets fewer buckets, or parts of one by hash,
 * and each such message rereads the whole slot.
 */

import { assert } from '../../../base/assert.ts';
import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import { RowHash } from '../../../merkle/row-hash.ts';
import { type RowKey, rowKeySlot, slotStart } from '../../../rows/key.ts';
import type { Row, Timestamp } from '../../../rows/row.ts';
import { compareTimestamps, rowTimestamp, timestampTime } from '../../../rows/row.ts';
import { isDerivedTimestamp } from '../../../rows/siblings.ts';
import {
  type KeyRange,
  REPAIR_ENTRIES,
  REPAIR_FETCH,
  REPAIR_PUSH,
  type RepairHeader,
  writeShortHash,
} from '../../../wire/repair-messages.ts';
import type { BucketDiff, BucketPart, FetchAll, VersionHash } from './codec.ts';
import {
  ALL_KEYS,
  BUCKETS_MAX,
  ENTRIES_MAX,
  FAR_BUCKETS_MAX,
  horizonFingerprint,
  malformed,
  PARTS_LOG_MAX,
  readBucketDiff,
  readRow,
  versionHashOf,
  writeBucketPart,
  writeCount,
  writeFetchAll,
  writeRow,
  writeVersionHash,
} from './codec.ts';
import type { PartitionOutcome, RepairSessionOptions } from './outcome.ts';
import type { ScanOptions } from './ports.ts';
import { ascending, isInPart, LEAF_COUNT, partitionOfLeaf, type ShortHasher, slotsOfNode } from './tree.ts';

/** Maximum short key hashes per FETCH without a key range. */
const fetchKeysMax = 2048;
/** An oversized bucket is split into 2^partsStep parts, recursively if necessary. */
const partsStep = 2;

export interface ExchangeOptions {
  readonly session: RepairSessionOptions;
  readonly short: ShortHasher;
  head(): RepairHeader;
  need(): ScanOptions;
  outcomeOf(leaf: number): PartitionOutcome;
  /** Ends the step, and continues or fails the session. */
  next(error: CodedError | undefined): void;
}

interface Entry {
  readonly key: number;
  readonly version: VersionHash;
  readonly rowKey: RowKey;
  readonly timestamp: Timestamp;
}

/** The local contents of a bucket or a part of one. */
interface LocalBucket {
  readonly item: BucketPart;
  readonly entries: Map<number, Entry>;
  /** Short hashes of keys to skip: damaged rows, and keys whose short hashes collide. */
  readonly skipped: Set<number>;
  readonly damaged: RowKey[];
}

export class Exchange {
  readonly #options: ExchangeOptions;
  readonly #hash = new RowHash();
  readonly #bucketsMax: number;
  #buckets: BucketPart[] = [];
  /** Buckets that have been compared only before the key `from`. */
  #unfinished: { readonly items: readonly BucketPart[]; readonly from: RowKey } | undefined = undefined;
  /** Rows that the peer lacks or holds in an older version. */
  #pushes: RowKey[] = [];
  /** Short key hashes of rows that this node lacks or holds in an older version, by leaf. */
  #fetches: Map<number, Set<number>> = new Map();
  /** The keys among which those rows lie; undefined if the peer takes no ranges. */
  #fetchRange: KeyRange | undefined = undefined;
  /** The position of a bulk copy, used when this node holds nothing of a partition. */
  #bulkCopy: FetchAll | undefined = undefined;

  constructor(options: ExchangeOptions) {
    this.#options = options;
    this.#bucketsMax = options.session.isFar === true ? FAR_BUCKETS_MAX : BUCKETS_MAX;
  }

  get hasRows(): boolean {
    return this.#pushes.length > 0 || this.#fetches.size > 0 || this.#bulkCopy !== undefined;
  }

  /** Starts a bulk copy of a partition. The partition must still be compared afterwards. */
  startBulkCopy(partition: number): void {
    this.#bulkCopy = { partition, after: '' };
  }

  get hasBuckets(): boolean {
    return this.#buckets.length > 0 || this.#unfinished !== undefined;
  }

  addBucket(leaf: number): void {
    this.#buckets.push({ leaf, partsLog: 0, part: 0 });
  }

  /** @param read receives the key before which the reply is complete */
  #call(
    type: number,
    write: (writer: ByteWriter) => void,
    read: (reader: ByteReader, end: RowKey) => void,
    range?: KeyRange,
  ): void {
    const { session, next } = this.#options;
    session.call(type, { ...this.#options.head(), range }, write, (error, reader) => {
      if (error !== undefined || reader === undefined) next(error ?? malformed('no body'));
      else if (range === undefined) read(reader, ALL_KEYS.to);
      else {
        const end = reader.text();
        if (end > range.from && end <= range.to) read(reader, end);
        else next(malformed('an end outside the range'));
      }
    });
  }

  // Entries.

  bucketsStep(): void {
    assert(!this.hasRows, 'the rows of the previous range have been exchanged');
    const items = this.#unfinished?.items ?? this.#buckets.splice(0, this.#bucketsMax);
    const from = this.#unfinished?.from ?? ALL_KEYS.from;
    this.#collect(items, this.#options.session.takesRanges ? { ...ALL_KEYS, from } : undefined);
  }

  /**
   * Reads the local entries of some buckets. If there are too many, ends the range there. Without a range, retries with
   * fewer buckets or with parts of one.
   */
  #collect(items: readonly BucketPart[], range: KeyRange | undefined): void {
    const { session, short, next } = this.#options;
    const buckets: LocalBucket[] = items.map((item) => ({
      item,
      entries: new Map(),
      skipped: new Set(),
      damaged: [],
    }));
    const byLeaf = Map.groupBy(buckets, ({ item }) => item.leaf);
    let count = 0;
    session.local.collect(
      ascending(byLeaf.keys()),
      range,
      this.#options.need(),
      (leaf, hash, rowKey, row) => {
        const full = short.keyFull(hash);
        const own = byLeaf.get(leaf)!.find(({ item }) => isInPart(full, item.partsLog, item.part));
        if (own === undefined) return true;
        const key = short.key(full);
        const collides = own.entries.has(key) || own.skipped.has(key);
        // Of two keys with the same short hash, the second begins the next range.
        if (++count > ENTRIES_MAX || (collides && range !== undefined)) return false;
        if (row === undefined || collides) this.#skip(own, key, row === undefined ? rowKey : undefined);
        else {
          const timestamp = rowTimestamp(row).slice();
          own.entries.set(key, { key, version: versionHashOf(hash, short), rowKey, timestamp });
        }
        return true;
      },
      (error, end) => {
        if (error !== undefined) next(error);
        else if (range !== undefined) this.#sendEntries(buckets, { from: range.from, to: end });
        else if (count <= ENTRIES_MAX) this.#sendEntries(buckets, undefined);
        else if (items.length > 1) {
          const half = items.length >>> 1;
          this.#buckets.unshift(...items.slice(half));
          this.#collect(items.slice(0, half), undefined);
        } else {
          this.#split(items[0]!);
          next(undefined);
        }
      },
    );
  }

  #skip(own: LocalBucket, key: number, damaged: RowKey | undefined): void {
    own.entries.delete(key);
    own.skipped.add(key);
    if (damaged === undefined) this.#leaveUnresolved(own.item.leaf);
    else own.damaged.push(damaged);
  }

  #leaveUnresolved(leaf: number): void {
    const outcome = this.#options.outcomeOf(leaf);
    outcome.unresolved++;
    outcome.oldestDifferenceTime = 0;
  }

  #split(item: BucketPart): void {
    const { leaf, part } = item;
    const partsLog = item.partsLog + partsStep;
    if (partsLog > PARTS_LOG_MAX) {
      this.#leaveUnresolved(leaf);
      return;
    }
    for (let i = 0; i < 1 << partsStep; i++) {
      this.#buckets.unshift({ leaf, partsLog, part: (part << partsStep) | i });
    }
  }

  #sendEntries(buckets: readonly LocalBucket[], range: KeyRange | undefined): void {
    const { session, short } = this.#options;
    const lists = buckets.map((own) => [...own.entries.values()]);
    this.#call(
      REPAIR_ENTRIES,
      (writer) => {
        if (session.exact) {
          // A node that only pushes orphaned rows may lack some, so it sends horizon 0: the peer must not
          // infer deletions from its list.
          const { horizonOurs } = this.#options.outcomeOf(buckets[0]!.item.leaf);
          writer.u48(session.isPushOnly === true ? 0 : horizonOurs);
        }
        writer.u16(buckets.length);
        buckets.forEach(({ item, skipped }, i) => {
          writeBucketPart(writer, item, skipped.size > 0);
          writeCount(writer, lists[i]!.length);
          for (const { key, version } of lists[i]!) {
            writeShortHash(writer, key, short.keyBytes);
            writeVersionHash(writer, short, version);
          }
          if (skipped.size === 0) return;
          writeCount(writer, skipped.size);
          for (const key of skipped) writeShortHash(writer, key, short.keyBytes);
        });
      },
      (reader, end) => {
        buckets.forEach((own, i) => {
          this.#processDiff(own, lists[i]!, readBucketDiff(reader, short, lists[i]!.length), end);
        });
        const items = buckets
          .map(({ item }) => item)
          .filter(({ leaf }) => slotStart(slotsOfNode(leaf).end) > end);
        this.#unfinished = items.length > 0 ? { items, from: end } : undefined;
        this.#fetchRange = range && { from: range.from, to: end };
        this.#options.next(undefined);
      },
      range,
    );
  }

  /** Processes the peer's diff of a bucket before the key `end`, and queues the rows to push, fetch or delete. */
  #processDiff(
    { item, damaged }: LocalBucket,
    entries: readonly Entry[],
    diff: BucketDiff,
    end: RowKey,
  ): void {
    const { leaf } = item;
    if (diff.split) {
      this.#split(item);
      return;
    }
    const outcome = this.#options.outcomeOf(leaf);
    const drops: { key: RowKey; timestamp: Timestamp }[] = [];
    for (const index of diff.wants) {
      const { rowKey, timestamp } = entries[index]!;
      // The peer has not looked for this row. If it counted as lacking, it could be deleted here.
      if (rowKey >= end) continue;
      const time = timestampTime(timestamp);
      const isBehindPeerHorizon =
        outcome.horizonTheirs > outcome.horizonOurs && time <= outcome.horizonTheirs;
      if (isBehindPeerHorizon) drops.push({ key: rowKey, timestamp });
      else this.#push(outcome, rowKey, time);
      outcome.oldestChangeTime = Math.min(outcome.oldestChangeTime, time);
    }
    for (const { index, timestamp } of diff.others) {
      const own = entries[index]!;
      if (own.rowKey >= end) {
        // The peer has not read this row, so it has matched another key with the same short hash.
        this.#leaveUnresolved(leaf);
        continue;
      }
      const order = compareTimestamps(own.timestamp, timestamp);
      const changeTime = Math.max(timestampTime(own.timestamp), timestampTime(timestamp));
      outcome.oldestChangeTime = Math.min(outcome.oldestChangeTime, changeTime);
      if (isDerivedTimestamp(own.timestamp) || isDerivedTimestamp(timestamp)) {
        // With siblings, each side may have versions that the other lacks. Fetch theirs first, then push the
        // merged row.
        this.#fetch(outcome, leaf, own.key, timestampTime(timestamp));
        this.#push(outcome, own.rowKey, timestampTime(own.timestamp));
      } else if (order > 0) this.#push(outcome, own.rowKey, timestampTime(own.timestamp));
      else if (order < 0) this.#fetch(outcome, leaf, own.key, timestampTime(timestamp));
    }
    for (const { key, time } of diff.only) {
      this.#fetch(outcome, leaf, key, time);
      outcome.oldestChangeTime = Math.min(outcome.oldestChangeTime, time);
    }
    const lost = diff.dropped + diff.unresolved + diff.damaged;
    // A node that pushes orphaned rows waits until the replica's copy is repaired, since its own may be the
    // only intact one.
    if (this.#options.session.isPushOnly === true) outcome.unresolved += diff.damaged;
    else outcome.damaged += diff.damaged;
    outcome.rowsDropped += diff.dropped;
    outcome.unresolved += diff.unresolved;
    outcome.differing += lost;
    const damagedHere = damaged.filter((rowKey) => rowKey < end).length;
    outcome.damaged += damagedHere;
    if (lost + damagedHere > 0) outcome.oldestDifferenceTime = 0;
    this.#drop(outcome, drops);
  }

  #push(outcome: PartitionOutcome, rowKey: RowKey, time: number): void {
    outcome.differing++;
    outcome.oldestDifferenceTime = Math.min(outcome.oldestDifferenceTime, time);
    outcome.oldestLackingTime = Math.min(outcome.oldestLackingTime, time);
    this.#pushes.push(rowKey);
  }

  #fetch(outcome: PartitionOutcome, leaf: number, key: number, time: number): void {
    outcome.differing++;
    outcome.oldestDifferenceTime = Math.min(outcome.oldestDifferenceTime, time);
    if (this.#options.session.isPushOnly === true) return;
    const keys = this.#fetches.getOrInsertComputed(leaf, () => new Set<number>());
    keys.add(key);
  }

  #drop(outcome: PartitionOutcome, drops: readonly { key: RowKey; timestamp: Timestamp }[]): void {
    const { session } = this.#options;
    if (drops.length === 0) return;
    const dropped = session.local.drop(drops);
    outcome.differing += drops.length;
    outcome.rowsDropped += dropped;
    outcome.unresolved += drops.length - dropped;
    outcome.oldestDifferenceTime = 0;
  }

  // Rows.

  rowsStep(): void {
    if (this.#bulkCopy !== undefined) this.#bulkStep(this.#bulkCopy);
    else if (this.#fetches.size > 0) this.#fetchStep();
    else this.#pushStep();
  }

  #bulkStep(all: FetchAll): void {
    this.#options.session.local.throttle.whenFetchAllowed(() =>
      this.#call(
        REPAIR_FETCH,
        (writer) => writeFetchAll(writer, all),
        (reader) => this.#bulkFetched(all, reader),
      ),
    );
  }

  #bulkFetched({ partition }: FetchAll, reader: ByteReader): void {
    const { local, peer } = this.#options.session;
    const outcome = this.#options.outcomeOf((partition * LEAF_COUNT) / local.partitionCount);
    const more = reader.u8() === 1;
    const rows: { rowKey: RowKey; row: Row | undefined }[] = [];
    for (let left = reader.u16(); left > 0; left--) rows.push(readRow(reader));
    let bytes = 0;
    for (const { rowKey, row } of rows) {
      bytes += rowKey.length + (row?.length ?? 0);
      if (partitionOfLeaf(rowKeySlot(rowKey) * 16, local.partitionCount) === partition) continue;
      this.#options.next(malformed('a row of another partition'));
      return;
    }
    local.throttle.fetched(bytes);
    outcome.rowBytesTaken += bytes;
    const last = rows.at(-1);
    this.#bulkCopy = more && last !== undefined ? { partition, after: last.rowKey } : undefined;
    let left = 1;
    const stored = (taken: number): void => {
      outcome.rowsTaken += taken;
      if (--left === 0) this.#options.next(undefined);
    };
    const source = outcome.horizonTheirs >= local.horizonOf(partition) ? 'sync' : 'request';
    for (const { rowKey, row } of rows) {
      if (row === undefined) continue;
      left++;
      // The comparison that follows finds any rows that are rejected.
      local.merge(peer, rowKey, row, source, (error) => stored(error === undefined ? 1 : 0));
    }
    stored(0);
  }

  #fetchStep(): void {
    const { session, short } = this.#options;
    const range = this.#fetchRange;
    const requested: [number, Set<number>][] = [];
    let count = 0;
    for (const [leaf, keys] of this.#fetches) {
      // A range is fetched for all its buckets together, so that it is read once.
      if (range === undefined && count > 0 && count + keys.size > fetchKeysMax) break;
      requested.push([leaf, keys]);
      count += keys.size;
    }
    for (const [leaf] of requested) this.#fetches.delete(leaf);
    const ask = (): void =>
      this.#call(
        REPAIR_FETCH,
        (writer) => {
          writer.u16(requested.length);
          for (const [leaf, keys] of requested) {
            writeBucketPart(writer, { leaf, partsLog: 0, part: 0 }, false);
            writeCount(writer, keys.size);
            for (const key of keys) writeShortHash(writer, key, short.keyBytes);
          }
        },
        (reader, end) => {
          this.#fetchRange = range && { from: end, to: range.to };
          this.#fetched(requested, reader);
        },
        range,
      );
    if (session.moves === true) session.local.throttle.whenFetchAllowed(ask);
    else session.local.throttle.whenAllowed(session.urgent, 0, ask);
  }

  #fetched(requested: readonly [number, Set<number>][], reader: ByteReader): void {
    const { session, short, next } = this.#options;
    const { local, peer } = session;
    const more = reader.u8() === 1;
    const count = reader.u16();
    const rows: { rowKey: RowKey; row: Row | undefined }[] = [];
    for (let left = count; left > 0; left--) rows.push(readRow(reader));
    if (session.moves === true) {
      local.throttle.fetched(
        rows.reduce((sum, { rowKey, row }) => sum + rowKey.length + (row?.length ?? 0), 0),
      );
    }
    const keysOf = new Map(requested);
    let hasProgressed = session.takesRanges;
    let left = 1;
    const stored = (outcome: PartitionOutcome | undefined, error: CodedError | undefined): void => {
      if (outcome !== undefined && error === undefined) outcome.rowsTaken++;
      else if (outcome !== undefined) outcome.unresolved++;
      if (--left > 0) return;
      // Request the rows that did not fit again, but not those that no longer exist.
      if (more && hasProgressed)
        for (const [leaf, keys] of requested) if (keys.size > 0) this.#fetches.set(leaf, keys);
      next(undefined);
    };
    for (const { rowKey, row } of rows) {
      this.#hash.key(rowKey);
      const leaf = rowKeySlot(rowKey) * 16 + this.#hash.bucket;
      if (keysOf.get(leaf)?.delete(short.key(short.keyFull(this.#hash)))) hasProgressed = true;
      if (!keysOf.has(leaf)) {
        next(malformed('a row that was not requested'));
        return;
      }
      const outcome = this.#options.outcomeOf(leaf);
      outcome.rowBytesTaken += rowKey.length + (row?.length ?? 0);
      if (row === undefined) {
        outcome.unresolved++;
        continue;
      }
      left++;
      const source = outcome.horizonTheirs >= local.horizonOf(outcome.partition) ? 'sync' : 'request';
      local.merge(peer, rowKey, row, source, (error) => stored(outcome, error));
    }
    stored(undefined, undefined);
  }

  #pushStep(): void {
    const { session } = this.#options;
    const byPartition = new Map<number, { rowKey: RowKey; row: Row }[]>();
    let bytes = 0;
    let taken = 0;
    for (const rowKey of this.#pushes) {
      // Send the current row, which may be newer than the compared one. A damaged row is never sent.
      const row = session.local.rowOf(rowKey);
      const size = rowKey.length + (row?.length ?? 0);
      if (bytes > 0 && bytes + size > session.local.messageBytesMax) break;
      taken++;
      if (row === undefined) continue;
      bytes += size;
      const partition = partitionOfLeaf(rowKeySlot(rowKey) * 16, session.local.partitionCount);
      const rows = byPartition.getOrInsert(partition, []);
      rows.push({ rowKey, row: row.slice() });
    }
    this.#pushes = this.#pushes.slice(taken);
    if (byPartition.size === 0) {
      this.#options.next(undefined);
      return;
    }
    session.local.throttle.whenAllowed(session.urgent, bytes, () => this.#send(byPartition));
  }

  #send(byPartition: ReadonlyMap<number, readonly { rowKey: RowKey; row: Row }[]>): void {
    const { session } = this.#options;
    const { local } = session;
    this.#call(
      REPAIR_PUSH,
      (writer) => {
        writer.u8(0);
        writeCount(writer, byPartition.size);
        for (const [partition, rows] of byPartition) {
          const horizon = local.horizonOf(partition);
          writer.u16(partition);
          if (session.exact) writer.u48(horizon);
          else writer.u16(horizonFingerprint(horizon));
          writeCount(writer, rows.length);
          for (const { rowKey, row } of rows) writeRow(writer, rowKey, row);
        }
      },
      (reader) => {
        reader.u16();
        const rejected = reader.u16();
        reader.u8();
        for (const [partition, rows] of byPartition) this.#pushed(partition, rows, rejected);
        this.#options.next(undefined);
      },
    );
  }

  #pushed(partition: number, rows: readonly { rowKey: RowKey; row: Row }[], rejected: number): void {
    const outcome = this.#options.outcomeOf(rowKeySlot(rows[0]!.rowKey) * 16);
    outcome.rowsSent += rows.length;
    for (const { rowKey, row } of rows) outcome.rowBytesSent += rowKey.length + row.length;
    // The reply does not say which rows were rejected, so none of these partitions counts as complete.
    if (rejected > 0 && outcome.partition === partition) outcome.unresolved += rejected;
  }

  /** Notifies the peer of partitions that are caught up, in a PUSH without rows. */
  reportCaughtUp(partitions: readonly number[], done: () => void): void {
    const write = (writer: ByteWriter): void => {
      writer.u8(0);
      writeCount(writer, 0);
      for (const partition of partitions) writer.u16(partition);
    };
    this.#call(REPAIR_PUSH, write, done);
  }

  /** Notifies the peer that the whole partition was compared, so that it may adopt our horizon. */
  settle(partition: number, horizon: number, token: number, done: (settled: boolean) => void): void {
    this.#call(
      REPAIR_PUSH,
      (writer) => {
        writer.u8(1);
        writer.u16(partition);
        writer.u48(horizon);
        writer.u32(token);
        writeCount(writer, 0);
      },
      (reader) => {
        reader.u16();
        reader.u16();
        done(reader.u8() === 1);
      },
    );
  }
}
