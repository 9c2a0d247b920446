/** A real Redis or Valkey that replicates from Dure, and a comparison of their data through ordinary commands. */

import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { ALL_DATABASES } from '../../src/ring/databases.ts';
import type { Argument, RespConnection } from '../../src/transfer/resp-connection.ts';
import { RedisServer, type ServerName } from './redis-server.ts';
import { skipWithout } from './tools.ts';
import { ask, askAll, connectTo, type PlainReply } from './transfer.ts';
import { until } from './wait.ts';

export const REPLICA_SERVERS = ['redis-8', 'valkey-server'] as const;
export const SKIP_WITHOUT_REPLICAS: string | false = skipWithout('redis-8') || skipWithout('valkey-server');

export async function infoField(
  connection: RespConnection,
  section: string,
  name: string,
): Promise<string | undefined> {
  return new RegExp(`^${name}:(.*)\r$`, 'm').exec((await ask(connection, 'INFO', section)) as string)?.[1];
}

export class RedisReplica {
  readonly name: ServerName;
  readonly server: RedisServer;
  readonly connection: RespConnection;

  private constructor(name: ServerName, server: RedisServer, connection: RespConnection) {
    this.name = name;
    this.server = server;
    this.connection = connection;
  }

  static async start(name: ServerName, flags: readonly string[] = []): Promise<RedisReplica> {
    const server = await RedisServer.start(flags, name);
    return new RedisReplica(name, server, await connectTo(server.port));
  }

  /** The resynchronizations that its log reports as complete. */
  get syncs(): { readonly full: number; readonly partial: number } {
    const count = (pattern: RegExp): number => this.server.output.match(pattern)?.length ?? 0;
    return {
      full: count(/sync: Finished with success/g),
      partial: count(/Successful partial resynchronization/g),
    };
  }

  async follow(port: number): Promise<void> {
    await ask(this.connection, 'REPLICAOF', '127.0.0.1', port);
    await this.linked();
  }

  async linked(): Promise<void> {
    await until(
      async () =>
        (await infoField(this.connection, 'replication', 'master_link_status').catch(() => '')) === 'up',
      () => `${this.name} is connected:\n${this.server.output.slice(-2000)}`,
      60_000,
    );
  }

  async logged(pattern: RegExp): Promise<void> {
    await until(
      () => pattern.test(this.server.output),
      () => `${pattern} in\n${this.server.output.slice(-2000)}`,
      60_000,
    );
  }

  /**
   * Fails unless it has the same data, and has executed every command without an error.
   * @param history is searched for the commands on a key that differs
   */
  async assertHolds(expected: Contents, history: readonly string[] = []): Promise<void> {
    const errors = this.server.output.split('\n').filter((line) => line.includes('== CRITICAL =='));
    const actual = await contentsOf(this.connection);
    const differences = [...new Set([...expected.keys(), ...actual.keys()])]
      .filter((name) => !isDeepStrictEqual(actual.get(name), expected.get(name)))
      .map((name) => {
        const only = (one: Contents, other: Contents): string =>
          JSON.stringify(
            [...new Set(one.get(name)).difference(new Set(other.get(name)))]
              .slice(0, 6)
              .map((item) => item.slice(0, 120)),
          );
        const key = name.slice(name.indexOf(' ') + 1);
        const commands = history.filter((line) => line.includes(key) || line.startsWith('SELECT'));
        const isShown = (line: string, at: number): boolean =>
          line.includes(key) || commands[at + 1]?.includes(key) === true;
        const last = commands
          .filter(isShown)
          .slice(-50)
          .map((line) => JSON.stringify(line.replaceAll(key, 'KEY')));
        return `${JSON.stringify(name)}: only in Dure ${only(expected, actual)}, only in ${this.name} ${only(actual, expected)}\n${last.join('\n')}`;
      });
    assert.ok(
      errors.length + differences.length === 0,
      [...errors.slice(0, 5), `${differences.length} keys differ`, ...differences.slice(0, 3)].join('\n'),
    );
  }

