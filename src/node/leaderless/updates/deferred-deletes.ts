/**
 * Deletes that found no key while nodes that might hold it were unavailable (`unseen-rows.ts`).
 *
 * An immediate tombstone would also remove a collection that the delete never observed, which violates
 * observed-remove semantics. Tombstones of absent keys would also accumulate for as long as a member is down.
 * So the coordinator only remembers the delete's timestamp. If an older string arrives later, by hinted
 * handoff or repair, it writes the tombstone with that timestamp.
 *
 * The table is in memory and bounded. A delete that is evicted from it loses to the write that it did not
 * see.
 */

import { CodedError, caught } from '../../../base/errors.ts';
import type { Policy } from '../../../policy/policy.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import {
  BODY_TOMBSTONE,
  compareRowTimestamp,
  encodeRow,
  encodeTimestamp,
  isTombstone,
  rowTime,
  type TimestampParts,
} from '../../../rows/row.ts';
import { isSiblingsRow } from '../../../rows/siblings.ts';
import { nextTimestamp, timestampNow } from '../../cluster/identity/timestamps.ts';
import { backgroundConcurrency } from '../../runtime/in-flight-requests.ts';
import type { LeaderlessLane } from '../dependencies.ts';
import { QuorumWrite } from '../quorum/quorum-write.ts';

const bytesMax = 16 * 1024 * 1024;
/** The overhead of an entry in addition to its key, in bytes. */
const entryBytes = 150;

/** Unavailable replicas get the tombstone as a hint. */
const policy: Policy = { r: 1, w: 1, strict: false };

const writesInFlightMax = 1024;

export class DeferredDeletes {
  readonly #lane: LeaderlessLane;
  /** Oldest first. */
  readonly #timestamps: Map<RowKey, TimestampParts> = new Map();
  #bytes = 0;
  #writesInFlight = 0;
  readonly #arrived: Set<RowKey> = new Set();

  constructor(lane: LeaderlessLane) {
    this.#lane = lane;
  }

  /** Remembers an acknowledged delete. */
  add(rowKey: RowKey): void {
    this.#remove(rowKey);
    try {
      this.#timestamps.set(rowKey, nextTimestamp(this.#lane.node));
      this.#bytes += rowKey.length + entryBytes;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
    }
  }

  #remove(rowKey: RowKey): void {
    if (this.#timestamps.delete(rowKey)) this.#bytes -= rowKey.length + entryBytes;
  }

  /** Called for every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    if (this.#timestamps.size > 0 && this.#timestamps.has(rowKey)) this.#arrived.add(rowKey);
  }

  tick(): void {
    if (this.#timestamps.size === 0) return;
    const writesMax = backgroundConcurrency(writesInFlightMax, this.#lane.node.limits.requestsMax);
    for (const rowKey of this.#arrived) {
      if (this.#writesInFlight >= writesMax) break;
      this.#arrived.delete(rowKey);
      // This fails if the local row is corrupt. The row arrives again once it is repaired.
      caught(() => this.#apply(rowKey));
    }
    const { horizons } = this.#lane.node.replica;
    for (const [rowKey, { time }] of this.#timestamps) {
      // No replica accepts a tombstone that is behind the fence.
      if (this.#bytes <= bytesMax && time > horizons.fence(rowKeySlot(rowKey))) break;
      this.#remove(rowKey);
    }
  }

  #apply(rowKey: RowKey): void {
    const lane = this.#lane;
    const timestamp = this.#timestamps.get(rowKey);
    const current = lane.node.replica.current(rowKey);
    if (timestamp === undefined || current === undefined || isTombstone(current) || isSiblingsRow(current))
      return;
    this.#remove(rowKey);
    if (compareRowTimestamp(current, encodeTimestamp(timestamp)) > 0) return;
    // No other node has seen the delete's timestamp, so a node with a slower clock can give a later write a
    // lower one. Such a write is recent by both clocks and arrives promptly, so keep it.
    const { clockOffsetMaxMs, requestTimeoutMs } = lane.node.limits;
    const isRecent = rowTime(current) >= timestamp.time - clockOffsetMaxMs;
    if (isRecent && timestampNow(lane.node) < timestamp.time + clockOffsetMaxMs) return;
    const row = encodeRow(rowKey, BODY_TOMBSTONE, timestamp);
    const plan = lane.plans.of(rowKeySlot(rowKey));
    const deadline = lane.node.now() + requestTimeoutMs;
    const request = { rowKey, content: row, plan, policy, deadline };
    this.#writesInFlight++;
    new QuorumWrite(lane, request, () => this.#writesInFlight--).start(true);
  }
}
