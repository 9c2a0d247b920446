/**
 * Compares the observed load of the nodes with the targets.
 *
 * Operations, CPU and data are spread over all nodes, so before a node is removed they are projected onto the
 * remaining ones. Latency cannot be projected and is used unchanged.
 */

import { formatBytes, formatCount } from '../base/format.ts';
import type { BottleneckCode } from '../node/api/status.ts';
import type { AutoscaleSettings } from './settings.ts';

/** A node's load since the previous sample. Unknown values are undefined. */
export interface NodeLoad {
  readonly id: string;
  readonly zone: string;
  /** Operations coordinated per second. */
  readonly operations: number | undefined;
  /** Cores in use by each process: CPU seconds per second. A saturated node counts as one core, even if it waits for its disk. */
  readonly cpu: number | undefined;
  /** p99 command latency; 0 if there were no commands. */
  readonly p99Ms: number | undefined;
  /** Bytes in storage. */
  readonly diskBytes: number | undefined;
  /** Set if the node's clients wait for one leader. Another node would not relieve it, so only its `diskBytes` are measured. */
  readonly bottleneck?: BottleneckCode | undefined;
}

/** A snapshot of the cluster. */
export interface Observation {
  /** The topology epoch; undefined while no node reports it. */
  readonly epoch: number | undefined;
  /** Every member. */
  readonly nodes: readonly NodeLoad[];
  /** The replication factor (N). */
  readonly replicas: number;
  /** Describes the change in progress, during which the controller holds. Empty if there is none. */
  readonly changeInProgress: string;
  /** Describes the progress of that change; may differ in every observation. */
  readonly progress: string;
  /** Describes what prevents a change now. Empty if nothing does. */
  readonly obstacle: string;
  /** The lost nodes whose place a new one would take. One may still be a member. */
  readonly vacancies?: readonly string[];
  /** Members that may be removed, oldest first. */
  readonly removable: readonly string[];
}

export type MeasureName = 'operations' | 'cpu' | 'p99' | 'disk';

/** One metric aggregated over all nodes, and its ratio to the target. */
export interface Measure {
  readonly name: MeasureName;
  /** The mean per node; the median for `p99` and the maximum for `disk`. NaN if no node reported. */
  readonly value: number;
  readonly target: number;
  /** Number of nodes that reported it. */
  readonly nodesReporting: number;
  /** `value / target`; above 1, another node is needed. NaN if too few nodes reported. */
  readonly ratio: number;
  /** The ratio projected for one node fewer. NaN unless every node reported. */
  readonly ratioOneLess: number;
}

interface MeasureKind {
  readonly name: MeasureName;
  readonly target: (settings: AutoscaleSettings) => number;
  readonly read: (node: NodeLoad) => number | undefined;
  readonly sum: (values: readonly number[]) => number;
  /** True if the value per node rises when there are fewer nodes. */
  readonly spreads: boolean;
}

const kinds: readonly MeasureKind[] = [
  {
    name: 'operations',
    target: (settings) => settings.operationsTarget,
    read: (node) => node.operations,
    sum: mean,
    spreads: true,
  },
  {
    name: 'cpu',
    target: (settings) => settings.cpuTarget,
    read: (node) => node.cpu,
    sum: mean,
    spreads: true,
  },
  {
    name: 'p99',
    target: (settings) => settings.p99TargetMs,
    read: (node) => node.p99Ms,
    sum: median,
    spreads: false,
  },
  {
    name: 'disk',
    target: (settings) => settings.diskTargetBytes,
    read: (node) => node.diskBytes,
    // A full disk rejects writes, however much space the others have.
    sum: (values) => Math.max(...values),
    spreads: true,
  },
];

/** Computes every measure that has a target. */
export function measuresOf(nodes: readonly NodeLoad[], settings: AutoscaleSettings): readonly Measure[] {
  return kinds
    .filter(({ target }) => target(settings) > 0)
    .map((kind) => measureOf(nodes, kind, kind.target(settings)));
}

function measureOf(nodes: readonly NodeLoad[], kind: MeasureKind, target: number): Measure {
  const { name, read, sum, spreads } = kind;
  const measured = nodes.filter(({ bottleneck }) => name === 'disk' || bottleneck === undefined);
  const values = measured.map(read).filter((value) => value !== undefined);
  const nodesReporting = values.length;
  const value = nodesReporting === 0 ? Number.NaN : sum(values);
  const count = nodes.length;
  // Require a majority, because the nodes that reported may be unrepresentative.
  const ratio = 2 * nodesReporting > count ? value / target : Number.NaN;
  const factor = spreads ? count / (count - 1) : 1;
  const ratioOneLess = nodesReporting === count && count > 1 ? ratio * factor : Number.NaN;
  return { name, value, target, nodesReporting, ratio, ratioOneLess };
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

/** Returns the median; of an even count, the lower one. */
function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor((values.length - 1) / 2)]!;
}

/** Returns the measure furthest above its target, or undefined if none is above. */
export function worstOf(measures: readonly Measure[]): Measure | undefined {
  let worst: Measure | undefined;
  for (const measure of measures) {
    if (measure.ratio > 1 && (worst === undefined || measure.ratio > worst.ratio)) worst = measure;
  }
  return worst;
}

/** Returns the measure with the highest ratio for one node fewer, or undefined if any ratio is unknown. */
export function highestWithOneFewer(measures: readonly Measure[]): Measure | undefined {
  let fullest: Measure | undefined;
  for (const measure of measures) {
    if (Number.isNaN(measure.ratioOneLess)) return undefined;
    if (fullest === undefined || measure.ratioOneLess > fullest.ratioOneLess) fullest = measure;
  }
  return fullest;
}

/** Formats a value, such as `1,204 operations/s` or `0.73 cores`. */
export function formatMeasure(name: MeasureName, value: number): string {
  if (Number.isNaN(value)) return 'unknown';
  if (name === 'operations') return `${formatCount(value)} operations/s`;
  if (name === 'cpu') return `${value.toFixed(2)} cores`;
  if (name === 'p99') return `p99 ${value < 10 ? value.toFixed(1) : formatCount(value)} ms`;
  return `${formatBytes(value)} stored`;
}

/**
 * Chooses the node to decommission: the newest removable node in the largest zone, so that replicas can still
 * be spread across zones.
 */
export function chooseNodeToRemove({ nodes, removable }: Observation): string | undefined {
  const sizes = new Map<string, number>();
  const zones = new Map<string, string>();
  for (const { id, zone } of nodes) {
    sizes.set(zone, (sizes.get(zone) ?? 0) + 1);
    zones.set(id, zone);
  }
  let chosen: string | undefined;
  let most = 0;
  for (const id of removable) {
    const size = sizes.get(zones.get(id) ?? '') ?? 0;
    if (size === 0 || size < most) continue;
    most = size;
    chosen = id;
  }
  return chosen;
}
