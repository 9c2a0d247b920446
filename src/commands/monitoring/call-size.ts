/** Estimates the sizes of requests and replies, for COMMANDLOG and HOTKEYS. */

import { extentOf } from '../../base/spans.ts';
import type { RespValue } from '../../resp/value.ts';

/** The size of a longer list is extrapolated from this many evenly spaced values. */
const sampleSize = 16;
/** Approximate RESP framing overhead per value. */
const frameBytes = 6;

/** Estimates the encoded size of a reply, accurately enough to detect large ones. */
export function replyBytes(reply: RespValue | undefined): number {
  if (reply === null || typeof reply !== 'object')
    return typeof reply === 'string' ? reply.length : frameBytes;
  if (ArrayBuffer.isView(reply)) return reply.length + frameBytes;
  if (Array.isArray(reply)) return listBytes(reply as readonly RespValue[]);
  if ('chunks' in reply) return reply.length;
  if ('items' in reply) return listBytes(reply.items);
  if ('runs' in reply) return reply.runs.reduce((sum, run) => sum + extentOf(run), frameBytes);
  if ('pairs' in reply) return listBytes(reply.pairs);
  return 'bytes' in reply ? reply.bytes.length : frameBytes;
}

function listBytes(values: readonly RespValue[]): number {
  let bytes = 0;
  if (values.length <= sampleSize) {
    for (const value of values) bytes += replyBytes(value);
    return bytes || frameBytes;
  }
  const step = values.length / sampleSize;
  let seen = 0;
  for (let at = 0; at < values.length; at += step) {
    bytes += replyBytes(values[Math.floor(at)]!);
    seen++;
  }
  return (bytes / seen) * values.length;
}
