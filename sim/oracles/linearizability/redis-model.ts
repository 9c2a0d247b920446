/**
 * The sequential specification of one Redis with several databases, for `serial-order.ts`.
 *
 * A key keeps its type throughout a history. Except in counters, every value is a sequence of *tokens*: texts that end with
 * a semicolon, and that only one request writes to that key. A list is stored as the concatenation of its tokens, and a
 * hash, which has one field, as that field's value.
 */

import { unreachable } from '../../../src/base/assert.ts';
import type { CommandLine, Reply } from '../../world/resp.ts';

/** A command, with the database that its connection had selected. */
export interface Step {
  readonly database: number;
  readonly words: CommandLine;
  /** Undefined if the outcome is unknown. */
  readonly reply: Reply | undefined;
}

/** Maps the result of `storeKeyOf` to a value. */
export type Store = Map<string, string>;

/** Other workloads have keys in this database too, so its DBSIZE has only a lower bound. */
const sharedDatabase = 0;

const readCommands: ReadonlySet<string> = new Set([
  'GET',
  'MGET',
  'HGET',
  'LRANGE',
  'EXISTS',
  'DBSIZE',
  'KEYS',
]);

export function isRead({ words }: Step): boolean {
  return readCommands.has(words[0]!);
}

function storeKeyOf(database: number, key: string): string {
  return `${database} ${key}`;
}

export function tokensOf(value: string): string[] {
  return value.match(/[^;]*;/g) ?? [];
}

/** Returns the sequences of tokens that a step has read, each with its key in the store. */
export function valuesReadBy({
  database,
  words: [name, ...args],
  reply,
}: Step): [key: string, value: string][] {
  if (reply === undefined || !['GET', 'MGET', 'HGET', 'LRANGE'].includes(name!)) return [];
  const values = name === 'LRANGE' ? [[reply].flat().join('')] : [reply].flat();
  return values.flatMap((value, at) =>
    typeof value === 'string' && value.endsWith(';') ? [[storeKeyOf(database, args[at]!), value]] : [],
  );
}

/** Returns the keys of the store that a step has found absent. */
export function keysMissedBy({ database, words: [name, ...args], reply }: Step): string[] {
  if (!['GET', 'MGET', 'HGET', 'LRANGE'].includes(name!)) return [];
  const isEmpty = Array.isArray(reply) && reply.length === 0;
  const values = name === 'LRANGE' ? [isEmpty ? null : reply] : [reply].flat();
  return values.flatMap((value, at) => (value === null ? storeKeyOf(database, args[at]!) : []));
}

export function mayDelete({ database, words: [name, ...args] }: Step, key: string): boolean {
  if (name === 'DEL') return args.some((each) => storeKeyOf(database, each) === key);
  return name === 'FLUSHALL' || (name === 'FLUSHDB' && key.startsWith(storeKeyOf(database, '')));
}

/** Executes a step on the store. Returns the reply of Redis if the step had another, and otherwise undefined. */
export function mismatchOf(store: Store, step: Step): Reply | undefined {
  const { database, words, reply } = step;
  const expected = execute(store, step);
  if (reply === undefined) return undefined;
  if (words[0] === 'DBSIZE' && database === sharedDatabase)
    return typeof reply === 'number' && reply >= Number(expected) ? undefined : expected;
  return isSameReply(expected, words[0] === 'KEYS' && Array.isArray(reply) ? reply.toSorted() : reply)
    ? undefined
    : expected;
}

function isSameReply(a: Reply, b: Reply): boolean {
  if (!Array.isArray(a) || !Array.isArray(b)) return a === b;
  return a.length === b.length && a.every((item, at) => item === b[at]);
}

function execute(store: Store, { database, words }: Step): Reply {
  const [name, ...args] = words;
  const keyOf = (key: string): string => storeKeyOf(database, key);
  const key = keyOf(args[0] ?? '');
  const old = store.get(key);
  const ownKeys = (): string[] => [...store.keys()].filter((each) => each.startsWith(keyOf('')));
  switch (name) {
    case 'GET':
    case 'HGET':
      return old ?? null;
    case 'MGET':
      return args.map((each) => store.get(keyOf(each)) ?? null);
    case 'LRANGE':
      return tokensOf(old ?? '');
    case 'EXISTS':
      return args.filter((each) => store.has(keyOf(each))).length;
    case 'DBSIZE':
      return ownKeys().length;
    case 'KEYS':
      // The pattern matches all keys of the history, and no others.
      return ownKeys()
        .map((each) => each.slice(keyOf('').length))
        .sort();
    case 'SET':
    case 'MSET':
      for (let at = 0; at < args.length; at += 2) store.set(keyOf(args[at]!), args[at + 1]!);
      return 'OK';
    case 'HSET':
      store.set(key, args[2]!);
      return old === undefined ? 1 : 0;
    case 'APPEND':
    case 'RPUSH': {
      const value = (old ?? '') + args[1]!;
      store.set(key, value);
      return name === 'APPEND' ? value.length : tokensOf(value).length;
    }
    case 'INCR':
      store.set(key, String(Number(old ?? 0) + 1));
      return Number(old ?? 0) + 1;
    case 'DEL':
      return args.filter((each) => store.delete(keyOf(each))).length;
    case 'FLUSHDB':
      for (const each of ownKeys()) store.delete(each);
      return 'OK';
    case 'FLUSHALL':
      store.clear();
      return 'OK';
    default:
      return unreachable(`the model has no command ${name}` as never);
  }
}
