/**
 * Autoscaling settings and their validation: load targets per node, bounds on the cluster size, and delays.
 */

export interface AutoscaleSettings {
  /** Bounds on the number of nodes. The cluster never shrinks below the replication factor (N). */
  readonly nodesMin: number;
  readonly nodesMax: number;
  /** Target operations coordinated per second and node; 0 disables it. */
  readonly operationsTarget: number;
  /** Target cores in use per node (0.7 is 70 % of one core); 0 disables it. */
  readonly cpuTarget: number;
  /** Target p99 command latency; 0 disables it. */
  readonly p99TargetMs: number;
  /** Maximum bytes stored per node; 0 disables it. */
  readonly diskTargetBytes: number;
  /**
   * A node is removed if the others would stay below this fraction of every target; between 0 and 1,
   * exclusive.
   */
  readonly shrinkBelow: number;
  /** How long a target must be exceeded, and how long a node must be surplus, before a change. */
  readonly growAfterMs: number;
  readonly shrinkAfterMs: number;
  /** Time from the end of any topology change to the next decision. */
  readonly coolDownMs: number;
}

export const AUTOSCALE_DEFAULTS: AutoscaleSettings = {
  nodesMin: 3,
  nodesMax: 9,
  operationsTarget: 0,
  cpuTarget: 0.7,
  p99TargetMs: 0,
  diskTargetBytes: 0,
  shrinkBelow: 0.7,
  growAfterMs: 60_000,
  shrinkAfterMs: 10 * 60_000,
  coolDownMs: 5 * 60_000,
};

/** Returns the validation errors; empty if the settings are valid. */
export function settingsProblems(settings: AutoscaleSettings): readonly string[] {
  const { nodesMin, nodesMax, shrinkBelow } = settings;
  const problems: string[] = [];
  if (nodesMin > nodesMax) {
    problems.push(`nodesMin is ${nodesMin} and nodesMax ${nodesMax}: the minimum is above the maximum`);
  }
  const targets = [
    settings.operationsTarget,
    settings.cpuTarget,
    settings.p99TargetMs,
    settings.diskTargetBytes,
  ];
  if (!targets.some((target) => target > 0)) {
    problems.push('there is no target: set one of operationsTarget, cpuTarget, p99TargetMs, diskTargetBytes');
  }
  // At 1, a removed node would be added again immediately.
  if (!(shrinkBelow > 0 && shrinkBelow < 1)) problems.push('shrinkBelow must be between 0 and 1');
  return problems;
}
