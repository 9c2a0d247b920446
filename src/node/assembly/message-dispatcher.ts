/**
 * Handles messages from other members: serves their requests to the local replica, and routes their replies
 * to the in-flight requests that await them.
 */

import type { ByteReader, ByteString } from '../../base/bytes.ts';
import type { ErrorCode } from '../../base/errors.ts';
import { CodedError } from '../../base/errors.ts';
import type { Policy } from '../../policy/policy.ts';
import type { ReadExtent } from '../../ports/storage.ts';
import type { Plan } from '../../quorum/plan.ts';
import { ReadCore } from '../../quorum/read-core.ts';
import { mayListAll } from '../../replica/partition-readiness.ts';
import { horizonOfRow, mergeReadRepair } from '../../replica/read-repair-write.ts';
import type { ReadWaiter, StoredWaiter } from '../../replica/replica.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { isRowKey, rowKeySlot } from '../../rows/key.ts';
import {
  compareTimestamps,
  isRowIntact,
  ROW_HEADER_BYTES,
  type Row,
  rowTimestamp,
  TIMESTAMP_NONE,
  type Timestamp,
  timestampTime,
} from '../../rows/row.ts';
import { isDerivedTimestamp } from '../../rows/siblings.ts';
import type { ForwardHeader, MessageHandler, ScanRow } from '../../wire/messages.ts';
import {
  FORWARD_READ,
  FORWARD_UPDATE,
  FORWARD_WRITE,
  writeCountReply,
  writeReadEqual,
  writeReadFlushedUpTo,
  writeReadRow,
  writeReadTimestamp,
  writeRefused,
  writeScanReply,
} from '../../wire/messages.ts';
import {
  isTooFarAhead,
  losesToFuture,
  observeRow,
  observeTimestamp,
} from '../cluster/identity/timestamps.ts';
import type { FamilyHandler } from '../cluster/peers/handler.ts';
import type { Link } from '../cluster/peers/links.ts';
import { Prefetch } from '../execution/admission/prefetch.ts';
import {
  readReadCall,
  readUpdateCall,
  readWriteCall,
  STATUS_ROW,
  STATUS_SCRIPT_UNKNOWN,
  STATUS_WRITTEN,
} from '../execution/remote/call-codec.ts';
import { PATHS } from '../execution/transactions/transaction.ts';
import type { ForwardedOptions } from '../leaderless/forwarding/forwarded-options.ts';
import { PendingForwardReply } from '../leaderless/forwarding/pending-forward-reply.ts';
import { PendingAcknowledgement } from '../leaderless/quorum/pending-acknowledgement.ts';
import type { Requests } from '../requests/requests.ts';
import type { LocalScans } from '../services/keyspace/local-scans.ts';
import { HASH_SPAN } from '../services/keyspace/slot-order.ts';
import type { NodeLane } from './lane.ts';

/** Returns the policy that the sender determined for a forwarded request. */
function policyOfHeader({
  r,
  w,
  strict,
  leaderless = false,
  siblings,
  siblingsError,
  ttlMs,
}: ForwardHeader): Policy {
  if (!siblings) return { r, w, strict, leaderless, ttlMs };
  return {
    r,
    w,
    strict,
    leaderless,
    ttlMs,
    conflicts: 'siblings',
    siblingsRead: siblingsError ? 'error' : 'newest',
  };
}

/**
 * @throws CodedError `protocol` if a flush mark is a synthetic timestamp of siblings, instead of an issued
 *   one
 */
function checkFlush(timestamp: Timestamp): void {
  if (isDerivedTimestamp(timestamp))
    throw new CodedError('protocol', 'none', 'a flush mark with a synthetic timestamp');
}

export class PeerHandler implements MessageHandler<Link> {
  inSite: (() => PeerHandler) | undefined = undefined;
  readonly #context: NodeLane;
  readonly #requests: Requests;
  readonly #scans: LocalScans;
  /** By family. */
  readonly #handlers: (FamilyHandler | undefined)[] = [];
  readonly #onHandoff: (slot: number) => void;

  /**
   * @param handlers the handlers of the message families
   * @param onHandoff called with the slot of each row that arrives by hinted handoff, before it is stored
   */
  constructor(
    context: NodeLane,
    requests: Requests,
    scans: LocalScans,
    handlers: readonly FamilyHandler[],
    onHandoff: (slot: number) => void,
  ) {
    this.#context = context;
    this.#onHandoff = onHandoff;
    this.#requests = requests;
    this.#scans = scans;
    for (const handler of handlers) this.#handlers[handler.family] = handler;
  }

