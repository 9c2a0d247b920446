/**
 * Sends pings and indirect probes, answers pings, and measures each peer's delay and clock by its replies. Membership
 * (`src/membership`) chooses the peers of a gossip round, and supplies the gossip. A busy or doubtful link gets further pings.
 */

import type { TimestampOffset } from '../../../causality/timestamp-offset.ts';
import type { Membership } from '../../../membership/membership.ts';
import { FlushMarks } from '../../../replica/flush-marks.ts';
import { writeTimestampOffset } from '../../../wire/clock-messages.ts';
import { writeDelays, writeGossipHeard, writeGossipProbe } from '../../../wire/gossip-messages.ts';
import { writePingHeader, writePongHeader } from '../../../wire/messages.ts';
import type { NodeLimits } from '../../api/options.ts';
import type { Detours } from './detours.ts';
import type { Link } from './link.ts';
import type { OutgoingFrames } from './outgoing-frames.ts';
import type { SlowMembers } from './slow-members.ts';

/** The messages per heartbeat interval from which a link gets a ping in each interval. On a quieter link, pings would be much of the traffic. */
const busyLinkMessagesMin = 16;

export interface ProbeDependencies {
  readonly frames: OutgoingFrames;
  readonly membership: Pick<Membership, 'writeGossip'>;
  readonly slow: SlowMembers;
  readonly transport: Pick<Detours, 'suspect'>;
  readonly limits: NodeLimits;
  readonly offset: TimestampOffset;
}

export class Probes {
  readonly #deps: ProbeDependencies;
  #sequence = 0;
  /** When `Link.recentMessages` is next reset. */
  #intervalEndsAt = 0;
  /** Values as of the last tick, for use in a PING. */
  wall = 0;
  flushes: FlushMarks = new FlushMarks();

  constructor(deps: ProbeDependencies) {
    this.#deps = deps;
  }

  ping(link: Link, now: number): void {
    const { frames, membership, limits } = this.#deps;
    this.sendOffset(link);
    const writer = frames.writer(link);
    if (writer === undefined) return;
    this.#sequence = (this.#sequence + 1) >>> 0;
    link.pingSequence = this.#sequence;
    link.pingFrameSequence = link.frameSequence + 1;
    link.clock.pingSent(this.#sequence, now);
    link.delay.pingSent(this.#sequence, now, 0.75 * limits.heartbeatIntervalMs);
    const at = writePingHeader(writer, this.#sequence, this.wall, this.flushes.least);
    membership.writeGossip(writer, link.number);
    writer.blobEnd(at);
    this.flushes.writeLaterMarks(writer);
  }

  /** Sends the timestamp offset, if it is nonzero. */
  sendOffset(link: Link): void {
    const { frames, offset } = this.#deps;
    const writer = offset.ms === 0 ? undefined : frames.writer(link);
    if (writer !== undefined) writeTimestampOffset(writer, offset);
  }

  /** Asks `via` to ping `target`, and to report a reply. */
  requestPing(via: Link, target: Link): void {
    const writer = this.#deps.frames.writer(via);
    if (writer !== undefined) writeGossipProbe(writer, target.member.id);
  }

  /** Reports to `requester` that `target` has replied. */
  confirm(requester: Link, target: Link): void {
    const writer = this.#deps.frames.writer(requester);
    if (writer !== undefined) writeGossipHeard(writer, target.member.id);
  }

  answerPing(link: Link, sequence: number, wall: number): void {
    const { frames, membership, slow } = this.#deps;
    const writer = frames.writer(link);
    if (writer === undefined) return;
    writeDelays(writer, slow.own);
    const at = writePongHeader(writer, sequence, wall);
    membership.writeGossip(writer, link.number);
    writer.blobEnd(at);
  }

  /** @param sinceTickMs the time since the previous tick */
  tick(links: Iterable<Link>, now: number, sinceTickMs: number): void {
    const isNewInterval = now >= this.#intervalEndsAt;
    if (isNewInterval) this.#intervalEndsAt = now + this.#deps.limits.heartbeatIntervalMs;
    for (const link of links) if (link.up) this.#measure(link, now, sinceTickMs, isNewInterval);
  }

  /**
   * Keeps the delay of a busy or doubtful link current, because gossip pings only two peers in each round. A late reply starts
   * the search for a detour.
   */
  #measure(link: Link, now: number, sinceTickMs: number, isNewInterval: boolean): void {
    const { slow, transport, limits } = this.#deps;
    const { heartbeatIntervalMs, silenceMaxMs } = limits;
    const { delay } = link;
    if (sinceTickMs > heartbeatIntervalMs / 2) delay.creditPause(sinceTickMs, now);
    const isLate = now - delay.unansweredSince > slow.floorMs + delay.distanceMs;
    if (isLate) transport.suspect(link.member.id);
    if (isLate || delay.latest.unexplainedMs > slow.floorMs || link.recentMessages >= busyLinkMessagesMin)
      delay.watchedUntil = now + silenceMaxMs;
    if (isNewInterval) link.recentMessages = 0;
    // Wait a little longer than a gossip round. If gossip pings this peer in every round, as in a small cluster, its
    // pings are the samples, and no extra one is sent.
    const isPingDue = now < delay.watchedUntil && now - delay.sampledAt >= 1.25 * heartbeatIntervalMs;
    if (isPingDue && link.live) this.ping(link, now);
  }
}
