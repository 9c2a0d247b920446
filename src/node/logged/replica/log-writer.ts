/**
 * Stores one replica's log, and applies the rows of its committed entries. Both join the node's write batches, so the
 * stored header names exactly the entries whose rows are stored. `group-replica.ts` states the order of the positions.
 *
 * A write has three steps: the writer joins the open batch (`#joinBatch`), encodes the log as it is when that batch is
 * submitted (`#write`), and learns the result (`stored`). It may join the next batch while one is in flight.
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

/** One write batch takes about so many bytes of entries, and as many of rows. */
const batchBytesMax = 1024 * 1024;
/** The pause after a failed write, in milliseconds. */
const retryMs = 100;
const checkpointEveryMs = 1000;
/** As `checkpointIndex`: no stored checkpoint counts, so the next write includes one. */
const checkpointDue = -1;

/** What the writer needs from its replica. */
export interface LogWriterHost {
  readonly log: ReplicatedLog<GroupEntry>;
  readonly isSole: boolean;
  readonly isComplete: boolean;
  /** The index of the last entry that the group state includes. */
  readonly stateIndex: number;
  currentCheckpoint(): Checkpoint;
  /** The writer has something to store, or the log has something to send. */
  schedule(): void;
}

/** This log's part of the write batch in flight. */
interface WriteInFlight {
  readonly header: LogHeader;
  /** The index of its checkpoint, if it has one. */
  readonly checkpointIndex: number | undefined;
  /**
   * The log or the rows were discarded after the write was submitted. Its success must then advance no position, or the
   * replica would acknowledge entries and rows that it no longer has.
   */
  isOutdated: boolean;
}

export class LogWriter implements StoredWaiter {
  readonly #context: GroupsContext;
  readonly #host: LogWriterHost;
  readonly #store: LogStore;
  readonly #retention: Retention;
  #applied = 0;
  #failure: CodedError | undefined = undefined;
  #storedHeader: LogHeader | undefined = undefined;
  /** The write batch that this writer has joined, until it is submitted. */
  #batch: WriteBatch | undefined = undefined;
  /** The bytes of the rows that it has merged into that batch. */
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

  /** The rows of the entries up to here are merged into the node's replica, but possibly not stored yet. */
  get applied(): number {
    return this.#applied;
  }

  /** The highest index that may be applied. A group of one applies an entry in the write batch that commits it. */
  get applyLimit(): number {
    const { log, isSole } = this.#host;
    return isSole ? log.entries.last.index : log.commit;
  }

  /** The index of the stored checkpoint; negative if another is due. */
  get checkpointIndex(): number {
    return this.#checkpointIndex;
  }

  /** Why the last write failed. */
  get failure(): CodedError | undefined {
    return this.#failure;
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

  /** Adds no records to the batch that it has joined. Call it when the group no longer exists. */
  leaveBatch(): void {
    this.#batch = undefined;
  }

  // Applying.

  /** Merges the rows of committed entries. They start no write of their own, unless something waits for them. */
  apply(): void {
    const target = this.applyLimit;
    if (this.#applied >= target) return;
    const { entries } = this.#host.log;
    const { replica } = this.#context;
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
    });
    if (this.#applied < target) replica.submitDeferred();
  }

  /** Lets the engine store the entry's rows as references into its record. The entries of a group of one omit their rows. */
  #addSources(entry: GroupEntry): void {
    if (this.#host.isSole) return;
    if (this.#batch !== undefined) this.#store.addSources(this.#batch, entry);
  }

  /**
   * A merge adds nothing to the open batch if the batch in flight has the row already, for example from anti-entropy. This
   * writer may not have joined that batch, and would not learn of its failure. The next header would then count an entry as
   * applied although its row was never stored.
   */
  readonly #rowWaiter: StoredWaiter = {
    stored: (error) => {
      if (error === undefined) return;
      this.#rewindApplied();
      this.#host.schedule();
    },
  };

  /** Goes back to the rows that are stored. After a skip `storedApplied` is 0, but the skipped entries cannot be applied. */
  #rewindApplied(): void {
    const { log } = this.#host;
    this.#applied = Math.max(log.storedApplied, log.entries.evicted.index);
  }

  // Storing.

  /** Has the next write batch store what has changed. */
  save(): void {
    this.apply();
    if (this.#hasUnsavedChanges) this.#joinBatch();
  }

  get #hasUnsavedChanges(): boolean {
    const { log, isComplete } = this.#host;
    const header = this.#writing?.header ?? this.#storedHeader;
    if (header === undefined) return true;
    // During a write, new entries and a due checkpoint can wait: `stored` schedules the replica, which saves again.
    if (this.#writing === undefined) {
      if (log.entries.stored !== log.entries.last.index) return true;
      if (this.#checkpointIndex === checkpointDue) return true;
    }
    // Applied rows stay in their deferred batch, unless a request waits for them.
    if (header.applied < Math.min(this.#applied, log.urgentUpTo)) return true;
    return (
      header.promised !== log.promised ||
      header.base !== log.entries.base ||
      header.isComplete !== isComplete ||
      header.isRecovering !== log.isRecovering ||
      header.generation !== this.#context.identity.generation
    );
  }

  /** Returns false if no batch takes writes now. */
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

  /** Called when the batch is submitted. The previous one has succeeded or failed by then. */
  readonly #write = (writes: StorageWrite[]): void => {
    if (this.#batch === undefined) return;
    this.#batch = undefined;
    const host = this.#host;
    const { log, isSole } = host;
    const { entries } = log;
    const written: GroupEntry[] = [];
    // The stored entries of a group of one omit their rows, so each must be in the same batch as those rows.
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
    // A restart rebuilds the group state from the checkpoint and the entries after it, so none of those may be dropped.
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
    this.#failure = error;
    this.#host.schedule();
    if (error !== undefined) {
      this.#rewindApplied();
      this.#retryAt = this.#context.now() + retryMs;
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

  /** Renews the checkpoint from time to time, because a restart reads all entries after it. */
  tick(now: number): void {
    this.#store.dropBuffer();
    if (now < this.#checkpointAt || this.#checkpointIndex >= this.#host.log.entries.evicted.index) return;
    this.#checkpointAt = now + checkpointEveryMs;
    this.requireCheckpoint();
  }
}
