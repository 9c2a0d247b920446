/** Random valid uses of every write command, on few keys, so that they interact. Some values are large, and some expire at once. */

import type { Prng } from '../../src/base/prng.ts';
import { dumpOfString } from '../../src/rdb/value-writer.ts';
import { ErrorReply, type RespValue } from '../../src/resp/value.ts';
import type { Argument, RespConnection } from '../../src/transfer/resp-connection.ts';

type Command = Argument[];

export const WRITTEN_DATABASES: readonly number[] = [0, 0, 0, 1, 7];
/** Every expiry is either within this many milliseconds, or hours away. */
export const SHORT_TTL_MS = 60;
/** `dure import` and `dure restore` send these, in an internal format. */
export const LOAD_COMMANDS: readonly string[] = ['dure.load|overfill', 'dure.load|steps'];

const families = ['string', 'number', 'bits', 'hll', 'hash', 'list', 'set', 'zset', 'lex', 'geo', 'stream'];
const transfer = `redis.call('DECRBY', KEYS[1], ARGV[1]) redis.call('INCRBY', KEYS[2], ARGV[1])
  redis.call('SPOP', KEYS[4]) return redis.call('RPUSH', KEYS[3], redis.call('TIME')[2])`;
const failing = `redis.call('APPEND', KEYS[1], 'x') redis.call('LPUSH', KEYS[1], 'x')`;

function library(name: string, version: number): string {
  return `#!lua name=${name}\nredis.register_function('${name}', function(keys) return redis.call('INCRBY', keys[1], ${version}) end)`;
}

