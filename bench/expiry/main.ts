/**
 * Three nodes under writes at full speed, each to a new key with a short TTL. Prints the rows and the bytes on disk of each
 * node, and exits with 1 unless both level off.
 *
 * `npx node bench/expiry/main.ts [--minutes 10] [--ttl-seconds 10] [--value-bytes 200] [--connections 12] [--pipeline 64]
 * [--print-seconds 30] [--horizon-margin 2m]`
 *
 * A row stays for its TTL and the horizon's margin, and then until the next horizon and the next pass of the sweep. The
 * first half of a run must cover that, so a run of less than ten minutes needs a shorter margin. It must also write more than
 * the 256 MiB of garbage that a small store may keep.
 */

import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { startNodes } from '../cluster/dure-nodes.ts';
import { Latencies } from '../cluster/latency.ts';
import { endAll } from '../cluster/processes.ts';

const { values: flags } = parseArgs({
  options: {
    minutes: { type: 'string', default: '10' },
    'ttl-seconds': { type: 'string', default: '10' },
    'value-bytes': { type: 'string', default: '200' },
    connections: { type: 'string', default: '12' },
    pipeline: { type: 'string', default: '64' },
    'print-seconds': { type: 'string', default: '30' },
    'horizon-margin': { type: 'string' },
  },
});

function positive(name: keyof typeof flags): number {
  const value = Number(flags[name]);
  if (!(value > 0 && Number.isFinite(value))) throw new Error(`--${name} must be a positive number`);
  return value;
}

const endMs = positive('minutes') * 60_000;
const printMs = positive('print-seconds') * 1000;
const [connections, pipeline] = [positive('connections'), positive('pipeline')];
const [valueBytes, ttlSeconds] = [positive('value-bytes'), positive('ttl-seconds')];
/** The size on disk is a sawtooth, so its peaks need more samples than are printed. */
const sampleMs = Math.min(printMs, 2000, endMs / 20);
/** A figure has levelled off if its peak in the last quarter is at most this multiple of that in the third. Steady growth gives 1.33. */
const growthMax = 1.1;

const noise = randomBytes(valueBytes + (1 << 20)).toString('base64');
const word = (text: string): string => `$${text.length}\r\n${text}\r\n`;
const expiry = word('EX') + word(String(ttlSeconds));

/** Connections that each send a pipeline of SETs as soon as the previous one is answered. */
class Load {
  sent = 0;
  acknowledged = 0;
  failed = 0;
  firstError = '';
  /** Of whole pipelines. */
  latencies: Latencies = new Latencies();
  /** Why a connection has ended early. */
  failure: Error | undefined = undefined;
  readonly #sockets: Socket[] = [];

  connect(port: number): void {
    let [unanswered, sentAt, rest] = [0, 0, ''];
    const send = (): void => {
      let commands = '';
      for (; unanswered < pipeline; unanswered++) {
        const at = (++this.sent * 7919) % (1 << 20);
        const key = `expiry:${String(this.sent).padStart(10, '0')}`;
        commands += `*5\r\n${word('SET')}${word(key)}${word(noise.slice(at, at + valueBytes))}${expiry}`;
      }
      sentAt = performance.now();
      socket.write(commands, 'latin1');
    };
    const socket = connect({ port, host: '127.0.0.1', noDelay: true }, send).setEncoding('latin1');
    socket.on('data', (text: string) => {
      const replies = (rest + text).split('\r\n');
      rest = replies.pop()!;
      for (const reply of replies) this.#count(reply);
      unanswered -= replies.length;
      if (unanswered > 0) return;
      this.latencies.record((performance.now() - sentAt) * 1000);
      send();
    });
    socket.on('error', (error) => {
      this.failure ??= error;
    });
    socket.on('close', () => {
      this.failure ??= new Error('a node closed a connection');
    });
    this.#sockets.push(socket);
  }

  #count(reply: string): void {
    if (reply === '+OK') this.acknowledged++;
    else {
      this.failed++;
      this.firstError ||= reply;
    }
  }

  end(): void {
    for (const socket of this.#sockets) socket.destroy();
  }
}

interface NodeSample {
  readonly rows: number;
  readonly diskBytes: number;
}

