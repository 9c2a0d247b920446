/**
 * A bias constrains the plan of a seed. Settings that it omits are drawn, and features that it omits are off. Targeted
 * searches write one to expose a mutant, and `features.ts` draws that of an ordinary plan.
 */

import type { FaultKind } from '../faults/faults.ts';
import type { PlanChange } from './churn-plan.ts';
import type { CollectionBias } from './collection-plan.ts';
import type { FailoverBias } from './failover-plan.ts';
import type { LivenessBias } from './liveness-plan.ts';
import type { Maintenance, OpKind } from './plan-types.ts';
import type { SiteLayout } from './site-plan.ts';
import type { StateHazard } from './state-plan.ts';

/** A variation of `stress-plan.ts`. A plan has at most one, since each is expensive or changes what the others measure. */
export type Stress =
  | 'long-outage'
  | 'long-commands'
  | 'large-values'
  | 'large-strings'
  | 'pending-entries'
  | 'policy-changes'
  | 'slow-retention';

export interface PlanBias {
  /** If true, the policy, the durability, the mode and the ring are the product's defaults, whatever else the bias says. */
  readonly defaults?: boolean;
  /** If true, the mode is `split`. The bias must exclude transfers. */
  readonly split?: boolean;
  readonly nodes?: readonly number[];
  readonly n?: number;
  readonly r?: number;
  readonly w?: number;
  readonly strict?: boolean;
  readonly leaderless?: boolean;
  /** If true, a replica that was away needs a checkpoint. */
  readonly checkpoints?: boolean;
  readonly durability?: 'always' | 'interval';
  readonly keys?: number;
  readonly ops?: number;
  readonly opKinds?: Readonly<Partial<Record<OpKind, number>>>;
  readonly faultKinds?: readonly FaultKind[];
  readonly faults?: readonly [number, number];
  readonly skewMs?: number;
  readonly faultFree?: boolean;
  readonly tickMs?: number;
  readonly iterationUs?: number;
  readonly durationMs?: number;
  /** If true, clocks in strict plans jump by seconds or hours. */
  readonly largeClockJumps?: boolean;
  /** Number of request bursts; 0 spreads requests evenly. */
  readonly bursts?: number;
  readonly maintenance?: Partial<Maintenance>;
  /** If true, the topology changes. */
  readonly churn?: boolean;
  /** With `churn`: members stay away for so long that the cluster replaces them. */
  readonly absences?: boolean;
  /** Kinds of change to draw from. */
  readonly changeKinds?: readonly PlanChange['kind'][];
  /** Minimum and maximum number of topology changes. */
  readonly changes?: readonly [number, number];
  /** If true, faults occur shortly before or after a topology change is requested. */
  readonly faultsNearChanges?: boolean;
  /** Adds a collection workload. */
  readonly collections?: CollectionBias;
  /** If true, keys use policy `siblings`. */
  readonly siblings?: boolean;
  /** Whether some writes have a TTL, and whether clients flush. If omitted, `opKinds` decides, or else chance. */
  readonly expiry?: boolean;
  readonly flushes?: boolean;
  /** If true, snapshots are taken. The bias must exclude flushes. */
  readonly backups?: boolean;
  /** If true, the change feed is enabled and followed. */
  readonly changeFeed?: boolean;
  /** If true, transactions span slots. */
  readonly transfers?: boolean;
  /** If true, a cache exceeds a size limit. */
  readonly eviction?: boolean;
  /** `nodes` and `n` must fit it. */
  readonly sites?: SiteLayout;
  /** Makes the plan a failover plan. */
  readonly failover?: FailoverBias;
  /** Makes the plan a liveness plan. */
  readonly liveness?: LivenessBias;
  readonly stress?: Stress;
  /** If true, users, libraries, settings and policies change. */
  readonly state?: boolean;
  /** The faults that `state` adds. */
  readonly hazards?: readonly StateHazard[];
  /** If true, workers block on lists (`sim/workloads/blocked-clients.ts`). */
  readonly blockedClients?: boolean;
  /**
   * If true, the workload of `sim/workloads/connections.ts` runs, as it does in most varied plans with other than
   * default settings.
   */
  readonly connections?: boolean;
  /** If true, and the plan has default settings, the workload of `sim/workloads/pipelines.ts` runs instead. */
  readonly pipelines?: boolean;
  /** If true, nodes beyond N share machines with others. */
  readonly processes?: boolean;
  /** If true, the run ends with an outage of some nodes (`sim/final-checks/partial-outage.ts`). */
  readonly partialOutage?: boolean;
  /** If true, the plan also gets the variations and small workloads that suit it, as ordinary plans do. */
  readonly isVaried?: boolean;
}
