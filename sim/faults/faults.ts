/**
 * The catalogue of faults, and how a plan draws from it.
 *
 * Each run uses only a few kinds of faults (swarm testing), and only those that the guarantees tolerate; any
 * other would prove nothing.
 *
 * Fewer than W machines of a run may lose data, through a wiped or restored disk or a power loss. Every
 * acknowledged write therefore survives on another disk. If they are a majority of a group nevertheless, `operator.ts` accepts the loss.
 */

import type { Prng } from '../../src/base/prng.ts';

export const FAULT_KINDS = [
  // Machines.
  'crash',
  'crash-loop',
  'power',
  'torn',
  'wipe',
  'restore',
  'stop',
  'freeze',
  'slow-cpu',
  'clock-jump',
  // Disks.
  'disk-slow',
  'disk-error',
  'disk-full',
  'rot',
  'decay',
  // Links.
  'cut',
  'cut-one-way',
  'isolate',
  'split',
  'flap',
  'slow',
  'delay',
  'drop',
  'double',
  'reorder',
  'corrupt',
  'break',
  'half-open',
  // Drawn only by `sim/plans/repair-plan.ts`. `isolate-in-repair` isolates the node as soon as it stores a part row;
  // `outage` stops all processes.
  'isolate-in-repair',
  'outage',
  // Drawn only by `sim/plans/state-plan.ts`. `foreign` starts the machine on the disk of another cluster; `edit`
  // restarts it with an edited configuration.
  'foreign',
  'edit',
] as const;

export type FaultKind = (typeof FAULT_KINDS)[number];

/** The variants of a foreign disk. An `unnamed` one has no cluster id, like the data of release 0.5.0. */
export const FOREIGN_DISKS = ['named', 'later-epoch', 'unnamed'] as const;

/** A fault. It starts at `atMs` and, unless it is instantaneous, ends after `forMs`. */
export interface PlanFault {
  readonly atMs: number;
  readonly forMs: number;
  readonly kind: FaultKind;
  readonly node: number;
  /** The other end of a link. */
  readonly peer: number;
  /**
   * The magnitude, by kind:
   * - `slow`, `disk-slow`: slowdown factor
   * - `slow-cpu`: microseconds per input
   * - `delay`, `clock-jump`: milliseconds of delay or skew
   * - `restore`: age of the snapshot in milliseconds
   * - `drop`, `double`, `reorder`: percentage of frames
   * - `corrupt`, `rot`, `decay`: number of frames, bits or places to damage
   * - `crash-loop`: number of crashes
   * - `foreign`: index in `FOREIGN_DISKS`
   * - `outage`: milliseconds by which `node` restarts before the others
   */
  readonly amount: number;
  /** For `restore`: the members that could notice a loss of rows may be cut off, so an image that lacks any is replaced by an empty disk. */
  readonly isUnwitnessed?: boolean;
  /** For faults that block links: `node` and `peer` stand for their whole sites. */
  readonly isOfSites?: boolean;
}

/** Inputs of `drawFaults`. */
export interface FaultsContext {
  readonly nodes: number;
  readonly n: number;
  readonly w: number;
  readonly strict: boolean;
  readonly durability: 'always' | 'interval';
  readonly durationMs: number;
  /** The kinds to draw from. By default, a random subset of those allowed. */
  readonly kinds: readonly FaultKind[] | undefined;
  /** Minimum and maximum number of faults. */
  readonly count: readonly [number, number];
  /** If true, clocks jump by seconds or hours. */
  readonly largeClockJumps: boolean | undefined;
}

/** Returns true if anti-entropy runs often enough that replicas must converge during the recovery phase. */
export function mustConverge(plan: { readonly maintenance: { readonly repairIntervalMs: number } }): boolean {
  return plan.maintenance.repairIntervalMs <= 2000;
}

/** Maximum skew in a plan without large clock jumps, in milliseconds. */
const skewMaxMs = 200;

/** Probability that a run uses a given kind of fault. */
const kindShare = 0.25;

/** Kinds that need a plan built around them. */
const stagedKinds: ReadonlySet<FaultKind> = new Set(['isolate-in-repair', 'outage', 'foreign', 'edit']);