/** Returns the arguments of each write command, by its full name. */
function argumentsOf(random: Prng, generation: number): Record<string, () => Command> {
  const key = (family: string): Uint8Array =>
    Buffer.from(`${family}:\xfe\x00\r\n${generation}:${random.below(2)}`, 'latin1');
  const string = (): Uint8Array => key('string');
  const number = (): Uint8Array => key('number');
  const bits = (): Uint8Array => key('bits');
  const hll = (): Uint8Array => key('hll');
  const hash = (): Uint8Array => key('hash');
  const list = (): Uint8Array => key('list');
  const set = (): Uint8Array => key('set');
  const zset = (): Uint8Array => key('zset');
  const lex = (): Uint8Array => key('lex');
  const geo = (): Uint8Array => key('geo');
  const stream = (): Uint8Array => key('stream');
  const any = (): Uint8Array => key(random.pick(families));
  const pair = (): Command => {
    const family = random.pick(families);
    return [key(family), key(random.chance(0.8) ? family : 'other')];
  };
  const one = (...choices: (Argument | Command)[]): Command => [random.pick(choices)].flat();
  const maybe = (...choices: (Argument | Command)[]): Command => (random.chance(0.5) ? one(...choices) : []);
  const small = (): number => random.between(1, 5);
  const index = (): number => (random.chance(0.8) ? random.between(-4, 4) : random.between(-300, 300));
  const word = (): string => (random.chance(0.85) ? `w${random.below(10)}` : `member-${random.below(900)}`);
  const value = (): Argument => {
    if (random.chance(0.9)) return random.pick([word(), word(), '', '12', '\r\n']);
    return `${word()}.`.repeat(random.pick([30, 1500, 9000]));
  };
  /** Usually a few items, and sometimes enough for a collection to be stored in parts. */
  const some = (item: (name: string) => Command): Command =>
    random.chance(0.9)
      ? Array.from({ length: small() }, () => item(word())).flat()
      : Array.from({ length: 600 }, () => item(`member-${random.below(900)}`)).flat();
  const names = (): Command => some((name) => [name]);
  const counted = (word: string, items: Command, each = 1): Command => [word, items.length / each, ...items];
  const fields = (): Command => counted('FIELDS', names());
  const ms = (): number => (random.chance(0.3) ? random.between(1, SHORT_TTL_MS) : 9e6 + random.below(1e6));
  const seconds = (): number => 9000 + random.below(1000);
  const msAt = (): number => (random.chance(0.1) ? 1 : Date.now() + ms());
  const secondsAt = (): number => (random.chance(0.1) ? 1 : Math.floor(Date.now() / 1000) + seconds());
  const expiry = (...others: string[]): Command =>
    maybe(['EX', seconds()], ['PX', ms()], ['PXAT', msAt()], ...others);
  const condition = (): Command => maybe('NX', 'XX', 'GT', 'LT');
  const score = (): Argument => random.pick([small(), index(), small() / 10, 1e300 / 3, '-inf', '-0']);
  const side = (): string => random.pick(['LEFT', 'RIGHT']);
  const group = (): string => random.pick(['g', 'g', 'h']);
  const consumer = (): string => `c${random.below(3)}`;
  const id = (): string => `1-${random.below(12)}`;
  const ids = (): Command => Array.from({ length: small() }, id);
  const references = (): Command => maybe('KEEPREF', 'DELREF', 'ACKED');
  const trim = (): Command => one(['MAXLEN', random.below(12)], ['MAXLEN', '~', 5], ['MINID', id()]);
  const algebra = (): Command => [zset(), 2, zset(), random.pick([zset, set])()];
  const area = (): Command => [small() * 100, 'km', random.pick(['STORE', 'STOREDIST']), zset()];
  const restore = (): Command => [string(), ...one(0, ms()), dumpOfString(Buffer.from(word())), 'REPLACE'];
  const wait = '0.001';
  return {
    set: () => [
      random.chance(0.9) ? string() : key('other'),
      value(),
      ...maybe('NX', 'XX'),
      ...expiry('KEEPTTL'),
    ],
    setnx: () => [string(), value()],
    setex: () => [string(), seconds(), value()],
    psetex: () => [number(), ms(), small()],
    getex: () => [string(), ...expiry('PERSIST')],
    getdel: () => [string()],
    getset: () => [string(), value()],
    mset: () => [string(), value(), number(), small()],
    msetnx: () => [string(), value(), key('other'), value()],
    msetex: () => [2, string(), value(), number(), small(), ...expiry('KEEPTTL')],
    delex: () => [string(), ...maybe(['IFNE', word()])],
    delifeq: () => [number(), small()],
    append: () => [string(), value()],
    setrange: () => [string(), random.pick([0, 3, 20_000, 300_000]), value()],
    incr: () => [number()],
    incrby: () => [number(), index()],
    decr: () => [number()],
    decrby: () => [number(), index()],
    incrbyfloat: () => [key('float'), '0.1'],
    setbit: () => [bits(), random.below(random.pick([99, 999_999])), random.below(2)],
    bitop: () => [random.pick(['AND', 'OR', 'XOR']), bits(), bits(), string()],
    bitfield: () => [bits(), 'INCRBY', 'u8', random.below(300_000), small(), 'SET', 'i5', 3, small()],
    pfadd: () => [hll(), ...names()],
    pfmerge: () => [hll(), hll()],
    del: () => [any(), any()],
    unlink: () => [any()],
    expire: () => [any(), ...one(seconds(), seconds(), -1), ...condition()],
    pexpire: () => [any(), ms(), ...condition()],
    expireat: () => [any(), secondsAt()],
    pexpireat: () => [any(), msAt()],
    persist: () => [any()],
    rename: pair,
    renamenx: pair,
    move: () => [any(), random.pick(WRITTEN_DATABASES)],
    copy: () => [...pair(), ...maybe(['DB', random.pick(WRITTEN_DATABASES)]), ...maybe('REPLACE')],
    restore,
    'restore-asking': restore,
    sort: () => [random.pick([list, set])(), 'ALPHA', 'STORE', list()],
    hset: () => [hash(), ...some((name) => [name, word()]), word(), value()],
    hsetnx: () => [hash(), word(), value()],
    hmset: () => [hash(), word(), value()],
    hdel: () => [hash(), ...names()],
    hincrby: () => [hash(), 'count', index()],
    hincrbyfloat: () => [hash(), 'float', '0.1'],
    hexpire: () => [hash(), seconds(), ...condition(), ...fields()],
    hpexpire: () => [hash(), ms(), ...condition(), ...counted('FIELDS', [...names(), 'count'])],
    hexpireat: () => [hash(), secondsAt(), ...fields()],
    hpexpireat: () => [hash(), msAt(), ...fields()],
    hpersist: () => [hash(), ...fields()],
    hgetex: () => [hash(), ...expiry('PERSIST'), ...fields()],
    hsetex: () => [
      hash(),
      ...expiry('KEEPTTL'),
      ...counted(
        'FIELDS',
        some((name) => [name, word()]),
        2,
      ),
    ],
    hgetdel: () => [hash(), ...fields()],
    xadd: () => [
      stream(),
      ...(random.chance(0.2) ? [...references(), ...trim()] : []),
      random.chance(0.97) ? '1-*' : '*',
      word(),
      value(),
    ],
    xtrim: () => [stream(), ...trim(), ...references()],
    // The count never falls. Redis would not let a group have read more entries than were added.
    xsetid: () => [stream(), id(), ...maybe(['ENTRIESADDED', 100 * Date.now(), 'MAXDELETEDID', '1-0'])],
    xdel: () => [stream(), ...ids()],
    xdelex: () => [stream(), ...references(), ...counted('IDS', ids())],
    xackdel: () => [stream(), group(), ...references(), ...counted('IDS', ids())],
    xack: () => [stream(), group(), ...ids()],
    xclaim: () => [
      stream(),
      group(),
      consumer(),
      0,
      ...ids(),
      ...maybe('FORCE', 'JUSTID', ['RETRYCOUNT', 7], ['IDLE', 500], ['LASTID', id()]),
    ],
    xautoclaim: () => [stream(), group(), consumer(), 0, 0, 'COUNT', small(), ...maybe('JUSTID')],
    xreadgroup: () => [
      'GROUP',
      group(),
      consumer(),
      'COUNT',
      small(),
      ...(random.chance(0.3) ? one('NOACK', ['CLAIM', 0]) : []),
      'STREAMS',
      stream(),
      ...one('>', '>', 0),
    ],
    'xgroup|create': () => [stream(), group(), ...one(0, 0, '$'), 'MKSTREAM', ...maybe(['ENTRIESREAD', 0])],
    'xgroup|createconsumer': () => [stream(), group(), consumer()],
    'xgroup|delconsumer': () => [stream(), group(), consumer()],
    'xgroup|destroy': () => [stream(), 'h'],
    'xgroup|setid': () => [stream(), group(), ...one(id(), '$'), ...maybe(['ENTRIESREAD', 1])],
    lpush: () => [list(), ...names(), value()],
    rpush: () => [list(), value(), ...names()],
    lpushx: () => [list(), value()],
    rpushx: () => [list(), value()],
    lpop: () => [list(), ...maybe(small(), 400)],
    rpop: () => [list(), ...maybe(small(), 400)],
    lset: () => [list(), index(), value()],
    linsert: () => [list(), random.pick(['BEFORE', 'AFTER']), word(), value()],
    lrem: () => [list(), index(), word()],
    ltrim: () => [list(), ...one([index(), index()], [1, -2])],
    lmove: () => [list(), list(), side(), side()],
    rpoplpush: () => [list(), list()],
    lmpop: () => [2, list(), list(), side(), 'COUNT', small()],
    blpop: () => [list(), list(), wait],
    brpop: () => [list(), wait],
    blmove: () => [list(), list(), side(), side(), wait],
    brpoplpush: () => [list(), list(), wait],
    blmpop: () => [wait, 2, list(), list(), side()],
    sadd: () => [set(), ...names()],
    srem: () => [set(), ...names()],
    spop: () => [set(), ...maybe(small(), 400)],
    smove: () => [set(), set(), word()],
    sinterstore: () => [set(), set(), set()],
    sunionstore: () => [set(), set(), set()],
    sdiffstore: () => [set(), set(), set()],
    zadd: () =>
      random.chance(0.3)
        ? [lex(), ...some((name) => [0, name])]
        : [zset(), ...condition(), ...some((name) => [score(), name])],
    zincrby: () => [zset(), small() / 10, word()],
    zrem: () => [zset(), ...names()],
    zrangestore: () => [zset(), zset(), ...one([index(), index()], [0, -2])],
    zremrangebyrank: () => [zset(), index(), index()],
    zremrangebyscore: () => [zset(), score(), score()],
    zremrangebylex: () => [lex(), `[${word()}`, `(${word()}`],
    zpopmin: () => [zset(), ...maybe(small())],
    zpopmax: () => [zset(), ...maybe(small())],
    zmpop: () => [2, zset(), zset(), random.pick(['MIN', 'MAX']), 'COUNT', small()],
    zunionstore: () => [...algebra(), ...maybe(['WEIGHTS', 0.3, 2])],
    zinterstore: () => [...algebra(), ...maybe(['AGGREGATE', 'MAX'])],
    zdiffstore: algebra,
    bzpopmin: () => [zset(), zset(), wait],
    bzpopmax: () => [zset(), wait],
    bzmpop: () => [wait, 1, zset(), 'MIN'],
    geoadd: () => [geo(), small(), small(), word(), small(), small(), 'home'],
    geosearchstore: () => [zset(), geo(), 'FROMLONLAT', 2, 2, 'BYRADIUS', 300, 'km', ...maybe('STOREDIST')],
    georadius: () => [geo(), 2, 2, ...area()],
    georadiusbymember: () => [geo(), 'home', ...area()],
    'dure.set': () => [string(), value(), ...expiry()],
    'dure.transact': () => [number(), 'INCRBY', small(), string(), 'SET', word(), key('other'), 'DEL', ''],
    eval: () =>
      random.chance(0.8) ? [transfer, 4, number(), number(), list(), set(), small()] : [failing, 1, string()],
    fcall: () => ['first', 1, number()],
  };
}

