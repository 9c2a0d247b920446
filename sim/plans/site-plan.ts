/** The variation of a plan that spreads its nodes over sites, with slow links between them and faults of whole sites. */

import type { Prng } from '../../src/base/prng.ts';
import type { Site } from '../../src/ring/sites.ts';
import { causesDataLoss, type PlanFault } from '../faults/faults.ts';
import type { ChurnPlan, PlanChange } from './churn-plan.ts';
import type { Plan, SitesPlan } from './plan-types.ts';

export interface SiteLayout {
  readonly n: number;
  /** The number of bootstrap nodes in each site. */
  readonly sizes: readonly number[];
  readonly hasWitness?: boolean;
  /** The round trip between two sites. By default it is drawn, up to 150 ms. */
  readonly roundTripMs?: number;
}

const layouts: readonly SiteLayout[] = [
  { n: 3, sizes: [3, 3, 3] },
  { n: 3, sizes: [3, 3, 1], hasWitness: true },
  { n: 3, sizes: [4, 3, 2], hasWitness: true },
  { n: 3, sizes: [3, 3] },
  { n: 3, sizes: [4] },
  { n: 2, sizes: [2, 3, 1], hasWitness: true },
  { n: 2, sizes: [2, 2] },
  { n: 1, sizes: [1, 2, 1] },
  { n: 1, sizes: [1, 1, 1] },
  { n: 1, sizes: [1, 1] },
];

const names = ['eu', 'us', 'ap'];
/** The site of the spares that do not join an existing one. */
const addedName = 'sa';

export function nodeCountOf({ sizes }: SiteLayout): number {
  return sizes.reduce((sum, size) => sum + size);
}

/**
 * The cost of a run grows quickly with its nodes, so the probability of a layout is inverse to their number.
 * @param replicasMin the least N
 */
export function drawLayout(prng: Prng, replicasMin: number): SiteLayout {
  const suitable = layouts.filter(({ n }) => n >= replicasMin);
  return prng.pick(
    suitable.flatMap((layout) => new Array(Math.round(36 / nodeCountOf(layout))).fill(layout)),
  );
}

/** @param plan has the nodes and the N of the layout */
export function withSites(prng: Prng, plan: Plan, layout: SiteLayout): Plan {
  const { sizes, hasWitness } = layout;
  const sites = sizes.map(
    (_, at): Site => ({ name: names[at]!, role: hasWitness && at === 2 ? 'witness' : 'full' }),
  );
  const full = sites.filter(({ role }) => role === 'full').map(({ name }) => name);
  const isLinearizable =
    plan.strict && plan.r + plan.w > plan.n && plan.siblings === undefined && !plan.leaderless;
  const hasHome = !isLinearizable && (plan.failover !== undefined || prng.chance(0.3));
  // Naming a site changes the topology, for which a majority of the voters must keep their disks.
  const lossy = plan.faults.filter(({ kind }) => causesDataLoss(kind, plan.durability));
  const keepsMajority = 2 * new Set(lossy.map(({ node }) => node)).size < plan.nodes;
  const isNamedLater = sizes.length === 1 && prng.chance(0.7) && keepsMajority;
  const addsSite = plan.churn !== undefined && !isNamedLater && prng.chance(0.4);
  const spares = Array.from({ length: plan.churn?.spares ?? 0 }, () =>
    addsSite ? addedName : prng.pick(full),
  );
  const drawn: SitesPlan = {
    sites,
    ofNode: [...sizes.flatMap((size, at) => new Array<string>(size).fill(names[at]!)), ...spares],
    roundTripMs: layout.roundTripMs ?? prng.pick([2, 20, 80, 150]),
    ...(hasHome && !isNamedLater ? { home: prng.pick(full) } : {}),
    ...(isNamedLater ? { isNamedLater } : {}),
  };
  const durationMs = Math.max(1, ...plan.ops.map(({ atMs }) => atMs));
  const churn = churnOf(prng, { ...plan, sites: drawn }, durationMs, isLinearizable);
  const hasFaults = plan.faults.length > 0 && plan.failover === undefined && sites.length > 1;
  const faults = [...plan.faults, ...(hasFaults ? siteFaults(prng, drawn, plan.nodes, durationMs) : [])];
  const { transfers } = plan;
  return {
    ...plan,
    ...(churn === undefined ? {} : { churn }),
    // A loan must outlast the round trips that fetch the transaction's other loans.
    ...(transfers === undefined
      ? {}
      : { transfers: { ...transfers, loanIdleMs: Math.max(transfers.loanIdleMs, 25 * drawn.roundTripMs) } }),
    sites: drawn,
    network: { ...plan.network, interSite: { ofNode: drawn.ofNode, delayUs: 500 * drawn.roundTripMs } },
    faults: faults.sort((a, b) => a.atMs - b.atMs),
    // A request in a new ballot takes up to eight inter-site round trips.
    requestTimeoutMs: Math.max(plan.requestTimeoutMs, 12 * drawn.roundTripMs),
    maintenance: { ...plan.maintenance, repairIntervalMs: Math.min(plan.maintenance.repairIntervalMs, 2000) },
  };
}

