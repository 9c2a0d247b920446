/**
 * The rows of the broad benchmark, in the order in which they run. A *small* collection has 10 elements of 20 bytes, one of
 * *10 KB* has 100 elements of 100 bytes, and a *large* one has 25,000 of 20 bytes.
 */

import { bulks, memberDigitsOf, recipeOf } from '../load/commands.ts';
import type { HttpRequest, Recipe } from '../load/job.ts';
import {
  absent,
  bitmaps,
  type CollectionType,
  collections,
  type Dataset,
  groups,
  memberName,
  strings,
} from './datasets.ts';
import { type Call, calls, jobs, messages, requests, type Shape, scanKeys, transfer } from './drivers.ts';
import type { Row } from './row.ts';

/** A row without the fields that its family gives it. */
type Entry = Pick<Row, 'name' | 'run' | 'data'> & Partial<Row>;

type Options = Partial<Row> &
  Pick<Recipe, 'spansSlots' | 'readsValues' | 'http'> & { readonly shape?: Shape };

/**
 * @param text commands, separated by semicolons. `K` is a key of the dataset, and `M` a member of that key. See `Recipe` for
 *   the other placeholders.
 */
function entry(
  isWrite: boolean,
  name: string,
  data: Dataset,
  text: string | Recipe['commands'],
  replyTypes: string | undefined,
  { spansSlots = false, readsValues = false, http, shape, ...rest }: Options = {},
): Entry {
  const { prefix, members = 100, valueBytes } = data;
  const member = memberName('<member>', Math.min(valueBytes, 100), memberDigitsOf(members));
  const expand = (word: string): string => (word === 'K' ? `${prefix}<key>` : word === 'M' ? member : word);
  const words = typeof text === 'string' ? text.split('; ').map((command) => command.split(' ')) : text;
  const commands = words.map((command) => command.map(expand));
  const recipe: Recipe = {
    commands,
    replyTypes,
    isWrite,
    spansSlots,
    readsValues,
    members,
    ...(http && { http }),
  };
  return { name, data, run: requests(recipe, data, shape), ...rest };
}

const read = entry.bind(undefined, false);
const write = entry.bind(undefined, true);

function family(name: string, entries: readonly Entry[], common: Partial<Row> = {}): Row[] {
  const defaults = { stage: 'rest', length: 1, against: ['redis', 'kvrocks'], isHeadline: false } as const;
  return entries.map((each) => ({ ...defaults, family: name, ...common, ...each }));
}

/** A row that a bound refers to. */
const core = { stage: 'core', length: 2 } as const;
/** A write must run long enough that one flush or compaction, which earlier rows have made due, does not decide its mean. */
const coreWrite = { ...core, length: 6 } as const;
const headline = { ...core, isHeadline: true } as const;
const values = { readsValues: true } as const;

function sizes(type: CollectionType): Record<'small' | 'medium' | 'large', Dataset> {
  return {
    small: collections(type, 2000, 10, 20),
    medium: collections(type, 500, 100, 100),
    large: collections(type, 4, 25_000, 20),
  };
}

const [hash, list, set, zset] = [sizes('hash'), sizes('list'), sizes('set'), sizes('zset')];
const small = strings('text:', 100_000, 100);
const medium = strings('text10k:', 2000, 10_240);
const large = strings('text256k:', 100, 256 * 1024);
/** The prefix that etcd's requests have too. */
const written = absent('key:', 100_000);
const counters = absent('num:', 100_000);
const stream = collections('stream', 4, 500, 100);
const smallHll = collections('hll', 1000, 100, 20);
const largeHll = collections('hll', 16, 10_000, 20);
const smallGeo = collections('geo', 500, 10, 20);
const largeGeo = collections('geo', 2, 25_000, 20);
const [smallBitmap, mediumBitmap, largeBitmap] = [
  bitmaps(2000, 128),
  bitmaps(200, 10_240),
  bitmaps(8, 256 * 1024),
];

/** A JSON object of about 10 KB. */
const object = JSON.stringify(
  Object.fromEntries(
    Array.from({ length: 135 }, (_, at) => [
      `item${at}`,
      { id: 7919 * at, name: `the product number ${at}`, tags: ['new', 'sale'] },
    ]),
  ),
);
const objects = strings('object:', 2000, object.length, object);
const text = 'the quick brown fox jumps over the lazy dog '.repeat(3).slice(0, 100);
const texts = strings('plain:', 20_000, text.length, text);

const getAndSet = recipeOf('eval').commands[0]![1]!;

