/**
 * The transport port: exchanges frames with other nodes.
 *
 * Two nodes have one connection in each direction. The adapter dials, performs the handshake
 * (`src/wire/handshake.ts`), reconnects after a failure, and notifies the node through `TransportHandler`.
 * Frames arrive complete and in order, or the connection is reported down. Once a restarted peer has
 * connected, no frame from its previous process arrives. A frame passed to `send` may be lost silently when
 * the connection breaks; the protocol tolerates that.
 */

/** A node's permanent name in the cluster: 1 to 64 characters of `[A-Za-z0-9._-]`. */
export type NodeId = string;

/** Where a member listens for its peers. */
export interface PeerAddress {
  readonly id: NodeId;
  readonly host: string;
  readonly peerPort: number;
  readonly site?: string;
}

/** Milliseconds for which a transport keeps draining its connections with a removed member. */
export const GONE_MS = 2000;

export interface Transport {
  /** Identifies this process incarnation in handshakes and frames: a u32 chosen at random on startup. */
  readonly bootId: number;
  /**
   * Queues one complete frame. The transport owns the buffer until `isDrained` returns true.
   * @returns false, having sent nothing, if there is no connection to `peer` or its queue is full
   */
  send(peer: NodeId, frame: Uint8Array): boolean;
  /**
   * Returns true if the transport holds no frame for `peer`, so their buffers may be reused. If a transport
   * omits this method, buffers are never reused.
   */
  isDrained?(peer: NodeId): boolean;
  /** Returns the bytes that wait to be sent to `peer`. Omitted by transports without a queue. */
  queuedBytes?(peer: NodeId): number;
  /** Drops the connection to an unresponsive peer and reconnects. */
  reset(peer: NodeId, reason: string): void;
  /** Closes the connections with a peer in both directions, and redials. Both ends then repeat their `ClusterCheck`. */
  disconnect?(peer: NodeId, reason: string): void;
  /**
   * Sets the members, which may or may not include this node, as of a topology epoch. The default is 1, the
   * bootstrap epoch.
   *
   * New members are dialled at once, and a member whose address changed is redialled (`peerDown`, then
   * `peerUp`). Connections with all other nodes are closed without notifying the handler, after draining in
   * both directions for up to `GONE_MS`.
   */
  setPeers(peers: readonly PeerAddress[], epoch?: number): void;
}

/** Transport events. Implemented by the node. */
export interface TransportHandler {
  /** The connection to `peer` is open for frames up to this protocol version (default: the current one). */
  peerUp(peer: NodeId, version?: number): void;
  /** The connection to `peer` is closed; unacknowledged frames may be lost. */
  peerDown(peer: NodeId, reason: string): void;
  /**
   * Delivers a frame from `peer`, including header and checksum. The node verifies the checksum. It may keep parts of
   * the frame, so the transport must not reuse the bytes.
   */
  frame(peer: NodeId, frame: Uint8Array): void;
}
