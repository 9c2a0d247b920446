/** What data format 4 adds: strings in chunks, and WAL rows that refer to the value in a log entry. */

import { type Command, command } from './collections.ts';
import { FAR_AWAY, noise, type Writer } from './writer.ts';

/** Chooses the node for the i-th write. */
type At = (i: number) => string;

/** Each exceeds 16 KiB and is changed in place, by another command. */
const keys = ['chunks:bits', 'chunks:fields', 'chunks:range'];
/** An entry of the manifest, so that it is also read over HTTP. */
const journal = { key: 'chunks:journal', first: 'a line. '.repeat(2500), second: noise(3000, 'd') };

async function run(nodes: Writer, at: At, lines: readonly string[]): Promise<void> {
  for (const [i, line] of lines.entries()) await nodes.ask(at(i), ...line.split(' '));
}

/** Chunks that later writes flush to SSTables. Those of a deleted and of an overwritten string must stay invisible. */
export async function writeChunkedStrings(nodes: Writer, at: At): Promise<void> {
  await nodes.set(at(0), journal.key, journal.first);
  await nodes.ask(at(1), 'APPEND', journal.key, journal.second);
  nodes.note(journal.key, Buffer.concat([Buffer.from(journal.first), journal.second]));
  await run(nodes, at, [
    'SETBIT chunks:bits 400000 1',
    'SETBIT chunks:bits 7 1',
    'BITFIELD chunks:fields SET u16 #20000 513 INCRBY i8 #3 -5',
    'SETRANGE chunks:range 30000 end',
    `PEXPIREAT chunks:range ${FAR_AWAY}`,
    'SETRANGE chunks:deleted 30000 end',
    'SETRANGE chunks:overwritten 30000 end',
  ]);
  await nodes.delete(at(0), 'chunks:deleted');
  await nodes.set(at(1), 'chunks:overwritten', 'one row again');
  nodes.collections.push(...keys);
}

/** Changes that stay in the write-ahead log and, where a replica is down, in hints. */
export function changeChunkedStrings(nodes: Writer, at: At): Promise<void> {
  return run(nodes, at, [
    'SETBIT chunks:bits 200000 1',
    'BITFIELD chunks:fields INCRBY u16 #20000 1',
    'SETRANGE chunks:range 2046 across',
  ]);
}

/** Values that a replica writes once, in its log entry. Enough keys that each replica set has some. */
export async function writeReferences(nodes: Writer, at: At): Promise<void> {
  for (let i = 0; i < 20; i++) await nodes.set(at(i), `referred:${i}`, `value ${i} `.repeat(20 + 10 * i));
}

export const CHUNK_READS: readonly Command[] = [
  ...keys.flatMap((key) => [`STRLEN ${key}`, `PEXPIRETIME ${key}`, `GET ${key}`]),
  'BITCOUNT chunks:bits',
  'BITFIELD_RO chunks:fields GET u16 #20000 GET i8 #3',
  'GETRANGE chunks:range 2046 2051',
].map((line) => command(line));

export const CHUNK_UPDATES: readonly Command[] = [
  'SETBIT chunks:bits 200000 0',
  'BITFIELD chunks:fields INCRBY u16 #20000 1',
  'APPEND chunks:range more',
].map((line) => command(line));
