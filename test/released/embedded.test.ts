/** An application with an embedded node of 0.3.0 is restarted with the present package. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { installReleased, THIRD_RELEASE } from './package.ts';
import { presentModules, releasedModules, useEmbedded } from './programs.ts';

it('a single embedded node serves the data of 0.3.0 as soon as it is created', async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-embedded-upgrade-'));
  context.after(() => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));
  const options = { nodeId: 'app', dataDir: join(directory, 'data') };
  const released = await releasedModules(installReleased(THIRD_RELEASE, join(directory, 'program')));
  await (await useEmbedded(released, options)).close();
  const node = await (await presentModules()).embed.createNode(options);
  try {
    assert.equal(await node.get('here'), 'x');
  } finally {
    await node.close();
  }
});
