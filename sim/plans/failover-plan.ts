/**
 * Failover plans: nodes are killed, restarted and frozen, and connections break, but the network is never partitioned. Every
 * update must then run exactly once (`sim/oracles/exactly-once.ts`), and a single fault must be invisible
 * (`sim/oracles/failover.ts`).
 *
 * Clients use counters, locks and a list, which only updates change, and one register with blind writes. Bursts on
 * further counters put several keys into one entry.
 */

import type { Prng } from '../../src/base/prng.ts';
import { type PolicyPreset, policyFor } from '../../src/policy/policy.ts';
import type { FaultKind, PlanFault } from '../faults/faults.ts';
import { type ChurnPlan, drawChurn } from './churn-plan.ts';
import { drawCollectionOps, smallParts } from './collection-plan.ts';
import { inTimeOrder } from './command-plan.ts';
import type { FailoverMode, Plan, PlanOp } from './plan-types.ts';

/** Constraints on a failover plan. */
export interface FailoverBias {
  readonly mode?: FailoverMode;
  readonly preset?: PolicyPreset;
  readonly nodes?: number;
  readonly n?: number;
  readonly faultKinds?: readonly FaultKind[];
  readonly churn?: boolean;
  readonly requestIds?: boolean;
  /** Whether the list is split into parts. */
  readonly parts?: boolean;
}

/** The product's default `requestTimeoutMs`. */
const requestTimeoutMs = 3000;

/** Time from the end of a fault until the node is connected and votes again, in milliseconds. */
export const REJOIN_MS = 600;

/** Numbers of the registers: two locks, and a key with blind writes. */
const [locks, blindKey] = [[0, 1], 2] as const;

const burstCounters = [2, 3, 4, 5, 6, 7, 8];

/** Keeps the network, disks and maintenance of `base`, and replaces its cluster, policy, requests and faults. */
export function asFailoverPlan(prng: Prng, base: Plan, bias: FailoverBias): Plan {
  const mode = bias.mode ?? prng.pick(['single', 'overlapping', 'overlapping'] as const);
  const nodes = bias.nodes ?? prng.pick([3, 3, 3, 4, 5, 5, 6]);
  const n = Math.min(nodes, bias.n ?? prng.pick([3, 3, 3, 4, 5]));
  const policy = policyFor(bias.preset ?? prng.pick(['PA/EC', 'PA/EC', 'PA/EC', 'PC/EL', 'PC/EC']), n);
  const hasChurn = bias.churn ?? prng.chance(1 / 3);
  // A power loss closes no connection. It loses no data only if every write is synced.
  const silentKinds = base.durability === 'always' ? (['power'] as const) : [];
  const kinds = bias.faultKinds ?? ['crash', 'crash', 'stop', 'freeze', 'freeze', 'break', ...silentKinds];
  const faults = (mode === 'single' ? drawSingleFaults : drawOverlappingFaults)(prng.fork(), nodes, kinds);
  const durationMs = Math.max(...faults.map(({ atMs, forMs }) => atMs + forMs)) + 300;
  const churn = hasChurn ? drawJoinsAndLeaves(prng.fork(), nodes, n, durationMs) : undefined;
  const skewMs = prng.pick([0, 20, 200]);
  // On a slow disk, a small WAL fills up and stalls writes, which would be a second fault.
  const logBytesMin = (mode === 'single' && base.disk.delayMeanUs > 2000 ? 64 : 16) * 1024;
  const { siblings: _siblings, churn: _churn, parts: _parts, ...kept } = base;
  return {
    ...kept,
    ...{ failover: mode, nodes, n, r: policy.r, w: policy.w, strict: policy.strict },
    ...{ requestTimeoutMs, requestsMax: 20_000, keys: blindKey + 1, faults },
    ...(churn === undefined ? {} : { churn }),
    ...((bias.parts ?? prng.chance(0.5)) ? { parts: smallParts(base.seed, 60) } : {}),
    // Latency spikes, full connections and a stalled WAL would be faults of their own.
    network: { ...base.network, tailShare: 0, queueFramesMax: 10_000 },
    disk: { ...base.disk, logBytes: Math.max(base.disk.logBytes, logBytesMin) },
    clocks: Array.from({ length: nodes + (churn?.spares ?? 0) }, () => ({
      skewMs: prng.below(2 * skewMs + 1) - skewMs,
      driftPpm: prng.chance(0.3) ? prng.between(-2000, 2000) : 0,
    })),
    ops: drawRequests(prng.fork(), base, { nodes, durationMs, faults, nearShare: 0.5 }),
  };
}

function drawFault(prng: Prng, nodes: number, kinds: readonly FaultKind[], atMs: number): PlanFault {
  const kind = prng.pick(kinds);
  const node = prng.below(nodes);
  // After a second of silence, peers suspect a frozen node. It then resumes with stale messages.
  const [minMs, maxMs] = prng.pick([
    [1, 60],
    [60, 700],
    [60, 700],
    [1000, 1800],
  ] as const);
  const forMs = kind === 'break' ? 0 : prng.between(minMs, maxMs);
  return { atMs, forMs, kind, node, peer: (node + 1 + prng.below(nodes - 1)) % nodes, amount: 0 };
}

