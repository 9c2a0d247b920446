/**
 * The transport port over TCP.
 *
 * Each pair of nodes has two connections, one per direction. A node dials every other member and only sends
 * on that connection (`outbound-connection.ts`); on accepted connections it only receives
 * (`inbound-connection.ts`). Ownership is thus unambiguous: the dialing node maintains the connection.
 *
 * When the members change (`setPeers`), new ones are dialed, and connections to former ones are closed once
 * drained. The node passes one frame per peer and iteration, so each frame is a single socket `write`.
 */

import { createServer, type Server, type Socket } from 'node:net';
import type { NodeAddress } from '../../base/address.ts';
import { assert } from '../../base/assert.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ClusterCheck } from '../../ports/cluster-check.ts';
import { LOG_SILENT, type Log, type LogLevel } from '../../ports/log.ts';
import type { Random } from '../../ports/random.ts';
import type { NodeId, PeerAddress, Transport, TransportHandler } from '../../ports/transport.ts';
import { FRAME_BYTES_MAX, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN } from '../../wire/frame.ts';
import {
  type Announcement,
  checkHello,
  checkMembership,
  type FirstTable,
  firstTableInUse,
  type Greeting,
  type HandshakeIdentity,
  type Hello,
  introductionOf,
  isVersionRefusal,
  type Refusal,
  type Welcome,
  weightierRefusal,
} from '../../wire/handshake.ts';
import { type DialTarget, DialTargets } from './dial-targets.ts';
import { HOST_LOOKUPS, type HostLookups } from './host-lookups.ts';
import { InboundConnection, type ReadFrom } from './inbound-connection.ts';
import {
  DISTANT_HANDSHAKE_MS,
  type DirectWriteTo,
  OutboundConnection,
  type OutboundOptions,
  type TransportTimes,
} from './outbound-connection.ts';
import type { PeerTls } from './peer-tls.ts';

/**
 * An attempt during a network partition times out before TCP's first retransmission (1 s), and the next
 * follows immediately. A healed link is therefore in use within a second, however long the outage.
 */
const TRANSPORT_TIMES_DEFAULT: TransportTimes = {
  handshakeTimeoutMs: 800,
  redialMinMs: 50,
  redialMaxMs: 500,
  redialRefusedMs: 5000,
};

/** A peer's existing connection counts as alive if it received data within this time. */
const aliveMs = 1000;

/** Maximum connections that have not sent a hello; further ones are closed immediately. */
const withoutHelloMax = 256;

/** Maximum peers whose last refusal is remembered, to avoid logging it on every attempt. */
const refusedMax = 64;

const unprovenMeaning = 'it is accepted only because "insecure" is set';

const byEvents: ReadFrom = (socket, take) => socket.on('data', take);

const admitAll: ClusterCheck = { introduction: { kind: 'empty' }, admit: () => undefined };

export interface TcpTransportOptions {
  readonly nodeId: NodeId;
  readonly clusterName: string;
  /** The initial members, including this node. `setPeers` replaces them. */
  readonly members: readonly PeerAddress[];
  /** The topology epoch of `members`. Defaults to 1, the bootstrap epoch. */
  readonly epoch?: number | undefined;
  readonly firstTable?: FirstTable;
  /** See `OutboundOptions`. */
  readonly onReleasedPeer?: () => void;
  /** Returns the node's check, or undefined while the node does not exist. By default, no cluster is checked. */
  readonly clusterCheck?: () => ClusterCheck | undefined;
  /** Returns this node's address, for its greeting. Defaults to `bind`. */
  readonly announcement?: () => Announcement;
  /** Where to listen for peers. */
  readonly bind: DialTarget;
  /** A random u32 that identifies this process. */
  readonly bootId: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly times?: Partial<TransportTimes>;
  /** Undefined for plaintext in both directions. */
  readonly tls?: PeerTls | undefined;
  /** How accepted sockets are read. Defaults to 'data' events. */
  readonly readFrom?: ReadFrom;
  /** By default, all frames take the socket's stream. */
  readonly directWriteTo?: DirectWriteTo;
  /** Bytes queued per peer above which `send` returns false. Defaults to `FRAME_BYTES_MAX`. */
  readonly queueBytesMax?: number;
  /** Defaults to those of the process. */
  readonly lookups?: HostLookups;
  /** Overrides a member's address, so that a test can insert a proxy. */
  readonly dialTarget?: (peer: NodeId) => DialTarget | undefined;
  /** The latest and the oldest protocol version to speak. Default to those of this release. */
  readonly protocolVersion?: number | undefined;
  readonly protocolVersionLeast?: number | undefined;
}

