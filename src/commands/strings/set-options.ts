/** Parses the options of SET, GETEX and MSETEX. */

import { EXPIRE_UNITS, type ExpireUnit, isWord, syntaxError } from '../arguments.ts';
import { type ValueCondition, valueConditionAt } from './conditions.ts';

export interface SetOptions {
  /** One letter each: `N` for NX, `X` for XX, `G` for GET, `K` for KEEPTTL, `P` for PERSIST and `C` for a condition. */
  flags: string;
  unit: ExpireUnit | undefined;
  time: Uint8Array | undefined;
  condition: ValueCondition | undefined;
}

/**
 * Parses the options of SET (`allowedFlags` is `NXGKC`), MSETEX (`NXK`) or GETEX (`P`), and rejects the
 * combinations that Redis rejects.
 */
export function setOptionsOf(args: readonly Uint8Array[], from: number, allowedFlags: string): SetOptions {
  const options: SetOptions = { flags: '', unit: undefined, time: undefined, condition: undefined };
  for (let at = from; at < args.length; at++) {
    const option = optionOf(args[at]!);
    if (option === undefined) {
      const condition = valueConditionAt(args, at++) ?? syntaxError();
      const { comparison } = options.condition ?? condition;
      if (!allowedFlags.includes('C') || /[NX]/.test(options.flags) || comparison !== condition.comparison)
        syntaxError();
      options.flags += 'C';
      options.condition = condition;
      continue;
    }
    if (typeof option === 'string') {
      if (!allowedFlags.includes(option) || !isFlagAllowed(option, options)) syntaxError();
      options.flags += option;
      continue;
    }
    const { flags, unit = option } = options;
    if (unit !== option || flags.includes('K') || flags.includes('P') || at + 1 === args.length)
      syntaxError();
    options.unit = option;
    options.time = args[++at]!;
  }
  return options;
}

/** The keywords, each with its flag or unit. */
const keywords: readonly (readonly [string, string | ExpireUnit])[] = [
  ...EXPIRE_UNITS,
  ...Object.entries({ NX: 'N', XX: 'X', GET: 'G', KEEPTTL: 'K', PERSIST: 'P' }),
];

function optionOf(word: Uint8Array): string | ExpireUnit | undefined {
  for (const keyword of keywords) if (isWord(word, keyword[0])) return keyword[1];
  return undefined;
}

function isFlagAllowed(flag: string, { flags, unit, condition }: SetOptions): boolean {
  if (flag === 'N') return !flags.includes('X') && condition === undefined;
  if (flag === 'X') return !flags.includes('N') && condition === undefined;
  return flag === 'G' || unit === undefined;
}
