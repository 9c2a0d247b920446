/**
 * Receives peers' frames: verifies them, enforces their order, and dispatches their messages to the handlers.
 *
 * Damaged, duplicate and reordered frames are dropped. A frame's header (the sender's run, a gap in frame
 * numbers, the sender's epoch) is processed before its messages.
 */

import { CodedError } from '../base/errors.ts';
import type { NodeId, Transport } from '../ports/transport.ts';
import { checkFrame, frameEpoch } from '../wire/frame.ts';
import { decodeMessages } from '../wire/messages.ts';
import type { FamilyHandler } from './peers/handler.ts';
import type { Link } from './peers/links.ts';
import type { PeerHandler } from './requests/peer-handler.ts';
import type { NodeContext } from './shared/context.ts';
import type { TopologyHandler } from './topology/topology-handler.ts';

/** The recipients of frames and their header events. */
export interface FrameListeners {
  readonly transport: Transport;
  /** Handles the messages. */
  readonly peers: PeerHandler;
  readonly topology: TopologyHandler;
  readonly handlers: readonly FamilyHandler[];
}

export class FrameReceiver {
  readonly #context: NodeContext;
  readonly #hearers: FrameListeners;

  constructor(context: NodeContext, hearers: FrameListeners) {
    this.#context = context;
    this.#hearers = hearers;
  }

  /** Processes a frame. Frames from non-members are ignored. */
  take(peer: NodeId, frame: Uint8Array): void {
    const { links, tally, log, now } = this.#context;
    const link = links.get(peer);
    if (link === undefined) return;
    const { transport, peers, topology, handlers } = this.#hearers;
    try {
      checkFrame(frame);
      if (!link.frameOrder.take(frame)) {
        tally.framesLate++;
        return;
      }
      links.heard(link, now());
      if (link.frameOrder.isFirst) this.#met(link);
      topology.heardEpoch(link, frameEpoch(frame));
      if (link.frameOrder.hasGap) for (const handler of handlers) handler.framesLost?.(link);
      decodeMessages(frame, link, peers);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      // Reset the connection after a malformed frame.
      tally.framesDamaged++;
      log.write('warn', 'frame-damaged', { peer, code: error.code, message: error.message });
      transport.reset(peer, error.message);
    }
  }

  /**
   * Handles the first frame of a peer's run, before its messages. After a restart, its earlier
   * acknowledgements may have been lost with its disk.
   */
  #met(link: Link): void {
    const { links, flights, peerRecords } = this.#context;
    peerRecords.met(link.member.id);
    if (!link.frameOrder.isReborn) return;
    links.reborn(link);
    flights.peerReborn(link.member.id);
  }
}
