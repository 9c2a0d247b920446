/** `dure rebalance`: converts the ring of an earlier release to few replica sets. See docs/operating/upgrading.md. */

import type { Command } from 'commander';
import { change, changeCommand } from './node-commands.ts';
import type { ParsedOptions } from './options.ts';

export function rebalanceCommand(): Command {
  return changeCommand(
    'rebalance',
    'move the data onto few replica sets, if the cluster was created by 0.3.0 or earlier',
  ).action((options: ParsedOptions) => change({ kind: 'rebalance' }, options));
}
