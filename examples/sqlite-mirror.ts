/**
 * Keeps an SQLite table in step with the hashes under a prefix, through the change feed.
 *
 * Run `npm start` and `npm run dure -- changes enable`, and then `node examples/sqlite-mirror.ts [FILE [PREFIX [host:port …]]]`. After
 * `redis-cli -p 6371 HSET product:1 name Teapot`, the table `fields` has that row.
 *
 * - The first run takes a cursor, and then copies the keys. A write during the copy may be both in the copy and in the feed, which is
 *   harmless: these commands set a field or delete it, so the last one decides.
 * - Each record is applied in one SQLite transaction together with its id. After a crash, the next run neither skips nor repeats one.
 * - If the id has expired, it copies the keys again.
 */

import { DatabaseSync } from 'node:sqlite';
// In your own project, import from 'dure/client'.
import { type ChangeCommand, type Client, connect, DureError, textCodec } from '../client/index.ts';

const schema = `
  PRAGMA journal_mode = WAL;
  PRAGMA synchronous = NORMAL;
  CREATE TABLE IF NOT EXISTS fields (key TEXT, field TEXT, value TEXT, PRIMARY KEY (key, field));
  CREATE TABLE IF NOT EXISTS cursors (prefix TEXT PRIMARY KEY, id TEXT);`;

/** Mirrors the hashes of database 0 whose keys begin with `prefix`, as text, until `signal` is aborted. */
export async function mirror(
  client: Client<unknown>,
  db: DatabaseSync,
  prefix: string,
  signal: AbortSignal,
): Promise<void> {
  db.exec(schema);
  const sql = db.createTagStore();
  const clear = (): unknown => sql.run`DELETE FROM fields WHERE instr(key, ${prefix}) = 1`;
  const set = (key: string, field: string, value: string): unknown =>
    sql.run`REPLACE INTO fields VALUES (${key}, ${field}, ${value})`;

  /** Runs `change`, which returns the cursor that the table has then reached. */
  async function commit(change: () => string | Promise<string>): Promise<string> {
    db.exec('BEGIN');
    try {
      const id = await change();
      sql.run`REPLACE INTO cursors VALUES (${prefix}, ${id})`;
      db.exec('COMMIT');
      return id;
    } finally {
      if (db.isTransaction) db.exec('ROLLBACK');
    }
  }

  async function copy(): Promise<string> {
    const cursor = await client.changes.cursor();
    clear();
    for await (const key of client.scan({ prefix })) {
      const hash = client.hash<Record<string, string>>(key, { codec: textCodec });
      const fields = await hash.getAll().catch((error: unknown) => {
        if (error instanceof DureError && error.code === 'WRONGTYPE') return {};
        throw error;
      });
      for (const [field, value] of Object.entries(fields)) set(key, field, value!);
    }
    return cursor;
  }

  /** Expiry needs no case: the feed has a DEL or HDEL when it happens. */
  function apply({ db: database, name, key, args }: ChangeCommand): void {
    if (name === 'FLUSHALL' || (name === 'FLUSHDB' && database === 0)) clear();
    if (database !== 0 || key === undefined || !key.startsWith(prefix)) return;
    const words = args.slice(1).map(textCodec.decode);
    if (name === 'DEL' || name === 'SET') sql.run`DELETE FROM fields WHERE key = ${key}`;
    else if (name === 'HSET')
      for (let at = 0; at < words.length; at += 2) set(key, words[at]!, words[at + 1]!);
    else if (name === 'HDEL')
      for (const field of words) sql.run`DELETE FROM fields WHERE key = ${key} AND field = ${field}`;
  }

  let after = sql.get`SELECT id FROM cursors WHERE prefix = ${prefix}`?.id as string | undefined;
  while (!signal.aborted) {
    await checkCovered(client, prefix);
    after ??= await commit(copy);
    try {
      for await (const { id, commands } of client.changes.follow({ after, signal })) {
        await commit(() => {
          for (const command of commands) apply(command);
          return id;
        });
      }
    } catch (error) {
      if (!(error instanceof DureError && error.code === 'CURSOREXPIRED')) throw error;
      after = undefined;
    }
  }
}

/** The table would silently miss the writes of keys that the feed does not have. */
async function checkCovered(client: Client<unknown>, prefix: string): Promise<void> {
  const feed = await client.changes.info();
  if (feed === undefined) throw new Error('the change feed is off: run "dure changes enable"');
  const overlaps = (other: string): boolean => other.startsWith(prefix) || prefix.startsWith(other);
  const isInFeed = feed.prefixes.length === 0 || feed.prefixes.some((each) => prefix.startsWith(each));
  if (!isInFeed || feed.uncovered.some((each) => each.db === 0 && overlaps(each.prefix)))
    throw new Error(`the change feed does not cover all keys under ${prefix}: see "dure changes status"`);
}

if (import.meta.main) {
  const [file = 'mirror.db', prefix = 'product:', ...addresses] = process.argv.slice(2);
  const nodes = addresses.length > 0 ? addresses : [1, 2, 3].map((n) => `127.0.0.1:637${n}`);
  const stop = new AbortController();
  process.once('SIGINT', () => stop.abort());
  try {
    using db = new DatabaseSync(file);
    await using client = await connect({ nodes });
    console.log(`mirroring ${prefix}* into ${file}; Ctrl-C stops`);
    await mirror(client, db, prefix, stop.signal);
  } catch (error) {
    console.error((error as Error).message);
    process.exitCode = 1;
  }
}
