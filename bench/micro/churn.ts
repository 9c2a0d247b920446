/**
 * Whether anything piles up in a collection that is busy for hours: three nodes under a virtual clock (`stepped-nodes.ts`).
 *
 * `node bench/micro/churn.ts --work queue|board|scores|stream [--size N] [--commands N] [--rate PER_SECOND] [--underway N] [--tick MS] [--profile FILE]`
 *
 * It fills the collection, sends the commands, `--underway` at a time, and lets as much time pass as they take at `--rate`. For each tenth it
 * tells the processor time of a command (all nodes, with their work in the background), what one node stores, and the heap of all.
 * `--profile` writes a profile of the main thread, without the filling.
 */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { Session } from 'node:inspector/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Prng } from '../../src/base/prng.ts';
import type { EngineStorage } from '../../src/engine/storage.ts';
import { collectByGrowth, disablePretenuring } from '../../src/main/process/v8-tuning.ts';
import { SLOT_COUNT } from '../../src/ring/slots.ts';
import { slotStart } from '../../src/rows/key.ts';
import { isTombstone } from '../../src/rows/row.ts';
import { type Command, SteppedNodes } from './stepped-nodes.ts';

const { values: options } = parseArgs({
  options: {
    work: { type: 'string', default: 'queue' },
    size: { type: 'string' },
    commands: { type: 'string', default: '10000000' },
    rate: { type: 'string', default: '1000' },
    underway: { type: 'string', default: '100' },
    tick: { type: 'string', default: '20' },
    profile: { type: 'string' },
  },
});
const size = Number(options.size ?? (options.work === 'stream' ? 10_000 : 1_000_000));
const [rate, underway] = [Number(options.rate), Number(options.underway)];
const perFill = 500;
const scoreSpan = 1_000_000;
const value = 'v'.repeat(60);
const random = new Prng(2);

interface Work {
  /** Adds the elements of these numbers. */
  fill(places: readonly number[]): Command[];
  /** By how many there were before. */
  next(count: number): Command;
  /** Tells how many elements there are. */
  readonly length: Command;
}

const addToStream = (count: number): Command => [
  ...['XADD', 'key', 'MAXLEN', String(size), '*', 'field', `${value}${count}`],
];
const rescore = (score: number): Command => ['ZADD', 'key', String(score), `member:${random.below(size)}`];
const board: Omit<Work, 'next'> = {
  fill: (places) => [
    ['ZADD', 'key', ...places.flatMap((at) => [String(random.below(scoreSpan)), `member:${at}`])],
  ],
  length: ['ZCARD', 'key'],
};

const works: Readonly<Record<string, Work>> = {
  queue: {
    fill: (places) => [['LPUSH', 'key', ...places.map((at) => `${value}${at}`)]],
    next: (count) => (count % 2 === 0 ? ['LPUSH', 'key', `${value}${count}`] : ['RPOP', 'key']),
    length: ['LLEN', 'key'],
  },
  // Scores rise, so that members leave the front of the order, which is what is read.
  board: {
    ...board,
    next: (count) =>
      count % 2 === 0
        ? rescore(scoreSpan + count)
        : ['ZRANGE', 'key', String(random.below(scoreSpan)), '+inf', 'BYSCORE', 'LIMIT', '0', '10'],
  },
  scores: { ...board, next: () => rescore(random.below(scoreSpan)) },
  stream: { fill: (places) => places.map(addToStream), next: addToStream, length: ['XLEN', 'key'] },
};

function numbers(from: number, count: number): number[] {
  return Array.from({ length: count }, (_, i) => from + i);
}

function megabytes(bytes: number): string {
  return (bytes / 1e6).toFixed(1);
}

/** Rows, those of them without a value, megabytes of all, and of the files. */
function stored(storage: EngineStorage): (number | string)[] {
  let [rows, empty, bytes] = [0, 0, 0];
  for (let from = slotStart(0); ; ) {
    const entries = storage.readRange({ from, to: slotStart(SLOT_COUNT), limit: 1000 });
    if (entries.length === 0) return [rows, empty, megabytes(bytes), megabytes(storage.figures().bytesDisk)];
    for (const { key, value: row } of entries) {
      rows++;
      if (isTombstone(row)) empty++;
      bytes += key.length + row.length;
    }
    from = `${entries.at(-1)!.key}\0`;
  }
}

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

/** Megabytes that are in use. */
function heap(): string {
  collect();
  return megabytes(process.memoryUsage().heapUsed);
}

async function churn(nodes: SteppedNodes, work: Work): Promise<void> {
  const batches = Math.ceil(Number(options.commands) / 10 / underway);
  console.log('| minutes | µs a command | elements | rows | empty rows | rows, MB | files, MB | heap, MB |');
  let sent = 0;
  for (let tenth = 0; tenth < 10; tenth++) {
    const began = process.cpuUsage();
    for (let batch = 0; batch < batches; batch++, sent += underway) {
      await nodes.ask(numbers(sent, underway).map(work.next));
      await nodes.pass((underway * 1000) / rate);
    }
    const { user, system } = process.cpuUsage(began);
    const us = Math.round((user + system) / (batches * underway));
    const [length] = await nodes.ask([work.length]);
    const held = options.profile === undefined ? [...stored(nodes.storages[0]!), heap()] : [];
    console.log(`| ${[(sent / rate / 60).toFixed(1), us, length, ...held].join(' | ')} |`);
  }
}

async function profiled(file: string, run: () => Promise<void>): Promise<void> {
  const session = new Session();
  session.connect();
  await session.post('Profiler.enable');
  await session.post('Profiler.start');
  await run();
  writeFileSync(file, JSON.stringify((await session.post('Profiler.stop')).profile));
}

const work = works[options.work];
if (work === undefined) throw new Error(`--work is one of ${Object.keys(works).join(', ')}`);
disablePretenuring();
collectByGrowth();
const directory = mkdtempSync(join(tmpdir(), 'dure-churn-'));
const nodes = new SteppedNodes(directory, Number(options.tick));
try {
  await nodes.start();
  for (let from = 0; from < size; from += perFill) {
    await nodes.ask(work.fill(numbers(from, Math.min(perFill, size - from))));
    await nodes.pass(20);
  }
  // The next replica catches up with the collection.
  await nodes.pass(30_000);
  if (options.profile === undefined) await churn(nodes, work);
  else await profiled(options.profile, () => churn(nodes, work));
  console.log(`\nthe oldest horizon is ${Math.round(nodes.horizonAgeMs / 60_000)} minutes behind`);
  for (const [event, times] of nodes.warnings) console.log(`logged ${times} times: ${event}`);
} finally {
  await nodes.close();
  rmSync(directory, { recursive: true, force: true });
}
