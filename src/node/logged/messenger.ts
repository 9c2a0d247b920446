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
import type { Environment, GroupMessages } from './environment.ts';
import { receiveFragment, sendLargeResults } from './large-results.ts';
import type { Group } from './layout.ts';
import type { LeaderDirectory } from './leader-directory.ts';
import type { Members } from './members.ts';
import type { Answer, RequestMessage } from './messages.ts';
import {
  ANSWER,
  FIND_LEADER,
  FRAMES_LOST,
  LOG,
  REPLY_FRAGMENT,
  REQUESTS,
  ROLES,
  readAnswer,
  readRequestMessage,
  refusalOf,
  sendMessage,
  writeAnswer,
  writeRequestMessage,
} from './messages.ts';
import type { Router } from './origin/router.ts';

/** The parts of this node that receive messages. They are constructed after the messenger, which reads these fields only later. */
export interface Recipients {
  readonly environment: Pick<Environment, 'layout'>;
  readonly members: Members;
  readonly router: Router;
  readonly directory: LeaderDirectory;
}

export class Messenger implements GroupMessages {
  readonly #context: GroupsContext;
  readonly #local: Recipients;

  constructor(context: GroupsContext, local: Recipients) {
    this.#context = context;
    this.#local = local;
  }

  receive(link: Link, type: number, frame: ByteReader): void {
    const id = frame.u48();
    const reader = frame.blobReader();
    const from = link.member.id;
    if (type === LOG) {
      const member = this.#local.members.get(id);
      member?.replica.receive(link, reader);
      member?.schedule();
    } else if (type === REQUESTS)
      this.#onRequests(from, id, readRequestMessage(reader, this.#context.scripts));
    else if (type === ANSWER) this.#onAnswer(from, id, readAnswer(reader));
    else if (type === FIND_LEADER) this.#onFind(from, id, reader.f64());
    else if (type === REPLY_FRAGMENT) this.#onFragment(from, id, reader);
    else if (type === FRAMES_LOST) this.#resendTo(link);
    else if (type === ROLES) this.#local.directory.receive(from, reader);
  }

  #onFind(from: NodeId, id: number, suspected: Ballot): void {
    const member = this.#local.members.get(id);
    if (member === undefined) this.sendAnswer(from, id, refusalOf(0));
    else member.findLeader(from, suspected);
  }

  #onRequests(from: NodeId, id: number, message: RequestMessage): void {
    const { self, counters } = this.#context;
    // A forwarded request counts as a request at both nodes, and as a forward at its origin. The requests that a node executes
    // are thus its requests less its forwards.
    for (const { operation } of from === self ? [] : message.attempts) {
      const sharedWrites = sharedWriteCountOf(operation);
      if (sharedWrites > 0) counters.writes += sharedWrites;
      else if (operation?.kind === 'read') counters.reads++;
      else if (operation?.kind === 'write') counters.writes++;
      else if (operation?.kind !== 'control') counters.updates++;
    }
    const member = this.#local.members.get(id);
    if (member === undefined) this.sendAnswer(from, id, refusalOf(0, false, message));
    else member.receive(from, message);
  }

  #onAnswer(from: NodeId, id: number, answer: Answer): void {
    const group = this.#local.environment.layout.groups.get(id);
    if (group !== undefined) this.#local.router.streamOf(group).receive(from, answer);
  }

  #onFragment(from: NodeId, id: number, reader: ByteReader): void {
    // A large reply may take longer than the default timeout to arrive, so each fragment extends that timeout.
    const stream = this.#local.router.streams.get(id);
    const request = reader.u48() === stream?.origin ? stream.find(reader.u48()) : undefined;
    const answer =
      request === undefined || from !== stream?.search.leader ? undefined : receiveFragment(request, reader);
    if (answer !== undefined) stream?.receive(from, answer);
    else if (request !== undefined && request.options.timeoutMs === undefined)
      request.extend(this.#context.limits.requestTimeoutMs);
  }

  sendFind(to: NodeId, { id }: Group, suspected: Ballot): void {
    if (to === this.#context.self) this.#onFind(to, id, suspected);
    else sendMessage(this.#context.links.writerTo(to), FIND_LEADER, id, (writer) => writer.f64(suspected));
  }

  sendRequests(to: NodeId, { id }: Group, message: RequestMessage): void {
    const { self, links, scripts, counters } = this.#context;
    if (to === self) {
      this.#onRequests(to, id, message);
      return;
    }
    for (const { operation } of message.attempts)
      if (operation?.kind !== 'control') counters.forwards += Math.max(1, sharedWriteCountOf(operation));
    sendMessage(links.writerTo(to), REQUESTS, id, (writer) => writeRequestMessage(writer, message, scripts));
  }

  sendAnswer(to: NodeId, id: number, answer: Answer): void {
    const context = this.#context;
    const link = context.links.get(to);
    if (to === context.self) this.#onAnswer(to, id, answer);
    else if (link !== undefined) {
      const small = sendLargeResults(context, link, id, answer);
      sendMessage(context.links.oneWayWriter(link), ANSWER, id, (writer) => writeAnswer(writer, small));
    }
  }

  /**
   * Call it when frames between this node and a peer were lost. They may have held requests or answers of either node, so this node
   * sends its unanswered requests again, and tells the peer to do the same.
   */
  framesLost(link: Link): void {
    sendMessage(this.#context.links.oneWayWriter(link), FRAMES_LOST, 0, () => {});
    this.#resendTo(link);
  }

  #resendTo(link: Link): void {
    const peer = link.member.id;
    this.#local.directory.sendTo(link);
    for (const stream of this.#local.router.streams.values())
      if (stream.search.leader === peer) stream.resend();
  }
}
