/**
 * Dispatches the messages of one lane. A peer's request goes to the part that serves it, a reply to the in-flight request that
 * awaits it, and any other message to the handler of its family.
 */

import { CodedError } from '../../base/errors.ts';
import { ROW_HEADER_BYTES } from '../../rows/row.ts';
import type { MessageHandler } from '../../wire/messages.ts';
import { checkFlushMark, learnFlushMark } from '../cluster/identity/peer-flush-marks.ts';
import type { FamilyHandler } from '../cluster/peers/handler.ts';
import type { Link } from '../cluster/peers/links.ts';
import { QuorumResponder } from '../leaderless/quorum/quorum-responder.ts';
import { ForwardedRequests } from '../requests/forwarded-requests.ts';
import { answerFlush } from '../services/keyspace/cluster-flush.ts';
import { KeyspaceResponder } from '../services/keyspace/keyspace-responder.ts';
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
  let siteInbox: MessageHandler<Link> | undefined;
  const inSite = (): MessageHandler<Link> => {
    const siteLane = startSiteLane();
    siteInbox ??= laneInbox(siteLane, scans, lanes.siteHandlers, () => {}, undefined);
    return siteInbox;
  };
  const onHandoff = (slot: number): void => services.hintDelivered(slot);
  return laneInbox(clusterLane, scans, services.clusterHandlers, onHandoff, inSite);
}

/** @param onHandoff see `QuorumResponder` */
function laneInbox(
  lane: NodeLane,
  scans: LocalScans,
  handlers: readonly FamilyHandler[],
  onHandoff: (slot: number) => void,
  inSite: MessageHandler<Link>['inSite'],
): MessageHandler<Link> {
  const { node } = lane;
  const { links, inFlight } = node;
  const quorums = new QuorumResponder(lane, onHandoff);
  const keyspace = new KeyspaceResponder(lane, scans);
  const forwarded = new ForwardedRequests(lane, lane.requests);
  const byFamily: (FamilyHandler | undefined)[] = [];
  for (const handler of handlers) byFamily[handler.family] = handler;

  return {
    inSite,
    family(link, type, id, reader) {
      const handler = byFamily[Math.floor(type / 10)];
      if (handler === undefined) throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
      handler.message(link, type, id, reader);
    },

    // Heartbeats.
    ping(link, sequence, _wall, flushedUpTo, gossip) {
      learnFlushMark(node, flushedUpTo);
      links.pinged(link, sequence, gossip, node.now(), node.wall());
    },
    pong: (link, sequence, wall, gossip) => links.pong(link, sequence, wall, gossip, node.now(), node.wall()),

    // Requests.
    read: quorums.read.bind(quorums),
    write: quorums.write.bind(quorums),
    readRepair: quorums.readRepair.bind(quorums),
    forward: forwarded.receive.bind(forwarded),
    scan: keyspace.scan.bind(keyspace),
    count: keyspace.count.bind(keyspace),
    survey: keyspace.survey.bind(keyspace),
    flushedUpTo: (link, id, timestamp, database) => answerFlush(node, link, id, timestamp, database),

    // Replies.
    readEqual: (link, id) => inFlight.get(id)?.readEqual(link.member.id),
    readTimestamp: (link, id, timestamp) => inFlight.get(id)?.readTimestamp(link.member.id, timestamp),
    readRow(link, id, row, horizon) {
      if (row.length < ROW_HEADER_BYTES)
        throw new CodedError('protocol', 'none', 'a READ_ROW with a malformed row');
      inFlight.get(id)?.readRow(link.member.id, row, horizon);
    },
    readFlushedUpTo(link, id, timestamp) {
      checkFlushMark(timestamp);
      inFlight.get(id)?.readFlushedUpTo(link.member.id, timestamp);
    },
    stored: (link, id) => inFlight.get(id)?.storedBy(link.member.id),
    refused: (link, id, code) => inFlight.get(id)?.refusedBy(link.member.id, code),
    forwardReply: (link, id, status, body) => inFlight.get(id)?.forwardReply(link.member.id, status, body),
    scanReply: (link, id, cursorNext, rows) => inFlight.get(id)?.scanReply(link.member.id, cursorNext, rows),
    countReply: (link, id, count) => inFlight.get(id)?.countReply(link.member.id, count),
    surveyReply: (link, id, logs) => inFlight.get(id)?.surveyReply(link.member.id, logs),
  };
}
