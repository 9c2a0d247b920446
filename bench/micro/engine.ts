/**
 * Compares the storage engine with LevelDB (classic-level), both behind the storage port on a directory.
 *
 * `npx node bench/micro/engine.ts [--rows N] [--value BYTES] [--rounds N] [--directory PATH] [--steps NAMES]`
 *
 * Each round runs both, one after the other, each in a process of its own with an empty directory: load all rows, overwrite as many
 * at random twice, read at random (all rows, then 1000), go through all rows in pages, or the first million. CPU time is that of all threads. What counts are the
 * medians of the rounds and of the ratios within a round; a busy machine shows in the spread.
 *
 * With `--engine dure` or `leveldb` the steps run once, in the directory as it is, and each is told when it ends. So large stores are
 * measured step by step: `--steps load,kill`, then `--steps count,offer,kill`, and so on, by `node --max-semi-space-size=8`, as nodes
 * run. `load` begins with row `--from`. `--writes` says how many rows `overwrite` and `offer` write; `offer` writes `--rate` rows a second.
 */

import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createHistogram, monitorEventLoopDelay } from 'node:perf_hooks';
import { parseArgs } from 'node:util';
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
import { LevelDbStorage, type MeasuredStorage } from './leveldb-storage.ts';

interface Measured {
  readonly what: string;
  readonly wallUs: number;
  readonly cpuUs: number;
}

interface Figures {
  readonly steps: readonly Measured[];
  /** Bytes on disk at most and at the end, for each byte of keys and values. */
  readonly spaceMax: number;
  readonly space: number;
  readonly memoryMiB: number;
  /** Longest pause of the event loop while rows were written. */
  readonly pauseMs: number;
}

const { values: flags } = parseArgs({
  options: {
    rows: { type: 'string', default: '200000' },
    value: { type: 'string', default: '1024' },
    rounds: { type: 'string', default: '3' },
    directory: { type: 'string', default: tmpdir() },
    engine: { type: 'string' },
    steps: { type: 'string', default: 'load,overwrite,rest,get,hot,scan' },
    from: { type: 'string', default: '0' },
    writes: { type: 'string' },
    rate: { type: 'string', default: '20000' },
    json: { type: 'boolean', default: false },
  },
});
const rowCount = Number(flags.rows);
const valueBytes = Number(flags.value);
const firstRow = Number(flags.from);
const writes = Number(flags.writes ?? 2 * rowCount);
const batchRows = 16;
const lanes = 2;

/** Half of each value can be compressed. */
const source = new Uint8Array(1 << 22);
const noise = new Prng(1);
for (let i = 0; i < source.length; i++) source[i] = i % valueBytes < valueBytes / 2 ? 97 : noise.u32();

function keyOf(n: number): ByteString {
  // Spread over the slots, as keys of a node are.
  const slot = Math.imul(n, 0x9e3779b1) >>> 18;
  return `${String.fromCharCode(slot >> 8, slot & 0xff)}user:${String(n).padStart(12, '0')}:name\0\0`;
}

function rowOf(n: number, version: number): StorageWrite {
  // Another factor than for the slot: neighbours would hold the same bytes, which a block of them would be packed to.
  const at = Math.imul(n + version * 7, 0x85ebca6b) >>> 10;
  return { key: keyOf(n), value: source.subarray(at % (source.length - valueBytes)).subarray(0, valueBytes) };
}

async function open(name: string, directory: string): Promise<MeasuredStorage> {
  if (name === 'leveldb') {
    const database = new LevelDbStorage(directory);
    await database.open();
    return database;
  }
  const storage = new EngineStorage({
    ...engineDependencies(directory),
    random: new SecureRandom(),
    log: LOG_SILENT,
    worker: new ThreadWorker({ directory, log: LOG_SILENT }),
  });
  setInterval(() => storage.tick(), 1000).unref();
  return storage;
}

/** Writes rows in batches, some under way at a time. Each lane gives way to the event loop, as a server does. */
function write(storage: MeasuredStorage, count: number, rowAt: (i: number) => StorageWrite): Promise<void> {
  let next = 0;
  let active = lanes;
  return new Promise((resolve, reject) => {
    const lane = (): void => {
      if (next >= count) {
        if (--active === 0) resolve();
        return;
      }
      const batch: StorageWrite[] = [];
      while (batch.length < batchRows && next < count) batch.push(rowAt(next++));
      storage.write(batch, 'interval', (error) => (error ? reject(error) : setImmediate(lane)));
    };
    for (let i = 0; i < lanes; i++) lane();
  });
}

function readAll(storage: MeasuredStorage, count: number, below: number): void {
  const prng = new Prng(3);
  for (let i = 0; i < count; i++) {
    if (storage.get(keyOf(prng.below(below)))?.length !== valueBytes) throw new Error('a row is missing');
  }
}

