/**
 * The frames that find and use a *detour*: a path to a peer through other nodes (`src/node/cluster/peers/detours.ts`).
 *
 * They have the sequence number 0, which no other frame has, and travel only on direct connections. An intermediate node
 * passes a frame on unchanged, so its checksum covers the whole path.
 *
 *   header | u8 type | text source | text target | u32 number | body
 *
 *   probe         number: the round; the id of the path's first hop. The target answers `echo` to its last hop.
 *   echo          number: the round; u8 the source's latest protocol version, and the probe's body. The header has its boot id.
 *   unreachable   number: 0. An intermediate node has no connection to `source`, for which it answers.
 *   envelope      number: the target's boot id; then a numbered frame.
 */

import { ByteReader, ByteWriter, byteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { NodeId } from '../ports/transport.ts';
import {
  DETOUR_FRAME_VERSION,
  FRAME_HEADER_BYTES,
  frameSequence,
  openFrame,
  PROTOCOL_VERSION,
  sealFrame,
} from './frame.ts';

const idBytesMax = 255;

/** Indexed by their number on the wire. Append only. */
const types = ['probe', 'echo', 'unreachable', 'envelope'] as const;

export interface DetourFrame {
  readonly type: (typeof types)[number];
  readonly source: NodeId;
  readonly target: NodeId;
  readonly number: number;
  readonly body: Uint8Array;
}

/** Returns true for a frame of this file. It need not have been checked. */
export function isDetourFrame(frame: Uint8Array): boolean {
  return frame.length >= FRAME_HEADER_BYTES && frameSequence(frame) === 0;
}

export function encodeDetourFrame(
  { type, source, target, number, body }: DetourFrame,
  bootId: number,
): Uint8Array {
  const writer = new ByteWriter(FRAME_HEADER_BYTES + 16 + source.length + target.length + body.length);
  openFrame(writer, DETOUR_FRAME_VERSION);
  writer.u8(types.indexOf(type));
  writer.text(source);
  writer.text(target);
  writer.u32(number);
  writer.raw(body);
  return sealFrame(writer, bootId, 0);
}

/** @throws CodedError `protocol` */
export function decodeDetourFrame(frame: Uint8Array): DetourFrame {
  const reader = new ByteReader(frame, FRAME_HEADER_BYTES);
  const type = types[reader.u8()];
  if (type === undefined) throw new CodedError('protocol', 'none', 'an unnumbered frame of unknown type');
  return { type, source: reader.text(), target: reader.text(), number: reader.u32(), body: reader.rest() };
}

export interface Echo {
  /** The latest protocol version of its source. */
  readonly version: number;
  /** The node to which the probe was first sent. */
  readonly hop: NodeId;
}

/** Returns the body of the echo for that of a probe. */
export function encodeEcho(probe: Uint8Array): Uint8Array {
  return Uint8Array.of(PROTOCOL_VERSION, ...probe.subarray(0, idBytesMax));
}

/** @throws CodedError `protocol` */
export function decodeEcho(body: Uint8Array): Echo {
  const reader = new ByteReader(body);
  return { version: reader.u8(), hop: byteString(reader.rest()) };
}
