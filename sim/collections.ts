/**
 * How simulated clients use collections: one key of each family, and small Redis commands.
 *
 * Each element names the request that added it first, and half of the changes look first, in the same transaction. So a client knows what it
 * replaced, took or saw, and the oracles (`oracles/collections.ts`, `linearizability/collections.ts`) need not know how collections
 * are kept.
 */

import type { ByteString } from '../src/base/bytes.ts';
import { type Deed, type Family, familyOf, GIVEN_MOST, TRIMMED_TO } from './collection-plan.ts';
import { type Element, idIn, type OpRecord, type Told } from './history.ts';
import type { Reply, Words } from './resp.ts';

const group = 'g';

/** What a request adds to a set, list or stream. A few are long. */
function elementText(id: number): string {
  return `v${id}.${'.'.repeat(id % 7 === 0 ? 200 : 0)}`;
}

const looks: Readonly<Record<Family, readonly string[]>> = {
  hash: ['HGETALL'],
  set: ['SMEMBERS'],
  sorted: ['ZRANGE', '0', '-1', 'WITHSCORES'],
  list: ['LRANGE', '0', '-1'],
  stream: ['XRANGE', '-', '+'],
};
const sizes: Readonly<Record<Family, string>> = {
  hash: 'HLEN',
  set: 'SCARD',
  sorted: 'ZCARD',
  list: 'LLEN',
  stream: 'XLEN',
};

/** A request that is sent. What it adds is named by its id. */
type CollectionOp = Pick<OpRecord, 'id' | 'key' | 'target' | 'collection'>;

/** Name and arguments, the key left out. */
function wordsOf(family: Family, { id, target, collection }: CollectionOp): string[] {
  const { deed, name, ttlMs } = collection!;
  if (deed === 'read') return [sizes[family]];
  if (deed === 'clear') return ['DEL'];
  if (deed === 'expire') return ['PEXPIRE', String(ttlMs)];
  const [own, other] = [elementText(id), elementText(target)];
  const words: Readonly<Record<Family, Partial<Record<Deed, string[]>>>> = {
    hash: { add: ['HSET', name, own], remove: ['HDEL', name] },
    set: { add: ['SADD', own], again: ['SADD', other], remove: ['SREM', other], take: ['SPOP'] },
    sorted: {
      ...{ add: ['ZADD', String(id), name], again: ['ZADD', String(target), name] },
      ...{ remove: ['ZREM', name], take: ['ZPOPMIN'] },
    },
    list: {
      ...{ add: ['RPUSH', own], 'add-first': ['LPUSH', own], remove: ['LREM', '0', other] },
      ...{ take: ['LPOP'], 'take-last': ['RPOP'] },
    },
    stream: { add: ['XADD', '*', 'v', own], remove: ['XTRIM', 'MAXLEN', String(TRIMMED_TO)] },
  };
  return words[family][deed]!;
}

/** The commands of a request: one that reads everything, if it does, and last the one whose reply is the result. */
export function collectionCommands(
  key: ByteString,
  op: CollectionOp,
): { readonly commands: readonly Words[]; readonly isTransaction: boolean } {
  const commands = commandsOf(key, familyOf(op.key), op);
  return { commands, isTransaction: commands.length > 1 };
}

function commandsOf(key: ByteString, family: Family, op: CollectionOp): string[][] {
  const { deed, looks: isLooking } = op.collection!;
  const withKey = ([name, ...args]: readonly string[]): string[] => [name!, key, ...args];
  if (deed === 'read' && !isLooking) return [withKey(looks[family])];
  const look = isLooking ? [withKey(looks[family])] : [];
  if (family !== 'stream' || (deed !== 'take' && deed !== 'drain'))
    return [...look, withKey(wordsOf(family, op))];
  const create = ['XGROUP', 'CREATE', key, group, '0', 'MKSTREAM'];
  const most = deed === 'take' ? GIVEN_MOST : 1000;
  const read = ['XREADGROUP', 'GROUP', group, 'c', 'COUNT', String(most), 'STREAMS', key, '>'];
  const claim = ['XAUTOCLAIM', key, group, 'c', '0', '0', 'COUNT', '1000'];
  // Whatever was delivered once waits there, for nobody acknowledges it.
  return deed === 'take' ? [...look, create, read] : [...look, create, read, claim];
}

/** All texts and numbers in a reply, one after the other. */
function textsOf(reply: Reply | undefined): string[] {
  if (reply === undefined || reply === null) return [];
  return Array.isArray(reply) ? reply.flatMap(textsOf) : [String(reply)];
}

/** Elements in the reply of a command that looks, or gives what it took. */
function elementsIn(family: Family, reply: Reply | undefined): Element[] {
  const texts = textsOf(reply);
  if (family === 'hash' || family === 'sorted') {
    return texts.flatMap((name, at) => {
      if (at % 2 === 1) return [];
      const text = texts[at + 1]!;
      return { name, id: family === 'hash' ? idIn(text) : Number(text) };
    });
  }
  // Of a stream: ids, and a field for each.
  return texts.map(idIn).flatMap((id) => (id === 0 ? [] : { name: '', id }));
}

/** What the replies to `collectionCommands` tell the client. */
export function toldOf({ key, collection }: CollectionOp, replies: readonly Reply[]): Told {
  const family = familyOf(key);
  const { deed, looks: isLooking } = collection!;
  const before = deed === 'read' || isLooking ? elementsIn(family, replies[0]) : undefined;
  if (deed === 'read' && !isLooking) return { before, given: [], count: before!.length };
  const last = replies.at(-1);
  const takes = deed === 'take' || deed === 'take-last' || deed === 'drain';
  return {
    before,
    given: takes ? elementsIn(family, last) : [],
    count: typeof last === 'number' ? last : undefined,
  };
}
