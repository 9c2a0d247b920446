/**
 * What a command on a collection costs as the collection grows: three nodes on this machine, one client with 16 commands under way.
 *
 * `node bench/micro/collections.ts [--sizes 20,1000,10000,100000] [--commands N] [--churn TIMES] [--watch SECONDS] [--source CHECKOUT] [--json FILE]`
 *
 * For each size it fills a list, a sorted set, a hash and a stream (of 10,000 at most), and then tells of each command the median time of its
 * answer and the processor time that it took on all three nodes together, in microseconds. It replaces all that the list holds `--churn` times,
 * the stream four times as often and the sorted set once, and measures again. At last it deletes the list and lets the sorted set expire, and tells
 * the time to the answer and the longest turn of any node in the `--watch` seconds from then on.
 */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { utf8Bytes } from '../../src/base/bytes.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import { ErrorReply, type RespValue } from '../../src/resp/value.ts';
import { startNodes } from '../cluster/dure-nodes.ts';
import { cpuTime, endStarted, type TestProcess, until } from '../cluster/processes.ts';

const perFill = 500;
/** Commands that are sent before the first one is answered. */
const underway = 16;
const streamMax = 10_000;
/** A stream is short, so it is replaced so many times more often than the others. */
const streamChurn = 4;
const value = 'v'.repeat(60);

class Client {
  readonly #socket: Socket;
  readonly #parser = new ReplyParser();
  readonly #waiting: ((reply: RespValue) => void)[] = [];

  constructor(port: number) {
    this.#socket = connect(port, '127.0.0.1').setNoDelay();
    this.#socket.on('data', (chunk) => {
      this.#parser.push(chunk);
      for (let reply = this.#parser.next(); reply !== undefined; reply = this.#parser.next())
        this.#waiting.shift()!(reply);
    });
  }

  async ask(...args: readonly string[]): Promise<RespValue> {
    const answered = new Promise<RespValue>((resolve) => {
      this.#waiting.push(resolve);
    });
    this.#socket.write(
      utf8Bytes(`*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join('')}`),
    );
    const reply = await answered;
    if (reply instanceof ErrorReply) throw new Error(`${args[0]}: ${reply.message}`);
    return reply;
  }

  end(): void {
    this.#socket.destroy();
  }
}

interface Measured {
  readonly size: number;
  readonly command: string;
  readonly medianUs: number;
  readonly cpuUs: number;
  readonly isChurned: boolean;
}

/** One command, and the time after it. */
interface Watched {
  readonly size: number;
  readonly command: string;
  readonly answerUs: number;
  /** Of the main threads, until the answer. */
  readonly answerCpuUs: number;
  readonly longestTurnUs: number;
  /** Of all threads, while they were watched. */
  readonly afterCpuMs: number;
}

function cpuMs(nodes: readonly TestProcess[]): number {
  const { userMs, systemMs } = cpuTime(nodes) ?? { userMs: 0, systemMs: 0 };
  return userMs + systemMs;
}

/** Finer than `cpuMs`, which counts hundredths of a second. */
function mainThreadsUs(nodes: readonly TestProcess[]): number {
  const nanoseconds = ({ child }: TestProcess): number =>
    Number.parseInt(readFileSync(`/proc/${child.pid}/schedstat`, 'latin1'), 10);
  return nodes.reduce((sum, node) => sum + nanoseconds(node), 0) / 1000;
}

/** Begins or ends the watch of `turn-watch.ts`. @returns the longest turn of any node, microseconds */
async function switchWatch(nodes: readonly TestProcess[]): Promise<number> {
  const told = ({ logFile }: TestProcess): number[] =>
    [...readFileSync(logFile, 'utf8').matchAll(/^longest turn: (\d+)\n/gm)].map(([, us]) => Number(us));
  const before = told(nodes[0]!).length;
  for (const { child } of nodes) child.kill('SIGUSR2');
  await until(nodes, async () => nodes.every((node) => told(node).length > before));
  return Math.max(...nodes.map((node) => told(node).at(-1)!));
}

function addToStream(size: number, count: number): readonly string[] {
  const length = String(Math.min(size, streamMax));
  return ['XADD', `stream:${size}`, 'MAXLEN', length, '*', 'field', `${value}${count}`];
}

