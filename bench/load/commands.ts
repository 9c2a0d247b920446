/**
 * The Redis commands of each operation, as a template: the bytes of one operation, and where in them another key, member
 * or value goes each time.
 */

import type { LoadJob, Operation } from './job.ts';

export const keyDigits = 12;

/** One request as a template: where the key's digits and the value go. */
export interface Template {
  readonly bytes: Buffer;
  readonly keyAt: readonly number[];
  /** Where the two digits go that name an element of a collection, which thus has at most 100. */
  readonly memberAt: readonly number[];
  /** -1 for none. */
  readonly valueAt: number;
  /** Where the HTTP/2 stream id is (etcd only). */
  readonly streamAt: readonly number[];
}

/** Placeholders. No command contains these bytes. */
const key = '\x01'.repeat(keyDigits);
const member = '\x02\x02';
const valueByte = '\x03';

/** It returns a number, because Kvrocks would turn the status of SET into a bulk string. */
const script = "redis.call('GET', KEYS[1]) redis.call('SET', KEYS[1], ARGV[1]) return 1";

/** The value of a field or an element. */
const small = 'twenty bytes of text';

/** Fields of the hashes that `hgetall` reads. */
const allFields = Array.from({ length: 20 }, (_, at) => [`field${at}`, small]).flat();

const mgetKeys = 10;

/** Each type has keys of its own. */
const commands: Readonly<Record<Operation, (value: string) => readonly (readonly string[])[]>> = {
  get: () => [['GET', `key:${key}`]],
  set: (value) => [['SET', `key:${key}`, value]],
  incr: () => [['INCR', `num:${key}`]],
  eval: (value) => [['EVAL', script, '1', `key:${key}`, value]],
  hset: () => [['HSET', `hsh:${key}`, `field${member}`, small]],
  'push-pop': () => [
    ['LPUSH', `lst:${key}`, small],
    ['RPOP', `lst:${key}`],
  ],
  sadd: () => [['SADD', `set:${key}`, `member${member}`]],
  zadd: () => [['ZADD', `zst:${key}`, member, `member${member}`]],
  hgetall: () => [['HGETALL', `all:${key}`]],
  mget: () => [['MGET', ...Array.from({ length: mgetKeys }, () => `key:${key}`)]],
  'mget-2': () => [['MGET', `key:${key}`, `key:${key}`]],
  'mset-2': () => [['MSET', `two:${key}`, small, `two:${key}`, small]],
  'del-2': () => [['DEL', `two:${key}`, `two:${key}`]],
  multi: () => [['MULTI'], ['INCR', `num:${key}`], ['INCR', `num:${key}`], ['EXEC']],
  'fill-hash': () => [['HSET', `all:${key}`, ...allFields]],
};

/** The RESP type of each reply and array element of an operation, in order. */
const replyTypes: Readonly<Record<Operation, string>> = {
  get: '$',
  set: '+',
  incr: ':',
  eval: ':',
  hset: ':',
  'push-pop': ':$',
  sadd: ':',
  zadd: ':',
  hgetall: `*${'$'.repeat(allFields.length)}`,
  mget: `*${'$'.repeat(mgetKeys)}`,
  'mget-2': '*$$',
  'mset-2': '+',
  'del-2': ':',
  multi: '+++*::',
  'fill-hash': ':',
};

/** The replies of a successful operation. */
export interface ReplyShape {
  readonly types: string;
  /** The length of every bulk string, where it is known. */
  readonly bulkBytes?: number;
}

export function replyShapeOf({ operation, valueBytes }: LoadJob): ReplyShape {
  return {
    types: replyTypes[operation],
    ...(fillingOf(operation) === 'set' ? { bulkBytes: valueBytes } : {}),
  };
}

/** Returns true if each key of the operation is drawn separately. Any other operation names one key. */
export function spansSlots(operation: Operation): boolean {
  return operation === 'mget' || operation === 'multi' || operation.endsWith('-2');
}

/** Returns the operation that writes the keys that `operation` reads, or undefined if it is a write. */
export function fillingOf(operation: Operation): Operation | undefined {
  if (operation === 'get' || operation.startsWith('mget')) return 'set';
  return operation === 'hgetall' ? 'fill-hash' : undefined;
}

/** Returns the number of replicas that a job waits for. Reads wait for none. */
export function waitOf({ operation, waitReplicas }: LoadJob): number {
  return fillingOf(operation) === undefined ? waitReplicas : 0;
}

/** Returns the number of replies of an operation. */
export function repliesOf(operation: Operation): number {
  return commands[operation]('').length;
}

/** Returns the name of an operation's key with this number. */
export function keyName(operation: Operation, number: number): string {
  const name = commands[operation]('')
    .flat()
    .find((word) => word.endsWith(key))!;
  return name.replace(key, String(number).padStart(keyDigits, '0'));
}

function offsetsOf(text: string, marker: string): number[] {
  const offsets: number[] = [];
  for (let at = text.indexOf(marker); at >= 0; at = text.indexOf(marker, at + marker.length))
    offsets.push(at);
  return offsets;
}

function encode(words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
}

/** Returns the WAIT that ends each pipeline of a job, or no bytes. */
export function waitCommand(job: LoadJob): Buffer {
  return Buffer.from(waitOf(job) > 0 ? encode(['WAIT', String(waitOf(job)), '5000']) : '');
}

export function respTemplate(job: LoadJob): Template {
  const value = valueByte.repeat(job.valueBytes);
  const text = commands[job.operation](value).map(encode).join('');
  return {
    bytes: Buffer.from(text, 'latin1'),
    keyAt: offsetsOf(text, key),
    memberAt: offsetsOf(text, member),
    valueAt: text.indexOf(value === '' ? valueByte : value),
    streamAt: [],
  };
}
