/** Opens the store at a location given by the user: a directory, or `s3://bucket/prefix`. */

import { InvalidAddress } from '../errors.ts';
import { DirectoryStore } from './directory-store.ts';
import { openS3Store } from './s3-store.ts';
import type { ObjectStore, StoreOptions } from './store.ts';

/** Errors do not quote the location or the endpoint, which may contain a password. */
export async function openStore(
  location: string,
  { s3Endpoint, s3Addressing, s3AllowsHttp = false, hasS3AttemptsVariable = false }: StoreOptions,
): Promise<ObjectStore> {
  if (location === '')
    throw new InvalidAddress('the location is empty: give a directory or s3://bucket/prefix');
  const [, scheme, rest = ''] = /^([a-z][a-z0-9+]+):\/(.*)$/is.exec(location) ?? [];
  if (scheme === undefined) return new DirectoryStore(location);
  if (scheme.toLowerCase() !== 's3')
    throw new InvalidAddress(`${scheme}:// is not supported: give a directory or s3://bucket/prefix`);
  const [, bucket, path = ''] = /^\/([\w.-]+)(\/.*)?$/s.exec(rest) ?? [];
  if (bucket === undefined) {
    throw new InvalidAddress(
      'expected s3://bucket/prefix. Give the server with --s3-endpoint, and credentials in AWS_ACCESS_KEY_ID ' +
        'and AWS_SECRET_ACCESS_KEY',
    );
  }
  if (s3Endpoint !== undefined && !(/^https?:\/\/[^@]+$/.test(s3Endpoint) && URL.canParse(s3Endpoint)))
    throw new InvalidAddress(
      'the S3 endpoint must be a URL without credentials, such as https://s3.example.com',
    );
  const prefix = path.split('/').filter(Boolean).join('/');
  const addressing = s3Addressing ?? (s3Endpoint === undefined ? 'virtual' : 'path');
  return openS3Store(
    { bucket, prefix, endpoint: s3Endpoint, addressing, allowsHttp: s3AllowsHttp },
    hasS3AttemptsVariable,
  );
}
