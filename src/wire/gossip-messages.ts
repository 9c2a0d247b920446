/**
 * The failure detector's indirect probes (`src/membership`). Gossip itself travels as a blob in each PING and
 * PONG.
 *
 * A node that cannot reach a member asks others to ping it. There is no negative reply.
 *
 *   PROBE   text member id; answered by HEARD if that member replies
 *   HEARD   text member id
 */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import type { NodeId } from '../ports/transport.ts';
import { writeFamilyHeader } from './messages.ts';

export const GOSSIP_PROBE = 20;
export const GOSSIP_HEARD = 21;

/** Asks the receiver to ping `target` and to report a reply. */
export function writeGossipProbe(writer: ByteWriter, target: NodeId): void {
  writeFamilyHeader(writer, GOSSIP_PROBE, 0);
  writer.text(target);
}

/** Reports that `target` replied after the probe was requested. */
export function writeGossipHeard(writer: ByteWriter, target: NodeId): void {
  writeFamilyHeader(writer, GOSSIP_HEARD, 0);
  writer.text(target);
}

/** Reads the body of either message. */
export function readGossipTarget(reader: ByteReader): NodeId {
  return reader.text();
}
