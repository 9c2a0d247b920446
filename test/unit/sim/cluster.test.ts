/** Simulated machines: a slow CPU, chains of iterations, and a graceful stop. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { drawPlan } from '../../../sim/plans/plan.ts';
import { simMembers, simOptions } from '../../../sim/run.ts';
import { CHAINED_ITERATIONS_MAX, Cluster, type SimulatedNode } from '../../../sim/world/cluster.ts';
import { DISK_PROFILE_IDLE } from '../../../sim/world/disk.ts';
import { Schedule } from '../../../sim/world/schedule.ts';
import { Trace } from '../../../sim/world/trace.ts';

const openedAtMs = 1000;

interface Fixture {
  readonly schedule: Schedule;
  readonly cluster: Cluster;
  /** The times at which inputs were handled, in milliseconds. */
  readonly handled: number[];
}

/**
 * Starts one machine with an idle node, and runs until its storage is open.
 * @param hasWork called on each tick and at the end of each iteration; true requests an iteration
 */
function newFixture(hasWork = (): boolean => false): Fixture {
  const schedule = new Schedule();
  const plan = { ...drawPlan(1, {}), nodes: 1, n: 1, r: 1, w: 1 };
  const handled: number[] = [];
  const config = {
    seed: 1,
    ids: simMembers(1).map((member) => member.id),
    clocks: [{ skewMs: 0, driftPpm: 0 }],
    network: plan.network,
    disk: { ...DISK_PROFILE_IDLE, tickUs: 1_000_000_000 },
    optionsOf: (index: number) => simOptions(plan, index),
    tickUs: 1_000_000_000,
    iterationUs: 0,
  };
  const cluster = new Cluster(schedule, new Trace(), config, (_options, { eventLoop }) => {
    const step = (): void => {
      if (hasWork()) eventLoop.wake();
    };
    return {
      start: (done: () => void) => done(),
      tick: step,
      endIteration: step,
    } as unknown as SimulatedNode;
  });
  cluster.start(0);
  schedule.runUntil(openedAtMs * 1000);
  return { schedule, cluster, handled };
}

describe('a slow machine', () => {
  it('handles its inputs one at a time and in order, and returns to full speed when the fault ends', () => {
    const { schedule, cluster, handled } = newFixture();
    const input = () =>
      cluster.input(cluster.machines[0]!, () => void handled.push(schedule.now / 1000 - openedAtMs));
    input();
    cluster.slowCpu(0, 5000);
    for (let i = 0; i < 3; i++) input();
    schedule.runUntil(openedAtMs * 1000 + 12_000);
    assert.deepEqual(handled, [0, 5, 10]);
    cluster.slowCpu(0, 0);
    input();
    assert.equal(handled.length, 3, 'queued inputs go first');
    schedule.runUntil(openedAtMs * 1000 + 20_000);
    assert.deepEqual(handled, [0, 5, 10, 15, 15]);
    input();
    assert.deepEqual(handled, [0, 5, 10, 15, 15, 20]);
  });

  it('lags by at most 0.6 s, and loses its queued inputs when it crashes', () => {
    const { schedule, cluster, handled } = newFixture();
    const input = () =>
      cluster.input(cluster.machines[0]!, () => void handled.push(schedule.now / 1000 - openedAtMs));
    cluster.slowCpu(0, 10_000);
    for (let i = 0; i < 500; i++) input();
    schedule.runUntil(openedAtMs * 1000 + 700_000);
    assert.equal(handled.length, 500);
    assert.ok(handled.at(-1)! <= 620);
    for (let i = 0; i < 5; i++) input();
    cluster.crash(0);
    cluster.start(0);
    schedule.runUntil(openedAtMs * 1000 + 2_000_000);
    assert.equal(handled.length, 500);
  });

  it('keeps its queued inputs while it is frozen', () => {
    const { schedule, cluster, handled } = newFixture();
    const input = () =>
      cluster.input(cluster.machines[0]!, () => void handled.push(schedule.now / 1000 - openedAtMs));
    cluster.slowCpu(0, 10_000);
    for (let i = 0; i < 3; i++) input();
    schedule.runUntil(openedAtMs * 1000 + 15_000);
    cluster.freeze(0);
    schedule.runUntil(openedAtMs * 1000 + 100_000);
    assert.deepEqual(handled, [10]);
    cluster.thaw(0);
    schedule.runUntil(openedAtMs * 1000 + 200_000);
    assert.equal(handled.length, 3);
    assert.ok(handled[1]! >= 100);
  });
});

describe('a chain of iterations without an input', () => {
  function faultsOf(iterations: number): readonly string[] {
    let left = 0;
    const { cluster } = newFixture(() => left-- > 0);
    left = iterations;
    cluster.input(cluster.machines[0]!, (node) => node.tick());
    return cluster.faults;
  }

  it('may list 200 keys with pages of one key and reads of one row', () => {
    assert.deepEqual(faultsOf(200 * 200), []);
  });

  it('is reported as endless only beyond the limit', () => {
    assert.deepEqual(faultsOf(CHAINED_ITERATIONS_MAX), []);
    assert.match(faultsOf(CHAINED_ITERATIONS_MAX + 1).join(), /iterations in a row/);
  });
});

describe('a stopped machine', () => {
  it('stores its last event-loop iteration, and then cannot write to its closed storage (seed 302912)', () => {
    const schedule = new Schedule();
    const plan = { ...drawPlan(1, {}), nodes: 1, n: 1, r: 1, w: 1 };
    const written: number[] = [];
    let write = (_iteration: number): void => {};
    let iterations = 0;
    const config = {
      seed: 1,
      ids: simMembers(1).map((member) => member.id),
      clocks: [{ skewMs: 0, driftPpm: 0 }],
      network: plan.network,
      disk: DISK_PROFILE_IDLE,
      optionsOf: (index: number) => simOptions(plan, index),
      tickUs: 1_000_000_000,
      iterationUs: 0,
    };
    const cluster = new Cluster(schedule, new Trace(), config, (_options, ports) => {
      write = (iteration) => {
        written.push(iteration);
        const batch = [{ key: 'k' as never, value: new Uint8Array([iteration]) }];
        ports.storage.write(batch, 'interval', () => {});
      };
      const node = {
        start: (done: () => void) => done(),
        drain: () => {},
        stats: () => ({ requestsInFlight: 0 }),
        stop: () => {},
        isShutdownAcknowledged: true,
        tick: () => {},
        endIteration: () => write(++iterations),
      };
      return node as unknown as SimulatedNode;
    });
    cluster.start(0);
    const machine = cluster.machines[0]!;
    const reported: number[] = [];
    machine.disk.onEntry = (_key, value) => void reported.push(value![0]!);
    cluster.slowCpu(0, 1000);
    cluster.stop(0);
    cluster.stop(0);
    while (machine.isLoopRunning && schedule.now < 500_000) schedule.runUntil(schedule.now + 10);
    const upToLast = [...written];
    assert.ok(upToLast.length > 0);
    cluster.slowCpu(0, 0);
    cluster.input(machine, () => {
      assert.throws(() => write(9), /closed engine/);
    });
    schedule.runUntil(1_000_000);
    assert.deepEqual(
      reported,
      upToLast,
      'the last iteration is on the disk, and was reported to the disk monitor',
    );
    assert.deepEqual(
      [...machine.disk.entries()].map(([, value]) => value[0]),
      upToLast.slice(-1),
    );
    assert.deepEqual(cluster.faults, []);
  });
});