  family(link: Link, type: number, id: number, reader: ByteReader): void {
    const handler = this.#handlers[Math.floor(type / 10)];
    if (handler === undefined) throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    handler.message(link, type, id, reader);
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
    const isPassed = timestampOnly && !strict && this.#context.replica.holdsNothingAbove(rowKey, timestamp);
    const extent =
      isPrefetched || isPassed ? undefined : this.#coldExtentOf(rowKey, timestamp, isHeaderEnough);
    if (extent !== undefined) {
      const { generation } = link;
      new Prefetch(this.#context, this.#context.now() + timeoutMs, (error) => {
        if (error !== undefined || link.generation !== generation) return;
        this.read(link, id, timeoutMs, timestampOnly, rowKey, timestamp, strict, isHeaderEnough, true);
      }).start(rowKey, extent);
      return;
    }
    const { readiness, plans, replica } = this.#context;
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
    if (!plan.selfIsTarget && !strict) this.#context.hints.read(rowKey, plan.replicas, reply);
    // The leftover rows of a former replica must not count towards a strict quorum.
    else if (!plan.selfIsTarget || !readiness.mayServeRead(slot, strict))
      this.#refuse(link, id, 'unavailable');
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
    const { links, replica } = this.#context;
    const wanted = this.#stillWanted(link, timeoutMs);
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
    const { replica } = this.#context;
    const extent = isHeaderEnough && timestampTime(timestamp) !== 0 ? 'header' : 'value';
    return replica.wouldBlock(rowKey, extent) ? extent : undefined;
  }

  /** A node that is only in the second replica set may have been a fallback node in the previous epoch. */
  #readRowAndHints(rowKey: ByteString, plan: Plan, reply: ReadWaiter): void {
    const { replica, hints, self } = this.#context;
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
    const context = this.#context;
    if (!isRowKey(rowKey) || row.length < ROW_HEADER_BYTES) {
      throw new CodedError('protocol', 'none', 'a WRITE with a malformed row');
    }
    if (isTooFarAhead(context, rowTimestamp(row))) {
      context.counters.rowsRefusedClock++;
      context.log.write('alarm', 'row-refused-clock', {
        peer: link.member.id,
        meaning:
          "a row's timestamp is ahead of this node's clock by more than clockOffsetMaxMs: check both clocks",
      });
      this.#refuse(link, id, 'clock-offset');
      return;
    }
    if (!isRowIntact(rowKey, row)) {
      this.#refuse(link, id, 'corrupt');
      return;
    }
    if (id !== 0 && losesToFuture(context, rowKey, row)) {
      this.#refuse(link, id, 'clock-offset');
      return;
    }
    const pendingReply = id === 0 ? undefined : new PendingAcknowledgement(context, link, id);
    observeRow(context, row);
    if (base === undefined) mergeReadRepair(context.replica, rowKey, row, horizon, pendingReply);
    else context.replica.merge(rowKey, row, pendingReply, 'request', base);
  }

  flushedUpTo(link: Link, id: number, timestamp: Uint8Array, database: number | undefined): void {
    const { links, identity } = this.#context;
    if (compareTimestamps(timestamp, TIMESTAMP_NONE) === 0) {
      const writer = links.writer(link);
      if (writer !== undefined) writeReadTimestamp(writer, id, identity.highest());
      return;
    }
    checkFlush(timestamp);
    if (database !== undefined && database >= DATABASE_COUNT) {
      throw new CodedError('protocol', 'none', `a flush of database ${database}, which does not exist`);
    }
    if (isTooFarAhead(this.#context, timestamp)) this.#refuse(link, id, 'clock-offset');
    else {
      this.#flushUpTo(
        timestamp,
        database,
        id === 0 ? undefined : new PendingAcknowledgement(this.#context, link, id),
      );
    }
  }

  #flushUpTo(timestamp: Timestamp, database: number | undefined, waiter: StoredWaiter | undefined): void {
    observeTimestamp(this.#context, timestamp);
    this.#context.replica.flushUpTo(timestamp, waiter, database);
  }

  #refuse(link: Link, id: number, code: ErrorCode): void {
    const writer = id === 0 ? undefined : this.#context.links.writer(link);
    if (writer !== undefined) writeRefused(writer, id, code);
  }

  readEqual(link: Link, id: number): void {
    this.#context.inFlight.get(id)?.readEqual(link.member.id);
  }

  readTimestamp(link: Link, id: number, timestamp: Uint8Array): void {
    this.#context.inFlight.get(id)?.readTimestamp(link.member.id, timestamp);
  }

  readRow(link: Link, id: number, row: Uint8Array, horizon: number): void {
    if (row.length < ROW_HEADER_BYTES)
      throw new CodedError('protocol', 'none', 'a READ_ROW with a malformed row');
    this.#context.inFlight.get(id)?.readRow(link.member.id, row, horizon);
  }

  readFlushedUpTo(link: Link, id: number, timestamp: Uint8Array): void {
    checkFlush(timestamp);
    this.#context.inFlight.get(id)?.readFlushedUpTo(link.member.id, timestamp);
  }

  stored(link: Link, id: number): void {
    this.#context.inFlight.get(id)?.storedBy(link.member.id);
  }

  refused(link: Link, id: number, code: ErrorCode): void {
    this.#context.inFlight.get(id)?.refusedBy(link.member.id, code);
  }

  ping(link: Link, sequence: number, _wall: number, flushedUpTo: Uint8Array, gossip: ByteReader): void {
    const context = this.#context;
    checkFlush(flushedUpTo);
    if (context.replica.flushes.wouldRaise(flushedUpTo) && !isTooFarAhead(context, flushedUpTo)) {
      this.#flushUpTo(flushedUpTo, undefined, undefined);
    }
    context.links.pinged(link, sequence, gossip, context.now(), context.wall());
  }

  pong(link: Link, sequence: number, wall: number, gossip: ByteReader): void {
    const context = this.#context;
    context.links.pong(link, sequence, wall, gossip, context.now(), context.wall());
  }

  forward(link: Link, header: ForwardHeader, body: ByteReader): void {
    const { timeoutMs, key } = header;
    const { updates } = this.#requests;
    const reply = new PendingForwardReply(this.#context, link, header);
    const requester = header.isExtensible ? reply : undefined;
    const options = {
      policy: policyOfHeader(header),
      timeoutMs,
      requester,
      path: PATHS[header.path ?? 0],
    };
    if (header.kind !== FORWARD_UPDATE) {
      this.#forwardPlain(header, body, options, reply);
      return;
    }
    const call = readUpdateCall(body, this.#context.scripts);
    if (call === undefined) reply.send(undefined, STATUS_SCRIPT_UNKNOWN);
    else {
      updates.update(key, call.operation, call.args, options, true, (error, value, progress) =>
        reply.sendUpdated(error, value, progress),
      );
    }
  }

  /** Handles a forwarded read or blind write. */
  #forwardPlain(
    { kind, key }: ForwardHeader,
    body: ByteReader,
    options: ForwardedOptions,
    reply: PendingForwardReply,
  ): void {
    if (kind === FORWARD_READ) {
      const readOptions = { ...options, isSmallOnly: readReadCall(body) };
      this.#requests.reads.read(key, readOptions, true, (error, row) => reply.send(error, STATUS_ROW, row));
    } else if (kind === FORWARD_WRITE) {
      const { context, ...written } = readWriteCall(body);
      const withContext = context.length === 0 ? options : { ...options, context };
      this.#requests.writes.write(key, written, withContext, true, (error, progress) =>
        reply.send(error, STATUS_WRITTEN, undefined, undefined, progress),
      );
    } else throw new CodedError('protocol', 'none', `FORWARD of unknown kind ${kind}`);
  }

  forwardReply(link: Link, id: number, status: number, body: ByteReader): void {
    this.#context.inFlight.get(id)?.forwardReply(link.member.id, status, body);
  }

  scan(link: Link, id: number, timeoutMs: number, cursor: number, slotEnd: number, count: number): void {
    if (slotEnd > SLOT_COUNT || cursor >= slotEnd * HASH_SPAN) {
      throw new CodedError('protocol', 'none', `a SCAN of slots up to ${slotEnd} from position ${cursor}`);
    }
    if (!this.#context.readiness.mayList(Math.floor(cursor / HASH_SPAN), slotEnd)) {
      this.#refuse(link, id, 'unavailable');
      return;
    }
    const wanted = this.#stillWanted(link, timeoutMs);
    this.#scans.scan(cursor, slotEnd, count, wanted, (error, cursorNext, rows) => {
      if (!wanted()) return;
      const writer = error === undefined ? this.#context.links.writer(link) : undefined;
      if (error !== undefined) this.#refuse(link, id, error.code);
      else if (writer !== undefined) writeScanReply(writer, id, cursorNext, rows);
    });
  }

  /**
   * Returns a function that checks whether the peer still waits: the deadline has not passed and the
   * connection is the same.
   */
  #stillWanted(link: Link, timeoutMs: number): () => boolean {
    const generation = link.generation;
    const deadline = this.#context.now() + timeoutMs;
    return () => link.generation === generation && this.#context.now() < deadline;
  }

  scanReply(link: Link, id: number, cursorNext: number, rows: readonly ScanRow[]): void {
    this.#context.inFlight.get(id)?.scanReply(link.member.id, cursorNext, rows);
  }

  count(link: Link, id: number, timeoutMs: number, ranges: readonly number[]): void {
    const inOrder = ranges.every(
      (bound, i) => bound <= SLOT_COUNT + DATABASE_COUNT && bound >= (ranges[i - 1] ?? 0),
    );
    if (!inOrder || ranges.length % 2 !== 0)
      throw new CodedError('protocol', 'none', 'a COUNT with invalid slot ranges');
    if (!mayListAll(this.#context.readiness, ranges)) {
      this.#refuse(link, id, 'unavailable');
      return;
    }
    const wanted = this.#stillWanted(link, timeoutMs);
    this.#scans.count(ranges, wanted, (error, count) => {
      if (!wanted()) return;
      const writer = error === undefined ? this.#context.links.writer(link) : undefined;
      if (error !== undefined) this.#refuse(link, id, error.code);
      else if (writer !== undefined) writeCountReply(writer, id, count);
    });
  }

  countReply(link: Link, id: number, count: number): void {
    this.#context.inFlight.get(id)?.countReply(link.member.id, count);
  }
}
