/** The options of `dure backup`. */

import { Command } from 'commander';

export function backupCommand(): Command {
  return new Command('backup').description('back up a running cluster to a directory or to S3');
}
