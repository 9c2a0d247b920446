/** Reads keys from a master with DUMP, in pages of bounded size. A JSON document whose dump is binary is read with JSON.GET. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { OPCODE } from '../../rdb/codes.ts';
import { isBinaryDocument } from '../../rdb/documents.ts';
import { DROPPED, type KeyPiece, type UnsupportedKey } from '../../rdb/items.ts';
import { RdbError } from '../../rdb/rdb.ts';
import { piecesOfDump } from '../../rdb/split-value.ts';
import { dumpOfDocument } from '../../rdb/value-writer.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { slotOf } from '../../ring/slots.ts';
import { infoField, listOf, textOf } from '../replies.ts';
import type { DatabaseKey } from './database-key.ts';
import { CommandRefused, isRedirect, type Request } from './session.ts';
import type { Master } from './source.ts';

export interface DumpedKey extends DatabaseKey {
  /** Undefined if the key does not exist. */
  readonly dump: Uint8Array | undefined;
  readonly expireAt: number;
  /** The master's replication offset when the key was read, or -1. */
  readonly offset: number;
  /** For a document that was read with JSON.GET: its binary dump had the mark of BLESS. */
  readonly isBlessed?: boolean;
}

const pageBytesMax = 8 * 1024 * 1024;
const piecesBytes = 1024 * 1024;
/** Assumed for each key if MEMORY USAGE is not permitted. */
const keyBytesAssumed = 128 * 1024;
/** A key may get another type between its DUMP and its JSON.GET. */
const documentAttemptsMax = 5;

type ReadCommand = 'DUMP' | 'JSON.GET';

/** Splits keys into pages whose values together take about `pageBytesMax` at most. A larger key is alone. */
export function pagesBySize<T>(items: readonly T[], bytesOfItem: (item: T, at: number) => number): T[][] {
  const pages: T[][] = [];
  let bytes = Infinity;
  for (const [at, item] of items.entries()) {
    const size = bytesOfItem(item, at);
    if (bytes + size > pageBytesMax) {
      pages.push([]);
      bytes = 0;
    }
    pages.at(-1)!.push(item);
    bytes += size;
  }
  return pages;
}

/** @param withOffsets reads each key and the replication offset in one transaction, if the master permits that */
export async function* readDumps(
  master: Master,
  database: number,
  keys: readonly ByteString[],
  withOffsets: boolean,
): AsyncGenerator<DumpedKey[]> {
  const sizes = await master.session.attempt(
    database,
    keys.map((key) => ['MEMORY', 'USAGE', bytesOf(key)]),
  );
  for (const page of pagesBySize(keys, (_, at) =>
    sizes[at] instanceof ErrorReply ? keyBytesAssumed : Number(sizes[at]),
  ))
    yield await readPage(master, database, page, withOffsets);
}

/** If JSON.GET keeps failing, the documents keep their binary dumps, and are then reported as left out. */
async function readPage(
  master: Master,
  database: number,
  keys: readonly ByteString[],
  withOffsets: boolean,
): Promise<DumpedKey[]> {
  const read = async (command: ReadCommand, names: readonly ByteString[]): Promise<DumpedKey[]> => {
    const atomic = withOffsets ? await readAtomically(master, database, command, names) : undefined;
    if (atomic !== undefined) return atomic;
    const replies = await master.session.run(database, requestsOf(master, command, names));
    return dumpedKeys(master, database, command, names, replies, -1);
  };
  const isBinary = ({ dump }: DumpedKey): boolean => dump !== undefined && isBinaryDocument(dump);
  for (let attempt = 1; ; attempt++) {
    const dumped = await read('DUMP', keys);
    const documents = dumped.filter(isBinary).map(({ key }) => key);
    if (documents.length === 0) return dumped;
    try {
      const blessed = new Set(
        dumped.filter(({ dump }) => dump?.[0] === OPCODE.noEviction).map(({ key }) => key),
      );
      const texts = (await read('JSON.GET', documents)).map((each) => ({
        ...each,
        isBlessed: blessed.has(each.key),
      }));
      return [...dumped.filter((key) => !isBinary(key)), ...texts];
    } catch (error) {
      if (!(error instanceof CommandRefused) || isRedirect(error.reply)) throw error;
      if (error.reply.code === 'NOPERM' || attempt === documentAttemptsMax) return dumped;
    }
  }
}

