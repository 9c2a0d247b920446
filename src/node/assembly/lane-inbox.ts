/**
 * Dispatches the messages of one lane. A peer's request goes to the part that serves it, a reply to the in-flight request that
 * awaits it, and any other message to the handler of its family.
 */

import type { ByteReader, ByteString } from '../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../base/errors.ts';
import { ROW_HEADER_BYTES, type Timestamp } from '../../rows/row.ts';
import type { ForwardHeader, LogProgress, MessageHandler, ScanRow } from '../../wire/messages.ts';
import type { FamilyHandler } from '../cluster/peers/handler.ts';
import type { Link } from '../cluster/peers/links.ts';
import { QuorumResponder } from '../leaderless/quorum/quorum-responder.ts';
import { ForwardedRequests } from '../requests/forwarded-requests.ts';
import { checkFlushMark, KeyspaceResponder } from '../services/keyspace/keyspace-responder.ts';
import type { LocalScans } from '../services/keyspace/local-scans.ts';
import type { NodeLane } from './lane.ts';
import type { Lanes } from './lanes.ts';
import type { Services } from './services.ts';

/**
 * Returns the inbox of the cluster's lane, through which the site lane's inbox is reached.
 * @param startSiteLane see `Lifecycle.startSiteLane`
 */
export function makeInbox(
  lanes: Lanes,
  services: Services,
  startSiteLane: () => NodeLane,
): MessageHandler<Link> {
  const { clusterLane, scans } = lanes;
  let siteInbox: LaneInbox | undefined;
  const inSite = (): LaneInbox => {
    const siteLane = startSiteLane();
    siteInbox ??= new LaneInbox(siteLane, {
      scans,
      handlers: lanes.siteHandlers,
      onHandoff: () => {},
      inSite: undefined,
    });
    return siteInbox;
  };
  return new LaneInbox(clusterLane, {
    scans,
    handlers: services.clusterHandlers,
    onHandoff: (slot) => services.hintDelivered(slot),
    inSite,
  });
}

interface InboxDependencies {
  readonly scans: LocalScans;
  readonly handlers: readonly FamilyHandler[];
  /** See `QuorumResponder`. */
  readonly onHandoff: (slot: number) => void;
  /** Returns the inbox of the site lane. Undefined in that inbox itself. */
  readonly inSite: (() => LaneInbox) | undefined;
}

class LaneInbox implements MessageHandler<Link> {
  readonly inSite: (() => LaneInbox) | undefined;
  readonly #lane: NodeLane;
  readonly #quorums: QuorumResponder;
  readonly #keyspace: KeyspaceResponder;
  readonly #forwarded: ForwardedRequests;
  /** By family. */
  readonly #handlers: (FamilyHandler | undefined)[] = [];

  constructor(lane: NodeLane, { scans, handlers, onHandoff, inSite }: InboxDependencies) {
    this.inSite = inSite;
    this.#lane = lane;
    this.#quorums = new QuorumResponder(lane, onHandoff);
    this.#keyspace = new KeyspaceResponder(lane, scans);
    this.#forwarded = new ForwardedRequests(lane, lane.requests);
    for (const handler of handlers) this.#handlers[handler.family] = handler;
  }

  family(link: Link, type: number, id: number, reader: ByteReader): void {
    const handler = this.#handlers[Math.floor(type / 10)];
    if (handler === undefined) throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    handler.message(link, type, id, reader);
  }

  // Heartbeats.

  ping(link: Link, sequence: number, _wall: number, flushedUpTo: Uint8Array, gossip: ByteReader): void {
    const lane = this.#lane;
    this.#keyspace.learnFlushMark(flushedUpTo);
    lane.node.links.pinged(link, sequence, gossip, lane.node.now(), lane.node.wall());
  }

  pong(link: Link, sequence: number, wall: number, gossip: ByteReader): void {
    const lane = this.#lane;
    lane.node.links.pong(link, sequence, wall, gossip, lane.node.now(), lane.node.wall());
  }

  // Requests.

  read(
    link: Link,
    id: number,
    timeoutMs: number,
    timestampOnly: boolean,
    rowKey: ByteString,
    timestamp: Uint8Array,
    strict: boolean,
    isHeaderEnough: boolean,
  ): void {
    this.#quorums.read(link, id, timeoutMs, timestampOnly, rowKey, timestamp, strict, isHeaderEnough);
  }

  write(link: Link, id: number, rowKey: ByteString, row: Uint8Array, base?: Timestamp): void {
    this.#quorums.write(link, id, rowKey, row, base);
  }

  readRepair(link: Link, id: number, rowKey: ByteString, row: Uint8Array, horizon: number): void {
    this.#quorums.readRepair(link, id, rowKey, row, horizon);
  }

  forward(link: Link, header: ForwardHeader, body: ByteReader): void {
    this.#forwarded.receive(link, header, body);
  }

  scan(
    link: Link,
    id: number,
    timeoutMs: number,
    cursor: number,
    slotEnd: number,
    count: number,
    wall?: number,
  ): void {
    this.#keyspace.scan(link, id, timeoutMs, cursor, slotEnd, count, wall);
  }

  count(link: Link, id: number, timeoutMs: number, ranges: readonly number[]): void {
    this.#keyspace.count(link, id, timeoutMs, ranges);
  }

  survey(link: Link, id: number): void {
    this.#keyspace.survey(link, id);
  }

  flushedUpTo(link: Link, id: number, timestamp: Uint8Array, database: number | undefined): void {
    this.#keyspace.flushedUpTo(link, id, timestamp, database);
  }

  // Replies.

  readEqual(link: Link, id: number): void {
    this.#lane.node.inFlight.get(id)?.readEqual(link.member.id);
  }

  readTimestamp(link: Link, id: number, timestamp: Uint8Array): void {
    this.#lane.node.inFlight.get(id)?.readTimestamp(link.member.id, timestamp);
  }

  readRow(link: Link, id: number, row: Uint8Array, horizon: number): void {
    if (row.length < ROW_HEADER_BYTES)
      throw new CodedError('protocol', 'none', 'a READ_ROW with a malformed row');
    this.#lane.node.inFlight.get(id)?.readRow(link.member.id, row, horizon);
  }

  readFlushedUpTo(link: Link, id: number, timestamp: Uint8Array): void {
    checkFlushMark(timestamp);
    this.#lane.node.inFlight.get(id)?.readFlushedUpTo(link.member.id, timestamp);
  }

  stored(link: Link, id: number): void {
    this.#lane.node.inFlight.get(id)?.storedBy(link.member.id);
  }

  refused(link: Link, id: number, code: ErrorCode): void {
    this.#lane.node.inFlight.get(id)?.refusedBy(link.member.id, code);
  }

  forwardReply(link: Link, id: number, status: number, body: ByteReader): void {
    this.#lane.node.inFlight.get(id)?.forwardReply(link.member.id, status, body);
  }

  scanReply(link: Link, id: number, cursorNext: number, rows: readonly ScanRow[]): void {
    this.#lane.node.inFlight.get(id)?.scanReply(link.member.id, cursorNext, rows);
  }

  countReply(link: Link, id: number, count: number): void {
    this.#lane.node.inFlight.get(id)?.countReply(link.member.id, count);
  }

  surveyReply(link: Link, id: number, logs: readonly LogProgress[]): void {
    this.#lane.node.inFlight.get(id)?.surveyReply(link.member.id, logs);
  }
}
