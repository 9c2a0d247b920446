/**
 * Parses Redis URLs in `nodes`: `redis://user:password@host:port/3`, or `rediss://` for TLS. Explicit options
 * take precedence over the values in a URL.
 */

import { invalid } from './errors.ts';
import type { ConnectOptions } from './options.ts';

function masked(url: string): string {
  return url.replace(/\/\/.*@/, '//…@');
}

function decoded(text: string, url: string): string | undefined {
  try {
    return text === '' ? undefined : decodeURIComponent(text);
  } catch {
    throw invalid(`the name or password in \`${masked(url)}\` is not percent-encoded`);
  }
}

const urlPattern = /^redis(s?):\/\/(?:([^:@/]*)(?::([^@/]*))?@)?([^@/]+)(?:\/(\d*))?$/;

/**
 * Replaces the URLs in `nodes` with addresses, and fills in the options that they specify.
 * @throws DureError `invalid`, with the password masked
 */
export function expandUrls<T>(options: ConnectOptions<T>): ConnectOptions<T> {
  if (!Array.isArray(options?.nodes)) return options;
  let fromUrl: Partial<ConnectOptions<T>> = {};
  const nodes = options.nodes.map((node: unknown) => {
    if (typeof node !== 'string' || !/^rediss?:/.test(node)) return node as string;
    const match = urlPattern.exec(node);
    if (match === null) {
      throw invalid(`\`${masked(node)}\` is not an address: write redis://user:password@host:port`);
    }
    const [, secure, user = '', password = '', address = '', database = ''] = match;
    fromUrl = {
      user: decoded(user, node),
      password: decoded(password, node),
      ...(secure === '' ? {} : { tls: true }),
      ...(database === '' ? {} : { database: Number(database) }),
    };
    return address;
  });
  const given = Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
  return { ...fromUrl, ...given, nodes };
}
