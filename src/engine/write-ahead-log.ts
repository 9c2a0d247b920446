/**
 * The commit log: takes batches, writes them, makes them durable, and tells each when it is as safe as it asked for.
 *
 * What waits while a write is under way goes together with the next. Batches complete in the order they came; those that need a
 * sync share it. A log that is full is followed by a new one, and later serves as a file of values.
 */

import { CodedError } from '../base/errors.ts';
import type { Disk, DiskDone, DiskFile } from '../ports/disk.ts';
import type { Durability, StorageWrite } from '../ports/storage.ts';
import type { DurableNumber } from './durable-number.ts';
import { fileName } from './file-output.ts';
import { FRAME_HEAD_BYTES, FRAME_KIND, frameBytes, saltOf, sealFrame } from './frame.ts';
import type { Wait } from './job.ts';
import {
  LOG_BEGIN,
  LOG_HEAD_BYTES,
  LOG_ROW_BYTES,
  type LogEnd,
  logHeadSalt,
  logRowBytes,
  writeLogHead,
  writeLogRow,
} from './log-format.ts';
import type { LogMemory } from './memtable.ts';

type Done = (error?: CodedError) => void;

interface Batch {
  readonly rows: readonly StorageWrite[];
  readonly bytes: number;
  readonly mustSync: boolean;
  readonly done: Done;
}

interface Completion {
  readonly commit: number;
  readonly mustSync: boolean;
  readonly done: Done;
}

export interface CommitLogOptions {
  readonly disk: Disk;
  readonly store: number;
  readonly durable: DurableNumber;
  /** A log that is longer than this is followed by a new one. */
  readonly logBytes: number;
  /** How the last log ended that is there already. */
  readonly end: LogEnd;
  /** The number of the last commit there ever was; all there are must be durable before anything is written. */
  readonly commit: number;
  readonly fileNumber: () => number;
  /** A log has its first commit, and the one before it has ended. */
  readonly onLog: (log: number, file: DiskFile, before: LogEnd) => void;
  /** Rows are in the log; the first begins at `at` in `memory`. */
  readonly onRows: (rows: readonly StorageWrite[], memory: LogMemory, at: number) => void;
  /** Calls `run` in about a millisecond. If it is left out, a sync never waits for company. */
  readonly soon?: ((run: () => void) => void) | undefined;
  /** Nobody knows what is on the disk. */
  readonly onFail: (error: CodedError) => void;
}

/** A row counts as at least this when it is said whether a log is full: small ones take memory, and deletes leave space to be freed. */
const rowBytesMin = 256;
const memoryBytes = 1024 * 1024;
/** What waits goes in one commit up to this many bytes. That takes the event loop a millisecond or two, and then the pace is looked at. */
const commitBytesMax = 256 * 1024;

export class CommitLog {
  /** While set, batches wait. */
  isHeld = true;
  /** There was no space for a commit of so many bytes, and none as large was written since. */
  bytesRefused = 0;
  /** Bytes of the batches that wait. */
  bytesWaiting = 0;
  commits = 0;
  syncs = 0;
  /** Of keys and values, and in all. */
  bytesTaken = 0;
  bytesWritten = 0;
  #end: LogEnd;
  #commit: number;
  /** The last commit that is durable. */
  #durableCommit: number;
  readonly #options: CommitLogOptions;
  #file: DiskFile | undefined;
  #number = 0;
  #salt = 0;
  /** How full the log is. */
  #fill = 0;
  #memory: LogMemory = { bytes: new Uint8Array(0), base: 0 };
  #waiting: Batch[] = [];
  #completions: Completion[] = [];
  #completed = 0;
  #isWriting = false;
  #isTaking = false;
  #isCompleting = false;
  #isSyncing = false;
  #areNamesDurable = false;
  #isNoteDurable = false;
  /** Durable batches that wait. */
  #durableWaiting = 0;
  /** How many durable batches a sync has lately served, with those that waited behind it: as many are expected again. */
  #company = 0;
  /** Batches wait a moment for company. */
  #isPatient = false;
  /** The last sync took longer than such a moment: else waiting would cost more than it saves. */
  #isSlow = false;
  readonly #unsynced: Set<DiskFile> = new Set();
  #durableWaits: { readonly commit: number; readonly done: DiskDone }[] = [];
  #failure: CodedError | undefined;

  constructor(options: CommitLogOptions) {
    this.#options = options;
    this.#end = options.end;
    this.#commit = options.commit;
    this.#durableCommit = options.commit;
  }

  /** Where the log that is being written ends. */
  get end(): LogEnd {
    return this.#end;
  }

