/** An application opens the data of a single node of 0.3.0, which needs a conversion, with an embedded node. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { createNode, textCodec } from '../../embed/index.ts';
import { readManifest } from './manifest.ts';
import { THIRD_RELEASE, unpack } from './package.ts';

it('a single embedded node serves the data of 0.3.0 as soon as it is created', async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-embedded-upgrade-'));
  context.after(() => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));
  unpack(THIRD_RELEASE, 'lone.tar.br', directory);
  const { settings } = readManifest(THIRD_RELEASE).lone;
  const dataDir = join(directory, 'lone');
  const node = await createNode({ ...settings, nodeId: 'lone', dataDir, codec: textCodec });
  try {
    assert.equal(await node.get('text'), 'a plain value and more');
  } finally {
    await node.close();
  }
});
