/** Parses the URL of a Redis or Valkey server, with its login and TLS files. No message repeats the URL, which may hold a password. */

import { readFileSync } from 'node:fs';
import { isLoopbackHost } from '../../base/loopback.ts';
import { InvalidAddress, TransferError } from '../errors.ts';
import type { Endpoint } from '../resp-connection.ts';

export interface SourceLogin {
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  readonly authorityFile?: string | undefined;
  readonly certificateFile?: string | undefined;
  readonly keyFile?: string | undefined;
  /** The user allows the password in plain text beyond loopback. */
  readonly isInsecure?: boolean;
}

export interface SourceAddress {
  readonly endpoint: Endpoint;
  /** The only database to import; undefined for all. */
  readonly database: number | undefined;
}

const form = 'redis://[user:password@]host[:port][/database]';

export function isUrl(source: string): boolean {
  return /^[a-z][a-z0-9+.-]*:\/\//i.test(source);
}

export function parseSourceAddress(source: string, login: SourceLogin): SourceAddress {
  const invalid = new InvalidAddress(
    `the source URL is invalid: expected ${form}, or rediss:// for TLS. Percent-encode special characters in the password, or put it in DURE_SOURCE_PASSWORD`,
  );
  const url = URL.parse(source);
  if (url === null || !/^(redis|valkey)s?:$/.test(url.protocol) || url.hostname === '') throw invalid;
  if (!/^(\/\d{0,9})?$/.test(url.pathname) || url.search !== '' || url.hash !== '') throw invalid;
  const decoded = (text: string): string | undefined => {
    try {
      return decodeURIComponent(text) || undefined;
    } catch {
      throw invalid;
    }
  };
  const password = decoded(url.password) ?? (login.password || undefined);
  // redis-cli reads the only word before the @ as a password, and other clients as a user.
  const isLonePassword =
    password === undefined && login.user === undefined && !/^[^@]*\/\/[^@]*:@/.test(source);
  const user = isLonePassword ? undefined : (decoded(url.username) ?? login.user);
  return {
    endpoint: {
      host: url.hostname.replace(/^\[(.*)\]$/, '$1'),
      port: url.port === '' ? 6379 : Number(url.port),
      // Redis 5 has no users, and rejects AUTH with one.
      user: user === 'default' ? undefined : user,
      password: isLonePassword ? decoded(url.username) : password,
      tls: tlsOf(/^(rediss|valkeys):$/.test(url.protocol), login),
    },
    database: url.pathname.length > 1 ? Number(url.pathname.slice(1)) : undefined,
  };
}

/** @throws InvalidAddress if the password would leave this machine in plain text, and the user has not allowed that */
export function checkSourcePassword({ endpoint }: SourceAddress, { isInsecure }: SourceLogin): void {
  const { host, password, tls } = endpoint;
  if (password === undefined || tls !== undefined || isInsecure === true || isLoopbackHost(host)) return;
  throw new InvalidAddress(
    'redis:// would send the password of the source in plain text; nothing was sent. Use rediss://, or pass --source-insecure on a network that you trust',
  );
}

function tlsOf(isTls: boolean, { authorityFile, certificateFile, keyFile }: SourceLogin): Endpoint['tls'] {
  if (!isTls) {
    if ((authorityFile ?? certificateFile ?? keyFile) === undefined) return undefined;
    throw new TransferError('the --source-tls options need a rediss:// URL; redis:// is not encrypted');
  }
  if ((certificateFile === undefined) !== (keyFile === undefined))
    throw new TransferError('give both --source-tls-certificate-file and --source-tls-key-file');
  const read = (file: string | undefined): Buffer | undefined => {
    try {
      return file === undefined ? undefined : readFileSync(file);
    } catch (error) {
      throw new TransferError(`cannot read ${file}: ${(error as Error).message}`);
    }
  };
  return { ca: read(authorityFile), cert: read(certificateFile), key: read(keyFile) };
}
