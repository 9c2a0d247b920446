/**
 * The write-ahead log (WAL): appends write batches, fsyncs them, and acknowledges each at the durability that it
 * requested.
 *
 * Write batches that queue up during a write form the next commit, and share one fsync (group commit). They
 * complete in submission order. A full WAL file is rotated, and later serves as a value log file.
 *
 * The file is preallocated in steps, by writing zeros behind a commit. The fsync of an append must also commit the file's new
 * size and blocks to the file system's journal, which doubles its cost. That of an overwrite writes only the data.
 */

import { assert } from '../base/assert.ts';
import { equalBytes } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { appended } from '../base/short-list.ts';
import type { Disk, DiskDone, DiskFile } from '../ports/disk.ts';
import type { Durability, StorageWrite } from '../ports/storage.ts';
import type { DurableWatermark } from './durable-watermark.ts';
import { fileName } from './file-output.ts';
import { FRAME_HEADER_BYTES, FRAME_KIND, frameBytes, saltOf, sealFrame } from './frame.ts';
import type { WalBuffer } from './memtable.ts';
import type { Wait } from './task.ts';
import {
  WAL_FIRST_COMMIT_OFFSET,
  WAL_HEADER_BYTES,
  WAL_ROW_HEADER_BYTES,
  type WalEnd,
  walHeaderSalt,
  walRowBytes,
  writeWalHeader,
  writeWalReference,
  writeWalRow,
} from './wal-format.ts';
import { type CommitLayout, forgetPlaces, layOutCommit } from './wal-references.ts';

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

export interface WriteAheadLogOptions {
  readonly disk: Disk;
  readonly store: number;
  readonly durable: DurableWatermark;
  /** The size at which a WAL file is rotated. */
  readonly logBytes: number;
  /** The end of the last existing WAL file. */
  readonly end: WalEnd;
  /** The highest commit number ever used. All existing commits must be durable before the first write. */
  readonly commit: number;
  readonly fileNumber: () => number;
  /** Called on rotation, once the new file has its first commit. */
  readonly onRotate: (log: number, file: DiskFile, before: WalEnd) => void;
  /**
   * Called after rows are written. The first one starts at `at` in the buffer.
   * @returns the number of distinct keys in the current file
   */
  readonly onRows: (
    rows: readonly StorageWrite[],
    buffer: WalBuffer,
    at: number,
    layout: CommitLayout,
  ) => number;
  /** Schedules `run` in about a millisecond. If omitted, an fsync is never delayed to gather more writers. */
  readonly soon?: ((run: () => void) => void) | undefined;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  /** Called after an error that leaves the disk contents unknown. */
  readonly onFail: (error: CodedError) => void;
}

/**
 * A file is also full when its number of keys reaches its size limit divided by this: small rows still use memory, and
 * deletes leave space to reclaim. An overwrite does neither.
 */
const keyBytesMin = 256;
const bufferBytes = 1024 * 1024;
/**
 * The target size of a commit. Encoding it blocks the event loop for a millisecond or two, after which the
 * throttle is checked.
 */
const commitBytesMax = 256 * 1024;
/** The zeros that one preallocation writes, but at most a quarter of a WAL file. They delay one fsync by about a millisecond. */
const preallocatedBytesMax = 256 * 1024;
/** Preallocation writes every byte twice. That costs more than it saves if the recent commits are larger than this. */
const preallocatedCommitBytesMax = 32 * 1024;
/** The delay of `WriteAheadLogOptions.soon`. */
const commitDelayMs = 1;

function writeRows(
  bytes: Uint8Array,
  start: number,
  rows: readonly StorageWrite[],
  { references }: CommitLayout,
): void {
  let at = start;
  for (let i = 0; i < rows.length; i++) {
    const row = rows[i]!;
    const reference = references?.[i];
    if (reference === undefined) at = writeWalRow(bytes, at, row);
    else {
      assert(row.value !== undefined, 'a deletion has no source');
      at = writeWalReference(bytes, at, row.key, row.value, reference);
    }
  }
}

