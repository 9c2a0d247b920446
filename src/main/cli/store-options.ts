/** Command-line options of the store that holds backups. */

import { type Command, Option } from 'commander';
import { S3_ADDRESSINGS, type StoreOptions } from '../../transfer/backup/store.ts';
import type { ParsedOptions } from './options.ts';

/** A location that lacks its `s3://` would be a local directory. */
function refuseS3OptionsOfDirectory(owner: Command, running: Command): void {
  const given = owner.options.find(
    (option) => option.name().startsWith('s3-') && owner.getOptionValue(option.attributeName()),
  );
  if (given !== undefined && !/^s3:/i.test(running.args[0] ?? ''))
    running.error(`error: ${given.long} needs a location such as s3://bucket/prefix; nothing was done`);
}

/** The command's first argument must be the location. */
export function addStoreOptions(command: Command): Command {
  return command
    .hook('preAction', refuseS3OptionsOfDirectory)
    .option('--s3-endpoint <url>', 'URL of an S3-compatible server (default: AWS_ENDPOINT_URL, or else AWS)')
    .addOption(
      new Option(
        '--s3-addressing <style>',
        'name the bucket in the path or in the host name (default: path with an endpoint, or else virtual)',
      ).choices(S3_ADDRESSINGS),
    )
    .option('--s3-allow-http', 'allow an http:// endpoint on another machine (default: AWS_ALLOW_HTTP=true)');
}

export function storeOptionsOf({ s3Endpoint, s3Addressing, s3AllowHttp }: ParsedOptions): StoreOptions {
  const { AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, AWS_ALLOW_HTTP, AWS_MAX_ATTEMPTS } = process.env;
  return {
    s3Endpoint: String(s3Endpoint ?? '') || AWS_ENDPOINT_URL_S3 || AWS_ENDPOINT_URL || undefined,
    s3Addressing: S3_ADDRESSINGS.find((style) => style === s3Addressing),
    s3AllowsHttp: s3AllowHttp === true || AWS_ALLOW_HTTP === 'true',
    hasS3AttemptsVariable: Boolean(AWS_MAX_ATTEMPTS),
  };
}
