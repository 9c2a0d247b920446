/** The memory an engine takes while many times as much is written and read: what it is allowed, however long that goes on. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { blockCompression } from '../../../src/adapters/storage/block-compression.ts';
import { DirectoryDisk } from '../../../src/adapters/storage/disk-directory.ts';
import { Prng } from '../../../src/base/prng.ts';
import { EngineStorage } from '../../../src/engine/storage.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';

const mebibyte = 1024 * 1024;
const valueBytes = 1024;
const batchRows = 64;
const keyCount = 12_000;
const bytesWritten = 28 * mebibyte;

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

/** Memory in use once the garbage is gone. */
function keptBytes(): number {
  // Buffers that the first one finds are given back by the second.
  collectGarbage();
  collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

/** The most memory an engine with logs of 1 MiB ever holds while its keys are replaced, deleted and read at random. */
async function memoryTaken(cacheBytes: number): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), 'dure-test-'));
  const prng = new Prng(1);
  const noise = Uint8Array.from({ length: 64 * valueBytes }, () => prng.u32());
  const before = keptBytes();
  let most = 0;
  const engine = new EngineStorage({
    disk: new DirectoryDisk(directory),
    random: prng,
    log: LOG_SILENT,
    compression: blockCompression,
    later: (run) => void setImmediate(run),
    logBytes: mebibyte,
    blockCacheBytes: cacheBytes,
    rowCacheBytes: cacheBytes,
  });
  const key = (): string => `key ${prng.below(keyCount)}`;
  const batchBytes = batchRows * valueBytes;
  for (let written = 0; written < bytesWritten; written += batchBytes) {
    const batch = Array.from({ length: batchRows }, () => {
      const at = prng.below(noise.length - valueBytes);
      return { key: key(), value: prng.chance(0.1) ? undefined : noise.subarray(at, at + valueBytes) };
    });
    await new Promise<void>((resolve, reject) => {
      engine.write(batch, 'interval', (error) =>
        error === undefined ? setImmediate(resolve) : reject(error),
      );
    });
    for (let i = 0; i < batchRows; i++) {
      const asked = key();
      // What is asked for again is kept.
      for (let times = 0; times < 2; times++) engine.get(asked);
    }
    engine.readRange({ from: key(), to: '\xff', limit: 4 * batchRows });
    if (written % (2 * mebibyte) === 0) most = Math.max(most, keptBytes() - before);
  }
  await new Promise((resolve) => engine.close(resolve));
  rmSync(directory, { recursive: true, force: true });
  return most;
}

test('memory: five logs, the caches and what a job holds, and not more with time', async () => {
  const allowed = (5 + 2 + 5) * mebibyte;
  const taken = await memoryTaken(mebibyte);
  assert.ok(taken < allowed, `${taken} of ${allowed} bytes`);
  // What it would take if the caches went on growing.
  const without = await memoryTaken(64 * mebibyte);
  assert.ok(without > 1.2 * allowed, `${without} bytes`);
});
