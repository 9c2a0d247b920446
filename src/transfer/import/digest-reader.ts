/** Computes the digests of keys in Redis or Dure with ordinary read commands. Collections are read in ranges, so no server blocks. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { DocumentError, storedText } from '../../rdb/documents.ts';
import { parseDouble } from '../../resp/number.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { idAfter, idText, parseId } from '../../rows/stream.ts';
import { fieldOf, listOf, textOf } from '../replies.ts';
import { pagesBySize } from './dump-reader.ts';
import { KeyDigest, TYPE_DOCUMENT, TYPE_UNREADABLE } from './key-digest.ts';
import { askByServer, CommandRefused, type Request, type Session, type Side } from './session.ts';

export interface DigestOptions {
  readonly hasExpireTime: boolean;
  /** Of a longer collection, only the length is read. */
  readonly elementsMax: number;
}

const lengthCommands: Readonly<Record<string, string>> = {
  string: 'STRLEN',
  list: 'LLEN',
  hash: 'HLEN',
  set: 'SCARD',
  zset: 'ZCARD',
  stream: 'XLEN',
};
/** The type of a key that was replaced while it was being read. */
const typeChanging = 'a changing type';
const errorsOfChangedKey = /^(WRONGTYPE|NOGROUP|ERR no such key|Existing key has wrong Redis type)/;
const collectionsAtOnce = 16;
const pageBytesTarget = 512 * 1024;
const pageCountFirst = 8;
const pageCountMax = 1000;

export function readDigests(
  side: Side,
  database: number,
  keys: readonly ByteString[],
  options: DigestOptions,
): Promise<KeyDigest[]> {
  return askByServer(side, database, keys, (session, own) =>
    readAtServer(session, database, own.map(bytesOf), options),
  );
}

async function readAtServer(
  session: Session,
  database: number,
  keys: readonly Uint8Array[],
  { hasExpireTime, elementsMax }: DigestOptions,
): Promise<KeyDigest[]> {
  const heads = await session.run(
    database,
    keys.flatMap((key) => [
      ['TYPE', key],
      [hasExpireTime ? 'PEXPIRETIME' : 'PTTL', key],
    ]),
  );
  const now = hasExpireTime ? 0 : Date.now();
  const all = keys.map((key, at) => {
    const expiry = Number(heads[2 * at + 1]);
    return { key, digest: new KeyDigest(textOf(heads[2 * at]), expiry < 0 ? 0 : now + expiry) };
  });
  const ask = async (
    own: typeof all,
    command: (type: string) => string,
    use: (digest: KeyDigest, reply: RespValue) => void,
  ): Promise<void> => {
    const requests = own.map(({ key, digest }) => [command(digest.type), key]);
    for (const [at, reply] of (await session.attempt(database, requests)).entries()) {
      if (!(reply instanceof ErrorReply)) use(own[at]!.digest, reply);
      else if (reply.code === 'WRONGTYPE') own[at]!.digest.type = typeChanging;
      else throw new CommandRefused(session.name, requests[at]!, reply);
    }
  };
  const known = all.filter(({ digest }) => Object.hasOwn(lengthCommands, digest.type));
  await ask(
    known,
    (type) => lengthCommands[type]!,
    (digest, reply) => {
      digest.length = Number(reply);
    },
  );
  const strings = known.filter(({ digest }) => digest.type === 'string');
  for (const page of pagesBySize(strings, ({ digest }) => digest.length)) {
    await ask(
      page,
      () => 'GET',
      (digest, reply) => {
        if (reply instanceof Uint8Array) digest.addString(reply);
      },
    );
  }
  const documents = all.filter(({ digest }) => digest.type === TYPE_DOCUMENT);
  const collections = [...known.filter(({ digest }) => digest.type !== 'string'), ...documents].values();
  const work = async (): Promise<void> => {
    for (const { key, digest } of collections) {
      if (digest.length > elementsMax) digest.sum = undefined;
      else await new CollectionReader(session, database, key, digest).read();
    }
  };
  await Promise.all(Array.from({ length: collectionsAtOnce }, work));
  return all.map(({ digest }) => digest);
}

function bytesOfReply(reply: RespValue): number {
  return reply instanceof Uint8Array
    ? reply.length
    : listOf(reply).reduce<number>((sum, item) => sum + bytesOfReply(item), 8);
}

class CollectionReader {
  readonly #session: Session;
  readonly #database: number;
  readonly #key: Uint8Array;
  readonly #digest: KeyDigest;
  /** Elements per page. It adapts to their size. */
  #count = pageCountFirst;

  constructor(session: Session, database: number, key: Uint8Array, digest: KeyDigest) {
    this.#session = session;
    this.#database = database;
    this.#key = key;
    this.#digest = digest;
  }