function requestsOf({ hasExpireTime }: Master, command: ReadCommand, keys: readonly ByteString[]): Request[] {
  return keys.map(bytesOf).flatMap((key) => [
    [command, key],
    [hasExpireTime ? 'PEXPIRETIME' : 'PTTL', key],
  ]);
}

async function readAtomically(
  master: Master,
  database: number,
  command: ReadCommand,
  keys: readonly ByteString[],
): Promise<DumpedKey[] | undefined> {
  // Redis Cluster confines a transaction to one slot.
  const transactions = [
    ...Map.groupBy(keys, (key) => (master.slots === undefined ? 0 : slotOf(key))).values(),
  ];
  const requests = transactions.flatMap((names) => [
    ['MULTI'],
    ...requestsOf(master, command, names),
    ['INFO', 'replication'],
    ['EXEC'],
  ]);
  master.transactions.sent += transactions.length;
  const replies = await master.session
    .attempt(database, requests)
    .finally(() => (master.transactions.answered += transactions.length));
  if (replies.some((reply) => reply instanceof ErrorReply)) {
    // If EXEC itself was refused, the connection may still be in the transaction.
    master.session.release(database);
    return undefined;
  }
  const results = replies.filter((_, at) => requests[at]![0] === 'EXEC').map(listOf);
  return transactions.flatMap((names, at) => {
    const offset = Number(infoField(textOf(results[at]!.at(-1)), 'master_repl_offset') ?? -1);
    return dumpedKeys(master, database, command, names, results[at]!, offset);
  });
}

function dumpedKeys(
  master: Master,
  database: number,
  command: ReadCommand,
  keys: readonly ByteString[],
  replies: readonly RespValue[],
  offset: number,
): DumpedKey[] {
  const failure = replies.find((reply) => reply instanceof ErrorReply);
  if (failure !== undefined) throw new CommandRefused(master.session.name, [command], failure);
  const now = Date.now();
  return keys.map((key, at) => {
    const reply = replies[2 * at];
    const dump = command === 'JSON.GET' && reply instanceof Uint8Array ? dumpOfDocument(reply) : reply;
    const expiry = Number(replies[2 * at + 1]);
    // -2: the key expired or was deleted after its DUMP.
    const exists = dump instanceof Uint8Array && expiry !== -2;
    const expireAt = expiry < 0 ? 0 : master.hasExpireTime ? expiry : now + expiry;
    return { database, key, dump: exists ? dump : undefined, expireAt, offset };
  });
}

/** Yields the pieces of the keys that exist, in pages of about `piecesBytes`. */
export function* piecesOfKeys(keys: readonly DumpedKey[]): Generator<(KeyPiece | UnsupportedKey)[]> {
  let page: (KeyPiece | UnsupportedKey)[] = [];
  let bytes = 0;
  for (const { database, key, expireAt, dump, isBlessed } of keys) {
    if (dump === undefined) continue;
    try {
      for (const piece of piecesOfDump(database, key, expireAt, dump)) {
        page.push(isBlessed && piece.type === 'key' ? { ...piece, dropped: [DROPPED.noEviction] } : piece);
        bytes += piece.type === 'key' ? piece.payload.length : 0;
        if (bytes < piecesBytes) continue;
        yield page;
        page = [];
        bytes = 0;
      }
    } catch (error) {
      if (!(error instanceof RdbError)) throw error;
      page.push({
        type: 'unsupported',
        database,
        key,
        reason: 'unsupported',
        detail: `its DUMP payload cannot be read: ${error.message}`,
      });
    }
  }
  if (page.length > 0) yield page;
}
