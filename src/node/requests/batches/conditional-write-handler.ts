/**
 * The replica's side of a conditional write (`conditional-write.ts`). It compares its rows with the
 * timestamps that the coordinator read, and stores either all of the new rows or none. Also dispatches OVER,
 * which is in the same message family.
 */

import type { ByteReader, ByteString } from '../../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import { AllStored } from '../../../replica/all-stored.ts';
import { isRowKey, rowKeySlot } from '../../../rows/key.ts';
import {
  compareStamps,
  isRowIntact,
  ROW_HEADER_BYTES,
  type Row,
  rowStamp,
  STAMP_BYTES,
  STAMP_NONE,
  type Stamp,
} from '../../../rows/row.ts';
import { isMade, isSiblingsRow } from '../../../rows/siblings.ts';
import { GUARDED, type GuardedKey, OVER, readGuarded } from '../../../wire/guard-messages.ts';
import { FAMILY_GUARDED, writeReadEqual, writeReadStamp, writeRefused } from '../../../wire/messages.ts';
import type { FamilyHandler } from '../../peers/handler.ts';
import type { Link } from '../../peers/links.ts';
import { isTooFarAhead, type NodeContext, observeRow } from '../../shared/context.ts';
import { OwedStored } from '../../shared/owed-stored.ts';

type WriteOver = (link: Link, id: number, rowKey: ByteString, row: Row, base: Stamp) => void;

export class GuardHandler implements FamilyHandler {
  readonly family: number = FAMILY_GUARDED;
  readonly #context: NodeContext;
  readonly #write: WriteOver;

  /** @param write stores a row like an ordinary WRITE */
  constructor(context: NodeContext, write: WriteOver) {
    this.#context = context;
    this.#write = write;
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === OVER) {
      const rowKey = reader.text();
      const base = reader.raw(STAMP_BYTES);
      this.#write(link, id, rowKey, reader.blob(), base);
      return;
    }
    if (type !== GUARDED) throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    const keys = readGuarded(reader);
    for (const { rowKey, row } of keys) {
      if (!isRowKey(rowKey) || (row !== undefined && row.length < ROW_HEADER_BYTES))
        throw new CodedError('protocol', 'none', 'a GUARDED with a malformed row');
    }
    const context = this.#context;
    const answer = this.#judge(keys);
    if (answer === undefined) {
      this.#take(keys, link, id);
      return;
    }
    const writer = context.links.writer(link);
    if (writer === undefined) return;
    if (typeof answer === 'string') writeRefused(writer, id, answer);
    else writeReadStamp(writer, id, answer);
  }

  /**
   * Checks the preconditions. Returns the conflicting timestamp, an error code if this node cannot check, or
   * undefined if they hold.
   */
  #judge(keys: readonly GuardedKey[]): Stamp | ErrorCode | undefined {
    const { plans, readiness, replica } = this.#context;
    for (const { rowKey, base, row } of keys) {
      const slot = rowKeySlot(rowKey);
      if (!plans.of(slot).selfIsReplica) return 'unavailable';
      if (!readiness.isWhole && !readiness.mayAnswer(slot, false)) return 'unavailable';
      if (row !== undefined && isTooFarAhead(this.#context, rowStamp(row))) return 'clock-offset';
      if (row !== undefined && !isRowIntact(rowKey, row)) return 'unavailable';
      try {
        // Fast path: the timestamps usually match, and the value need not be read.
        if (replica.holdsStamp(rowKey, base)) continue;
        const held = replica.held(rowKey);
        const stamp = held === undefined ? replica.flushes.of(rowKey) : rowStamp(held);
        if (!isCovered(stamp, base, row)) return stamp;
      } catch (error) {
        if (!(error instanceof CodedError)) throw error;
        return 'unavailable';
      }
    }
    return undefined;
  }

  #take(keys: readonly GuardedKey[], link: Link, id: number): void {
    const context = this.#context;
    const written = keys.filter(({ row }) => row !== undefined);
    if (written.length === 0) {
      const writer = context.links.writer(link);
      if (writer !== undefined) writeReadEqual(writer, id);
      return;
    }
    const owed = new OwedStored(context, link, id);
    const waiter = written.length === 1 ? owed : new AllStored(written.length, owed);
    for (const { rowKey, base, row } of written) {
      observeRow(context, row!);
      context.replica.merge(rowKey, row!, waiter, 'request', isSiblingsRow(row!) ? base : undefined);
    }
  }
}

/**
 * Returns true if a coordinator that read `base` and computed `row` has seen everything stored under `stamp`.
 */
function isCovered(stamp: Stamp, base: Stamp, row: Uint8Array | undefined): boolean {
  const order = compareStamps(stamp, base);
  if (order === 0) return true;
  // The new row may already have arrived by another route. With siblings, a greater timestamp does not imply
  // that it subsumes a lesser one.
  if (order > 0) return row !== undefined && compareStamps(stamp, rowStamp(row)) === 0;
  return compareStamps(stamp, STAMP_NONE) === 0 || (!isMade(stamp) && !isMade(base));
}