export class TcpTransport implements Transport {
  readonly #options: TcpTransportOptions;
  /** Replaced, not mutated, when the members change. */
  #identity: HandshakeIdentity;
  readonly #times: TransportTimes;
  readonly #outbound: Map<NodeId, OutboundConnection> = new Map();
  /** The peers in other sites. */
  #distant: ReadonlySet<NodeId>;
  /** The peer addresses of the other members. */
  readonly #addresses: Map<NodeId, DialTargets> = new Map();
  /** Connections to former members that are still draining. */
  readonly #finishing: Set<OutboundConnection> = new Set();
  /** See `setAbsentPeers`. */
  #toAbsent: readonly OutboundConnection[] = [];
  /** Each peer's one inbound connection that completed the handshake. */
  readonly #inbound: Map<NodeId, InboundConnection> = new Map();
  readonly #open: Set<InboundConnection> = new Set();
  /** With TLS: the raw socket of every connection to the port. */
  readonly #rawSockets: Set<Socket> = new Set();
  /** The reason for each peer's last refusal. */
  readonly #refused: Map<NodeId, string> = new Map();
  /** Peers that were accepted without authentication. */
  readonly #unproven: Map<NodeId, string> = new Map();
  readonly #server: Server;
  #handler: TransportHandler | undefined = undefined;
  #closed = false;
  /** If true, new inbound connections are dropped; see `link-faults.ts`. */
  rejectsConnections = false;

