/** Creates the password and the certificate authority (CA) of a cluster. */

import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { exists, type NewFiles } from './new-files.ts';

export const PASSWORD_FILE = 'password';
export const AUTHORITY_FILE = 'authority.crt';
export const AUTHORITY_KEY_FILE = 'authority.key';

const passwordBytes = 24;

/** Adds those of the three files that `directory` lacks. @throws Error if it has half of a CA */
export async function addSharedSecrets(files: NewFiles, directory: string): Promise<void> {
  const certificateFile = join(directory, AUTHORITY_FILE);
  const keyFile = join(directory, AUTHORITY_KEY_FILE);
  if (exists(certificateFile) !== exists(keyFile)) {
    throw new Error(
      `${directory} has only one of ${AUTHORITY_FILE} and ${AUTHORITY_KEY_FILE}; nothing was created. ` +
        'Restore the other, or delete this one if no cluster uses it',
    );
  }
  files.add(join(directory, PASSWORD_FILE), () => `${randomBytes(passwordBytes).toString('hex')}\n`);
  if (exists(keyFile)) return;
  const { makeAuthority } = await import('../../adapters/net/certificate-authority.ts');
  // Random, so that the CAs of two clusters can be told apart by name.
  const { cert, key } = makeAuthority(randomBytes(4).toString('hex'));
  files.add(certificateFile, () => cert);
  files.add(keyFile, () => key);
}
