/**
 * Generates commands from their syntax, and small mutations of them. Unlike random bytes, these get past the first
 * checks.
 */

import type { Prng } from '../../src/base/prng.ts';
import type { Command } from '../../src/commands/table/command.ts';
import { type Argument, parseSyntax } from '../../src/commands/table/syntax.ts';

export type Words = readonly string[];

/** If a command has more variants than this, a random sample is used. */
const variantsMax = 24;
/** The filters of CLIENT LIST have too many combinations to list them all before sampling. */
const combinationsMax = 10_000;

/** Values for the arguments, by name, that would reject `a` or `1`. */
const validValues: Readonly<Record<string, Words>> = {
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

function sample(variants: readonly Words[], random: Prng): readonly Words[] {
  if (variants.length <= variantsMax) return variants;
  // The first has no options, and the last has all.
  return [
    variants[0]!,
    ...Array.from({ length: variantsMax - 2 }, () => random.pick(variants)),
    variants.at(-1)!,
  ];
}

function variantsOfAll(parts: readonly Argument[], random: Prng): readonly Words[] {
  let variants: readonly Words[] = [[]];
  for (const part of parts) {
    if (variants.length > combinationsMax) variants = sample(variants, random);
    const next = variantsOf(part, random);
    variants = variants.flatMap((before) => next.map((words) => [...before, ...words]));
  }
  return variants;
}

function valuesOf({ type, name, arguments: parts }: Argument, random: Prng): readonly Words[] {
  if (type === 'pure-token') return [[]];
  if (type === 'block') return variantsOfAll(parts, random);
  if (type === 'oneof') return parts.flatMap((part) => variantsOf(part, random));
  if (type === 'key') return [[/^(dest|dst|new|key2)/.test(name) ? '{k}2' : '{k}1']];
  return (validValues[name] ?? [type === 'string' ? 'a' : '1']).map((text) => text.split(' '));
}

function variantsOf(argument: Argument, random: Prng): readonly Words[] {
  const { token, optional, multiple } = argument;
  const once = valuesOf(argument, random).map((words) => (token === undefined ? words : [token, ...words]));
  const twice = multiple ? [[...random.pick(once), ...random.pick(once)]] : [];
  return sample([...(optional ? [[]] : []), ...once, ...twice], random);
}

/** Returns a command's arguments, without its name, for all combinations of its options or a sample of them. */
export function invocationsOf({ spec }: Command, random: Prng): readonly Words[] {
  return sample(variantsOfAll(parseSyntax(spec.syntax ?? ''), random), random);
}

/** Returns the keywords in a command's syntax. */
export function optionsOf({ spec }: Command): Words {
  return spec.syntax?.match(/[A-Z][A-Z-]*/g) ?? [];
}

/** Returns all prefixes, including the empty one. */
export function prefixesOf(words: Words): Words[] {
  return Array.from({ length: words.length + 1 }, (_, length) => words.slice(0, length));
}

const hugeNumbers = ['2147483648', '4294967296', '9007199254740992', '9223372036854775807', '1e308', 'inf'];
const oddNumbers = ['0', '-1', '-2147483649', '-9223372036854775808', '18446744073709551615', '-inf', 'nan'];

/**
 * Returns copies in which one word is dropped, repeated, or replaced by an empty string, an option or an extreme number.
 */
export function mutationsOf(words: Words, options: Words, random: Prng): Words[] {
  return words.flatMap((word, at) => {
    const numbers = [[random.pick(hugeNumbers)], [random.pick(oddNumbers)]];
    const option = options.length === 0 ? [] : [[random.pick(options)]];
    const others = [[], [word, word], [''], ...option, ...numbers];
    return others.map((other) => [...words.slice(0, at), ...other, ...words.slice(at + 1)]);
  });
}
