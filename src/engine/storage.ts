/**
 * The storage engine: an LSM tree with key-value separation, behind the storage port. See
 * `docs/internals/storage-engine.md`.
 *
 * A write goes to the write-ahead log (WAL) and a memtable. When a WAL file is full, its memtable is flushed
 * to SSTables. Compaction merges sorted runs, and value-log garbage collection (GC) rewrites files with many
 * dead values. A worker runs these jobs, and writes are throttled when it falls behind.
 */

import { assert } from '../base/assert.ts';
import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { KeyWords } from '../base/key-words.ts';
import { Slab } from '../base/slab.ts';
import type { Disk, DiskFile } from '../ports/disk.ts';
import type { Log } from '../ports/log.ts';
import type { Random } from '../ports/random.ts';
import type {
  Durability,
  RangeQuery,
  RowCount,
  Storage,
  StorageEntry,
  StorageFigures,
  StorageWrite,
} from '../ports/storage.ts';
import { largeLogs, nextCleaning, nextMerge, runsMax, spaceTargets } from './compaction-policy.ts';
import type { Direction } from './cursor.ts';
import { Dispatcher } from './dispatcher.ts';
import type { IsCounted } from './flush.ts';
import { type Job, JobRunner } from './job.ts';
import { LOG_ROW_BYTES, type LogEnd } from './log-format.ts';
import type { Tree } from './lsm-tree.ts';
import { type LogMemory, Memtable } from './memtable.ts';
import { readEntries } from './reader.ts';
import { type LogInMemory, openStore } from './recovery.ts';
import { RowCache } from './row-cache.ts';
import { countRows, settleCounts } from './row-count.ts';
import type { Compression } from './value-file.ts';
import { LocalWorker } from './worker.ts';
import type { JobWorker, Work } from './worker-port.ts';
import { CommitLog } from './write-ahead-log.ts';
import { Pace } from './write-throttle.ts';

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
  /** See `JobRunner`. */
  readonly clock?: () => number;
  /** The size of a WAL file. Other file sizes derive from it. */
  readonly logBytes?: number;
  /** Live bytes above which the store counts as large; see `largeStoreWalFiles`. */
  readonly largeBytes?: number;
  /** The sizes of the block cache and the row cache. */
  readonly blockCacheBytes?: number;
  readonly rowCacheBytes?: number;
  /** The maximum bytes of queued writes; further writes are rejected. */
  readonly queueBytesMax?: number;
  /** Selects the rows that `countRows` counts. Defaults to all. */
  readonly isCounted?: IsCounted;
  /**
   * Runs the background jobs, with the same files and the same `isCounted`. By default they run on this
   * thread.
   */
  readonly worker?: JobWorker;
  /** Called with the reason when the engine fails permanently. */
  readonly onFail?: (failure: string) => void;
}

type Done = (error?: CodedError) => void;

/** A key that is written and deleted to probe for free space. */
const spaceKey: ByteString = '\xff\x00space';
/** Writes stall with more memtables than this, including the active one. */
const logsMax = 4;
/** The job cost that the main thread spends per iteration. */
const turnCost = 200;

