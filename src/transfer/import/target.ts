/**
 * What an import does in Dure besides loading keys: counting, scanning and deleting them, and loading functions.
 *
 * A stalled node can execute an unanswered attempt after its retry, and after later writes. Keys are therefore deleted
 * by load steps, which have a deadline. FLUSHDB has none, so an unanswered one ends the import.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { type ByteString, byteString } from '../../base/bytes.ts';
import { quotedKey } from '../../base/quoted-key.ts';
import type { KeyPiece } from '../../rdb/items.ts';
import { ErrorReply } from '../../resp/value.ts';
import { DATABASE_COUNT, databasePrefix } from '../../ring/databases.ts';
import { slotOf } from '../../ring/slots.ts';
import type { Cluster } from '../cluster.ts';
import { TransferError } from '../errors.ts';
import { problemOfKey, type SkippedKey } from '../load-limits.ts';
import { Loader } from '../loader.ts';
import { fieldOf, listOf, textOf } from '../replies.ts';
import type { RespConnection } from '../resp-connection.ts';
import { existenceOf, Session, type Side } from './session.ts';

export const DATABASES: readonly number[] = Array.from({ length: DATABASE_COUNT }, (_, database) => database);

/** An empty string that has expired. Loading it deletes the key. */
export const EXPIRED_VALUE: Omit<KeyPiece, 'database' | 'key'> = {
  type: 'key',
  expireAt: 1,
  version: 9,
  payload: Uint8Array.of(0, 0),
  index: 0,
  isLast: true,
};

/** SCAN misses a committed write until the replicas apply it. If its leader has failed, they begin to after 2 s. */
const applyDelayMs = 3000;

export class Target implements Side {
  readonly cluster: Cluster;
  /** By name, the code of each function library that this import has loaded; empty once it has deleted the library. */
  readonly libraries: Map<string, ByteString> = new Map();
  readonly #sessions: Map<string, Session> = new Map();

  constructor(cluster: Cluster) {
    this.cluster = cluster;
  }

  /** Uses the node that the loader writes the key to. */
  sessionOf(database: number, key: ByteString): Session {
    const { cluster } = this;
    const node = cluster.nodeOfSlot(slotOf(databasePrefix(database) + key));
    // Any node serves any key, and redirects only while it drains.
    const connect = async (attempt: number): Promise<RespConnection> => {
      if (attempt === 0) return cluster.connect(node);
      await cluster.refresh();
      return cluster.connect(cluster.nodes[attempt % cluster.nodes.length]!);
    };
    return this.#sessions.getOrInsertComputed(
      node,
      () => new Session('Dure', connect, ['MOVED', 'ASK', 'LOADING']),
    );
  }

  async count(database: number): Promise<number> {
    return Number(await this.sessionOf(database, '').call(database, ['DBSIZE']));
  }

  scan(database: number): AsyncIterable<ByteString[]> {
    return this.sessionOf(database, '').scan(database);
  }

  /** DBSIZE can include keys that have expired. */
  async isEmpty(database: number): Promise<boolean> {
    for await (const keys of this.scan(database)) if (keys.length > 0) return false;
    return true;
  }

  async delete(database: number, keys: readonly ByteString[]): Promise<void> {
    if (keys.length === 0) return;
    // A key that is skipped for another reason has a name that Dure cannot store.
    let refused: SkippedKey | undefined;
    const loader = new Loader(this.cluster, {
      replace: true,
      onSkipped: (key) => (refused = key.reason === 'invalid' ? key : refused),
    });
    await loader.add(keys.map((key) => ({ ...EXPIRED_VALUE, database, key })));
    await loader.flush();
    if (refused === undefined) return;
    throw new TransferError(
      `Dure refused to delete key ${quotedKey(refused.key)} of database ${database}: ${refused.detail}`,
    );
  }

  async existing(database: number, keys: readonly ByteString[]): Promise<ByteString[]> {
    const storable = keys.filter((key) => problemOfKey({ database, key }) === undefined);
    const replies = await existenceOf(this, database, storable);
    return storable.filter((_, at) => replies[at] === 1);
  }

  /** @param isSelected undefined for all keys */
  async deleteAll(databases: readonly number[], isSelected?: (key: ByteString) => boolean): Promise<void> {
    const remaining: number[] = [];
    for (const database of databases)
      if (isSelected !== undefined || !(await this.#flush(database))) remaining.push(database);
    if (remaining.length > 0) await sleep(applyDelayMs);
    for (const database of remaining) {
      for await (const keys of this.scan(database))
        await this.delete(database, isSelected ? keys.filter(isSelected) : keys);
    }
  }

  /** Returns false if Dure refuses FLUSHDB. */
  async #flush(database: number): Promise<boolean> {
    const unanswered = new TransferError(
      `a node did not answer FLUSHDB, and may still empty database ${database}. If "dure status" shows a node that hangs, restart it before you import again`,
    );
    const [reply] = await this.sessionOf(database, '').attempt(database, [['FLUSHDB']], unanswered);
    return !(reply instanceof ErrorReply);
  }

  /** Returns the reason if Dure refuses the library, unless it already has the same code. */
  async loadFunctions(source: Uint8Array, replace: boolean): Promise<string | undefined> {
    const session = this.sessionOf(0, '');
    const code = byteString(source);
    let [name] = await session.attempt(0, [['FUNCTION', 'LOAD', ...(replace ? ['REPLACE'] : []), source]]);
    if (name instanceof ErrorReply) {
      const [libraries] = await session.attempt(0, [['FUNCTION', 'LIST', 'WITHCODE']]);
      const equal = listOf(libraries).find((library) => textOf(fieldOf(library, 'library_code')) === code);
      if (equal === undefined) return name.text;
      name = fieldOf(equal, 'library_name');
    }
    this.libraries.set(textOf(name), code);
    return undefined;
  }

  /** Returns the reason if Dure refuses to delete the library. */
  async deleteFunctions(name: string): Promise<string | undefined> {
    const [reply] = await this.sessionOf(0, '').attempt(0, [['FUNCTION', 'DELETE', name]]);
    if (reply instanceof ErrorReply && !/not found/i.test(reply.text)) return reply.text;
    this.libraries.set(name, '');
    return undefined;
  }

  close(): void {
    for (const session of this.#sessions.values()) session.close();
    this.cluster.close();
  }
}
