/** What an import does in Dure besides loading keys: counting, scanning and deleting them, and loading functions. */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { ErrorReply } from '../../resp/value.ts';
import { DATABASE_COUNT, databasePrefix } from '../../ring/databases.ts';
import { slotOf } from '../../ring/slots.ts';
import type { Cluster } from '../transfer/cluster.ts';
import { problemOfKey } from '../transfer/load-limits.ts';
import { askByServer, CommandRefused, fieldOf, listOf, Session, type Side, textOf } from './session.ts';

export const DATABASES: readonly number[] = Array.from({ length: DATABASE_COUNT }, (_, database) => database);

export class Target implements Side {
  readonly cluster: Cluster;
  readonly #sessions: Map<string, Session> = new Map();

  constructor(cluster: Cluster) {
    this.cluster = cluster;
  }

  /** Uses the node that the loader writes the key to, so that one clock orders a deletion and a later write. */
  sessionOf(database: number, key: ByteString): Session {
    const { cluster } = this;
    const node = cluster.nodeOfSlot(slotOf(databasePrefix(database) + key));
    let session = this.#sessions.get(node);
    if (session === undefined) {
      // Any node serves any key, and redirects only while it drains.
      session = new Session(
        'Dure',
        async (attempt) => {
          if (attempt === 0) return cluster.connect(node);
          await cluster.refresh();
          return cluster.connect(cluster.nodes[attempt % cluster.nodes.length]!);
        },
        ['MOVED', 'ASK', 'LOADING'],
      );
      this.#sessions.set(node, session);
    }
    return session;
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
    await this.#keysThatReplyOne('DEL', database, keys);
  }

  existing(database: number, keys: readonly ByteString[]): Promise<ByteString[]> {
    return this.#keysThatReplyOne('EXISTS', database, keys);
  }

  /** Runs a command on each key whose name Dure accepts. */
  async #keysThatReplyOne(
    command: string,
    database: number,
    keys: readonly ByteString[],
  ): Promise<ByteString[]> {
    const storable = keys.filter((key) => problemOfKey({ database, key }) === undefined);
    const replies = await askByServer(this, database, storable, (session, own) =>
      session.run(
        database,
        own.map((key) => [command, bytesOf(key)]),
      ),
    );
    return storable.filter((_, at) => replies[at] === 1);
  }

  /** @param isSelected undefined for all keys */
  async deleteAll(database: number, isSelected?: (key: ByteString) => boolean): Promise<void> {
    if (await this.isEmpty(database)) return;
    if (isSelected === undefined) {
      try {
        await this.sessionOf(database, '').call(database, ['FLUSHDB']);
        return;
      } catch (error) {
        if (!(error instanceof CommandRefused)) throw error;
      }
    }
    for await (const keys of this.scan(database))
      await this.delete(database, isSelected ? keys.filter(isSelected) : keys);
  }

  /** Returns the reason if Dure refuses the library, unless it already has the same code. */
  async loadFunctions(source: Uint8Array, replace: boolean): Promise<string | undefined> {
    const session = this.sessionOf(0, '');
    const [reply] = await session.attempt(0, [['FUNCTION', 'LOAD', ...(replace ? ['REPLACE'] : []), source]]);
    if (!(reply instanceof ErrorReply)) return undefined;
    const [libraries] = await session.attempt(0, [['FUNCTION', 'LIST', 'WITHCODE']]);
    const code = byteString(source);
    return listOf(libraries).some((library) => textOf(fieldOf(library, 'library_code')) === code)
      ? undefined
      : reply.text;
  }

  close(): void {
    for (const session of this.#sessions.values()) session.close();
    this.cluster.close();
  }
}
