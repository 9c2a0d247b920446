/**
 * Parses a node's metrics, and derives its load from two successive readings.
 *
 * Counters only increase, so the load is the difference between readings. A lower value means that the
 * process restarted, and the load is unknown until the next reading. The elapsed time comes from the reported
 * uptime, so a delayed response does not distort rates.
 */

import { BOTTLENECK_CODES, type BottleneckCode } from '../node/api/status.ts';
import { machineOf } from '../ring/machines.ts';
import type { NodeLoad } from './load.ts';

/** A cumulative histogram bucket: the number of observations at or below `bound`. */
export interface Bucket {
  readonly bound: number;
  readonly count: number;
}

/** The values read from one scrape. Missing metrics are undefined. */
export interface Reading {
  readonly uptimeSeconds: number | undefined;
  /** Reads, writes and updates since startup, excluding those forwarded to another node. */
  readonly operations: number | undefined;
  readonly cpuSeconds: number | undefined;
  /** The time during which clients waited for the node's capacity. */
  readonly saturatedSeconds: number | undefined;
  readonly storedBytes: number | undefined;
  readonly bottleneck?: BottleneckCode;
  /** Command latency in seconds, by ascending bound; empty if not reported. */
  readonly latency: readonly Bucket[];
}

const latencyBucket = 'dure_resp_latency_seconds_bucket';
const operationNames: readonly string[] = ['dure_reads_total', 'dure_writes_total', 'dure_updates_total'];
/** A forwarded request is counted by both nodes. */
const forwardNames: readonly string[] = ['dure_forwards_total'];
const cpuNames: readonly string[] = ['process_cpu_user_seconds_total', 'process_cpu_system_seconds_total'];
/** The memory engine stores nothing on disk, and the others little in memory, so the larger value is used. */
const storedNames: readonly string[] = ['dure_storage_disk_bytes', 'dure_storage_memory_bytes'];
/** `name{labels} value`; anything after the value is ignored. */
const linePattern = /^([a-zA-Z_:][a-zA-Z0-9_:]*)(?:\{([^}]*)\})? (\S+)/;

/** Parses the Prometheus text format, skipping unknown metrics. Of a machine's several processes, it reads the first. */
export function readMetrics(page: string): Reading {
  const values = new Map<string, number>();
  const latency: Bucket[] = [];
  let bottleneck: BottleneckCode | undefined;
  for (const line of page.split('\n')) {
    const match = linePattern.exec(line);
    if (match === null) continue;
    const [, name, labels, text] = match;
    const value = Number(text);
    if (labels !== undefined && /^process="(?!1")/.test(labels)) continue;
    if (name === latencyBucket) {
      const bound = /le="([^"]*)"/.exec(labels ?? '')?.[1];
      if (bound !== undefined) latency.push({ bound: boundOf(bound), count: value });
    } else if (name === 'dure_bottleneck' && value > 0) {
      bottleneck = BOTTLENECK_CODES.find((code) => labels?.includes(`reason="${code}"`));
    } else if (labels === undefined || labels === 'process="1"') values.set(name!, value);
  }
  latency.sort((a, b) => a.bound - b.bound);
  return {
    uptimeSeconds: values.get('process_uptime_seconds'),
    operations: difference(sumOf(values, operationNames), sumOf(values, forwardNames)),
    cpuSeconds: sumOf(values, cpuNames),
    saturatedSeconds: sumOf(values, ['dure_resp_saturated_seconds_total']),
    storedBytes: maxOf(values, storedNames),
    ...(bottleneck === undefined ? {} : { bottleneck }),
    latency,
  };
}

function boundOf(text: string): number {
  return text === '+Inf' ? Number.POSITIVE_INFINITY : Number(text);
}

function sumOf(values: ReadonlyMap<string, number>, names: readonly string[]): number | undefined {
  let sum = 0;
  for (const name of names) {
    const value = values.get(name);
    if (value === undefined || !Number.isFinite(value)) return undefined;
    sum += value;
  }
  return sum;
}

function difference(all: number | undefined, part: number | undefined): number | undefined {
  return all === undefined || part === undefined ? undefined : all - part;
}

function maxOf(values: ReadonlyMap<string, number>, names: readonly string[]): number | undefined {
  const known = names.map((name) => values.get(name)).filter((value) => value !== undefined);
  return known.length === 0 ? undefined : Math.max(...known);
}

