/**
 * Stores one replica's log, and applies the rows of its committed entries. Both join the node's write batches, so the stored header
 * never counts an entry as applied before its rows are stored. `group-replica.ts` states the order of the positions.
 *
 * A write has three steps: the writer joins the open write batch (`#joinBatch`), encodes the log as it is when that write batch is
 * submitted (`#write`), and learns the result (`stored`). It may join the next write batch while one is in flight.
 */

import { assert } from '../../../base/assert.ts';
import { CodedError } from '../../../base/errors.ts';
import type { ReplicatedLog } from '../../../log/replicated-log.ts';
import type { StorageWrite } from '../../../ports/storage.ts';
import type { StoredWaiter, WriteBatch } from '../../../replica/write-batch.ts';
import type { GroupsContext } from '../context.ts';
import type { Environment } from '../environment.ts';
import type { GroupEntry } from './entry.ts';
import type { Checkpoint, LogHeader, LogStore, StoredLog } from './log-store.ts';
import type { Retention } from './retention.ts';

/** The approximate limit on the bytes of entries that one log adds to a write batch. The same limit applies to its rows. */
const batchBytesMax = 1024 * 1024;
/**
 * The pause after a failed write, in milliseconds. It grows with the time for which writes have been failing, because each retry
 * encodes and writes the same entries again.
 */
const retryMs = 100;
const retryMaxMs = 400;
/**
 * How long the applied rows of a busy log wait for the next entry, whose fsync they can share, in milliseconds. It is below the time
 * after which a leader asks a follower again.
 */
const rowsWaitMs = 50;
const checkpointEveryMs = 1000;
/** The value of `checkpointIndex` that makes the next write include a checkpoint. */
const checkpointDue = -1;

/** What the writer needs from its replica. */
export interface LogWriterHost {
  readonly log: ReplicatedLog<GroupEntry>;
  readonly isSole: boolean;
  readonly isComplete: boolean;
  /** See `LogHost.busyEntries`. */
  readonly busyEntries: number;
  /** The index of the last entry that the group state includes. */
  readonly stateIndex: number;
  currentCheckpoint(): Checkpoint;
  /** Called when the writer has something to store, or the log has something to send. */
  schedule(): void;
}

/** This log's part of the write batch in flight. */
interface WriteInFlight {
  readonly header: LogHeader;
  /** The index of the checkpoint in this write, if it has one. */
  readonly checkpointIndex: number | undefined;
  /**
   * True if the log or the rows were discarded after the write was submitted. Its success must then advance no position, or
   * the replica would acknowledge entries and rows that it no longer has.
   */
  isOutdated: boolean;
}

export class LogWriter implements StoredWaiter {
  readonly #context: GroupsContext;
  readonly #host: LogWriterHost;
  readonly #store: LogStore;
  readonly #retention: Retention;
  #applied = 0;
  /** When an entry was last applied. */
  #appliedAt = 0;
  /** The end of the last pause of more than `rowsWaitMs` between entries, and the value of `applied` then. */
  #pause: { readonly endedAt: number; readonly applied: number } = { endedAt: 0, applied: 0 };
  #failure: CodedError | undefined = undefined;
  #failingSince = 0;
  #storedHeader: LogHeader | undefined = undefined;
  /** The write batch that this writer has joined, until it is submitted. */
  #batch: WriteBatch | undefined = undefined;
  /** The bytes of the rows that this writer has merged into `#batch`. */
  #batchBytes = 0;
  #writing: WriteInFlight | undefined = undefined;
  #checkpointIndex: number = checkpointDue;
  #checkpointAt = 0;
  #retryAt = 0;

  constructor(environment: Environment, host: LogWriterHost, store: LogStore, retention: Retention) {
    this.#context = environment.context;
    this.#host = host;
    this.#store = store;
    this.#retention = retention;
  }

  /** The index up to which the rows of the entries are merged into the node's key space. They may not be stored yet. */
  get applied(): number {
    return this.#applied;
  }

  /** The highest index that may be applied. A group of one applies an entry in the write batch that commits it. */
  get applyLimit(): number {
    const { log, isSole } = this.#host;
    return isSole ? log.entries.last.index : log.commit;
  }

  /** The index of the stored checkpoint, or a negative number if a new checkpoint is due. */
  get checkpointIndex(): number {
    return this.#checkpointIndex;
  }

  /** The error of the last write batch, if that has failed. */
  get failure(): CodedError | undefined {
    return this.#failure;
  }

  /** When the current series of failed write batches began, in monotonic milliseconds. */
  get failingSince(): number {
    return this.#failingSince;
  }

  /** The header on disk. */
  get storedHeader(): LogHeader | undefined {
    return this.#storedHeader;
  }

  // Startup, skipped entries and data loss.

