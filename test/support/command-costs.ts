/**
 * Counts the work of commands on keys of a given size, on all nodes of a pumped cluster.
 *
 * Each sample does the same small amount of work whatever the size. The keys are a hash `h`, a set `s`, a list `l`, sorted sets
 * `z` and `lex` (equal scores), a geospatial index `g`, a chunked string `b`, and small keys whose names end in 1. In the stream
 * `x` all entries are pending at the consumer `slow`. `trimmed` is the same, after its entries were deleted.
 */

import assert from 'node:assert/strict';
import { OPERATIONS } from '../../sim/world/resp.ts';
import { SortedList } from '../../src/base/sorted-list.ts';
import { ManualStorage } from './manual-storage.ts';
import { clusterWithClient } from './pumped-commands.ts';

const hour = 3_600_000;
const words = (text: string): string[] => text.trim().split(/\s*[,\n]\s*/);
const onEachKey = (text: string): string[] =>
  words(text).flatMap((line) => ['h', 'x', 'b'].map((key) => line.replaceAll('KEY', key)));

/** Commands before a `;` prepare the last one, which is measured. `#` is the number of the run. */
export const COST_SAMPLES: readonly string[] = [
  ...words(`
    STRLEN b, GETRANGE b 5000 5100, SUBSTR b -100 -1, SETRANGE b 3000 text, APPEND b text, GETBIT b 9, SETBIT b 9 1
    SETBIT sparse #0000000 1, BITFIELD b INCRBY u8 800 1, BITFIELD_RO b GET u8 800, BITCOUNT b 0 100, BITPOS b 1
    SETNX b v, SET b v NX, MSETNX b v other v, MSETEX 1 b v NX, RENAMENX s1 b, COPY s1 h, RENAMENX b s1, COPY b s1
    RENAMENX h s1, COPY h s1, SORT l BY nosort LIMIT 0 10, SORT_RO z BY nosort DESC LIMIT 0 10, SORT s BY nosort LIMIT 0 10

    HSET h new# v, HSETNX h m7 v, HMSET h m8 v#, HGET h m7, HMGET h m7 m70, HDEL h m10#, HLEN h, HEXISTS h m7
    HINCRBY h count 1, HINCRBYFLOAT h count 1, HSTRLEN h m7, HRANDFIELD h 5 WITHVALUES, HSCAN h 0, HGETDEL h FIELDS 1 m11#
    HEXPIRE h 900# FIELDS 1 m9, HPEXPIRE h 900000# FIELDS 1 m9, HEXPIREAT h 400000000# FIELDS 1 m9
    HPEXPIREAT h 400000000000# FIELDS 1 m9, HTTL h FIELDS 1 m9, HPTTL h FIELDS 1 m9, HEXPIRETIME h FIELDS 1 m9
    HPEXPIRETIME h FIELDS 1 m9, HGETEX h EX 900# FIELDS 1 m9, HSETEX h EX 900 FIELDS 1 m9 v#, HPERSIST h FIELDS 1 m9

    LPUSH l v, RPUSH l v, LPUSHX l v, RPUSHX l v, LPOP l, RPOP l 2, LLEN l, LINDEX l 500, LRANGE l -10 -1, LPOS l m50
    LSET l 500 v#, LINSERT l BEFORE m50 v, LREM l 1 m2#, LPUSH l v; LTRIM l 1 -1, LMOVE l l1 RIGHT LEFT, RPOPLPUSH l l
    LMPOP 1 l RIGHT, BLPOP l 1, BRPOP l 1, BLMOVE l l1 RIGHT LEFT 1, BRPOPLPUSH l l1 1, BLMPOP 1 1 l RIGHT

    SADD s new#, SREM s m10#, SISMEMBER s m7, SMISMEMBER s m7 m70, SCARD s, SPOP s 2, SRANDMEMBER s 5, SMOVE s s1 m11#
    SINTER s s1, SINTERCARD 2 s s LIMIT 5, SINTERSTORE out s s1, SDIFF s1 s, SDIFFSTORE out s1 s, SSCAN s 0

    ZADD z 5 new#, ZINCRBY z 1 m7, ZREM z m10#, ZSCORE z m7, ZMSCORE z m7 m70, ZCARD z, ZCOUNT z -inf +inf
    ZLEXCOUNT lex - +, ZRANGE z -10 -1, ZREVRANGE z 0 9, ZRANGEBYSCORE z -inf +inf LIMIT 500 10
    ZREVRANGEBYSCORE z +inf -inf LIMIT 0 10, ZRANGEBYLEX lex - + LIMIT 500 10, ZREVRANGEBYLEX lex + - LIMIT 0 10
    ZRANGESTORE out z 0 9, ZRANK z m700, ZREVRANK z m700, ZREMRANGEBYRANK z -2 -1, ZREMRANGEBYSCORE z 20# 20#
    ZREMRANGEBYLEX lex [m90# [m90#!, ZPOPMIN z, ZPOPMAX z 2, ZMPOP 1 z MAX, ZRANDMEMBER z 5, ZINTER 2 z s1
    ZINTERSTORE out 2 z s1, ZINTERCARD 2 z z LIMIT 5, ZDIFF 2 s1 z, ZDIFFSTORE out 2 s1 z, ZSCAN z 0, BZPOPMIN z 1
    BZPOPMAX z 1, BZMPOP 1 1 z MAX

    GEOADD g 50 5# new#, GEODIST g m7 m70, GEOHASH g m7, GEOPOS g m7, GEOSEARCH g FROMMEMBER m7 BYRADIUS 2 km
    GEOSEARCH g FROMLONLAT 0 0 BYBOX 3 3 km, GEOSEARCH g FROMLONLAT 0 0 BYRADIUS 5000 km COUNT 5 ANY
    GEOSEARCHSTORE out g FROMMEMBER m7 BYRADIUS 2 km, GEORADIUS g 0 0 2 km, GEORADIUS_RO g 0 0 2 km
    GEORADIUSBYMEMBER g m7 2 km, GEORADIUSBYMEMBER_RO g m7 2 km

    XLEN x, XRANGE x - + COUNT 5, XREVRANGE x + - COUNT 5, XREAD COUNT 5 STREAMS x 0, XREAD STREAMS x +
    XADD x * f v; XREADGROUP GROUP g w COUNT 1 STREAMS x >, XREADGROUP GROUP g w COUNT 1 STREAMS x 0
    XADD x * f v; XREADGROUP GROUP g w COUNT 1 CLAIM ${hour} STREAMS x >, XREADGROUP GROUP g w COUNT 2 CLAIM 0 STREAMS x >
    XREADGROUP GROUP g w COUNT 2 CLAIM 0 STREAMS trimmed >, XREADGROUP GROUP g idle STREAMS x 0
    XADD x ACKED MAXLEN 10 * f v; XREADGROUP GROUP g w STREAMS x >; XADD x ACKED MAXLEN 10 * f v
    XACK x g 90#-0; XTRIM x MAXLEN 10 ACKED, XTRIM x MINID 1# DELREF, XTRIM x MINID 2#, XTRIM x MAXLEN ~ 0 LIMIT 2
    XPENDING x g, XPENDING x g - + 5, XPENDING x g - + 5 idle, XPENDING x g IDLE ${hour} - + 5, XACK x g 10#-0
    XCLAIM x g w 0 11#-0, XAUTOCLAIM x g w ${hour} 200 COUNT 5, XDEL x 12#-0, XDELEX x ACKED IDS 1 13#-0
    XACKDEL x g IDS 1 14#-0, XINFO STREAM x, XINFO STREAM x FULL, XINFO GROUPS x, XINFO CONSUMERS x g
    XGROUP CREATECONSUMER x g c#, XGROUP DELCONSUMER x g c#, XGROUP CREATE x new# 0, XGROUP SETID x new# $
    XGROUP DESTROY x new#, XSETID x 900000000000000#-0
  `),
  ...onEachKey(`
    EXISTS KEY, TYPE KEY, TOUCH KEY, EXPIRE KEY 900#, PEXPIRE KEY 900000#, EXPIREAT KEY 400000000#, TTL KEY, PTTL KEY
    PEXPIREAT KEY 400000000000#, EXPIRETIME KEY, PEXPIRETIME KEY, EXPIRE KEY 900; PERSIST KEY, OBJECT ENCODING KEY
    OBJECT REFCOUNT KEY, OBJECT IDLETIME KEY, MEMORY USAGE KEY, WATCH KEY, RENAME KEY KEY
  `),
  // The SET makes the replicas apply the copy before the measurement.
  ...['DELEX tmp', 'SET tmp v', 'SETEX tmp 9 v', 'PSETEX tmp 9 v', 'MSET tmp v other v', 'GETBIT tmp 9'].map(
    (line) => `COPY b tmp REPLACE; STRLEN tmp; SET other v; ${line}`,
  ),
  'BITOP OR tmp b b; STRLEN tmp; SET other v; GETBIT tmp 9',
  'COPY h tmp REPLACE; SET other v; DEL tmp',
  'COPY x tmp REPLACE; SET other v; UNLINK tmp',
];

