/** Command-line options of the store that holds backups. */

import type { Command } from 'commander';
import type { ParsedOptions } from '../cli/options.ts';

export interface StoreOptions {
  /** The URL of an S3-compatible server. Default: AWS. */
  readonly s3Endpoint?: string | undefined;
}

export function addStoreOptions(command: Command): Command {
  return command.option(
    '--s3-endpoint <url>',
    'URL of an S3-compatible server (default: AWS_ENDPOINT_URL, or else AWS)',
  );
}

export function storeOptionsOf({ s3Endpoint }: ParsedOptions): StoreOptions {
  const { AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL } = process.env;
  return { s3Endpoint: String(s3Endpoint ?? '') || AWS_ENDPOINT_URL_S3 || AWS_ENDPOINT_URL || undefined };
}
