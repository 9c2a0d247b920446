/**
 * The client encoding of causal contexts: opaque bytes that record what a read of one key saw. The client
 * passes them to a write, which replaces exactly those versions. A context is valid only for its own key.
 *
 * ```
 * u8 version (1), u32 hash of the row key, u16 count and the version vector, u8 0 or 1 and the register's event,
 * u32 CRC-32 of all preceding bytes
 * ```
 */

import { ByteReader, ByteWriter, equalBytes, readU32 } from '../base/bytes.ts';
import { crc32, crc32Of } from '../base/crc32.ts';
import { CodedError } from '../base/errors.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { CausalContext, WriteEvent } from '../causality/version-set.ts';
import { ACTOR_OF_HORIZON, compareEvents, contextOf } from '../causality/version-set.ts';
import type { RowKey } from './key.ts';
import { type RowVersions, readEvent, writeEvent } from './siblings.ts';

/** The maximum number of actors in a version vector; beyond it, writes to the key are rejected. */
export const VECTOR_ENTRIES_MAX = 128;

const eventBytes = 20;
const formatVersion = 1;

/** The maximum size of a valid context. */
export const CONTEXT_BYTES_MAX: number = 12 + (VECTOR_ENTRIES_MAX * 2 + 1) * eventBytes;

/** Encodes the context of a read of `set`. */
export function encodeContext(rowKey: RowKey, set: RowVersions): Uint8Array {
  const { vector, register } = contextOf(set);
  // The size is exact, because a view of a small array would make V8 move it off the heap.
  const writer = new ByteWriter(12 + (vector.length + Number(register !== undefined)) * eventBytes);
  writer.u8(formatVersion);
  writer.u32(murmur3(rowKey));
  writer.u16(vector.length);
  for (const event of vector) writeEvent(writer, event);
  writer.u8(register === undefined ? 0 : 1);
  if (register !== undefined) writeEvent(writer, register);
  writer.u32(crc32Of(writer.bytes, 0, writer.length));
  return writer.bytes;
}

/** Counters from here on mark reaffirming writes; ordinary counters never get this high. */
const reaffirmingFrom = 2 ** 47;

/**
 * Returns the event for a write with no visible effect (`Collection.reaffirm`). It gets its own vector entry,
 * recognizable by its counter, so the other entries still identify the last real change.
 */
export function reaffirmingOf({ time, logical, actor, counter }: WriteEvent): WriteEvent {
  return { time, logical, actor: actor + (actor % 2 === 0 ? 1 : -1), counter: counter + reaffirmingFrom };
}

/**
 * Returns true if two contexts of a key differ only in reaffirming writes. An empty context stands for a
 * change that is not written yet.
 */
export function isSameChange(a: Uint8Array, b: Uint8Array): boolean {
  return equalBytes(a, b) || (a.length > 0 && b.length > 0 && equalBytes(changesIn(a), changesIn(b)));
}

/** Returns the context's events without the reaffirming ones. @throws CodedError if it is truncated */
function changesIn(context: Uint8Array): Uint8Array {
  const reader = new ByteReader(context);
  const writer = new ByteWriter(context.length);
  reader.skip(5);
  for (let left = reader.u16(); left > 0; left--) {
    const event = readEvent(reader);
    if (event.counter < reaffirmingFrom) writeEvent(writer, event);
  }
  if (reader.u8() === 1) writeEvent(writer, readEvent(reader));
  return writer.view();
}

function invalid(why: string): CodedError {
  return new CodedError(
    'invalid',
    'fail',
    `the causal context ${why}; nothing was written; read the key again for a fresh one`,
  );
}

/**
 * Decodes and validates a context.
 * @param timeMax the latest time that any of its events may have, in milliseconds
 * @throws CodedError `invalid` if it is damaged, belongs to another key, or is from the future
 */
export function decodeContext(rowKey: RowKey, bytes: Uint8Array, timeMax: number): CausalContext {
  if (bytes.length < 12 || bytes.length > CONTEXT_BYTES_MAX || bytes[0] !== formatVersion) {
    throw invalid('was not issued by this cluster');
  }
  const end = bytes.length - 4;
  if (readU32(bytes, end) !== crc32(bytes.subarray(0, end))) throw invalid('is damaged');
  if (readU32(bytes, 1) !== murmur3(rowKey)) throw invalid('belongs to another key');
  const reader = new ByteReader(bytes, 5, end);
  const vector: WriteEvent[] = [];
  let register: WriteEvent | undefined;
  try {
    for (let left = reader.u16(); left > 0; left--) vector.push(readEvent(reader));
    if (reader.u8() === 1) register = readEvent(reader);
  } catch (error) {
    if (error instanceof CodedError) throw invalid('is truncated');
    throw error;
  }
  if (reader.remaining > 0) throw invalid('is too long');
  const latest = [...vector, ...(register === undefined ? [] : [register])];
  if (latest.some(({ time }) => time > timeMax)) throw invalid('refers to writes in the future');
  if (vector.some(({ actor }, i) => i > 0 && actor <= vector[i - 1]!.actor)) throw invalid('is out of order');
  if (vector.some(({ actor, counter, time }) => actor === ACTOR_OF_HORIZON && counter !== time))
    throw invalid('was not issued by this cluster');
  return { vector, register };
}

/** Returns the context's latest event by clock order, if any. */
export function latestOf(context: CausalContext): WriteEvent | undefined {
  let latest = context.register;
  for (const event of context.vector) {
    if (latest === undefined || compareEvents(event, latest) > 0) latest = event;
  }
  return latest;
}