/** Commands by name, from how many there were before. */
function commandsFor(size: number): Readonly<Record<string, (count: number) => readonly string[]>> {
  const member = (count: number): string => `member:${(count * 7919) % size}`;
  return {
    // In turn, so that the list keeps its size.
    'LPUSH, RPOP': (count) =>
      count % 2 === 0 ? ['LPUSH', `list:${size}`, `${value}${count}`] : ['RPOP', `list:${size}`],
    LLEN: () => ['LLEN', `list:${size}`],
    ZADD: (count) => ['ZADD', `board:${size}`, String((count * 104729) % 1_000_000), member(count)],
    'ZRANGE BYSCORE LIMIT 0 10': (count) => [
      ...[
        'ZRANGE',
        `board:${size}`,
        String((count * 104729) % 1_000_000),
        '+inf',
        'BYSCORE',
        'LIMIT',
        '0',
        '10',
      ],
    ],
    ZRANK: (count) => ['ZRANK', `board:${size}`, member(count)],
    ZCARD: () => ['ZCARD', `board:${size}`],
    HSET: (count) => ['HSET', `hash:${size}`, member(count), `${value}${count}`],
    HGET: (count) => ['HGET', `hash:${size}`, member(count)],
    'XADD MAXLEN': (count) => addToStream(size, count),
    'XRANGE - + COUNT 10': () => ['XRANGE', `stream:${size}`, '-', '+', 'COUNT', '10'],
    XLEN: () => ['XLEN', `stream:${size}`],
  };
}

/** The numbers below `size`, some at a time. */
function* batches(size: number, perBatch: number): Generator<number[]> {
  for (let from = 0; from < size; from += perBatch)
    yield Array.from({ length: Math.min(perBatch, size - from) }, (_, i) => from + i);
}

async function push(client: Client, size: number, places: readonly number[]): Promise<void> {
  await client.ask('LPUSH', `list:${size}`, ...places.map((at) => `${value}${at}`));
}

async function addMembers(client: Client, size: number, places: readonly number[]): Promise<void> {
  await client.ask(
    ...['ZADD', `board:${size}`],
    ...places.flatMap((at) => [String((at * 7919) % 1_000_000), `member:${at}`]),
  );
}

async function fillStream(client: Client, size: number): Promise<void> {
  for (const places of batches(Math.min(size, streamMax), 100))
    await Promise.all(places.map((at) => client.ask(...addToStream(size, at))));
}

async function fill(client: Client, size: number): Promise<void> {
  for (const places of batches(size, perFill)) {
    await push(client, size, places);
    await addMembers(client, size, places);
    await client.ask('HSET', `hash:${size}`, ...places.flatMap((at) => [`member:${at}`, `${value}${at}`]));
  }
  await fillStream(client, size);
}

/** Replaces every element of the list and the stream, and of the sorted set if asked, a tenth at a time at most. */
async function churn(client: Client, size: number, withBoard: boolean): Promise<void> {
  for (const places of batches(size, Math.min(perFill, Math.ceil(size / 10)))) {
    await client.ask('RPOP', `list:${size}`, String(places.length));
    await push(client, size, places);
    if (!withBoard) continue;
    await client.ask('ZREM', `board:${size}`, ...places.map((at) => `member:${at}`));
    await addMembers(client, size, places);
  }
  for (let i = 0; i < streamChurn; i++) await fillStream(client, size);
}

/** @returns the time of each answer, milliseconds */
async function askMany(
  client: Client,
  args: (count: number) => readonly string[],
  from: number,
  to: number,
): Promise<number[]> {
  const times: number[] = [];
  let sent = from;
  const askOn = async (): Promise<void> => {
    while (sent < to) {
      const began = performance.now();
      await client.ask(...args(sent++));
      times.push(performance.now() - began);
    }
  };
  await Promise.all(Array.from({ length: underway }, askOn));
  return times;
}

async function measure(
  client: Client,
  nodes: readonly TestProcess[],
  size: number,
  count: number,
  isChurned: boolean,
): Promise<Measured[]> {
  const measured: Measured[] = [];
  for (const [command, args] of Object.entries(commandsFor(size))) {
    // As many before, so that the code is compiled.
    await askMany(client, args, 0, count);
    const before = cpuMs(nodes);
    const times = await askMany(client, args, count, 2 * count);
    const cpuUs = Math.round(((cpuMs(nodes) - before) * 1000) / count);
    times.sort((a, b) => a - b);
    const medianUs = Math.round(times[count >> 1]! * 1000);
    measured.push({ size, command, medianUs, cpuUs, isChurned });
    console.log(`${command.padEnd(28)} ${medianUs} µs, processor ${cpuUs} µs`);
  }
  return measured;
}

