/**
 * The code samples in the guides of a release are programs that were written against it. Unchanged but for their ports,
 * they must compile against the present code, and print what the guides say.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { checkPrinted, checkTyped, programOf } from '../support/guide.ts';
import { freePortBase } from '../support/ports.ts';
import { type Release, unpack } from './package.ts';

function programIn(release: Release, directory: string, guide: string): string {
  unpack(release, 'guides.tar.br', directory);
  return programOf(readFileSync(join(directory, 'docs', guide), 'utf8'), 6);
}

/** @param addresses of three nodes */
export async function runClientGuide(
  release: Release,
  directory: string,
  addresses: readonly string[],
): Promise<void> {
  const client = { name: 'dure/client', entry: 'client/index.ts' };
  const program = programIn(release, directory, 'client.md').replace(
    /127\.0\.0\.1:637(\d)/g,
    (_, n: string) => addresses[Number(n) - 1]!,
  );
  await checkTyped(directory, program, client);
  await checkPrinted(directory, program, { ...client, linesMin: 11 });
}

export async function runEmbeddingGuide(release: Release, directory: string): Promise<void> {
  const dure = { name: 'dure', entry: 'embed/index.ts' };
  const base = await freePortBase(3);
  const program = programIn(release, directory, 'embedding.md').replace(
    /peerPort: 700(\d)/g,
    (_, n: string) => `peerPort: ${base + Number(n) - 1}`,
  );
  await checkTyped(directory, program, dure);
  await checkPrinted(directory, program, { ...dure, linesMin: 9 });
}
