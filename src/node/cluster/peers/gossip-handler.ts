/**
 * Receives indirect probes (SWIM's ping-req) and their acknowledgements, and passes them through the links to
 * the membership state machine. Also receives the delays that a peer reports about itself.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import {
  GOSSIP_DELAYS,
  GOSSIP_HEARD,
  GOSSIP_PROBE,
  readDelays,
  readGossipTarget,
} from '../../../wire/gossip-messages.ts';
import { FAMILY_GOSSIP } from '../../../wire/messages.ts';
import type { FamilyHandler } from './handler.ts';
import type { Link, Links } from './links.ts';

export class GossipHandler implements FamilyHandler {
  readonly family: number = FAMILY_GOSSIP;
  readonly #links: Links;
  readonly #now: () => number;

  constructor(links: Links, now: () => number) {
    this.#links = links;
    this.#now = now;
  }

  message(link: Link, type: number, _id: number, reader: ByteReader): void {
    if (type === GOSSIP_DELAYS) {
      link.delay.reported = readDelays(reader);
      return;
    }
    const target = this.#links.get(readGossipTarget(reader));
    // The target is undefined for an unknown member or this node, and the message is then ignored.
    if (type === GOSSIP_PROBE) this.#links.probeRequested(link, target, this.#now());
    else if (type === GOSSIP_HEARD) this.#links.probeAnswered(link, target, this.#now());
    else throw new CodedError('protocol', 'none', `gossip message of unknown type ${type}`);
  }
}
