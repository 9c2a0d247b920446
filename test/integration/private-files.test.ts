/** Everything that a node or `dure dev` writes is private to its account, whatever the umask. */

import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { createNode } from '../../embed/index.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, TestProcess } from '../support/process.ts';
import { until } from '../support/wait.ts';

function entriesOf(directory: string): string[] {
  return ['.', ...readdirSync(directory, { recursive: true, encoding: 'utf8' })].sort();
}

/** The entries on which the group or others have any permission. */
function exposedIn(directory: string): string[] {
  const modeOf = (name: string): number =>
    statSync(join(directory, name), { throwIfNoEntry: false })?.mode ?? 0;
  return entriesOf(directory).filter((name) => (modeOf(name) & 0o077) !== 0);
}

function expose(directory: string): void {
  for (const name of entriesOf(directory)) chmodSync(join(directory, name), 0o755);
}

describe('file permissions', { skip: process.platform === 'win32' }, () => {
  const root = mkdtempSync(join(tmpdir(), 'dure-private-'));
  let umask = 0;
  before(() => {
    umask = process.umask(0);
  });
  after(() => {
    process.umask(umask);
    rmSync(root, { recursive: true, maxRetries: 3 });
  });

  it('an embedded node writes private files, SSTables included, and leaves the umask alone', async () => {
    const dataDir = join(root, 'embedded');
    const node = await createNode<string>({ nodeId: 'n1', dataDir, storage: { writeBufferBytes: '1MiB' } });
    try {
      for (let i = 0; i < 40; i++) await node.put(`k${i}`, 'v'.repeat(100_000));
      await until(() => entriesOf(dataDir).some((name) => name.startsWith('store/keys')), 'a flush');
      assert.deepEqual(exposedIn(dataDir), []);
      assert.equal(process.umask(0), 0);
    } finally {
      await node.close();
    }
  });

  it('an existing directory is restricted at start, but not files of others or a directory shared with them', async () => {
    const dataDir = join(root, 'existing');
    const restart = async (): Promise<void> => (await createNode({ nodeId: 'n1', dataDir })).close();
    await restart();
    expose(dataDir);
    await restart();
    assert.deepEqual(exposedIn(dataDir), []);
    mkdirSync(join(dataDir, 'www'));
    writeFileSync(join(dataDir, 'www', 'index.html'), '');
    expose(dataDir);
    await restart();
    assert.deepEqual(exposedIn(dataDir), ['.', 'www', 'www/index.html']);
  });

  it('dure dev writes private files, and restricts those of an earlier run', async () => {
    const dataDir = join(root, 'dev');
    const flags = ['--nodes', '1', '--insecure', 'false', '--port', String(await freePortBase(1))];
    for (const round of ['new', 'existing']) {
      const dev = new TestProcess([...DURE, 'dev', '--data-dir', dataDir, ...flags]);
      try {
        await dev.waitForOutput(/redis-cli/);
        assert.deepEqual(exposedIn(dataDir), [], round);
      } finally {
        await dev.end();
      }
      expose(dataDir);
    }
  });
});
