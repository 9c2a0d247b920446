/** The memory of an engine stays within its budget while many times as much data is written and read. */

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

/** Returns the memory in use after garbage collection. */
function retainedBytes(): number {
  // The second collection frees the buffers that the first one found unreachable.
  collectGarbage();
  collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

/** Returns the peak memory of an engine with 1 MiB logs while random keys are overwritten, deleted and read. */
async function peakMemory(cacheBytes: number): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), 'dure-test-'));
  const prng = new Prng(1);
  const noise = Uint8Array.from({ length: 64 * valueBytes }, () => prng.u32());
  const before = retainedBytes();
  let peak = 0;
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
      const readKey = key();
      // The second read admits the row to the cache.
      for (let times = 0; times < 2; times++) engine.get(readKey);
    }
    engine.readRange({ from: key(), to: '\xff', limit: 4 * batchRows });
    if (written % (2 * mebibyte) === 0) peak = Math.max(peak, retainedBytes() - before);
  }
  await new Promise((resolve) => engine.close(resolve));
  rmSync(directory, { recursive: true, force: true });
  return peak;
}

test('memory stays within five logs, the caches and the buffers of a job', async () => {
  const allowed = (5 + 2 + 5) * mebibyte;
  const used = await peakMemory(mebibyte);
  assert.ok(used < allowed, `${used} of ${allowed} bytes`);
  // Larger caches exceed the bound, which shows that it can fail.
  const withLargeCaches = await peakMemory(64 * mebibyte);
  assert.ok(withLargeCaches > 1.2 * allowed, `${withLargeCaches} bytes`);
});
