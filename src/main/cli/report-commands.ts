/** The options of `dure top` and `dure usage`. */

import { Command, InvalidArgumentError } from 'commander';
import { REPORT_DEFAULTS, REPORT_LIMITS } from '../../http/reports/limits.ts';
import {
  addSeedOptions,
  commonOptionsOf,
  exitOnBrokenPipe,
  type ParsedOptions,
  parseDatabase,
} from './options.ts';
import type { ReportKind } from './report.ts';

interface Flags {
  readonly database?: number;
  readonly depth: number;
  readonly separators: string;
  readonly limit: number;
  readonly seconds: number;
  readonly watch?: true;
}

function upTo(max: number): (text: string) => number {
  return (text) => {
    if (/^\d+$/.test(text) && Number(text) >= 1 && Number(text) <= max) return Number(text);
    throw new InvalidArgumentError(`Expected a number from 1 to ${max}.`);
  };
}

function parseSeparators(text: string): string {
  if (REPORT_LIMITS.separators.test(text)) return text;
  throw new InvalidArgumentError('Expected 1 to 32 printable ASCII characters.');
}

function reportCommand(kind: ReportKind, secondsHelp: string, seconds: number): Command {
  const { depth, separators, limit } = REPORT_DEFAULTS;
  const command = new Command(kind)
    .argument('[prefix]', 'only the keys that begin with this, grouped by what follows')
    .option('--database <number>', 'only this database', parseDatabase)
    .option('--depth <count>', 'end each prefix at this many separators', upTo(REPORT_LIMITS.depth), depth)
    .option('--separators <characters>', 'the characters that end a prefix', parseSeparators, separators)
    .option('--limit <count>', 'the length of a list', upTo(REPORT_LIMITS.limit), limit)
    .option('--seconds <count>', secondsHelp, upTo(REPORT_LIMITS.seconds), seconds)
    .option('--json', 'print JSON');
  return addSeedOptions(command).action(async (prefix: string | undefined) => {
    const { database: db, depth, separators, limit, seconds, watch } = command.opts<Flags>();
    exitOnBrokenPipe();
    const { runReport } = await import('./report.ts');
    process.exitCode = await runReport(kind, {
      ...commonOptionsOf(command.opts<ParsedOptions>()),
      query: { prefix, db, depth, separators, limit, seconds },
      watch: watch === true,
    });
  });
}

export function topCommand(): Command {
  return reportCommand('top', 'how long to sample', REPORT_DEFAULTS.topSeconds)
    .description('show the most read and written keys and prefixes of the cluster')
    .option('--watch', 'refresh repeatedly');
}

export function usageCommand(): Command {
  return reportCommand('usage', 'how long to sample at most', REPORT_DEFAULTS.usageSeconds).description(
    'show the number of keys and their bytes, by prefix',
  );
}
