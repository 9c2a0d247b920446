/**
 * Carries all frames for a peer through one intermediate node, while the direct link is cut or clearly slower (as in
 * Resilient Overlay Networks: Andersen et al. 2001). It sits between the node and its transport, and the node sees an
 * ordinary connection, so every kind of message takes the detour. See docs/internals/connections.md.
 *
 * A change of path sends the unacknowledged frames again (`sent-frames.ts`), and the receiver drops those that it has, by their
 * numbers. Frames are lost only if a connection breaks or carries bulk data, and the receiver then sees a gap.
 *
 * Probes are sent only for a route that is lost, suspected, or on a detour.
 */

import { assert } from '../../../base/assert.ts';
import { BYTES_EMPTY, bytesOf } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Log } from '../../../ports/log.ts';
import type { NodeId, PeerAddress, Transport, TransportHandler } from '../../../ports/transport.ts';
import type { DetourFrame, Echo } from '../../../wire/detour-frames.ts';
import {
  decodeDetourFrame,
  decodeEcho,
  encodeDetourFrame,
  encodeEcho,
  isDetourFrame,
} from '../../../wire/detour-frames.ts';
import { checkFrame, FRAME_HEADER_BYTES, frameBootId, PROTOCOL_VERSION } from '../../../wire/frame.ts';
import type { NodeLimits } from '../../api/options.ts';
import { ProbeRound } from './probe-round.ts';
import { Route } from './route.ts';

/** The number of intermediate nodes that one round tries. The next round tries others. */
const intermediatesPerRound = 3;
/** The number that the first round after the loss of a path tries. It is higher, because requests fall back if that round fails. */
const intermediatesPerSearch = 10;

export interface DetourListener extends TransportHandler {
  /**
   * The route to a peer has changed without a break.
   * @param mayHaveLost not all frames that were on their way could be sent again
   */
  pathChanged(peer: NodeId, mayHaveLost: boolean): void;
  /** A search has ended without a detour; see `isSearching`. */
  searchFailed(): void;
  /** A frame of `peer` is malformed. */
  frameDamaged(peer: NodeId, error: CodedError): void;
}

export interface DetoursOptions {
  readonly self: NodeId;
  readonly members: readonly Pick<PeerAddress, 'id'>[];
  readonly transport: Transport;
  readonly limits: NodeLimits;
  readonly log: Log;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  /** In milliseconds; 0 if it is unknown. */
  readonly roundTripMsOf: (peer: NodeId) => number;
}

export class Detours implements Transport, TransportHandler {
  readonly #self: NodeId;
  readonly #transport: Transport;
  readonly #limits: NodeLimits;
  readonly #log: Log;
  readonly #now: () => number;
  readonly #roundTripMsOf: DetoursOptions['roundTripMsOf'];
  readonly #listener: DetourListener;
  #routes: Map<NodeId, Route> = new Map();
  #nextRound = 1;
  #nextIntermediate = 0;

  constructor(options: DetoursOptions, listener: DetourListener) {
    this.#self = options.self;
    this.#transport = options.transport;
    this.#limits = options.limits;
    this.#log = options.log;
    this.#now = options.now;
    this.#roundTripMsOf = options.roundTripMsOf;
    this.#listener = listener;
    this.#setRoutes(options.members);
  }

  #setRoutes(members: DetoursOptions['members']): void {
    const peers = members.map(({ id }) => id).filter((id) => id !== this.#self);
    const routeOf = (id: NodeId): Route => this.#routes.get(id) ?? new Route(id, this.#limits, this.#now());
    this.#routes = new Map(peers.map((id) => [id, routeOf(id)]));
  }

  /** Returns the intermediate node of the detour to a peer, if there is one. */
  viaOf(peer: NodeId): NodeId | undefined {
    return this.#routes.get(peer)?.detour?.via;
  }

  /** Returns true if a peer has just echoed on some path, or a detour to it is being sought. */
  isSearching(peer: NodeId): boolean {
    const route = this.#routes.get(peer);
    return route !== undefined && this.#now() < route.searchUntil;
  }

  /** Compares the paths to a peer soon, because it answers late. */
  suspect(peer: NodeId): void {
    const route = this.#routes.get(peer);
    if (route !== undefined) route.isSuspected = true;
  }

