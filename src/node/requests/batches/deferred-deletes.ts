/**
 * Deletes that found no key while the nodes that might hold it could not be asked (`unseen-rows.ts`).
 *
 * A tombstone written at once would also remove a collection that the delete has not seen, which collections promise not to allow, and
 * tombstones of absent keys would pile up for as long as a member is away. So the coordinator only remembers the timestamp of the delete.
 * If an older string reaches it later, by a hint or by repair, it writes the tombstone under that timestamp.
 *
 * The table is in memory and bounded. A delete that is dropped from it loses to the write that it did not see.
 */

import { CodedError } from '../../../base/errors.ts';
import type { Policy } from '../../../coordinator/policy.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import {
  BODY_TOMBSTONE,
  compareRowStamp,
  encodeRow,
  encodeStamp,
  isTombstone,
  rowTime,
  type StampParts,
} from '../../../rows/row.ts';
import { isSiblingsRow } from '../../../rows/siblings.ts';
import { type NodeContext, timestampNow } from '../../shared/context.ts';
import { nextStamp, WriteFlight } from '../quorum/quorum-write.ts';

const bytesMax = 16 * 1024 * 1024;
/** What an entry takes beside its key, bytes. */
const entryBytes = 150;

/** Replicas that are away get the tombstone as a hint. */
const policy: Policy = { r: 1, w: 1, strict: false };

export class DeferredDeletes {
  readonly #context: NodeContext;
  /** Oldest first. */
  readonly #stamps: Map<RowKey, StampParts> = new Map();
  #bytes = 0;
  readonly #arrived: Set<RowKey> = new Set();

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Remembers an acknowledged delete. */
  add(rowKey: RowKey): void {
    this.#remove(rowKey);
    try {
      this.#stamps.set(rowKey, nextStamp(this.#context, 'takes no writes', 'written'));
      this.#bytes += rowKey.length + entryBytes;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
    }
  }

  #remove(rowKey: RowKey): void {
    if (this.#stamps.delete(rowKey)) this.#bytes -= rowKey.length + entryBytes;
  }

  /** Told of every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    if (this.#stamps.size > 0 && this.#stamps.has(rowKey)) this.#arrived.add(rowKey);
  }

  tick(): void {
    if (this.#stamps.size === 0) return;
    for (const rowKey of this.#arrived) {
      this.#arrived.delete(rowKey);
      try {
        this.#apply(rowKey);
      } catch (error) {
        // The row is damaged here, and arrives again when it is repaired.
        if (!(error instanceof CodedError)) throw error;
      }
    }
    const { horizons } = this.#context.replica;
    for (const [rowKey, { time }] of this.#stamps) {
      // Behind the fence no replica would take the tombstone.
      if (this.#bytes <= bytesMax && time > horizons.fence(rowKeySlot(rowKey))) break;
      this.#remove(rowKey);
    }
  }

  #apply(rowKey: RowKey): void {
    const context = this.#context;
    const stamp = this.#stamps.get(rowKey);
    const held = context.replica.held(rowKey);
    if (stamp === undefined || held === undefined || isTombstone(held) || isSiblingsRow(held)) return;
    this.#remove(rowKey);
    if (compareRowStamp(held, encodeStamp(stamp)) > 0) return;
    // No other node has seen the timestamp of the delete, so one with a slower clock can stamp a later write below it. Such a write
    // is recent by both clocks, and arrives at once.
    const { clockOffsetMaxMs, requestTimeoutMs } = context.limits;
    const isRecent = rowTime(held) >= stamp.time - clockOffsetMaxMs;
    if (isRecent && timestampNow(context) < stamp.time + clockOffsetMaxMs) return;
    const row = encodeRow(rowKey, BODY_TOMBSTONE, stamp);
    const plan = context.plans.of(rowKeySlot(rowKey));
    const deadline = context.now() + requestTimeoutMs;
    const request = { rowKey, body: BODY_TOMBSTONE, row, plan, policy, deadline, seen: undefined };
    new WriteFlight(context, request, () => {}).start(true);
  }
}
