/** `dure config secrets`: creates the password and the peer CA that the nodes of a new cluster share. */

import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Command } from 'commander';
import { writeDurably } from '../../adapters/storage/durable-file.ts';
import { makePrivateDirectory } from '../../adapters/storage/private-files.ts';
import { fail } from './output.ts';

const passwordBytes = 24;

export function secretsCommand(): Command {
  return new Command('secrets')
    .description(
      'create the files password, authority.crt and authority.key for a cluster, and keep existing ones',
    )
    .argument('<directory>', 'where to create them')
    .action(async (directory: string) => {
      try {
        for (const path of await createSecrets(directory)) process.stdout.write(`Created ${path}\n`);
      } catch (error) {
        process.exitCode = fail((error as Error).message);
      }
    });
}

/** Returns the paths of the files that it created. @throws Error */
async function createSecrets(directory: string): Promise<string[]> {
  const certificateFile = join(directory, 'authority.crt');
  const keyFile = join(directory, 'authority.key');
  if (existsSync(certificateFile) !== existsSync(keyFile)) {
    throw new Error(
      `${directory} has only one of authority.crt and authority.key; nothing was created. ` +
        'Restore the other, or delete this one if no cluster uses it',
    );
  }
  const files = new Map<string, string>();
  const passwordFile = join(directory, 'password');
  if (!existsSync(passwordFile)) files.set(passwordFile, `${randomBytes(passwordBytes).toString('hex')}\n`);
  if (!existsSync(keyFile)) {
    const { makeAuthority } = await import('../../adapters/net/certificate-authority.ts');
    // Random, so that the CAs of two clusters can be told apart by name.
    const { cert, key } = makeAuthority(randomBytes(4).toString('hex'));
    files.set(certificateFile, cert).set(keyFile, key);
  }
  makePrivateDirectory(directory);
  for (const [path, text] of files) writeDurably(path, text);
  return [...files.keys()];
}
