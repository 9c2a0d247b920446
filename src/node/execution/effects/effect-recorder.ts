/**
 * Derives a transaction's record for the change feed from what it does to its view, so no command needs code of its own for that. A
 * string is recorded when it is written. A collection is changed in place, and recorded from its undo log when the command ends.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { runToEnd, type Steps, type Stepwise } from '../../../base/steps.ts';
import { DATABASE_COUNT, databaseOf } from '../../../ring/databases.ts';
import type { Collection } from '../../../rows/collection.ts';
import type { RowBody } from '../../../rows/row.ts';
import { RECORD_BYTES_MAX } from '../../api/changes.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { ERROR_BYPASSES_FEED } from '../../cluster/policies/feed-setting.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import { type Savepoint, savepointOf, writeCollectionEffects } from './collection-effects.ts';
import { EffectWriter, type Records } from './effect-writer.ts';
import { writeStringEffects } from './string-effects.ts';

/** The effects of a command with more changes than this are derived in steps. */
const unpausedChangesMax = 256;

export class EffectRecorder {
  /** The encoded records, if there are any. Valid after `end`. */
  records: Records | undefined = undefined;
  readonly #policies: Pick<Policies, 'isInFeed'>;
  readonly #areWritesIndependent: boolean;
  #out = new EffectWriter();
  /** The collections that the running command has opened. */
  #opened: Map<ByteString, Savepoint> | undefined = undefined;
  /** The databases that it has flushed. They are recorded together, so that all of them make one FLUSHALL. */
  #flushed: Set<number> | undefined = undefined;

  /** @param areWritesIndependent each write is a request of its own, and gets a record of its own */
  constructor(policies: Pick<Policies, 'isInFeed'>, areWritesIndependent: boolean) {
    this.#policies = policies;
    this.#areWritesIndependent = areWritesIndependent;
  }

  /** Records a string or a delete. @param before the value from which `after` is derived, if any */
  put(key: ByteString, before: RowBody | undefined, after: RowBody): void {
    if (!this.#policies.isInFeed(key)) return;
    this.#opened?.delete(key);
    if (this.#flushed?.has(databaseOf(key)) === true) return;
    writeStringEffects(this.#out, key, before, after);
    if (this.#areWritesIndependent) this.#out.endRecord();
  }

  /** Call it before a command may change a collection. */
  open(key: ByteString, collection: Collection): void {
    if (this.#opened?.has(key) === true || !this.#policies.isInFeed(key)) return;
    this.#opened ??= new Map();
    this.#opened.set(key, savepointOf(collection));
  }

  /** Records a string's move into chunks as what it means to a client. @param paddedTo its new length, if zeros were appended */
  chunked(key: ByteString, chunks: Collection, paddedTo: number | undefined): void {
    if (!this.#policies.isInFeed(key)) return;
    if (paddedTo !== undefined) this.#out.command('SETRANGE', key, paddedTo - 1, '\x00');
    this.#opened ??= new Map();
    this.#opened.set(key, savepointOf(chunks));
  }

  /** Until the command ends, the view only deletes keys of this database, which the flush covers. */
  flush(database: number): void {
    this.#flushed ??= new Set();
    this.#flushed.add(database);
  }

  /** Forgets all effects so far. */
  discard(): void {
    this.#out = new EffectWriter();
    this.#opened = this.#flushed = undefined;
  }

  /** Returns steps only after a large change of collections. @throws as `Collection.get`. The transaction must then be rolled back */
  endCommand(): Stepwise<void> {
    if (this.#opened === undefined) return this.#writeFlushes();
    let [count, bytes] = [0, 0];
    for (const { collection, changes } of this.#opened.values()) {
      count += collection.changes - changes;
      if (collection.changes > changes) bytes += collection.bytesToWrite;
    }
    const steps = this.#writeCollections(this.#opened);
    return count > unpausedChangesMax || bytes > LARGE_BYTES ? steps : runToEnd(steps);
  }

  *#writeCollections(opened: ReadonlyMap<ByteString, Savepoint>): Steps<void> {
    for (const [key, before] of opened) {
      if (this.#flushed?.has(databaseOf(key)) === true) continue;
      for (const step of writeCollectionEffects(this.#out, key, before)) {
        this.#checkSize();
        yield step;
      }
      // The comparison of two documents has no steps of its own.
      yield;
    }
    this.#writeFlushes();
  }

  /** Ends the command. */
  #writeFlushes(): void {
    const flushed = this.#flushed;
    if (flushed?.size === DATABASE_COUNT) this.#out.write(0, 'FLUSHALL', []);
    else for (const database of flushed ?? []) this.#out.write(database, 'FLUSHDB', []);
    this.#opened = this.#flushed = undefined;
    this.#checkSize();
  }

  #checkSize(): void {
    if (this.#out.length <= RECORD_BYTES_MAX) return;
    const message = `the change feed takes at most ${RECORD_BYTES_MAX} bytes from one command, transaction or script; nothing was written; change less at a time`;
    throw new CodedError('invalid', 'fail', message);
  }

  /**
   * Call it after the last `endCommand`.
   * @param isOrdered a log of linearizable keys commits the transaction
   * @throws CodedError if the feed cannot have its changes
   */
  end(isOrdered: boolean): void {
    this.records = this.#out.end();
    if (this.records !== undefined && !isOrdered) throw ERROR_BYPASSES_FEED;
  }
}
