/**
 * The code samples in the guides of a release are programs that were written against it. With the present package, and
 * only their ports changed, they must print what the guides say. `surface.test.ts` compiles them.
 */

import { describe, it } from 'node:test';
import { checkPrinted } from '../support/guide.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE } from '../support/process.ts';
import { guidePrograms, RELEASES, SECOND_RELEASE, THIRD_RELEASE } from './package.ts';
import { temporaryNodes } from './stored.ts';

// Long timeouts, so that a busy machine does not fail the test.
const settings = { partitions: 16, limits: { requestTimeoutMs: '10s', silenceMaxMs: '3s' } };

for (const release of RELEASES.filter(({ guides }) => guides !== undefined)) {
  describe(`the guides of ${release.version}`, () => {
    // These guides wait until the near cache holds the key `a`, which needs the policy that the changelog of 0.6.0 names.
    const policies = [SECOND_RELEASE, THIRD_RELEASE].includes(release)
      ? [{ prefix: 'a', policy: 'PA/EC' }]
      : [];
    const { directory, nodes } = temporaryNodes({
      nodes: ['n1', 'n2', 'n3'],
      settings: { ...settings, policies },
    });
    const { client, embedding } = guidePrograms(release, directory)!;

    it('have client samples that print what they document', async () => {
      await nodes.startAll(DURE);
      await nodes.settled();
      const program = client.replace(
        /127\.0\.0\.1:637(\d)/g,
        (_, n: string) => `127.0.0.1:${nodes.redisPort(`n${n}`)}`,
      );
      await checkPrinted(directory, program, { name: 'dure/client', entry: 'client/index.ts', linesMin: 11 });
    });

    it('have embedding samples that print what they document', async () => {
      const base = await freePortBase(3);
      const program = embedding.replace(
        /peerPort: 700(\d)/g,
        (_, n: string) => `peerPort: ${base + Number(n) - 1}`,
      );
      await checkPrinted(directory, program, { name: 'dure', entry: 'embed/index.ts', linesMin: 9 });
    });
  });
}
