/**
 * A node under full load for long: keys are overwritten, expire, are deleted and read at random, and every few seconds it is
 * noted how fast that goes, and what the node takes of memory and disk. What grows with time shows in the picture. A run that ends
 * early says why, and draws what it has.
 *
 * `npx node bench/soak/main.ts [--minutes 60] [--keys 300000] [--value-bytes 1024] [--connections 64] [--chart docs/images/soak.svg]`
 */

import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Prng } from '../../src/base/prng.ts';
import { startNodes } from '../cluster/dure-nodes.ts';
import { Latencies, type Latency } from '../cluster/latency.ts';
import { endAll, memoryOf, type TestProcess } from '../cluster/processes.ts';
import { timeChart } from './chart.ts';

const { values: flags } = parseArgs({
  options: {
    minutes: { type: 'string', default: '60' },
    keys: { type: 'string', default: '300000' },
    'value-bytes': { type: 'string', default: '1024' },
    connections: { type: 'string', default: '64' },
    chart: { type: 'string', default: 'bench/results/soak.svg' },
  },
});
const endMs = Number(flags.minutes) * 60_000;
const keyCount = Number(flags.keys);
const valueBytes = Number(flags['value-bytes']);
/** A run has about so many samples, however long it is. */
const sampleMs = Math.max(2000, endMs / 240);
const expiryMaxSeconds = 120;

const prng = new Prng(1);
/** Half of each value can be packed. */
const noise = Buffer.from(
  Uint8Array.from({ length: 1 << 20 }, (_, i) => (i % valueBytes < valueBytes / 2 ? 97 : prng.u32())),
);

const word = (text: string): string => `$${text.length}\r\n${text}\r\n`;

/** Half of them overwrite; a seventh each expire, delete and read. */
function request(): Buffer {
  const key = word(`soak:${String(prng.below(keyCount)).padStart(9, '0')}`);
  const kind = prng.below(14);
  if (kind >= 12) return Buffer.from(`*2\r\n${word('DEL')}${key}`);
  if (kind >= 10) return Buffer.from(`*2\r\n${word('GET')}${key}`);
  const at = prng.below(noise.length - valueBytes);
  const value = noise.subarray(at, at + valueBytes);
  const expiry = kind < 8 ? '' : `${word('EX')}${word(String(1 + prng.below(expiryMaxSeconds)))}`;
  const head = `*${kind < 8 ? 3 : 5}\r\n${word('SET')}${key}$${valueBytes}\r\n`;
  return Buffer.concat([Buffer.from(head), value, Buffer.from(`\r\n${expiry}`)]);
}

function isWhole(answer: Buffer): boolean {
  const head = answer.indexOf('\r\n');
  if (head < 0) return false;
  const length = answer[0] === 0x24 ? Number(answer.toString('latin1', 1, head)) : -1;
  return length < 0 || answer.length >= head + length + 4;
}

/** What was answered since the last sample. */
class Answers {
  readonly latencies: Latencies = new Latencies();
  failed = 0;
  /** The first error, in the words of the node. */
  error = '';

  add(answer: Buffer, tookMs: number): void {
    this.latencies.record(tookMs * 1000);
    if (answer[0] !== 0x2d) return;
    this.failed++;
    this.error ||= answer.toString('latin1', 1, answer.indexOf('\r\n'));
  }
}

class Lane {
  readonly #socket: Socket;
  #answer = Buffer.alloc(0);
  #askedAt = 0;

  constructor(port: number, answers: () => Answers, closed: (error: Error) => void) {
    this.#socket = connect({ port, host: '127.0.0.1', noDelay: true }, () => this.#ask());
    this.#socket.on('error', closed);
    this.#socket.on('close', () => closed(new Error('the node closed a connection')));
    this.#socket.on('data', (bytes) => {
      this.#answer = this.#answer.length === 0 ? bytes : Buffer.concat([this.#answer, bytes]);
      if (!isWhole(this.#answer)) return;
      answers().add(this.#answer, performance.now() - this.#askedAt);
      this.#ask();
    });
  }

  #ask(): void {
    this.#answer = Buffer.alloc(0);
    this.#askedAt = performance.now();
    this.#socket.write(request());
  }

  end(): void {
    this.#socket.removeAllListeners('close').destroy();
  }
}

interface Sample {
  readonly seconds: number;
  readonly perSecond: number;
  readonly latency: Latency;
  readonly failed: number;
  readonly error: string;
  /** The longest time that the node's event loop did not come round. */
  readonly loopDelayMs: number;
  readonly residentBytes: number;
  /** What the storage engine holds in memory, by its own count. */
  readonly engineBytes: number;
  readonly heapBytes: number;
  readonly diskBytes: number;
  readonly liveBytes: number;
}

/** Whatever ends the run before its time. */
const cut = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.on(signal, () => cut.abort(new Error(`this benchmark was sent ${signal}`)));
}

function watch({ child, logFile }: TestProcess): void {
  child.once('exit', (code, signal) => {
    const words = readFileSync(logFile, 'utf8').slice(-2000);
    cut.abort(new Error(`the node has ended with ${signal ?? `exit code ${code}`}\n${words}`));
  });
}

