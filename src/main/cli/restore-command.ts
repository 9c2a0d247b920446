/** The options of `dure restore`. */

import { Command } from 'commander';

export function restoreCommand(): Command {
  return new Command('restore').description('load a backup into a running cluster');
}
