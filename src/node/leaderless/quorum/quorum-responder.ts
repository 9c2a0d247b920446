/**
 * The replica's side of quorum reads and writes: answers a coordinator's READ, WRITE and READ_REPAIR from the local replica.
 * `quorum-read.ts` and `quorum-write.ts` are the coordinator's side.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { ReadExtent } from '../../../ports/storage.ts';
import type { Plan, PlanCache } from '../../../quorum/plan.ts';
import { ReadCore } from '../../../quorum/read-core.ts';
import type { PartitionReadiness } from '../../../replica/partition-readiness.ts';
import { horizonOfRow, mergeReadRepair } from '../../../replica/read-repair-write.ts';
import type { ReadWaiter } from '../../../replica/replica.ts';
import { isRowKey, rowKeySlot } from '../../../rows/key.ts';
import {
  compareTimestamps,
  isRowIntact,
  ROW_HEADER_BYTES,
  type Row,
  rowTimestamp,
  type Timestamp,
  timestampTime,
} from '../../../rows/row.ts';
import { isDerivedTimestamp } from '../../../rows/siblings.ts';
import {
  writeReadEqual,
  writeReadFlushedUpTo,
  writeReadRow,
  writeReadTimestamp,
  writeRefused,
} from '../../../wire/messages.ts';
import type { PeerRecords } from '../../cluster/identity/peer-records.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import { isTooFarAhead, losesToFuture, observeRow } from '../../cluster/identity/timestamps.ts';
import type { Link } from '../../cluster/peers/links.ts';
import { refuse, stillWanted } from '../../cluster/peers/replies.ts';
import { Prefetch } from '../../execution/admission/prefetch.ts';
import type { Hints } from '../../execution/hints.ts';
import type { InFlightRequests } from '../../runtime/in-flight-requests.ts';
import { PendingAcknowledgement } from './pending-acknowledgement.ts';

export interface QuorumResponderLane {
  readonly node: TimestampContext & {
    readonly readiness: PartitionReadiness;
    readonly hints: Hints;
    readonly peerRecords: PeerRecords;
    readonly inFlight: InFlightRequests;
  };
  readonly plans: PlanCache;
}

/** `MessageHandler` describes the parameters of the public methods. */
export class QuorumResponder {
  readonly #lane: QuorumResponderLane;
  readonly #onHandoff: (slot: number) => void;

  /** @param onHandoff called with the slot of each row that arrives by hinted handoff, before it is stored */
  constructor(lane: QuorumResponderLane, onHandoff: (slot: number) => void) {
    this.#lane = lane;
    this.#onHandoff = onHandoff;
  }

