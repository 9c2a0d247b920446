/**
 * Replies to reads that have run in a transaction, which keeps no statistics. It counts hits and misses only where the reply shows
 * them, and tells the pipeline of a large reply.
 */

import { LARGE_BYTES } from '../../node/api/large-values.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { replyBytes } from '../monitoring/call-size.ts';
import type { Call } from '../table/command.ts';

/** Returns how many keys a command has found, if its reply shows that. */
function hitsOf(name: string, reply: RespValue): number | undefined {
  if (reply instanceof ErrorReply) return undefined;
  if (name === 'get') return reply === null ? 0 : 1;
  if (name === 'mget' && Array.isArray(reply)) return reply.filter((value) => value !== null).length;
  return name === 'exists' || name === 'touch' ? Number(reply) : undefined;
}

/** Sends a transaction's reply to one of its commands. */
export function replyCounted(call: Call, reply: RespValue): void {
  const hits = call.mode === 'read' ? hitsOf(call.command.fullName, reply) : undefined;
  if (hits !== undefined) {
    const { statistics } = call.context;
    statistics.keyspaceHits += hits;
    statistics.keyspaceMisses += call.keys.length - hits;
  }
  if (call.mode === 'read' && replyBytes(reply) > LARGE_BYTES) call.session.pipeline.hasLargeRows = true;
  call.reply(reply);
}
