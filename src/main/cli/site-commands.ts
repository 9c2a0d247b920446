/** `dure site`: adds, removes and lists the sites of a cluster. See docs/operating/sites.md. */

import { Command } from 'commander';
import { isConfirmed } from './confirmation.ts';
import { baseCommand, change, changeCommand } from './node-commands.ts';
import { commonOptionsOf, exitOnBrokenPipe, type ParsedOptions, seedOptionsOf } from './options.ts';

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
    process.exitCode = await runSiteList(commonOptionsOf(options));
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

/** A removal by force begins a new change feed. Without a majority the feed cannot be read, so any record may be unarchived. */
async function isFeedLossAccepted(options: ParsedOptions): Promise<boolean> {
  const { discoverNodes } = await import('./cluster-seeds.ts');
  const found = await discoverNodes(seedOptionsOf(options), 'site remove');
  if (found.nodes.every(({ answer }) => answer?.changes === undefined)) return true;
  return await isConfirmed(
    '--force may begin a new change feed, which deletes its records. "dure restore --at" cannot restore those that no backup has archived.\n',
    'Continue',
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
    .option('--yes', 'with --force: do not ask before deleting the records of the change feed')
    .action(async (name: string, options: ParsedOptions) => {
      const isForced = options.force === true;
      if (isForced && options.yes !== true && options.plan !== true && !(await isFeedLossAccepted(options)))
        return;
      await change(
        options.lost === true || isForced
          ? { kind: 'lost-site', name, force: isForced }
          : { kind: 'site', name, role: 'new' },
        options,
      );
    });
}
