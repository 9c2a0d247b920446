/** What a start relies on is there after a power cut: bytes before their name, names in their folders. */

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

describe('a power cut', () => {
  const root = mkdtempSync(join(tmpdir(), 'dure-cut-'));
  after(() => rmSync(root, { recursive: true }));
  let cut: PowerLoss;
  beforeEach(() => {
    cut = new PowerLoss();
  });
  afterEach(() => cut.close());

  it('takes what is only written, and what was renamed before it was synced', () => {
    const path = join(root, 'plain');
    writeFileSync(`${path}.new`, 'x');
    assert.deepEqual(cut.lostPaths(), [`${path}.new`]);
    renameSync(`${path}.new`, path);
    syncPath(root);
    assert.deepEqual(cut.lostPaths(), [path]);
    rmSync(path);
  });

  it('leaves a file that was written durably, with the mode that was asked for', () => {
    const path = join(root, 'file');
    writeFileSync(`${path}.new`, 'left behind', { mode: 0o666 });
    for (const text of ['one', 'two']) {
      writeDurably(path, text, 0o600);
      assert.deepEqual(cut.lostPaths(), []);
      assert.equal(readFileSync(path, 'utf8'), text);
      assert.equal(statSync(path).mode & 0o777, 0o600);
    }
    assert.deepEqual(cut.synced.slice(-2), [`${path}.new`, root]);
  });

  it('leaves folders whose way was synced', () => {
    const deep = join(root, 'a', 'b', 'c');
    mkdirSync(deep, { recursive: true });
    assert.deepEqual(cut.lostPaths(), [dirname(dirname(deep)), dirname(deep), deep]);
    syncPath(deep);
    assert.deepEqual(cut.lostPaths(), []);
    assert.deepEqual(cut.synced.slice(0, 4), [deep, dirname(deep), dirname(dirname(deep)), root]);
  });

  it('takes nothing of a node that has started, nor of the files of dure dev', async () => {
    const dataDir = join(root, '.dure', 'n1', 'data');
    const values = { nodeId: 'n1', dataDir, ports: { resp: 0, peer: 0, http: 0 } };
    const { config, problems } = loadConfig({ values });
    assert.deepEqual(problems, []);
    writeNodeFile(join(root, '.dure'), 'n1', config!.members, {});
    const node = await startNode(config!, { log: { write: () => {} }, acceptStorageLoss: false });
    try {
      writeClusterFile(join(root, '.dure'), { nodes: [] });
      // What the storage engine does in its folder is tried in `test/unit/engine`.
      const store = join(dataDir, 'store');
      const taken = cut.lostPaths().filter((path) => dirname(path) !== store);
      assert.deepEqual(taken, []);
      assert.ok(cut.synced.includes(store));
      assert.ok(cut.synced.includes(join(dataDir, 'identity.json.new')));
      assert.ok(cut.synced.includes(join(dataDir, 'members.json.new')));
    } finally {
      await node.stop();
    }
  });
});
