/**
 * Liveness plans, after TigerBeetle's "Simulation Testing For Liveness". A majority of every group stays healthy, and the faults
 * of the other members last until every request is answered. `sim/faults/gray-nemesis.ts` injects them, and
 * `sim/oracles/liveness.ts` requires service. The requests are those of a failover plan, with the product's default
 * timeout.
 */

import type { Prng } from '../../src/base/prng.ts';
import { NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import { DISK_RECORD_WAIT_MS } from '../../src/node/cluster/identity/peer-records.ts';
import { type PolicyPreset, policyFor } from '../../src/policy/policy.ts';
import { smallParts } from './collection-plan.ts';
import { drawJoinsAndLeaves, drawRequests } from './failover-plan.ts';
import type { GrayFault, GrayFaultKind, LivenessMode, Plan } from './plan-types.ts';

/** Constraints on a liveness plan. */
export interface LivenessBias {
  readonly mode?: LivenessMode;
  readonly preset?: PolicyPreset;
  readonly nodes?: number;
  readonly kinds?: readonly GrayFaultKind[];
  readonly target?: GrayFault['target'];
  readonly links?: GrayFault['links'];
  readonly churn?: boolean;
}

/** P15: the longest that a fault may delay a request, in milliseconds. Latency must be normal again after as long. */
export const PAUSE_MS_MAX = 2000;

/** The first fault begins after the cluster has settled, and clients have measured its normal latency. Milliseconds. */
const onsetMs = { min: 1500, max: 2200 } as const;
/** Requests go on for so many milliseconds after the last fault began, which is longer than it takes to declare a node down. */
const faultMs = 6500;

/** A restart takes about so many milliseconds besides the time for which its node is down. */
const restartMs = 700;

/** A restarted node needs so many round trips for a member's answer to its disk check: two for each connection, a probe and the question. */
const diskCheckRoundTrips = 6;

const diskKinds: ReadonlySet<GrayFaultKind> = new Set(['disk-hung', 'sync-hung', 'disk-slow', 'sync-slow']);

const modes: readonly LivenessMode[] = [...new Array(7).fill('member'), 'uniform', 'uniform', 'restarts'];

const memberKinds: readonly GrayFaultKind[] = [
  'disk-hung',
  'sync-hung',
  'disk-slow',
  'starved',
  'starved',
  'slow-cpu',
  'cut',
  'black-hole',
  'lossy',
  'delay',
  'delay',
];

/** The amounts of each kind, for one member and for all nodes alike. See `GrayFault.amount`. */
const amounts: Readonly<Partial<Record<GrayFaultKind, { one: number[]; all: number[] }>>> = {
  'disk-slow': { one: [20, 300, 1000, 3000], all: [20, 60, 150] },
  'sync-slow': { one: [300, 600, 900], all: [] },
  starved: { one: [40, 300, 450, 900, 2500], all: [40, 100, 200] },
  'slow-cpu': { one: [500, 15_000, 40_000], all: [500, 1500, 3000] },
  lossy: { one: [2, 30, 60], all: [] },
  delay: { one: [20, 200, 400, 1100, 3000], all: [20, 60, 150] },
};

/** Keeps the seed, ticks and maintenance of `base`, and replaces its cluster, policy, requests and faults. */
export function asLivenessPlan(prng: Prng, base: Plan, bias: LivenessBias): Plan {
  const mode = bias.mode ?? (bias.churn ? 'member' : prng.pick(modes));
  const nodes = bias.nodes ?? prng.pick([3, 3, 3, 4, 4, 5, 5, 6]);
  const n = nodes >= 5 && prng.chance(0.3) ? 5 : 3;
  const { r, w, strict } = policyFor(
    bias.preset ?? prng.pick(['PA/EC', 'PA/EC', 'PA/EC', 'PC/EC'] as const),
    n,
  );
  const faults = drawFaults(prng.fork(), mode, n, bias);
  const firstMs = faults[0]!.atMs;
  const last = faults.at(-1)!;
  const durationMs = last.atMs + (mode === 'restarts' ? last.amount + 2 * restartMs : faultMs);
  const drawn = mode === 'member' && bias.churn ? drawJoinsAndLeaves(prng.fork(), nodes, n, 1) : undefined;
  // A change takes a fraction of a second. It begins just before the fault, or under it.
  const changes = drawn?.changes
    .map((change) => ({ ...change, atMs: firstMs + prng.pick([-300, -100, 0, 2000]) + prng.below(100) }))
    .sort((a, b) => a.atMs - b.atMs);
  const churn = drawn && changes && { ...drawn, changes };
  const skewMs = prng.pick([0, 20, 200]);
  const { siblings: _siblings, churn: _churn, parts: _parts, warmUpMs: _warmUpMs, ...kept } = base;
  // With pages of one part, the wide leader would need a round trip for each element of a borrowed list.
  const { partsPerIteration: _pageSize, ...parts } = smallParts(base.seed, 60);
  const plan: Plan = {
    ...kept,
    liveness: { mode, faults },
    nodes,
    n,
    r,
    w,
    strict,
    requestTimeoutMs: NODE_LIMITS_DEFAULT.requestTimeoutMs,
    requestsMax: NODE_LIMITS_DEFAULT.requestsMax,
    tickMs: 10,
    keys: 3,
    faults: [],
    // The requests of about three seconds fill it.
    ...(mode === 'member' ? { unstableBytesMax: 12 * 1024 } : {}),
    ...(churn === undefined ? {} : { churn }),
    ...(prng.chance(0.2) ? { parts } : {}),
    // The healthy nodes are fast, so that the latency of a request shows whether it waited for a slow one.
    network: {
      ...base.network,
      delayMeanUs: Math.min(base.network.delayMeanUs, 1000),
      tailShare: 0,
      queueFramesMax: 10_000,
    },
    disk: {
      ...base.disk,
      delayMeanUs: Math.min(base.disk.delayMeanUs, 2000),
      logBytes: Math.max(base.disk.logBytes, (mode === 'uniform' ? 64 : 16) * 1024),
    },
    maintenance: { ...base.maintenance, lingerMs: 0 },
    clocks: Array.from({ length: nodes + (churn?.spares ?? 0) }, () => ({
      skewMs: prng.below(2 * skewMs + 1) - skewMs,
      driftPpm: prng.chance(0.3) ? prng.between(-2000, 2000) : 0,
    })),
  };
  // The times of later restarts are only estimates.
  const moments = faults.map(({ atMs }) => ({ atMs, forMs: 0 }));
  const ops = drawRequests(prng.fork(), plan, { nodes, durationMs, faults: moments, nearShare: 0.1 });
  return { ...plan, ops };
}

function drawFaults(prng: Prng, mode: LivenessMode, n: number, bias: LivenessBias): GrayFault[] {
  if (mode === 'member') return drawMemberFaults(prng, n, bias);
  return mode === 'uniform' ? [drawUniformFault(prng, bias)] : drawRestarts(prng);
}

/** Restarts the three first replicas of a key. One may be down for long enough to be declared so. */
function drawRestarts(prng: Prng): GrayFault[] {
  let atMs = onsetMs.min;
  return [prng.pick([50, 1200, 4500]), prng.pick([50, 1200]), 50].map((amount) => {
    const target = prng.pick(['leader', 'follower'] as const);
    const fault = {
      atMs,
      kind: 'restart',
      target,
      key: 'counter0',
      links: 'all',
      direction: 'both',
      amount,
    } as const;
    atMs += amount + restartMs;
    return fault;
  });
}

/** A group of five may get a second faulty member, once it has recovered from the first. */
function drawMemberFaults(prng: Prng, n: number, bias: LivenessBias): GrayFault[] {
  const draw = (atMs: number): GrayFault => {
    const kind = prng.pick(bias.kinds ?? memberKinds);
    return {
      atMs,
      kind,
      target:
        bias.target ??
        prng.pick(['leader', 'leader', 'leader', 'follower', 'follower', 'candidate'] as const),
      key: prng.pick(['counter0', 'counter0', 'list', '']),
      links: bias.links ?? prng.pick(['one', 'one', 'some', 'all', 'all'] as const),
      direction: prng.pick(['both', 'both', 'in', 'out'] as const),
      amount: prng.pick(amounts[kind]?.one ?? [0]),
    };
  };
  const first = draw(prng.between(onsetMs.min, onsetMs.max));
  if (first.target === 'candidate' && !bias.churn) {
    // The new groups of a topology change hold elections. Otherwise the leader must die, for good if the group can spare it.
    // If it cannot, it has no healthy majority until the leader is back; see `rejoinMsMax`.
    const downMs = n >= 5 && prng.chance(0.7) ? 0 : prng.between(5, 50);
    const death = { ...first, kind: 'dead', target: 'leader', amount: downMs } as const;
    return [death, first];
  }
  return n >= 5 && prng.chance(0.6) ? [first, draw(first.atMs + PAUSE_MS_MAX + prng.below(500))] : [first];
}

function drawUniformFault(prng: Prng, bias: LivenessBias): GrayFault {
  const kind = prng.pick(bias.kinds ?? (['disk-slow', 'starved', 'slow-cpu', 'delay'] as const));
  return {
    atMs: prng.between(onsetMs.min, onsetMs.max),
    kind,
    target: 'all',
    key: '',
    links: 'all',
    direction: 'out',
    amount: prng.pick(amounts[kind]!.all),
  };
}

/** Returns about how many milliseconds a fault adds to a round trip with its member, or infinity if that never ends. */
export function addedMsOf({ kind, amount, direction }: GrayFault): number {
  const directions = direction === 'both' ? 2 : 1;
  switch (kind) {
    case 'disk-slow':
    case 'sync-slow':
    case 'starved':
      return amount;
    case 'slow-cpu':
      // A request is several inputs. A node that cannot keep up with its ticks has a backlog.
      return amount < 5000 ? amount / 100 : Number.POSITIVE_INFINITY;
    case 'delay':
      return directions * amount;
    case 'lossy':
      // A few losses add little on average. Many make TCP back off.
      return amount < 10 ? directions * amount * 10 : Number.POSITIVE_INFINITY;
    default:
      return Number.POSITIVE_INFINITY;
  }
}

/**
 * Returns how many milliseconds a killed node may take from its start until it votes again. Its disk check must hear from every member,
 * since any one may be the only one that remembers a later state of the disk, and gives up only at its timeout. A member answers
 * without using its disk.
 * @param faults those of the other members, without faults of a single link, which a detour avoids
 */
export function rejoinMsMax(faults: readonly GrayFault[]): number {
  const roundTripMs = Math.max(0, ...faults.filter(({ kind }) => !diskKinds.has(kind)).map(addedMsOf));
  return restartMs + Math.min(diskCheckRoundTrips * roundTripMs, 3 * DISK_RECORD_WAIT_MS);
}