/** The first changes nothing: it shows what the nodes do in any case. */
async function measureRemoval(
  client: Client,
  nodes: readonly TestProcess[],
  size: number,
  seconds: number,
): Promise<Watched[]> {
  const watched: Watched[] = [];
  for (const [command, key, ...rest] of [
    ['EXISTS', `list:${size}`],
    ['DEL', `list:${size}`],
    ['EXPIRE', `board:${size}`, '1'],
  ] as const) {
    await switchWatch(nodes);
    const [before, mainBefore, began] = [cpuMs(nodes), mainThreadsUs(nodes), performance.now()];
    await client.ask(command, key, ...rest);
    const answerUs = Math.round((performance.now() - began) * 1000);
    const answerCpuUs = Math.round(mainThreadsUs(nodes) - mainBefore);
    // Somebody goes on asking for the key, and so meets it when it has expired.
    let isThere = true;
    while (performance.now() - began < seconds * 1000 || (isThere && command !== 'EXISTS')) {
      await delay(100);
      isThere = Number(await client.ask(key.startsWith('list') ? 'LLEN' : 'ZCARD', key)) > 0;
    }
    const afterCpuMs = cpuMs(nodes) - before;
    const longestTurnUs = await switchWatch(nodes);
    watched.push({ size, command, answerUs, answerCpuUs, longestTurnUs, afterCpuMs });
    console.log(
      `${command.padEnd(28)} ${answerUs} µs, processor ${answerCpuUs} µs; then longest turn ${longestTurnUs} µs, processor ${afterCpuMs} ms`,
    );
  }
  return watched;
}

/** Does something that takes long, and tells how long. */
async function timed(what: string, nodes: readonly TestProcess[], work: () => Promise<void>): Promise<void> {
  const [before, began] = [cpuMs(nodes), performance.now()];
  await work();
  console.log(
    `\n${what} in ${Math.round(performance.now() - began)} ms, processor ${cpuMs(nodes) - before} ms`,
  );
}

const { values: options } = parseArgs({
  options: {
    sizes: { type: 'string', default: '20,1000,10000,100000' },
    commands: { type: 'string', default: '1000' },
    churn: { type: 'string', default: '3' },
    watch: { type: 'string', default: '5' },
    source: { type: 'string' },
    json: { type: 'string' },
  },
});

const turnWatch = new URL('turn-watch.ts', import.meta.url);
process.env.NODE_OPTIONS = `${process.env.NODE_OPTIONS ?? ''} --import=${turnWatch.href}`;

const directory = mkdtempSync(join(tmpdir(), 'dure-collections-'));
try {
  const { source } = options;
  // On a busy machine one write of many thousands misses the usual deadline.
  const settings = { storage: { durability: 'interval' }, limits: { requestTimeoutMs: 20_000 } };
  const { respPorts, processes } = await startNodes({
    ...{ count: 3, directory, settings },
    ...(source === undefined ? {} : { source }),
  });
  const client = new Client(respPorts[0]!);
  const all: (Measured | Watched)[] = [];
  const [count, times] = [Number(options.commands), Number(options.churn)];
  for (const size of options.sizes.split(',').map(Number)) {
    await switchWatch(processes);
    await timed(`${size} elements, filled`, processes, () => fill(client, size));
    console.log(`longest turn meanwhile ${await switchWatch(processes)} µs`);
    all.push(...(await measure(client, processes, size, count, false)));
    for (let time = 1; time <= times; time++)
      await timed(`${size} elements, replaced (${time} of ${times})`, processes, () =>
        churn(client, size, time === 1),
      );
    if (times > 0) all.push(...(await measure(client, processes, size, count, true)));
    all.push(...(await measureRemoval(client, processes, size, Number(options.watch))));
  }
  client.end();
  if (options.json !== undefined) writeFileSync(options.json, JSON.stringify(all, undefined, 2));
} finally {
  await endStarted();
  rmSync(directory, { recursive: true, force: true });
}
