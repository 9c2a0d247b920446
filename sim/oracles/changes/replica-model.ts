/**
 * A Redis replica, as far as the change feed uses it: it applies write commands, and nothing expires by itself. It rejects what Redis
 * answers with an error. It follows the source of Redis 8, and shares no code with the product.
 */

import type { CommandLine } from '../../world/resp.ts';
import { applyToDocument, type DocumentValue } from './document-model.ts';
import { applyToStream, emptyStream, integerOf, reject, type StreamValue } from './stream-model.ts';

/** A field with its value, a member with its score, or a member of a set with the empty text. */
export interface Member {
  value: string;
  /** Unix milliseconds; 0 for never. */
  expireAt: number;
}

export type Value =
  | { readonly type: 'string'; text: string }
  | { readonly type: 'list'; items: string[] }
  | { readonly type: 'hash' | 'set' | 'zset'; readonly members: Map<string, Member> }
  | StreamValue
  | DocumentValue;

export interface Entry {
  readonly value: Value;
  /** Unix milliseconds; 0 for never. */
  expireAt: number;
}

/** Maps the result of `storeKeyOf` to its entry. */
export type Dataset = Map<string, Entry>;

export interface Command {
  readonly database: number;
  readonly words: CommandLine;
}

export function storeKeyOf(database: number, key: string): string {
  return `${database} ${key}`;
}

export function partsOf(storeKey: string): { readonly database: number; readonly key: string } {
  const at = storeKey.indexOf(' ');
  return { database: Number(storeKey.slice(0, at)), key: storeKey.slice(at + 1) };
}

/** Returns the key of a command; undefined for a flush. */
export function keyOf({ words }: Command): string | undefined {
  return words[0]!.startsWith('FLUSH') ? undefined : words[words[0] === 'XGROUP' ? 2 : 1];
}

/** Returns the one text of a score that may have several. */
export function scoreOf(text: string): string {
  const isValid = /^[+-]?((\d+\.?\d*|\.\d+)(e[+-]?\d+)?|inf(inity)?)$/i.test(text);
  if (!isValid) reject('value is not a valid float');
  return String(Number(text.replace(/inf(inity)?/i, 'Infinity')));
}

/** Returns a text that two entries share if and only if they are equal. */
export function formatEntry(entry: Entry | undefined): string {
  const sorted = (_: string, value: unknown): unknown =>
    value instanceof Map || value instanceof Set
      ? [...value.entries()].sort(([a], [b]) => (a < b ? -1 : 1))
      : value;
  return entry === undefined ? 'nothing' : `${JSON.stringify(entry.value, sorted)} until ${entry.expireAt}`;
}

/** Returns true if a key or a field expires up to a time. */
export function hasExpired(dataset: Dataset, wall: number): boolean {
  return dataset
    .values()
    .flatMap((entry) => [entry, ...('members' in entry.value ? entry.value.members.values() : [])])
    .some(({ expireAt }) => expireAt !== 0 && expireAt <= wall);
}

/** Returns the concatenation of the texts that clients have written into a value. */
export function contentOf(value: Value): string {
  if (value.type === 'string') return value.text;
  if (value.type === 'list') return value.items.join('');
  if (value.type === 'ReJSON-RL') return JSON.stringify(value.root);
  if (value.type === 'stream') return [...value.entries.values()].flat().join('');
  return [...value.members].map(([name, member]) => (value.type === 'hash' ? member.value : name)).join('');
}

/**
 * Executes a command, and returns the keys of the dataset that it may have changed.
 * @throws Rejection
 */
export function apply(dataset: Dataset, command: Command): string[] {
  const [name, ...rest] = command.words as [string, ...string[]];
  const own = keyOf(command);
  if (own === undefined) {
    if (!name.startsWith('FLUSH') || rest.length > 0) reject('wrong number of arguments');
    const keys = [...dataset.keys()].filter(
      (key) => name === 'FLUSHALL' || partsOf(key).database === command.database,
    );
    for (const key of keys) dataset.delete(key);
    return keys;
  }
  const key = storeKeyOf(command.database, own);
  const entry = applyToKey(dataset.get(key), name, name === 'XGROUP' ? rest.toSpliced(1, 1) : rest.slice(1));
  if (entry === undefined || isEmpty(entry.value)) dataset.delete(key);
  else dataset.set(key, entry);
  return [key];
}

function isEmpty(value: Value): boolean {
  return value.type === 'list' ? value.items.length === 0 : 'members' in value && value.members.size === 0;
}

function expectArguments(isValid: boolean): void {
  if (!isValid) reject('wrong number of arguments, or a syntax error');
}

/** The model stores no expiry as 0, and no record has a reason to name a time before 1970. */
function expiryOf(text: string | undefined): number {
  const time = integerOf(text);
  return time > 0 ? time : reject('invalid expire time');
}

const typesByLetter: Readonly<Record<string, Value['type']>> = {
  H: 'hash',
  S: 'set',
  Z: 'zset',
  L: 'list',
  R: 'list',
  X: 'stream',
  J: 'ReJSON-RL',
};

