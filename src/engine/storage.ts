/**
 * The storage engine: an LSM tree with key-value separation, behind the storage port. See
 * `docs/internals/storage-engine.md`.
 *
 * A write goes to the write-ahead log (WAL) and a memtable. When a WAL file is full, its memtable is flushed
 * to SSTables. Compaction merges sorted runs, and value-log garbage collection (GC) rewrites files with many
 * dead values. A worker runs these tasks, and writes are throttled when it falls behind.
 */

import { assert } from '../base/assert.ts';
import type { ByteString } from '../base/bytes.ts';
import { CodedError, caught } from '../base/errors.ts';
import type { PackedKey } from '../base/packed-key.ts';
import { Slab } from '../base/slab.ts';
import type { Disk, DiskFile, FileRange } from '../ports/disk.ts';
import type { Log } from '../ports/log.ts';
import type { Random } from '../ports/random.ts';
import type {
  Durability,
  LookupStep,
  Prefetcher,
  RangeQuery,
  ReadExtent,
  RowCount,
  Storage,
  StorageEntry,
  StorageInspector,
  StorageLayout,
  StorageSnapshot,
  StorageStats,
  StorageWrite,
} from '../ports/storage.ts';
import {
  largeStoreWalFiles,
  pickCompaction,
  pickSpaceReclamation,
  runsMax,
  SPACE_POLICY_DEFAULT,
  type SpacePolicy,
  type SpaceTargets,
  spaceTargets,
} from './compaction-policy.ts';
import { fileName } from './file-output.ts';
import type { IsCounted } from './flush.ts';
import { sampleKeys } from './key-sample.ts';
import type { LsmTree } from './lsm-tree.ts';
import { Memtable, type WalBuffer } from './memtable.ts';
import { coldRangeOf, prefetchAll } from './prefetch.ts';
import { PRELOAD_KEYS_MAX } from './preload.ts';
import { readEntries } from './range-reader.ts';
import { openStore, type UnflushedWal } from './recovery.ts';
import { RowCache } from './row-cache.ts';
import { countMemtableRows, countRows } from './row-count.ts';
import { SCRATCH_BYTES_MAX } from './scratch-block.ts';
import { ScratchFiles } from './scratch-files.ts';
import { EngineSnapshot } from './snapshot.ts';
import { type Task, TaskRunner } from './task.ts';
import { traceLookup } from './trace.ts';
import type { Compression } from './value-log-file.ts';
import { WAL_REFERENCE_BYTES, WAL_ROW_HEADER_BYTES, type WalEnd } from './wal-format.ts';
import type { CommitLayout } from './wal-references.ts';
import { LocalWorker } from './worker.ts';
import { WorkerClient } from './worker-client.ts';
import type { TaskSpec, TaskWorker } from './worker-port.ts';
import { WriteAheadLog } from './write-ahead-log.ts';
import { WriteThrottle } from './write-throttle.ts';

const mebibyte = 1024 * 1024;

export interface EngineOptions {
  readonly disk: Disk;
  readonly random: Random;
  readonly log: Log;
  readonly compression: Compression;
  /** Schedules `run` for a later event-loop iteration, after pending input. */
  readonly later: (run: () => void) => void;
  /** Schedules `run` in about a millisecond; see `WriteAheadLogOptions`. */
  readonly soon?: (run: () => void) => void;
  /** Monotonic milliseconds. If omitted, no fsync is ever overdue, or slow enough to be delayed for more writers. */
  readonly now?: () => number;
  /** The machine went down while commits may have been unsynced. The caller reports that as a possible loss. */
  readonly hasLostPower?: boolean;
  /** See `TaskRunner`. */
  readonly clock?: () => number;
  /** The size of a WAL file (default 32 MiB). Up to five may be in memory. Other file sizes derive from it. */
  readonly logBytes?: number;
  /** Live bytes above which the store counts as large; see `largeStoreWalFiles`. */
  readonly largeBytes?: number;
  readonly space?: SpacePolicy;
  /** The sizes of the block cache and the row cache (default 64 MiB each). */
  readonly blockCacheBytes?: number;
  readonly rowCacheBytes?: number;
  /** The maximum bytes of queued writes; further writes are rejected. */
  readonly queueBytesMax?: number;
  /** Selects the rows that `countRows` counts. Defaults to all. */
  readonly isCounted?: IsCounted;
  /**
   * Runs the background tasks, with the same files and the same `isCounted`. By default they run on this
   * thread.
   */
  readonly worker?: TaskWorker;
  /** See `Storage.referenceBytesMin` (default 64). */
  readonly referenceBytesMin?: number;
  /** Called with the reason when the engine fails permanently. */
  readonly onFail?: (failure: string) => void;
}

