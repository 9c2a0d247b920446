/** `dure config secrets`: creates the password and the peer CA that the nodes of a new cluster share. */

import { Command } from 'commander';
import { NewFiles } from '../setup/new-files.ts';
import { addSharedSecrets } from '../setup/shared-secrets.ts';
import { fail } from './output.ts';

export function secretsCommand(): Command {
  return new Command('secrets')
    .description(
      'create the files password, authority.crt and authority.key for a cluster, and keep existing ones',
    )
    .argument('<directory>', 'where to create them')
    .action(async (directory: string) => {
      try {
        const files = new NewFiles();
        await addSharedSecrets(files, directory);
        for (const path of files.write()) process.stdout.write(`Created ${path}\n`);
      } catch (error) {
        process.exitCode = fail((error as Error).message);
      }
    });
}
