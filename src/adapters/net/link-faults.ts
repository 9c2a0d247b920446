/**
 * The links of a node of `dure dev`, which people may cut and slow down from its page to see what the others make of it.
 *
 * As on a real network nothing is lost by it: what is sent while the node is cut off waits, as TCP would send it again, and
 * arrives in its order when the links are whole. What would be too much to keep, and what was there when a connection broke, is gone with the
 * connection.
 */

import type { NodeId, PeerAddress, Transport, TransportHandler } from '../../ports/transport.ts';
import type { TcpTransport } from './tcp-transport.ts';

export interface LinkFault {
  readonly isCut: boolean;
  /** In each direction. */
  readonly delayMs: number;
}

const whole: LinkFault = { isCut: false, delayMs: 0 };
/** So many bytes wait in each direction of a link; beyond that it is broken. */
const heldBytesMax = 16 * 1024 * 1024;
const stepMs = 5;

/** One direction of the link with a peer. */
interface Queue {
  frames: { readonly frame: Uint8Array; readonly cameAt: number }[];
  bytes: number;
}

export class TrialLinks implements Transport {
  readonly #inner: TcpTransport;
  #handler: TransportHandler | undefined;
  #fault: LinkFault = whole;
  readonly #outgoing: Map<NodeId, Queue> = new Map();
  readonly #incoming: Map<NodeId, Queue> = new Map();
  /** Connections that were opened while the node is cut off, with their versions: it hears of them afterwards. */
  readonly #opened: Map<NodeId, number | undefined> = new Map();
  #timer: ReturnType<typeof setInterval> | undefined;

  constructor(inner: TcpTransport) {
    this.#inner = inner;
  }

  set(fault: LinkFault): void {
    this.#fault = fault;
    this.#inner.isDeaf = fault.isCut;
    if (!fault.isCut) {
      for (const [peer, version] of this.#opened) this.#handler?.peerUp(peer, version);
      this.#opened.clear();
    }
    this.#timer ??= setInterval(() => this.#deliver(), stepMs).unref();
  }

  /** What the transport tells in place of `handler`. */
  hearFor(handler: TransportHandler): TransportHandler {
    this.#handler = handler;
    return {
      peerUp: (peer, version) => {
        if (this.#fault.isCut) this.#opened.set(peer, version);
        else handler.peerUp(peer, version);
      },
      peerDown: (peer, reason) => {
        this.#outgoing.delete(peer);
        // Of a connection that it has not heard of yet it need not hear that it is gone.
        if (!this.#opened.delete(peer)) handler.peerDown(peer, reason);
      },
      frame: (peer, frame) => {
        // It is read within the call, and its memory is used again.
        if (!this.#hold(this.#incoming, peer, frame)) handler.frame(peer, frame);
      },
    };
  }

  /** @returns whether it waits; false: nothing is amiss with the links, and nothing waits before it */
  #hold(queues: Map<NodeId, Queue>, peer: NodeId, frame: Uint8Array): boolean {
    const { isCut, delayMs } = this.#fault;
    const queue = queues.get(peer) ?? { frames: [], bytes: 0 };
    if (!isCut && delayMs === 0 && queue.frames.length === 0) return false;
    queues.set(peer, queue);
    queue.frames.push({ frame: frame.slice(), cameAt: performance.now() });
    queue.bytes += frame.length;
    if (queue.bytes > heldBytesMax) this.#inner.reset(peer, 'cut off for too long');
    return true;
  }

  #deliver(): void {
    if (this.#fault.isCut) return;
    const until = performance.now() - this.#fault.delayMs;
    const release = (queues: Map<NodeId, Queue>, pass: (peer: NodeId, frame: Uint8Array) => void): void => {
      for (const [peer, queue] of queues) {
        while (queue.frames.length > 0 && queue.frames[0]!.cameAt <= until) {
          const { frame } = queue.frames.shift()!;
          queue.bytes -= frame.length;
          pass(peer, frame);
        }
      }
    };
    release(this.#outgoing, (peer, frame) => {
      // What follows must not arrive without it.
      if (!this.#inner.send(peer, frame)) this.#inner.reset(peer, 'a frame was lost');
    });
    release(this.#incoming, (peer, frame) => this.#handler?.frame(peer, frame));
    const isIdle = [...this.#outgoing.values(), ...this.#incoming.values()].every(({ bytes }) => bytes === 0);
    if (!isIdle || this.#fault.delayMs > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  get bootId(): number {
    return this.#inner.bootId;
  }

  send(peer: NodeId, frame: Uint8Array): boolean {
    return this.#hold(this.#outgoing, peer, frame) || this.#inner.send(peer, frame);
  }

  isDrained(peer: NodeId): boolean {
    return this.#inner.isDrained(peer);
  }

  reset(peer: NodeId, reason: string): void {
    this.#inner.reset(peer, reason);
  }

  setPeers(peers: readonly PeerAddress[], epoch?: number): void {
    this.#inner.setPeers(peers, epoch);
  }
}
