/**
 * Sends and receives the messages of `messages.ts`. A message to this node itself is delivered at once and is never encoded,
 * so an origin and a leader work alike whether or not they are the same node.
 */

import type { ByteReader } from '../../base/bytes.ts';
import type { Ballot } from '../../log/messages.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { Link } from '../cluster/peers/link.ts';
import { sharedWriteCountOf } from '../execution/transactions/write-many.ts';
import type { GroupsContext } from './context.ts';
import type { GroupMessages } from './environment.ts';
import type { GroupMember } from './group-member.ts';
import { receiveFragment, sendLargeResults } from './large-results.ts';
import type { Group, GroupLayout } from './layout.ts';
import type { LeaderDirectory } from './leader-directory.ts';
import type { Answer, RequestBatch } from './messages.ts';
import {
  ANSWER,
  FIND_LEADER,
  FRAMES_LOST,
  LOG,
  REPLY_FRAGMENT,
  REQUESTS,
  ROLES,
  readAnswer,
  readRequestBatch,
  refusalOf,
  sendMessage,
  writeAnswer,
  writeRequestBatch,
} from './messages.ts';
import type { Router } from './origin/router.ts';

/** The recipients of messages on this node. */
export interface Recipients {
  readonly context: GroupsContext;
  readonly layout: GroupLayout;
  readonly members: ReadonlyMap<number, GroupMember>;
  readonly directory: LeaderDirectory;
}

export class Messenger implements GroupMessages {
  readonly #groups: Recipients;
  readonly #router: Router;

  constructor(groups: Recipients, router: Router) {
    this.#groups = groups;
    this.#router = router;
  }

  receive(link: Link, type: number, frame: ByteReader): void {
    const id = frame.u48();
    const reader = frame.blobReader();
    const from = link.member.id;
    if (type === LOG) {
      const member = this.#groups.members.get(id);
      member?.replica.receive(link, reader);
      member?.schedule();
    } else if (type === REQUESTS)
      this.#onRequests(from, id, readRequestBatch(reader, this.#groups.context.scripts));
    else if (type === ANSWER) this.#onAnswer(from, id, readAnswer(reader));
    else if (type === FIND_LEADER) this.#onFind(from, id, reader.f64());
    else if (type === REPLY_FRAGMENT) this.#onFragment(from, id, reader);
    else if (type === FRAMES_LOST) this.#resendTo(link);
    else if (type === ROLES) this.#groups.directory.receive(from, reader);
  }

  #onFind(from: NodeId, id: number, suspected: Ballot): void {
    const member = this.#groups.members.get(id);
    if (member === undefined) this.sendAnswer(from, id, refusalOf(0));
    else member.findLeader(from, suspected);
  }

  #onRequests(from: NodeId, id: number, batch: RequestBatch): void {
    const { self, counters } = this.#groups.context;
    // A forwarded request counts at both nodes, so that a node's load is its requests less its forwards.
    for (const { operation } of from === self ? [] : batch.attempts) {
      const sharedWrites = sharedWriteCountOf(operation);
      if (sharedWrites > 0) counters.writes += sharedWrites;
      else if (operation?.kind === 'read') counters.reads++;
      else if (operation?.kind === 'write') counters.writes++;
      else if (operation?.kind !== 'control') counters.updates++;
    }
    const member = this.#groups.members.get(id);
    if (member === undefined) this.sendAnswer(from, id, refusalOf(0, false, batch));
    else member.receive(from, batch);
  }

  #onAnswer(from: NodeId, id: number, answer: Answer): void {
    const group = this.#groups.layout.groups.get(id);
    if (group !== undefined) this.#router.streamOf(group).receive(from, answer);
  }

  #onFragment(from: NodeId, id: number, reader: ByteReader): void {
    const stream = this.#router.streams.get(id);
    const request = reader.u48() === stream?.origin ? stream.find(reader.u48()) : undefined;
    const answer =
      request === undefined || from !== stream?.search.leader ? undefined : receiveFragment(request, reader);
    if (answer !== undefined) stream?.receive(from, answer);
    else if (request !== undefined && request.options.timeoutMs === undefined)
      request.extend(this.#groups.context.limits.requestTimeoutMs);
  }

  sendFind(to: NodeId, { id }: Group, suspected: Ballot): void {
    if (to === this.#groups.context.self) this.#onFind(to, id, suspected);
    else
      sendMessage(this.#groups.context.links.writerTo(to), FIND_LEADER, id, (writer) =>
        writer.f64(suspected),
      );
  }

  sendRequests(to: NodeId, { id }: Group, batch: RequestBatch): void {
    const { self, links, scripts, counters } = this.#groups.context;
    if (to === self) {
      this.#onRequests(to, id, batch);
      return;
    }
    for (const { operation } of batch.attempts)
      if (operation?.kind !== 'control') counters.forwards += Math.max(1, sharedWriteCountOf(operation));
    sendMessage(links.writerTo(to), REQUESTS, id, (writer) => writeRequestBatch(writer, batch, scripts));
  }

  sendAnswer(to: NodeId, id: number, answer: Answer): void {
    const { context } = this.#groups;
    const link = context.links.get(to);
    if (to === context.self) this.#onAnswer(to, id, answer);
    else if (link !== undefined) {
      const small = sendLargeResults(context, link, id, answer);
      sendMessage(context.links.oneWayWriter(link), ANSWER, id, (writer) => writeAnswer(writer, small));
    }
  }

  /** The frames may have held requests as well as answers. */
  framesLost(link: Link): void {
    sendMessage(this.#groups.context.links.oneWayWriter(link), FRAMES_LOST, 0, () => {});
    this.#resendTo(link);
  }

  #resendTo(link: Link): void {
    const peer = link.member.id;
    this.#groups.directory.sendTo(link);
    for (const stream of this.#router.streams.values()) if (stream.search.leader === peer) stream.resend();
  }
}
