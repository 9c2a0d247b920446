/**
 * The interface of message handlers. Each handles one family of peer messages (gossip, hints, repair, …) and
 * owns the related state. A message's family is its type divided by ten. The most frequent messages, those of
 * client requests, go to `assembly/lane-inbox.ts` instead.
 *
 * A handler is notified of ticks, the end of each event-loop iteration and membership changes, and acts
 * through the context. Like the rest of the node, it is deterministic and synchronous.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { Link } from './links.ts';

export interface NodeListener {
  /** Called every 5 to 40 ms ("Ticks" in docs/internals/runtime.md), with the monotonic time in milliseconds. */
  tick?(now: number): void;
  /** Called when frames from or to a peer were lost. They may have held an awaited reply, or its request. */
  framesLost?(link: Link): void;
  /** Called before the first message of a peer's new process. */
  peerRestarted?(link: Link): void;
  /** Called when `link.live` changes. */
  livenessChanged?(link: Link): void;
  /**
   * Called when a new epoch is installed: after links and plans are updated, and before in-flight requests
   * are.
   */
  topologyChanged?(before: Topology, now: Topology): void;
}

export interface FamilyHandler extends NodeListener {
  /** The family of its messages: their type divided by ten (`src/wire/messages.ts`). */
  readonly family: number;
  /**
   * Handles a message. It must consume exactly the message's body.
   * @throws CodedError `protocol` for a malformed message; the connection is then reset.
   */
  message(link: Link, type: number, id: number, reader: ByteReader): void;
}
