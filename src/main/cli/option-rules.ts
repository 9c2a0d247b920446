/**
 * Refuses a command line of which Commander would silently drop a part. Commander keeps only the last value of a repeated option, and
 * accepts the options of a command in its subcommands, which do not read them.
 */

import { Command, Option } from 'commander';
import { addSeedOptions } from './options.ts';

/** An option whose value is the list of all its arguments. Any other option takes only one. */
export class RepeatableOption<Value> extends Option {
  constructor(flags: string, description: string, parse: (text: string) => Value) {
    super(flags, `${description}; may be repeated`);
    this.argParser((text, earlier: readonly Value[] = []) => [...earlier, parse(text)]);
  }
}

/** A script may pass these to every command, also to one that contacts no node. */
const seedFlags: ReadonlySet<string> = new Set(
  addSeedOptions(new Command()).options.map((option) => option.name()),
);

/** Applies the rules to a command and to all its subcommands. Call it once the tree is complete. */
export function refuseDroppedOptions(command: Command): void {
  refuseSecondValues(command);
  if (command.commands.length > 0) command.hook('preAction', refuseOptionsOfParent);
  for (const inner of command.commands) refuseDroppedOptions(inner);
}

/** The same flag with the same value loses nothing, and is accepted. The messages have no value, because it may be a password. */
function refuseSecondValues(command: Command): void {
  /** By attribute, which `--users` and `--no-users` share. */
  const given = new Map<string, { readonly option: Option; readonly text: unknown }>();
  for (const option of command.options) {
    if (option instanceof RepeatableOption) continue;
    const attribute = option.attributeName();
    command.on(`option:${option.name()}`, (text: unknown) => {
      const first = given.getOrInsert(attribute, { option, text });
      if (first.option !== option)
        command.error(
          `error: ${first.option.long} and ${option.long} contradict each other; nothing was done`,
        );
      if (first.text !== text)
        command.error(`error: ${option.long} takes one value, but was given several; nothing was done`);
    });
  }
}

function refuseOptionsOfParent(parent: Command, running: Command): void {
  if (running === parent) return;
  for (const option of parent.options) {
    const isGiven = parent.getOptionValueSource(option.attributeName()) === 'cli';
    const isShared = seedFlags.has(option.name()) || running.options.some(({ long }) => long === option.long);
    if (isGiven && !isShared)
      running.error(
        `error: ${option.long} is an option of "dure ${parent.name()}", and has no effect on "${running.name()}"; nothing was done`,
      );
  }
}