export class EngineStorage implements Storage {
  /** The engine's name in INFO and in the configuration. */
  readonly engine = 'disk';
  readonly durable = true;
  onReopened: (() => void) | undefined = undefined;
  readonly #later: (run: () => void) => void;
  readonly #events: Log;
  readonly #onFail: (failure: string) => void;
  readonly #logBytes: number;
  readonly #queueBytesMax: number;
  readonly #isCounted: IsCounted;
  readonly #tree: Tree;
  readonly #log: CommitLog;
  readonly #jobs: JobRunner;
  readonly #dispatcher: Dispatcher;
  /** Rows read from the tree lately. */
  readonly #rows: RowCache;
  readonly #keys: KeyWords;
  readonly #slab: Slab = new Slab();
  /** The unflushed WAL files with their memtables, newest first. */
  #logs: LogInMemory[];
  /** The active WAL file. */
  #current: LogInMemory | undefined;
  /** True until the recovered state is durable. Writes wait meanwhile. */
  #isOpening = true;
  readonly #tidy: () => Job;
  #failure: CodedError | undefined;
  #isClosing = false;
  /** The callback of `close`. */
  #onClosed: Done = () => {};
  #isAwake = false;
  /** A job ran out of disk space, so none starts before the next tick. */
  #isWithoutSpace = false;
  /** The `storage-full` alarm has been logged and not cleared. */
  #isFullTold = false;
  /** The loss state has changed since the manifest was last written. */
  #isNoteDue = false;
  readonly #pace: Pace;
  /** Rows written since the last tick. */
  #rowsOfTick = 0;
  #isQuiet = false;
  #gets = 0;
  #getsFromFiles = 0;
  #stalls = 0;
  #isStopped = true;
  /**
   * True until the first iteration. Damage found by the node's startup reads is reported through `loss`, and
   * fails no read.
   */
  #isFirstTurn = true;

