/** The disk port on a directory, with synchronous writes and with writes through the thread pool. */

import assert from 'node:assert/strict';
import fs, { mkdtempSync, rmSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { DirectoryDisk, freeBytesOf } from '../../../src/adapters/storage/disk-directory.ts';
import { diskConformance } from '../../conformance/disk.ts';

// With -1 every write counts as slow, so all but the first of a file go to the pool.
for (const [name, slowMs] of [
  ['directory', 10_000],
  ['directory of a slow disk', -1],
] as const) {
  diskConformance(name, async () => {
    const directory = mkdtempSync(join(tmpdir(), 'dure-disk-'));
    return {
      disk: new DirectoryDisk(directory, slowMs),
      reopen: () => new DirectoryDisk(directory, slowMs),
      close: async () => rmSync(directory, { recursive: true }),
    };
  });
}

it('only the first slow write blocks the event loop', (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-disk-'));
  context.after(() => rmSync(directory, { recursive: true }));
  const file = new DirectoryDisk(directory, -1).create('a');
  const order: string[] = [];
  file.write(0, new Uint8Array(10), () => order.push('first done'));
  order.push('first handed in');
  return new Promise<void>((resolve) => {
    file.write(10, new Uint8Array(10), () => {
      order.push('second done');
      file.close();
      assert.deepEqual(order, ['first done', 'first handed in', 'second handed in', 'second done']);
      resolve();
    });
    order.push('second handed in');
  });
});

it('counts free space in fragments, not in the preferred size of a transfer', (context) => {
  assert.ok(freeBytesOf(tmpdir()) > 0);
  const statfs = context.mock.method(fs, 'statfsSync', () => ({
    bavail: 10,
    frsize: 4096,
    bsize: 1024 * 1024,
  }));
  syncBuiltinESMExports();
  const free = freeBytesOf(tmpdir());
  statfs.mock.restore();
  syncBuiltinESMExports();
  assert.equal(free, 40_960);
});
