/** The files that a start needs survive a power loss: data is synced before its rename, and directory entries are synced. */

import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, afterEach, beforeEach, describe, it } from 'node:test';
import { syncPath, writeDurably } from '../../../src/adapters/storage/durable-file.ts';
import { loadConfig } from '../../../src/main/config/config.ts';
import { writeClusterFile, writeNodeFile } from '../../../src/main/dev/files.ts';
import { startNode } from '../../../src/main/process/node-process.ts';
import { PowerLoss } from '../../support/power-loss.ts';

describe('a power loss', () => {
  const root = mkdtempSync(join(tmpdir(), 'dure-cut-'));
  after(() => rmSync(root, { recursive: true }));
  let powerLoss: PowerLoss;
  beforeEach(() => {
    powerLoss = new PowerLoss();
  });
  afterEach(() => powerLoss.close());

  it('loses a file that was not synced, even if it was renamed', () => {
    const path = join(root, 'plain');
    writeFileSync(`${path}.new`, 'x');
    assert.deepEqual(powerLoss.lostPaths(), [`${path}.new`]);
    renameSync(`${path}.new`, path);
    syncPath(root);
    assert.deepEqual(powerLoss.lostPaths(), [path]);
    rmSync(path);
  });

  it('keeps a file that was written durably, with the requested mode', () => {
    const path = join(root, 'file');
    writeFileSync(`${path}.new`, 'left behind', { mode: 0o666 });
    for (const text of ['one', 'two']) {
      writeDurably(path, text, 0o600);
      assert.deepEqual(powerLoss.lostPaths(), []);
      assert.equal(readFileSync(path, 'utf8'), text);
      assert.equal(statSync(path).mode & 0o777, 0o600);
    }
    assert.deepEqual(powerLoss.synced.slice(-2), [`${path}.new`, root]);
  });

  it('keeps directories whose ancestors were synced', () => {
    const deep = join(root, 'a', 'b', 'c');
    mkdirSync(deep, { recursive: true });
    assert.deepEqual(powerLoss.lostPaths(), [dirname(dirname(deep)), dirname(deep), deep]);
    syncPath(deep);
    assert.deepEqual(powerLoss.lostPaths(), []);
    assert.deepEqual(powerLoss.synced.slice(0, 4), [deep, dirname(deep), dirname(dirname(deep)), root]);
  });

  it('loses no file of a started node or of dure dev', async () => {
    const dataDir = join(root, '.dure', 'n1', 'data');
    const values = { nodeId: 'n1', dataDir, ports: { resp: 0, peer: 0, http: 0 } };
    const { config, problems } = loadConfig({ values });
    assert.deepEqual(problems, []);
    writeNodeFile(join(root, '.dure'), 'n1', config!.members, {});
    const node = await startNode(config!, { log: { write: () => {} }, acceptStorageLoss: false });
    try {
      writeClusterFile(join(root, '.dure'), { nodes: [] });
      // `test/unit/engine` covers the directory of the storage engine.
      const store = join(dataDir, 'store');
      const lost = powerLoss.lostPaths().filter((path) => dirname(path) !== store);
      assert.deepEqual(lost, []);
      assert.ok(powerLoss.synced.includes(store));
      assert.ok(powerLoss.synced.includes(join(dataDir, 'identity.json.new')));
      assert.ok(powerLoss.synced.includes(join(dataDir, 'members.json.new')));
    } finally {
      await node.stop();
    }
  });
});
