/**
 * An oracle checks one guarantee. It takes a finished run and returns the violations as messages. It knows
 * the format of rows and timestamps, but nothing else about how nodes work.
 */

import type { Timestamp } from '../../src/rows/row.ts';
import type { Topology } from '../../src/topology/topology.ts';
import type { LivenessRecord } from '../faults/gray-nemesis.ts';
import type { Coverage } from '../monitors/coverage.ts';
import type { Fallback } from '../monitors/fallbacks.ts';
import type { DiskMonitor, OpRecord } from '../monitors/history.ts';
import { keyOf } from '../plans/keys.ts';
import type { Plan } from '../plans/plan.ts';
import type { Overwrite } from '../workloads/overwrites.ts';
import type { ConnectionRecord } from '../workloads/pipelines.ts';
import type { ExpiryEvent } from '../workloads/subscriber.ts';
import type { TransferRecord } from '../workloads/transfers.ts';
import { EPOCH_MS } from '../world/clock.ts';
import type { Health } from '../world/health.ts';
import type { KeyState } from '../world/inspection.ts';
import type { Micros } from '../world/schedule.ts';
import { UNDECIDED } from './linearizability/checker.ts';

/** A violation of a guarantee. */
export interface Finding {
  /** The oracle that found it: `P1`, `P2`, …, `bounds`, `machine`. */
  readonly oracle: string;
  readonly text: string;
}

/** Stands for the oracle in the report of a search that reached its limit. That neither fails a run nor passes a key. */
export const INCONCLUSIVE = 'inconclusive';

/** Returns the finding for a search that found no order, which is a violation only if the search was complete. */
export function findingOfSearch(oracle: string, text: string): Finding {
  return text.includes(UNDECIDED) ? { oracle: INCONCLUSIVE, text: `${oracle}: ${text}` } : { oracle, text };
}

export type { KeyState };

/** A finished run. */
export interface RunRecord {
  readonly plan: Plan;
  readonly history: readonly OpRecord[];
  /** The requests of `sim/workloads/transfers.ts`. The last is an audit of all accounts. */
  readonly transfers: readonly TransferRecord[];
  /** The requests of `sim/workloads/overwrites.ts`, ending with a read of each key. */
  readonly overwrites: readonly Overwrite[];
  /** The connections of `sim/workloads/pipelines.ts`. The last reads every key. */
  readonly pipelines: readonly ConnectionRecord[];
  readonly diskMonitor: DiskMonitor;
  /** The `expired` events that the subscriber received. */
  readonly expiryEvents: readonly ExpiryEvent[];
  /** The requests that left their log or were split, in order of time. */
  readonly fallbacks: readonly Fallback[];
  /** When each node could not work. */
  readonly health: Health;
  /** The times at which some node was busy with long work, in order. */
  readonly longWork: readonly Micros[];
  /** Returns true if a node, by its index, truly had no path to a member throughout a period. */
  readonly wasCutOff: (node: number, member: string, since: Micros, until: Micros) => boolean;
  /** Returns true if a node, at some time in a period, truly missed so many members that some key may have lacked its quorum. */
  readonly lackedMajority: (node: number, since: Micros, until: Micros) => boolean;
  /** Present in a liveness plan. */
  readonly liveness: LivenessRecord | undefined;
  /** Counts the keys that the oracles check and skip. */
  readonly coverage: Coverage;
  /** When the fault phase ended, and the state of the disks at that time. */
  readonly chaosEndedAt: Micros;
  readonly chaosEnded: readonly KeyState[];
  /** The state after recovery, before the verification reads. */
  readonly recovered: readonly KeyState[];
  /** The state after the reads at R, before those at R=N. */
  readonly beforeRepair: readonly KeyState[];
  /** The state after every key was read at R=N. */
  readonly afterRepair: readonly KeyState[];
  /** Each node's flush mark at the end. */
  readonly flushMarks: readonly { readonly node: string; readonly flushMark: Timestamp }[];
  /** The keys that a cluster-wide scan listed, and the result of `count`. */
  readonly scanned: ReadonlySet<string> | undefined;
  readonly counted: number | undefined;
  /** Wall time of the scan, in milliseconds. Clocks differ by less than a second. */
  readonly scannedAtMs: number;
  /** The greatest flush mark on any disk at the end. */
  readonly flushMark: Timestamp;
  /** Exceptions and failed starts of nodes, and failures of the final probe, scan and count. */
  readonly faults: readonly string[];
  /** Each node's view of the topology at the end. */
  readonly topologies: readonly { readonly node: string; readonly topology: Topology }[];
  /** A message for each node that holds orphaned rows at the end. */
  readonly orphans: readonly string[];
  /** A message for each epoch for which two nodes had different topologies. */
  readonly epochConflicts: readonly string[];
  /** Messages about requests still in flight, incomplete recovery and exceeded limits. */
  readonly leftovers: readonly string[];
}

export type Oracle = (run: RunRecord) => Finding[];

/**
 * Upper bound on the difference between two clocks, or from true time, in milliseconds. It does not hold in
 * plans with large clock jumps.
 */
export const CLOCK_UNCERTAINTY_MS = 500;

/** Converts virtual time to true wall time, in milliseconds. */
export function wallOf(at: Micros): number {
  return EPOCH_MS + at / 1000;
}

/** Returns true unless the reply said that nothing was written. */
export function mayHaveApplied({ outcome }: OpRecord): boolean {
  return outcome !== 'fail' && outcome !== 'none';
}

export function describeOp(op: OpRecord): string {
  const what = op.collection === undefined ? op.kind : `${op.collection.operation} ${op.collection.name} of`;
  return `#${op.id} (${what} ${keyOf(op.kind, op.key)} at node ${op.node}, ${(op.invokedAt / 1000).toFixed(3)} ms)`;
}