  async read(): Promise<void> {
    const digest = this.#digest;
    try {
      if (digest.type === 'stream') await this.#readStream();
      else if (digest.type === TYPE_DOCUMENT) await this.#readDocument();
      else if (digest.type === 'hash' || digest.type === 'set')
        await this.#readByCursor(digest.type === 'hash');
      else if (digest.type !== typeChanging) await this.#readByRank(digest.type === 'list');
    } catch (error) {
      if (!(error instanceof CommandRefused && errorsOfChangedKey.test(error.reply.text))) throw error;
      digest.type = typeChanging;
    }
  }

  async #readDocument(): Promise<void> {
    const text = await this.#session.call(this.#database, ['JSON.GET', this.#key]);
    try {
      if (text instanceof Uint8Array) this.#digest.addDocument(storedText(text));
    } catch (error) {
      if (!(error instanceof DocumentError)) throw error;
      this.#digest.type = TYPE_UNREADABLE;
    }
  }

  async #page(request: Request): Promise<readonly RespValue[]> {
    const reply = await this.#session.call(this.#database, request);
    const growth = Math.min(pageBytesTarget / bytesOfReply(reply), 8);
    this.#count = Math.max(1, Math.min(Math.floor(this.#count * growth), pageCountMax));
    return listOf(reply);
  }

  async #readByRank(isList: boolean): Promise<void> {
    const digest = this.#digest;
    for (let start = 0; start < digest.length;) {
      const range = [this.#key, start, start + this.#count - 1];
      start += this.#count;
      const items = (
        await this.#page(isList ? ['LRANGE', ...range] : ['ZRANGE', ...range, 'WITHSCORES'])
      ).map(textOf);
      if (isList) for (const item of items) digest.addListElement(item);
      else
        for (let at = 0; at < items.length; at += 2)
          digest.addMember(items[at]!, parseDouble(items[at + 1]!) ?? Number.NaN);
    }
  }

  async #readByCursor(isHash: boolean): Promise<void> {
    let cursor = '0';
    do {
      const [next, page] = await this.#page([
        isHash ? 'HSCAN' : 'SSCAN',
        this.#key,
        cursor,
        'COUNT',
        this.#count,
      ]);
      cursor = textOf(next);
      if (isHash) await this.#addFields(listOf(page));
      else for (const member of listOf(page)) this.#digest.addMember(textOf(member));
    } while (cursor !== '0');
  }

  async #addFields(pairs: readonly RespValue[]): Promise<void> {
    const fields = pairs.filter((_, at) => at % 2 === 0) as Uint8Array[];
    if (fields.length === 0) return;
    // A server without field expiry replies with an error.
    const [times] = await this.#session.attempt(this.#database, [
      ['HPEXPIRETIME', this.#key, 'FIELDS', fields.length, ...fields],
    ]);
    if (times instanceof ErrorReply && times.code === 'NOPERM')
      throw new CommandRefused(this.#session.name, ['HPEXPIRETIME'], times);
    for (const [at, field] of fields.entries())
      this.#digest.addField(
        textOf(field),
        textOf(pairs[2 * at + 1]),
        Math.max(Number(listOf(times)[at] ?? 0), 0),
      );
  }

  async #readStream(): Promise<void> {
    const key = this.#key;
    const digest = this.#digest;
    for await (const [id, fields] of this.#readById(['XRANGE', key], ['COUNT']))
      digest.addStreamEntry(textOf(id), listOf(fields).map(textOf));
    const [info, groups] = await this.#session.run(this.#database, [
      ['XINFO', 'STREAM', key],
      ['XINFO', 'GROUPS', key],
    ]);
    digest.addLastId(textOf(fieldOf(info!, 'last-generated-id')));
    for (const group of listOf(groups)) {
      const name = textOf(fieldOf(group, 'name'));
      digest.addConsumerGroup(name, textOf(fieldOf(group, 'last-delivered-id')));
      for await (const [id, consumer, , deliveries] of this.#readById(['XPENDING', key, bytesOf(name)], []))
        digest.addPending(name, textOf(id), textOf(consumer), Number(deliveries));
    }
  }

  /** Redis 5 has no exclusive ranges, so each page starts at the id that follows the last one. */
  async *#readById(command: Request, beforeCount: Request): AsyncGenerator<readonly RespValue[]> {
    for (let start = '-'; ;) {
      const count = this.#count;
      const entries = (await this.#page([...command, start, '+', ...beforeCount, count])).map(listOf);
      yield* entries;
      const next = entries.length < count ? undefined : idAfter(parseId(textOf(entries.at(-1)![0]))!);
      if (next === undefined) return;
      start = idText(next);
    }
  }
}