export class WriteAheadLog {
  /** While true, write batches stay queued. */
  isPaused = true;
  /** If true, the next commit starts a new file although the current one is not full. */
  isRotationRequested = false;
  /** The size of a commit that was rejected for lack of space; reset once one as large succeeds. */
  bytesRejected = 0;
  /** Bytes of queued write batches. */
  bytesQueued = 0;
  commits = 0;
  syncs = 0;
  /** Key and value bytes ingested, and total bytes written. */
  bytesTaken = 0;
  bytesWritten = 0;
  #end: WalEnd;
  #commit: number;
  /** The last fsynced commit. */
  #durableCommit: number;
  readonly #options: WriteAheadLogOptions;
  #file: DiskFile | undefined;
  #number = 0;
  #salt = 0;
  /** Bytes counted towards rotating the current file. */
  #fill = 0;
  /** The moving average of the size of the commits that need an fsync. */
  #syncedBytesMean = 0;
  /** The contents of the end of the current file. It holds only zeros behind the last commit. */
  #buffer: WalBuffer = { bytes: new Uint8Array(0), base: 0 };
  #queue: Batch[] = [];
  #completions: Completion[] = [];
  #completed = 0;
  #isWriting = false;
  #isDraining = false;
  #isCompleting = false;
  #isSyncing = false;
  #syncBeganAt = 0;
  /** One slow fsync does not make a slow disk. */
  readonly #recentSyncsMs: number[] = [0, 0];
  #isDirectorySynced = false;
  #isWatermarkSynced = false;
  /** The number of queued write batches that need an fsync. */
  #syncBatchesQueued = 0;
  /**
   * The expected size of the next group commit: the write batches that the last fsync served, plus those queued
   * behind it.
   */
  #expectedCommitSize = 0;
  /** True while write batches are delayed so that more of them share the next group commit. */
  #isCommitDelayed = false;
  /** The last fsync took longer than that delay. Otherwise delaying would cost more than it saves. */
  #isSyncSlow = false;
  #unsynced: DiskFile[] = [];
  #durableWaits: { readonly commit: number; readonly done: DiskDone }[] = [];
  #failure: CodedError | undefined;

  constructor(options: WriteAheadLogOptions) {
    this.#options = options;
    this.#end = options.end;
    this.#commit = options.commit;
    this.#durableCommit = options.commit;
  }

  /** The end of the current WAL file. */
  get end(): WalEnd {
    return this.#end;
  }

