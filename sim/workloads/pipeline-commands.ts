/**
 * The commands of `pipelines.ts`: few keys in three databases, with values that are tokens of
 * `sim/oracles/linearizability/redis-model.ts`.
 */

import type { Prng } from '../../src/base/prng.ts';
import { INDEPENDENT_KEYS_MAX } from '../../src/commands/execution/transaction-scope.ts';
import { databasePrefix } from '../../src/ring/databases.ts';
import type { CommandLine } from '../world/resp.ts';
import { transaction } from './client.ts';

/** No other workload uses the last two. */
const databases = [0, 14, 15] as const;

/** Their slots differ. The second shares its slot with keys of other workloads, so it is often lent. */
const strings = ['p:a', 'p:{key0}', 'p:c', 'p:d'];
/** It grows by APPEND, and so is chunked in plans with parts. */
const text = 'p:text';
const [counter, list, hash] = ['p:counter', 'p:list', 'p:hash'];
const keys = [...strings, text, counter, list, hash];

export const PIPELINE_STORED_KEYS: readonly string[] = databases.flatMap((database) =>
  keys.map((key) => databasePrefix(database) + key),
);

/** `pairBytesMax` of the nodes, unless the plan has large values. */
export const SMALL_PAIR_BYTES_MAX: number = 32 * 1024;

/** More keys than a node puts in a transaction where a policy lets it divide a command. */
export const WIDE_COMMAND_KEYS = 5100;

/** It runs the command in its arguments on its key. */
const script = 'return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))';
const withPolicy = ['DURE.WITH', 'PC/EC', 'DO'];
/** Libraries send these between an application's commands. They access no key. */
const interleaved: readonly CommandLine[] = [
  ['PING'],
  ['CLIENT', 'SETNAME', 'app'],
  ['PUBLISH', 'p:news', 'x'],
];

/** Returns the command on keys that a line amounts to, if any. */
export function plainCommandOf(words: CommandLine): CommandLine | undefined {
  const [name, , , key, inner, ...rest] = words;
  if (name === 'EVAL' && words[1] === script) return [inner!, key!, ...rest];
  if (name === withPolicy[0]) return words.slice(withPolicy.length);
  return interleaved.some(([each]) => each === name) ? undefined : words;
}

/** What a run may send beside ordinary commands. */
export interface Allowance {
  /** Flushes of database 0, which delete the keys of the other workloads too. */
  sharedFlushes: number;
  /** Commands with a value above `SMALL_PAIR_BYTES_MAX`. */
  oversizedValues: number;
  /** Commands with `WIDE_COMMAND_KEYS` keys, or more than a command may have. They name the same few again and again, which keeps the run short. */
  wideCommands: number;
}

/** A command or a transaction, perhaps behind a SELECT. */
export interface Item {
  readonly commands: readonly CommandLine[];
  readonly flushesShared: boolean;
}

export class PipelineCommands {
  readonly #random: Prng;
  readonly #left: Allowance;
  #tokens = 0;

  constructor(random: Prng, allowance: Allowance) {
    this.#random = random;
    this.#left = { ...allowance };
  }

  /** Reads every key in one transaction. */
  static readAll(): CommandLine[] {
    const reads = [
      ['MGET', ...strings, text, counter],
      ['LRANGE', list, '0', '-1'],
      ['HGET', hash, 'field'],
    ];
    return transaction(...databases.flatMap((database) => [['SELECT', String(database)], ...reads]));
  }