async function scan(storage: MeasuredStorage, count: number): Promise<void> {
  let rows = 0;
  for (let from = '', size = 1000; size === 1000 && rows < count; ) {
    const page = await new Promise<readonly StorageEntry[]>((resolve, reject) =>
      storage.range({ from, to: '\xff', limit: 1000 }, (error, entries) =>
        error ? reject(error) : resolve(entries),
      ),
    );
    size = page.length;
    rows += page.filter(({ value }) => value.length === valueBytes).length;
    from = `${page.at(-1)?.key}\x00`;
  }
  if (rows < count) throw new Error(`${rows} rows of ${count}`);
}

function directoryBytes(path: string): number {
  return readdirSync(path, { recursive: true, withFileTypes: true }).reduce(
    (sum, entry) => sum + (entry.isFile() ? sizeOf(join(entry.parentPath, entry.name)) : 0),
    0,
  );
}

function sizeOf(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0;
}

const batchesAtOnce = 4;

/** Writes `rate` rows a second, in batches, as far as the storage keeps up. @returns the longest time a batch took, ms */
function offer(storage: MeasuredStorage, count: number, rowAt: (i: number) => StorageWrite): Promise<number> {
  const began = performance.now();
  const rate = Number(flags.rate);
  let next = 0;
  let underWay = 0;
  let longest = 0;
  return new Promise((resolve, reject) => {
    const timer = setInterval(() => {
      if (underWay > 100) return;
      const due = Math.min(count, ((performance.now() - began) * rate) / 1000);
      // What could not be written in time is not made up for at once: that would hold the event loop by itself.
      for (let batches = 0; next < due && batches < batchesAtOnce; batches++) {
        const batch: StorageWrite[] = [];
        while (batch.length < batchRows && next < count) batch.push(rowAt(next++));
        const at = performance.now();
        underWay++;
        storage.write(batch, 'interval', (error) => {
          if (error) reject(error);
          longest = Math.max(longest, performance.now() - at);
          if (--underWay > 0 || next < count) return;
          clearInterval(timer);
          resolve(longest);
        });
      }
    }, 1);
  });
}

async function measure(name: string, directory: string): Promise<Figures> {
  accelerateCrc32(crc32);
  disablePretenuring();
  collectByGrowth();
  const steps: Measured[] = [];
  const delay = monitorEventLoopDelay({ resolution: 1 });
  // On a machine with other work the delay is mostly theirs: what is ours of it is the processor time between two timers.
  const held = createHistogram();
  let cpuBefore = 0;
  setInterval(() => {
    const { user, system } = process.threadCpuUsage();
    held.record(Math.max(1, user + system - cpuBefore));
    cpuBefore = user + system;
  }, 1).unref();
  let spaceMax = 0;
  let memory = 0;
  let pauseMs = 0;
  let space = 0;
  const live = rowCount * (valueBytes + keyOf(0).length);
  const watch = setInterval(() => {
    spaceMax = Math.max(spaceMax, directoryBytes(directory) / live);
    memory = Math.max(memory, process.memoryUsage.rss() / 2 ** 20);
  }, 500);
  const step = async (what: string, rows: number, run: () => unknown): Promise<void> => {
    delay.reset();
    held.reset();
    delay.enable();
    const cpu = process.cpuUsage();
    const cpuMain = process.threadCpuUsage();
    const began = performance.now();
    const more = await run();
    const wallUs = ((performance.now() - began) * 1000) / rows;
    const { user, system } = process.cpuUsage(cpu);
    const main = process.threadCpuUsage(cpuMain);
    delay.disable();
    const cpuUs = (user + system) / rows;
    steps.push({ what, wallUs, cpuUs });
    if (flags.json) return;
    const [most, rare] = [delay.max, delay.percentile(99.9)].map((ns) => (ns / 1e6).toFixed(1));
    const [heldMost, heldRare] = [held.max, held.percentile(99.9)].map((us) => (us / 1000).toFixed(1));
    const delays = `delay p99.9 ${rare}, max ${most} ms, by processor time ${heldRare}, ${heldMost} ms`;
    const mainUs = (main.user + main.system) / rows;
    const times = `${wallUs.toFixed(2)} µs, ${cpuUs.toFixed(2)} µs CPU, ${mainUs.toFixed(2)} on the main thread; ${delays}`;
    const sizes = `memory at most ${memory.toFixed(0)} MiB, disk at most ${spaceMax.toFixed(2)} x`;
    process.stdout.write(`${what}: ${times}; ${sizes}${more === undefined ? '' : `; ${more}`}\n`);
  };
  let storage: MeasuredStorage | undefined;
  await step('open', 1, async () => {
    storage = await open(name, directory);
    const constructed = performance.now();
    // What was found is made durable first.
    await write(storage, 1, () => ({ key: '\xff\xffopen', value: undefined }));
    return `then ${(performance.now() - constructed).toFixed(0)} ms until something is written`;
  });
  if (flags.json) steps.pop();
  const store = storage!;
  const prng = new Prng(2);
  const rowAt = (i: number): StorageWrite => rowOf(prng.below(rowCount), i);
  const reads = Math.min(rowCount, 50_000);
  const scanned = Math.min(rowCount, 1_000_000);
  const known: Record<string, () => Promise<void>> = {
    load: () =>
      step('load', rowCount - firstRow, () =>
        write(store, rowCount - firstRow, (i) => rowOf(firstRow + i, 0)),
      ),
    overwrite: () =>
      step('overwrite', writes, async () => {
        await write(store, writes, rowAt);
        return `writes were stopped ${store.figures().files?.stalls ?? 0} times`;
      }),
    offer: () =>
      step(`${flags.rate} rows a second`, writes, async () => {
        return `a batch took at most ${(await offer(store, writes, rowAt)).toFixed(1)} ms`;
      }),
    // Work that is left is part of the price of what was written.
    rest: () =>
      step('work left, for each overwrite', writes, async () => {
        for (let quiet = 0, before = process.cpuUsage(); quiet < 3; ) {
          await new Promise((resolve) => setTimeout(resolve, 300));
          const { user, system } = process.cpuUsage(before);
          before = process.cpuUsage();
          quiet = user + system < 30_000 ? quiet + 1 : 0;
        }
      }),
    get: () =>
      step('get, all rows', reads, () => {
        const { fsRead } = process.resourceUsage();
        readAll(store, reads, rowCount);
        // Blocks of 512 bytes.
        return `${((process.resourceUsage().fsRead - fsRead) / 2 / reads).toFixed(1)} KiB a row came from the disk`;
      }),
    hot: async () => {
      readAll(store, 10_000, 1000);
      await step('get, 1000 rows', 1_000_000, () => readAll(store, 1_000_000, 1000));
    },
    scan: () => step('scan', scanned, () => scan(store, scanned)),
    // The first time the code is not compiled yet.
    count: async () => {
      for (let i = 0; i < 5; i++)
        await step('count', 1, () => JSON.stringify(store.countRows?.([0, 0xff00])));
    },
    kill: async () => process.kill(process.pid, 'SIGKILL') && (await new Promise(() => {})),
  };
  for (const each of flags.steps.split(',')) {
    const run = known[each];
    if (run === undefined) throw new Error(`no step ${each}; there are ${Object.keys(known).join(', ')}`);
    await run();
    if (each === 'load' || each === 'overwrite') pauseMs = Math.max(pauseMs, delay.max / 1e6);
    if (each === 'rest') space = directoryBytes(directory) / live;
  }
  clearInterval(watch);
  await new Promise((resolve) => store.close(resolve));
  return { steps, spaceMax, space, memoryMiB: memory, pauseMs };
}