/** A sliding-window rate limiter. */
const limiter = `
  local now = tonumber(ARGV[1])
  redis.call('ZREMRANGEBYRANK', KEYS[1], 0, -20)
  local used = redis.call('ZCARD', KEYS[1])
  redis.call('ZADD', KEYS[1], now, ARGV[1])
  redis.call('PEXPIRE', KEYS[1], 600000)
  return used`;

const readJson = "return cjson.decode(redis.call('GET', KEYS[1])).item7.id";

function get(data: Dataset): HttpRequest {
  return { line: `GET /v1/keys/${data.prefix}<key>` };
}

function put(data: Dataset, body: string, contentType: string): HttpRequest {
  return { line: `PUT /v1/keys/${data.prefix}<key>`, body, contentType };
}

function post(path: string, operations: readonly object[]): HttpRequest {
  return { line: `POST /v1/${path}`, body: JSON.stringify({ operations }) };
}

/** The rows of `dure/client` and of the embedded node. */
function apiEntries(api: string): Entry[] {
  const field = (): string => `field${String(Math.floor(Math.random() * 100)).padStart(2, '0')}`;
  const call = (name: string, data: Dataset, each: Call): Entry => ({
    name: `${api} ${name}`,
    data,
    run: calls(each, data),
  });
  const getting: Call = {
    isRead: true,
    dure: (space, key) => space.get(key),
    redis: (client, key) => client.get(key),
  };
  const putting = (value: string): Call => ({
    isRead: false,
    dure: (space, key) => space.put(key, value),
    redis: (client, key) => client.set(key, value),
  });
  return [
    call('get', texts, getting),
    call('get, 10 KB', objects, getting),
    call('hash.get, 10 KB', hash.medium, {
      isRead: true,
      dure: (space, key, { bytesCodec }) =>
        space.hash<Record<string, Uint8Array>>(key, { codec: bytesCodec }).get(field()),
      redis: (client, key) => client.hgetBuffer(key, field()),
    }),
    call('put', texts, putting(text)),
    call('increment', counters, {
      isRead: false,
      dure: (space, key) => space.transaction([{ increment: key }]),
      redis: (client, key) => client.incr(key),
    }),
    call('put, 10 KB', objects, putting(object)),
  ];
}

