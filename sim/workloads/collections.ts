/**
 * The Redis commands that simulated clients send to collections, with one key per data type.
 *
 * Each element names the request that first added it, and most changes first read the collection in the same
 * transaction. A client therefore knows what it replaced, popped or saw, and the oracles
 * (`sim/oracles/collections.ts`, `sim/oracles/linearizability/collections.ts`) need no knowledge of the representation.
 */

import type { ByteString } from '../../src/base/bytes.ts';
import { type CollectionResult, type Element, idIn, type OpRecord } from '../monitors/history.ts';
import {
  type CollectionOperation,
  type Family,
  familyOf,
  GROUP_READ_COUNT,
  TRIM_LENGTH,
} from '../plans/collection-plan.ts';
import type { CommandLine, Reply } from '../world/resp.ts';

const group = 'g';

/** Returns the element that a request adds to a set, list or stream. One in seven is long. */
function elementText(id: number): string {
  return `v${id}.${'.'.repeat(id % 7 === 0 ? 200 : 0)}`;
}

const readCommands: Readonly<Record<Family, readonly string[]>> = {
  hash: ['HGETALL'],
  set: ['SMEMBERS'],
  sorted: ['ZRANGE', '0', '-1', 'WITHSCORES'],
  list: ['LRANGE', '0', '-1'],
  stream: ['XRANGE', '-', '+'],
};
const sizeCommands: Readonly<Record<Family, string>> = {
  hash: 'HLEN',
  set: 'SCARD',
  sorted: 'ZCARD',
  list: 'LLEN',
  stream: 'XLEN',
};

/** A collection request. Its id names the element that it adds. */
type CollectionOp = Pick<OpRecord, 'id' | 'key' | 'target' | 'collection'>;

/** Returns the command name and arguments, without the key. */
function argumentsOf(family: Family, { id, target, collection }: CollectionOp): string[] {
  const { operation, name, ttlMs } = collection!;
  if (operation === 'read') return [sizeCommands[family]];
  if (operation === 'clear') return ['DEL'];
  if (operation === 'expire') return ['PEXPIRE', String(ttlMs)];
  const [own, other] = [elementText(id), elementText(target)];
  const commands: Readonly<Record<Family, Partial<Record<CollectionOperation, string[]>>>> = {
    hash: { add: ['HSET', name, own], remove: ['HDEL', name] },
    set: { add: ['SADD', own], 're-add': ['SADD', other], remove: ['SREM', other], take: ['SPOP'] },
    sorted: {
      ...{ add: ['ZADD', String(id), name], 're-add': ['ZADD', String(target), name] },
      ...{ remove: ['ZREM', name], take: ['ZPOPMIN'] },
    },
    list: {
      ...{ add: ['RPUSH', own], 'add-first': ['LPUSH', own], remove: ['LREM', '0', other] },
      ...{ take: ['LPOP'], 'take-last': ['RPOP'] },
    },
    stream: { add: ['XADD', '*', 'v', own], remove: ['XTRIM', 'MAXLEN', String(TRIM_LENGTH)] },
  };
  return commands[family][operation]!;
}

/**
 * Returns the commands of a request: an optional read of the whole collection, then the operation. The last
 * reply is the result.
 */
export function collectionCommands(
  key: ByteString,
  op: CollectionOp,
): { readonly commands: readonly CommandLine[]; readonly isTransaction: boolean } {
  const commands = commandsOf(key, familyOf(op.key), op);
  return { commands, isTransaction: commands.length > 1 };
}

function commandsOf(key: ByteString, family: Family, op: CollectionOp): string[][] {
  const { operation, readsFirst } = op.collection!;
  const withKey = ([name, ...args]: readonly string[]): string[] => [name!, key, ...args];
  if (operation === 'read' && !readsFirst) return [withKey(readCommands[family])];
  const initialRead = readsFirst ? [withKey(readCommands[family])] : [];
  if (family !== 'stream' || (operation !== 'take' && operation !== 'drain'))
    return [...initialRead, withKey(argumentsOf(family, op))];
  const create = ['XGROUP', 'CREATE', key, group, '0', 'MKSTREAM'];
  const count = operation === 'take' ? GROUP_READ_COUNT : 1000;
  const read = ['XREADGROUP', 'GROUP', group, 'c', 'COUNT', String(count), 'STREAMS', key, '>'];
  const claim = ['XAUTOCLAIM', key, group, 'c', '0', '0', 'COUNT', '1000'];
  // Entries are never acknowledged, so XAUTOCLAIM returns every entry that was ever delivered.
  return operation === 'take' ? [...initialRead, create, read] : [...initialRead, create, read, claim];
}

/** Flattens a reply into strings. */
function textsOf(reply: Reply | undefined): string[] {
  if (reply === undefined || reply === null) return [];
  return Array.isArray(reply) ? reply.flatMap(textsOf) : [String(reply)];
}

/** Parses the elements in the reply to a read or pop. */
function elementsIn(family: Family, reply: Reply | undefined): Element[] {
  const texts = textsOf(reply);
  if (family === 'hash' || family === 'sorted') {
    return texts.flatMap((name, at) => {
      if (at % 2 === 1) return [];
      const text = texts[at + 1]!;
      return { name, id: family === 'hash' ? idIn(text) : Number(text) };
    });
  }
  // Stream replies also contain entry ids and field names, which are skipped.
  return texts.map(idIn).flatMap((id) => (id === 0 ? [] : { name: '', id }));
}

/** Interprets the replies to `collectionCommands`. */
export function collectionResultOf(
  { key, collection }: CollectionOp,
  replies: readonly Reply[],
): CollectionResult {
  const family = familyOf(key);
  const { operation, readsFirst } = collection!;
  const before = operation === 'read' || readsFirst ? elementsIn(family, replies[0]) : undefined;
  if (operation === 'read' && !readsFirst) return { before, popped: [], count: before!.length };
  const last = replies.at(-1);
  const isPop = operation === 'take' || operation === 'take-last' || operation === 'drain';
  return {
    before,
    popped: isPop ? elementsIn(family, last) : [],
    count: typeof last === 'number' ? last : undefined,
  };
}
