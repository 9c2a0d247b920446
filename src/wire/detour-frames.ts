/**
 * The frames that find and use a *detour*: a path to a peer through one intermediate node (`src/node/peers/detours.ts`).
 *
 * They have the sequence number 0, which no other frame has, and travel only on direct connections. An intermediate node
 * passes a frame on unchanged, so its checksum covers the whole path.
 *
 *   header | u8 type | text source | text target | u32 number | body
 *
 *   probe         number: the round. The target answers `echo` on the same path.
 *   echo          number: the round; u8 the latest protocol version of the source. The header has its boot id.
 *   unreachable   number: 0. An intermediate node has no connection to `source`, for which it answers.
 *   envelope      number: the target's boot id; then a numbered frame.
 */

import { ByteReader, ByteWriter } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { NodeId } from '../ports/transport.ts';
import { FRAME_HEADER_BYTES, frameSequence, openFrame, sealFrame } from './frame.ts';

/** The first protocol version with these frames. They are written in it, because they cross two connections. */
export const DETOUR_VERSION = 9;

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
  openFrame(writer, DETOUR_VERSION);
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