export const ROWS: readonly Row[] = [
  ...family('strings', [
    read('GET', small, 'GET K', '$', { ...headline, ...values, length: 4 }),
    read('GET x16', small, 'GET K', '$', { ...headline, ...values, shape: { pipeline: 16 } }),
    read('GET, 10 KB', medium, 'GET K', '$', { ...headline, ...values }),
    read('GET, 256 KB', large, 'GET K', '$', values),
    read('MGET of 10', small, `MGET${' K'.repeat(10)}`, bulks(10), {
      ...headline,
      ...values,
      spansSlots: true,
    }),
    read('GETRANGE, 10 KB', medium, 'GETRANGE K 5000 5099', '$'),
    write('SET', written, 'SET K <value>', '+', {
      ...headline,
      length: 10,
      against: ['redis', 'kvrocks', 'etcd'],
    }),
    write('SET x16', absent('piped:', 100_000), 'SET K <value>', '+', {
      ...headline,
      shape: { pipeline: 16 },
    }),
    write('SET EX', absent('session:', 100_000), 'SET K <value> EX 3600', '+'),
    write('SET NX, failing', small, 'SET K <value> NX', '_'),
    write('MSET of 10', absent('many:', 100_000), `MSET${' K <value>'.repeat(10)}`, '+', {
      spansSlots: true,
    }),
    write('APPEND', absent('log:', 10_000, 20), 'APPEND K <value>', ':'),
  ]),
  ...family('counters', [
    write('INCR', counters, 'INCR K', ':', { ...headline, length: 6 }),
    write('INCR, one key', absent('hot:', 1), 'INCR K', ':'),
    write('HINCRBY', absent('counts:', 2000), 'HINCRBY K field<member> 1', ':'),
  ]),
  ...family('keys', [
    read('EXISTS', small, 'EXISTS K', ':'),
    read('TTL', small, 'TTL K', ':'),
    write('EXPIRE', strings('expiring:', 20_000, 100), 'EXPIRE K 1<random>', ':'),
    write('DEL, missing', absent('missing:', 100_000), 'DEL K', ':'),
    write('SET and DEL', absent('brief:', 100_000), 'SET K <value>; DEL K', '+:'),
  ]),
  ...family('hashes', [
    read('HGETALL, small', hash.small, 'HGETALL K', bulks(20)),
    read('HGET, 10 KB', hash.medium, 'HGET K field<member>', '$', { ...core, ...values }),
    read('HGETALL, 10 KB', hash.medium, 'HGETALL K', bulks(200), core),
    read('HGET, large', hash.large, 'HGET K field<member>', '$', values),
    write('HSET, small', hash.small, 'HSET K field<member> <value>', ':', headline),
    write('HSET, 10 KB', hash.medium, 'HSET K field<member> <value>', ':', coreWrite),
    write('HSET, large', hash.large, 'HSET K field<member> <value>', ':'),
  ]),
  ...family('lists', [
    read('LRANGE, small', list.small, 'LRANGE K 0 -1', bulks(10)),
    read('LRANGE of 100, 10 KB', list.medium, 'LRANGE K 0 99', bulks(100), core),
    read('LRANGE of 100, large', list.large, 'LRANGE K 0 99', bulks(100), core),
    write('LPUSH and RPOP, small', list.small, 'LPUSH K <value>; RPOP K', ':$'),
    write('LPUSH and RPOP, 10 KB', list.medium, 'LPUSH K <value>; RPOP K', ':$'),
    write('LPUSH and RPOP, large', list.large, 'LPUSH K <value>; RPOP K', ':$'),
    write('LPOP, empty', absent('missing:', 100_000), 'LPOP K', '_'),
  ]),
  ...family('sets', [
    read('SMEMBERS, small', set.small, 'SMEMBERS K', bulks(10)),
    read('SISMEMBER, 10 KB', set.medium, 'SISMEMBER K M', ':'),
    read('SISMEMBER, large', set.large, 'SISMEMBER K M', ':', core),
    read('SINTER, 10 KB', set.medium, 'SINTER K K', bulks(100), { spansSlots: true }),
    write('SADD of a member, 10 KB', set.medium, 'SADD K M', ':'),
    write('SADD and SREM, small', set.small, 'SADD K new<member>; SREM K new<member>', '::'),
    write('SADD, large', set.large, 'SADD K new<random>', ':'),
  ]),
  ...family('sorted-sets', [
    read('ZSCORE, 10 KB', zset.medium, 'ZSCORE K M', '$'),
    read('ZRANGE of 10, 10 KB', zset.medium, 'ZRANGE K 0 9 WITHSCORES', bulks(20)),
    read('ZRANK, large', zset.large, 'ZRANK K M', ':', core),
    read('ZREVRANGE of 100, large', zset.large, 'ZREVRANGE K 0 99', bulks(100)),
    write('ZADD, small', zset.small, 'ZADD K <random> M', ':'),
    write('ZADD, 10 KB', zset.medium, 'ZADD K <random> M', ':'),
    write('ZADD, grown', collections('zset', 50, 200, 20, true), 'ZADD K <random> new<member>', ':'),
    write('ZADD, large', zset.large, 'ZADD K <random> M', ':', coreWrite),
  ]),
  ...family('streams', [
    read('XRANGE of 100', stream, 'XRANGE K - + COUNT 100', `*${'*$*$$'.repeat(100)}`),
    write('XADD with MAXLEN', stream, 'XADD K MAXLEN 500 * field <value>', '$'),
    write(
      'XADD and XREADGROUP',
      groups('events:', 64),
      'XADD K * field <value>; XREADGROUP GROUP workers one COUNT 1 NOACK STREAMS K >',
      '$**$**$*$$',
    ),
  ]),
  ...family('bitmaps', [
    read('GETBIT, 10 KB', mediumBitmap, 'GETBIT K 1<member>', ':'),
    read('BITCOUNT, 10 KB', mediumBitmap, 'BITCOUNT K', ':'),
    read('BITCOUNT, 256 KB', largeBitmap, 'BITCOUNT K', ':'),
    write('BITFIELD INCRBY, small', smallBitmap, 'BITFIELD K INCRBY u8 1<member> 1', '*:'),
    write('SETBIT on and off, 10 KB', mediumBitmap, 'SETBIT K 1<member> 1; SETBIT K 1<member> 0', '::'),
    write('SETBIT on and off, 256 KB', largeBitmap, 'SETBIT K 1<member> 1; SETBIT K 1<member> 0', '::'),
  ]),
  ...family('hyperloglog', [
    read('PFCOUNT, 100 elements', smallHll, 'PFCOUNT K', ':'),
    read('PFCOUNT, dense', largeHll, 'PFCOUNT K', ':'),
    write('PFADD of a known element', largeHll, 'PFADD K M', ':'),
    write('PFADD, sparse', absent('visitors:', 2000), 'PFADD K <random>', ':'),
    write('PFADD, dense', largeHll, 'PFADD K <random>', ':'),
  ]),
  ...family('geo', [
    read('GEOPOS, small', smallGeo, 'GEOPOS K M', '**$$'),
    read(
      'GEOSEARCH, large',
      largeGeo,
      'GEOSEARCH K FROMLONLAT 13.1 52.1 BYRADIUS 300 m ASC COUNT 10',
      bulks(10),
    ),
    write('GEOADD, large', largeGeo, 'GEOADD K 14.<random> 53.<random> new<member>', ':'),
  ]),
  ...family('pubsub', [
    { name: 'PUBLISH to 3', data: undefined, run: messages(3, 100) },
    { name: 'PUBLISH to 30', data: undefined, run: messages(30, 100) },
    { name: 'PUBLISH to 3, 10 KB', data: undefined, run: messages(3, 10_240) },
  ]),
  ...family('transactions', [
    write('MULTI of two INCR', counters, 'MULTI; INCR K; INCR K; EXEC', '+++*::', {
      ...headline,
      spansSlots: true,
    }),
    read('MULTI of two GET', small, 'MULTI; GET K; GET K; EXEC', '+++*$$', { ...values, spansSlots: true }),
  ]),
  ...family('scripts', [
    write('EVAL of GET and SET', written, [['EVAL', getAndSet, '1', 'K', '<value>']], ':', headline),
    write('EVAL of a rate limiter', absent('limit:', 1000), [['EVAL', limiter, '1', 'K', '<random>']], ':'),
    read('EVAL of cjson, 10 KB', objects, [['EVAL', readJson, '1', 'K']], ':'),
  ]),
  ...family('scans', [
    { name: 'SCAN of 100', data: small, run: scanKeys },
    read('HSCAN of 100, large', hash.large, 'HSCAN K 0 COUNT 100', undefined),
  ]),
  ...family('http', [
    read('HTTP GET', texts, 'GET K', '$', { http: get(texts), length: 2 }),
    read('HTTP GET, JSON of 10 KB', objects, 'GET K', '$', { http: get(objects) }),
    read('HTTP GET, hash of 10 KB', hash.medium, 'HGETALL K', bulks(200), { http: get(hash.medium) }),
    read('HTTP batch of 10 gets', texts, `MGET${' K'.repeat(10)}`, bulks(10), {
      http: post('batch', new Array(10).fill({ op: 'get', key: `${texts.prefix}<key>` })),
      // A node accepts 16 batches at a time.
      shape: { connections: 48 },
      spansSlots: true,
    }),
    write('HTTP PUT', texts, [['SET', 'K', text]], '+', { http: put(texts, text, 'text/plain'), length: 2 }),
    write('HTTP increment', counters, 'INCR K', ':', {
      http: post('transactions', [{ op: 'increment', key: `${counters.prefix}<key>` }]),
    }),
    write('HTTP PUT, JSON of 10 KB', objects, [['SET', 'K', object]], '+', {
      http: put(objects, object, 'application/json'),
    }),
  ]),
  ...family('client', apiEntries('client')),
  // Kvrocks lacks `XADD … MAXLEN ~`, which BullMQ needs.
  ...family('queue', [{ name: 'BullMQ job', data: undefined, run: jobs, length: 5, against: ['redis'] }]),
  // These leave the most work for compaction, so they come last in their stages.
  ...family('strings', [
    write('SET, 10 KB', absent('big:', 10_000, 10_240), 'SET K <value>', '+', { ...headline, length: 4 }),
    write('SET, 256 KB', large, 'SET K <value>', '+', { length: 2 }),
  ]),
  ...family(
    'transfer',
    (['import', 'restore'] as const).map((kind) => ({
      name: `${kind} of a key, 1 KB`,
      data: undefined,
      run: transfer(kind),
    })),
    { stage: 'transfer', length: 3 },
  ),
  ...family('embedded', apiEntries('embedded'), { stage: 'embedded' }),
  ...family('interval', [
    write('SET, fsync every second', written, 'SET K <value>', '+', {
      ...headline,
      stage: 'interval',
      length: 6,
    }),
  ]),
];

/**
 * Returns the rows whose name or family matches the pattern.
 * @throws if there is none
 */
export function selectRows(pattern: string): Row[] {
  const matcher = new RegExp(`^(?:${pattern})$`);
  const rows = ROWS.filter(({ name, family }) => matcher.test(name) || matcher.test(family));
  if (rows.length === 0) throw new Error(`no row or family matches ${pattern}; --list shows them`);
  return rows;
}
