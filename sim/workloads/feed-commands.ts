/**
 * The pipelines that write to the change feed in every plan that has one.
 *
 * - *Ledgers* only grow, by tokens of `sim/oracles/linearizability/redis-model.ts`, and registers hold one token. The oracle can
 *   therefore find the record of each such request.
 * - The other keys get the commands whose effects are hard to derive: on parts of values, on expiry times, and across keys.
 */

import type { Prng } from '../../src/base/prng.ts';
import { FEED_PREFIX } from '../plans/changes-plan.ts';
import type { Plan } from '../plans/plan-types.ts';
import type { CommandLine } from '../world/resp.ts';
import { transaction } from './client.ts';
import type { Item } from './pipeline-commands.ts';

/** Each name exists with both numbers, since some plans cover only the first. A tag shares its slot with keys that are often lent. */
const keysOf = (...names: readonly string[]): string[] =>
  names.flatMap((name) => [1, 2].map((number) => `${FEED_PREFIX}${number}:${name}`));

const lists = keysOf('log', '{key0}log');
const texts = keysOf('text');
const registers = keysOf('register');
export const TOKEN_KEYS: ReadonlySet<string> = new Set([...lists, ...texts, ...registers]);

const types = ['string', 'hash', 'set', 'sorted', 'list', 'stream', 'document'] as const;
export const FEED_KEYS: readonly string[] = [...TOKEN_KEYS, ...keysOf(...types)];

export class FeedCommands {
  readonly #random: Prng;
  /** In the mode `split`, commands across slots are not atomic. */
  readonly #spansSlots: boolean;
  /** So many bytes pad some values, so that they exceed a small limit of the feed. */
  readonly #padBytes: number;
  /** Two types for each run, so that their keys get long histories. */
  readonly #types: readonly (typeof types)[number][];
  #tokens = 0;

  constructor(random: Prng, plan: Plan) {
    this.#random = random;
    this.#spansSlots = plan.isSplit !== true;
    this.#padBytes = plan.changes!.options.bytesMax === undefined ? 0 : 3000;
    this.#types = [random.pick(types), random.pick(types)];
  }

