/** `raiseFormat` succeeds only once the new format is durable, and leaves the memory engine's directory alone. */

import assert from 'node:assert/strict';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { MemoryStorage } from '../../../src/adapters/storage/memory-storage.ts';
import { Prng } from '../../../src/base/prng.ts';
import { loadConfig, type NodeConfig } from '../../../src/main/config/config.ts';
import {
  DATA_FORMAT,
  dataFormat,
  ensureIdentity,
  raiseFormat,
} from '../../../src/main/process/identity-file.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { EngineWorld } from '../engine/engine-world.ts';

function newDirectory(t: TestContext, engine: 'disk' | 'memory'): NodeConfig {
  const dataDir = fs.mkdtempSync(join(tmpdir(), 'dure-raise-'));
  t.after(() => fs.rmSync(dataDir, { recursive: true }));
  const config = loadConfig({ values: { nodeId: 'n1', dataDir, storage: { engine } } }).config!;
  ensureIdentity(config, undefined);
  return config;
}

test('a retry fails as long as the directory cannot be fsynced, although the new format is visible', async (t) => {
  const config = newDirectory(t, 'disk');
  const world = new EngineWorld(1);
  world.open();
  const raise = (): Promise<void> => {
    const raised = raiseFormat(config, world.engine, LOG_SILENT);
    world.advance(1000);
    return raised;
  };
  const { fsyncSync } = fs;
  const failing = t.mock.method(fs, 'fsyncSync', (descriptor: number) => {
    if (fs.fstatSync(descriptor).isDirectory()) throw Object.assign(new Error('EIO'), { code: 'EIO' });
    fsyncSync(descriptor);
  });
  syncBuiltinESMExports();
  try {
    await assert.rejects(raise(), { code: 'EIO' });
    assert.equal(dataFormat(config), DATA_FORMAT);
    await assert.rejects(raise(), { code: 'EIO' });
  } finally {
    failing.mock.restore();
    syncBuiltinESMExports();
  }
  await raise();
});

test('the memory engine has no format to raise, which is no error', async (t) => {
  const config = newDirectory(t, 'memory');
  const before = dataFormat(config);
  await raiseFormat(config, new MemoryStorage({ random: new Prng(1) }), LOG_SILENT);
  assert.equal(dataFormat(config), before);
});