  read(
    link: Link,
    id: number,
    timeoutMs: number,
    timestampOnly: boolean,
    rowKey: ByteString,
    timestamp: Uint8Array,
    strict: boolean,
    isHeaderEnough: boolean,
    isPrefetched = false,
  ): void {
    if (!isRowKey(rowKey)) throw new CodedError('protocol', 'none', 'a READ with an invalid row key');
    const isPassed = timestampOnly && !strict && this.#lane.node.replica.holdsNothingAbove(rowKey, timestamp);
    const extent =
      isPrefetched || isPassed ? undefined : this.#coldExtentOf(rowKey, timestamp, isHeaderEnough);
    if (extent !== undefined) {
      const { generation } = link;
      new Prefetch(this.#lane.node, this.#lane.node.now() + timeoutMs, (error) => {
        if (error !== undefined || link.generation !== generation) return;
        this.read(link, id, timeoutMs, timestampOnly, rowKey, timestamp, strict, isHeaderEnough, true);
      }).start(rowKey, extent);
      return;
    }
    const { plans } = this.#lane;
    const { readiness, replica } = this.#lane.node;
    const slot = rowKeySlot(rowKey);
    const plan = plans.of(slot);
    // The sender may be one epoch ahead or behind, so a member of either replica set answers as a replica.
    const reply = this.#readReply(
      link,
      id,
      timeoutMs,
      timestampOnly,
      timestamp,
      plan.selfIsTarget ? rowKey : undefined,
    );
    // A fallback node answers from its hints.
    if (!plan.selfIsTarget && !strict) this.#lane.node.hints.read(rowKey, plan.replicas, reply);
    // The leftover rows of a former replica must not count towards a strict quorum.
    else if (!plan.selfIsTarget || !readiness.mayServeRead(slot, strict))
      refuse(this.#lane.node.links, link, id, 'unavailable');
    else if (!plan.selfIsReplica && !strict) this.#readRowAndHints(rowKey, plan, reply);
    // The timestamps usually match, and the value need not be read.
    else if (isHeaderEnough && (isPassed || replica.holdsTimestamp(rowKey, timestamp)))
      reply.local(undefined, timestamp, undefined);
    else replica.read(rowKey, reply);
  }

  /**
   * Returns the waiter that answers a READ once the row is durable, unless the peer has given up by then.
   * @param rowKey undefined on a fallback node, which has no horizon to report
   */
  #readReply(
    link: Link,
    id: number,
    timeoutMs: number,
    timestampOnly: boolean,
    theirs: Timestamp,
    rowKey: ByteString | undefined,
  ): ReadWaiter {
    const { links, replica } = this.#lane.node;
    const wanted = stillWanted(this.#lane.node, link, timeoutMs);
    const local: ReadWaiter['local'] = (error, timestamp, row) => {
      const writer = wanted() ? links.oneWayWriter(link) : undefined;
      if (writer === undefined) return;
      const order = compareTimestamps(timestamp, theirs);
      // With siblings, the row with the lesser timestamp may contain versions that the other lacks.
      const mixed = row !== undefined && (isDerivedTimestamp(timestamp) || isDerivedTimestamp(theirs));
      if (error !== undefined) writeRefused(writer, id, error.code);
      else if (order === 0) writeReadEqual(writer, id);
      else if ((order < 0 && !mixed) || timestampOnly) writeReadTimestamp(writer, id, timestamp);
      else if (row === undefined) writeReadFlushedUpTo(writer, id, timestamp);
      else writeReadRow(writer, id, row, rowKey === undefined ? 0 : horizonOfRow(replica, rowKey));
    };
    return { local };
  }

  /** Returns how much of a row to prefetch for a READ, if anything. A row that differs is rare, and may block. */
  #coldExtentOf(rowKey: ByteString, timestamp: Timestamp, isHeaderEnough: boolean): ReadExtent | undefined {
    const { replica } = this.#lane.node;
    const extent = isHeaderEnough && timestampTime(timestamp) !== 0 ? 'header' : 'value';
    return replica.wouldBlock(rowKey, extent) ? extent : undefined;
  }

  /** A node that is only in the second replica set may have been a fallback node in the previous epoch. */
  #readRowAndHints(rowKey: ByteString, plan: Plan, reply: ReadWaiter): void {
    const { replica, hints, self } = this.#lane.node;
    const core = new ReadCore(2, rowKey);
    const local: ReadWaiter['local'] = (error, timestamp, row) => {
      if (error !== undefined) return reply.local(error, timestamp, row);
      core.add(self, timestamp, row);
      if (core.hasQuorum) reply.local(undefined, core.timestamp, core.row);
      else hints.read(rowKey, plan.replicas, { local });
    };
    replica.read(rowKey, { local });
  }

  write(link: Link, id: number, rowKey: ByteString, row: Uint8Array, base?: Timestamp): void {
    this.#store(0, link, id, rowKey, row, base);
  }

  readRepair(link: Link, id: number, rowKey: ByteString, row: Uint8Array, horizon: number): void {
    if (horizon === 0 && isRowKey(rowKey)) this.#onHandoff(rowKeySlot(rowKey));
    this.#store(horizon, link, id, rowKey, row);
  }

  /** @param base the timestamp of the row from which this one was derived, if the writer sent it */
  #store(horizon: number, link: Link, id: number, rowKey: ByteString, row: Row, base?: Timestamp): void {
    const lane = this.#lane;
    if (!isRowKey(rowKey) || row.length < ROW_HEADER_BYTES) {
      throw new CodedError('protocol', 'none', 'a WRITE with a malformed row');
    }
    if (isTooFarAhead(lane.node, rowTimestamp(row))) {
      lane.node.counters.rowsRefusedClock++;
      lane.node.log.write('alarm', 'row-refused-clock', {
        peer: link.member.id,
        meaning:
          "a row's timestamp is ahead of this node's clock by more than clockOffsetMaxMs: check both clocks",
      });
      refuse(lane.node.links, link, id, 'clock-offset');
      return;
    }
    if (!isRowIntact(rowKey, row)) {
      refuse(lane.node.links, link, id, 'corrupt');
      return;
    }
    if (id !== 0 && losesToFuture(lane.node, rowKey, row)) {
      refuse(lane.node.links, link, id, 'clock-offset');
      return;
    }
    const pendingReply = id === 0 ? undefined : new PendingAcknowledgement(lane.node, link, id);
    observeRow(lane.node, row);
    if (base === undefined) mergeReadRepair(lane.node.replica, rowKey, row, horizon, pendingReply);
    else lane.node.replica.merge(rowKey, row, pendingReply, 'request', base);
  }
}
