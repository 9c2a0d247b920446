/**
 * The transport port over TCP.
 *
 * There are two connections between each pair of nodes, one for each direction. This node dials every other member and
 * sends its frames there (`outbound-connection.ts`); what it accepts only receives (`inbound-connection.ts`). So there is never a
 * question who owns a connection: a node looks after the one it dialled, and the other end just lets go.
 *
 * The members change (`setPeers`): new ones are dialled, connections to others are closed when all is sent.
 *
 * The node hands over one frame a peer a turn, so a frame is one `write` on a socket, nothing more.
 */

import { createServer, type Server, type Socket } from 'node:net';
import { assert } from '../../base/assert.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Log, LogLevel } from '../../ports/log.ts';
import type { Random } from '../../ports/random.ts';
import type { NodeId, PeerAddress, Transport, TransportHandler } from '../../ports/transport.ts';
import { PROTOCOL_VERSION, PROTOCOL_VERSION_LEAST } from '../../wire/frame.ts';
import { checkHello, type HandshakeIdentity, type Hello } from '../../wire/handshake.ts';
import { AcceptedConnection, type ReadFrom } from './inbound-connection.ts';
import { DialledConnection, type DialTarget, type TransportTimes } from './outbound-connection.ts';
import type { PeerTls } from './peer-tls.ts';

export type { DialTarget, TransportTimes } from './outbound-connection.ts';

/**
 * An attempt into a link that is cut ends before the operating system would send its first packet again (after
 * 1 s), and the next follows at once: so a link that heals is in use within a second, however long it was cut.
 */
const TRANSPORT_TIMES_DEFAULT: TransportTimes = {
  handshakeTimeoutMs: 800,
  redialMinMs: 50,
  redialMaxMs: 500,
  redialRefusedMs: 5000,
};

/** Another connection of the same peer that was heard within this time is alive, milliseconds. */
const aliveMs = 1000;

/** Connections that have not said hello; beyond it new ones are closed at once. */
const withoutHelloMax = 256;

/** Nodes whose last refusal is remembered, so that the same is not told at each of their attempts. */
const refusedMax = 64;

const unprovenMeaning = 'it is accepted only because "insecure" is set';

const byEvents: ReadFrom = (socket, take) => socket.on('data', take);

export interface TcpTransportOptions {
  readonly nodeId: NodeId;
  readonly clusterName: string;
  /** Every member, this node included, until `setPeers` says otherwise. */
  readonly members: readonly PeerAddress[];
  /** Of the topology they are the members of; 1, the founding one, if left out. */
  readonly epoch?: number | undefined;
  /** Where to listen for peers. */
  readonly bind: DialTarget;
  /** A u32 drawn at random by this process. */
  readonly bootId: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly times?: Partial<TransportTimes>;
  /** Undefined: peers are dialled and taken in plain text. */
  readonly tls?: PeerTls | undefined;
  /** How accepted sockets are read; by their events if left out. */
  readonly readFrom?: ReadFrom;
  /** Bytes queued for one peer above which `send` refuses; 64 MiB if left out. */
  readonly queueBytesMax?: number;
  /** Where to dial instead of a member's own address, so that a test can put a proxy between. */
  readonly dialTarget?: (peer: NodeId) => DialTarget | undefined;
  /** The latest protocol version to speak, and the oldest; what this release speaks if left out. */
  readonly protocolVersion?: number | undefined;
  readonly protocolVersionLeast?: number | undefined;
}

export class TcpTransport implements Transport {
  readonly #options: TcpTransportOptions;
  /** Replaced as a whole when the members change. */
  #identity: HandshakeIdentity;
  readonly #times: TransportTimes;
  readonly #dialled: Map<NodeId, DialledConnection> = new Map();
  /** Where the other members listen. */
  readonly #addresses: Map<NodeId, DialTarget> = new Map();
  /** Connections to nodes that are no members any more, until all is sent. */
  readonly #finishing: Set<DialledConnection> = new Set();
  /** The one welcomed connection of each peer. */
  readonly #accepted: Map<NodeId, AcceptedConnection> = new Map();
  readonly #open: Set<AcceptedConnection> = new Set();
  /** With TLS: every connection to the port, as it came. */
  readonly #arrived: Set<Socket> = new Set();
  /** The reason of the last refusal of a node. */
  readonly #refused: Map<NodeId, string> = new Map();
  /** Peers that could not prove who they are, and are taken all the same. */
  readonly #unproven: Map<NodeId, string> = new Map();
  readonly #server: Server;
  #handler: TransportHandler | undefined = undefined;
  #closed = false;
  /** Takes no new connections: see `link-faults.ts`. */
  isDeaf = false;