export interface CommandCost {
  /** Searches of in-memory indexes, the items of their ranges, and the rows that scans of storage ask for. */
  visits: number;
  bytesRead: number;
  bytesWritten: number;
}

function fill(run: (...lines: string[]) => void, size: number): void {
  run('XGROUP CREATE x g 0 MKSTREAM', 'SADD s1 m1 m2 m3 other');
  for (let from = 1; from <= size; from += 500) {
    const numbers = Array.from({ length: 500 }, (_, at) => from + at);
    const each = (render: (at: number) => string): string => numbers.map(render).join(' ');
    run(`HSET h ${each((at) => `m${at} value`)}`);
    run(`SADD s ${each((at) => `m${at}`)}`);
    run(`RPUSH l ${each((at) => `m${at}`)}`);
    run(`ZADD z ${each((at) => `${at} m${at}`)}`);
    run(`ZADD lex ${each((at) => `0 m${at}`)}`);
    // A grid that grows away from the searches.
    run(`GEOADD g ${each((at) => `${(at % 30) / 100} ${Math.floor(at / 30) / 100} m${at}`)}`);
    run(`APPEND b ${'v'.repeat(50_000)}`);
    run(...numbers.map((at) => `XADD x ${at}-0 field value`), 'XREADGROUP GROUP g slow STREAMS x >');
  }
  run('COPY x trimmed', 'XTRIM trimmed MAXLEN 0');
}

