/**
 * The jobs of a suite, in the order in which they run: filling, then each workload's warm-up and rounds.
 *
 * A transaction over several groups leaves its partitions lent to the wide leader, which changes the path of all their
 * keys (docs/internals/wide-requests.md). So no job spans slots until every single-slot workload has finished all its rounds.
 */

import { fillingOf, spansSlots } from '../load/commands.ts';
import type { LoadJob } from '../load/job.ts';
import type { System } from '../systems/system.ts';
import type { Workload } from './suites.ts';

export interface ScheduleOptions {
  /** Rounds are drained (`LoadJob.isDrained`), and filling does not warm each node's cache. */
  readonly isQuick: boolean;
  readonly rounds: number;
  readonly measureMs: number;
  readonly warmUpMs: number;
  readonly firstWarmUpMs: number;
  readonly connections: number;
  readonly isRouted: boolean;
  readonly keys: number;
  readonly valueBytes: number;
}

export interface Step {
  readonly system: System;
  readonly workload: Workload;
  /** The number of a measured round, from 1, or the purpose of an unmeasured job. */
  readonly phase: number | 'fill' | 'borrow' | 'warm-up';
  readonly job: LoadJob;
}

/** Warm-ups alternate too, so that no system enters its rounds after a long idle time. */
const warmUpSliceMsMax = 4000;

const isDure = ({ name }: System): boolean => name === 'dure' || name === 'before';

export function schedule(
  systems: readonly System[],
  workloads: readonly Workload[],
  options: ScheduleOptions,
): Step[] {
  const { isQuick, connections, measureMs } = options;
  const steps: Step[] = [];

  const add = (system: System, workload: Workload, phase: Step['phase'], changes?: Partial<LoadJob>) => {
    const { operation, pipeline, keys = options.keys, valueBytes = options.valueBytes } = workload;
    const { protocol, targets, waitReplicas, waitsForFsync } = system;
    const job: LoadJob = {
      ...{ protocol, targets, waitReplicas, operation, pipeline, connections, keys, valueBytes, measureMs },
      waitsForFsync,
      firstKey: Math.max(keys, options.keys) * (workload.keyRange ?? 0),
      isOnce: false,
      isDrained: isQuick,
      // The other systems have a single target.
      isRouted: options.isRouted && isDure(system),
      warmUpMs: isQuick ? 0 : Math.min(1000, measureMs / 3),
      // All systems get the same keys in a round, and no workload repeats the sequence of another.
      seed: 1 + workloads.indexOf(workload) * (options.rounds + 1) + (typeof phase === 'number' ? phase : 0),
      ...changes,
    };
    steps.push({ system, workload, phase, job });
  };

  const addRounds = (workload: Workload) => {
    const isFirst = steps.every(({ phase }) => typeof phase !== 'number');
    const ownMs = options.warmUpMs * (workload.warmUpFactor ?? 1);
    const totalMs = isFirst ? options.firstWarmUpMs : ownMs;
    const slices = isQuick ? Math.ceil(totalMs / warmUpSliceMsMax) : 1;
    for (let slice = 0; slice < slices; slice += 1) {
      for (const system of systems) {
        // Only Dure has a JIT compiler. Negative seeds differ from those of all rounds.
        const common = { measureMs: 100, seed: -1 - slice };
        add(system, workload, 'warm-up', isDure(system) ? { ...common, warmUpMs: totalMs / slices } : common);
      }
    }
    // The first system of a round is at a disadvantage.
    for (let round = 1; round <= options.rounds; round += 1)
      for (const system of round % 2 === 1 ? systems : systems.toReversed()) add(system, workload, round);
  };

  const once = { isOnce: true, isRouted: false, firstKey: 0, pipeline: 4 };
  const crossSlot = workloads.filter(({ operation }) => spansSlots(operation));
  const reader = workloads.find(({ operation }) => fillingOf(operation) !== undefined) ?? crossSlot[0];
  if (reader !== undefined) {
    const operation = spansSlots(reader.operation) ? 'get' : reader.operation;
    for (const system of systems) {
      add(system, reader, 'fill', { ...once, operation: fillingOf(operation)! });
      for (const target of isQuick ? [] : system.targets)
        add(system, reader, 'fill', { ...once, operation, targets: [target] });
    }
  }
  for (const workload of workloads) if (!crossSlot.includes(workload)) addRounds(workload);
  // Release 0.3.0, which `--before` may name, borrows slots even to read them. No round should pay for that.
  if (crossSlot[0] !== undefined)
    for (const system of systems)
      add(system, crossSlot[0], 'borrow', { ...once, operation: 'mget', pipeline: 1 });
  for (const workload of crossSlot) addRounds(workload);
  return steps;
}
