/** The size of the record of a small change to a large value. */

import { openRedis } from '../load/clients.ts';
import type { System } from '../systems/system.ts';
import { readChanges } from './reader.ts';

type Words = readonly [string, ...string[]];

const elements = Array.from({ length: 25_000 }, (_, at) => String(at).padStart(20, '0'));
const middle = elements[elements.length / 2]!;
const megabyte = 'x'.repeat(2 ** 20);

const cases: readonly (readonly [value: string, fill: Words, change: Words])[] = [
  ['a string of 1 MiB', ['SET', 'text', megabyte], ['APPEND', 'text', middle]],
  ['a bitmap of 16 MiB', ['SETBIT', 'bits', String(2 ** 27 - 1), '1'], ['SETBIT', 'bits', '1000000', '1']],
  ['a hash', ['HSET', 'hash', ...elements.flatMap((each) => [each, each])], ['HSET', 'hash', middle, 'new']],
  [
    'a sorted set',
    ['ZADD', 'rank', ...elements.flatMap((each) => ['1', each])],
    ['ZINCRBY', 'rank', '1', middle],
  ],
  ['a list', ['RPUSH', 'list', ...elements], ['LINSERT', 'list', 'AFTER', middle, 'new']],
];

/** Returns a line for each case: the change, and the bytes of the names and arguments in its record. */
export async function recordSizes(system: System): Promise<string[][]> {
  const client = openRedis(system, 0);
  const lines: string[][] = [];
  for (const [value, fill, change] of cases) {
    await client.call(...fill);
    const [cursor] = await readChanges(client, 'LATEST');
    await client.call(...change);
    const [, records] = await readChanges(client, cursor);
    const words = records.flatMap(([, , commands]) => commands.flatMap(([, ...each]) => each));
    lines.push([`\`${change[0]}\` on ${value}`, String(Buffer.concat(words).length)]);
  }
  client.disconnect();
  return lines;
}