  /** Some pipelines change their group often enough to run as a batch. Others begin with only SETs or only GETs, which take paths of their own. */
  pipeline(): Item[] {
    const random = this.#random;
    const plain = (command: CommandLine): Item => ({ commands: [command], flushesShared: false });
    if (random.chance(0.2)) {
      const commands = Array.from(
        { length: random.between(12, 18) },
        () => this.#oversized(false) ?? this.#command(),
      );
      return [['SELECT', '0'], ...commands].map(plain);
    }
    const opening = random.pick(['SET', 'GET', '', '']);
    const first =
      opening === ''
        ? []
        : this.#someStrings().map((key) => (opening === 'SET' ? this.#set(key) : ['GET', key]));
    const rest = Array.from(
      { length: random.between(opening === '' ? 2 : 0, opening === '' ? 6 : 2) },
      () => {
        const draw = random.unit();
        if (draw < 0.25) return this.#transaction();
        if (draw < 0.29) return this.#flush();
        if (draw < 0.37) return plain(this.#select());
        if (draw < 0.45) return plain(random.pick(interleaved));
        if (draw < 0.5) return plain([...withPolicy, ...this.#command()]);
        if (draw < 0.6) return plain(this.#scripted());
        return plain(this.#oversized(false) ?? this.#command());
      },
    );
    return [...first.map(plain), ...rest];
  }

  #transaction(): Item {
    const random = this.#random;
    const some = (min: number, max: number): CommandLine[] =>
      Array.from({ length: random.between(min, max) }, () => this.#oversized(true) ?? this.#command());
    const listing = (): CommandLine => random.pick([['DBSIZE'], ['KEYS', 'p:*']]);
    const draw = random.unit();
    if (draw < 0.3) {
      const { commands, flushesShared } = this.#flush();
      const before = random.chance(0.3) ? some(1, 2) : [];
      const after = [...some(1, 3), ...(random.chance(0.4) ? [listing()] : [])];
      const [select, flush] = commands as [CommandLine, CommandLine];
      const all = random.chance(0.6)
        ? [select, ...transaction(...before, flush, ...after)]
        : transaction(...before, select, flush, ...after, ['SELECT', '0']);
      return { commands: all, flushesShared };
    }
    const inside = some(draw < 0.6 ? 0 : 2, 3);
    if (draw >= 0.9) inside.push(random.chance(0.5) ? this.#scripted() : interleaved[2]!);
    if (draw < 0.45) inside.push(this.#select(), listing(), ['SELECT', '0']);
    else if (draw < 0.6) inside.splice(random.below(inside.length + 1), 0, listing());
    else if (draw < 0.8) inside.splice(random.below(inside.length), 0, this.#select());
    return { commands: transaction(...inside), flushesShared: false };
  }

  /** Returns a SELECT and a flush. */
  #flush(): Item {
    const flushesShared = this.#takes('sharedFlushes', 0.5);
    const database = flushesShared ? 0 : this.#random.pick(databases.slice(1));
    const name = flushesShared && this.#random.chance(0.5) ? 'FLUSHALL' : 'FLUSHDB';
    return { commands: [['SELECT', String(database)], [name]], flushesShared };
  }

  #select(): CommandLine {
    return ['SELECT', String(this.#random.pick([0, 0, ...databases]))];
  }

  #takes(kind: keyof Allowance, chance: number): boolean {
    if (this.#left[kind] === 0 || !this.#random.chance(chance)) return false;
    this.#left[kind]--;
    return true;
  }

  #oversized(isQueued: boolean): CommandLine | undefined {
    const random = this.#random;
    const chance = isQueued ? 0.1 : 0.04;
    if (this.#takes('oversizedValues', chance)) {
      const pairs = this.#someStrings().map((key) => [key, this.#token()]);
      random.pick(pairs)[1] = this.#token(SMALL_PAIR_BYTES_MAX);
      return ['MSET', ...pairs.flat()];
    }
    if (!this.#takes('wideCommands', chance)) return undefined;
    const name = random.pick(['MSET', 'MSET', 'MGET', 'DEL']);
    const token = this.#token();
    // Inside a transaction only its bytes are limited, and so many keys would take too long.
    const length = isQueued || random.chance(0.3) ? WIDE_COMMAND_KEYS : INDEPENDENT_KEYS_MAX + 1;
    const many = Array.from({ length }, (_, at) => strings[Math.floor((at * strings.length) / length)]!);
    return [name, ...(name === 'MSET' ? many.flatMap((key) => [key, token]) : many)];
  }

  #command(): CommandLine {
    const random = this.#random;
    const key = random.pick(strings);
    const draws: readonly (() => CommandLine)[] = [
      () => this.#set(key),
      () => this.#set(key),
      () => ['GET', key],
      () => ['GET', key],
      () => ['MSET', ...this.#someStrings().flatMap((each) => [each, this.#token()])],
      () => ['MGET', ...this.#someStrings()],
      () => ['MGET', ...strings, text, counter],
      () => [random.pick(['DEL', 'DEL', 'EXISTS']), random.pick(keys), ...(random.chance(0.5) ? [key] : [])],
      () => [random.pick(['INCR', 'INCR', 'GET']), counter],
      () => ['APPEND', text, this.#token(random.pick([0, 210]))],
      () => ['GET', text],
      () => (random.chance(0.6) ? ['RPUSH', list, this.#token(20)] : ['LRANGE', list, '0', '-1']),
      () => (random.chance(0.5) ? ['HSET', hash, 'field', this.#token()] : ['HGET', hash, 'field']),
    ];
    return random.pick(draws)();
  }

  #scripted(): CommandLine {
    const [name, key, ...rest] = this.#random.pick([
      ['INCR', counter],
      ['GET', this.#random.pick(strings)],
      this.#set(this.#random.pick(strings)),
    ]);
    return ['EVAL', script, '1', key!, name!, ...rest];
  }

  #set(key: string): CommandLine {
    return ['SET', key, this.#token()];
  }

  /** Returns at least two, in any order. */
  #someStrings(): string[] {
    const left = [...strings];
    return Array.from(
      { length: this.#random.between(2, 3) },
      () => left.splice(this.#random.below(left.length), 1)[0]!,
    );
  }

  #token(padBytes = 0): string {
    return `${++this.#tokens}${'_'.repeat(padBytes)};`;
  }
}
