/** `dure site`: adds, removes and lists the sites of a cluster. See docs/operating/sites.md. */

import { Command } from 'commander';
import { baseCommand, change, changeCommand } from './node-commands.ts';
import { exitOnBrokenPipe, type ParsedOptions, seedOptionsOf } from './options.ts';

export function siteCommand(): Command {
  return new Command('site')
    .description('add, remove and list sites (data centers)')
    .addCommand(listCommand())
    .addCommand(addCommand())
    .addCommand(removeCommand());
}

function listCommand(): Command {
  return baseCommand(
    'list',
    'list the sites, the replication lag between them, and whose loss is survived',
  ).action(async (options: ParsedOptions) => {
    exitOnBrokenPipe();
    const { runSiteList } = await import('./status.ts');
    process.exitCode = await runSiteList({ ...seedOptionsOf(options), json: options.json === true });
  });
}

function addCommand(): Command {
  return changeCommand('add', 'give a site its replicas; in a cluster without sites, name the first')
    .argument('<name>', 'the setting "site" of its nodes, which must have joined')
    .option('--witness', 'give it one replica of each key instead of N, and no requests')
    .action((name: string, options: ParsedOptions) =>
      change({ kind: 'site', name, role: options.witness === true ? 'witness' : 'full' }, options),
    );
}

function removeCommand(): Command {
  return changeCommand('remove', "take a site's replicas away; its nodes can then leave")
    .argument('<name>', 'its name')
    .option('--lost', 'it is down for good: remove its members')
    .option(
      '--force',
      'with --lost: also if the other sites have no majority, or may lack some of its writes',
    )
    .action((name: string, options: ParsedOptions) => {
      const isForced = options.force === true;
      return change(
        options.lost === true || isForced
          ? { kind: 'lost-site', name, force: isForced }
          : { kind: 'site', name, role: 'new' },
        options,
      );
    });
}