  /** Records that a peer has accepted the frame with this number. */
  acknowledge(peer: NodeId, sequence: number): void {
    this.#routes.get(peer)?.sent.acknowledge(sequence);
  }

  // The transport, as the node sees it.

  get bootId(): number {
    return this.#transport.bootId;
  }

  send(peer: NodeId, frame: Uint8Array): boolean {
    const route = this.#routes.get(peer);
    if (route === undefined) return this.#transport.send(peer, frame);
    route.recordSent(frame);
    return this.#sendOnPath(route, frame);
  }

  #sendOnPath(route: Route, frame: Uint8Array): boolean {
    const { peer } = route;
    if (route.detour === undefined) return this.#transport.send(peer, frame);
    const { via, bootId } = route.detour;
    return this.#sendOn(via, {
      type: 'envelope',
      source: this.#self,
      target: peer,
      number: bootId,
      body: frame,
    });
  }

  isDrained(peer: NodeId): boolean {
    // `Links` reuses a frame's buffer once this returns true. A detour copies each frame, but the direct connection may
    // still queue one from before the detour, which the reuse would corrupt. So ask that connection, unless it is
    // closed.
    const route = this.#routes.get(peer);
    return (
      (route?.detour !== undefined && route.directVersion === 0) || this.#transport.isDrained?.(peer) === true
    );
  }

  queuedBytes(peer: NodeId): number {
    return this.#transport.queuedBytes?.(this.viaOf(peer) ?? peer) ?? 0;
  }

  reset(peer: NodeId, reason: string): void {
    const route = this.#routes.get(peer);
    this.#transport.reset(peer, reason);
    route?.sent.skip();
    if (route?.detour !== undefined) this.#endDetour(route, reason);
  }

  setPeers(peers: readonly PeerAddress[], epoch?: number): void {
    this.#setRoutes(peers);
    for (const route of this.#routes.values())
      if (route.detour !== undefined && !this.#routes.has(route.detour.via))
        this.#endDetour(route, `${route.detour.via} is no longer a member`);
    this.#transport.setPeers(peers, epoch);
  }

  // Inputs from the real transport.

  peerUp(peer: NodeId, version: number = PROTOCOL_VERSION): void {
    const route = this.#routes.get(peer);
    if (route === undefined) return;
    route.directOpened(version, this.#now());
    // This peer can now be an intermediate node, so the routes that have no path should probe again soon.
    for (const other of this.#routes.values()) other.probeSoon(this.#now());
    if (route.detour !== undefined) return;
    route.sent.clear();
    this.#listener.peerUp(peer, version);
  }

  peerDown(peer: NodeId, reason: string): void {
    const route = this.#routes.get(peer);
    if (route === undefined) return;
    const wasDirect = route.hop === peer;
    route.directVersion = 0;
    if (wasDirect) this.#lose(route, reason);
    for (const other of this.#routes.values()) this.#unreachableThrough(other, peer);
  }

  frame(peer: NodeId, frame: Uint8Array): void {
    const route = this.#routes.get(peer);
    if (route === undefined) return;
    try {
      if (isDetourFrame(frame)) this.#receiveDetourFrame(peer, frame);
      else this.#deliver(route, frame, true);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      this.#listener.frameDamaged(peer, error);
    }
  }

  #deliver(route: Route, frame: Uint8Array, isDirect: boolean): void {
    if (frame.length < FRAME_HEADER_BYTES || !route.process.isCurrent(frameBootId(frame), isDirect)) {
      checkFrame(frame);
      if (!route.process.admit(frameBootId(frame), isDirect, this.#nextRound)) {
        route.isSuspected = true;
        return;
      }
      this.#processSeen(route, frameBootId(frame));
    }
    route.recordReceived(frame);
    this.#listener.frame(route.peer, frame);
  }

  #receiveDetourFrame(hop: NodeId, frame: Uint8Array): void {
    checkFrame(frame);
    const message = decodeDetourFrame(frame);
    const { type, source, target, number, body } = message;
    const route = this.#routes.get(source);
    if (route === undefined) return;
    if (target !== this.#self) this.#forward(frame, message, hop);
    else if (type === 'probe') this.#onProbe(route, hop, message);
    else if (type === 'echo') this.#onEcho(route, number, frameBootId(frame), decodeEcho(body));
    else if (type === 'unreachable') this.#unreachableThrough(route, hop);
    else if (number === this.bootId) {
      // The peer has found the direct link faulty, which may hold for both directions.
      route.isSuspected = true;
      this.#deliver(route, body, false);
    }
  }

  /** Only the first intermediate node may use a detour of its own, so a path has two at most, and no frame can loop. */
  #forward(frame: Uint8Array, { source, target, type }: DetourFrame, from: NodeId): void {
    const isFirst = from === source;
    const via = isFirst ? this.viaOf(target) : undefined;
    // A detour through the source is of no use to the source, but the direct connection may be.
    const next = via === undefined || via === source ? target : via;
    if (this.#isConnected(next) && this.#transport.send(next, frame)) return;
    if (isFirst && (type === 'probe' || type === 'envelope'))
      this.#sendOn(source, {
        type: 'unreachable',
        source: target,
        target: source,
        number: 0,
        body: BYTES_EMPTY,
      });
  }

  #isConnected(peer: NodeId): boolean {
    return (this.#routes.get(peer)?.directVersion ?? 0) > 0;
  }

  /** Sends a frame on the direct connection to `hop`. Returns false if there is none. */
  #sendOn(hop: NodeId, message: DetourFrame): boolean {
    return this.#isConnected(hop) && this.#transport.send(hop, encodeDetourFrame(message, this.bootId));
  }

  // Probing.

  tick(now: number): void {
    for (const route of this.#routes.values()) {
      route.tick(now);
      if (route.isRoundDue(now)) this.#beginRound(route, now);
      this.#checkRound(route, now);
      const { round } = route;
      if (round === undefined) continue;
      for (const hop of round.takeUnanswered(now, this.#limits.silenceMaxMs / 4))
        this.#probe(route, round, hop);
    }
  }

  #beginRound(route: Route, now: number): void {
    const { heartbeatIntervalMs, silenceMaxMs } = this.#limits;
    const round = new ProbeRound(this.#nextRound++, now, heartbeatIntervalMs / 4, silenceMaxMs);
    route.begin(round);
    for (const hop of [route.peer, ...this.#intermediatesFor(route)]) this.#probe(route, round, hop);
  }

  #probe({ peer }: Route, round: ProbeRound, hop: NodeId): void {
    const { number } = round;
    const isSent = this.#sendOn(hop, {
      type: 'probe',
      source: this.#self,
      target: peer,
      number,
      body: bytesOf(hop),
    });
    if (isSent) round.sent(hop);
  }

  /** Returns the members that could forward frames to a peer. */
  #candidatesFor({ peer }: Route): readonly NodeId[] {
    if (this.#limits.hasDetours === false) return [];
    return [...this.#routes.keys()].filter((id) => id !== peer && this.#isConnected(id));
  }

  #intermediatesFor(route: Route): readonly NodeId[] {
    const usable = this.#candidatesFor(route).filter((id) => this.viaOf(id) === undefined);
    const chosen = new Set(route.detour === undefined ? [] : [route.detour.via]);
    for (let left = Math.min(intermediatesPerRound, usable.length); left > 0; left--)
      chosen.add(usable[this.#nextIntermediate++ % usable.length]!);
    return [...chosen];
  }

  /**
   * Probes through the members that the round of a search has not tried. Returns false if none is left. A member whose
   * full send queue refuses the probe stays untried until the next tick.
   *
   * Requests fall back as soon as a search fails, so it must not fail while a path is untried. That includes a member
   * that has connected since the round began, and one that is itself on a detour, whose direct link may have healed.
   * The search widens only after its earlier probes have failed. If full queues caused the loss, more probes at once
   * would overflow further connections, and each of those would start another search.
   */
  #widenSearch(route: Route, round: ProbeRound): boolean {
    const untried = this.#candidatesFor(route).filter((hop) => !round.probed.has(hop));
    const hops = untried.slice(0, Math.max(0, intermediatesPerSearch - round.probed.size));
    for (const hop of hops) this.#probe(route, round, hop);
    return hops.length > 0;
  }

  #onProbe(route: Route, hop: NodeId, { number, body }: DetourFrame): void {
    this.#sendOn(hop, {
      type: 'echo',
      source: this.#self,
      target: route.peer,
      number,
      body: encodeEcho(body),
    });
    // The peer reaches this node, so the same path is likely to work in the other direction.
    route.probeSoon(this.#now());
  }

  #onEcho(route: Route, number: number, bootId: number, { hop, version }: Echo): void {
    const now = this.#now();
    route.process.echoed(bootId, number);
    if (hop === route.peer) route.directProvenAt = now;
    if (route.round?.number !== number) return;
    route.round.echo(hop, now);
    route.echo = { bootId, version: Math.min(version, PROTOCOL_VERSION) };
    route.searchUntil = now + this.#limits.silenceMaxMs;
    this.#processSeen(route, bootId);
    if (hop === route.peer) route.isDirectUnproven = false;
    this.#checkRound(route, now);
  }

  /**
   * Records which process of a peer is running. If the peer has restarted, the kept frames were meant for its earlier
   * process, so they are discarded. The new process has no record of their numbers, and could execute them again if a
   * change of path resent them.
   */
  #processSeen(route: Route, bootId: number): void {
    if (route.sentToBootId !== undefined && route.sentToBootId !== bootId) route.sent.skip();
    route.sentToBootId = bootId;
    if (route.detour !== undefined && route.detour.bootId !== bootId)
      this.#endDetour(route, 'the peer was restarted');
  }

  #unreachableThrough(route: Route, hop: NodeId): void {
    route.round?.unreachable(hop);
    if (route.detour?.via === hop) this.#endDetour(route, `the detour through ${hop} is broken`);
    else this.#checkRound(route, this.#now());
  }

  #checkRound(route: Route, now: number): void {
    const { round, peer } = route;
    const isLost = route.hop === undefined;
    if (round === undefined) return;
    const wasSearching = isLost && this.isSearching(peer);
    const isFound = isLost && round.echoed.length > 0;
    if (!isFound && !round.isOver(now)) return;
    if (!isFound && wasSearching && this.#widenSearch(route, round)) return;
    const hop = route.end(round, now);
    if (hop === peer) this.#endDetour(route, 'the direct link works again');
    else if (hop !== undefined && this.#isConnected(hop)) this.#takeDetour(route, hop);
    else if (wasSearching) this.#listener.searchFailed();
    // `Links` resets a stalled connection only if its peer is not live, and the detour keeps this peer live. So reset
    // the direct connection here, or it could stay stalled after the link has healed.
    const isStalled = now - route.directProvenAt > 2 * this.#limits.silenceMaxMs;
    if (route.detour !== undefined && route.directVersion > 0 && isStalled)
      this.#transport.reset(peer, 'probes are not answered');
  }

  // Changes of path.

  #takeDetour(route: Route, via: NodeId): void {
    const { peer, hop, echo } = route;
    assert(echo !== undefined && via !== peer, 'a detour is an indirect path that has echoed');
    if (hop === peer) route.directProvenAt = this.#now();
    route.detour = { via, bootId: echo.bootId };
    this.#log.write('warn', 'detour-taken', {
      peer,
      via,
      meaning: 'the direct link to this peer is cut or slow, so its frames travel through another node',
    });
    if (hop !== undefined) this.#continueOnNewPath(route);
    else {
      route.sent.clear();
      this.#listener.peerUp(peer, echo.version);
    }
  }

  #continueOnNewPath(route: Route): void {
    const isResent = route.sent.unacknowledged().every((frame) => this.#sendOnPath(route, frame));
    this.#listener.pathChanged(route.peer, !isResent || !route.sent.isComplete);
  }

  #endDetour(route: Route, reason: string): void {
    assert(route.detour !== undefined, 'only a detour ends');
    route.detour = undefined;
    if (route.isDirectUnproven) route.sent.skip();
    this.#log.write('info', 'detour-ended', { peer: route.peer, reason });
    if (route.hop === undefined) this.#lose(route, reason);
    else this.#continueOnNewPath(route);
  }

  /**
   * Handles the loss of the only path to a peer, and starts the search for a detour. The node is notified without
   * waiting for that search. A dead peer is more likely than a cut link, and waiting would delay every failover.
   */
  #lose(route: Route, reason: string): void {
    const now = this.#now();
    route.searchUntil = now + this.#limits.silenceMaxMs / 4 + this.#roundTripMsOf(route.peer);
    this.#beginRound(route, now);
    this.#listener.peerDown(route.peer, reason);
    this.#checkRound(route, now);
  }
}
