/** Generates the topology changes of a plan from its seed. */

import type { Prng } from '../../src/base/prng.ts';
import type { SiteRole } from '../../src/ring/sites.ts';

export const ABSENCE_CAUSES = ['isolate', 'isolate', 'crash', 'stop', 'freeze'] as const;

/** A topology change. It is requested repeatedly until it starts or the fault phase ends. */
export interface PlanChange {
  readonly atMs: number;
  readonly kind:
    | 'join'
    | 'leave'
    | 'remove'
    | 'replace'
    | 'weight'
    | 'cancel'
    | 'rebalance'
    | 'site'
    | 'remove-site'
    | 'remove-cut-off'
    | 'absence'
    | 'rejoin';
  /** The node that joins, leaves, is removed or changes weight. For `replace`, the joining node. */
  readonly node: number;
  /** For `replace`: the permanently lost node. */
  readonly lost: number;
  /** The node that receives the first request. */
  readonly through: number;
  readonly weight: number;
  /** For `site`: the role that the site of `node` gets. `remove-site` loses that site for good. */
  readonly role?: SiteRole;
  /** For `remove-cut-off`: members that still run behind a network partition. Their removal is never forced. */
  readonly cutOff?: readonly number[];
  /** For `absence`, which no operator requests: how `node` fails, and for how long. The cluster may replace it meanwhile. */
  readonly absence?: { readonly cause: (typeof ABSENCE_CAUSES)[number]; readonly forMs: number };
}

/** The topology changes of a run. */
export interface ChurnPlan {
  /** Number of spare machines that may join. They are numbered after the bootstrap nodes. */
  readonly spares: number;
  readonly zones: number;
  /** True if the cluster starts with the scattered table of earlier releases. */
  readonly isScattered?: boolean;
  /** `limits.replaceAfterMs` during the faults, if it is not the default. */
  readonly replaceAfterMs?: number;
  readonly changes: readonly PlanChange[];
}

/** Inputs of `drawChurn`. */
export interface ChurnContext {
  readonly nodes: number;
  readonly w: number;
  readonly durationMs: number;
  readonly kinds: readonly PlanChange['kind'][] | undefined;
  /** Minimum and maximum number of changes. */
  readonly count: readonly [number, number] | undefined;
}

/** Generates topology changes. At most one member is lost permanently, and only if W > 1. */
export function drawChurn(prng: Prng, { nodes, w, durationMs, kinds, count }: ChurnContext): ChurnPlan {
  const spares = prng.pick([1, 1, 2, 3]);
  const allowedKinds = kinds ?? ['join', 'join', 'leave', 'leave', 'remove', 'replace', 'weight', 'cancel'];
  const changes: PlanChange[] = [];
  const unusedSpares = Array.from({ length: spares }, (_, i) => nodes + i);
  const members = Array.from({ length: nodes }, (_, i) => i);
  let losses = Math.min(w - 1, 1);
  let hasLoss = false;
  // Remaining bootstrap nodes. A majority survives the loss of one in three, but not of one in two.
  let bootstrapNodes = nodes;
  const wanted = prng.between(...(count ?? [1, 4]));
  for (let i = 0; i < wanted; i++) {
    const kind = prng.pick(allowedKinds);
    const isJoining = kind === 'join' || kind === 'replace';
    const isDeparting = kind === 'leave' || kind === 'remove' || kind === 'replace';
    const isLosing = kind === 'remove' || kind === 'replace';
    if (
      (isJoining && unusedSpares.length === 0) ||
      (isDeparting && members.length < 2) ||
      (isLosing && losses === 0)
    )
      continue;
    if ((isLosing || (hasLoss && kind === 'leave')) && bootstrapNodes < 3) continue;
    const candidates = members.filter((member) => member < nodes);
    const lost = isLosing ? prng.pick(candidates) : 0;
    if (isLosing) members.splice(members.indexOf(lost), 1);
    if (isLosing) losses--;
    hasLoss ||= isLosing;
    if (isDeparting) bootstrapNodes--;
    let node = lost;
    if (isJoining) node = unusedSpares.shift()!;
    else if (kind === 'leave') node = members.splice(prng.below(members.length), 1)[0]!;
    else if (kind === 'weight') node = prng.pick(members);
    if (isJoining) members.push(node);
    changes.push({
      atMs: prng.below(durationMs),
      kind,
      node,
      lost,
      through: prng.below(nodes),
      weight: prng.pick([0.5, 2, 3]),
    });
  }
  const zones = prng.pick([1, 1, 2, 3]);
  const isScattered = prng.chance(0.4);
  if (isScattered && kinds === undefined && prng.chance(0.7)) {
    const [atMs, through] = [prng.below(durationMs), prng.below(nodes)];
    changes.push({ atMs, kind: 'rebalance', node: 0, lost: 0, through, weight: 1 });
  }
  return { spares, zones, isScattered, changes: changes.sort((a, b) => a.atMs - b.atMs) };
}

/**
 * Adds absences that may outlast a short delay of replacement. Some follow each other at one node, and some overlap.
 * A member takes about four seconds to count as down.
 */
export function withAbsences(prng: Prng, churn: ChurnPlan, nodes: number, durationMs: number): ChurnPlan {
  const absences: PlanChange[] = [];
  let node = prng.below(nodes);
  for (let atMs = prng.between(500, 2000); atMs < durationMs - 6000;) {
    const absence = { cause: prng.pick(ABSENCE_CAUSES), forMs: prng.between(5000, 11_000) };
    absences.push({ atMs, kind: 'absence', node, lost: node, through: 0, weight: 1, absence });
    const isSameNode = prng.chance(0.4);
    atMs +=
      isSameNode || prng.chance(0.5) ? absence.forMs + prng.between(100, 2000) : prng.below(absence.forMs);
    if (!isSameNode) node = (node + 1 + prng.below(nodes - 1)) % nodes;
  }
  const changes = [...churn.changes, ...absences].sort((a, b) => a.atMs - b.atMs);
  return { ...churn, replaceAfterMs: prng.pick([500, 1500]), changes };
}

/**
 * Returns how many machines may lose data. They lose their votes too, so the other voters must remain a
 * majority, or the topology could never change again (docs/internals/topology.md).
 */
export function lossyNodesMax(nodes: number, churn: ChurnPlan | undefined): number {
  if (churn === undefined) return nodes;
  const isLoss = ({ kind }: PlanChange): boolean => kind.startsWith('remove') || kind === 'replace';
  if (churn.changes.some(isLoss) || churn.replaceAfterMs !== undefined) return 0;
  const voters = nodes - churn.changes.filter(({ kind }) => kind === 'leave').length;
  return Math.max(0, voters - (Math.floor(voters / 2) + 1));
}
