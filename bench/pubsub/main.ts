/**
 * What PUBLISH costs beside Redis: one publisher, many subscribers, on three nodes of Dure and on one redis-server.
 *
 * `node bench/pubsub/main.ts [--subscribers 1000] [--pipeline 16] [--seconds 4] [--rounds 3] [--bytes 100]`
 *
 * The publisher keeps a number of PUBLISH under way; subscribers only count bytes. The systems take turns, round by round.
 * Beside them a client asks GET, one at a time: how long it waits says whether a flood holds up others. Where the cores
 * are shared with the load, the servers' processor time a message is the figure to trust.
 */

import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { startNodes } from '../cluster/dure-nodes.ts';
import { Latencies } from '../cluster/latency.ts';
import {
  ask,
  cpuTime,
  endAll,
  endStarted,
  freePort,
  start,
  type TestProcess,
  until,
} from '../cluster/processes.ts';

const { values: flags } = parseArgs({
  options: {
    subscribers: { type: 'string', default: '1000' },
    pipeline: { type: 'string', default: '16' },
    seconds: { type: 'string', default: '4' },
    rounds: { type: 'string', default: '3' },
    bytes: { type: 'string', default: '100' },
    profile: { type: 'boolean', default: false },
  },
});

const host = '127.0.0.1';
const subscriberCount = Number(flags.subscribers);
const command = (...words: readonly string[]): string =>
  `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
const payload = 'm'.repeat(Number(flags.bytes));
const publish = command('PUBLISH', 'channel', payload);
const messageBytes = command('message', 'channel', payload).length;

interface System {
  readonly name: string;
  readonly ports: readonly number[];
  readonly processes: readonly TestProcess[];
}

interface Run {
  readonly perSecond: number;
  readonly serverUs: number;
  readonly getP50Us: number;
  readonly getP99Us: number;
}

/** Bytes that subscribers got; all read into one buffer, since nobody looks at it. */
let received = 0;
const buffer = Buffer.alloc(256 * 1024);

function subscriber(port: number): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect({
      port,
      host,
      onread: {
        buffer,
        callback: (length) => {
          received += length;
          resolve(socket);
          return true;
        },
      },
    });
    socket.on('error', reject);
    socket.write(command('SUBSCRIBE', 'channel'));
  });
}

/** Sends again for each answer, until the time is up. @returns how many answers came */
function talk(
  port: number,
  request: string,
  underWay: number,
  untilMs: number,
  answered: (ms: number) => void,
): Promise<number> {
  return new Promise((resolve, reject) => {
    const sentAt: number[] = [];
    let count = 0;
    const socket = connect({ port, host, noDelay: true }, () => send(underWay));
    const send = (times: number): void => {
      socket.write(request.repeat(times));
      for (let i = 0; i < times; i++) sentAt.push(performance.now());
    };
    socket.on('error', reject);
    socket.on('data', (chunk) => {
      let answers = 0;
      for (const byte of chunk) if (byte === 0x0a) answers++;
      count += answers;
      const now = performance.now();
      for (const at of sentAt.splice(0, answers)) answered(now - at);
      if (now < untilMs) send(answers);
      else if (sentAt.length === 0) {
        socket.destroy();
        resolve(count);
      }
    });
  });
}

async function measure({ ports, processes }: System, ms: number): Promise<Run> {
  const opened: Socket[] = [];
  for (let at = 0; at < subscriberCount; at++) opened.push(await subscriber(ports[at % ports.length]!));
  received = 0;
  const before = cpuTime(processes)!;
  const beganAt = performance.now();
  const seen = new Latencies();
  const port = ports[0]!;
  const [published] = await Promise.all([
    talk(port, publish, Number(flags.pipeline), beganAt + ms, () => {}),
    talk(port, command('GET', 'k'), 1, beganAt + ms, (took) => seen.record(took * 1000)),
  ]);
  const expected = published * subscriberCount * messageBytes;
  const deadline = performance.now() + 10_000;
  while (received < expected && performance.now() < deadline)
    await new Promise((done) => setTimeout(done, 1));
  if (received !== expected) throw new Error(`${received} bytes of ${expected} came`);
  const seconds = (performance.now() - beganAt) / 1000;
  const after = cpuTime(processes)!;
  for (const socket of opened) socket.destroy();
  const serverMs = after.userMs + after.systemMs - before.userMs - before.systemMs;
  const { p50Us, p99Us } = seen.latency();
  return {
    perSecond: published / seconds,
    serverUs: (serverMs * 1000) / published,
    getP50Us: p50Us,
    getP99Us: p99Us,
  };
}

async function startRedis(directory: string): Promise<System> {
  const port = await freePort();
  mkdirSync(directory);
  const args = ['--port', String(port), '--bind', host, '--dir', directory, '--save', ''];
  const server = start('redis', 'redis-server', args, join(directory, 'output.txt'));
  await until([server], async () => (await ask(port, 'PING')) === '+PONG');
  return { name: 'Redis, 1 server', ports: [port], processes: [server] };
}

const median = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)]!;

async function main(): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'dure-bench-pubsub-'));
  try {
    const nodes = await startNodes({ count: 3, directory, isProfiled: flags.profile });
    const dure = { name: 'Dure, 3 nodes', ports: nodes.respPorts, processes: nodes.processes };
    const systems: readonly System[] = [await startRedis(join(directory, 'redis')), dure];
    const runs = systems.map((): Run[] => []);
    for (let round = -1; round < Number(flags.rounds); round++) {
      for (const [at, system] of systems.entries()) {
        const run = await measure(system, round < 0 ? 1000 : Number(flags.seconds) * 1000);
        if (round >= 0) runs[at]!.push(run);
      }
    }
    console.log(
      `${subscriberCount} subscribers, ${flags.pipeline} PUBLISH under way, ${payload.length} bytes`,
    );
    console.log('                  PUBLISH/s   deliveries/s   server CPU µs/PUBLISH   GET p50, p99 ms');
    const medians = runs.map((own) => ({
      perSecond: median(own.map((run) => run.perSecond)),
      serverUs: median(own.map((run) => run.serverUs)),
      p50: median(own.map((run) => run.getP50Us)) / 1000,
      p99: median(own.map((run) => run.getP99Us)) / 1000,
    }));
    for (const [at, { perSecond, serverUs, p50, p99 }] of medians.entries()) {
      const cells = [perSecond.toFixed(0), (perSecond * subscriberCount).toFixed(0), serverUs.toFixed(0)];
      const latency = `${p50.toFixed(1)}, ${p99.toFixed(1)}`;
      console.log(
        `${systems[at]!.name.padEnd(16)} ${cells.map((cell) => cell.padStart(13)).join(' ')}   ${latency}`,
      );
    }
    const [redis, ours] = medians as [(typeof medians)[0], (typeof medians)[0]];
    const ratio = (ours.perSecond / redis.perSecond).toFixed(2);
    console.log(
      `Dure/Redis: ${ratio} × the throughput, ${(ours.serverUs / redis.serverUs).toFixed(1)} × the CPU`,
    );
    if (flags.profile) console.log(`profiles: ${directory}`);
  } finally {
    await endStarted();
    if (!flags.profile) rmSync(directory, { recursive: true, force: true });
  }
}

process.on('SIGINT', () => void endAll());
await main();
