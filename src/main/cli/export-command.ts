/** The options of `dure export`. */

import { Command } from 'commander';
import { addSeedOptions, type ParsedOptions, parseDatabase, parseRate, seedOptionsOf } from './options.ts';

interface Flags {
  readonly for?: string;
  readonly database?: number;
  readonly rate?: number;
  readonly dropFieldExpiry?: true;
  readonly dropSiblings?: true;
  readonly functions: boolean;
  readonly force?: true;
}

export function exportCommand(): Command {
  const command = new Command('export')
    .description('write all keys to one RDB file')
    .argument('<file>', 'the file to create, or - for standard output')
    .option(
      '--for <server-version>',
      'the server that will load the file, such as redis-7.4 or valkey-9.0; by default Redis 7.2 or later, or Valkey',
    )
    .option('--database <number>', 'export only this database', parseDatabase)
    .option('--rate <size>', 'read at most this much per second, such as 20MiB', parseRate)
    .option('--drop-field-expiry', 'keep hash fields without their expiry if the server has no field expiry')
    .option('--drop-siblings', 'succeed even if keys have siblings, of which the file holds only the newest')
    .option('--no-functions', 'leave out the function libraries')
    .option('--force', 'replace the file if it exists');
  return addSeedOptions(command).action(async (file: string) => {
    const flags = command.opts<Flags>();
    const { runExport } = await import('./export.ts');
    process.exitCode = await runExport({
      seeds: seedOptionsOf(command.opts<ParsedOptions>()),
      file,
      server: flags.for,
      database: flags.database,
      bytesPerSecond: flags.rate,
      dropsFieldExpiry: flags.dropFieldExpiry === true,
      dropsSiblings: flags.dropSiblings === true,
      withFunctions: flags.functions,
      mayReplace: flags.force === true,
    });
  });
}
