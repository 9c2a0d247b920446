/** The options of `dure changes`. */

import { Command, InvalidArgumentError, Option } from 'commander';
import { type ByteString, utf8ByteString } from '../../base/bytes.ts';
import { FEED_BYTES_MIN, FEED_RETENTION_MS_MAX, FEED_RETENTION_MS_MIN } from '../../node/api/changes.ts';
import { parsePosition, positionText } from '../../rows/feed-position.ts';
import { COMMAND_NAMES } from '../../rows/feed-rows.ts';
import { bytes, duration } from '../config/values.ts';
import type { FollowOptions } from './changes-follow.ts';
import { RepeatableOption } from './option-rules.ts';
import { addSeedOptions, commonOptionsOf, type ParsedOptions, parser, seedOptionsOf } from './options.ts';

/** A bare number would be milliseconds, and is far more likely meant as hours or as a Unix time. */
function durationOf(text: string, min: number): number | undefined {
  return /^[\d.]+$/.test(text) ? undefined : duration(min, FEED_RETENTION_MS_MAX).read(text);
}

function parseRetention(text: string): number {
  const retentionMs = durationOf(text, FEED_RETENTION_MS_MIN);
  if (retentionMs !== undefined) return retentionMs;
  throw new InvalidArgumentError('Expected a duration from 1s to 366d, such as 24h.');
}

/** Returns Unix milliseconds. A time without an offset is local. */
function parseTime(text: string): number {
  const agoMs = durationOf(text, 0);
  if (agoMs !== undefined) return Date.now() - agoMs;
  const time = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d/.test(text) ? Date.parse(text.replace(' ', 'T')) : Number.NaN;
  if (time > 0) return time;
  throw new InvalidArgumentError(
    'Expected a time such as 2027-01-09T14:30:00Z, or a duration ago, such as 10m.',
  );
}

function parseCursor(text: string): string {
  const position = parsePosition(text);
  if (position !== undefined) return positionText(position);
  if (/^(oldest|latest)$/i.test(text)) return text.toUpperCase();
  throw new InvalidArgumentError('Expected the id of a record, "oldest" or "latest".');
}

function parseName(text: string): string {
  const name = COMMAND_NAMES.find((each) => each === text.toUpperCase());
  if (name !== undefined) return name;
  throw new InvalidArgumentError(
    `Records hold the effects of commands, as one of ${COMMAND_NAMES.join(', ')}.`,
  );
}

const yesHelp = 'do not ask before deleting records that no backup has archived';

function enableCommand(): Command {
  const command = new Command('enable')
    .description('record every write from now on, or change the options of a feed that is on')
    .option('--retention <duration>', 'how long to keep records (at first: 24h)', parseRetention)
    .option(
      '--max-size <size>',
      'drop records sooner if a node holds more (at first: 1GiB)',
      parser(bytes(FEED_BYTES_MIN), 'a size of at least 64KiB, such as 4GiB'),
    )
    .addOption(
      new RepeatableOption('--prefix <prefix>', 'record only the keys that begin with this', utf8ByteString),
    )
    .addOption(new Option('--all', 'record all keys again').conflicts('prefix'))
    .option('--yes', yesHelp)
    .option('--json', 'print JSON');
  return addSeedOptions(command).action(async (options: ParsedOptions) => {
    const flags = command.opts<{ retention?: number; maxSize?: number; prefix?: ByteString[] }>();
    const { runChangesEnable } = await import('./changes.ts');
    process.exitCode = await runChangesEnable({
      ...commonOptionsOf(options),
      isConfirmedAlready: options.yes === true,
      retentionMs: flags.retention,
      bytesMax: flags.maxSize,
      prefixes: options.all === true ? [] : flags.prefix,
    });
  });
}

function disableCommand(): Command {
  const command = new Command('disable')
    .description('turn the feed off, and delete its records')
    .option('--yes', yesHelp);
  return addSeedOptions(command).action(async (options: ParsedOptions) => {
    const { runChangesDisable } = await import('./changes.ts');
    process.exitCode = await runChangesDisable(seedOptionsOf(options), options.yes === true);
  });
}

function statusCommand(): Command {
  const command = new Command('status')
    .description('show which keys the feed has, and since when')
    .option('--json', 'print JSON');
  return addSeedOptions(command).action(async (options: ParsedOptions) => {
    const { runChangesStatus } = await import('./changes.ts');
    process.exitCode = await runChangesStatus(seedOptionsOf(options), options.json === true);
  });
}

function followCommand(): Command {
  const command = new Command('follow')
    .description('print records as JSON lines: new ones, or with --until or --command, all that are kept')
    .option(
      '--after <cursor>',
      'begin after the record with this id, or at "oldest" or "latest"',
      parseCursor,
    )
    .addOption(
      new Option('--since <time>', 'begin at a time, such as 2027-01-09T14:30:00Z, or 10m for that long ago')
        .argParser(parseTime)
        .conflicts('after'),
    )
    .option('--until <time>', 'exit at this time, or at "now"', (text) =>
      text === 'now' ? text : parseTime(text),
    )
    .addOption(
      new RepeatableOption(
        '--prefix <prefix>',
        'only flushes, and the keys that begin with this',
        utf8ByteString,
      ),
    )
    .addOption(
      new RepeatableOption('--command <name>', 'only this command, such as FLUSHALL or DEL', parseName),
    );
  return addSeedOptions(command).action(async (options: ParsedOptions) => {
    const {
      after,
      since,
      until,
      prefix = [],
      command: names = [],
    } = command.opts<
      Pick<FollowOptions, 'after' | 'since' | 'until'> & { prefix?: ByteString[]; command?: string[] }
    >();
    if (since !== undefined && typeof until === 'number' && until < since)
      command.error('error: --until is before --since');
    const { runChangesFollow } = await import('./changes-follow.ts');
    process.exitCode = await runChangesFollow({
      seeds: seedOptionsOf(options),
      after,
      since,
      until,
      prefixes: prefix,
      names,
    });
  });
}

export function changesCommand(): Command {
  return new Command('changes')
    .description('record every write in a change feed, follow it, and search it')
    .addCommand(enableCommand())
    .addCommand(disableCommand())
    .addCommand(statusCommand())
    .addCommand(followCommand())
    .addHelpText(
      'after',
      '\nTo find a flush, and the command that restores the data from just before it:\n' +
        '  dure changes follow --command FLUSHALL --command FLUSHDB --until now',
    );
}
