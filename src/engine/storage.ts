/**
 * The storage engine: a log-structured tree of keys behind the storage port. `docs/internals/storage-engine.md` tells how it works.
 *
 * A write goes to the commit log and to a table in memory. When the log is full, its rows are flushed to the tree; runs of the tree
 * are merged, and files with many dead values are cleaned. The worker does that, and writes are slowed when it falls behind.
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
  /** Calls `run` on a later turn, after inputs that are at hand. */
  readonly later: (run: () => void) => void;
  /** Calls `run` in about a millisecond; see `CommitLogOptions`. */
  readonly soon?: (run: () => void) => void;
  /** See `JobRunner`. */
  readonly clock?: () => number;
  /** Length of a commit log, and about that of other files. */
  readonly logBytes?: number;
  /** With more live bytes the store is a large one; see `largeLogs`. */
  readonly largeBytes?: number;
  /** Memory for blocks, and for rows, that were read lately. */
  readonly blockCacheBytes?: number;
  readonly rowCacheBytes?: number;
  /** Bytes of writes that may wait; more are refused. */
  readonly queueBytesMax?: number;
  /** Which rows `countRows` counts; all if left out. */
  readonly isCounted?: IsCounted;
  /** Who flushes, merges and cleans, on the same files and counting the same rows. If left out, this thread does, on later turns. */
  readonly worker?: JobWorker;
  /** The engine failed for good, and says why. */
  readonly onFail?: (failure: string) => void;
}

type Done = (error?: CodedError) => void;

/** Written and deleted to see whether there is space. */
const spaceKey: ByteString = '\xff\x00space';
/** Logs in memory, with the one being written, beyond which writes wait for flushes. */
const logsMax = 4;
/** Cost of the work that this thread does on a turn. */
const turnCost = 200;

export class EngineStorage implements Storage {
  /** The library that did this before gave the name by which configurations and INFO know it. */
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
  /** Logs that are not flushed, newest first. */
  #logs: LogInMemory[];
  /** The one that is being written. */
  #current: LogInMemory | undefined;
  /** What was found is being made durable; until then nothing is written. */
  #isOpening = true;
  readonly #tidy: () => Job;
  #failure: CodedError | undefined;
  #isClosing = false;
  /** Who waits for the engine to be closed. */
  #onClosed: Done = () => {};
  #isAwake = false;
  /** A job found no space: none is begun until the next tick. */
  #isWithoutSpace = false;
  /** The log says that there is no space. */
  #isFullTold = false;
  /** The manifest does not know yet what is lost, or that it was noted. */
  #isNoteDue = false;
  readonly #pace: Pace;
  /** Rows written since the last tick. */
  #rowsOfTick = 0;
  #isQuiet = false;
  #gets = 0;
  #getsFromFiles = 0;
  #stalls = 0;
  #isStopped = true;
  /** Until the first turn the owner finds out what there is: damage it meets is told by `loss`, and stops nothing. */
  #isFirstTurn = true;

  /**
   * Opens the store on a disk, or makes one on an empty disk.
   * @throws CodedError `corrupt` if nothing can be read of what is there, `unsupported`, `storage-failed`, `storage-full`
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
    // Who opens the store reads what is lost from `loss`.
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
    // The memory that it was read to is used again.
    return this.#rows.offer(key, value) ?? this.#slab.copy(value);
  }

  write(batch: readonly StorageWrite[], durability: Durability, done: Done): void {
    assert(!this.#isClosing, 'nothing is written to a closed engine');
    if (this.#failure !== undefined) done(this.#failure);
    else if (this.#log.bytesWaiting > this.#queueBytesMax) {
      done(new CodedError('overloaded', 'fail', 'too many writes wait for the disk; send fewer at a time'));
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
    // Behind everything handed in before.
    if (this.#log.hasWaiting) this.#log.write([], 'interval', read);
    else read();
  }

  /**
   * Entries of a stretch at once, without the batches that wait for the disk.
   * @param direction `backward`: the last ones, the greatest key first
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

  /** To be called about once a second: makes durable what is not yet, and looks whether there is space again. */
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
      // Somebody may wait for the word that there is some, and write nothing until then.
      // It takes as much as was refused, and no more: else what counts as refused would grow with each try.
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
    // Who hears of an earlier question may ask the next one before it hears of the end.
    this.#failure ??= new CodedError('unavailable', 'fail', 'the store is closed');
    this.#log.close();
    this.#tree.close();
    for (const { file } of this.#logs) file.close();
    this.#dispatcher.whenStopped(() => this.#onClosed(error));
  }

  // ---- writing ----

  #logBegun(log: number, file: DiskFile, before: LogEnd): void {
    if (this.#current !== undefined) this.#current.end = before;
    this.#current = { memtable: new Memtable(log, this.#keys), file, end: before };
    this.#logs.unshift(this.#current);
    this.#hold();
    this.#wake();
  }

  /** Shows rows that are in the log now. */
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

  /** Writes are stopped while too many logs are in memory, and while there is too much that could be cleaned. */
  #hold(): void {
    const isTooMuch = this.#fullness() > 1 && this.#cleaning() !== undefined;
    const mustWait = this.#logs.length > logsMax || isTooMuch;
    const isStopped = this.#isOpening || (mustWait && !this.#isWithoutSpace && !this.#isClosing);
    if (isStopped && !this.#isStopped) this.#stalls++;
    this.#isStopped = isStopped;
    this.#log.isHeld = isStopped || (this.#pace.isBehind && !this.#isClosing);
    this.#log.proceed();
  }

  /** How much of the room is taken between where cleaning begins, 0, and where writes are stopped, 1. */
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

  /** An answer for which no damaged block was needed that the owner has not heard of. */
  #undamaged<T>(read: () => T): T {
    const before = this.#tree.damageMetCount;
    const answer = read();
    if (this.#tree.damageMetCount === before || this.#isFirstTurn) return answer;
    throw new CodedError('corrupt', 'none', `${this.#tree.loss}; ask again for what is left`);
  }

  #tellLoss(): void {
    if (!this.#tree.isLossUntold) return;
    this.#tree.isLossUntold = false;
    // What ranges do not show any more, `get` must not either: the owner counts by both.
    this.#rows.clear();
    this.#events.write('alarm', 'storage-loss-found', { loss: this.#tree.loss });
    this.onReopened?.();
  }

  // ---- work beside the requests ----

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
    if (window !== undefined) return this.#dispatcher.run({ kind: 'merge', window });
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

  /** What frees most space, if there is less than there should be. */
  #cleaning(): Work | undefined {
    const isDue = this.#bytesDisk() > spaceTargets(this.#tree.state.liveBytes, this.#logBytes).clean;
    return isDue ? nextCleaning(this.#tree, this.#logBytes) : undefined;
  }

  /** A job ended with an error: without space it is tried again later. */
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

  /** Of the logs that are not flushed. */
  #logBytesInMemory(): number {
    let bytes = 0;
    for (const log of this.#logs) bytes += (log === this.#current ? this.#log : log).end.bytes;
    return bytes;
  }
}
