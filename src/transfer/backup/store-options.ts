/** Command-line options of the store that holds backups. */

import { type Command, Option } from 'commander';
import type { ParsedOptions } from '../../main/cli/options.ts';

const addressings = ['path', 'virtual'] as const;

/** Whether a request names the bucket in its path, or in its host name. */
export type S3Addressing = (typeof addressings)[number];

export interface StoreOptions {
  /** The URL of an S3-compatible server. Default: AWS. */
  readonly s3Endpoint?: string | undefined;
  /** Default: `path` with an endpoint, and otherwise `virtual`. */
  readonly s3Addressing?: S3Addressing | undefined;
}

export function addStoreOptions(command: Command): Command {
  return command
    .option('--s3-endpoint <url>', 'URL of an S3-compatible server (default: AWS_ENDPOINT_URL, or else AWS)')
    .addOption(
      new Option(
        '--s3-addressing <style>',
        'name the bucket in the path or in the host name (default: path with an endpoint, or else virtual)',
      ).choices(addressings),
    );
}

export function storeOptionsOf({ s3Endpoint, s3Addressing }: ParsedOptions): StoreOptions {
  const { AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL } = process.env;
  return {
    s3Endpoint: String(s3Endpoint ?? '') || AWS_ENDPOINT_URL_S3 || AWS_ENDPOINT_URL || undefined,
    s3Addressing: addressings.find((style) => style === s3Addressing),
  };
}
