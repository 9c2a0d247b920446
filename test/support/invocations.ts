/** Commands as their line of syntax allows them, and as a slip of the hand spoils them: those get past the first checks, which noise does not. */

import type { Prng } from '../../src/base/prng.ts';
import type { Command } from '../../src/commands/table/command.ts';
import { type Argument, parseSyntax } from '../../src/commands/table/syntax.ts';

export type Words = readonly string[];

/** Ways to give one command, beyond which they are drawn by lot. */
const waysMax = 24;

/** What is said for an argument, by its name, where `a` or `1` would be refused. */
const usual: Readonly<Record<string, Words>> = {
  id: ['1-1', '>'],
  'last-id': ['9-9'],
  max_deleted_entry_id: ['1-1'],
  start: ['0'],
  end: ['9'],
  stop: ['9'],
  cursor: ['0'],
  threshold: ['1'],
  'min-idle-time': ['0'],
  min: ['0', '[a'],
  max: ['9', '[z'],
  pattern: ['*'],
  encoding: ['GET u8', 'SET u8', 'INCRBY i64', 'u8'],
  operation: ['AND', 'NOT'],
  word: ['GET', 'SET', 'COMMAND'],
  script: ["return(redis.call('TYPE',KEYS[1]))"],
  command: ['get', 'xread', 'eval'],
  policy: ['PA/EC'],
  protover: ['3'],
  rule: ['on', '~*'],
};

function some(ways: readonly Words[], random: Prng): readonly Words[] {
  if (ways.length <= waysMax) return ways;
  // The first has no options, and the last has all.
  return [ways[0]!, ...Array.from({ length: waysMax - 2 }, () => random.pick(ways)), ways.at(-1)!];
}

function waysOfAll(parts: readonly Argument[], random: Prng): readonly Words[] {
  let ways: readonly Words[] = [[]];
  for (const part of parts) {
    const next = waysOf(part, random);
    ways = ways.flatMap((before) => next.map((words) => [...before, ...words]));
  }
  return ways;
}

function valuesOf({ type, name, arguments: parts }: Argument, random: Prng): readonly Words[] {
  if (type === 'pure-token') return [[]];
  if (type === 'block') return waysOfAll(parts, random);
  if (type === 'oneof') return parts.flatMap((part) => waysOf(part, random));
  if (type === 'key') return [[/^(dest|dst|new|key2)/.test(name) ? '{k}2' : '{k}1']];
  return (usual[name] ?? [type === 'string' ? 'a' : '1']).map((text) => text.split(' '));
}

function waysOf(argument: Argument, random: Prng): readonly Words[] {
  const { token, optional, multiple } = argument;
  const once = valuesOf(argument, random).map((words) => (token === undefined ? words : [token, ...words]));
  const twice = multiple ? [[...random.pick(once), ...random.pick(once)]] : [];
  return some([...(optional ? [[]] : []), ...once, ...twice], random);
}

/** The arguments of a command, without its name, with its options in all combinations or in a sample of them. */
export function invocationsOf({ spec }: Command, random: Prng): readonly Words[] {
  return some(waysOfAll(parseSyntax(spec.syntax ?? ''), random), random);
}

/** The words in capitals of its syntax. */
export function optionsOf({ spec }: Command): Words {
  return spec.syntax?.match(/[A-Z][A-Z-]*/g) ?? [];
}

/** Cut off after every word, and before the first. */
export function prefixesOf(words: Words): Words[] {
  return Array.from({ length: words.length + 1 }, (_, length) => words.slice(0, length));
}

const hugeNumbers = ['2147483648', '4294967296', '9007199254740992', '9223372036854775807', '1e308', 'inf'];
const oddNumbers = ['0', '-1', '-2147483649', '-9223372036854775808', '18446744073709551615', '-inf', 'nan'];

/** With each word dropped, doubled, and replaced by nothing, by an option and by numbers. */
export function mutationsOf(words: Words, options: Words, random: Prng): Words[] {
  return words.flatMap((word, at) => {
    const numbers = [[random.pick(hugeNumbers)], [random.pick(oddNumbers)]];
    const option = options.length === 0 ? [] : [[random.pick(options)]];
    const others = [[], [word, word], [''], ...option, ...numbers];
    return others.map((other) => [...words.slice(0, at), ...other, ...words.slice(at + 1)]);
  });
}
