/** The keys that the rows of the broad benchmark read or change, and how a system is filled with them. */

import { openRedis } from '../load/clients.ts';
import { keyText, memberDigitsOf } from '../load/commands.ts';
import { values } from '../load/requests.ts';
import type { System } from '../systems/system.ts';

type Word = string | Buffer;

export interface Dataset {
  /** The keys are this prefix followed by a number below `keys`. */
  readonly prefix: string;
  readonly keys: number;
  /** The elements of each key, if it is a collection. */
  readonly members?: number;
  /** The size of a string or an element. */
  readonly valueBytes: number;
  /** Yields the commands that write all keys. */
  readonly commands?: () => Iterable<readonly [string, ...Word[]]>;
}

const commandBytesMax = 32 * 1024;
const connections = 16;

/** Splits the numbers below `count` into ranges whose values fit in one command. */
function* ranges(count: number, valueBytes: number): Generator<number[]> {
  const size = Math.ceil(commandBytesMax / (valueBytes + 32));
  for (let first = 0; first < count; first += size)
    yield Array.from({ length: Math.min(size, count - first) }, (_, at) => first + at);
}

/** Keys that do not exist at first. */
export function absent(prefix: string, keys: number, valueBytes = 100): Dataset {
  return { prefix, keys, valueBytes };
}

/** @param text the value of every key; otherwise they are half random */
export function strings(prefix: string, keys: number, valueBytes: number, text?: string): Dataset {
  function* commands(): Generator<[string, ...Word[]]> {
    const pool = text === undefined ? values(valueBytes, 1) : [text];
    for (const range of ranges(keys, valueBytes))
      yield ['MSET', ...range.flatMap((key) => [prefix + keyText(key), pool[key % pool.length]!])];
  }
  return { prefix, keys, valueBytes, commands };
}

export type CollectionType = 'hash' | 'list' | 'set' | 'zset' | 'hll' | 'geo' | 'stream';

/** The command that adds elements of each type, and its arguments for the element with a number. */
const adders: Readonly<Record<CollectionType, [string, (member: string, value: Buffer) => Word[]]>> = {
  hash: ['HSET', (member, value) => [`field${member}`, value]],
  list: ['RPUSH', (_, value) => [value]],
  set: ['SADD', (member, value) => [memberName(member, value.length)]],
  zset: ['ZADD', (member, value) => [member, memberName(member, value.length)]],
  hll: ['PFADD', (member, value) => [memberName(member, value.length)]],
  // A grid of places, about 100 m apart.
  geo: [
    'GEOADD',
    (member, value) => [
      String(13 + (Number(member) % 150) * 0.0015),
      String(52 + Math.floor(Number(member) / 150) * 0.001),
      memberName(member, value.length),
    ],
  ],
  stream: ['XADD', (_, value) => ['*', 'field', value]],
};

/** Returns the name of a set's member, which has `bytes` bytes. @param member digits, or a placeholder for so many */
export function memberName(member: string, bytes: number, digits: number = member.length): string {
  return 'member:'.padEnd(bytes - digits, '-') + member;
}

/** @param isGrown each command adds one element. XADD can add no more */
export function collections(
  type: CollectionType,
  keys: number,
  members: number,
  valueBytes: number,
  isGrown: boolean = type === 'stream',
): Dataset {
  const prefix = `${type}${members}:`;
  const [command, argumentsOf] = adders[type];
  function* commands(): Generator<[string, ...Word[]]> {
    const pool = values(valueBytes, 1);
    const element = (at: number): Word[] =>
      argumentsOf(String(at).padStart(memberDigitsOf(members), '0'), pool[at % pool.length]!);
    for (const range of ranges(members, isGrown ? commandBytesMax : valueBytes))
      for (let key = 0; key < keys; key++) yield [command, prefix + keyText(key), ...range.flatMap(element)];
  }
  return { prefix, keys, members, valueBytes, commands };
}

/** Streams with the consumer group `workers`, and no entries. */
export function groups(prefix: string, keys: number): Dataset {
  function* commands(): Generator<[string, ...Word[]]> {
    for (let key = 0; key < keys; key++)
      yield ['XGROUP', 'CREATE', prefix + keyText(key), 'workers', '$', 'MKSTREAM'];
  }
  return { prefix, keys, valueBytes: 100, commands };
}

/** Bitmaps of `bytes` bytes, with their last bit set. Kvrocks stores them differently from strings. */
export function bitmaps(keys: number, bytes: number): Dataset {
  const prefix = `bits${bytes}:`;
  function* commands(): Generator<[string, ...Word[]]> {
    for (let bit = 8 * bytes - 1; bit > 0; bit -= 8192)
      for (let key = 0; key < keys; key++) yield ['SETBIT', prefix + keyText(key), String(bit), '1'];
  }
  return { prefix, keys, valueBytes: bytes, commands };
}

export async function fill(system: System, { commands }: Dataset): Promise<void> {
  if (commands === undefined) return;
  const shared = Iterator.from(commands());
  const send = async (_: unknown, at: number): Promise<void> => {
    const client = openRedis({ ...system, waitReplicas: 0 }, at);
    try {
      for (const [name, ...args] of shared) await client.call(name, ...args);
    } finally {
      client.disconnect();
    }
  };
  await Promise.all(Array.from({ length: connections }, send));
}