/** Sites that die and return, are cut off, or lose one link or one direction of it. */
function siteFaults(prng: Prng, { ofNode }: SitesPlan, nodes: number, durationMs: number): PlanFault[] {
  return Array.from({ length: prng.between(0, 3) }).flatMap((): PlanFault[] => {
    const node = prng.below(nodes);
    const indexes = [...ofNode.keys()];
    const peer = prng.pick(indexes.filter((index) => ofNode[index] !== ofNode[node]));
    const fault = { atMs: prng.below(durationMs), forMs: prng.between(50, 3000), node, peer, amount: 0 };
    const kind = prng.pick(['crash', 'isolate', 'cut', 'cut-one-way'] as const);
    if (kind !== 'crash') return [{ ...fault, kind, isOfSites: true }];
    return indexes
      .filter((index) => ofNode[index] === ofNode[node])
      .map((index) => ({ ...fault, kind, node: index }));
  });
}

/** Fits the changes of members to the sites, or replaces them by the changes of a site. */
function churnOf(prng: Prng, plan: Plan, durationMs: number, isLinearizable: boolean): ChurnPlan | undefined {
  const { churn, nodes, n } = plan;
  const { sites, ofNode, isNamedLater, home } = plan.sites!;
  const change = (kind: PlanChange['kind'], node: number, atMs: number): PlanChange => ({
    ...{ atMs, kind, node, lost: node },
    ...{ through: prng.below(nodes), weight: 1 },
  });
  const atMs = prng.below(durationMs);
  if (isNamedLater)
    return { spares: churn?.spares ?? 0, zones: 1, changes: [{ ...change('site', 0, atMs), role: 'full' }] };
  if (churn === undefined) return undefined;
  if (ofNode.includes(addedName)) {
    const joins = Array.from({ length: churn.spares }, (_, at) => change('join', nodes + at, atMs >> 2));
    const role = churn.spares < n ? 'witness' : 'full';
    return { ...churn, changes: [...joins, { ...change('site', nodes, atMs), role }] };
  }
  const node = prng.below(nodes);
  if (sites.length === 3 && ofNode[node] !== home && plan.failover === undefined && prng.chance(0.3)) {
    // Only linearizable keys lose nothing with a site, and only if no other disk is lost.
    const mayDie =
      isLinearizable && plan.durability === 'always' && plan.faults.every(({ kind }) => keepsDisk.has(kind));
    return {
      ...churn,
      changes: [mayDie ? change('remove-site', node, atMs) : { ...change('site', node, atMs), role: 'new' }],
    };
  }
  // The number of disks that a plan may lose assumes that each site keeps N members.
  const sizes = Map.groupBy(ofNode.slice(0, nodes), (name) => name);
  const placed = [...ofNode];
  const changes = churn.changes.flatMap((each): PlanChange[] => {
    if (each.kind === 'replace') placed[each.node] = placed[each.lost]!;
    if (each.kind !== 'leave' && each.kind !== 'remove') return [each];
    const members = sizes.get(placed[each.node]!)!;
    return members.length > n && members.pop() !== undefined ? [each] : [];
  });
  Object.assign(ofNode, placed);
  return { ...churn, changes };
}

const keepsDisk: ReadonlySet<PlanFault['kind']> = new Set([
  ...([
    'crash',
    'crash-loop',
    'stop',
    'freeze',
    'break',
    'slow',
    'delay',
    'drop',
    'double',
    'reorder',
  ] as const),
  ...(['cut', 'cut-one-way', 'isolate', 'split', 'flap', 'half-open', 'slow-cpu', 'disk-slow'] as const),
]);