  pipeline(): Item[] {
    const random = this.#random;
    return Array.from({ length: random.between(2, 6) }, () => {
      const several = (): CommandLine[] =>
        Array.from({ length: random.between(2, 6) }, () => this.#command());
      const commands = this.#spansSlots && random.chance(0.3) ? transaction(...several()) : [this.#command()];
      return { commands, flushesShared: false };
    });
  }

  #command(): CommandLine {
    const random = this.#random;
    const draw = random.unit();
    if (draw < 0.25) return ['RPUSH', random.pick(lists), this.#token()];
    if (draw < 0.32) return ['APPEND', random.pick(texts), this.#token(random.pick([0, 0, 100]))];
    if (draw < 0.47) return ['SET', random.pick(registers), this.#token(this.#padBytes)];
    if (draw < 0.51) return ['LRANGE', random.pick(lists), '0', '-1'];
    if (draw < 0.55) return ['GET', random.pick(registers)];
    const type = random.pick(this.#types);
    const keys = keysOf(type);
    const [key, other] = (random.chance(0.7) ? keys : keys.toReversed()) as [string, string];
    const choices = random.chance(0.2) ? this.#onAnyType(key, other) : this.#on(type, key, other);
    return random.pick(choices.filter((words) => this.#spansSlots || !words.includes(other)));
  }

  #onAnyType(key: string, other: string): CommandLine[] {
    return [
      ['DEL', key],
      ['PEXPIRE', key, this.#ttl()],
      ['PEXPIRE', key, this.#ttl()],
      ['PERSIST', key],
      ['RENAME', key, other],
      ['COPY', key, other, 'REPLACE'],
    ];
  }

  #on(type: (typeof types)[number], key: string, other: string): CommandLine[] {
    const random = this.#random;
    const name = (): string => random.pick(['a', 'b', 'c', 'd', 'e', 'f']).repeat(random.pick([1, 1, 40]));
    const number = (): string => String(random.between(-3, 3));
    const thrice = (words: CommandLine): CommandLine[] => [words, words, words];
    switch (type) {
      case 'string':
        return [
          ['SET', key, name().repeat(8), ...random.pick([[], ['KEEPTTL'], ['PX', this.#ttl()]])],
          ...thrice(['SETRANGE', key, String(random.below(400)), name()]),
          ['APPEND', key, name()],
          ['SETBIT', key, String(random.below(3000)), '1'],
          ['INCRBY', key, number()],
          ['GETEX', key, 'PX', this.#ttl()],
        ];
      case 'hash':
        return [
          ...thrice(['HSET', key, name(), name(), name(), number()]),
          ['HDEL', key, name(), name()],
          ['HINCRBY', key, name(), number()],
          ['HSETEX', key, ...random.pick([['KEEPTTL'], ['PX', this.#ttl()]]), 'FIELDS', '1', name(), name()],
          ['HPEXPIRE', key, this.#ttl(), 'FIELDS', '2', name(), name()],
          ['HPERSIST', key, 'FIELDS', '2', name(), name()],
        ];
      case 'set':
        return [
          ...thrice(['SADD', key, name(), name(), name()]),
          ['SREM', key, name(), name()],
          ['SPOP', key, '2'],
          ['SMOVE', key, other, name()],
          ['SINTERSTORE', key, key, other],
        ];
      case 'sorted':
        return [
          ...thrice(['ZADD', key, number(), name(), random.pick(['0.1', '-inf', '1e30']), name()]),
          ['ZINCRBY', key, '0.7', name()],
          ['ZPOPMAX', key],
          ['ZREMRANGEBYRANK', key, '1', '2'],
          ['ZUNIONSTORE', key, '2', key, other, 'AGGREGATE', 'MAX'],
        ];
      case 'list':
        return [
          ...thrice([random.pick(['LPUSH', 'RPUSH']), key, name(), name(), name()]),
          [random.pick(['LPOP', 'RPOP']), key, '2'],
          ['LINSERT', key, random.pick(['BEFORE', 'AFTER']), name(), name()],
          ['LSET', key, number(), name()],
          ['LREM', key, number(), name()],
          ['LTRIM', key, '1', '-2'],
          ['LMOVE', key, random.pick([key, other]), 'LEFT', 'RIGHT'],
        ];
      case 'document': {
        const text = (): string => JSON.stringify(name());
        // The feed records a short value whole, so these are long.
        const long = 'z'.repeat(300);
        const whole = { count: 0, text: long, list: [long, name(), { count: 1, long }], inner: { long } };
        const member = `$.inner.${name()}`;
        return [
          ...thrice(['JSON.SET', key, '$', JSON.stringify(whole), ...random.pick([[], ['NX'], ['NX']])]),
          ['JSON.SET', key, member, text()],
          ['JSON.DEL', key, random.pick([member, `$.list[${number()}]`])],
          ['JSON.NUMINCRBY', key, '$..count', number()],
          ['JSON.STRAPPEND', key, '$.text', text()],
          ['JSON.ARRINSERT', key, '$.list', number(), text(), text()],
          ['JSON.ARRTRIM', key, '$.list', random.pick(['0', '1']), '-2'],
          ['JSON.MERGE', key, '$', `{"inner":{${text()}:null,"new":[]},"count":7}`],
        ];
      }
      case 'stream': {
        const consumer = random.pick(['one', 'two']);
        return [
          ...thrice(['XADD', key, ...random.pick([[], [], ['MAXLEN', '2']]), '*', name(), name()]),
          ['XGROUP', 'CREATE', key, 'g', random.pick(['0', '$']), 'MKSTREAM'],
          ...thrice(['XREADGROUP', 'GROUP', 'g', consumer, 'COUNT', '2', 'STREAMS', key, '>']),
          ['XAUTOCLAIM', key, 'g', consumer, '0', '0'],
          ['XTRIM', key, 'MAXLEN', String(random.below(3))],
          [
            'XGROUP',
            ...random.pick([
              ['SETID', key, 'g', '0'],
              ['DELCONSUMER', key, 'g', consumer],
              ['DESTROY', key, 'g'],
            ]),
          ],
        ];
      }
    }
  }

  /** It ends within the run, or long after it. */
  #ttl(): string {
    return String(this.#random.chance(0.7) ? this.#random.between(1, 600) : 7 * 86_400_000);
  }

  #token(padBytes = 0): string {
    return `${++this.#tokens}${'_'.repeat(padBytes)};`;
  }
}