  /** How full it is, from 0 to 1. */
  get fullShare(): number {
    return Math.min(1, this.#fill / this.#options.logBytes);
  }

  /** Some batches are not in the log yet. */
  get hasWaiting(): boolean {
    return this.#isWriting || this.#waiting.length > 0;
  }

  write(rows: readonly StorageWrite[], durability: Durability, done: Done): void {
    let bytes = 0;
    for (const row of rows) bytes += logRowBytes(row);
    const mustSync = durability === 'always';
    this.#waiting.push({ rows, bytes, mustSync, done });
    this.bytesWaiting += bytes;
    if (mustSync && ++this.#durableWaiting >= this.#company) this.#isPatient = false;
    else if (mustSync && this.#durableWaiting === 1) this.#endPatience();
    this.proceed();
  }

  /** Writes what waits. */
  proceed(): void {
    if (this.#isTaking) return;
    this.#isTaking = true;
    while (!this.#mustWait) this.#writeNext();
    this.#isTaking = false;
  }

  /**
   * A batch that needs a sync cannot have one before the one under way is done, so it waits, and goes with all that come meanwhile. Were
   * it written at once, a power loss could leave it and not the commit before it, which looks like a loss.
   *
   * Who was just answered often writes again a moment later. A sync begun at once would miss them all, and each would wait for two; so it
   * is begun when as many are there as before, or a millisecond later.
   */
  get #mustWait(): boolean {
    const next = this.#waiting[0];
    const isBehindSync = this.#isSyncing || this.#isCompleting || this.#isPatient;
    return next === undefined || this.#isWriting || this.isHeld || (isBehindSync && next.mustSync);
  }

  /** Once a second or so: what is not durable yet will be, and so will the note of it. */
  tick(): void {
    if (this.#commit === this.#durableCommit) return;
    this.#isNoteDurable = false;
    this.sync();
  }

  /** Makes durable what is in the log by now. */
  sync(): void {
    if (this.#isSyncing || this.#failure !== undefined) return;
    const commit = this.#commit;
    const { disk, durable } = this.#options;
    const syncs: Wait[] = [...this.#unsynced].map((file) => (done) => file.sync(done));
    if (!this.#areNamesDurable) syncs.push((done) => disk.syncNames(done));
    if (!this.#isNoteDurable) syncs.push((done) => durable.sync(done));
    this.#unsynced.clear();
    this.#areNamesDurable = true;
    this.#isNoteDurable = true;
    let left = syncs.length;
    const end: DiskDone = (error) => {
      if (error !== undefined && this.#failure === undefined) this.#options.onFail(error);
      if (--left > 0 || this.#failure !== undefined) return;
      this.#isSyncing = false;
      this.syncs++;
      this.#synced(commit);
    };
    if (left === 0) this.#synced(commit);
    else this.#isSyncing = true;
    this.#isSlow = false;
    this.#inAMoment(() => {
      this.#isSlow = this.#isSyncing;
    });
    for (const sync of syncs) sync(end);
  }

  /** Waits until a commit is durable. */
  durable(commit: number): Wait {
    return (done) => {
      this.#durableWaits.push({ commit, done });
      this.#complete();
    };
  }

  /** Closes the files that were not handed over. */
  close(): void {
    if (this.#end.log !== this.#number) this.#file?.close();
    this.#options.durable.file.close();
  }

  /** Tells all that wait that it is over. */
  fail(error: CodedError): void {
    this.#failure = error;
    const waiting = [...this.#completions.splice(this.#completed), ...this.#waiting, ...this.#durableWaits];
    this.#waiting = [];
    this.#durableWaits = [];
    this.bytesWaiting = 0;
    for (const { done } of waiting) done(error);
  }

  #writeNext(): void {
    const batches = this.#take();
    const rows = batches.length === 1 ? batches[0]!.rows : batches.flatMap((batch) => batch.rows);
    if (rows.length === 0) {
      this.#stored(batches);
      return;
    }
    let payloadBytes = 0;
    for (const { bytes } of batches) payloadBytes += bytes;
    try {
      this.#openLog();
    } catch (error) {
      this.#refuse(batches, error as CodedError);
      return;
    }
    const isFirst = this.#end.log !== this.#number;
    const at = isFirst ? 0 : this.#end.bytes;
    const headBytes = isFirst ? LOG_BEGIN : 0;
    const memory = this.#memoryFor(at, headBytes + frameBytes(payloadBytes));
    const start = at - memory.base;
    const commit = this.#commit + 1;
    if (isFirst) {
      const salt = logHeadSalt(this.#number);
      writeLogHead(memory.bytes, start + FRAME_HEAD_BYTES, this.#options.store, this.#end);
      sealFrame(memory.bytes, start, LOG_HEAD_BYTES, { salt, at, kind: FRAME_KIND.logHead, number: commit });
    }
    const frameStart = start + headBytes;
    let rowAt = frameStart + FRAME_HEAD_BYTES;
    for (const row of rows) rowAt = writeLogRow(memory.bytes, rowAt, row);
    const frame = { salt: this.#salt, at: at + headBytes, kind: FRAME_KIND.commit, number: commit };
    const bytes = sealFrame(memory.bytes, frameStart, payloadBytes, frame);
    const file = this.#file!;
    const written = new Uint8Array(memory.bytes.buffer, start, headBytes + bytes);
    this.#isWriting = true;
    file.write(at, written, (error) => {
      if (this.#failure !== undefined || error !== undefined) {
        this.#isWriting = false;
        if (this.#failure !== undefined) this.#refuse(batches, this.#failure);
        else this.#cutBack(batches, at, error!);
      } else {
        const before = this.#end;
        this.#end = { log: this.#number, bytes: at + headBytes + bytes, commit };
        this.#commit = commit;
        this.bytesTaken += payloadBytes - rows.length * LOG_ROW_BYTES;
        this.bytesWritten += written.length;
        this.#fill += Math.max(bytes, rows.length * rowBytesMin);
        this.#unsynced.add(file);
        if (bytes >= this.bytesRefused) this.bytesRefused = 0;
        if (isFirst) this.#options.onLog(this.#number, file, before);
        this.#options.onRows(rows, memory, frameStart + FRAME_HEAD_BYTES);
        // Only now: whoever hears of the above may want to write on.
        this.#isWriting = false;
        this.#stored(batches);
      }
      this.proceed();
    });
  }

  /** Takes what goes with the next commit: at least one batch. */
  #take(): Batch[] {
    let count = 0;
    let bytes = 0;
    while (count < this.#waiting.length && (count === 0 || bytes < commitBytesMax)) {
      bytes += this.#waiting[count++]!.bytes;
    }
    this.bytesWaiting -= bytes;
    const batches = this.#waiting.splice(0, count);
    for (const { mustSync } of batches) if (mustSync) this.#durableWaiting--;
    return batches;
  }

  /** Begins a new log if there is none, or the one there is is full. */
  #openLog(): void {
    const { disk, store, fileNumber, logBytes } = this.#options;
    const isWritten = this.#end.log === this.#number;
    if (this.#file !== undefined && (!isWritten || this.#fill < logBytes)) return;
    const number = fileNumber();
    this.#file = disk.create(fileName('log', number));
    this.#areNamesDurable = false;
    this.#fill = 0;
    this.#number = number;
    this.#salt = saltOf(store, number);
    this.#memory = { bytes: new Uint8Array(0), base: 0 };
  }

  #memoryFor(at: number, bytes: number): LogMemory {
    const { base } = this.#memory;
    if (at - base + bytes > this.#memory.bytes.length) {
      const least = Math.min(memoryBytes, this.#options.logBytes);
      this.#memory = { bytes: new Uint8Array(Math.max(least, bytes)), base: at };
    }
    return this.#memory;
  }

  #stored(batches: readonly Batch[]): void {
    this.commits += batches.length;
    for (const { mustSync, done } of batches) {
      this.#completions.push({ commit: this.#commit, mustSync, done });
    }
    this.#complete();
  }

  /** A write failed. Without space, what is there of it is cut off, and the log goes on when there is some. */
  #cutBack(batches: readonly Batch[], at: number, error: CodedError): void {
    try {
      if (error.code !== 'storage-full') throw error;
      this.#file!.truncate(at);
    } catch (failure) {
      this.#refuse(batches, failure as CodedError);
      return;
    }
    this.#refuse(batches, error);
  }

  #refuse(batches: readonly Batch[], error: CodedError): void {
    let refusal = error;
    if (error.code === 'storage-full') {
      const bytes = batches.reduce((sum, batch) => sum + batch.bytes, 0);
      this.bytesRefused = Math.max(this.bytesRefused, bytes);
      // A commit that did not fit is never whole, so it will not be applied by a later opening.
      refusal = new CodedError('storage-full', 'fail', error.message);
    } else if (this.#failure === undefined) this.#options.onFail(error);
    for (const { done } of batches) done(refusal);
  }

  #synced(commit: number): void {
    this.#durableCommit = commit;
    this.#options.durable.write(this.#options.store, commit);
    this.#awaitCompany(commit);
    this.#complete();
  }

  #awaitCompany(commit: number): void {
    let served = 0;
    for (const each of this.#completions) if (each.mustSync && each.commit <= commit) served++;
    this.#company = served + this.#durableWaiting;
    this.#isPatient = this.#isSlow && this.#company > 1 && served > 0;
    if (this.#durableWaiting > 0) this.#endPatience();
  }

  /** Somebody waits now: not for longer than a moment. */
  #endPatience(): void {
    if (!this.#isPatient) return;
    this.#inAMoment(() => {
      this.#isPatient = false;
      this.proceed();
    });
  }

  /** Calls `run` in a moment, unless a sync has ended by then. */
  #inAMoment(run: () => void): void {
    const { syncs } = this;
    this.#options.soon?.(() => {
      if (this.syncs === syncs) run();
    });
  }

  /** Completes, in order, what is as safe as it has to be. */
  #complete(): void {
    if (this.#isCompleting) return;
    this.#isCompleting = true;
    for (;;) {
      const next = this.#completions[this.#completed];
      if (next === undefined || (next.mustSync && next.commit > this.#durableCommit)) break;
      this.#completed++;
      next.done();
    }
    this.#completions.splice(0, this.#completed);
    this.#completed = 0;
    if (this.#durableWaits.length > 0) {
      const waits = this.#durableWaits;
      this.#durableWaits = waits.filter(({ commit }) => commit > this.#durableCommit);
      for (const { commit, done } of waits) if (commit <= this.#durableCommit) done();
    }
    this.#isCompleting = false;
    if (this.#completions.length > 0 || this.#durableWaits.length > 0) this.sync();
    this.proceed();
  }
}