/** The commands that create data are more frequent, so that the others find some. */
const creating = ['set', 'hset', 'hsetex', 'rpush', 'lpush', 'sadd', 'zadd', 'xgroup|create', 'xreadgroup'];
const frequent = [...creating, ...creating, 'xreadgroup', ...Array.from({ length: 10 }, () => 'xadd')];

export class EveryWrite {
  /** It is part of the key names. Later generations leave the keys alone, so no write can hide a wrong value. */
  generation = 0;
  /** The full names of the commands that have run without an error. */
  readonly succeeded: Set<string> = new Set();
  /** The commands of this generation, for the message of a failure. */
  history: string[] = [];
  readonly #random: Prng;
  #deck: string[] = [];

  constructor(random: Prng) {
    this.#random = random;
  }

  nextGeneration(): void {
    this.generation++;
    this.history = [];
  }

  /** Sends a pipeline of commands and transactions in one database. @throws ConnectionError */
  async write(connection: RespConnection, count: number): Promise<void> {
    const random = this.#random;
    const select = (): Command => ['SELECT', random.pick(WRITTEN_DATABASES)];
    const commands = [select()];
    for (let left = count; left > 0; left--) {
      if (random.chance(0.9)) commands.push(this.#next());
      else {
        const queued = Array.from({ length: random.between(2, 8) }, () => this.#next());
        if (random.chance(0.3)) queued.splice(1, 0, select());
        commands.push(['MULTI'], ...queued.filter(([name]) => name !== 'DURE.TRANSACT'), ['EXEC']);
      }
    }
    await this.#send(connection, commands);
    if (random.chance(0.1)) await this.#deleteWithContext(connection);
  }

  async #deleteWithContext(connection: RespConnection): Promise<void> {
    const key = `versioned:${this.generation}`;
    const [, read] = await connection.pipeline([
      ['SET', key, 1],
      ['DURE.GET', key],
    ]);
    if (Array.isArray(read)) await this.#send(connection, [['DURE.DEL', key, 'CONTEXT', read[1]]]);
  }

  /** Flushes one database, or all, alone or within a transaction. */
  async flush(connection: RespConnection, database?: number): Promise<void> {
    const flush = [database === undefined ? 'FLUSHALL' : 'FLUSHDB'];
    const write = (name: string): Command => ['SET', `${name}:${this.generation}`, 1];
    const inTransaction = [['MULTI'], write('before'), flush, write('after'), ['EXEC']];
    await this.#send(connection, [
      ['SELECT', database ?? 0],
      flush,
      ...(this.#random.chance(0.5) ? inTransaction : []),
    ]);
  }