/** Remembers the last reading of each node. */
export class LoadSampler {
  #last: Map<string, Reading> = new Map();

  /**
   * Returns each machine's load since its previous reading.
   *
   * @param members all current members; readings of other nodes are dropped
   * @param readings from the members that responded
   */
  read(
    members: readonly { readonly id: string; readonly zone: string }[],
    readings: ReadonlyMap<string, Reading>,
  ): NodeLoad[] {
    const last = this.#last;
    this.#last = new Map();
    const loads = members.map(({ id, zone }) => {
      const reading = readings.get(id);
      const before = last.get(id);
      if (reading === undefined) return { id, zone, ...unknownLoad };
      this.#last.set(id, reading);
      return { id, zone, ...loadBetween(before, reading), bottleneck: reading.bottleneck };
    });
    return [...Map.groupBy(loads, ({ id }) => machineOf(id))].map(([id, processes]) =>
      machineLoadOf(id, processes),
    );
  }
}

/** A value is unknown unless every process has reported it. */
function machineLoadOf(id: string, processes: readonly NodeLoad[]): NodeLoad {
  const [bottleneck] = processes.flatMap((load) => load.bottleneck ?? []);
  const of = (name: keyof Load, combine: (values: number[]) => number): number | undefined => {
    const values = processes.flatMap((load) => load[name] ?? []);
    return values.length < processes.length ? undefined : combine(values);
  };
  const sum = (values: number[]): number => values.reduce((a, b) => a + b);
  return {
    id,
    zone: processes[0]!.zone,
    operations: of('operations', sum),
    cpu: of('cpu', (values) => sum(values) / values.length),
    p99Ms: of('p99Ms', (values) => Math.max(...values)),
    diskBytes: of('diskBytes', sum),
    ...(bottleneck === undefined ? {} : { bottleneck }),
  };
}

type Load = Omit<NodeLoad, 'id' | 'zone' | 'bottleneck'>;

const unknownLoad: Load = { operations: undefined, cpu: undefined, p99Ms: undefined, diskBytes: undefined };

function loadBetween(before: Reading | undefined, now: Reading): Load {
  const diskBytes = now.storedBytes;
  const seconds = (now.uptimeSeconds ?? 0) - (before?.uptimeSeconds ?? Number.POSITIVE_INFINITY);
  // A lower uptime means that the process has restarted.
  if (before === undefined || !(seconds > 0)) return { ...unknownLoad, diskBytes };
  const cpu = rateOf(before.cpuSeconds, now.cpuSeconds, seconds);
  const saturation = rateOf(before.saturatedSeconds, now.saturatedSeconds, seconds) ?? 0;
  return {
    operations: rateOf(before.operations, now.operations, seconds),
    cpu: cpu === undefined ? undefined : Math.max(cpu, saturation),
    p99Ms: quantileBetween(before.latency, now.latency, 0.99),
    diskBytes,
  };
}

function rateOf(before: number | undefined, now: number | undefined, seconds: number): number | undefined {
  if (before === undefined || now === undefined || now < before) return undefined;
  return (now - before) / seconds;
}

/**
 * Returns a quantile, in milliseconds, of the observations between two readings of a histogram. Interpolates
 * linearly within a bucket, like Prometheus's `histogram_quantile`, and is capped at the last finite bound.
 * Returns 0 if there were no observations, and undefined if the readings are inconsistent.
 */
export function quantileBetween(
  before: readonly Bucket[],
  now: readonly Bucket[],
  quantile: number,
): number | undefined {
  if (now.length === 0 || before.length !== now.length) return undefined;
  const counts: number[] = [];
  for (const [i, { bound, count }] of now.entries()) {
    const was = before[i]!;
    if (was.bound !== bound || count < was.count) return undefined;
    counts.push(count - was.count);
  }
  const total = counts.at(-1)!;
  if (total === 0) return 0;
  const rank = quantile * total;
  const index = counts.findIndex((count) => count >= rank);
  const low = index <= 0 ? 0 : now[index - 1]!.bound;
  const high = now[index]!.bound;
  if (high === Number.POSITIVE_INFINITY) return low * 1000;
  const below = index <= 0 ? 0 : counts[index - 1]!;
  const within = counts[index]! - below;
  return (low + (high - low) * (within === 0 ? 1 : (rank - below) / within)) * 1000;
}
