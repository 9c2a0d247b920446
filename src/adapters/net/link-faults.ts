/**
 * Fault injection for the links of a `dure dev` node, which users can partition or delay from the status
 * page.
 *
 * As with TCP on a real network, nothing is lost: frames sent during a network partition are queued and
 * delivered in order when it heals. If a queue grows too large the connection is reset, and a broken
 * connection loses its outgoing queue.
 */

import type { NodeId, PeerAddress, Transport, TransportHandler } from '../../ports/transport.ts';
import { distantAmong, type TcpTransport } from './tcp-transport.ts';

export interface LinkFault {
  readonly isCut: boolean;
  /** Added delay in each direction. */
  readonly delayMs: number;
  /** The links to other sites: whether they are cut, and the delay of the frames that this node sends there. */
  readonly interSite?: { readonly isCut: boolean; readonly delayMs: number };
}

const noFault: LinkFault = { isCut: false, delayMs: 0 };
/** Maximum bytes queued per direction of a link; beyond that the connection is reset. */
const queuedBytesMax = 64 * 1024 * 1024;
const stepMs = 5;

/** Frames delayed in one direction of the link to a peer. */
interface Queue {
  frames: { readonly frame: Uint8Array; readonly queuedAt: number }[];
  bytes: number;
}

export class FaultInjectingTransport implements Transport {
  readonly #inner: TcpTransport;
  #handler: TransportHandler | undefined;
  #fault: LinkFault = noFault;
  readonly #outgoing: Map<NodeId, Queue> = new Map();
  readonly #incoming: Map<NodeId, Queue> = new Map();
  /**
   * Connections opened during the network partition, with their protocol versions. They are reported when it
   * heals.
   */
  readonly #opened: Map<NodeId, number | undefined> = new Map();
  #timer: ReturnType<typeof setInterval> | undefined;

  readonly #self: NodeId;
  /** The peers in other sites. */
  #distant: ReadonlySet<NodeId> = new Set();

  #isInFirstSite = true;

  constructor(inner: TcpTransport, self: NodeId) {
    this.#self = self;
    this.#inner = inner;
  }

  set(fault: LinkFault): void {
    this.#fault = fault;
    this.#inner.rejectsConnections = fault.isCut;
    for (const [peer, version] of this.#opened)
      if (!this.#isCut(peer) && this.#opened.delete(peer)) this.#handler?.peerUp(peer, version);
    this.#timer ??= setInterval(() => this.#deliver(), stepMs).unref();
  }

  /** Wraps `handler` in one that applies the fault, to be passed to the inner transport. */
  wrapHandler(handler: TransportHandler): TransportHandler {
    this.#handler = handler;
    return {
      peerUp: (peer, version) => {
        if (this.#isCut(peer)) this.#opened.set(peer, version);
        else handler.peerUp(peer, version);
      },
      peerDown: (peer, reason) => {
        this.#outgoing.delete(peer);
        // The handler need not learn that a connection closed if it never learned that it opened.
        if (!this.#opened.delete(peer)) handler.peerDown(peer, reason);
      },
      frame: (peer, frame) => {
        // A queued frame is copied, because its memory may be reused after the call.
        if (!this.#enqueue(this.#incoming, peer, frame)) handler.frame(peer, frame);
      },
    };
  }

  #isCut(peer: NodeId): boolean {
    return this.#fault.isCut || (this.#fault.interSite?.isCut === true && this.#distant.has(peer));
  }

  #delayMs(queues: Map<NodeId, Queue>, peer: NodeId): number {
    const { delayMs, interSite } = this.#fault;
    return delayMs + (queues === this.#outgoing && this.#distant.has(peer) ? (interSite?.delayMs ?? 0) : 0);
  }

  /** Queues the frame and returns true, unless there is no fault and the queue is empty. */
  #enqueue(queues: Map<NodeId, Queue>, peer: NodeId, frame: Uint8Array): boolean {
    const queue = queues.get(peer) ?? { frames: [], bytes: 0 };
    if (!this.#isCut(peer) && this.#delayMs(queues, peer) === 0 && queue.frames.length === 0) return false;
    queues.set(peer, queue);
    queue.frames.push({ frame: frame.slice(), queuedAt: performance.now() });
    queue.bytes += frame.length;
    if (queue.bytes > queuedBytesMax) this.#inner.reset(peer, 'the injected fault queued too many frames');
    return true;
  }

  #deliver(): void {
    if (this.#fault.isCut) return;
    const now = performance.now();
    const release = (queues: Map<NodeId, Queue>, pass: (peer: NodeId, frame: Uint8Array) => void): void => {
      for (const [peer, queue] of queues) {
        const until = this.#isCut(peer) ? -1 : now - this.#delayMs(queues, peer);
        while (queue.frames.length > 0 && queue.frames[0]!.queuedAt <= until) {
          const { frame } = queue.frames.shift()!;
          queue.bytes -= frame.length;
          pass(peer, frame);
        }
      }
    };
    release(this.#outgoing, (peer, frame) => {
      // Later frames must not arrive after a gap.
      if (!this.#inner.send(peer, frame)) this.#inner.reset(peer, 'a frame was lost');
    });
    release(this.#incoming, (peer, frame) => this.#handler?.frame(peer, frame));
    const isIdle = [...this.#outgoing.values(), ...this.#incoming.values()].every(({ bytes }) => bytes === 0);
    if (!isIdle || this.#fault.delayMs > 0 || this.#fault.interSite !== undefined) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  get bootId(): number {
    return this.#inner.bootId;
  }

  send(peer: NodeId, frame: Uint8Array): boolean {
    return this.#enqueue(this.#outgoing, peer, frame) || this.#inner.send(peer, frame);
  }

  queuedBytes(peer: NodeId): number {
    return this.#inner.queuedBytes(peer) + (this.#outgoing.get(peer)?.bytes ?? 0);
  }

  isDrained(peer: NodeId): boolean {
    return this.#inner.isDrained(peer);
  }

  reset(peer: NodeId, reason: string): void {
    this.#inner.reset(peer, reason);
  }

  disconnect(peer: NodeId, reason: string): void {
    this.#incoming.delete(peer);
    this.#outgoing.delete(peer);
    this.#inner.disconnect(peer, reason);
  }

  setPeers(peers: readonly PeerAddress[], epoch?: number): void {
    this.setSites(peers);
    this.#inner.setPeers(peers, epoch);
  }

  /** @param members including this node */
  setSites(members: readonly PeerAddress[]): void {
    this.#distant = distantAmong(members, this.#self);
    const [firstSite] = members.map(({ site }) => site).sort();
    this.#isInFirstSite = !members.some(({ id, site }) => site === firstSite && this.#distant.has(id));
  }

  /** The delay in each direction between this node and the site whose name sorts first, in milliseconds. */
  get delayToFirstSiteMs(): number {
    return this.#isInFirstSite ? 0 : (this.#fault.interSite?.delayMs ?? 0);
  }
}