  /** A replica hides an expired key or field, but holds it until its master deletes it. */
  async expiredAreDeleted(expected: Contents): Promise<void> {
    let held = '';
    await until(
      async () => {
        const keyspace = (await ask(this.connection, 'INFO', 'keyspace')) as string;
        const keys = [...keyspace.matchAll(/:keys=(\d+)/g)].reduce(
          (sum, [, count]) => sum + Number(count),
          0,
        );
        held = keys === expected.size - 1 ? '' : `${keys} keys instead of ${expected.size - 1}`;
        for (const [name, items] of expected) {
          if (items[0] !== 'hash' || held !== '') continue;
          const [, database, key] = /^(\d+) (.*)$/s.exec(name)!;
          const [, length] = await askAll(this.connection, [
            ['SELECT', database!],
            ['HLEN', Buffer.from(key!, 'latin1')],
          ]);
          if (length !== items.length - 2)
            held = `${length} fields of ${JSON.stringify(name)} instead of ${items.length - 2}`;
        }
        return held === '';
      },
      () => `${this.name} holds ${held}`,
      60_000,
    );
    await ask(this.connection, 'SELECT', 0);
  }

  async end(): Promise<void> {
    this.connection.close();
    await this.server.end();
  }
}

/** For `database key`, the type, the expiry and the elements. The entry `functions` has the libraries. */
export type Contents = ReadonlyMap<string, readonly string[]>;

export async function contentsOf(connection: RespConnection): Promise<Contents> {
  const libraries = (await ask(connection, 'FUNCTION', 'LIST', 'WITHCODE')) as string[][];
  const contents = new Map([['functions', libraries.map((library) => library.at(-1)!).sort()]]);
  for (const database of ALL_DATABASES.toReversed()) {
    const [, names] = (await askAll(connection, [
      ['SELECT', database],
      ['KEYS', '*'],
    ])) as [string, string[]];
    const read = async (name: string): Promise<void> => {
      const key = Buffer.from(name, 'latin1');
      const [type, expiry] = (await askAll(connection, [
        ['TYPE', key],
        ['PEXPIRETIME', key],
      ])) as [string, number];
      const elements = await elementsOf(connection, key, type);
      // All fields of a hash may have expired.
      if (elements.length > 0) contents.set(`${database} ${name}`, [type, `expires ${expiry}`, ...elements]);
    };
    await Promise.all(names.map(read));
  }
  return contents;
}

function pairsOf<T>(flat: PlainReply): [string, T][] {
  const items = flat as PlainReply[];
  return items.flatMap((name, at) =>
    at % 2 === 0 ? [[name as string, items[at + 1] as T] as [string, T]] : [],
  );
}

async function elementsOf(connection: RespConnection, key: Uint8Array, type: string): Promise<string[]> {
  const read = async (name: string, ...args: Argument[]) =>
    (await ask(connection, name, key, ...args)) as string[];
  switch (type) {
    case 'none':
      return [];
    case 'string':
      return [(await ask(connection, 'GET', key)) as string];
    case 'list':
      return (await read('LRANGE', 0, -1)).map((element, at) => `${at} ${element}`);
    case 'set':
      return (await read('SMEMBERS')).sort();
    case 'zset':
      // The servers format a score differently.
      return pairsOf<string>(await read('ZRANGE', 0, -1, 'WITHSCORES')).map(
        ([member, score]) => `${member} ${score.includes('inf') ? score : Number(score)}`,
      );
    case 'hash': {
      const fields = pairsOf<string>(await read('HGETALL'));
      if (fields.length === 0) return [];
      const expiries = await read('HPEXPIRETIME', 'FIELDS', fields.length, ...fields.map(([field]) => field));
      return fields.map(([field, value], at) => `${field} expires ${expiries[at]} ${value}`).sort();
    }
    default:
      return streamElementsOf(await ask(connection, 'XINFO', 'STREAM', key, 'FULL', 'COUNT', 0));
  }
}

/** It omits when consumers were last seen, which no command can set, and so Redis does not replicate either. */
function streamElementsOf(info: PlainReply): string[] {
  const stream = new Map(pairsOf<PlainReply[]>(info));
  // After a trim with ACKED, a replica has the id 0-1 for 0-0, which no command can set.
  if (String(stream.get('max-deleted-entry-id')) === '0-1') stream.set('max-deleted-entry-id', ['0-0']);
  const elements = ['length', 'last-generated-id', 'max-deleted-entry-id', 'entries-added'].map(
    (name) => `${name} ${stream.get(name)}`,
  );
  for (const entry of stream.get('entries')!) elements.push(`entry ${entry}`);
  for (const group of stream.get('groups')!.map((each) => new Map(pairsOf<PlainReply[][]>(each)))) {
    const name = group.get('name');
    elements.push(
      `group ${name} delivered ${group.get('last-delivered-id')} read ${group.get('entries-read')}`,
    );
    for (const pending of group.get('pending')!)
      elements.push(`group ${name} pending ${pending.slice(0, 4)}`);
    for (const consumer of group.get('consumers')!) elements.push(`group ${name} consumer ${consumer[1]}`);
  }
  return elements;
}
