/** What the definitions of several commands share: options, argument parsers, and the handling of failures. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { bytes, type ValueType } from '../config/values.ts';
import type { CommonOptions, SeedOptions } from './cluster-seeds.ts';

export const configOption = (): Option =>
  new Option('-c, --config <file>', 'YAML configuration file').env('DURE_CONFIG');

/** Exits quietly when stdout is closed, as in `dure status --watch | head`. */
export function exitOnBrokenPipe(): void {
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EPIPE') throw error;
    process.exit(0);
  });
}

/** Named like the node's setting, so that a command run in a node's environment needs no flags. */
const tlsOption = (name: string, description: string): Option =>
  new Option(`--tls-${name}-file <file>`, description).env(`DURE_TLS_${name.toUpperCase()}_FILE`);

/** Rejects a malformed `--node` like any other invalid option. The error of an option's parser would repeat a password in it. */
async function checkNodeOption(command: Command): Promise<void> {
  const { node } = command.opts<{ node?: string }>();
  if (!node) return;
  const { addressOf } = await import('./cluster-seeds.ts');
  try {
    addressOf(node);
  } catch (error) {
    command.error(`error: ${(error as Error).message}`);
  }
}

/** Adds the options that select the cluster and the login. */
export function addSeedOptions(command: Command): Command {
  return command
    .hook('preAction', checkNodeOption)
    .option(
      '--node <host:port>',
      'HTTP address of a node from which to discover the others; https://host:port requires TLS',
    )
    .addOption(configOption())
    .addOption(
      new Option('--user <name>', 'user to authenticate as; the password is read from DURE_PASSWORD').env(
        'DURE_USER',
      ),
    )
    .addOption(
      tlsOption('authority', 'use HTTPS, and verify the nodes against the CA certificates in this file'),
    )
    .addOption(tlsOption('certificate', 'client certificate, for nodes that require one'))
    .addOption(tlsOption('key', 'private key of the client certificate'))
    .option(
      '--peers-authority-file <file>',
      "the cluster's own CA, for nodes without a certificate for clients (default: DURE_PEERS_AUTHORITY_FILE)",
    )
    .option(
      '--insecure',
      'send passwords and data to other machines in plain text (default: DURE_INSECURE=true)',
    )
    .option(
      '--data-dir <directory>',
      'data directory of "dure dev", used if no node or configuration is given',
      '.dure',
    );
}

export type ParsedOptions = Record<string, string | true | undefined>;

export function seedOptionsOf(given: ParsedOptions): SeedOptions {
  const { node, config, dataDir, user, tlsAuthorityFile, tlsCertificateFile, tlsKeyFile } = given;
  return {
    node: String(node ?? ''),
    config: String(config ?? ''),
    dataDir: String(dataDir),
    user: String(user ?? ''),
    tls: {
      ...(tlsAuthorityFile ? { authorityFile: String(tlsAuthorityFile) } : {}),
      ...(tlsCertificateFile ? { certificateFile: String(tlsCertificateFile) } : {}),
      ...(tlsKeyFile ? { keyFile: String(tlsKeyFile) } : {}),
      ...(given.peersAuthorityFile ? { peersAuthorityFile: String(given.peersAuthorityFile) } : {}),
      ...(given.insecure === true ? { isInsecure: true } : {}),
    },
    environment: process.env,
  };
}

export function commonOptionsOf(given: ParsedOptions): CommonOptions {
  return { ...seedOptionsOf(given), json: given.json === true };
}

/** Returns the settings given on the command line, by flag name. */
export function flagsOf(
  command: Command,
  settings: readonly { readonly flag: string }[],
): Map<string, string> {
  const flags = new Map<string, string>();
  const given = command.opts<Record<string, unknown>>();
  for (const option of command.options) {
    const name = option.name();
    const value = given[option.attributeName()];
    if (typeof value === 'string' && settings.some(({ flag }) => flag === name)) flags.set(name, value);
  }
  return flags;
}

export function parseDatabase(text: string): number {
  if (/^\d+$/.test(text) && Number(text) < DATABASE_COUNT) return Number(text);
  throw new InvalidArgumentError(`Expected a number from 0 to ${DATABASE_COUNT - 1}.`);
}

export function parser(type: ValueType<number>, expected: string): (text: string) => number {
  return (text) => {
    const value = type.read(text);
    if (value === undefined) throw new InvalidArgumentError(`Expected ${expected}.`);
    return value;
  };
}

export const parseRate: (text: string) => number = parser(
  bytes(1024),
  'a size of at least 1KiB, such as 20MiB',
);