/** Adds to `samples` until the time is over. @throws what ended it early */
async function run(directory: string, samples: Sample[]): Promise<void> {
  const settings = { storage: { engine: 'classic-level' }, replicas: 1 };
  const { respPorts, httpPorts, processes } = await startNodes({ count: 1, directory, settings });
  watch(processes[0]!);
  let answers = new Answers();
  const current = (): Answers => answers;
  // Connections notice first that a node has ended, but its exit code tells more.
  const closed = (error: Error): void => void setTimeout(() => cut.abort(error), 500);
  const lanes = Array.from(
    { length: Number(flags.connections) },
    () => new Lane(respPorts[0]!, current, closed),
  );
  const began = performance.now();
  let before = began;
  while (before - began < endMs) {
    await sleep(sampleMs, undefined, { signal: cut.signal }).catch(() => cut.signal.throwIfAborted());
    const now = performance.now();
    const { latencies, failed, error } = answers;
    answers = new Answers();
    const metrics = await (await fetch(`http://127.0.0.1:${httpPorts[0]}/metrics`)).text();
    const metric = (name: string): number =>
      Number(new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, 'm').exec(metrics)?.[1]);
    const sample = {
      seconds: (now - began) / 1000,
      perSecond: (latencies.total * 1000) / (now - before),
      latency: latencies.latency(),
      failed,
      error,
      loopDelayMs: metric('nodejs_eventloop_delay_seconds\\{quantile="1"\\}') * 1000,
      residentBytes: memoryOf(processes[0]!).bytes,
      engineBytes: metric('dure_storage_memory_bytes'),
      heapBytes: metric('nodejs_heap_used_bytes'),
      diskBytes: metric('dure_storage_disk_bytes'),
      liveBytes: metric('dure_storage_live_bytes'),
    };
    samples.push(sample);
    before = now;
    process.stdout.write(`${lineOf(sample)}\n`);
  }
  for (const lane of lanes) lane.end();
}

function lineOf(sample: Sample): string {
  const { seconds, perSecond, latency, loopDelayMs, failed, error } = sample;
  const { residentBytes, engineBytes, heapBytes, diskBytes, liveBytes } = sample;
  return (
    `${Math.round(seconds)} s: ${Math.round(perSecond)}/s, p99 ${(latency.p99Us / 1000).toFixed(1)} ms, ` +
    `event loop late by ${loopDelayMs.toFixed(0)} ms, ` +
    `memory ${mebibytes(residentBytes)} MiB (engine ${mebibytes(engineBytes)}, heap ${mebibytes(heapBytes)}), ` +
    `disk ${mebibytes(diskBytes)} MiB for ${mebibytes(liveBytes)}${failed > 0 ? `; ${failed} failed: ${error}` : ''}`
  );
}

const mebibytes = (bytes: number): string => (bytes / 2 ** 20).toFixed(0);

function picture(samples: readonly Sample[]): string {
  const title = `One node, ${flags.connections} connections: ${flags.keys} keys of ${valueBytes} bytes overwritten, expired, deleted and read`;
  const ms = (value: number): string => (value < 10 ? value.toFixed(1) : value.toFixed(0));
  const failed = samples.reduce((sum, one) => sum + one.failed, 0);
  return timeChart(
    title,
    samples.map(({ seconds }) => seconds),
    [
      {
        title: `Requests a second${failed > 0 ? `; ${failed} failed` : ''}`,
        lines: [{ name: 'all', values: samples.map(({ perSecond }) => perSecond) }],
        format: (value) => value.toFixed(0),
      },
      {
        title: 'Latency, ms',
        lines: [
          { name: 'p50', values: samples.map(({ latency }) => latency.p50Us / 1000) },
          { name: 'p99', values: samples.map(({ latency }) => latency.p99Us / 1000) },
          { name: 'p99.9', values: samples.map(({ latency }) => latency.p999Us / 1000) },
        ],
        format: ms,
      },
      {
        title: 'Memory of the process, MiB',
        lines: [
          { name: 'resident', values: samples.map((one) => one.residentBytes / 2 ** 20) },
          { name: 'storage engine', values: samples.map((one) => one.engineBytes / 2 ** 20) },
          { name: 'heap', values: samples.map((one) => one.heapBytes / 2 ** 20) },
        ],
        format: (value) => value.toFixed(0),
      },
      {
        title: 'Disk, MiB',
        lines: [
          { name: 'files', values: samples.map((one) => one.diskBytes / 2 ** 20) },
          { name: 'keys and values', values: samples.map((one) => one.liveBytes / 2 ** 20) },
        ],
        format: (value) => value.toFixed(0),
      },
    ],
  );
}

const directory = mkdtempSync(join(tmpdir(), 'dure-soak-'));
const samples: Sample[] = [];
try {
  await run(directory, samples);
} catch (error) {
  const reason: unknown = cut.signal.reason ?? error;
  process.stderr.write(`ended early: ${reason instanceof Error ? reason.message : String(reason)}\n`);
  process.exitCode = 1;
} finally {
  await endAll();
  rmSync(directory, { recursive: true, force: true });
}
if (samples.length > 0) {
  mkdirSync(dirname(flags.chart), { recursive: true });
  writeFileSync(flags.chart, picture(samples));
  process.stdout.write(`drawn in ${flags.chart}\n`);
}
