/**
 * Waits until this node has stored the writes that its live peers have sent it so far.
 *
 * A count asks one replica of each partition, which need not be in the quorum of an acknowledged write. But the write's
 * coordinator has sent or queued it for every replica, and links are ordered, so it arrives before that peer's reply to
 * any later request. The request is a COUNT without ranges.
 */

import { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { writeCount } from '../../../wire/messages.ts';
import { hasWaitedForSlow } from '../../cluster/peers/slow-waits.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import type { KeyspaceLane } from './dependencies.ts';

const errorBehind = new CodedError('unavailable', 'none', 'this node has failed to store recent writes');

export class WriteBarrier extends InFlightRequest {
  readonly #lane: KeyspaceLane;
  readonly #proceed: (error?: CodedError) => void;
  readonly #waiting: Set<NodeId> = new Set();
  readonly #beganAt: number;

  constructor(lane: KeyspaceLane, proceed: (error?: CodedError) => void) {
    super(lane.node.now() + lane.node.limits.requestTimeoutMs / 2);
    this.#lane = lane;
    this.#proceed = proceed;
    this.#beganAt = lane.node.now();
  }

  start(): void {
    const { topology } = this.#lane;
    const { inFlight, links, self } = this.#lane.node;
    inFlight.add(this);
    this.#waiting.add(self);
    for (const link of inFlight.closed ? [] : links.all()) {
      const writer = link.live && topology.has(link.member.id) ? links.writer(link) : undefined;
      if (writer === undefined) continue;
      this.#waiting.add(link.member.id);
      writeCount(writer, this.id, this.deadline - this.#lane.node.now(), []);
    }
    this.countReply(self);
  }

  override countReply(peer: NodeId): void {
    if (this.#waiting.delete(peer) && this.#waiting.size === 0) this.expire();
  }

  override tick(now: number): void {
    if (hasWaitedForSlow(this.#lane.node.links, this.#waiting, now - this.#beganAt, 'brief')) this.expire();
  }

  override refusedBy(peer: NodeId): void {
    this.countReply(peer);
  }

  override peerLost(peer: NodeId): void {
    this.countReply(peer);
  }

  /** The lost frames may have held writes too, which hints and anti-entropy replace. */
  override framesLost(peer: NodeId): void {
    this.countReply(peer);
  }

  override expire(): void {
    const { groups } = this.#lane;
    const { inFlight } = this.#lane.node;
    this.#waiting.clear();
    inFlight.remove(this);
    // The survey that chose this replica may have come just before its disk filled up. Another replica must count then. An older
    // failure was known to the survey, which has found no better replica.
    const surveyedAfter = this.#beganAt - this.#lane.node.limits.requestTimeoutMs;
    groups.unapplied.afterApplied((error) =>
      this.#proceed(
        error ?? (groups.unapplied.hasFallenBehindSince(surveyedAfter) ? errorBehind : undefined),
      ),
    );
  }
}
