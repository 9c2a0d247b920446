/** The options of `dure backup` and its subcommands. */

import { Command, Option } from 'commander';
import type { Exemption } from '../../transfer/backup/shrinkage.ts';
import { duration, integer } from '../config/values.ts';
import type * as Commands from './backup.ts';
import { RepeatableOption } from './option-rules.ts';
import {
  addSeedOptions,
  exitOnBrokenPipe,
  type ParsedOptions,
  parseDatabase,
  parseRate,
  parser,
  seedOptionsOf,
} from './options.ts';
import { addStoreOptions, storeOptionsOf } from './store-options.ts';

/** The minimum rejects `30` and `6m`, which mean milliseconds and minutes, not days and months. */
const retention = duration(3_600_000, Number.MAX_SAFE_INTEGER);

function repositoryCommand(name: string, description: string): Command {
  return addStoreOptions(new Command(name))
    .description(description)
    .argument('<location>', 'a directory, or s3://bucket/prefix')
    .option('--json', 'print JSON');
}

/** `dure backup` parses its own options wherever they appear, so a subcommand finds the shared ones there. */
function requestOf(command: Command, location: string): Commands.RepositoryRequest {
  const given = command.optsWithGlobals<ParsedOptions>();
  return { location, store: storeOptionsOf(given), json: given.json === true };
}

/** Loads and runs a subcommand. The progress line is erased before a failure is printed. */
async function run(action: (commands: typeof Commands) => Promise<number>): Promise<void> {
  const commands = await import('./backup.ts');
  process.exitCode = await action(commands).finally(() => commands.progress.clear());
}

function listCommand(): Command {
  const command = repositoryCommand(
    'list',
    'list the backups, newest first, and the times that can be restored',
  );
  return command.action((location: string) => {
    exitOnBrokenPipe();
    return run(({ runList }) => runList(requestOf(command, location)));
  });
}

function verifyCommand(): Command {
  const command = repositoryCommand('verify', 'read the backups and verify their checksums');
  return command
    .argument('[id]', 'verify only this backup')
    .action((location: string, id: string | undefined) =>
      run(({ runVerify }) => runVerify(requestOf(command, location), id)),
    );
}

interface PruneFlags {
  readonly keep?: number;
  readonly keepWithin?: number;
  readonly dropCluster?: string;
  readonly dryRun?: true;
}

function pruneCommand(): Command {
  const command = repositoryCommand(
    'prune',
    "delete old backups and unused files; keeps each cluster's last good backup",
  )
    .option(
      '--keep <count>',
      "keep this many of each cluster's newest good backups",
      parser(integer(1), 'a number from 1'),
    )
    .option(
      '--keep-within <duration>',
      'keep every backup that is younger than this, such as 30d',
      parser(retention, 'a duration of at least 1h, such as 36h or 30d'),
    )
    .option('--drop-cluster <id>', 'delete all backups of the cluster with this id; none: those without one')
    .option('--dry-run', 'only show what would be deleted');
  return command.action((location: string, flags: PruneFlags) => {
    const { keep, keepWithin, dropCluster, dryRun } = flags;
    const hasRetention = keep !== undefined || keepWithin !== undefined;
    if (!hasRetention && dropCluster === undefined)
      command.error('error: give --keep, --keep-within or both; nothing was deleted');
    const keepSince = keepWithin === undefined ? Number.POSITIVE_INFINITY : Date.now() - keepWithin;
    const rules = {
      keep: keep ?? (hasRetention ? 1 : Number.POSITIVE_INFINITY),
      keepSince,
      droppedCluster: dropCluster,
      isDryRun: dryRun === true,
    };
    return run(({ runPrune }) => runPrune(requestOf(command, location), rules));
  });
}

interface BackupFlags {
  readonly changesOnly?: true;
  readonly full?: true;
  readonly rate?: number;
  readonly accept?: string;
  readonly mayShrink?: readonly Exemption[];
}

function parseExemption(text: string): Exemption {
  return text === 'all' ? text : text.split(',').map(parseDatabase);
}

function unionOf(exemptions: readonly Exemption[]): Exemption {
  const lists = exemptions.filter((each) => each !== 'all');
  return lists.length < exemptions.length ? 'all' : lists.flat();
}

export function backupCommand(): Command {
  const command = repositoryCommand('backup', 'back up a running cluster to a directory or to S3')
    .usage('<location> [options]\n       dure backup list|verify|prune <location> [options]')
    .option('--full', 'store every key again, instead of reusing the files of the previous backup')
    .option('--rate <size>', 'read at most this much per second, such as 20MiB', parseRate)
    .option(
      '--accept <id>',
      'accept the losses of this shrunk backup as intended, and compare the new one with it',
    )
    .addOption(
      new RepeatableOption(
        '--may-shrink <databases>',
        'never mark a backup as shrunk for these databases, such as 1,2 or all',
        parseExemption,
      ),
    )
    .addOption(
      new Option(
        '--changes-only',
        'only archive the change feed, for "dure restore --at"; run it every minute',
      ).conflicts(['full', 'rate', 'accept', 'mayShrink']),
    );
  return addSeedOptions(command)
    .addCommand(listCommand())
    .addCommand(verifyCommand())
    .addCommand(pruneCommand())
    .action((location: string, { changesOnly, full, rate, accept, mayShrink }: BackupFlags) => {
      const seeds = seedOptionsOf(command.opts<ParsedOptions>());
      if (changesOnly) return run(({ runArchive }) => runArchive(requestOf(command, location), seeds));
      const options = {
        seeds,
        isFull: full === true,
        bytesPerSecond: rate,
        acceptedId: accept,
        mayShrink: mayShrink && unionOf(mayShrink),
      };
      return run(({ runBackup }) => runBackup(requestOf(command, location), options));
    });
}
