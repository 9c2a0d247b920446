/**
 * How simulated clients use collections: one key of each family, and small commands, carried out by the handlers that serve Redis
 * clients.
 *
 * Each element names the request that added it first, and half of the changes look first, in the same transaction. So a client knows what it
 * replaced, took or saw, and the oracles (`oracles/collections.ts`, `linearizability/collections.ts`) need not know how collections
 * are kept.
 */

import { unreachable } from '../src/base/assert.ts';
import { type ByteString, byteString, bytesOf } from '../src/base/bytes.ts';
import { CodedError } from '../src/base/errors.ts';
import { operationsOf } from '../src/commands/operations.ts';
import { scoreOf } from '../src/commands/score-order.ts';
import type { ScriptsContext } from '../src/commands/scripts-context.ts';
import { ID_MAX, ID_MIN, Stream } from '../src/commands/stream.ts';
import { decodeReplies, EXEC_PROGRAM, encodeTransaction } from '../src/commands/transaction-codec.ts';
import type { RequestOptions } from '../src/node/api/api.ts';
import { DoubleReply, ErrorReply, MapReply, type RespValue, SetReply } from '../src/resp/value.ts';
import type { Collection } from '../src/rows/collection.ts';
import type { SimulatedNode } from './cluster.ts';
import { type CollectionRequest, type Deed, type Family, GIVEN_MOST, TRIMMED_TO } from './collection-plan.ts';
import { type Element, idOf, type OpRecord, type Told } from './history.ts';

const group = 'g';

const noScripts = 'no scripts run here' as never;

/** What a command draws by chance is the same each time. */
const scripts: ScriptsContext = {
  get engine() {
    return unreachable(noScripts);
  },
  get libraries() {
    return unreachable(noScripts);
  },
  get denials() {
    return unreachable(noScripts);
  },
  seed: () => 1,
  run: () => unreachable(noScripts),
};

/** What nodes must know to carry out these requests. */
export const COLLECTION_OPERATIONS: ReturnType<typeof operationsOf> = operationsOf(scripts);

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
type CollectionOp = Pick<OpRecord, 'id' | 'target' | 'collection'>;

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

/** The commands of a request: one that looks, if it does, and last the one that says what became of it. */
function commandsOf(key: ByteString, family: Family, op: CollectionOp): string[][] {
  const { deed, looks: isLooking } = op.collection!;
  const withKey = ([name, ...args]: readonly string[]): string[] => [name!, key, ...args];
  const look = deed === 'read' || isLooking ? [withKey(looks[family])] : [];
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
function textsOf(reply: RespValue | undefined): string[] {
  if (reply === undefined || reply === null) return [];
  if (reply instanceof Uint8Array) return [byteString(reply)];
  if (Array.isArray(reply)) return reply.flatMap(textsOf);
  if (reply instanceof MapReply) return reply.pairs.flatMap((pair) => pair.flatMap(textsOf));
  if (reply instanceof DoubleReply) return [String(reply.value)];
  if (reply instanceof SetReply) return reply.items.flatMap(textsOf);
  return typeof reply === 'object' ? [] : [String(reply)];
}

/** Elements in the reply of a command that looks, or gives what it took. */
function elementsIn(family: Family, reply: RespValue | undefined): Element[] {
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

function idIn(text: string): number {
  return idOf(bytesOf(text), 0);
}

function toldOf(family: Family, request: CollectionRequest, replies: readonly RespValue[]): Told {
  const isLooking = request.deed === 'read' || request.looks;
  const before =
    isLooking && !(replies[0] instanceof ErrorReply) ? elementsIn(family, replies[0]) : undefined;
  const last = replies.at(-1);
  const takes = request.deed === 'take' || request.deed === 'take-last' || request.deed === 'drain';
  return {
    before,
    given: takes ? elementsIn(family, last) : [],
    count: typeof last === 'number' ? last : undefined,
  };
}

/** The same as commands that look would answer. */
function elementsOf(family: Family, values: Collection): Element[] {
  if (family === 'stream') {
    const stream = new Stream(values);
    return stream
      .range(ID_MIN, ID_MAX)
      .map((entry) => ({ name: '', id: idOf(stream.fieldsOf(entry)[1]!, 0) }));
  }
  const elements = values.names().map((name): Element => {
    if (family === 'sorted') return { name, id: scoreOf(values, name)! };
    const id = family === 'set' ? idIn(name) : idOf(values.get(name)!.value, 0);
    return { name: family === 'hash' ? name : '', id };
  });
  return family === 'sorted' ? elements.sort((a, b) => a.id - b.id) : elements;
}

type Done = (error: CodedError | undefined, told: Told | undefined) => void;

/** Sends a request. */
export function sendToCollection(
  node: SimulatedNode,
  key: ByteString,
  family: Family,
  op: CollectionOp,
  options: RequestOptions,
  done: Done,
): void {
  const request = op.collection!;
  // A read is a transaction, or goes the way of reads.
  if (request.deed === 'read' && !request.looks) {
    node.readCollection(key, options, (error, values) => {
      if (error !== undefined || values === undefined) done(error, undefined);
      else if (values.kind === 0) done(undefined, { before: [], given: [], count: 0 });
      else {
        const before = elementsOf(family, values);
        const count = family === 'stream' ? new Stream(values).length : values.size;
        done(undefined, { before, given: [], count });
      }
    });
    return;
  }
  const commands = commandsOf(key, family, op).map((words) => words.map(bytesOf));
  const args = encodeTransaction({ database: 0, watched: [], eventClasses: 0, commands });
  node.update(key, EXEC_PROGRAM, args, options, (error, reply) => {
    if (error !== undefined) {
      done(error, undefined);
      return;
    }
    const replies = decodeReplies(reply as Uint8Array);
    // One command that fails keeps no other from being carried out.
    const refusal =
      request.deed === 'read' ? replies.find((one) => one instanceof ErrorReply) : replies.at(-1);
    if (refusal instanceof ErrorReply) done(new CodedError('invalid', 'fail', refusal.text), undefined);
    else done(undefined, toldOf(family, request, replies));
  });
}