function runProcess(engine: string): Figures {
  const directory = mkdtempSync(join(flags.directory, 'dure-engine-'));
  try {
    const options = [
      // As the command does for a node (src/main/bin.mjs).
      '--max-semi-space-size=8',
      import.meta.filename,
      '--engine',
      engine,
      '--rows',
      flags.rows,
      '--value',
      flags.value,
      '--directory',
      directory,
      '--steps',
      flags.steps,
      '--writes',
      String(writes),
      '--json',
    ];
    const { stdout, stderr, status } = spawnSync(process.execPath, options, {
      encoding: 'utf8',
    });
    if (status !== 0) throw new Error(stderr);
    return JSON.parse(stdout) as Figures;
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

function median(numbers: readonly number[]): number {
  const sorted = [...numbers].sort((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1]! + sorted[sorted.length >> 1]!) / 2;
}

function report(rounds: readonly { readonly engine: Figures; readonly level: Figures }[]): void {
  const line = (what: string, of: (figures: Figures) => number): void => {
    const engine = rounds.map((round) => of(round.engine));
    const level = rounds.map((round) => of(round.level));
    const ratios = engine.map((value, i) => value / level[i]!);
    const cells = [median(engine), median(level), median(ratios), Math.min(...ratios), Math.max(...ratios)];
    process.stdout.write(`${what.padEnd(40)}${cells.map((cell) => cell.toFixed(2).padStart(9)).join('')}\n`);
  };
  process.stdout.write(`${rowCount} rows of ${valueBytes} bytes, ${rounds.length} rounds\n`);
  process.stdout.write(`${''.padEnd(40)}   engine  LevelDB    ratio    least     most\n`);
  for (const [i, { what }] of rounds[0]!.engine.steps.entries()) {
    line(`${what}: µs`, ({ steps }) => steps[i]!.wallUs);
    line(`${what}: µs CPU`, ({ steps }) => steps[i]!.cpuUs);
  }
  line('disk at most, of live bytes', ({ spaceMax }) => spaceMax);
  line('disk after it, of live bytes', ({ space }) => space);
  line('memory, MiB', ({ memoryMiB }) => memoryMiB);
  line('longest pause of the event loop, ms', ({ pauseMs }) => pauseMs);
}

if (flags.engine === undefined) {
  const rounds = [];
  for (let i = 0; i < Number(flags.rounds); i++) {
    rounds.push({ engine: runProcess('dure'), level: runProcess('leveldb') });
  }
  report(rounds);
} else {
  const figures = await measure(flags.engine, flags.directory);
  if (flags.json) process.stdout.write(JSON.stringify(figures));
}