  constructor(options: TcpTransportOptions) {
    this.#options = options;
    this.#times = { ...TRANSPORT_TIMES_DEFAULT, ...options.times };
    const { clusterName, nodeId, bootId, members, epoch = 1 } = options;
    const { protocolVersion = PROTOCOL_VERSION, protocolVersionLeast = PROTOCOL_VERSION_LEAST } = options;
    const memberIds = new Set(members.map(({ id }) => id));
    const versions = { protocolVersion, protocolVersionLeast };
    this.#identity = { ...versions, clusterName, nodeId, bootId, memberIds, epoch };
    const { tls } = options;
    this.#server = createServer((socket) => {
      if (this.isDeaf) socket.destroy();
      else if (tls === undefined) this.#accept(socket);
      else this.#hear(socket, tls);
    });
    tls?.onPeer((socket) => this.#accept(socket));
    for (const member of members) if (member.id !== nodeId) this.#add(member);
  }

  /**
   * Listens, then dials every other member. Once.
   * @param done gets the error of the port (`EADDRINUSE`, …) or nothing.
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
      for (const connection of this.#dialled.values()) connection.dialNow();
      done();
    });
  }

  /** The port it listens on, for a bind to port 0. */
  get port(): number {
    const address = this.#server.address();
    return address !== null && typeof address === 'object' ? address.port : 0;
  }

  get bootId(): number {
    return this.#identity.bootId;
  }

  isDrained(peer: NodeId): boolean {
    return this.#dialled.get(peer)?.isDrained ?? false;
  }

  send(peer: NodeId, frame: Uint8Array): boolean {
    const connection = this.#dialled.get(peer);
    return connection?.send(frame) ?? false;
  }

  setPeers(peers: readonly PeerAddress[], epoch = 1): void {
    const memberIds = new Set(peers.map(({ id }) => id));
    this.#identity = { ...this.#identity, memberIds, epoch };
    for (const id of [...this.#dialled.keys()]) if (!memberIds.has(id)) this.#remove(id);
    for (const peer of peers) {
      if (peer.id === this.#identity.nodeId) continue;
      const before = this.#addresses.get(peer.id);
      if (before === undefined) this.#add(peer);
      else if (before.host !== peer.host || before.port !== peer.peerPort) this.#move(peer);
    }
  }

  #add(peer: PeerAddress): void {
    this.#addresses.set(peer.id, { host: peer.host, port: peer.peerPort });
    const connection = this.#connectionTo(peer.id);
    this.#dialled.set(peer.id, connection);
    this.#accepted.get(peer.id)?.resume();
    if (this.#handler !== undefined) connection.dialNow();
  }

  #move(peer: PeerAddress): void {
    this.#addresses.set(peer.id, { host: peer.host, port: peer.peerPort });
    if (this.#handler !== undefined) this.#dialled.get(peer.id)?.moved();
  }

  #remove(id: NodeId): void {
    const connection = this.#dialled.get(id)!;
    this.#dialled.delete(id);
    this.#unproven.delete(id);
    this.#addresses.delete(id);
    this.#finishing.add(connection);
    connection.finish(() => this.#finishing.delete(connection));
    this.#accepted.get(id)?.finish();
  }

  reset(peer: NodeId, reason: string): void {
    this.#dialled.get(peer)?.reset(reason);
  }

  /** Closes all connections and the port. The handler hears nothing any more. */
  close(done: () => void): void {
    this.#closed = true;
    for (const connection of this.#dialled.values()) connection.close();
    for (const connection of this.#finishing) connection.close();
    for (const connection of this.#open) connection.close();
    for (const socket of this.#arrived) socket.destroy();
    if (this.#server.listening) this.#server.close(() => done());
    else done();
  }

  #connectionTo(peer: NodeId): DialledConnection {
    const { clock, random, log, dialTarget, queueBytesMax, tls } = this.#options;
    return new DialledConnection({
      peer,
      target: () => dialTarget?.(peer) ?? this.#addresses.get(peer)!,
      identity: () => this.#identity,
      times: this.#times,
      queueBytesMax: queueBytesMax ?? 64 * 1024 * 1024,
      clock,
      random,
      log,
      tls,
      onUp: (version) => this.#handler?.peerUp(peer, version),
      onDown: (reason) => this.#handler?.peerDown(peer, reason),
    });
  }

  /** Somebody connected, and it is to be seen how it speaks. */
  #hear(socket: Socket, tls: PeerTls): void {
    if (this.#closed || this.#arrived.size - this.#accepted.size >= withoutHelloMax) {
      socket.destroy();
      return;
    }
    this.#arrived.add(socket);
    socket.once('close', () => this.#arrived.delete(socket));
    tls.accept(socket);
  }

  #accept(socket: Socket): void {
    if (this.#closed || this.#open.size - this.#accepted.size >= withoutHelloMax) {
      socket.destroy();
      return;
    }
    const { clock, log, readFrom = byEvents } = this.#options;
    const connection = new AcceptedConnection(socket, {
      nodeId: this.#identity.nodeId,
      bootId: this.#identity.bootId,
      handshakeTimeoutMs: this.#times.handshakeTimeoutMs,
      log,
      readFrom,
      monotonic: () => clock.monotonic(),
      onHello: (from, hello, socket) => this.#proofRefusal(hello, socket) ?? this.#judge(from, hello),
      refusalLevel: (hello, reason) => this.#refusalLevel(hello.nodeId, reason),
      onFrame: (peer, frame) => this.#handler?.frame(peer, frame),
      onClosed: (closed) => {
        this.#open.delete(closed);
        if (closed.peer !== undefined && this.#accepted.get(closed.peer) === closed) {
          this.#accepted.delete(closed.peer);
        }
      },
    });
    this.#open.add(connection);
  }

  /** Peers that have not proved who they are, and why: they are taken while TLS is not required. */
  get unproven(): ReadonlyMap<NodeId, string> {
    return this.#unproven;
  }

  /** Says why a peer is not believed to be who it says; nothing if it is, or need not prove it. */
  #proofRefusal({ nodeId }: Hello, socket: Socket): string | undefined {
    const { tls, log } = this.#options;
    const fault = tls?.faultOf(socket, nodeId);
    if (fault === undefined) this.#unproven.delete(nodeId);
    else if (tls!.isRequired) return `no proof: the peer claiming to be "${nodeId}" ${fault}`;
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

  /** Takes the connection of a peer, in place of an older one, or says why not. */
  #judge(connection: AcceptedConnection, hello: Hello): string | undefined {
    const reason = checkHello(this.#identity, hello);
    if (reason !== undefined) return reason;
    const peer = hello.nodeId;
    const older = this.#accepted.get(peer);
    if (older !== undefined) {
      const silenceMs = this.#options.clock.monotonic() - older.heardAt;
      // A restarted peer lost its old connection; one that still talks is somebody else.
      if (older.bootId !== hello.bootId && silenceMs < aliveMs) {
        return (
          `duplicate id: another process with the ID "${peer}" is connected and was active ` +
          `${Math.round(silenceMs)} ms ago; give each node its own nodeId`
        );
      }
      older.close();
    }
    this.#accepted.set(peer, connection);
    const dialled = this.#dialled.get(peer);
    if (dialled?.isUp && dialled.bootIdOfPeer !== hello.bootId) dialled.reset('the peer was restarted');
    // The peer is there: no need to wait for the next attempt.
    dialled?.dialNow();
    return undefined;
  }

  /** A node that is refused tries again and again: the same reason is said once. */
  #refusalLevel(peer: NodeId, reason: string): LogLevel {
    if (this.#refused.get(peer) === reason) return 'debug';
    if (this.#refused.size >= refusedMax) this.#refused.clear();
    this.#refused.set(peer, reason);
    return 'warn';
  }
}
