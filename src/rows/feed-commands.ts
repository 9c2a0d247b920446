/** Bounds the size of a record's commands, so that a consumer never gets a huge one, and a node accepts each when it is replayed. */

import type { CommandName } from './feed-rows.ts';

/** The arguments of a command are `fixed` leading ones, which include the key, and then elements of `width` arguments each. */
interface Shape {
  readonly fixed: number;
  readonly width: number;
}

const singles: Shape = { fixed: 1, width: 1 };
const pairs: Shape = { fixed: 1, width: 2 };

/** The commands that have the same effect if their elements are divided among several, in order. */
export type DivisibleName =
  'HSET' | 'HDEL' | 'SADD' | 'SREM' | 'ZADD' | 'ZREM' | 'LPUSH' | 'RPUSH' | 'XDEL' | 'XACK';

const shapes: Readonly<Record<DivisibleName, Shape>> = {
  HSET: pairs,
  HDEL: singles,
  SADD: singles,
  SREM: singles,
  ZADD: pairs,
  ZREM: singles,
  LPUSH: singles,
  RPUSH: singles,
  XDEL: singles,
  XACK: { fixed: 2, width: 1 },
};

/** The elements of one command stay within both limits, unless there is only one. */
export const ELEMENT_ARGUMENTS_MAX = 1024;
export const ELEMENT_BYTES_MAX: number = 1024 * 1024;

export function isDivisible(name: CommandName): name is DivisibleName {
  return Object.hasOwn(shapes, name);
}

/** Returns true if the next element must begin another command. @param bytes of the elements so far, and the next one */
export function isCommandFull(argumentCount: number, bytes: number): boolean {
  return argumentCount >= ELEMENT_ARGUMENTS_MAX || (argumentCount > 0 && bytes > ELEMENT_BYTES_MAX);
}

/** Returns the arguments of as many commands as the elements need, and of none if there are none. */
export function dividedArguments<Argument extends { readonly length: number } | number>(
  name: DivisibleName,
  args: readonly Argument[],
): Argument[][] {
  const { fixed, width } = shapes[name];
  const parts: Argument[][] = [];
  let from = fixed;
  let bytes = 0;
  const endPart = (to: number): void => {
    if (to > from) parts.push(args.slice(0, fixed).concat(args.slice(from, to)));
    from = to;
    bytes = 0;
  };
  for (let at = fixed; at < args.length; at += width) {
    const elementBytes = bytesOfArgument(args[at]!) + (width === 2 ? bytesOfArgument(args[at + 1]!) : 0);
    if (isCommandFull(at - from, bytes + elementBytes)) endPart(at);
    bytes += elementBytes;
  }
  endPart(args.length);
  return parts;
}

export function bytesOfArgument(arg: { readonly length: number } | number): number {
  return (typeof arg === 'number' ? String(arg) : arg).length;
}
