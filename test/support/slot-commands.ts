/** Random commands on a few keys of one slot, for transactions and scripts. */

import { utf8Bytes } from '../../src/base/bytes.ts';
import type { Prng } from '../../src/base/prng.ts';
import { keysOf } from '../../src/commands/table/key-specs.ts';
import { slotOf } from '../../src/ring/slots.ts';
import { FakeNode } from './fake-node.ts';
import { fakeServer } from './fake-server.ts';
import { RandomCommands } from './random-commands.ts';

/** The data commands, and a few others that a library may send among them. */
const names = new Set(
  (
    'get set setnx setex psetex getex getdel getset mget mset msetnx strlen append getrange substr setrange incr decr ' +
    'incrby decrby incrbyfloat del unlink exists touch type expire pexpire expireat pexpireat persist rename renamenx ' +
    'copy ping echo foo g'
  ).split(' '),
);

const { table } = fakeServer(new FakeNode()).dispatcher.context;

/**
 * Returns true if all keys are in the slot of `{t}`. A dropped or inserted argument can turn another argument into a key.
 */
export function isOfSlot(words: readonly string[]): boolean {
  const args = words.map(utf8Bytes);
  const command = table.find(args[0]!);
  if (command === undefined) return true;
  const { arity } = command.spec;
  const hasValidArity = arity < 0 ? args.length >= -arity : args.length === arity;
  return !hasValidArity || keysOf(command, args).every((key) => slotOf(key) === slotOf('t'));
}

/** Removes the common hash tag, so that the keys are in different slots. */
export function scattered(words: readonly string[]): string[] {
  return words.map((word) => word.replace('{t}', 't:'));
}

export class SlotCommands extends RandomCommands {
  protected readonly prng: Prng;

  constructor(prng: Prng) {
    super(prng);
    this.prng = prng;
  }

  override key(): string {
    return `{t}${this.prng.between(1, 3)}`;
  }

  override next(): string[] {
    for (;;) {
      const args = super.next();
      // In Redis, an APPEND of an empty string aborts a transaction that watches the key.
      const isEmptyAppend = /^append$/i.test(args[0]!) && args[2] === '';
      if (names.has(args[0]!.toLowerCase()) && isOfSlot(args) && !isEmptyAppend) return args;
    }
  }
}