  constructor(options: TcpTransportOptions) {
    this.#distant = distantAmong(options.members, options.nodeId);
    this.#options = options;
    this.#times = { ...TRANSPORT_TIMES_DEFAULT, ...options.times };
    const { clusterName, nodeId, bootId, members, epoch = 1, firstTable } = options;
    const { protocolVersion = PROTOCOL_VERSION, protocolVersionLeast = PROTOCOL_VERSION_MIN } = options;
    const memberIds = new Set(members.map(({ id }) => id));
    const versions = { protocolVersion, protocolVersionLeast };
    this.#identity = { ...versions, clusterName, nodeId, bootId, memberIds, epoch, firstTable };
    const { tls } = options;
    this.#server = createServer((socket) => {
      if (this.rejectsConnections) socket.destroy();
      else if (tls === undefined) this.#accept(socket);
      else this.#acceptWithTls(socket, tls);
    });
    tls?.onPeer((socket) => this.#accept(socket));
    for (const member of members) if (member.id !== nodeId) this.#add(member);
  }

  /**
   * Listens, then dials every other member. May be called only once.
   *
   * @param done receives the listen error (such as `EADDRINUSE`), if any
   */
  start(handler: TransportHandler, done: (error?: Error) => void): void {
    assert(this.#handler === undefined, 'a transport is started once');
    this.#handler = handler;
    this.#server.once('error', done);
    this.#server.listen({ host: this.#options.bind.host, port: this.#options.bind.port }, () => {
      this.#server.off('error', done);
      this.#server.on('error', (error) => {
        this.#options.log.write('error', 'peer-port-failed', { reason: error.message });
      });
      for (const connection of this.#outbound.values()) connection.dialNow();
      done();
    });
  }

  /** The port it listens on; useful after binding to port 0. */
  get port(): number {
    const address = this.#server.address();
    return address !== null && typeof address === 'object' ? address.port : 0;
  }

  get bootId(): number {
    return this.#identity.bootId;
  }

  queuedBytes(peer: NodeId): number {
    return this.#outbound.get(peer)?.queuedBytes ?? 0;
  }

  isDrained(peer: NodeId): boolean {
    return this.#outbound.get(peer)?.isDrained ?? false;
  }

  send(peer: NodeId, frame: Uint8Array): boolean {
    const connection = this.#outbound.get(peer);
    return connection?.send(frame) ?? false;
  }

  setPeers(peers: readonly PeerAddress[], epoch = 1): void {
    const memberIds = new Set(peers.map(({ id }) => id));
    this.#identity = { ...this.#identity, memberIds, epoch };
    this.#distant = distantAmong(peers, this.#identity.nodeId);
    for (const id of [...this.#outbound.keys()]) if (!memberIds.has(id)) this.#remove(id);
    for (const peer of peers) {
      if (peer.id === this.#identity.nodeId) continue;
      const targets = this.#addresses.get(peer.id);
      if (targets === undefined) this.#add(peer);
      else if (targets.record({ host: peer.host, port: peer.peerPort })) this.#addressChanged(peer.id);
    }
  }

  /**
   * Dials former members that may return, so that one with an empty disk learns of this cluster (`caller-listener.ts`). These connections
   * end after the handshake, and the handler hears nothing of them.
   */
  setAbsentPeers(peers: readonly PeerAddress[]): void {
    for (const connection of this.#toAbsent) connection.close();
    if (this.#closed) return;
    this.#toAbsent = peers.map(
      ({ id, host, peerPort }) =>
        new OutboundConnection({
          ...this.#outboundOptions(id, new DialTargets({ host, port: peerPort })),
          admit: () => ({ reason: 'it is no member', isPending: false }),
          times: { ...this.#times, redialRefusedMs: this.#times.redialMaxMs },
          log: LOG_SILENT,
        }),
    );
    for (const connection of this.#toAbsent) connection.dialNow();
  }

  /** Tries another address for a member that is not connected (`dial-targets.ts`). */
  suggestAddress({ id, host, peerPort }: PeerAddress): void {
    if (this.#outbound.get(id)?.isUp !== false) return;
    if (this.#addresses.get(id)!.suggest({ host, port: peerPort })) this.#addressChanged(id);
  }

  /** The present addresses of the connected members that may have moved. */
  get movedPeers(): ReadonlyMap<NodeId, NodeAddress> {
    const moved = new Map<NodeId, NodeAddress>();
    for (const [id, { announcement }] of this.#outbound) {
      if (announcement?.mayHaveMoved) moved.set(id, announcement.address);
    }
    return moved;
  }

  #add(peer: PeerAddress): void {
    const targets = new DialTargets({ host: peer.host, port: peer.peerPort });
    this.#addresses.set(peer.id, targets);
    const connection = new OutboundConnection(this.#outboundOptions(peer.id, targets));
    this.#outbound.set(peer.id, connection);
    this.#inbound.get(peer.id)?.resume();
    if (this.#handler !== undefined) connection.dialNow();
  }

  #addressChanged(peer: NodeId): void {
    if (this.#handler !== undefined) this.#outbound.get(peer)?.redial("the peer's address has changed");
  }

  #remove(id: NodeId): void {
    const connection = this.#outbound.get(id)!;
    this.#outbound.delete(id);
    this.#unproven.delete(id);
    this.#addresses.delete(id);
    this.#finishing.add(connection);
    connection.finish(() => this.#finishing.delete(connection));
    this.#inbound.get(id)?.finish();
  }

  reset(peer: NodeId, reason: string): void {
    this.#outbound.get(peer)?.reset(reason);
  }

  disconnect(peer: NodeId, reason: string): void {
    this.#inbound.get(peer)?.close();
    this.#inbound.delete(peer);
    if (this.#handler !== undefined) this.#outbound.get(peer)?.redial(reason);
  }

  /** Closes all connections and the port. The handler receives no further calls. */
  close(done: () => void): void {
    this.#closed = true;
    this.setAbsentPeers([]);
    for (const connection of this.#outbound.values()) connection.close();
    for (const connection of this.#finishing) connection.close();
    for (const connection of this.#open) connection.close();
    for (const socket of this.#rawSockets) socket.destroy();
    if (this.#server.listening) this.#server.close(() => done());
    else done();
  }

  get #clusterCheck(): ClusterCheck | undefined {
    return this.#options.clusterCheck === undefined ? admitAll : this.#options.clusterCheck();
  }

  /** Undefined until the node has started. */
  get #greeting(): Greeting | undefined {
    const introduction = this.#clusterCheck?.introduction;
    if (introduction === undefined) return undefined;
    const { announcement, bind } = this.#options;
    const address = { host: bind.host, respPort: 0, peerPort: bind.port, httpPort: 0 };
    return { introduction, ...(announcement?.() ?? { address, mayHaveMoved: false }) };
  }

  #outboundOptions(peer: NodeId, targets: DialTargets): OutboundOptions {
    const { clock, random, log, dialTarget, queueBytesMax, tls } = this.#options;
    return {
      peer,
      targets,
      lookups: this.#options.lookups ?? HOST_LOOKUPS,
      proxy: () => dialTarget?.(peer),
      greeting: () => this.#greeting,
      admit: (introduction) => this.#clusterCheck!.admit(peer, introduction),
      identity: () => this.#identity,
      times: this.#times,
      isDistant: () => this.#distant.has(peer),
      queueBytesMax: queueBytesMax ?? FRAME_BYTES_MAX,
      clock,
      random,
      log,
      tls,
      directWriteTo: this.#options.directWriteTo,
      onUp: (version) => this.#handler?.peerUp(peer, version),
      onDown: (reason) => this.#handler?.peerDown(peer, reason),
      onReleasedPeer: this.#options.onReleasedPeer,
    };
  }

  /** Accepts a connection that may be TLS or plaintext. */
  #acceptWithTls(socket: Socket, tls: PeerTls): void {
    if (this.#closed || this.#rawSockets.size - this.#inbound.size >= withoutHelloMax) {
      socket.destroy();
      return;
    }
    this.#rawSockets.add(socket);
    socket.once('close', () => this.#rawSockets.delete(socket));
    tls.accept(socket);
  }

  #accept(socket: Socket): void {
    if (this.#closed || this.#open.size - this.#inbound.size >= withoutHelloMax) {
      socket.destroy();
      return;
    }
    const { clock, log, readFrom = byEvents } = this.#options;
    const connection = new InboundConnection(socket, {
      handshakeTimeoutMs:
        this.#times.handshakeTimeoutMs + (this.#distant.size > 0 ? DISTANT_HANDSHAKE_MS : 0),
      log,
      readFrom,
      monotonic: () => clock.monotonic(),
      onHello: (from, hello, socket) => this.#answer(from, hello, socket),
      refusalLevel: (hello, reason) => this.#refusalLevel(hello.nodeId, reason),
      onFrame: (peer, frame) => this.#handler?.frame(peer, frame),
      onClosed: (closed) => {
        this.#open.delete(closed);
        if (closed.peer !== undefined && this.#inbound.get(closed.peer) === closed) {
          this.#inbound.delete(closed.peer);
        }
      },
    });
    this.#open.add(connection);
  }

  /** Unauthenticated peers, each with the reason. They are accepted while TLS is not required. */
  get unproven(): ReadonlyMap<NodeId, string> {
    return this.#unproven;
  }

  /**
   * Returns the reason to refuse a peer that fails authentication, or undefined if it passes or TLS is
   * optional.
   */
  #authenticate({ nodeId }: Hello, socket: Socket): string | undefined {
    const { tls, log } = this.#options;
    const fault = tls?.faultOf(socket, nodeId);
    if (fault === undefined) this.#unproven.delete(nodeId);
    else if (tls!.isRequired) return `authentication failed: the peer claiming to be "${nodeId}" ${fault}`;
    else if (this.#unproven.get(nodeId) !== fault && this.#identity.memberIds.has(nodeId)) {
      this.#unproven.set(nodeId, fault);
      log.write('warn', 'peer-unauthenticated', {
        peer: nodeId,
        reason: `${nodeId} ${fault}`,
        meaning: unprovenMeaning,
      });
    }
    return undefined;
  }

  /** Checks a hello, and registers the connection if it is welcome. */
  #answer(connection: InboundConnection, hello: Hello, socket: Socket): Welcome | Refusal {
    const misdirected = this.#authenticate(hello, socket) ?? checkHello(this.#identity, hello);
    if (misdirected !== undefined) return { kind: 'refusal', reason: misdirected };
    const check = this.#clusterCheck;
    if (check?.introduction === undefined)
      return { kind: 'refusal', reason: 'this node is starting', isPending: true };
    // The cluster is checked first: for a node of another cluster, "unknown node" would hide the cause.
    const foreign = check.admit(hello.nodeId, introductionOf(hello));
    const reason = checkMembership(this.#identity, hello.nodeId) ?? this.#checkDuplicate(hello);
    const refusal = weightierRefusal(
      foreign,
      reason === undefined ? undefined : { reason, isPending: false },
    );
    const greeting = this.#greeting;
    if (refusal !== undefined) return { kind: 'refusal', ...refusal, greeting };
    this.#register(connection, hello, socket);
    const { nodeId, bootId } = this.#identity;
    return { kind: 'welcome', nodeId, bootId, firstTable: firstTableInUse(this.#identity), greeting };
  }

  /** A restarted peer has lost its old connection. If that is still active, the hello comes from another process. */
  #checkDuplicate({ nodeId, bootId }: Hello): string | undefined {
    const older = this.#inbound.get(nodeId);
    if (older === undefined || older.bootId === bootId) return undefined;
    const silenceMs = this.#options.clock.monotonic() - older.receivedAt;
    if (silenceMs >= aliveMs) return undefined;
    return (
      `duplicate id: another process with the ID "${nodeId}" is connected and was active ` +
      `${Math.round(silenceMs)} ms ago; give each node its own nodeId`
    );
  }

  /** Registers a peer's connection in place of any older one. */
  #register(connection: InboundConnection, hello: Hello, socket: Socket): void {
    const peer = hello.nodeId;
    this.#inbound.get(peer)?.close();
    this.#inbound.set(peer, connection);
    const outbound = this.#outbound.get(peer);
    if (outbound?.isUp && outbound.bootIdOfPeer !== hello.bootId) outbound.reset('the peer was restarted');
    if (hello.greeting?.mayHaveMoved) this.suggestAddress({ id: peer, ...hello.greeting.address });
    outbound?.calledFrom(socket.remoteAddress);
  }

  /** A refused node keeps retrying, so each reason is logged as a warning only once. */
  #refusalLevel(peer: NodeId, reason: string): LogLevel {
    // A peer offers each of its versions in turn. The alternating reasons must not flood the log.
    const cause = isVersionRefusal(reason) ? 'version' : reason;
    if (this.#refused.get(peer) === cause) return 'debug';
    if (this.#refused.size >= refusedMax) this.#refused.clear();
    this.#refused.set(peer, cause);
    return 'warn';
  }
}

/** Returns the members that are in another site than `self`. */
export function distantAmong(members: readonly PeerAddress[], self: NodeId): ReadonlySet<NodeId> {
  const own = members.find(({ id }) => id === self)?.site;
  return new Set(members.filter(({ site }) => site !== own).map(({ id }) => id));
}
