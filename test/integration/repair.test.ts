/**
 * `dure repair` on real processes. It restores rows that were deleted from the disk of a stopped node, and reports when
 * there is nothing to repair or a member is down.
 */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { SecureRandom } from '../../src/adapters/random.ts';
import { DiskStorage } from '../../src/adapters/storage/disk-storage.ts';
import type { RepairSum } from '../../src/main/cli/repair.ts';
import { LOG_SILENT } from '../../src/ports/log.ts';
import type { Storage, StorageEntry } from '../../src/ports/storage.ts';
import { slotStart } from '../../src/rows/key.ts';
import { TestCluster } from '../support/cluster.ts';
import { DURE, type ProcessResult, run } from '../support/process.ts';
import { untilConnected } from '../support/reachability.ts';

const rowsWritten = 600;

describe('dure repair', () => {
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start({ nodes: 3, hasLongTimeouts: true });
    const client = new Redis(cluster.respPort(0), '127.0.0.1');
    await Promise.all(Array.from({ length: rowsWritten }, (_, i) => client.set(`key-${i}`, `value ${i}`)));
    await client.quit();
  });
  after(() => cluster.close());

  function repair(...words: readonly string[]): Promise<ProcessResult> {
    const argv = [...DURE, 'repair', '--data-dir', cluster.directory, ...words];
    return run(argv, { env: { NO_COLOR: '1' }, timeoutMs: 60_000 });
  }

  const untilAllConnected = (): Promise<void> =>
    untilConnected(cluster.file().nodes.map(({ httpPort }) => httpPort));

  /** Opens the storage of a stopped node. */
  async function withStorage<T>(index: number, use: (storage: Storage) => Promise<T>): Promise<T> {
    const directory = join(cluster.directory, cluster.node(index).id, 'data');
    const storage = new DiskStorage(directory, {
      random: new SecureRandom(),
      log: LOG_SILENT,
      durability: 'always',
    });
    try {
      return await use(storage);
    } finally {
      await new Promise<void>((resolve) => storage.close(() => resolve()));
    }
  }

  const rowsOf = (storage: Storage): Promise<readonly StorageEntry[]> =>
    new Promise((resolve, reject) => {
      storage.range({ from: slotStart(0), to: slotStart(16_384), limit: 10_000 }, (error, entries) =>
        error === undefined ? resolve(entries) : reject(error),
      );
    });

  it('prints a one-line summary, and rejects invalid arguments', async () => {
    await untilAllConnected();
    const all = await repair();
    assert.equal(all.code, 0, all.stderr);
    assert.match(
      all.stdout,
      /^all 3,072 pairs of replicas equal after .*: .* differed, .* exchanged, .* transferred$/m,
    );
    assert.equal((await repair('--partition', '1024')).code, 2);
    assert.equal((await repair('--partition', 'x')).code, 2);
    assert.equal((await repair('--node', '127.0.0.1:1')).code, 1);
  });

  it('restores the rows that a disk has lost', async () => {
    await cluster.kill(2, 'SIGTERM');
    const lost = await withStorage(2, async (storage) => {
      const rows = await rowsOf(storage);
      const batch = rows.filter((_, i) => i % 2 === 0).map(({ key }) => ({ key, value: undefined }));
      await new Promise<void>((resolve) => storage.write(batch, 'always', () => resolve()));
      assert.equal((await rowsOf(storage)).length, rows.length - batch.length);
      return batch.length;
    });
    assert.ok(lost >= rowsWritten / 2 - 1, `${lost} rows were deleted`);
    await cluster.restart(2);
    await untilAllConnected();
    const { code, stdout, stderr } = await repair('--json');
    assert.equal(code, 0, stderr);
    const lines = stdout
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as RepairSum & { done: boolean });
    const last = lines.at(-1)!;
    assert.equal(last.done, true);
    assert.equal(last.pairs, 3072);
    assert.equal(last.equal, 3072);
    assert.ok(lines.length > 2);
    await cluster.kill(2, 'SIGTERM');
    const held = await withStorage(2, rowsOf);
    assert.equal(held.length, rowsWritten);
  });

  it('fails and names the member if one is down', async () => {
    // The previous test left n3 stopped.
    const { code, stderr } = await repair();
    assert.equal(code, 1);
    assert.match(stderr, /n3/);
  });
});
