/** Reads the command line of a benchmark. */

import { type ParseArgsOptionsConfig, parseArgs } from 'node:util';

/** Returns the values of the flags. With `--help`, prints `usage` and exits. */
export function readFlags<const Options extends ParseArgsOptionsConfig>(
  usage: string,
  options: Options,
): ReturnType<typeof parseArgs<{ options: Options }>>['values'] {
  if (process.argv.includes('--help')) {
    console.log(usage);
    process.exit(0);
  }
  return parseArgs({ options }).values;
}

type Flags<Name extends string> = Readonly<Record<NoInfer<Name>, string>>;

/** @throws unless the flag is a number above 0 */
export function positive<Name extends string>(flags: Flags<Name>, name: Name): number {
  if (Number(flags[name]) > 0) return Number(flags[name]);
  throw new Error(`--${name} takes a number above 0, not ${flags[name]}`);
}

/** @throws unless the flag is a whole number from 1 */
export function whole<Name extends string>(flags: Flags<Name>, name: Name): number {
  if (/^[1-9]\d*$/.test(flags[name])) return Number(flags[name]);
  throw new Error(`--${name} takes a whole number from 1, not ${flags[name]}`);
}

/** @throws unless the flag is among `choices` */
export function oneOf<Name extends string, Choice extends string>(
  flags: Flags<Name>,
  name: Name,
  choices: readonly Choice[],
): Choice {
  const choice = choices.find((each) => each === flags[name]);
  if (choice === undefined) throw new Error(`--${name} takes ${choices.join(' or ')}, not ${flags[name]}`);
  return choice;
}

/** Splits a flag at its commas. @throws if an element is not among `choices` */
export function listOf<Name extends string, Choice extends string>(
  flags: Flags<Name>,
  name: Name,
  choices: readonly Choice[],
): Choice[] {
  return flags[name].split(',').map((element) => {
    const choice = choices.find((each) => each === element);
    if (choice === undefined) throw new Error(`--${name} takes ${choices.join(', ')}; not "${element}"`);
    return choice;
  });
}
