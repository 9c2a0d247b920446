/** The options of `dure import`. */

import { Command } from 'commander';

export function importCommand(): Command {
  return new Command('import').description('copy keys from Redis, Valkey or an RDB file');
}
