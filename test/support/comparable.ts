/** Normalizes replies to collection commands, so that correct servers give equal results. */

import { ErrorReply, MapReply, type RespValue, SetReply } from '../../src/resp/value.ts';
import { show } from './redis-client.ts';

const unordered = new Set(['smembers', 'sinter', 'sunion', 'sdiff', 'hkeys', 'hvals']);
const random = new Set(['spop', 'srandmember', 'zrandmember', 'hrandfield']);

export function itemsOf(reply: RespValue): readonly RespValue[] | undefined {
  if (reply instanceof SetReply) return reply.items;
  return Array.isArray(reply) ? reply : undefined;
}

/** Pairs each member with its score, or each field with its value. */
function pairsOf(items: readonly RespValue[]): string[] {
  return items.flatMap((item, at) => (at % 2 === 0 ? [show([item, items[at + 1]!])] : []));
}

/** Rounds long fractions, because the last digits of trigonometric functions differ between platforms. */
function rounded(text: string): string {
  return text.replace(/-?\d+\.\d{7,}(e[-+]\d+)?/g, (number) => Number(number).toFixed(6));
}

/** Sorts unordered replies, and reduces random ones to their type and size. */
export function comparable([name, ...args]: readonly string[], reply: RespValue): string {
  const command = name!.toLowerCase();
  const items = itemsOf(reply);
  if (command === 'ttl' && typeof reply === 'number' && reply > 0) return 'a time';
  if (reply instanceof MapReply) return `%${pairsOf(reply.pairs.flat()).sort()}`;
  if (reply instanceof ErrorReply || items === undefined)
    return random.has(command) && reply instanceof Uint8Array ? 'a member' : rounded(show(reply));
  const type = reply instanceof SetReply ? '~' : '';
  if (random.has(command)) return `${type}${items.length} members`;
  if (unordered.has(command)) return type + items.map(show).sort();
  if (command === 'hgetall') return pairsOf(items).sort().join();
  if (command === 'zscan' || command === 'hscan') return rounded(show(pairsOf(itemsOf(items[1]!)!).sort()));
  if (command === 'sscan') return show(itemsOf(items[1]!)!.map(show).sort());
  if (/^geo(search|radius)/.test(command)) {
    const has = (word: RegExp): boolean => args.some((arg) => word.test(arg));
    if (has(/^any$/i)) return `${items.length} positions`;
    if (!has(/^(asc|desc|count)$/i)) return rounded(items.map(show).sort().join(' '));
  }
  return `${args.length > 0 ? type : ''}${rounded(show(reply))}`;
}
