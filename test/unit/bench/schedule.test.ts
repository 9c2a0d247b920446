/** The order and the keys of the quick benchmark's jobs, checked on the bytes that the load generator would send. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type ScheduleOptions, schedule } from '../../../bench/cluster/schedule.ts';
import { SUITES } from '../../../bench/cluster/suites.ts';
import type { LoadJob } from '../../../bench/load/job.ts';
import { Random32, Requests, values } from '../../../bench/load/requests.ts';
import { type System, target } from '../../../bench/systems/system.ts';
import { slotOf } from '../../../src/ring/slots.ts';

const { workloads } = SUITES.find(({ name }) => name === 'commands')!;

const systems = (['dure', 'before'] as const).map(
  (name): System => ({
    name,
    label: name,
    protocol: 'resp',
    targets: [target(1)],
    waitReplicas: 0,
    processes: [],
  }),
);

const options: ScheduleOptions = {
  isQuick: true,
  rounds: 4,
  measureMs: 500,
  warmUpMs: 1000,
  firstWarmUpMs: 8000,
  connections: 1,
  isRouted: false,
  keys: 20,
  valueBytes: 4,
};

/** The whole suite, in either order, and each workload alone. */
const selections = [workloads, workloads.toReversed(), ...workloads.map((workload) => [workload])];

/** The schedules repeat the same jobs many times. */
const keysByJob = new Map<string, string[][]>();

/** Returns the keys of each operation of a job that visits all its keys in turn. */
function transactionFunctionsOf(job: LoadJob): string[][] {
  // The keys do not depend on the seed, because they are visited in turn.
  return keysByJob.getOrInsertComputed(JSON.stringify({ ...job, seed: 0 }), () => sentKeysOf(job));
}

function sentKeysOf(job: LoadJob): string[][] {
  const requests = new Requests(job, values(job.valueBytes, job.seed), new Random32(job.seed), '');
  let drawn = 0;
  const next = () => requests.next(1, () => drawn++ % job.keys, 1).toString('latin1');
  return Array.from({ length: job.keys }, () => next().match(/[a-z]{3}:\d{12}/g) ?? []);
}

const isCrossSlot = (job: LoadJob): boolean =>
  transactionFunctionsOf(job).some((keys) => new Set(keys.map((key) => slotOf(key))).size > 1);

test('MGET and MULTI span slots, and no other workload does', () => {
  const crossing = schedule(systems, workloads, options).filter(({ job }) => isCrossSlot(job));
  assert.deepEqual(
    [...new Set(crossing.map(({ workload }) => workload.name))],
    ['MGET', 'MGET x16', 'MULTI', 'MULTI x16'],
  );
});

test('no single-slot job follows a job that leaves slots lent, on either side', () => {
  for (const selection of selections) {
    for (const isQuick of [true, false]) {
      const lenders = new Set<System>();
      for (const { system, workload, phase, job } of schedule(systems, selection, { ...options, isQuick })) {
        if (isCrossSlot(job)) lenders.add(system);
        else assert.ok(!lenders.has(system), `${system.name}, ${workload.name}, ${phase}`);
      }
    }
  }
});

test('the slots are borrowed before any cross-slot workload starts', () => {
  for (const selection of selections) {
    const crossing = schedule(systems, selection, options).filter(({ job }) => isCrossSlot(job));
    for (const [first] of Map.groupBy(crossing, ({ system }) => system).values())
      assert.deepEqual([first!.phase, first!.job.isOnce], ['borrow', true]);
  }
});

test('reads find filled keys, and each write workload has keys of its own', () => {
  for (const selection of selections) {
    const writers = new Map<string, string>();
    for (const { system, workload, phase, job } of schedule(systems, selection, options)) {
      const writer = phase === 'fill' && job.isOnce ? 'fill' : workload.name;
      for (const key of transactionFunctionsOf(job).flat()) {
        const id = `${system.name} ${key}`;
        if (job.operation === 'get' || job.operation === 'mget') assert.equal(writers.get(id), 'fill', id);
        else {
          assert.equal(writers.get(id) ?? writer, writer, id);
          writers.set(id, writer);
        }
      }
    }
  }
});

test('the sides alternate, with the same job in a round and a new seed in the next', () => {
  const rounds = schedule(systems, workloads, options).filter(({ phase }) => typeof phase === 'number');
  for (const own of Map.groupBy(rounds, ({ workload }) => workload).values()) {
    assert.equal(own.map(({ system }) => system.name[0]).join(''), 'dbbddbbd');
    for (let at = 0; at < own.length; at += 2) assert.deepEqual(own[at]!.job, own[at + 1]!.job);
  }
  assert.equal(new Set(rounds.map(({ job }) => job.seed)).size, workloads.length * options.rounds);
});
