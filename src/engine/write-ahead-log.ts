/**
 * The write-ahead log (WAL): appends batches, fsyncs them, and acknowledges each at the durability that it
 * requested.
 *
 * Batches that queue up during a write form the next commit, and share one fsync (group commit). They
 * complete in submission order. A full WAL file is rotated, and later serves as a value log file.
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
  /** The size at which a WAL file is rotated. */
  readonly logBytes: number;
  /** The end of the last existing WAL file. */
  readonly end: LogEnd;
  /** The highest commit number ever used. All existing commits must be durable before the first write. */
  readonly commit: number;
  readonly fileNumber: () => number;
  /** Called on rotation, once the new file has its first commit. */
  readonly onLog: (log: number, file: DiskFile, before: LogEnd) => void;
  /** Called after rows are written. The first one starts at `at` in the buffer. */
  readonly onRows: (rows: readonly StorageWrite[], memory: LogMemory, at: number) => void;
  /** Schedules `run` in about a millisecond. If omitted, an fsync is never delayed to gather more writers. */
  readonly soon?: ((run: () => void) => void) | undefined;
  /** Called after an error that leaves the disk contents unknown. */
  readonly onFail: (error: CodedError) => void;
}

/**
 * The minimum size that a row counts towards rotation: small rows still use memory, and deletes leave space
 * to reclaim.
 */
const rowBytesMin = 256;
const memoryBytes = 1024 * 1024;
/**
 * The target size of a commit. Encoding it blocks the event loop for a millisecond or two, after which the
 * throttle is checked.
 */
const commitBytesMax = 256 * 1024;

export class CommitLog {
  /** While true, batches stay queued. */
  isHeld = true;
  /** The size of a commit that was rejected for lack of space; reset once one as large succeeds. */
  bytesRefused = 0;
  /** Bytes of queued batches. */
  bytesWaiting = 0;
  commits = 0;
  syncs = 0;
  /** Key and value bytes ingested, and total bytes written. */
  bytesTaken = 0;
  bytesWritten = 0;
  #end: LogEnd;
  #commit: number;
  /** The last fsynced commit. */
  #durableCommit: number;
  readonly #options: CommitLogOptions;
  #file: DiskFile | undefined;
  #number = 0;
  #salt = 0;
  /** Bytes counted towards rotating the current file. */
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
  /** The number of queued batches that need an fsync. */
  #durableWaiting = 0;
  /**
   * The expected size of the next commit group: the batches that the last fsync served, plus those queued
   * behind it.
   */
  #company = 0;
  /** True while batches are delayed so that the commit group can fill. */
  #isPatient = false;
  /** The last fsync took longer than that delay. Otherwise delaying would cost more than it saves. */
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

  /** The end of the current WAL file. */
  get end(): LogEnd {
    return this.#end;
  }

  /** How full the current file is, from 0 to 1. */
  get fullShare(): number {
    return Math.min(1, this.#fill / this.#options.logBytes);
  }

  /** True if some batches are not written yet. */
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

  /** Writes queued batches, as far as allowed. */
  proceed(): void {
    if (this.#isTaking) return;
    this.#isTaking = true;
    while (!this.#mustWait) this.#writeNext();
    this.#isTaking = false;
  }

  /**
   * True if the next batch cannot be written yet.
   *
   * A batch that needs an fsync waits for the fsync in flight, and then commits with all that arrived
   * meanwhile. If it were written at once, a power loss could keep it but lose the previous commit, which
   * would look like data loss.
   *
   * Clients that were just acknowledged often write again immediately. An fsync started at once would miss
   * them, making each wait for two. So it starts when the group is as large as the last one, or after a
   * millisecond.
   */
  get #mustWait(): boolean {
    const next = this.#waiting[0];
    const isBehindSync = this.#isSyncing || this.#isCompleting || this.#isPatient;
    return next === undefined || this.#isWriting || this.isHeld || (isBehindSync && next.mustSync);
  }

  /** Call about once a second. Fsyncs any unsynced commits, and the durable watermark. */
  tick(): void {
    if (this.#commit === this.#durableCommit) return;
    this.#isNoteDurable = false;
    this.sync();
  }

  /** Fsyncs everything written so far. */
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

  /** Returns a wait that completes once the commit is durable. */
  durable(commit: number): Wait {
    return (done) => {
      this.#durableWaits.push({ commit, done });
      this.#complete();
    };
  }

  /** Closes the files that were not passed to `onRotate`. */
  close(): void {
    if (this.#end.log !== this.#number) this.#file?.close();
    this.#options.durable.file.close();
  }

  /** Fails all pending batches and waits. */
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
        // Cleared only now, because the callbacks above may submit more writes.
        this.#isWriting = false;
        this.#stored(batches);
      }
      this.proceed();
    });
  }

  /** Dequeues the batches of the next commit: at least one. */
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

  /** Creates a new WAL file if there is none or the current one is full. */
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

  /**
   * Handles a failed write. If the disk is full, truncates the partial commit so that the WAL can continue
   * later.
   */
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
      // A commit that did not fit is incomplete on disk, so recovery will never apply it.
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

  /** Limits the group commit delay, now that a batch is waiting. */
  #endPatience(): void {
    if (!this.#isPatient) return;
    this.#inAMoment(() => {
      this.#isPatient = false;
      this.proceed();
    });
  }

  /** Calls `run` in about a millisecond, unless an fsync completes first. */
  #inAMoment(run: () => void): void {
    const { syncs } = this;
    this.#options.soon?.(() => {
      if (this.syncs === syncs) run();
    });
  }

  /** Acknowledges, in order, the batches that have reached their requested durability. */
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
