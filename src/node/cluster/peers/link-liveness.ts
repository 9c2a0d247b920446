/**
 * Decides which members are live, and resets the connections that have stalled.
 *
 * A member is *live* if the outgoing connection to it is open, it has been heard since then, and membership (`src/membership`) has
 * no reason to avoid it. Each side opens its own connection, so a peer that has not been heard might receive a request and be unable
 * to reply. Liveness only routes requests; it never changes replica sets.
 */

import type { Membership, PeerView } from '../../../membership/membership.ts';
import type { Log } from '../../../ports/log.ts';
import type { Transport } from '../../../ports/transport.ts';
import type { NodeLimits } from '../../api/options.ts';
import type { Link } from './link.ts';

export interface LivenessDependencies {
  readonly membership: Pick<Membership, 'heard' | 'isAvoided' | 'expectReply'>;
  readonly transport: Pick<Transport, 'reset'>;
  readonly limits: NodeLimits;
  readonly log: Log;
  /** Called when `link.live` changes. */
  changed(link: Link): void;
}

export class LinkLiveness {
  readonly #deps: LivenessDependencies;

  constructor(deps: LivenessDependencies) {
    this.#deps = deps;
  }

  opened(link: Link, now: number): void {
    link.up = true;
    link.heardAt = now;
    link.resetAt = now;
  }

  closed(link: Link, reason: string): void {
    link.up = false;
    link.answers = false;
    this.#setLive(link, false, reason);
  }

  /** Records that a frame arrived from the peer. */
  heard(link: Link, now: number): void {
    const { membership } = this.#deps;
    link.heardAt = now;
    link.awaitsReply = false;
    membership.heard(link.number, now);
    if (!link.up || link.answers) return;
    link.answers = true;
    this.#setLive(link, !membership.isAvoided(link.number), 'connected');
  }

  /** Adopts membership's verdict on a peer. */
  verdictChanged(link: Link, { status, avoided, phi, incarnation }: PeerView, now: number): void {
    if (status !== link.status) {
      const fields = { peer: link.member.id, phi: Math.round(phi * 10) / 10, incarnation };
      this.#deps.log.write(status === 'down' ? 'warn' : 'info', `member-${status}`, fields);
      link.status = status;
    }
    const silence = Math.round(now - link.heardAt);
    const reason = status === 'left' ? 'it announced its shutdown' : `no answer, silent for ${silence} ms`;
    this.#setLive(link, link.answers && !avoided, avoided ? reason : 'responding again');
  }

  #setLive(link: Link, live: boolean, reason: string): void {
    if (link.live === live) return;
    link.live = live;
    this.#deps.log.write(live ? 'info' : 'warn', live ? 'peer-live' : 'peer-lost', {
      peer: link.member.id,
      reason,
    });
    this.#deps.changed(link);
  }

  /**
   * Call it for each open connection.
   * @param localPauseMs how long this node was paused. The peers' frames are still unread, so that does not count as their silence.
   */
  tick(link: Link, now: number, localPauseMs: number): void {
    if (localPauseMs > 0) link.heardAt = Math.min(now, link.heardAt + localPauseMs);
    if (link.awaitsReply) {
      link.awaitsReply = false;
      this.#deps.membership.expectReply(link.number, now);
    }
    // A peer that announced its shutdown still replies to earlier requests.
    if (!link.live && link.status !== 'left') this.#reconnectIfStalled(link, now);
  }

  /**
   * Reconnects to an unresponsive peer. After a network partition heals, an old TCP connection can stall for
   * seconds.
   */
  #reconnectIfStalled(link: Link, now: number): void {
    const { silenceMaxMs } = this.#deps.limits;
    const silent = now - link.heardAt > silenceMaxMs;
    // If it is still heard, only our direction may be blocked, or it may be busy, so wait longer.
    const timeoutMs = silent ? silenceMaxMs : 2 * silenceMaxMs;
    if (now - link.resetAt <= timeoutMs) return;
    // Gossip pings only a few peers in each round, so in a large cluster a healthy peer can be silent for that long.
    // Silence alone would reset a working connection. If the peer has been heard on it, a ping must go unanswered too.
    if (link.answers && now - link.delay.unansweredSince < silenceMaxMs / 2) return;
    link.resetAt = now;
    this.#deps.transport.reset(link.member.id, silent ? 'silent' : 'pings are not answered');
  }
}
