/** The options of `dure export`. */

import { Command } from 'commander';

export function exportCommand(): Command {
  return new Command('export').description('write all keys to one RDB file');
}
