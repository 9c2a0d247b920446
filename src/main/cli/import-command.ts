/** The options of `dure import`. */

import { Command, Option } from 'commander';
import { InvalidAddress } from '../../transfer/errors.ts';
import { isUrl } from '../../transfer/import/source-address.ts';
import { withoutLineEnd } from '../config/text.ts';
import type { ImportRequest } from './import.ts';
import { addSeedOptions, type ParsedOptions, seedOptionsOf } from './options.ts';

const notes = `
SOURCE is an RDB file or an append-only file, plain or compressed with gzip or zstd;
- for standard input; an append-only directory; or a server:
  redis://[user:password@]host[:port]    all databases; any node of a Redis Cluster
  redis://host:6379/3                    only database 3, into database 3
  rediss://host:6380                     with TLS; valkey:// and valkeys:// also work
If the URL has no password, it is read from DURE_SOURCE_PASSWORD.

The exit code is 1 if the import fails, leaves out or drops something, causes evictions, or finds a difference.`;

export function importCommand(): Command {
  const command = new Command('import')
    .description('copy keys from Redis, Valkey or their files')
    .argument('<source>', 'a file, an append-only directory, or a redis:// or rediss:// URL')
    .addOption(
      new Option(
        '--check',
        'write nothing, and report what an import with the other options would refuse, leave out or drop',
      ).conflicts('compare'),
    )
    .option('--follow', "apply the source's writes until Ctrl-C or SIGTERM, which starts the cut-over")
    .option(
      '--replace',
      'overwrite existing keys and libraries; with --follow, first empty each database in which the source has keys',
    )
    .addOption(
      new Option(
        '--compare <keys>',
        'which keys to compare at the end; by default a sample, if permitted',
      ).choices(['sample', 'full', 'none']),
    )
    .option('--allow-eviction', 'succeed even if the cluster evicts keys to stay within maxmemory')
    .option(
      '--allow-dropped',
      'succeed even if state that Dure cannot hold is dropped, such as search indexes; keys that are left out still fail',
    )
    .option(
      '--report <file>',
      'write all that is left out, is dropped or differs to this file, as JSON lines',
    )
    .option('--source-user <name>', 'user at the source, if the URL has none; by default DURE_SOURCE_USER')
    .option(
      '--source-tls-authority-file <file>',
      'verify the source against the CA certificates in this file',
    )
    .option('--source-insecure', 'send the password in plain text to a redis:// source on another machine')
    .option('--source-tls-certificate-file <file>', 'client certificate for the source')
    .option('--source-tls-key-file <file>', 'private key of that certificate');
  return addSeedOptions(command)
    .addHelpText('after', notes)
    .action(async (source: string, given: ParsedOptions) => {
      const { runImport } = await import('./import.ts');
      try {
        process.exitCode = await runImport(importOptionsOf(source, given, process.env), process);
      } finally {
        // After a failure, a replication link or a retry may still be pending.
        setTimeout(() => process.exit(), 1000).unref();
      }
    });
}

/** The options that have a value, by their attributes. */
const flags = {
  report: '--report',
  sourceUser: '--source-user',
  sourceTlsAuthorityFile: '--source-tls-authority-file',
  sourceTlsCertificateFile: '--source-tls-certificate-file',
  sourceTlsKeyFile: '--source-tls-key-file',
} as const;

/** @throws InvalidAddress for an option that would have no effect */
function checkOptions(source: string, given: ParsedOptions): void {
  for (const [name, flag] of Object.entries(flags)) {
    if (given[name] === '') throw new InvalidAddress(`${flag} has an empty value; nothing was written`);
    if (given[name] !== undefined && name.startsWith('source') && !isUrl(source))
      throw new InvalidAddress(`${flag} needs a URL as the source, not a file; nothing was written`);
  }
  const user = URL.parse(source)?.username ?? '';
  if (given.sourceUser !== undefined && user !== '' && user !== encodeURIComponent(given.sourceUser))
    throw new InvalidAddress('the URL and --source-user name different users; nothing was written');
}

/** @throws InvalidAddress */
export function importOptionsOf(
  source: string,
  given: ParsedOptions,
  environment: NodeJS.ProcessEnv,
): ImportRequest {
  checkOptions(source, given);
  const text = (name: string): string | undefined => (given[name] ? String(given[name]) : undefined);
  return {
    source,
    login: {
      user: text('sourceUser') ?? (environment.DURE_SOURCE_USER || undefined),
      password: withoutLineEnd(environment.DURE_SOURCE_PASSWORD ?? ''),
      authorityFile: text('sourceTlsAuthorityFile'),
      certificateFile: text('sourceTlsCertificateFile'),
      keyFile: text('sourceTlsKeyFile'),
      isInsecure: given.sourceInsecure === true,
    },
    seeds: { ...seedOptionsOf(given), environment },
    mode: given.follow ? 'follow' : 'copy',
    isCheck: given.check === true,
    needsCluster: Boolean(given.node || given.config),
    replace: given.replace === true,
    allowsEviction: given.allowEviction === true,
    allowsDropped: given.allowDropped === true,
    compare: (given.compare ?? 'sample') as ImportRequest['compare'],
    mustCompare: given.compare !== undefined && given.compare !== 'none',
    report: text('report'),
  };
}
