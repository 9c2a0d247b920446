/**
 * Receives peers' frames: verifies them, enforces their order, and dispatches their messages to the handlers.
 *
 * Damaged, duplicate and reordered frames are dropped. A frame's header (the sender's run, a gap in frame
 * numbers, the sender's epoch) is processed before its messages.
 */

import { CodedError } from '../../base/errors.ts';
import type { NodeId, Transport } from '../../ports/transport.ts';
import { checkFrame, frameEpoch } from '../../wire/frame.ts';
import { decodeMessages, type MessageHandler } from '../../wire/messages.ts';
import type { PeerRecords } from '../cluster/identity/peer-records.ts';
import type { NodeListener } from '../cluster/peers/handler.ts';
import type { Link, Links } from '../cluster/peers/links.ts';
import type { TopologyHandler } from '../cluster/topology/topology-handler.ts';
import type { NodeContext } from '../runtime/context.ts';
import type { InFlightRequests } from '../runtime/in-flight-requests.ts';

export interface ReceiverContext extends NodeContext {
  readonly links: Links;
  readonly inFlight: InFlightRequests;
  readonly peerRecords: PeerRecords;
}

/** The recipients of frames and their header events. */
export interface FrameListeners {
  readonly transport: Transport;
  readonly inbox: MessageHandler<Link>;
  readonly topology: TopologyHandler;
  readonly handlers: readonly NodeListener[];
}

export class FrameReceiver {
  readonly #context: ReceiverContext;
  readonly #listeners: FrameListeners;

  constructor(context: ReceiverContext, listeners: FrameListeners) {
    this.#context = context;
    this.#listeners = listeners;
  }

  /** Processes a frame. Frames from non-members are ignored. */
  receive(peer: NodeId, frame: Uint8Array): void {
    const { links, inFlight, counters, now } = this.#context;
    const link = links.get(peer);
    if (link === undefined) return;
    const { inbox, topology, handlers } = this.#listeners;
    try {
      checkFrame(frame);
      if (!link.frameOrder.accept(frame)) {
        counters.framesLate++;
        return;
      }
      links.frameReceived(link, now());
      if (link.frameOrder.isFirst) this.#onFirstFrame(link);
      topology.onPeerEpoch(link, frameEpoch(frame));
      if (link.frameOrder.hasGap) {
        for (const handler of handlers) handler.framesLost?.(link);
        if (!link.frameOrder.isFirst || link.frameOrder.hasRestarted) inFlight.framesLost(peer);
      }
      decodeMessages(frame, link, inbox);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      this.reject(peer, error);
    }
  }

  /** The frames that this node has just sent to a peer may be lost, and with them their replies. */
  sentFramesLost(peer: NodeId): void {
    const link = this.#context.links.get(peer);
    if (link === undefined) return;
    for (const handler of this.#listeners.handlers) handler.framesLost?.(link);
    this.#context.inFlight.framesLost(peer);
  }

  /** Resets the connection after a malformed frame. */
  reject(peer: NodeId, { code, message }: CodedError): void {
    const { counters, log } = this.#context;
    counters.framesDamaged++;
    log.write('warn', 'frame-damaged', { peer, code, message });
    this.#listeners.transport.reset(peer, message);
  }

  /**
   * Handles the first frame of a peer's run, before its messages. After a restart, its earlier
   * acknowledgements may have been lost with its disk.
   */
  #onFirstFrame(link: Link): void {
    const { links, inFlight, peerRecords } = this.#context;
    peerRecords.onFirstContact(link.member.id);
    if (!link.frameOrder.hasRestarted) return;
    links.peerRestarted(link);
    for (const handler of this.#listeners.handlers) handler.peerRestarted?.(link);
    inFlight.peerRestarted(link.member.id);
  }
}