  /** Uses each command that changes the function libraries. */
  async changeFunctions(connection: RespConnection): Promise<void> {
    const load = (name: string): Command => ['FUNCTION', 'LOAD', 'REPLACE', library(name, this.generation)];
    await this.#send(connection, [load('first'), load('second'), load('third')]);
    const dump = (await connection.call(['FUNCTION', 'DUMP'])) as Uint8Array;
    const deletion = ['FUNCTION', 'DELETE', this.#random.pick(['second', 'third'])];
    await this.#send(connection, [['FUNCTION', 'FLUSH'], ['FUNCTION', 'RESTORE', dump], deletion]);
  }

  #next(): Command {
    const table = argumentsOf(this.#random, this.generation);
    if (this.#deck.length === 0) this.#deck = [...Object.keys(table), ...frequent];
    const [name] = this.#deck.splice(this.#random.below(this.#deck.length), 1) as [string];
    return [...name.toUpperCase().split('|'), ...table[name]!()];
  }

  async #send(connection: RespConnection, commands: readonly Command[]): Promise<void> {
    const replies: readonly RespValue[] = await connection.pipeline(commands);
    let isQueued = false;
    for (const [at, command] of commands.entries()) {
      const name = String(command[0]).toLowerCase();
      const reply = replies[at];
      isQueued = name === 'multi' || (isQueued && name !== 'exec');
      const words = command
        .slice(0, 14)
        .map((word) =>
          Buffer.from(word instanceof Uint8Array ? word : String(word)).toString('latin1', 0, 24),
        );
      this.history.push(
        `${words.join(' ')}${command.length > 14 ? ' …' : ''}${reply instanceof ErrorReply ? ` → ${reply.text.slice(0, 60)}` : ''}`,
      );
      if (isQueued || reply instanceof ErrorReply) continue;
      this.succeeded.add(
        ['xgroup', 'function'].includes(name) ? `${name}|${String(command[1]).toLowerCase()}` : name,
      );
    }
  }
}