  /** How full the current file is, from 0 to 1. */
  get fillRatio(): number {
    return Math.min(1, this.#fill / this.#options.logBytes);
  }

  /** For how many milliseconds the fsync in flight has lasted; 0 if there is none. */
  get syncingMs(): number {
    return this.#isSyncing && this.#failure === undefined ? this.#options.now() - this.#syncBeganAt : 0;
  }

  /** The time that an fsync takes now: that of the fastest recent one, unless the one in flight has lasted longer. */
  get syncMs(): number {
    return Math.max(this.syncingMs, Math.min(...this.#recentSyncsMs));
  }

  /** True if some write batches are not written yet. */
  get hasQueued(): boolean {
    return this.#isWriting || this.#queue.length > 0;
  }

  write(rows: readonly StorageWrite[], durability: Durability, done: Done): void {
    let bytes = 0;
    for (const row of rows) bytes += walRowBytes(row);
    const mustSync = durability === 'always';
    this.#queue = appended(this.#queue, { rows, bytes, mustSync, done });
    this.bytesQueued += bytes;
    if (mustSync && ++this.#syncBatchesQueued >= this.#expectedCommitSize) this.#isCommitDelayed = false;
    else if (mustSync && this.#syncBatchesQueued === 1) this.#limitCommitDelay();
    this.drainQueue();
  }

  /** Writes queued write batches, as far as allowed. */
  drainQueue(): void {
    if (this.#isDraining) return;
    this.#isDraining = true;
    while (!this.#mustWait) this.#writeNext();
    this.#isDraining = false;
  }

  /**
   * True if the next write batch cannot be written yet.
   *
   * A write batch that needs an fsync waits for the fsync in flight, and then commits with all that arrived
   * meanwhile. If it were written at once, a power loss could keep it but lose the previous commit, which
   * would look like data loss.
   *
   * Clients that were just acknowledged often write again immediately. An fsync started at once would miss
   * them, making each wait for two. So it starts when the commit is as large as the last one, or after a
   * millisecond.
   */
  get #mustWait(): boolean {
    const next = this.#queue[0];
    const isBehindSync = this.#isSyncing || this.#isCompleting || this.#isCommitDelayed;
    return next === undefined || this.#isWriting || this.isPaused || (isBehindSync && next.mustSync);
  }

  /** Call about once a second. Fsyncs any unsynced commits, and the durable watermark. */
  tick(): void {
    if (this.#commit === this.#durableCommit) return;
    this.#isWatermarkSynced = false;
    this.sync();
  }

  /** Fsyncs everything written so far. */
  sync(): void {
    if (this.#isSyncing || this.#failure !== undefined) return;
    const commit = this.#commit;
    const { disk, durable } = this.#options;
    const syncs: Wait[] = this.#unsynced.map((file) => (done) => file.sync(done));
    if (!this.#isDirectorySynced) syncs.push((done) => disk.syncNames(done));
    if (!this.#isWatermarkSynced) syncs.push((done) => durable.sync(done));
    this.#unsynced = [];
    this.#isDirectorySynced = true;
    this.#isWatermarkSynced = true;
    let left = syncs.length;
    const end: DiskDone = (error) => {
      if (error !== undefined && this.#failure === undefined) this.#options.onFail(error);
      if (--left > 0 || this.#failure !== undefined) return;
      const { syncingMs } = this;
      this.#recentSyncsMs[this.syncs % this.#recentSyncsMs.length] = syncingMs;
      this.#isSyncSlow = syncingMs > commitDelayMs && this.#options.soon !== undefined;
      this.#isSyncing = false;
      this.syncs++;
      this.#synced(commit);
    };
    this.#syncBeganAt = this.#options.now();
    if (left === 0) this.#synced(commit);
    else this.#isSyncing = true;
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

  /** Fails all pending write batches and waits. */
  fail(error: CodedError): void {
    this.#failure = error;
    const waiting = [...this.#completions.splice(this.#completed), ...this.#queue, ...this.#durableWaits];
    this.#queue = [];
    this.#durableWaits = [];
    this.bytesQueued = 0;
    for (const { done } of waiting) done(error);
  }

  #writeNext(): void {
    const batches = this.#dequeue();
    const rows = batches.length === 1 ? batches[0]!.rows : batches.flatMap((batch) => batch.rows);
    if (rows.length === 0) {
      this.#stored(batches);
      return;
    }
    try {
      this.#rotateIfFull();
    } catch (error) {
      this.#reject(batches, error as CodedError);
      return;
    }
    const isFirst = this.#end.log !== this.#number;
    const at = isFirst ? 0 : this.#end.bytes;
    const headerBytes = isFirst ? WAL_FIRST_COMMIT_OFFSET : 0;
    const file = this.#file!;
    const layout = layOutCommit(rows, file, at + headerBytes + FRAME_HEADER_BYTES);
    const { payloadBytes } = layout;
    const buffer = this.#bufferFor(at, headerBytes + frameBytes(payloadBytes));
    const start = at - buffer.base;
    const commit = this.#commit + 1;
    if (isFirst) {
      const salt = walHeaderSalt(this.#number);
      writeWalHeader(buffer.bytes, start + FRAME_HEADER_BYTES, this.#options.store, this.#end);
      sealFrame(buffer.bytes, start, WAL_HEADER_BYTES, {
        salt,
        at,
        kind: FRAME_KIND.logHead,
        number: commit,
      });
    }
    const frameStart = start + headerBytes;
    writeRows(buffer.bytes, frameStart + FRAME_HEADER_BYTES, rows, layout);
    const frame = { salt: this.#salt, at: at + headerBytes, kind: FRAME_KIND.commit, number: commit };
    const bytes = sealFrame(buffer.bytes, frameStart, payloadBytes, frame);
    const end = at + headerBytes + bytes;
    const zeros = batches.some(({ mustSync }) => mustSync) ? this.#bytesToPreallocate(bytes, end) : 0;
    // The end of the buffer may cut the zeros short. The last buffer of a file ends at the file's size limit.
    const written = buffer.bytes.subarray(start, frameStart + bytes + zeros);
    this.#isWriting = true;
    const finish: DiskDone = (writeError) => {
      const error = this.#failure ?? writeError;
      if (error !== undefined) {
        this.#isWriting = false;
        forgetPlaces(rows);
        written.fill(0);
        this.#reject(batches, error);
      } else {
        const before = this.#end;
        this.#end = { log: this.#number, bytes: end, commit };
        this.#commit = commit;
        this.bytesTaken += payloadBytes - rows.length * WAL_ROW_HEADER_BYTES;
        this.bytesWritten += written.length;
        if (!this.#unsynced.includes(file)) this.#unsynced.push(file);
        if (bytes >= this.bytesRejected) this.bytesRejected = 0;
        if (isFirst) this.#options.onRotate(this.#number, file, before);
        const keyCount = this.#options.onRows(rows, buffer, frameStart + FRAME_HEADER_BYTES, layout);
        this.#fill = Math.max(this.#end.bytes, keyCount * keyBytesMin);
        // Cleared only now, because the callbacks above may submit more writes.
        this.#isWriting = false;
        this.#stored(batches);
      }
      this.drainQueue();
    };
    file.write(at, written, (error) => {
      if (error?.code !== 'storage-full' || this.#failure !== undefined) finish(error);
      else this.#onDiskFull(error, at, written.subarray(0, end - at), finish);
    });
  }

  /** Returns the number of zeros to write behind a commit that needs an fsync, and that ends at the file offset `end`. */
  #bytesToPreallocate(commitBytes: number, end: number): number {
    this.#syncedBytesMean += (commitBytes - this.#syncedBytesMean) / 8;
    if (end <= this.#file!.size || this.#syncedBytesMean > preallocatedCommitBytesMax) return 0;
    return Math.min(preallocatedBytesMax, this.#options.logBytes >>> 2);
  }

  /** Dequeues the write batches of the next commit: at least one. */
  #dequeue(): Batch[] {
    let count = 0;
    let bytes = 0;
    while (count < this.#queue.length && (count === 0 || bytes < commitBytesMax)) {
      bytes += this.#queue[count++]!.bytes;
    }
    this.bytesQueued -= bytes;
    const queue = this.#queue;
    const batches = count === queue.length ? queue : queue.splice(0, count);
    if (batches === queue) this.#queue = [];
    for (const { mustSync } of batches) if (mustSync) this.#syncBatchesQueued--;
    return batches;
  }

  /** Creates a new WAL file if there is none or the current one is full. */
  #rotateIfFull(): void {
    const { disk, store, fileNumber, logBytes } = this.#options;
    const isWritten = this.#end.log === this.#number;
    const hasRoom = this.#fill < logBytes && !this.isRotationRequested;
    if (this.#file !== undefined && (!isWritten || hasRoom)) return;
    const number = fileNumber();
    this.#file = disk.create(fileName('log', number));
    this.#isDirectorySynced = false;
    this.isRotationRequested = false;
    this.#fill = 0;
    this.#number = number;
    this.#salt = saltOf(store, number);
    this.#buffer = { bytes: new Uint8Array(0), base: 0 };
  }

  #bufferFor(at: number, bytes: number): WalBuffer {
    const { base } = this.#buffer;
    if (at - base + bytes > this.#buffer.bytes.length) {
      // The file ends with the commit that fills it, so its last buffer needs no room beyond that.
      const least = Math.min(bufferBytes, this.#options.logBytes - at);
      this.#buffer = { bytes: new Uint8Array(Math.max(least, bytes)), base: at };
    }
    return this.#buffer;
  }

  #stored(batches: readonly Batch[]): void {
    this.commits += batches.length;
    for (const { mustSync, done } of batches) {
      this.#completions = appended(this.#completions, { commit: this.#commit, mustSync, done });
    }
    this.#complete();
  }

  /**
   * Handles a write of a commit that did not fit. It truncates what has been written in vain, so that the WAL can continue later.
   *
   * The commit may be complete nonetheless: only the zeros behind it did not fit, or the part that is missing equals the preallocated
   * zeros, which a copy-on-write file system needs space to overwrite. Such a commit counts as written. If it were rejected, a power
   * loss could undo the truncation, and recovery would apply it.
   *
   * A commit that lacks only zeros beyond the end of the file is rejected after an fsync of the truncation. A power loss could otherwise
   * keep its sectors together with the file size of another preallocation, whose zeros would complete it.
   * @param done gets the error for the commit's write batches, or undefined if the commit is written
   */
  #onDiskFull(error: CodedError, at: number, commit: Uint8Array, done: DiskDone): void {
    const file = this.#file!;
    const found = new Uint8Array(commit.length);
    let isComplete: boolean;
    try {
      isComplete = file.read(at, found) === commit.length && equalBytes(found, commit);
      file.truncate(isComplete ? at + commit.length : at);
    } catch (failure) {
      done(failure as CodedError);
      return;
    }
    if (isComplete) done(undefined);
    else if (!equalBytes(found, commit)) done(error);
    else {
      file.sync((syncError) => {
        if (syncError !== undefined && this.#failure === undefined) this.#options.onFail(syncError);
        done(error);
      });
    }
  }

  #reject(batches: readonly Batch[], error: CodedError): void {
    let rejection = error;
    if (error.code === 'storage-full') {
      const bytes = batches.reduce((sum, batch) => sum + batch.bytes, 0);
      this.bytesRejected = Math.max(this.bytesRejected, bytes);
      // A commit that did not fit is incomplete on disk, so recovery will never apply it.
      rejection = new CodedError('storage-full', 'fail', error.message);
    } else if (this.#failure === undefined) this.#options.onFail(error);
    for (const { done } of batches) done(rejection);
  }

  #synced(commit: number): void {
    this.#durableCommit = commit;
    this.#options.durable.write(this.#options.store, commit);
    this.#startCommitDelay(commit);
    this.#complete();
  }

  #startCommitDelay(commit: number): void {
    let served = 0;
    for (const each of this.#completions) if (each.mustSync && each.commit <= commit) served++;
    this.#expectedCommitSize = served + this.#syncBatchesQueued;
    this.#isCommitDelayed = this.#isSyncSlow && this.#expectedCommitSize > 1 && served > 0;
    if (this.#syncBatchesQueued > 0) this.#limitCommitDelay();
  }

  /** Limits the group commit delay, now that a write batch is waiting. */
  #limitCommitDelay(): void {
    if (!this.#isCommitDelayed) return;
    const { syncs } = this;
    this.#options.soon?.(() => {
      if (this.syncs !== syncs) return;
      this.#isCommitDelayed = false;
      this.drainQueue();
    });
  }

  /** Acknowledges, in order, the write batches that have reached their requested durability. */
  #complete(): void {
    if (this.#isCompleting) return;
    this.#isCompleting = true;
    for (;;) {
      const next = this.#completions[this.#completed];
      if (next === undefined || (next.mustSync && next.commit > this.#durableCommit)) break;
      this.#completed++;
      next.done();
    }
    if (this.#completed === this.#completions.length) this.#completions = [];
    else this.#completions.splice(0, this.#completed);
    this.#completed = 0;
    if (this.#durableWaits.length > 0) {
      const waits = this.#durableWaits;
      this.#durableWaits = waits.filter(({ commit }) => commit > this.#durableCommit);
      for (const { commit, done } of waits) if (commit <= this.#durableCommit) done();
    }
    this.#isCompleting = false;
    if (this.#completions.length > 0 || this.#durableWaits.length > 0) this.sync();
    this.drainQueue();
  }
}