/** Returns the work that all nodes do during an action. */
export function costOf(action: () => void): CommandCost {
  const cost: CommandCost = { visits: 0, bytesRead: 0, bytesWritten: 0 };
  const restorers: (() => void)[] = [];
  const count = <T extends object>(
    target: T,
    name: keyof T,
    add: (result: never, args: never) => void,
  ): void => {
    const original = target[name] as (...args: unknown[]) => unknown;
    function counting(this: unknown, ...args: unknown[]): unknown {
      const result = original.apply(this, args);
      add(result as never, args as never);
      return result;
    }
    restorers.push(() => Object.assign(target, { [name]: original }));
    Object.assign(target, { [name]: counting });
  };
  count(SortedList.prototype, 'get', () => cost.visits++);
  count(SortedList.prototype, 'rankOf', () => cost.visits++);
  count(SortedList.prototype, 'slice', ({ length }: unknown[]) => {
    cost.visits += length;
  });
  count(ManualStorage.prototype, 'get', (row?: Uint8Array) => {
    cost.bytesRead += row?.length ?? 0;
  });
  count(ManualStorage.prototype, 'range', (_, [query]: Parameters<ManualStorage['range']>) => {
    cost.visits += query.limit;
  });
  count(ManualStorage.prototype, 'write', (_, [batch]: Parameters<ManualStorage['write']>) => {
    for (const { key, value } of batch) cost.bytesWritten += key.length + (value?.length ?? 0);
  });
  try {
    action();
  } finally {
    for (const restore of restorers) restore();
  }
  return cost;
}

/**
 * Measures the second run of each sample, because the first may build an index.
 * @param size the elements of each collection, at least 1,000. The string has 100 bytes for each
 */
export function measureSamples<T>(size: number, measure: (action: () => void) => T): Map<string, T> {
  const { client } = clusterWithClient('n2', { updates: OPERATIONS });
  const run = (...lines: string[]): void =>
    assert.doesNotMatch(client.askAndWait(...lines), /^-/, lines[0]!.slice(0, 100));
  fill(run, size);
  const costs: Map<string, T> = new Map();
  for (const sample of COST_SAMPLES) {
    const linesOf = (number: string): string[] => sample.replaceAll('#', number).split('; ');
    const lines = [...linesOf('1'), ...linesOf('2')];
    for (const line of lines.slice(0, -1)) run(line);
    costs.set(
      sample,
      measure(() => run(lines.at(-1)!)),
    );
  }
  return costs;
}
