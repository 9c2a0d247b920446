/** The options of `dure import`. */

import { Command, Option } from 'commander';
import { withoutLineEnd } from '../config/text.ts';
import type { ImportRequest } from './import.ts';
import { addSeedOptions, type ParsedOptions, runTransfer, seedOptionsOf } from './options.ts';

const notes = `
SOURCE is an RDB file or an append-only file, plain or compressed with gzip or zstd;
- for standard input; an append-only directory; or a server:
  redis://[user:password@]host[:port]    all databases; any node of a Redis Cluster
  redis://host:6379/3                    only database 3, into database 3
  rediss://host:6380                     with TLS; valkey:// and valkeys:// also work
If the URL has no password, it is read from DURE_SOURCE_PASSWORD.

The exit code is 1 if the import fails, leaves something out, causes evictions, or finds a difference.`;

export function importCommand(): Command {
  const command = new Command('import')
    .description('copy keys from Redis, Valkey or their files')
    .argument('<source>', 'a file, an append-only directory, or a redis:// or rediss:// URL')
    .addOption(
      new Option('--check', 'write nothing, and report what would not fit').conflicts([
        'follow',
        'replace',
        'compare',
      ]),
    )
    .option('--follow', "apply the source's writes until Ctrl-C or SIGTERM, which starts the cut-over")
    .option(
      '--replace',
      'overwrite existing keys and libraries; with --follow, first empty each database in which the source has keys',
    )
    .addOption(
      new Option('--compare <keys>', 'which keys to compare at the end')
        .choices(['sample', 'full', 'none'])
        .default('sample'),
    )
    .option('--allow-eviction', 'succeed even if the cluster evicts keys to stay within maxmemory')
    .option('--report <file>', 'write each key that is left out or differs to this file, as JSON lines')
    .addOption(
      new Option('--source-user <name>', 'user at the source, if the URL has none').env('DURE_SOURCE_USER'),
    )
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
      await runTransfer(() => runImport(importOptionsOf(source, given, process.env), process));
      // After a failure, a replication link or a retry may still be pending.
      setTimeout(() => process.exit(), 1000).unref();
    });
}

export function importOptionsOf(
  source: string,
  given: ParsedOptions,
  environment: NodeJS.ProcessEnv,
): ImportRequest {
  const text = (name: string): string | undefined => (given[name] ? String(given[name]) : undefined);
  return {
    source,
    login: {
      user: text('sourceUser'),
      password: withoutLineEnd(environment.DURE_SOURCE_PASSWORD ?? ''),
      authorityFile: text('sourceTlsAuthorityFile'),
      certificateFile: text('sourceTlsCertificateFile'),
      keyFile: text('sourceTlsKeyFile'),
      isInsecure: given.sourceInsecure === true,
    },
    seeds: { ...seedOptionsOf(given), environment },
    mode: given.check ? 'check' : given.follow ? 'follow' : 'copy',
    replace: given.replace === true,
    allowsEviction: given.allowEviction === true,
    compare: given.compare as ImportRequest['compare'],
    report: text('report'),
  };
}
