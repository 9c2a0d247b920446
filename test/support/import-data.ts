/** Seeded random data of every type and encoding in a real Redis, and a comparison of two servers that shares no code with `dure import`. */

import type { Prng } from '../../src/base/prng.ts';
import type { Argument } from '../../src/transfer/resp-connection.ts';
import { show } from './redis-client.ts';
import { type Commands, send } from './transfer.ts';

export { askAt as ask, type Commands, send } from './transfer.ts';

export const LIBRARY =
  "#!lua name=greetings\nredis.register_function('greet', function() return 'hello' end)";

/** In 2096, so that no key expires during a test. */
const farFuture = 4_000_000_000_000;

export function randomBytes(random: Prng, length: number): Uint8Array {
  return Uint8Array.from({ length }, () => random.below(256));
}

/** Integers of each width, binary data, and text that LZF compresses. */
function randomElement(random: Prng): Argument {
  const kind = random.below(4);
  if (kind === 0) return String(random.pick([1, -1]) * Math.floor(2 ** (random.unit() * 52)));
  return kind === 1 ? 'ab'.repeat(random.below(30)) : randomBytes(random, random.below(20));
}

export interface RandomKey {
  readonly key: Uint8Array;
  readonly type: string;
  readonly commands: Commands;
}

/** The sizes lie on both sides of the limits of Redis's compact encodings. */
export function randomKeys(random: Prng, count: number): RandomKey[] {
  const types = ['string', 'list', 'hash', 'set', 'intset', 'zset', 'stream', 'hyperloglog'];
  return Array.from({ length: count }, (_, index) => {
    const key = Buffer.concat([Buffer.from(`${index}:`), randomBytes(random, random.below(12))]);
    const type = types[index % types.length]!;
    const size = [1, 7, 700][Math.floor(index / types.length) % 3]!;
    const many = (make: (at: number) => Argument[]): Argument[] =>
      Array.from({ length: size }, (_, at) => make(at)).flat();
    const element = (): Argument => randomElement(random);
    const score = (): string =>
      random.pick(['inf', '-inf', String(random.below(9)), String((random.unit() - 0.5) * 1e9), '1e-300']);
    const make: Record<string, () => Commands> = {
      string: () => [['SET', key, size > 100 ? 'text '.repeat(size) : element()]],
      list: () => [
        ['RPUSH', key, ...many(() => [element()]), ...(size > 100 ? [randomBytes(random, 9000)] : [])],
      ],
      hash: () => [['HSET', key, ...many((at) => [size > 100 ? `f${at}` : element(), element()])]],
      set: () => [['SADD', key, ...many(() => [element()])]],
      intset: () => [['SADD', key, ...many(() => [random.below(2 ** 20) - 1000])]],
      zset: () => [['ZADD', key, ...many(() => [score(), element()])]],
      hyperloglog: () => [['PFADD', key, ...many(() => [element()])]],
      stream: () => [
        ...Array.from({ length: Math.min(size, 250) }, (_, at) => [
          'XADD',
          key,
          `${1000 + (at >> 1)}-${at}`,
          random.pick(['a', 'b']),
          element(),
        ]),
        ['XGROUP', 'CREATE', key, 'workers', '0'],
        ['XGROUP', 'CREATE', key, 'idle', '$'],
        ['XREADGROUP', 'GROUP', 'workers', 'ann', 'COUNT', 3, 'STREAMS', key, '>'],
        ['XREADGROUP', 'GROUP', 'workers', 'bob', 'COUNT', 20, 'STREAMS', key, '>'],
        ['XCLAIM', key, 'workers', 'bob', 0, '1001-2'],
        ['XACK', key, 'workers', '1000-1'],
        // The smallest streams become empty, and keep a pending entry.
        ['XDEL', key, '1000-0', '1002-4'],
      ],
    };
    const expiry = random.chance(0.3) ? [['PEXPIREAT', key, farFuture + random.below(1e9)]] : [];
    return { key, type, commands: [...make[type]!(), ...expiry] };
  });
}

/** Writes keys to a database of a standalone server. */
export async function writeKeys(port: number, database: number, keys: readonly RandomKey[]): Promise<void> {
  await send(port, [['SELECT', database], ...keys.flatMap(({ commands }) => commands)]);
}

/** Returns the value and expiry of each key as text. */
export async function contentsOf(
  port: number,
  database: number,
  keys: readonly RandomKey[],
): Promise<string[]> {
  const reads: Record<string, (key: Uint8Array) => Commands> = {
    list: (key) => [['LRANGE', key, 0, -1]],
    hash: (key) => [['HGETALL', key]],
    set: (key) => [['SMEMBERS', key]],
    intset: (key) => [['SMEMBERS', key]],
    zset: (key) => [['ZRANGE', key, 0, -1, 'WITHSCORES']],
    stream: (key) => [
      ['XRANGE', key, '-', '+'],
      ['XPENDING', key, 'workers'],
    ],
  };
  const requests = keys.flatMap(({ key, type }) =>
    [...(reads[type]?.(key) ?? [['GET', key]]), ['PEXPIRETIME', key]].map((command) => ({ type, command })),
  );
  const replies = await send(port, [['SELECT', database], ...requests.map(({ command }) => command)]);
  return requests.map(({ type, command }, at) => {
    const reply = replies[at + 1]!;
    if (!Array.isArray(reply) || type === 'list' || type === 'stream') return `${command[0]} ${show(reply)}`;
    const width = type === 'hash' || type === 'zset' ? 2 : 1;
    const items = Array.from({ length: reply.length / width }, (_, index) =>
      show(reply.slice(index * width, (index + 1) * width)),
    );
    return `${command[0]} ${items.sort().join()}`;
  });
}
