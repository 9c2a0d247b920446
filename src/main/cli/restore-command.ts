/** The options of `dure restore`. */

import { Command, InvalidArgumentError, Option } from 'commander';
import { utf8ByteString } from '../../base/bytes.ts';
import { type RestoreOptions, SECTIONS } from '../../transfer/restore/options.ts';
import type { RestorePoint } from '../../transfer/restore/point-in-time/choice.ts';
import { RepeatableOption } from './option-rules.ts';
import { addSeedOptions, type ParsedOptions, parseDatabase, seedOptionsOf } from './options.ts';
import { parseRestorePoint } from './restore-point.ts';
import { addStoreOptions, storeOptionsOf } from './store-options.ts';

interface Flags {
  readonly at?: RestorePoint | 'latest';
  readonly yes?: true;
  readonly backup?: string;
  readonly database?: number;
  readonly prefix?: readonly string[];
  readonly keys: boolean;
  readonly policies?: boolean;
  readonly functions?: boolean;
  readonly users?: boolean;
  readonly replace?: true;
  readonly skipExisting?: true;
  readonly resume?: true;
  readonly allowEviction?: true;
  readonly allowOtherCluster?: true;
  readonly json?: true;
}

/** An unset shell variable must not select every key. */
function parsePrefix(text: string): string {
  if (text !== '') return utf8ByteString(text);
  throw new InvalidArgumentError('Expected a prefix; omit the option to restore all keys.');
}

function restoreOptionsOf(flags: Flags): RestoreOptions {
  const { database, prefix: prefixes = [], keys, replace, skipExisting, resume } = flags;
  const unlessReplaced = skipExisting ? 'skip' : resume ? 'report' : 'refuse';
  return {
    selection: keys ? { database, prefixes } : undefined,
    sections: { policies: flags.policies, functions: flags.functions, users: flags.users },
    isResumed: resume === true,
    allowsOtherCluster: flags.allowOtherCluster === true,
    allowsEviction: flags.allowEviction === true,
    existing: replace ? 'replace' : unlessReplaced,
  };
}

export function restoreCommand(): Command {
  const command = new Command('restore')
    .description('load a backup into a running cluster')
    .argument('<location>', 'a directory, or s3://bucket/prefix')
    .addOption(
      new Option(
        '--at <time>',
        'make the keys what they were at this time, and delete newer ones: 2027-01-09T14:30:00Z, 10m for that long ago, latest, or just before the record with this id',
      )
        .argParser((text) => parseRestorePoint(text, Date.now()))
        .conflicts('keys'),
    )
    .option('--yes', 'with --at: do not ask for confirmation')
    .option('--backup <id>', 'the backup to restore (default: the latest)')
    .option('--database <number>', 'restore only the keys of this database', parseDatabase)
    .addOption(
      new RepeatableOption('--prefix <prefix>', 'restore only the keys with this prefix', parsePrefix),
    )
    .option('--policies', 'restore the policies (default: only into a new cluster)')
    .option('--no-policies', "load the keys under the cluster's own policies, even if those are weaker")
    .option('--functions', 'restore the function libraries (default: only into a new cluster)')
    .option('--no-functions', 'restore no function libraries')
    .option('--users', 'restore the users (default: only into a new cluster)')
    .option('--no-users', "load the keys under the cluster's own users, even if it needs no password")
    .addOption(
      new Option('--no-keys', 'restore only policies, functions or users').conflicts(['database', 'prefix']),
    )
    .addOption(
      new Option('--replace', 'overwrite existing keys, policies, functions and users').conflicts(
        'skipExisting',
      ),
    )
    .option('--skip-existing', 'keep existing ones, and restore the others')
    .option('--resume', 'continue an interrupted restore; repeat its other options')
    .option('--allow-eviction', 'succeed even if the cluster evicts keys to stay within maxmemory')
    .option(
      '--allow-other-cluster',
      'restore into a cluster that has keys and is not the one that was backed up',
    )
    .option('--json', 'print the summary as JSON');
  return addSeedOptions(addStoreOptions(command)).action(async (location: string, flags: Flags) => {
    const options = restoreOptionsOf(flags);
    if (options.selection === undefined && !SECTIONS.some((section) => options.sections[section])) {
      command.error('error: --no-keys needs --policies, --functions or --users');
    }
    const given = command.opts<ParsedOptions>();
    const source = { location, store: storeOptionsOf(given), id: flags.backup };
    const request = { ...source, json: flags.json === true, seeds: seedOptionsOf(given), options };
    const { at, yes = false } = flags;
    if (at === undefined) process.exitCode = await (await import('./restore.ts')).runRestore(request);
    else process.exitCode = await (await import('./restore-at.ts')).runRestoreAt(request, at, yes);
  });
}
