/**
 * The requests of each operation, as a template: the bytes of one operation, and where in them another key, member or value
 * goes each time.
 */

import type { HttpRequest, LoadJob, Operation, OperationName, Recipe } from './job.ts';

export const keyDigits = 12;
export const randomDigits = 9;
export const membersDefault = 100;

/** One operation as a template: where the placeholders of its recipe are. */
export interface Template {
  readonly bytes: Buffer;
  readonly keyAt: readonly number[];
  readonly memberAt: readonly number[];
  readonly randomAt: readonly number[];
  readonly valueAt: readonly number[];
  /** Where the HTTP/2 stream id is (etcd only). */
  readonly streamAt: readonly number[];
}

/** It returns a number, because Kvrocks would turn the status of SET into a bulk string. */
const script = "redis.call('GET', KEYS[1]) redis.call('SET', KEYS[1], ARGV[1]) return 1";

/** The value of a field or an element. */
const small = 'twenty bytes of text';

/** Fields of the hashes that `hgetall` reads. */
const allFields = Array.from({ length: 20 }, (_, at) => [`field${at}`, small]).flat();

/** Returns the reply types of an array of bulk strings. */
export function bulks(count: number): string {
  return `*${'$'.repeat(count)}`;
}

function write(replyTypes: string, ...commands: readonly (readonly string[])[]): Recipe {
  return { commands, replyTypes, isWrite: true };
}

function mget(keys: number): Recipe {
  const commands = [['MGET', ...new Array<string>(keys).fill('key:<key>')]];
  return { commands, replyTypes: bulks(keys), isWrite: false, readsValues: true, spansSlots: true };
}

/** Each type has keys of its own. */
const recipes: Readonly<Record<OperationName, Recipe>> = {
  get: { commands: [['GET', 'key:<key>']], replyTypes: '$', isWrite: false, readsValues: true },
  set: write('+', ['SET', 'key:<key>', '<value>']),
  incr: write(':', ['INCR', 'num:<key>']),
  eval: write(':', ['EVAL', script, '1', 'key:<key>', '<value>']),
  hset: write(':', ['HSET', 'hsh:<key>', 'field<member>', small]),
  'push-pop': write(':$', ['LPUSH', 'lst:<key>', small], ['RPOP', 'lst:<key>']),
  sadd: write(':', ['SADD', 'set:<key>', 'member<member>']),
  zadd: write(':', ['ZADD', 'zst:<key>', '<member>', 'member<member>']),
  hgetall: { commands: [['HGETALL', 'all:<key>']], replyTypes: bulks(allFields.length), isWrite: false },
  mget: mget(10),
  'mget-2': mget(2),
  'mset-2': { ...write('+', ['MSET', 'two:<key>', small, 'two:<key>', small]), spansSlots: true },
  'del-2': { ...write(':', ['DEL', 'two:<key>', 'two:<key>']), spansSlots: true },
  multi: {
    ...write('+++*::', ['MULTI'], ['INCR', 'num:<key>'], ['INCR', 'num:<key>'], ['EXEC']),
    spansSlots: true,
  },
  'fill-hash': write(':', ['HSET', 'all:<key>', ...allFields]),
};

export function recipeOf(operation: Operation): Recipe {
  return typeof operation === 'string' ? recipes[operation] : operation;
}

/** The replies of a successful operation. */
export interface ReplyShape {
  readonly types: string;
  /** The length of every bulk string, where it is known. */
  readonly bulkBytes?: number;
}

export function replyShapeOf({ operation, valueBytes }: LoadJob): ReplyShape | undefined {
  const { replyTypes: types, readsValues } = recipeOf(operation);
  if (types === undefined) return undefined;
  return readsValues ? { types, bulkBytes: valueBytes } : { types };
}

/** Returns true if each key of the operation is drawn separately. Any other operation names one key. */
export function spansSlots(operation: Operation): boolean {
  return recipeOf(operation).spansSlots ?? false;
}

/** Returns the operation that writes the keys that `operation` reads, or undefined if it is a write. */
export function fillingOf(operation: OperationName): OperationName | undefined {
  if (recipes[operation].readsValues) return 'set';
  return operation === 'hgetall' ? 'fill-hash' : undefined;
}

/** Returns the number of replicas that a job waits for. Reads wait for none. */
export function waitOf({ operation, waitReplicas }: LoadJob): number {
  return recipeOf(operation).isWrite ? waitReplicas : 0;
}

/** Returns the number of replies of an operation. */
export function repliesOf(operation: Operation): number {
  return recipeOf(operation).commands.length;
}

/** Returns the text that replaces `<key>`. */
export function keyText(number: number): string {
  return String(number).padStart(keyDigits, '0');
}

export function memberDigitsOf(members: number): number {
  return String(members - 1).length;
}

/** Returns the name of an operation's key with this number. */
export function keyName(operation: Operation, number: number): string {
  const words = recipeOf(operation).commands.flat();
  return words.find((word) => word.endsWith('<key>'))!.replace('<key>', keyText(number));
}

function offsetsOf(text: string, marker: string): number[] {
  const offsets: number[] = [];
  for (let at = text.indexOf(marker); at >= 0; at = text.indexOf(marker, at + marker.length))
    offsets.push(at);
  return offsets;
}

export function encodeCommand(words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
}

function encodeHttp(
  { line, body, contentType = 'application/json' }: HttpRequest,
  authority: string,
): string {
  const headers =
    body === undefined ? '' : `Content-Type: ${contentType}\r\nContent-Length: ${body.length}\r\n`;
  return `${line} HTTP/1.1\r\nHost: ${authority}\r\n${headers}\r\n${body ?? ''}`;
}

/** Returns the command with which a write waits for so many replicas. */
export function waitWords(replicas: number, waitsForFsync = false): [string, ...string[]] {
  return waitsForFsync ? ['WAITAOF', '1', String(replicas), '5000'] : ['WAIT', String(replicas), '5000'];
}

/** Returns the WAIT or WAITAOF that ends each pipeline of a job, or no bytes. */
export function waitCommand(job: LoadJob): Buffer {
  return Buffer.from(waitOf(job) > 0 ? encodeCommand(waitWords(waitOf(job), job.waitsForFsync)) : '');
}

/** Returns the template of a job in the Redis protocol or HTTP. */
export function templateOf({ operation, protocol, valueBytes }: LoadJob, authority: string): Template {
  const { commands, http, members = membersDefault } = recipeOf(operation);
  // No request contains these bytes.
  const markers = {
    key: '\x01'.repeat(keyDigits),
    member: '\x02'.repeat(memberDigitsOf(members)),
    value: '\x03'.repeat(valueBytes),
    random: '\x04'.repeat(randomDigits),
  };
  const mark = (text: string): string =>
    text.replaceAll(/<(key|member|value|random)>/g, (_, name: keyof typeof markers) => markers[name]);
  let text: string;
  if (protocol !== 'http') text = commands.map((words) => encodeCommand(words.map(mark))).join('');
  else if (http === undefined) throw new Error(`${commands[0]?.[0]} has no HTTP request`);
  else
    text = encodeHttp(
      { ...http, line: mark(http.line), ...(http.body && { body: mark(http.body) }) },
      authority,
    );
  return {
    bytes: Buffer.from(text, 'latin1'),
    keyAt: offsetsOf(text, markers.key),
    memberAt: offsetsOf(text, markers.member),
    randomAt: offsetsOf(text, markers.random),
    valueAt: valueBytes === 0 ? [] : offsetsOf(text, markers.value),
    streamAt: [],
  };
}