interface Sample {
  readonly ms: number;
  readonly nodes: readonly NodeSample[];
}

/** Every acknowledged write adds one row to each node, which stays as a value or a tombstone until the node removes it. */
async function sampleOf(httpPort: number, load: Load): Promise<NodeSample> {
  const response = await fetch(`http://127.0.0.1:${httpPort}/metrics`, {
    signal: AbortSignal.timeout(30_000),
  });
  const metrics = await response.text();
  const metric = (name: string): number => {
    const found = new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, 'm').exec(metrics);
    if (found === null) throw new Error(`the node has no metric ${name}`);
    return Number(found[1]);
  };
  const rows = load.acknowledged - metric('dure_storage_removed_rows_total');
  return { rows, diskBytes: metric('dure_storage_disk_bytes') };
}

async function run(directory: string, load: Load): Promise<Sample[]> {
  const margin = flags['horizon-margin'];
  const settings = margin === undefined ? {} : { limits: { horizonMarginMs: margin } };
  const { respPorts, httpPorts } = await startNodes({ count: 3, directory, settings });
  for (let i = 0; i < connections; i++) load.connect(respPorts[i % respPorts.length]!);
  const samples: Sample[] = [];
  const began = performance.now();
  let printed = { ms: 0, acknowledged: 0 };
  for (let ms = 0; ms < endMs; ) {
    await sleep(sampleMs - ((performance.now() - began) % sampleMs), undefined, {
      signal: interrupted.signal,
    });
    if (load.failure !== undefined) throw load.failure;
    const nodes = await Promise.all(httpPorts.map((port) => sampleOf(port, load)));
    ms = performance.now() - began;
    samples.push({ ms, nodes });
    if (Math.floor(ms / printMs) === Math.floor(printed.ms / printMs)) continue;
    const perSecond = ((load.acknowledged - printed.acknowledged) * 1000) / (ms - printed.ms);
    const p99Ms = load.latencies.latency().p99Us / 1000;
    process.stdout.write(
      `${Math.round(ms / 1000)} s: ${Math.round(perSecond)} writes/s, p99 of a pipeline ${p99Ms.toFixed(0)} ms; ` +
        `rows ${nodes.map(({ rows }) => rows).join(' ')}; ` +
        `MiB on disk ${nodes.map(({ diskBytes }) => (diskBytes / 2 ** 20).toFixed(0)).join(' ')}\n`,
    );
    printed = { ms, acknowledged: load.acknowledged };
    load.latencies = new Latencies();
  }
  return samples;
}

/** Prints whether a figure has levelled off on every node, and returns that. */
function judge(samples: readonly Sample[], name: string, figure: keyof NodeSample): boolean {
  const peak = (node: number, quarter: number): number =>
    Math.max(
      ...samples
        .filter(({ ms }) => Math.min(3, Math.floor((4 * ms) / endMs)) === quarter)
        .map(({ nodes }) => nodes[node]![figure]),
    );
  const growth = samples[0]!.nodes.map((_, node) => peak(node, 3) / peak(node, 2));
  const isLevel = growth.every((factor) => factor > 0 && factor <= growthMax);
  process.stdout.write(
    `${name}: ${isLevel ? 'levelled off' : 'DID NOT LEVEL OFF'}; the peaks of the last quarter are ` +
      `${growth.map((factor) => factor.toFixed(2)).join(', ')} times those of the third\n`,
  );
  return isLevel;
}

const interrupted = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => interrupted.abort());
const directory = mkdtempSync(join(tmpdir(), 'dure-expiry-'));
const load = new Load();
try {
  const samples = await run(directory, load);
  const verdicts = [judge(samples, 'rows', 'rows'), judge(samples, 'size on disk', 'diskBytes')];
  if (load.failed > 0)
    process.stdout.write(
      `${load.failed} writes failed, and may be missing from the rows: ${load.firstError}\n`,
    );
  if (verdicts.includes(false)) process.exitCode = 1;
} catch (error) {
  process.stderr.write(`ended early: ${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
} finally {
  load.end();
  await endAll();
  rmSync(directory, { recursive: true, force: true });
}
