/**
 * Random commands on hashes, sets and sorted sets, a few of them invalid. Keys and members are few, so that commands
 * interact.
 */

import type { Prng } from '../../src/base/prng.ts';
import { isOfSlot } from './slot-commands.ts';

/** Generates the words of one argument. */
type Make = () => readonly string[];

export class CollectionCommands {
  readonly #prng: Prng;
  readonly #families: readonly (readonly (readonly [string, ...Make[]])[])[];

  constructor(prng: Prng) {
    this.#prng = prng;
    this.#families = [
      this.#hashes(),
      this.#sets(),
      this.#sortedSets(),
      this.#sortedSetAlgebra(),
      this.#geo(),
    ];
  }

  /** Returns a command whose keys share a slot. */
  next(): readonly string[] {
    for (;;) {
      const args = this.#any();
      if (isOfSlot(args)) return args;
    }
  }

  #any(): readonly string[] {
    const prng = this.#prng;
    const [name, ...makes] = prng.pick(prng.pick(this.#families));
    const args = makes.flatMap((make) => make());
    // Removes, inserts or replaces an argument.
    if (args.length > 0 && prng.chance(0.04)) {
      const at = prng.below(args.length);
      args.splice(at, prng.below(2), ...prng.pick([[], ['x'], ['-1'], ['LIMIT']]));
    }
    return [prng.chance(0.1) ? name.toUpperCase() : name, ...args];
  }

  readonly #key: Make = () => [`{t}${this.#prng.pick(['s1', 's1', 's2', 's2', 's3', 'none', 'text'])}`];
  readonly #member: Make = () => [this.#prng.pick(['a', 'b', 'c', 'd', 'e', '1', '2', '10', '', 'é'])];

  #some(make: Make, countMax = 4): Make {
    return () => Array.from({ length: this.#prng.between(1, countMax) }, make).flat();
  }

  #maybe(make: Make, probability = 0.4): Make {
    return () => (this.#prng.chance(probability) ? make() : []);
  }

  #word(...words: readonly string[]): Make {
    return () => this.#prng.pick(words).split(' ');
  }

  /** Keys, preceded by their number. */
  #counted(make: Make): Make {
    return () => {
      const keys = this.#some(make, 3)();
      const count = this.#prng.chance(0.05) ? this.#prng.pick(['0', '-1', 'x', '9']) : String(keys.length);
      return [count, ...keys];
    };
  }

  /** Omits field expiry, which Redis 7.2 lacks. */
  #hashes(): readonly (readonly [string, ...Make[]])[] {
    const key = this.#word('{t}h1', '{t}h1', '{t}h1', '{t}h2', '{t}h2', '{t}none', '{t}text');
    const field = this.#member;
    const value = this.#word('0', '7', '-3', '1.5', '007', '9223372036854775807', 'x', '', 'ünï', '\0\r\n');
    const pairs = this.#some(() => [...field(), ...value()]);
    const drawn = this.#word('0', '2', '100', '-3', '2 WITHVALUES', '-3 withvalues', '2 x', 'x');
    return [
      ['hset', key, pairs],
      ['hset', key, pairs],
      ['hmset', key, pairs],
      ['hsetnx', key, field, value],
      ['hdel', key, this.#some(field)],
      ['hincrby', key, field, this.#word('1', '-5', '0', '1000', '1.5', 'x')],
      ['hincrbyfloat', key, field, this.#word('1', '-0.25', '1e3', '.5', 'x', '')],
      ['hget', key, field],
      ['hmget', key, this.#some(field)],
      ['hgetall', key],
      ['hkeys', key],
      ['hvals', key],
      ['hlen', key],
      ['hexists', key, field],
      ['hstrlen', key, field],
      ['hrandfield', key, this.#maybe(drawn, 0.8)],
      ['hscan', key, this.#word('0 COUNT 100'), this.#maybe(this.#word('MATCH *', 'MATCH [a-c]', 'count 0'))],
    ];
  }

  #sets(): readonly (readonly [string, ...Make[]])[] {
    const [key, member] = [this.#key, this.#member];
    const [keys, members] = [this.#some(key, 3), this.#some(member)];
    const count = this.#word('0', '1', '2', '3', '100', 'x', '-1');
    const limit = this.#maybe(this.#word('LIMIT 0', 'LIMIT 1', 'limit 2', 'LIMIT -1', 'LIMIT x'));
    return [
      ['sadd', key, this.#some(member, 8)],
      ['sadd', key, members],
      ['srem', key, members],
      ['smove', key, key, member],
      ['spop', key, this.#maybe(count)],
      ['sismember', key, member],
      ['smismember', key, members],
      ['smembers', key],
      ['scard', key],
      ['srandmember', key, this.#maybe(this.#word('0', '1', '3', '100', '-3', '-20', 'x'))],
      ['sinter', keys],
      ['sintercard', this.#counted(key), limit],
      ['sinterstore', key, keys],
      ['sunion', keys],
      ['sunionstore', key, keys],
      ['sdiff', keys],
      ['sdiffstore', key, keys],
      [
        'sscan',
        key,
        this.#word('0 COUNT 100'),
        this.#maybe(this.#word('MATCH *', 'MATCH [a-c]', 'COUNT 100', 'count 0')),
      ],
      ['type', key],
      ['del', key],
      ['set', this.#word('{t}text', '{t}s3'), member],
      ['expire', key, this.#word('100000')],
      ['ttl', key],
    ];
  }

  readonly #score: Make = () => [
    this.#prng.pick([
      '0',
      '1',
      '2',
      '3',
      '-1',
      '1.5',
      '-0.25',
      '1e3',
      'inf',
      '-inf',
      '+7',
      '.5',
      '0.1',
      '19.99',
      'x',
      '',
    ]),
  ];

  readonly #sorted: Make = () => [
    `{t}${this.#prng.pick(['z1', 'z1', 'z2', 'z2', 'z3', 'none', 's1', 'text'])}`,
  ];

  /** The sorted set whose scores are all equal. Lexicographic ranges are defined only for such a set. */
  readonly #equalScores: Make = () => ['{t}lex'];

  #sortedSets(): readonly (readonly [string, ...Make[]])[] {
    const [key, member, equalScores, score] = [this.#sorted, this.#member, this.#equalScores, this.#score];
    const scored = this.#some(() => [...score(), ...member()], 5);
    const words = this.#maybe(this.#some(this.#word('NX', 'XX', 'GT', 'lt', 'CH', 'CH', 'INCR'), 2), 0.3);
    const end: Make = () => [`${this.#prng.pick(['', '', '('])}${score()[0]}`];
    const memberEnd = this.#word('-', '+', '[a', '(a', '[b', '(c', '[1', '[bb', '[', 'x');
    const rank = this.#word('0', '0', '1', '2', '-1', '-1', '-2', '-3', '100', '-100', 'x');
    const limit = this.#maybe(
      this.#word('LIMIT 0 2', 'LIMIT 1 1', 'limit 1 -1', 'LIMIT -1 2', 'LIMIT 0 0'),
      0.3,
    );
    const withScores = this.#maybe(this.#word('WITHSCORES', 'withscores'));
    const rev = this.#maybe(this.#word('REV'));
    const count = this.#maybe(this.#word('0', '1', '2', '100', '-1', 'x'));
    const drawn = this.#maybe(
      this.#word('0', '2', '100', '-3', '2 WITHSCORES', '-3 WITHSCORES', '2 x', 'x'),
      0.8,
    );
    const zeros: Make = this.#some(() => ['0', ...member()], 6);
    return [
      ['zadd', key, words, scored],
      ['zadd', key, scored],
      ['zadd', key, scored],
      ['zadd', equalScores, zeros],
      ['zadd', equalScores, zeros],
      ['zincrby', key, score, member],
      ['zrem', key, this.#some(member)],
      ['zscore', key, member],
      ['zmscore', key, this.#some(member)],
      ['zcard', key],
      ['zcount', key, end, end],
      ['zlexcount', equalScores, memberEnd, memberEnd],
      ['zrange', key, rank, rank, rev, withScores],
      ['zrange', key, rank, rank, limit],
      ['zrange', key, end, end, this.#word('BYSCORE'), rev, limit, withScores],
      ['zrange', equalScores, memberEnd, memberEnd, this.#word('BYLEX'), rev, limit],
      ['zrange', equalScores, memberEnd, memberEnd, this.#word('BYLEX'), withScores],
      ['zrevrange', key, rank, rank, withScores],
      ['zrangebyscore', key, end, end, withScores, limit],
      ['zrevrangebyscore', key, end, end, limit, withScores],
      ['zrangebylex', equalScores, memberEnd, memberEnd, limit],
      ['zrevrangebylex', equalScores, memberEnd, memberEnd, limit],
      ['zrangestore', key, key, rank, rank, rev],
      ['zrangestore', key, key, end, end, this.#word('BYSCORE'), rev, limit],
      ['zrank', key, member],
      ['zrevrank', key, member],
      ['zremrangebyrank', key, rank, rank],
      ['zremrangebyscore', key, end, end],
      ['zremrangebylex', equalScores, memberEnd, memberEnd],
      ['zpopmin', key, count],
      ['zpopmax', key, count],
      [
        'zmpop',
        this.#counted(key),
        this.#word('MIN', 'max', 'MAX'),
        this.#maybe(this.#word('COUNT 2', 'count 0')),
      ],
      ['zrandmember', key, drawn],
      ['zscan', key, this.#word('0 COUNT 100')],
    ];
  }

  #sortedSetAlgebra(): readonly (readonly [string, ...Make[]])[] {
    const key = this.#sorted;
    const keys = this.#counted(key);
    const weights: Make = () => ['WEIGHTS', ...this.#some(this.#score, 3)()];
    const options = this.#some(
      this.#maybe(() =>
        this.#prng.chance(0.5) ? weights() : ['AGGREGATE', this.#prng.pick(['SUM', 'min', 'MAX', 'x'])],
      ),
      2,
    );
    const withScores = this.#maybe(this.#word('WITHSCORES'), 0.7);
    return [
      ['zunion', keys, options, withScores],
      ['zunionstore', key, keys, options],
      ['zinter', keys, options, withScores],
      ['zinterstore', key, keys, options],
      ['zintercard', keys, this.#maybe(this.#word('LIMIT 0', 'LIMIT 1', 'limit 2', 'LIMIT -1'))],
      ['zdiff', keys, withScores],
      ['zdiffstore', key, keys],
    ];
  }

  #geo(): readonly (readonly [string, ...Make[]])[] {
    const member = this.#member;
    const key = this.#word('{t}geo', '{t}geo', '{t}geo', '{t}geo', '{t}s3');
    // Redis's geospatial commands are undefined for scores that are not geohashes, so results go to other keys.
    const target = this.#word('{t}z3', '{t}text');
    const position = this.#word(
      ...['13.361389 38.115556', '15.087269 37.502669', '2.349014 48.864716', '-73.98513 40.74881'],
      ...['151.2152 -33.8568', '179.9 1.5', '-179.9 1.5', '0 0', '12.5 85', '200 0', '1 x'],
    );
    const unit = this.#word('m', 'km', 'KM', 'km', 'ft', 'mi', 'x');
    const size = this.#word('0', '200', '1000.5', '9000', '30000', '-1', 'x');
    const radius: Make = () => [...size(), ...unit()];
    const from: Make = () =>
      this.#prng.chance(0.5) ? ['FROMMEMBER', ...member()] : ['FROMLONLAT', ...position()];
    const by: Make = () =>
      this.#prng.chance(0.5) ? ['BYRADIUS', ...radius()] : ['BYBOX', ...size(), ...size(), ...unit()];
    const shown = this.#maybe(this.#some(this.#word('WITHDIST', 'withhash', 'WITHCOORD'), 3));
    const order = this.#maybe(this.#word('ASC', 'desc', 'COUNT 2', 'COUNT 1 DESC', 'COUNT 0'));
    const any = this.#maybe(this.#word('COUNT 2 ANY', 'ANY'), 0.1);
    const store: Make = () => [this.#prng.pick(['STORE', 'storedist']), ...target()];
    // Members get distinct positions, because the order of equally distant members is undefined.
    const positioned: Make = () => {
      const [name] = member();
      const [longitude, latitude] = position();
      const offset = (name!.charCodeAt(0) || 0) / 1000;
      return [longitude!, latitude === 'x' ? 'x' : String(Number(latitude) - offset), name!];
    };
    const positions = this.#some(positioned, 4);
    return [
      ['geoadd', key, this.#maybe(this.#some(this.#word('NX', 'XX', 'CH'), 2), 0.3), positions],
      ['geoadd', key, positioned],
      ['geoadd', key, positioned],
      ['geodist', key, member, member, this.#maybe(unit)],
      ['geohash', key, this.#some(member)],
      ['geopos', key, this.#some(member)],
      ['geosearch', key, from, by, order, shown, any],
      ['geosearch', key, this.#maybe(from, 0.8), this.#maybe(by, 0.8), order],
      ['geosearchstore', target, key, from, by, order, this.#maybe(this.#word('STOREDIST'))],
      ['georadius', key, position, radius, shown, order, any],
      ['georadius', key, position, radius, order, store],
      ['georadius_ro', key, position, radius, shown, order],
      ['georadiusbymember', key, member, radius, shown, order],
      ['georadiusbymember', key, member, radius, this.#maybe(shown, 0.2), order, store],
      ['georadiusbymember_ro', key, member, radius, order, this.#maybe(store, 0.2)],
    ];
  }
}