type Done = (error?: CodedError) => void;

/** A key that is written and deleted to probe for free space. */
const spaceProbeKey: ByteString = '\xff\x00space';
/** Writes stall with more memtables than this, including the active one. */
const memtablesMax = 4;
/** How long a background fsync may take before it is overdue. The limit is generous, because it delays no request. */
const syncMsMax = 1000;
/** One that a caller of `afterSync` waits for is overdue much sooner. */
const awaitedSyncMsMax = 20;
/** The task cost that the main thread spends per iteration. */
const taskCostPerIteration = 200;

export class EngineStorage implements Storage, Prefetcher, StorageInspector {
  /** The engine's name in INFO and in the configuration. */
  readonly engine = 'disk';
  readonly durable = true;
  readonly prefetcher: Prefetcher = this;
  readonly inspector: StorageInspector = this;
  readonly scratch: ScratchFiles;
  readonly referenceBytesMin: number;
  onReopened: (() => void) | undefined = undefined;
  readonly #disk: Disk;
  readonly #space: SpacePolicy;
  /** Free disk space as of the last tick. */
  #freeBytes: number;
  readonly #later: (run: () => void) => void;
  readonly #events: Log;
  readonly #onFail: (failure: string) => void;
  readonly #walBytes: number;
  readonly #queueBytesMax: number;
  readonly #isCounted: IsCounted;
  readonly #tree: LsmTree;
  readonly #wal: WriteAheadLog;
  readonly #tasks: TaskRunner;
  readonly #workerClient: WorkerClient;
  /** Rows read from the tree lately. */
  readonly #rowCache: RowCache;
  readonly #keys: PackedKey;
  readonly #preloadHashes: Int32Array = new Int32Array(PRELOAD_KEYS_MAX);
  readonly #slab: Slab = new Slab();
  readonly #snapshots: Set<EngineSnapshot> = new Set();
  /** The unflushed WAL files with their memtables, newest first. */
  #unflushed: UnflushedWal[];
  /** The active WAL file. */
  #active: UnflushedWal | undefined;
  /** True until the recovered state is durable. Writes wait meanwhile. */
  #isOpening = true;
  readonly #finishRecovery: () => Task;
  #failure: CodedError | undefined;
  #isClosing = false;
  /** The callback of `close`. */
  #onClosed: Done = () => {};
  #isScheduled = false;
  /** A task ran out of disk space, so none starts before the next tick. */
  #isOutOfSpace = false;
  /** The `storage-full` alarm has been logged and not cleared. */
  #isFullReported = false;
  /** The loss state has changed since the manifest was last written. */
  #isManifestDirty = false;
  readonly #throttle: WriteThrottle;
  /** Rows written since the last tick. */
  #rowsOfTick = 0;
  #isIdle = false;
  /**
   * Set by `afterSync`, until fsyncs are fast. A slow disk loses its leaderships, and with them those callers. If it then looked
   * healthy, they would return.
   */
  #isSyncAwaited = false;
  /** See `expectDeletions`. These bytes do not make a store large, which would have every flush compress all values. */
  #shortLivedBytes = 0;
  #gets = 0;
  #getsFromFiles = 0;
  #stalls = 0;
  #isStalled = true;
  /**
   * True until the first iteration. Damage found by the node's startup reads is reported through `loss`, and
   * fails no read.
   */
  #isFirstIteration = true;

