/** How large commands and their replies are, for what tools ask. */

import type { RespValue } from '../../resp/value.ts';

/** Of a longer list so many values are looked at, spread over it, and the others taken to be like them. */
const valuesSeen = 16;
/** What stands before and behind a value on its way, about. */
const frameBytes = 6;

export function requestBytes(args: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const arg of args) bytes += arg.length;
  return bytes;
}

/** About so many bytes; exact enough to tell large replies. */
export function replyBytes(reply: RespValue | undefined): number {
  if (reply === null || typeof reply !== 'object')
    return typeof reply === 'string' ? reply.length : frameBytes;
  if (reply instanceof Uint8Array) return reply.length + frameBytes;
  if (Array.isArray(reply)) return listBytes(reply as readonly RespValue[]);
  if ('items' in reply) return listBytes(reply.items);
  if ('pairs' in reply) return listBytes(reply.pairs);
  return 'bytes' in reply ? reply.bytes.length : frameBytes;
}

function listBytes(values: readonly RespValue[]): number {
  const step = Math.max(1, values.length / valuesSeen);
  let bytes = 0;
  let seen = 0;
  for (let at = 0; at < values.length; at += step) {
    bytes += replyBytes(values[Math.floor(at)]!);
    seen++;
  }
  return seen === 0 ? frameBytes : (bytes / seen) * values.length;
}