  /**
   * Opens the store, or creates one on an empty disk.
   * @throws CodedError `corrupt` if the existing store is unreadable, `unsupported`, `storage-failed`,
   *   `storage-full`
   */
  constructor(options: EngineOptions) {
    const { disk, blockCacheBytes = 64 * mebibyte, rowCacheBytes = 64 * mebibyte } = options;
    this.#later = options.later;
    this.#events = options.log;
    this.#onFail = options.onFail ?? (() => {});
    this.#logBytes = options.logBytes ?? 32 * mebibyte;
    this.#pace = new Pace(this.#logBytes);
    this.#queueBytesMax = options.queueBytesMax ?? 64 * mebibyte;
    this.#isCounted = options.isCounted ?? (() => true);
    this.#jobs = new JobRunner(
      () => this.#nextJob(),
      (error) => this.#jobFailed(error),
      () => this.#wake(),
      options.clock,
    );
    const found = openStore(disk, options.random, {
      compression: options.compression,
      cacheBytes: blockCacheBytes,
      onLoss: () => this.#lossFound(),
    });
    this.#keys = found.keys;
    this.#rows = new RowCache(rowCacheBytes, found.keys);
    this.#tree = found.tree;
    this.#tidy = found.tidy;
    this.#dispatcher = new Dispatcher({
      tree: found.tree,
      worker: options.worker ?? new LocalWorker({ ...options, isCounted: this.#isCounted }),
      tableBytes: this.#logBytes / 4,
      largeBytes: options.largeBytes ?? largeLogs * this.#logBytes,
      onProgress: (cost, hasMore) => this.#workDone(cost, hasMore),
    });
    this.#logs = [...found.logs].reverse();
    this.#log = new CommitLog({
      disk,
      store: found.tree.store,
      durable: found.durable,
      logBytes: this.#logBytes,
      end: found.end,
      commit: found.commit,
      fileNumber: found.fileNumber,
      onLog: (number, file, before) => this.#logBegun(number, file, before),
      onRows: (rows, memory, at) => this.#apply(rows, memory, at),
      onFail: (error) => this.#fail(error),
      soon: options.soon,
    });
    // A loss found while opening needs no callback: the caller reads `loss`.
    this.#tree.isLossUntold = false;
    if (found.isLossNew) this.#lossFound();
    this.#wake();
  }

  get loss(): string | undefined {
    return this.#tree.loss;
  }

  lossNoted(): void {
    this.#tree.loss = undefined;
    this.#isNoteDue = true;
    this.#wake();
  }

  get(key: ByteString): Uint8Array | undefined {
    return this.#get(key, false);
  }

  head(key: ByteString): Uint8Array | undefined {
    return this.#get(key, true);
  }

  #get(key: ByteString, isHeadEnough: boolean): Uint8Array | undefined {
    if (this.#failure !== undefined) throw this.#failure;
    this.#gets++;
    const kept = this.#rows.get(key);
    if (kept !== undefined) return kept;
    for (const { memtable } of this.#logs) {
      const row = memtable.find(key);
      if (row !== undefined) return memtable.valueOf(row);
    }
    const reads = this.#tree.fileReads;
    const row = this.#undamaged(() => this.#tree.find(key));
    let value: Uint8Array | undefined;
    if (row?.isDeleted === false) value = isHeadEnough ? row.valueBeside : this.#tree.valueOf(row, true);
    if (this.#tree.fileReads > reads) this.#getsFromFiles++;
    if (value === undefined || isHeadEnough) return value;
    // Copy the value, because the scratch buffer is reused.
    return this.#rows.offer(key, value) ?? this.#slab.copy(value);
  }

  write(batch: readonly StorageWrite[], durability: Durability, done: Done): void {
    assert(!this.#isClosing, 'nothing is written to a closed engine');
    if (this.#failure !== undefined) done(this.#failure);
    else if (this.#log.bytesWaiting > this.#queueBytesMax) {
      done(
        new CodedError(
          'overloaded',
          'fail',
          'too many writes are waiting for the disk; send fewer at a time',
        ),
      );
    } else this.#log.write(batch, durability, done);
  }

  range(
    query: RangeQuery,
    done: (error: CodedError | undefined, entries: readonly StorageEntry[]) => void,
  ): void {
    const read = (failure?: CodedError): void => {
      let error = failure;
      let entries: readonly StorageEntry[] = [];
      try {
        if (error === undefined) entries = this.readRange(query);
      } catch (thrown) {
        if (!(thrown instanceof CodedError)) throw thrown;
        error = thrown;
      }
      done(error, entries);
    };
    // An empty write acts as a barrier behind all earlier batches.
    if (this.#log.hasWaiting) this.#log.write([], 'interval', read);
    else read();
  }

  /**
   * Reads a range synchronously, ignoring batches that are still queued for the WAL.
   * @param direction `backward` returns the last entries, in descending order
   * @throws CodedError
   */
  readRange(query: RangeQuery, direction: Direction = 'forward'): StorageEntry[] {
    assert(query.limit >= 1 && query.limit <= 10_000, 'a range asks for 1 to 10,000 entries');
    if (this.#failure !== undefined) throw this.#failure;
    return this.#undamaged(() => readEntries(this.#memtables(), this.#tree, query, direction));
  }

  countRows(ranges: readonly number[]): RowCount {
    return countRows(this.#memtables(), this.#tree, this.#isCounted, ranges);
  }

  /** Call about once a second. Fsyncs the WAL and, if the disk was full, probes for space. */
  tick(): void {
    if (this.#failure !== undefined || this.#isClosing) return;
    this.#log.tick();
    this.#lookForSpace();
    this.#isQuiet = this.#rowsOfTick === 0;
    this.#rowsOfTick = 0;
    this.#isWithoutSpace = false;
    this.#wake();
  }

  #lookForSpace(): void {
    const { bytesRefused } = this.#log;
    const isFull = bytesRefused > 0;
    if (isFull) {
      // The node may write nothing until it is told that there is space, so the engine has to probe. The
      // probe is exactly as large as the rejected write, or `bytesRejected` would grow with each attempt.
      const value = new Uint8Array(Math.max(0, bytesRefused - 2 * (LOG_ROW_BYTES + spaceKey.length)));
      const probe = [
        { key: spaceKey, value },
        { key: spaceKey, value: undefined },
      ];
      this.#log.write(probe, 'interval', () => {});
    }
    if (isFull === this.#isFullTold) return;
    this.#isFullTold = isFull;
    const meaning =
      'the disk is full: writes are rejected and reads continue; free some space, and writes resume automatically';
    if (isFull) this.#events.write('alarm', 'storage-full', { meaning });
    else this.#events.write('info', 'storage-space-recovered');
  }

  figures(): StorageFigures {
    const { inTables, inValues } = this.#tree.bytesDead;
    return {
      bytesMemory:
        this.#tree.bytesMemory + this.#rows.bytes + this.#log.bytesWaiting + this.#logBytesInMemory(),
      bytesDisk: this.#bytesDisk(),
      evictions: 0,
      commits: this.#log.commits,
      syncs: this.#log.syncs,
      full: this.#log.bytesRefused > 0,
      files: {
        bytesLive: this.#tree.state.liveBytes + this.#logBytesInMemory(),
        bytesDead: Math.max(0, Math.round(inTables + inValues)),
        gets: this.#gets,
        getsFromFiles: this.#getsFromFiles,
        bytesTaken: this.#log.bytesTaken,
        bytesWritten: this.#log.bytesWritten + this.#dispatcher.bytesWritten,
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
    this.#jobs.stop();
    this.#dispatcher.stop();
    this.#log.isHeld = false;
    this.#log.write([], 'always', (error) => this.#closeFiles(error));
  }

  #closeFiles(error: CodedError | undefined): void {
    // The callback of an earlier operation may issue another one before `close` completes.
    this.#failure ??= new CodedError('unavailable', 'fail', 'the store is closed');
    this.#log.close();
    this.#tree.close();
    for (const { file } of this.#logs) file.close();
    this.#dispatcher.whenStopped(() => this.#onClosed(error));
  }

  // ---- writes ----

  #logBegun(log: number, file: DiskFile, before: LogEnd): void {
    if (this.#current !== undefined) this.#current.end = before;
    this.#current = { memtable: new Memtable(log, this.#keys), file, end: before };
    this.#logs.unshift(this.#current);
    this.#hold();
    this.#wake();
  }

  /** Inserts rows that were just written to the WAL into the memtable. */
  #apply(rows: readonly StorageWrite[], memory: LogMemory, start: number): void {
    const { memtable } = this.#current!;
    let at = start;
    for (const { key, value } of rows) {
      this.#rows.delete(key);
      at += LOG_ROW_BYTES + key.length;
      memtable.put(key, memory, at, value?.length ?? -1);
      at += value?.length ?? 0;
    }
    this.#rowsOfTick += rows.length;
    this.#isQuiet = false;
    const logs = this.#logs.length - 1 + this.#log.fullShare;
    const backlog = { logs, runs: this.#tree.state.runs.length, fullness: this.#fullness() };
    this.#pace.written(rows.length, at - start, backlog);
    if (!this.#pace.isBehind || this.#isClosing) return;
    this.#log.isHeld = true;
    this.#wake();
  }

  /** Stalls writes while there are too many memtables, or too much garbage that can be reclaimed. */
  #hold(): void {
    const isTooMuch = this.#fullness() > 1 && this.#cleaning() !== undefined;
    const mustWait = this.#logs.length > logsMax || isTooMuch;
    const isStopped = this.#isOpening || (mustWait && !this.#isWithoutSpace && !this.#isClosing);
    if (isStopped && !this.#isStopped) this.#stalls++;
    this.#isStopped = isStopped;
    this.#log.isHeld = isStopped || (this.#pace.isBehind && !this.#isClosing);
    this.#log.proceed();
  }

  /** Returns the space pressure: 0 where value-log GC starts, 1 where writes stall. */
  #fullness(): number {
    const { clean: from, wait: to } = spaceTargets(this.#tree.state.liveBytes, this.#logBytes);
    return (this.#bytesDisk() - this.#tree.bytesTwice - from) / (to - from);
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
    this.#jobs.stop();
    this.#dispatcher.stop();
    this.#log.fail(this.#failure);
    this.#onFail(error.message);
  }

  // ---- damage ----

  #lossFound(): void {
    this.#isNoteDue = true;
    this.#wake();
  }

  /** Runs a read, and throws if it hit damage that has not been reported to the node yet. */
  #undamaged<T>(read: () => T): T {
    const before = this.#tree.damageMetCount;
    const answer = read();
    if (this.#tree.damageMetCount === before || this.#isFirstTurn) return answer;
    throw new CodedError('corrupt', 'none', `${this.#tree.loss}; ask again to read the remaining data`);
  }

  #tellLoss(): void {
    if (!this.#tree.isLossUntold) return;
    this.#tree.isLossUntold = false;
    // `get` must not return rows that range reads no longer see, because the node's counts rely on both.
    this.#rows.clear();
    this.#events.write('alarm', 'storage-loss-found', { loss: this.#tree.loss });
    this.onReopened?.();
  }

  // ---- background jobs ----

  #wake(): void {
    if (this.#isAwake || (this.#isClosing && !this.#isOpening)) return;
    this.#isAwake = true;
    this.#later(() => {
      this.#isAwake = false;
      this.#isFirstTurn = false;
      if (this.#failure !== undefined) return;
      this.#tellLoss();
      this.#pace.turn();
      if (this.#jobs.step(turnCost).hasMore) this.#wake();
      if (!this.#isOpening && this.#log.isHeld) this.#hold();
    });
  }

  #workDone(cost: number, hasMore: boolean): void {
    this.#pace.done(cost, hasMore);
    if (this.#log.isHeld) this.#hold();
  }

  #nextJob(): Job | undefined {
    if (this.#isClosing && !this.#isOpening) return undefined;
    if (this.#dispatcher.hasUnfinished) return this.#dispatcher.discard();
    if (this.#isWithoutSpace) return undefined;
    this.#hold();
    if (this.#isOpening) return this.#endOpening();
    if (this.#isNoteDue) {
      this.#isNoteDue = false;
      return this.#tree.install(this.#tree.info);
    }
    const oldest = this.#logs.at(-1);
    if (oldest !== undefined && oldest !== this.#current) return this.#flush(oldest);
    const { runs } = this.#tree.state;
    const work = runs.length > runsMax ? undefined : this.#cleaning();
    if (work !== undefined) return this.#dispatcher.run(work);
    const window = nextMerge(runs);
    if (window !== undefined) return this.#dispatcher.run({ kind: 'compact', window });
    const isUncounted = this.#logs.some(({ memtable }) => memtable.uncounted > 0);
    if (!this.#isQuiet || !isUncounted) return undefined;
    return settleCounts(this.#memtables(), this.#tree, this.#isCounted);
  }

  *#endOpening(): Job {
    yield* this.#tidy();
    this.#isOpening = false;
    if (this.#isClosing) this.#endWriting();
    else this.#hold();
  }

  *#flush(log: LogInMemory): Job {
    yield this.#log.durable(log.end.commit);
    yield* this.#dispatcher.flush(log, () => {
      this.#logs = this.#logs.filter((each) => each !== log);
      log.file.close();
    });
  }

  /** Returns the job that reclaims the most space, if disk use is above its target. */
  #cleaning(): Work | undefined {
    const isDue = this.#bytesDisk() > spaceTargets(this.#tree.state.liveBytes, this.#logBytes).clean;
    return isDue ? nextCleaning(this.#tree, this.#logBytes) : undefined;
  }

  /** Handles a failed job. A full disk is retried later; any other error is fatal. */
  #jobFailed(error: unknown): void {
    if (!(error instanceof CodedError)) throw error;
    if (error.code !== 'storage-full') {
      this.#fail(error);
      return;
    }
    this.#isWithoutSpace = true;
    this.#hold();
  }

  #memtables(): Memtable[] {
    return this.#logs.map(({ memtable }) => memtable);
  }

  #bytesDisk(): number {
    return this.#tree.bytesDisk + this.#logBytesInMemory();
  }

  /** Returns the total size of the unflushed WAL files. */
  #logBytesInMemory(): number {
    let bytes = 0;
    for (const log of this.#logs) bytes += (log === this.#current ? this.#log : log).end.bytes;
    return bytes;
  }
}