/** Draws faults that each begin after the cluster has recovered from the previous one. */
function drawSingleFaults(prng: Prng, nodes: number, kinds: readonly FaultKind[]): PlanFault[] {
  const faults: PlanFault[] = [];
  for (let atMs = prng.between(200, 400); atMs < 3000;) {
    const fault = drawFault(prng, nodes, kinds, atMs);
    faults.push(fault);
    atMs = faultEndMs(fault) + REJOIN_MS + prng.between(1, 100);
  }
  return faults;
}

/** Draws groups of faults, in which later ones hit the retries and the leader change that the first one caused. */
function drawOverlappingFaults(prng: Prng, nodes: number, kinds: readonly FaultKind[]): PlanFault[] {
  const faults: PlanFault[] = [];
  for (let groups = prng.between(2, 4); groups > 0; groups--) {
    let atMs = prng.between(200, 2500);
    for (let left = prng.between(2, 3); left > 0; left--) {
      faults.push(drawFault(prng, nodes, kinds, atMs));
      atMs += prng.below(prng.pick([5, 50, 400]));
    }
  }
  return faults.sort((a, b) => a.atMs - b.atMs);
}

/** Returns when the node of a fault runs again. A clean stop takes a while, however soon the restart is requested. */
export function faultEndMs({ kind, atMs, forMs }: PlanFault): number {
  return atMs + (kind === 'stop' ? Math.max(forMs, 400) : forMs);
}

/** Draws changes that leave at least N members, so that a majority survives one fault. */
export function drawJoinsAndLeaves(prng: Prng, nodes: number, n: number, durationMs: number): ChurnPlan {
  const kinds = nodes > n ? (['join', 'leave', 'leave'] as const) : (['join'] as const);
  const churn = drawChurn(prng, { nodes, w: 1, durationMs, kinds, count: [1, 2] });
  const extraLeaves = churn.changes.filter(({ kind }) => kind === 'leave').slice(nodes - n);
  return { ...churn, changes: churn.changes.filter((change) => !extraLeaves.includes(change)) };
}

interface RequestsContext {
  readonly nodes: number;
  readonly durationMs: number;
  readonly faults: readonly Pick<PlanFault, 'atMs' | 'forMs'>[];
  /** The share of requests that are sent just before a fault begins or ends. */
  readonly nearShare: number;
}

const stringRequests: readonly Pick<PlanOp, 'kind' | 'key' | 'command'>[] = [
  ...[0, 0, 0, 1].map((key) => ({ kind: 'incr', key }) as const),
  { kind: 'sum', key: 0 },
  ...locks.flatMap((key) => [
    { kind: 'setnx', key } as const,
    { kind: 'del', key, command: 'GETDEL' } as const,
  ]),
  { kind: 'read', key: locks[0] },
  { kind: 'write', key: blindKey },
  { kind: 'read', key: blindKey },
];

export function drawRequests(prng: Prng, base: Plan, context: RequestsContext): PlanOp[] {
  const { nodes, durationMs, faults, nearShare } = context;
  const operations = ['add', 'add', 'add-first', 'take', 'take', 'take-last'] as const;
  const bias = { families: ['list'], ops: 50, operations } as const;
  const list = drawCollectionOps(prng, { nodes, durationMs, bias }).filter(
    ({ collection }) => collection!.operation !== 'expire',
  );
  const strings = Array.from({ length: 150 }, () => ({
    ...{ atMs: prng.below(durationMs), node: prng.below(nodes) },
    ...prng.pick(stringRequests),
  }));
  // A fault must meet requests in every stage, so some are sent within a few round trips before one begins or ends.
  const { network, disk } = base;
  const windowMs = (6 * (network.delayMinUs + network.delayMeanUs) + 2 * disk.delayMeanUs) / 1000;
  const nearFault = (op: PlanOp): PlanOp => {
    if (prng.chance(1 - nearShare)) return op;
    const { atMs, forMs } = prng.pick(faults);
    const nearMs = atMs + (prng.chance(0.3) ? forMs : 0) + windowMs * (0.2 - prng.unit());
    return { ...op, atMs: Math.max(0, Math.round(nearMs * 1000) / 1000) };
  };
  const ops = [...strings, ...list].map(nearFault);
  for (let left = 8; left > 0; left--) {
    const first = nearFault({ atMs: prng.below(durationMs), node: prng.below(nodes), kind: 'sum', key: 0 });
    const atMs = first.atMs + Math.round(windowMs * prng.unit() * 1000) / 1000;
    for (const key of burstCounters) ops.push({ ...first, kind: 'incr', key });
    ops.push({ ...first, atMs, node: prng.below(nodes), key: prng.pick(burstCounters) });
  }
  return inTimeOrder(ops);
}
