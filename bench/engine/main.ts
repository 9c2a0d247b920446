/**
 * The storage engine alone, on a directory: it loads rows, overwrites them at random, reads them at random, and scans them.
 * CPU time is that of all threads, so it includes flushes and compaction.
 */

import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { crc32 } from 'node:zlib';
import { SecureRandom } from '../../src/adapters/random.ts';
import { engineDependencies } from '../../src/adapters/storage/engine-dependencies.ts';
import { ThreadWorker } from '../../src/adapters/storage/thread-worker.ts';
import type { ByteString } from '../../src/base/bytes.ts';
import { accelerateCrc32 } from '../../src/base/crc32.ts';
import { Prng } from '../../src/base/prng.ts';
import { EngineStorage } from '../../src/engine/storage.ts';
import { collectByGrowth, disablePretenuring } from '../../src/main/process/v8-tuning.ts';
import { LOG_SILENT } from '../../src/ports/log.ts';
import type { StorageEntry, StorageWrite } from '../../src/ports/storage.ts';
import { readFlags, whole } from '../support/flags.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { untilQuiet } from '../systems/usage.ts';

const usage = `npm run bench -- engine [options]
  --rows 200000
  --value-bytes 1024
  --writes 400000      random overwrites
A node runs with NODE_OPTIONS=--max-semi-space-size=8. Set that to measure the same memory use.`;

const flags = readFlags(usage, {
  rows: { type: 'string', default: '200000' },
  'value-bytes': { type: 'string', default: '1024' },
  writes: { type: 'string', default: '400000' },
});
const rowCount = whole(flags, 'rows');
const valueBytes = whole(flags, 'value-bytes');
const writes = whole(flags, 'writes');
const batchRows = 16;
const pageRows = 1000;

/** Values are cut from these bytes. Half of each can be compressed. */
const source = new Uint8Array(1 << 22);
const prng = new Prng(1);
for (let i = 0; i < source.length; i++) source[i] = i % valueBytes < valueBytes / 2 ? 97 : prng.u32();

/** Keys are spread over the slots, as those of a node are. */
function keyOf(n: number): ByteString {
  const slot = Math.imul(n, 0x9e3779b1) >>> 18;
  return `${String.fromCharCode(slot >> 8, slot & 0xff)}user:${String(n).padStart(12, '0')}:name\0\0`;
}

function rowOf(n: number, version: number): StorageWrite {
  // With the factor of the slot, adjacent rows would have the same bytes, and their block would compress too well.
  const at = Math.imul(n + version * 7, 0x85ebca6b) >>> 10;
  return { key: keyOf(n), value: source.subarray(at % (source.length - valueBytes)).subarray(0, valueBytes) };
}

accelerateCrc32(crc32);
disablePretenuring();
collectByGrowth();
const directory = scratchDirectory();
const storage = new EngineStorage({
  ...engineDependencies(directory),
  random: new SecureRandom(),
  log: LOG_SILENT,
  worker: new ThreadWorker({ directory, log: LOG_SILENT }),
});
setInterval(() => storage.tick(), 1000);

/** Writes rows with two batches in flight. It yields to the event loop after each, as a server does. */
async function write(count: number, rowAt: (i: number) => StorageWrite): Promise<void> {
  let next = 0;
  const writeBatches = async (): Promise<void> => {
    while (next < count) {
      const batch: StorageWrite[] = [];
      while (batch.length < batchRows && next < count) batch.push(rowAt(next++));
      await new Promise((resolve, reject) =>
        storage.write(batch, 'interval', (error) => (error ? reject(error) : setImmediate(resolve))),
      );
    }
  };
  await Promise.all([writeBatches(), writeBatches()]);
}

/** Reads `count` times among the first `rows` rows. */
function read(count: number, rows: number): void {
  for (let i = 0; i < count; i++)
    if (storage.get(keyOf(prng.below(rows)))?.length !== valueBytes) throw new Error('a row is missing');
}

async function scan(): Promise<void> {
  let rows = 0;
  for (let from = ''; rows < rowCount;) {
    const page = await new Promise<readonly StorageEntry[]>((resolve, reject) =>
      storage.range({ from, to: '\xff', limit: pageRows }, (error, entries) =>
        error ? reject(error) : resolve(entries),
      ),
    );
    if (page.length === 0) throw new Error(`a scan found ${rows} rows of ${rowCount}`);
    rows += page.length;
    from = `${page.at(-1)!.key}\x00`;
  }
}

/** Returns the size of the files, relative to that of the keys and values. */
function spaceAmplification(): number {
  const sizeOf = (name: string) => statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0;
  const bytes = readdirSync(directory).reduce((sum, name) => sum + sizeOf(name), 0);
  return bytes / (rowCount * (valueBytes + keyOf(0).length));
}

/** Runs a step, and prints its times for each of its `rows` rows. */
async function measure(name: string, rows: number, run: () => unknown): Promise<void> {
  const delay = monitorEventLoopDelay({ resolution: 1 });
  delay.enable();
  const [cpu, mainCpu, startedAt] = [process.cpuUsage(), process.threadCpuUsage(), performance.now()];
  await run();
  delay.disable();
  const usEach = ({ user, system }: NodeJS.CpuUsage): string => ((user + system) / rows).toFixed(2);
  const parts = [
    `${(((performance.now() - startedAt) * 1000) / rows).toFixed(2)} µs a row`,
    `CPU ${usEach(process.cpuUsage(cpu))} µs`,
    `main thread ${usEach(process.threadCpuUsage(mainCpu))} µs`,
    ...(delay.count === 0 ? [] : [`event loop delayed by at most ${(delay.max / 1e6).toFixed(1)} ms`]),
    `peak memory ${(process.resourceUsage().maxRSS / 1024).toFixed(0)} MiB`,
    `disk ${spaceAmplification().toFixed(2)} × the data`,
  ];
  console.log(`${name}: ${parts.join(', ')}`);
}

const [reads, hotRows, hotReads] = [Math.min(rowCount, 50_000), Math.min(rowCount, 1000), 1_000_000];
await measure('load', rowCount, () => write(rowCount, (i) => rowOf(i, 0)));
await measure('overwrite', writes, () => write(writes, (i) => rowOf(prng.below(rowCount), i)));
await measure('background work left by the overwrites', writes, () =>
  untilQuiet([{ child: process }], 600_000),
);
await measure('get', reads, () => read(reads, rowCount));
read(10 * hotRows, hotRows);
await measure(`get among ${hotRows} rows`, hotReads, () => read(hotReads, hotRows));
await measure('scan', rowCount, scan);
await new Promise((resolve) => storage.close(resolve));
