/** Random commands on lists, a few of them invalid. Keys and elements are few, so that commands interact. */

import type { Prng } from '../../src/base/prng.ts';

const makers: readonly ((make: ListCommands) => (string | string[])[])[] = [
  (make) => [make.one('lpush', 'rpush'), make.key(), make.some(() => make.element(), 1, 9)],
  (make) => [make.one('lpush', 'rpush'), make.key(), make.some(() => make.element(), 1, 9)],
  (make) => [make.one('lpushx', 'rpushx'), make.key(), make.some(() => make.element())],
  (make) => [make.one('lpop', 'rpop'), make.key(), make.some(() => make.number(), 0, 1)],
  (make) => ['llen', make.key()],
  (make) => ['lindex', make.key(), make.number()],
  (make) => ['lrange', make.key(), make.number(), make.number()],
  (make) => ['lrange', make.key(), '0', '-1'],
  // Redis 7.2 truncates this index to 32 bits, and so overwrites an element where it should refuse.
  (make) => ['lset', make.key(), make.number().replace(/^\d{10,}$/, '2147483647'), make.element()],
  (make) => ['linsert', make.key(), make.one('before', 'AFTER', 'x'), make.element(), make.element()],
  (make) => ['linsert', make.key(), make.one('before', 'AFTER'), make.element(), make.element()],
  (make) => ['lrem', make.key(), make.number(), make.element()],
  (make) => ['ltrim', make.key(), make.one('0', '1', '-9', 'x'), make.one('-1', '-2', '9', '3', '')],
  (make) => ['lpos', make.key(), make.element(), make.some(() => make.option(), 0, 3)],
  (make) => ['lmove', make.key(), make.key(), make.side(), make.side()],
  (make) => ['rpoplpush', make.key(), make.key()],
  (make) => [
    'lmpop',
    make.one('1', '2', '2', '3', '0', 'x', '9223372036854775807'),
    make.some(() => make.key(), 1, 3),
    make.side(),
    make.some(() => make.one('COUNT', '1', '2', '0', 'x'), 0, 2),
  ],
  (make) => ['lmpop', '2', make.key(), make.key(), make.side(), 'count', make.number()],
  (make) => [make.one('del', 'exists', 'type', 'persist', 'ttl'), make.key()],
  (make) => ['expire', make.key(), '100000'],
  (make) => ['set', make.key(), 'text'],
];

export class ListCommands {
  readonly #prng: Prng;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  next(): string[] {
    const args = this.#prng.pick(makers)(this).flat();
    if (this.#prng.chance(0.03)) args.push(this.element());
    if (this.#prng.chance(0.03)) args.pop();
    return args;
  }

  one(...words: string[]): string {
    return this.#prng.pick(words);
  }

  some(make: () => string | string[], least = 1, most = 4): string[] {
    return Array.from({ length: this.#prng.between(least, most) }, make).flat();
  }

  key(): string {
    return this.one('{t}a', '{t}b', '{t}b', '{t}c', '{t}d');
  }

  element(): string {
    return this.one('a', 'b', 'c', 'd', 'e', '', 'ünï', '\0\r\n', '7');
  }

  number(): string {
    return this.one('0', '1', '2', '3', '-1', '-2', '-3', '5', '-9', 'x', '9223372036854775807', '1.5');
  }

  side(): string {
    return this.one('left', 'RIGHT', 'Left', 'right', 'LEFT', 'right', 'middle');
  }

  option(): string[] {
    return [this.one('RANK', 'COUNT', 'maxlen', 'count', 'x'), this.number()];
  }
}
