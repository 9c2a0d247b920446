/**
 * The failure detector's indirect probes (`src/membership`). Gossip itself travels as a blob in each PING and
 * PONG.
 *
 * A node that cannot reach a member asks others to ping it. There is no negative reply.
 *
 *   PROBE   text member id; answered by HEARD if that member replies
 *   HEARD   text member id
 *   DELAYS  u32 storage | u32 busy, in milliseconds; precedes each PONG
 */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import type { NodeId } from '../ports/transport.ts';
import { writeFamilyHeader } from './messages.ts';

export const GOSSIP_PROBE = 20;
export const GOSSIP_HEARD = 21;
export const GOSSIP_DELAYS = 22;

/** What a node reports about its own speed, in milliseconds. */
export interface OwnDelays {
  /** How long its storage takes for a write, or has taken for the one in progress. */
  readonly storageMs: number;
  /** The most CPU time that its own work has recently taken between two ticks. */
  readonly busyMs: number;
}

export function writeDelays(writer: ByteWriter, { storageMs, busyMs }: OwnDelays): void {
  writeFamilyHeader(writer, GOSSIP_DELAYS, 0);
  writer.u32(Math.min(Math.round(storageMs), 0xffff_ffff));
  writer.u32(Math.round(busyMs));
}

export function readDelays(reader: ByteReader): OwnDelays {
  return { storageMs: reader.u32(), busyMs: reader.u32() };
}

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

/** Reads the body of a PROBE or HEARD. */
export function readGossipTarget(reader: ByteReader): NodeId {
  return reader.text();
}