export function drawFaults(prng: Prng, context: FaultsContext): PlanFault[] {
  const allowed = FAULT_KINDS.filter((kind) => !stagedKinds.has(kind) && isAllowed(kind, context));
  const kinds = context.kinds ?? allowed.filter(() => prng.chance(kindShare));
  if (kinds.length === 0) return [];
  const lossyNodes = drawLossyNodes(prng, context);
  const count = prng.between(context.count[0], context.count[1]);
  // P6 does not depend on clocks; the other guarantees need clocks within the tolerated offset.
  const hasLargeJumps = context.strict && (context.largeClockJumps ?? prng.chance(0.15));
  const faults: PlanFault[] = [];
  for (let i = 0; i < count; i++) {
    const kind = prng.pick(kinds);
    const loses = causesDataLoss(kind, context.durability) || kind === 'rot';
    if (loses && lossyNodes.length === 0) continue;
    const node = loses ? prng.pick(lossyNodes) : prng.below(context.nodes);
    faults.push({
      atMs: prng.below(context.durationMs),
      forMs: drawDuration(prng, kind),
      kind,
      node,
      peer: (node + 1 + prng.below(Math.max(1, context.nodes - 1))) % context.nodes,
      amount: drawAmount(prng, kind, hasLargeJumps),
    });
  }
  return faults.sort((a, b) => a.atMs - b.atMs);
}

/** Picks the machines that may lose acknowledged data: fewer than W. */
function drawLossyNodes(prng: Prng, { nodes, w }: FaultsContext): number[] {
  const all = Array.from({ length: nodes }, (_, i) => i);
  const chosen: number[] = [];
  for (let left = w <= 1 ? 0 : prng.between(1, w - 1); left > 0 && all.length > 0; left--) {
    chosen.push(all.splice(prng.below(all.length), 1)[0]!);
  }
  return chosen;
}

/** Returns true if this kind of fault can make a machine lose acknowledged data. */
export function causesDataLoss(kind: FaultKind, durability: 'always' | 'interval'): boolean {
  if (kind === 'power') return durability === 'interval';
  // A node whose engine reports a torn WAL is not authoritative for its data, regardless of what was lost.
  return kind === 'torn' || kind === 'wipe' || kind === 'restore' || kind === 'decay';
}

/** Returns true if the guarantees tolerate this kind of fault. */
export function isAllowed(kind: FaultKind, context: Pick<FaultsContext, 'n' | 'w' | 'durability'>): boolean {
  if (kind === 'rot' || kind === 'decay') return context.w > 1 && context.n > 1;
  return !causesDataLoss(kind, context.durability) || context.w > 1;
}

function drawDuration(prng: Prng, kind: FaultKind): number {
  // Long enough to be declared down, and to resume with stale messages.
  if (kind === 'freeze' && prng.chance(0.2)) return prng.between(2000, 4000);
  return prng.chance(0.3) ? prng.between(1, 60) : prng.between(50, 1500);
}

function drawAmount(prng: Prng, kind: FaultKind, hasLargeJumps: boolean): number {
  switch (kind) {
    case 'slow':
    case 'disk-slow':
      return prng.pick([3, 10, 50]);
    case 'slow-cpu':
      return prng.pick([300, 2000, 8000]);
    case 'delay':
      return prng.pick([5, 50, 300]);
    case 'drop':
    case 'double':
    case 'reorder':
      return prng.pick([5, 20, 60]);
    case 'corrupt':
      return prng.pick([1, 1, 3, 20]);
    case 'rot':
    case 'decay':
      return prng.pick([1, 1, 3]);
    case 'crash-loop':
      return prng.between(2, 6);
    case 'restore':
      return prng.pick([500, 1000, 2000]);
    case 'clock-jump':
      return hasLargeJumps
        ? prng.pick([-3_600_000, -5000, -1500, 700, 5000, 3_600_000])
        : prng.between(-skewMaxMs, skewMaxMs);
    case 'disk-error':
      return 1;
    default:
      return 0;
  }
}

/**
 * Returns true if clocks exceed the tolerated offset. Keys may then expire early, and timestamps say little
 * about real time.
 */
export function hasLargeClockJumps(plan: { readonly faults: readonly PlanFault[] }): boolean {
  return plan.faults.some((fault) => fault.kind === 'clock-jump' && Math.abs(fault.amount) > skewMaxMs);
}

/**
 * Returns the expiry time up to which replicas may differ in whether they still hold a row's value. Clocks
 * that are wrong by the same amount strip values early (docs/internals/known-limitations.md).
 */
export function expiredBy(plan: { readonly faults: readonly PlanFault[] }, wall: number): number {
  return hasLargeClockJumps(plan) ? Number.POSITIVE_INFINITY : wall;
}

/** Returns true if any machine of the plan may lose acknowledged data. */
export function hasDataLoss(plan: {
  readonly faults: readonly PlanFault[];
  readonly durability: 'always' | 'interval';
}): boolean {
  return plan.faults.some((fault) => causesDataLoss(fault.kind, plan.durability));
}