/** @param args without the key */
function applyToKey(old: Entry | undefined, name: string, args: string[]): Entry | undefined {
  switch (name) {
    case 'DEL':
      expectArguments(args.length === 0);
      return undefined;
    case 'PEXPIREAT':
    case 'PERSIST': {
      expectArguments(args.length === (name === 'PERSIST' ? 0 : 1));
      const expireAt = name === 'PERSIST' ? 0 : expiryOf(args[0]);
      return old && { value: old.value, expireAt };
    }
    case 'SET': {
      const option = `${args.length} ${args[1] ?? ''}`;
      expectArguments(['1 ', '2 KEEPTTL', '3 PXAT'].includes(option));
      const expireAt = args.length === 3 ? expiryOf(args[2]) : args.length === 2 ? (old?.expireAt ?? 0) : 0;
      return { value: { type: 'string', text: args[0]! }, expireAt };
    }
  }
  const type = name === 'SETRANGE' ? 'string' : (typesByLetter[name[0]!] ?? reject('unknown command'));
  if (old !== undefined && old.value.type !== type) reject(`WRONGTYPE: the key holds a ${old.value.type}`);
  const entry = old ?? { value: emptyValueOf(type), expireAt: 0 };
  const { value } = entry;
  if (value.type === 'stream') return applyToStream(value, old !== undefined, name, args) ? entry : undefined;
  if (value.type === 'list') applyToList(value, name, args);
  else if (value.type === 'ReJSON-RL') applyToDocument(value, old !== undefined, name, args);
  else if (value.type !== 'string') applyToMembers(value.members, name, args);
  else {
    expectArguments(args.length === 2);
    const [offset, part] = [integerOf(args[0]), args[1]!];
    if (offset < 0) reject('offset is out of range');
    if (part === '') return old;
    value.text =
      value.text.slice(0, offset).padEnd(offset, '\0') + part + value.text.slice(offset + part.length);
  }
  return entry;
}

function emptyValueOf(type: Value['type']): Value {
  if (type === 'string') return { type, text: '' };
  if (type === 'list') return { type, items: [] };
  if (type === 'ReJSON-RL') return { type, root: undefined };
  return type === 'stream' ? emptyStream() : { type, members: new Map() };
}

function applyToMembers(members: Map<string, Member>, name: string, args: string[]): void {
  expectArguments(args.length > 0);
  switch (name) {
    case 'HSET':
    case 'ZADD':
      expectArguments(args.length % 2 === 0);
      // One invalid score rejects the whole command.
      if (name === 'ZADD') for (let at = 0; at < args.length; at += 2) scoreOf(args[at]!);
      for (let at = 0; at < args.length; at += 2) {
        const [first, second] = [args[at]!, args[at + 1]!];
        if (name === 'HSET') members.set(first, { value: second, expireAt: 0 });
        else members.set(second, { value: scoreOf(first), expireAt: 0 });
      }
      return;
    case 'SADD':
      for (const member of args) members.set(member, { value: '', expireAt: 0 });
      return;
    case 'HDEL':
    case 'SREM':
    case 'ZREM':
      for (const member of args) members.delete(member);
      return;
    case 'HPEXPIREAT': {
      const expireAt = expiryOf(args[0]);
      const [word, count, ...fields] = args.slice(1);
      expectArguments(word === 'FIELDS' && fields.length > 0 && integerOf(count) === fields.length);
      for (const member of fields.flatMap((field) => members.get(field) ?? [])) member.expireAt = expireAt;
      return;
    }
    default:
      reject('unknown command');
  }
}

function applyToList({ items }: { readonly items: string[] }, name: string, args: string[]): void {
  switch (name) {
    case 'LPUSH':
    case 'RPUSH':
      expectArguments(args.length > 0);
      if (name === 'LPUSH') items.unshift(...args.toReversed());
      else items.push(...args);
      return;
    case 'LPOP':
    case 'RPOP': {
      expectArguments(args.length <= 1);
      const count = Math.min(integerOf(args[0] ?? '1'), items.length);
      if (count < 0) reject('value is out of range, must be positive');
      items.splice(name === 'LPOP' ? 0 : items.length - count, count);
      return;
    }
    case 'LSET': {
      expectArguments(args.length === 2);
      const index = integerOf(args[0]);
      if (items.at(index) === undefined) reject(items.length === 0 ? 'no such key' : 'index out of range');
      items.splice(index, 1, args[1]!);
      return;
    }
    case 'LINSERT': {
      expectArguments(args.length === 3 && (args[0] === 'BEFORE' || args[0] === 'AFTER'));
      const pivot = items.indexOf(args[1]!);
      if (pivot >= 0) items.splice(args[0] === 'AFTER' ? pivot + 1 : pivot, 0, args[2]!);
      return;
    }
    case 'LREM': {
      expectArguments(args.length === 2);
      const count = integerOf(args[0]);
      for (let left = Math.abs(count) || items.length; left > 0 && items.includes(args[1]!); left--)
        items.splice(count < 0 ? items.lastIndexOf(args[1]!) : items.indexOf(args[1]!), 1);
      return;
    }
    default:
      reject('unknown command');
  }
}