  /**
   * Opens the store, or creates one on an empty disk.
   * @throws CodedError `corrupt` if the existing store is unreadable, `unsupported`, `storage-failed`,
   *   `storage-full`
   */
  constructor(options: EngineOptions) {
    const { disk, blockCacheBytes = 64 * mebibyte, rowCacheBytes = 64 * mebibyte } = options;
    this.#disk = disk;
    this.#space = options.space ?? SPACE_POLICY_DEFAULT;
    this.#freeBytes = disk.freeBytes();
    this.#later = options.later;
    this.#events = options.log;
    this.#onFail = options.onFail ?? (() => {});
    this.#walBytes = options.logBytes ?? 32 * mebibyte;
    this.#throttle = new WriteThrottle(this.#walBytes);
    this.#queueBytesMax = options.queueBytesMax ?? 64 * mebibyte;
    this.#isCounted = options.isCounted ?? (() => true);
    this.#tasks = new TaskRunner(
      () => this.#nextTask(),
      (error) => this.#taskFailed(error),
      () => this.#wake(),
      options.clock,
    );
    const treeOptions = {
      compression: options.compression,
      cacheBytes: blockCacheBytes,
      onLoss: () => this.#lossFound(),
    };
    const found = openStore(disk, options.random, treeOptions, options.hasLostPower);
    this.scratch = new ScratchFiles(disk, this.#freeBytes);
    this.#keys = found.keys;
    this.#rowCache = new RowCache(rowCacheBytes, found.keys);
    this.#tree = found.tree;
    this.#finishRecovery = found.finishRecovery;
    const largeBytes = options.largeBytes ?? largeStoreWalFiles * this.#walBytes;
    this.#workerClient = new WorkerClient({
      tree: found.tree,
      worker: options.worker ?? new LocalWorker({ ...options, isCounted: this.#isCounted }),
      tableBytes: this.#walBytes / 4,
      isLarge: () => found.tree.state.liveBytes - this.#shortLivedBytes > largeBytes,
      onProgress: (cost, hasMore) => this.#workDone(cost, hasMore),
    });
    this.#unflushed = [...found.logs].reverse();
    this.referenceBytesMin = options.referenceBytesMin ?? 64;
    this.#wal = new WriteAheadLog({
      disk,
      store: found.tree.store,
      durable: found.durable,
      logBytes: this.#walBytes,
      end: found.end,
      commit: found.commit,
      fileNumber: found.fileNumber,
      onRotate: (number, file, before) => this.#onWalRotated(number, file, before),
      onRows: (rows, memory, at, layout) => {
        this.#apply(rows, memory, at, layout);
        return this.#active!.memtable.size;
      },
      onFail: (error) => this.#fail(error),
      soon: options.soon,
      now: options.now ?? (() => 0),
    });
    // A loss found while opening needs no callback: the caller reads `loss`.
    this.#tree.isLossUnreported = false;
    if (found.isLossNew) this.#lossFound();
    this.#wake();
  }

  get loss(): string | undefined {
    return this.#tree.loss;
  }

  lossRecorded(): void {
    this.#tree.loss = undefined;
    this.#isManifestDirty = true;
    this.#wake();
  }

  get(key: ByteString): Uint8Array | undefined {
    return this.#get(key, false);
  }

  head(key: ByteString): Uint8Array | undefined {
    return this.#get(key, true);
  }

  preload(keys: readonly ByteString[]): void {
    const hashes = this.#preloadHashes;
    for (let first = 0; first < keys.length; first += PRELOAD_KEYS_MAX) {
      const count = Math.min(PRELOAD_KEYS_MAX, keys.length - first);
      for (let i = 0; i < count; i++) hashes[i] = this.#keys.hashOf(keys[first + i]!);
      this.#rowCache.preload(hashes, count);
      this.#active?.memtable.preloadValues(hashes, count);
    }
  }

  sizeOf(key: ByteString): number {
    if (this.#failure !== undefined) throw this.#failure;
    for (const { memtable } of this.#unflushed) {
      const row = memtable.find(key);
      if (row !== undefined) return memtable.valueOf(row)?.length ?? 0;
    }
    const row = this.#checkedRead(() => this.#tree.find(key));
    return row?.isDeleted === false ? row.valueLength : 0;
  }

  get syncOverdueMs(): number {
    const wal = this.#wal;
    return Math.max(0, this.#isSyncAwaited ? wal.syncMs - awaitedSyncMsMax : wal.syncingMs - syncMsMax);
  }

  get hasSlowReads(): boolean {
    return this.#disk.hasSlowReads;
  }

  isCold(key: ByteString, extent: ReadExtent): boolean {
    return this.#coldRangeOf(key, extent) !== undefined;
  }

  prefetch(key: ByteString, extent: ReadExtent, done: () => void): void {
    prefetchAll((loaded) => this.#coldRangeOf(key, extent, loaded), done);
  }

  #coldRangeOf(key: ByteString, extent: ReadExtent, loaded?: readonly FileRange[]): FileRange | undefined {
    if (this.#failure !== undefined || this.#rowCache.get(key) !== undefined) return undefined;
    if (this.#unflushed.some(({ memtable }) => memtable.find(key) !== undefined)) return undefined;
    try {
      return coldRangeOf(this.#tree, key, extent, loaded);
    } catch (error) {
      // The read that follows reports it.
      if (error instanceof CodedError) return undefined;
      throw error;
    }
  }

  #get(key: ByteString, headerOnly: boolean): Uint8Array | undefined {
    if (this.#failure !== undefined) throw this.#failure;
    this.#gets++;
    const cached = this.#rowCache.get(key);
    if (cached !== undefined) return cached;
    for (const { memtable } of this.#unflushed) {
      const row = memtable.find(key);
      if (row !== undefined) return memtable.valueOf(row);
    }
    const reads = this.#tree.fileReads;
    const row = this.#checkedRead(() => this.#tree.find(key));
    let value: Uint8Array | undefined;
    if (row?.isDeleted === false) value = headerOnly ? row.inlineValue : this.#tree.valueOf(row, true);
    if (this.#tree.fileReads > reads) this.#getsFromFiles++;
    if (value === undefined || headerOnly) return value;
    // Copy the value if it may be in the scratch buffer, which is reused.
    return (
      this.#rowCache.offer(key, value) ?? (value.length > SCRATCH_BYTES_MAX ? value : this.#slab.copy(value))
    );
  }

  write(batch: readonly StorageWrite[], durability: Durability, done: Done): void {
    assert(!this.#isClosing, 'nothing is written to a closed engine');
    if (this.#failure !== undefined) done(this.#failure);
    else if (this.#wal.bytesQueued > this.#queueBytesMax) {
      done(
        new CodedError(
          'overloaded',
          'fail',
          'too many writes are waiting for the disk; send fewer at a time',
        ),
      );
    } else this.#wal.write(batch, durability, done);
  }

  afterSync(done: Done): void {
    this.#isSyncAwaited = true;
    if (this.#failure !== undefined) done(this.#failure);
    else this.#wal.durable(this.#wal.end.commit)(done);
  }

  expectDeletions(bytes: number): void {
    this.#shortLivedBytes = bytes;
  }

  range(
    query: RangeQuery,
    done: (error: CodedError | undefined, entries: readonly StorageEntry[]) => void,
  ): void {
    const read = (failure?: CodedError): void => {
      const entries = failure ?? caught(() => this.readRange(query));
      if (entries instanceof CodedError) done(entries, []);
      else done(undefined, entries);
    };
    // An empty write acts as a barrier behind all earlier write batches.
    if (this.#wal.hasQueued && query.skipsUnacknowledged !== true) this.#wal.write([], 'interval', read);
    else read();
  }

  /**
   * Reads a range synchronously, ignoring write batches that are still queued for the WAL.
   * @throws CodedError
   */
  readRange(query: RangeQuery): StorageEntry[] {
    assert(query.limit >= 1 && query.limit <= 10_000, 'a range asks for 1 to 10,000 entries');
    if (this.#failure !== undefined) throw this.#failure;
    const tree = this.#tree;
    return this.#checkedRead(() => readEntries(this.#memtables(), tree, tree.state, query));
  }

  snapshot(): StorageSnapshot {
    if (this.#failure !== undefined) throw this.#failure;
    const memtables = this.#unflushed.map((log) =>
      log === this.#active ? log.memtable.copy() : log.memtable,
    );
    const snapshot = new EngineSnapshot(this.#tree, memtables, () => this.#snapshots.delete(snapshot));
    this.#snapshots.add(snapshot);
    return snapshot;
  }

  #failSnapshots(error: CodedError): void {
    for (const snapshot of this.#snapshots) snapshot.fail(error);
  }

  countRows(ranges: readonly number[]): RowCount {
    return countRows(this.#memtables(), this.#tree, this.#isCounted, ranges);
  }

  sampleKeys(countMax: number): ByteString[] {
    return sampleKeys(this.#memtables(), this.#tree.state.runs, countMax);
  }

  /** Call about once a second. Fsyncs the WAL and, if the disk was full, probes for space. */
  tick(): void {
    this.#isSyncAwaited &&= this.#wal.syncingMs > 0 || this.#wal.syncMs > awaitedSyncMsMax;
    if (this.#failure !== undefined || this.#isClosing) return;
    this.#wal.tick();
    this.#freeBytes = this.#disk.freeBytes();
    const isFull = this.#wal.bytesRejected > 0 || this.#isOutOfSpace;
    this.scratch.tick(this.#freeBytes, isFull);
    if (isFull && this.#tree.pins.bytesObsolete > 0)
      this.#failSnapshots(
        new CodedError('storage-full', 'none', 'the disk is full, so the snapshot was given up'),
      );
    this.#probeForSpace();
    this.#isIdle = this.#rowsOfTick === 0;
    this.#rowsOfTick = 0;
    this.#isOutOfSpace = false;
    this.#wake();
  }

  #probeForSpace(): void {
    const { bytesRejected } = this.#wal;
    const isFull = bytesRejected > 0;
    if (isFull) {
      // The node may write nothing until it is told that there is space, so the engine has to probe. The
      // probe is exactly as large as the rejected write, or `bytesRejected` would grow with each attempt.
      const value = new Uint8Array(
        Math.max(0, bytesRejected - 2 * (WAL_ROW_HEADER_BYTES + spaceProbeKey.length)),
      );
      const probe = [
        { key: spaceProbeKey, value },
        { key: spaceProbeKey, value: undefined },
      ];
      this.#wal.write(probe, 'interval', () => {});
    }
    if (isFull === this.#isFullReported) return;
    this.#isFullReported = isFull;
    const meaning =
      'the disk is full: writes are rejected and reads continue; free some space, and writes resume automatically';
    if (isFull) this.#events.write('alarm', 'storage-full', { meaning });
    else this.#events.write('info', 'storage-space-recovered');
  }

  stats(): StorageStats {
    const { inTables, inValues } = this.#tree.bytesDead;
    return {
      bytesMemory:
        this.#tree.bytesMemory + this.#rowCache.bytes + this.#wal.bytesQueued + this.#unflushedBytes(),
      bytesDisk: this.#bytesDisk() + this.#tree.pins.bytesObsolete,
      commits: this.#wal.commits,
      syncs: this.#wal.syncs,
      full: this.#wal.bytesRejected > 0,
      files: {
        bytesLive: this.#tree.state.liveBytes + this.#unflushedBytes(),
        bytesDead: Math.max(0, Math.round(inTables + inValues)),
        gets: this.#gets,
        getsFromFiles: this.#getsFromFiles,
        bytesTaken: this.#wal.bytesTaken,
        bytesWritten: this.#wal.bytesWritten + this.#workerClient.bytesWritten,
        stalls: this.#stalls,
      },
    };
  }

  close(done: Done): void {
    assert(!this.#isClosing, 'an engine is closed once');
    this.#isClosing = true;
    this.#onClosed = done;
    if (this.#failure !== undefined) this.#closeFiles(this.#failure);
    else if (!this.#isOpening) this.#endWriting();
  }

  #endWriting(): void {
    this.#tasks.stop();
    this.#workerClient.stop();
    this.#wal.isPaused = false;
    this.#wal.write([], 'always', (error) => this.#closeFiles(error));
  }

  #closeFiles(error: CodedError | undefined): void {
    // The callback of an earlier operation may issue another one before `close` completes.
    this.#failure ??= new CodedError('unavailable', 'fail', 'the store is closed');
    this.#failSnapshots(this.#failure);
    this.scratch.close();
    this.#wal.close();
    this.#tree.close();
    for (const { file } of this.#unflushed) file.close();
    this.#workerClient.whenStopped(() => this.#onClosed(error));
  }

  // ---- inspection ----

  layout(): StorageLayout {
    const { log, bytes, commit } = this.#wal.end;
    return {
      wal: { file: fileName('log', log), bytes, commit },
      memtableRows: this.#memtables().reduce((sum, { size }) => sum + size, 0),
      sstables: this.#tree.state.runs.reduce((sum, { tables }) => sum + tables.length, 0),
    };
  }

  trace(key: ByteString): readonly LookupStep[] {
    if (this.#failure !== undefined) throw this.#failure;
    return this.#checkedRead(() => traceLookup(this.#memtables(), this.#tree, key));
  }

  flushMemtable(done: Done): void {
    this.#wal.isRotationRequested = true;
    // Only a commit starts a WAL file. This one deletes a key that never has a value.
    this.write([{ key: spaceProbeKey, value: undefined }], 'interval', done);
  }

  // ---- writes ----

  #onWalRotated(log: number, file: DiskFile, before: WalEnd): void {
    if (this.#active !== undefined) this.#active.end = before;
    this.#active = { memtable: new Memtable(log, this.#keys), file, end: before };
    this.#unflushed.unshift(this.#active);
    this.#updateWriteStall();
    this.#wake();
  }

  /** Inserts rows that were just written to the WAL into the memtable. */
  #apply(
    rows: readonly StorageWrite[],
    memory: WalBuffer,
    start: number,
    { references }: CommitLayout,
  ): void {
    const { memtable } = this.#active!;
    let at = start;
    const hashes = this.#preloadHashes;
    for (let first = 0; first < rows.length; first += PRELOAD_KEYS_MAX) {
      const count = Math.min(PRELOAD_KEYS_MAX, rows.length - first);
      for (let i = 0; i < count; i++) hashes[i] = this.#keys.hashOf(rows[first + i]!.key);
      memtable.preload(hashes, count);
      for (let i = 0; i < count; i++) {
        const { key, value } = rows[first + i]!;
        at += WAL_ROW_HEADER_BYTES + key.length;
        const reference = references?.[first + i];
        // Only rows of the tree are cached, so a key of the memtable is not.
        if (memtable.put(key, memory, at, value?.length ?? -1, reference, hashes[i]!))
          this.#rowCache.delete(key, hashes[i]!);
        at += reference === undefined ? (value?.length ?? 0) : WAL_REFERENCE_BYTES;
      }
    }
    this.#rowsOfTick += rows.length;
    this.#isIdle = false;
    const logs = this.#unflushed.length - 1 + this.#wal.fillRatio;
    const backlog = { logs, runs: this.#tree.state.runs.length, fullness: this.#spacePressure() };
    this.#throttle.recordWrite(rows.length, at - start, backlog);
    if (!this.#throttle.shouldThrottle || this.#isClosing) return;
    this.#wal.isPaused = true;
    this.#wake();
  }

  /** Stalls writes while there are too many memtables, or too much garbage that can be reclaimed. */
  #updateWriteStall(): void {
    const hasTooMuchGarbage = this.#spacePressure() > 1 && this.#reclamationDue() !== undefined;
    const mustWait = this.#unflushed.length > memtablesMax || hasTooMuchGarbage;
    const isStalled = this.#isOpening || (mustWait && !this.#isOutOfSpace && !this.#isClosing);
    if (isStalled && !this.#isStalled) this.#stalls++;
    this.#isStalled = isStalled;
    this.#wal.isPaused = isStalled || (this.#throttle.shouldThrottle && !this.#isClosing);
    this.#wal.drainQueue();
  }

  /** Returns the space pressure: 0 where value-log GC starts, 1 where writes stall. */
  #spacePressure(): number {
    const { gcStart: from, stall: to } = this.#spaceTargets();
    return (this.#bytesDisk() - this.#tree.bytesTransient - from) / (to - from);
  }

  #spaceTargets(): SpaceTargets {
    return spaceTargets(this.#space, this.#tree.state.liveBytes, this.#walBytes, this.#freeBytes);
  }

  #fail(error: CodedError): void {
    if (this.#failure !== undefined) return;
    const advice = 'repair or replace the disk, then start again';
    this.#failure = new CodedError(
      'storage-failed',
      'unknown',
      `storage has failed: ${error.message}; ${advice}`,
    );
    this.#events.write('alarm', 'storage-failed', { error: error.message });
    this.#tasks.stop();
    this.#workerClient.stop();
    this.#failSnapshots(this.#failure);
    this.#wal.fail(this.#failure);
    this.#onFail(error.message);
  }

  // ---- damage ----

  #lossFound(): void {
    this.#isManifestDirty = true;
    this.#wake();
  }

  /** Runs a read, and throws if it hit damage that has not been reported to the node yet. */
  #checkedRead<T>(read: () => T): T {
    const before = this.#tree.damagedReadCount;
    const answer = read();
    if (this.#tree.damagedReadCount === before || this.#isFirstIteration) return answer;
    throw new CodedError('corrupt', 'none', `${this.#tree.loss}; retry to read the remaining data`);
  }

  #reportLoss(): void {
    if (!this.#tree.isLossUnreported) return;
    this.#tree.isLossUnreported = false;
    // `get` must not return rows that range reads no longer see, because the node's counts rely on both.
    this.#rowCache.clear();
    this.#events.write('alarm', 'storage-loss-found', { loss: this.#tree.loss });
    this.onReopened?.();
  }

  // ---- background tasks ----

  #wake(): void {
    if (this.#isScheduled || (this.#isClosing && !this.#isOpening)) return;
    this.#isScheduled = true;
    this.#later(() => {
      this.#isScheduled = false;
      this.#isFirstIteration = false;
      if (this.#failure !== undefined) return;
      this.#reportLoss();
      this.#throttle.startIteration();
      if (this.#tasks.step(taskCostPerIteration).hasMore) this.#wake();
      if (!this.#isOpening && this.#wal.isPaused) this.#updateWriteStall();
    });
  }

  #workDone(cost: number, hasMore: boolean): void {
    this.#throttle.recordProgress(cost, hasMore);
    if (this.#wal.isPaused) this.#updateWriteStall();
  }

  #nextTask(): Task | undefined {
    if (this.#isClosing && !this.#isOpening) return undefined;
    if (this.#workerClient.hasUninstalledFiles) return this.#workerClient.discard();
    if (this.#isOutOfSpace) return undefined;
    this.#updateWriteStall();
    if (this.#isOpening) return this.#endOpening();
    if (this.#isManifestDirty) {
      this.#isManifestDirty = false;
      return this.#tree.install(this.#tree.info);
    }
    const oldest = this.#unflushed.at(-1);
    if (oldest !== undefined && oldest !== this.#active) return this.#flush(oldest);
    const { runs } = this.#tree.state;
    const work = runs.length > runsMax ? undefined : this.#reclamationDue();
    if (work !== undefined) return this.#workerClient.run(work);
    const window = pickCompaction(runs);
    if (window !== undefined) return this.#workerClient.run({ kind: 'compact', window });
    const isUncounted = this.#unflushed.some(({ memtable }) => memtable.uncounted > 0);
    if (!this.#isIdle || !isUncounted) return undefined;
    return countMemtableRows(this.#memtables(), this.#tree, this.#isCounted);
  }

  *#endOpening(): Task {
    yield* this.#finishRecovery();
    this.#isOpening = false;
    if (this.#isClosing) this.#endWriting();
    else this.#updateWriteStall();
  }

  *#flush(log: UnflushedWal): Task {
    yield this.#wal.durable(log.end.commit);
    yield* this.#workerClient.flush(log, () => {
      this.#unflushed = this.#unflushed.filter((each) => each !== log);
      log.file.close();
    });
  }

  /** Returns the task that reclaims the most space, if disk use is above its target. */
  #reclamationDue(): TaskSpec | undefined {
    const isDue = this.#bytesDisk() > this.#spaceTargets().gcStart;
    return isDue ? pickSpaceReclamation(this.#tree, this.#walBytes) : undefined;
  }

  /** Handles a failed task. A full disk is retried later; any other error is fatal. */
  #taskFailed(error: unknown): void {
    if (!(error instanceof CodedError)) throw error;
    if (error.code !== 'storage-full') {
      this.#fail(error);
      return;
    }
    this.#isOutOfSpace = true;
    this.#updateWriteStall();
  }

  #memtables(): Memtable[] {
    return this.#unflushed.map(({ memtable }) => memtable);
  }

  #bytesDisk(): number {
    return this.#tree.bytesDisk + this.#unflushedBytes();
  }

  /** Returns the total size of the unflushed WAL files. */
  #unflushedBytes(): number {
    let bytes = 0;
    for (const log of this.#unflushed) bytes += (log === this.#active ? this.#wal : log).end.bytes;
    return bytes;
  }
}
