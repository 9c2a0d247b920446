/**
 * The replica's side of a conditional write (`conditional-write.ts`). It compares its rows with the
 * timestamps that the coordinator read, and stores either all of the new rows or none. Members on
 * protocol 6 also send it for updates. Also dispatches OVER,
 * which is in the same message family.
 */

import type { ByteReader, ByteString } from '../../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import { AllStored } from '../../../replica/all-stored.ts';
import { isRowKey, rowKeySlot } from '../../../rows/key.ts';
import {
  compareTimestamps,
  isRowIntact,
  ROW_HEADER_BYTES,
  type Row,
  rowTimestamp,
  TIMESTAMP_BYTES,
  type Timestamp,
} from '../../../rows/row.ts';
import { isSiblingsRow } from '../../../rows/siblings.ts';
import {
  CONDITIONAL_WRITE,
  type ConditionalKey,
  OVER,
  readConditionalWrite,
} from '../../../wire/conditional-write-messages.ts';
import {
  FAMILY_CONDITIONAL_WRITES,
  writeReadEqual,
  writeReadTimestamp,
  writeRefused,
} from '../../../wire/messages.ts';
import { isSubsumed } from '../../consensus/preconditions.ts';
import type { FamilyHandler } from '../../peers/handler.ts';
import type { Link } from '../../peers/links.ts';
import { isTooFarAhead, type NodeContext, observeRow } from '../../shared/context.ts';
import { PendingAcknowledgement } from '../../shared/pending-acknowledgement.ts';

type OverwriteRow = (link: Link, id: number, rowKey: ByteString, row: Row, base: Timestamp) => void;

export class ConditionalWriteHandler implements FamilyHandler {
  readonly family: number = FAMILY_CONDITIONAL_WRITES;
  readonly #context: NodeContext;
  readonly #write: OverwriteRow;

  /** @param write stores a row like an ordinary WRITE */
  constructor(context: NodeContext, write: OverwriteRow) {
    this.#context = context;
    this.#write = write;
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === OVER) {
      const rowKey = reader.text();
      const base = reader.raw(TIMESTAMP_BYTES);
      this.#write(link, id, rowKey, reader.blob(), base);
      return;
    }
    if (type !== CONDITIONAL_WRITE)
      throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    const keys = readConditionalWrite(reader);
    for (const { rowKey, row } of keys) {
      if (!isRowKey(rowKey) || (row !== undefined && row.length < ROW_HEADER_BYTES))
        throw new CodedError('protocol', 'none', 'a CONDITIONAL_WRITE with a malformed row');
    }
    const context = this.#context;
    const rejection = this.#validate(keys);
    if (rejection === undefined) {
      this.#store(keys, link, id);
      return;
    }
    const writer = context.links.writer(link);
    if (writer === undefined) return;
    if (typeof rejection === 'string') writeRefused(writer, id, rejection);
    else writeReadTimestamp(writer, id, rejection);
  }

  /**
   * Checks the preconditions. Returns the conflicting timestamp, an error code if this node cannot check, or
   * undefined if they hold.
   */
  #validate(keys: readonly ConditionalKey[]): Timestamp | ErrorCode | undefined {
    const { plans, readiness, records, replica } = this.#context;
    for (const { rowKey, base, row } of keys) {
      const slot = rowKeySlot(rowKey);
      if (!plans.of(slot).selfIsReplica || records.hasUnappliedWrite(rowKey)) return 'unavailable';
      if (!readiness.servesAllReads && !readiness.mayServeRead(slot, false)) return 'unavailable';
      if (row !== undefined && isTooFarAhead(this.#context, rowTimestamp(row))) return 'clock-offset';
      if (row !== undefined && !isRowIntact(rowKey, row)) return 'unavailable';
      try {
        // Fast path: the timestamps usually match, and the value need not be read.
        if (replica.holdsTimestamp(rowKey, base)) continue;
        const current = replica.current(rowKey);
        const timestamp = current === undefined ? replica.flushes.of(rowKey) : rowTimestamp(current);
        // The new row may already have arrived by another route.
        const isOwn = row !== undefined && compareTimestamps(timestamp, rowTimestamp(row)) === 0;
        if (!isOwn && !isSubsumed(timestamp, base)) return timestamp;
      } catch (error) {
        if (!(error instanceof CodedError)) throw error;
        return 'unavailable';
      }
    }
    return undefined;
  }

  #store(keys: readonly ConditionalKey[], link: Link, id: number): void {
    const context = this.#context;
    const written = keys.filter(({ row }) => row !== undefined);
    if (written.length === 0) {
      const writer = context.links.writer(link);
      if (writer !== undefined) writeReadEqual(writer, id);
      return;
    }
    const reply = new PendingAcknowledgement(context, link, id);
    const waiter = written.length === 1 ? reply : new AllStored(written.length, reply);
    for (const { rowKey, base, row } of written) {
      observeRow(context, row!);
      context.replica.merge(rowKey, row!, waiter, 'request', isSiblingsRow(row!) ? base : undefined);
    }
  }
}