  /** Continues from a stored log. Call it once the log has its commit index. */
  resume({ header, checkpoint }: StoredLog): void {
    assert(
      this.#storedHeader === undefined && this.#writing === undefined,
      'a log resumes before its first write',
    );
    const { log } = this.#host;
    this.#storedHeader = header;
    this.#checkpointIndex = checkpoint.position.index;
    this.#applied = Math.min(header.applied, log.commit);
    log.storedApplied = this.#applied;
  }

  /** Has the next write include a checkpoint. */
  requireCheckpoint(): void {
    this.#checkpointIndex = checkpointDue;
  }

  /** Continues after the log has skipped to a leader's checkpoint. */
  skipToCommit(): void {
    this.#applied = this.#host.log.commit;
    this.requireCheckpoint();
    if (this.#writing !== undefined) this.#writing.isOutdated = true;
  }

  /** Stores and applies all entries in memory again, because the disk may have lost any of them or their rows. */
  rewriteEntries(): void {
    const { log } = this.#host;
    const { index } = log.entries.evicted;
    this.#applied = index;
    log.storedApplied = index;
    log.entries.stored = index;
    if (this.#writing !== undefined) this.#writing.isOutdated = true;
  }

  /** Keeps the writer from adding records to the write batch that it has joined. Call it when the group no longer exists. */
  leaveBatch(): void {
    this.#batch = undefined;
  }

  // Applying.

  /**
   * Merges the rows of committed entries into the key space, where reads see them at once. They start no storage write of their own,
   * but wait for another write, for a request that needs them stored, or for a tick; in a busy log, for `rowsWaitMs` first. After a crash
   * meanwhile, the stored header does not count these entries as applied, so the replica applies them again.
   *
   * The rows could be written at once without an fsync, since the entry is durable. But whatever finds a row in storage takes it for
   * durable: the index `stable`, the acknowledgement of a repair, and the comparison that lets tombstones be collected.
   */
  apply(): void {
    const target = this.applyLimit;
    if (this.#applied >= target) return;
    const { entries } = this.#host.log;
    const { replica } = this.#context;
    const now = this.#context.now();
    if (now - this.#appliedAt > rowsWaitMs) this.#pause = { endedAt: now, applied: this.#applied };
    this.#appliedAt = now;
    replica.deferring(() => {
      if (!this.#joinBatch()) return;
      while (this.#applied < target && this.#batchBytes < batchBytesMax) {
        const entry = entries.at(this.#applied + 1);
        for (const { rowKey, row, base } of entry.content.rows) {
          replica.merge(rowKey, row, replica.isInFlight(rowKey) ? this.#rowWaiter : undefined, 'log', base);
          this.#batchBytes += row.length;
        }
        if (this.#batch?.failure !== undefined) return;
        this.#addSources(entry);
        this.#applied++;
      }
    }, this.#waitMsUpTo(target));
    if (this.#applied < target) replica.submitDeferred();
  }

  /** Returns how long the changes up to an entry wait for the next one. After a lone write or burst, that would only delay their fsync. */
  #waitMsUpTo(index: number): number {
    const { endedAt, applied } = this.#pause;
    const isBusy = index - applied >= this.#host.busyEntries && this.#appliedAt - endedAt >= rowsWaitMs;
    return isBusy ? rowsWaitMs : 0;
  }

  /** Lets the engine store the entry's rows as references into its record. The entries of a group of one omit their rows. */
  #addSources(entry: GroupEntry): void {
    if (this.#host.isSole) return;
    if (this.#batch !== undefined) this.#store.addSources(this.#batch, entry);
  }

  /**
   * Learns of the failure of a row that is stored by another write batch than the open one. A merge adds nothing to the open
   * write batch if the one in flight has the row already, for example from anti-entropy. This writer may not have joined that
   * one, and would not learn of its failure. The next header would then count an entry as applied although its row was never
   * stored.
   */
  readonly #rowWaiter: StoredWaiter = {
    stored: (error) => {
      if (error === undefined) return;
      this.#rewindApplied();
      this.#host.schedule();
    },
  };

  /**
   * Sets `applied` back after a failed write, so that the rows which were not stored are merged again. It stops at `evicted`:
   * after a skip to a checkpoint `storedApplied` is 0, but the replica does not have the skipped entries.
   */
  #rewindApplied(): void {
    const { log } = this.#host;
    this.#applied = Math.max(log.storedApplied, log.entries.evicted.index);
  }

  // Storing.

  /** Applies the committed entries, and joins the next write batch if the log has changed. */
  save(): void {
    this.apply();
    const header = this.#writing?.header ?? this.#storedHeader;
    if (header === undefined || this.#hasAwaitedChanges(header)) this.#joinBatch();
    else if (this.#hasNewEntries) this.#joinDeferred(0);
    else if (header.base !== this.#host.log.entries.base) this.#joinDeferred(this.#waitMsUpTo(this.#applied));
  }

  #joinDeferred(waitMs: number): void {
    this.#context.replica.deferring(() => this.#joinBatch(), waitMs);
  }

  /** While a write is in flight, new entries and a due checkpoint can wait, because `stored` schedules another `save`. */
  get #hasNewEntries(): boolean {
    const { entries } = this.#host.log;
    return this.#writing === undefined && entries.stored !== entries.last.index;
  }

  /** Returns true if the log has changes since `header` that justify a write of their own. */
  #hasAwaitedChanges(header: LogHeader): boolean {
    const { log, isComplete } = this.#host;
    if (this.#hasNewEntries && !log.mayStoreLater) return true;
    if (this.#writing === undefined && this.#checkpointIndex === checkpointDue) return true;
    // Newly applied rows justify a write only if a request waits for them. Otherwise they stay in the deferred write batch.
    if (header.applied < Math.min(this.#applied, log.urgentUpTo)) return true;
    return (
      header.promised !== log.promised ||
      header.isComplete !== isComplete ||
      header.isRecovering !== log.isRecovering ||
      header.generation !== this.#context.identity.generation
    );
  }

  /** Joins the open write batch. Returns false if the node accepts no writes now, or the last failure is too recent. */
  #joinBatch(): boolean {
    if (this.#failure !== undefined && this.#context.now() < this.#retryAt) return false;
    const batch = this.#context.replica.metadata.openBatch();
    if (batch instanceof CodedError) {
      if (batch.code !== 'overloaded') this.#failure = batch;
      return false;
    }
    if (batch !== this.#batch) {
      this.#batch = batch;
      this.#batchBytes = 0;
      batch.journals.push(this.#write);
      batch.waiters.push(this);
    }
    return true;
  }

  /**
   * Adds the log's header and unstored entries when the write batch is submitted. The previous write batch has succeeded or failed by
   * then. After a failure, the entries are thus written again, and the header does not count lost rows as applied.
   */
  readonly #write = (writes: StorageWrite[]): void => {
    if (this.#batch === undefined) return;
    this.#batch = undefined;
    const host = this.#host;
    const { log, isSole } = host;
    const { entries } = log;
    const written: GroupEntry[] = [];
    // The entries of a group of one omit their rows. If such an entry were stored before its rows, a crash would lose the write.
    const end = isSole ? this.#applied : entries.last.index;
    let last = Math.max(entries.stored, entries.evicted.index);
    let bytes = 0;
    while (last < end && (bytes < batchBytesMax || isSole)) {
      const entry = entries.at(++last);
      written.push(entry);
      bytes += entry.payload.length;
    }
    this.#retention.newBytes += bytes;
    const header: LogHeader = {
      promised: log.promised,
      base: entries.base,
      evicted: entries.evicted,
      last,
      commit: Math.min(log.commit, last),
      applied: Math.min(this.#applied, last),
      isComplete: host.isComplete,
      isRecovering: log.isRecovering,
      generation: this.#context.identity.generation,
    };
    // A restart rebuilds the group state from the stored checkpoint and the entries after it. A write that drops any of those
    // entries must therefore store a new checkpoint.
    const hasCheckpoint = this.#checkpointIndex < entries.base.index;
    this.#store.write(writes, header, written, hasCheckpoint ? () => host.currentCheckpoint() : undefined);
    this.#writing = {
      header,
      checkpointIndex: hasCheckpoint ? host.stateIndex : undefined,
      isOutdated: false,
    };
    entries.beginWrite(last);
  };

  stored(error: CodedError | undefined): void {
    const { log } = this.#host;
    const writing = this.#writing;
    this.#writing = undefined;
    if (error !== undefined && this.#failure === undefined) this.#failingSince = this.#context.now();
    this.#failure = error;
    this.#host.schedule();
    if (error !== undefined) {
      this.#rewindApplied();
      const now = this.#context.now();
      this.#retryAt = now + Math.min(Math.max(retryMs, now - this.#failingSince), retryMaxMs);
    } else if (writing !== undefined) {
      this.#storedHeader = writing.header;
      this.#store.written(writing.header);
      log.storedPromise = writing.header.promised;
      if (writing.isOutdated) return;
      this.#checkpointIndex = writing.checkpointIndex ?? this.#checkpointIndex;
      log.storedApplied = writing.header.applied;
      log.entries.writeSucceeded();
    }
  }

  /** Renews the checkpoint periodically, which bounds the number of entries that a restart must read. */
  tick(now: number): void {
    this.#store.dropBuffer();
    if (now < this.#checkpointAt || this.#checkpointIndex >= this.#host.log.entries.evicted.index) return;
    this.#checkpointAt = now + checkpointEveryMs;
    this.requireCheckpoint();
  }
}
