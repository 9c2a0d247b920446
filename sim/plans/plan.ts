/**
 * A plan is everything that is decided before a run begins, as plain JSON.
 *
 * Following swarm testing (Groce et al. 2012), each seed draws its own cluster, policy and few kinds of
 * fault, because a run that mixes everything hides as many bugs as it finds. The remaining choices, such as
 * frame delays and which writes a crash loses, are drawn from `seed` during the run, so a plan determines its
 * run. Plans can be printed, replayed and shrunk.
 */

import { Prng } from '../../src/base/prng.ts';
import { type Policy, policyFor } from '../../src/policy/policy.ts';
import { drawFaults, FAULT_KINDS, type PlanFault } from '../faults/faults.ts';
import type { DiskProfile } from '../world/disk.ts';
import type { NetworkProfile } from '../world/network.ts';
import { withBackups } from './backup-plan.ts';
import { withChangeFeed } from './changes-plan.ts';
import { drawChurn, lossyNodesMax, type PlanChange, withAbsences } from './churn-plan.ts';
import { withWrongDate } from './clock-plan.ts';
import { drawCollectionOps, drawReAddOps } from './collection-plan.ts';
import {
  withDels,
  withExpiry,
  withExplicitPolicies,
  withPipelines,
  withToken,
  withTwins,
} from './command-plan.ts';
import {
  withDefaultSettings,
  withInterruptedFlushes,
  withPipelineClients,
  withPowerLosses,
} from './default-plan.ts';
import { withEviction } from './eviction-plan.ts';
import { asFailoverPlan, type FailoverBias } from './failover-plan.ts';
import { ordinaryBias } from './features.ts';
import { asLivenessPlan } from './liveness-plan.ts';
import type { PlanBias } from './plan-bias.ts';
import type { Maintenance, OpKind, Plan, PlanOp, SiblingsPlan } from './plan-types.ts';
import { withProcesses } from './process-plan.ts';
import { mayInterruptRepair, withInterruptedRepair } from './repair-plan.ts';
import { mayReadStale, withSessions } from './session-plan.ts';
import { withSites } from './site-plan.ts';
import { withStateChanges } from './state-plan.ts';
import { withStress } from './stress-plan.ts';
import { withTransfers } from './transfer-plan.ts';

export type { Maintenance, OpKind, Plan, PlanBias, PlanOp, SiblingsPlan };

/** Generates the plan of a seed. Each step has its own random numbers, so that it does not affect the others. */
export function drawPlan(seed: number, given: PlanBias = ordinaryBias(seed)): Plan {
  const bias = given.defaults ? withDefaultSettings(given) : given;
  const { failover, liveness, sites, isVaried = false } = bias;
  let plan = drawBasePlan(seed, bias);
  if (liveness !== undefined) plan = asLivenessPlan(new Prng(seed ^ 0x11fe), plan, liveness);
  else if (failover !== undefined) plan = withFailover(plan, failover);
  else if (isVaried) plan = withVariations(plan);
  if (bias.stress !== undefined) plan = withStress(new Prng(seed ^ 0x57e5), plan, bias.stress);
  if (bias.defaults && isVaried) plan = withPowerLosses(new Prng(seed ^ 0x90e4), plan);
  if (bias.defaults) plan = withInterruptedFlushes(new Prng(seed ^ 0x1f15), plan);
  if (bias.expiry) plan = withExpiry(new Prng(seed ^ 0xe891), plan);
  if (bias.backups) plan = withBackups(new Prng(seed ^ 0xbac5), plan);
  if (bias.eviction) plan = withEviction(new Prng(seed ^ 0xe71c), plan, bias);
  if (bias.transfers) plan = withTransfers(advanced(new Prng(seed ^ 0x7a5f)), plan);
  if (sites !== undefined) plan = withSites(new Prng(seed ^ 0x517f), plan, sites);
  if (bias.processes) plan = withProcesses(new Prng(seed ^ 0x9c05), plan);
  if (bias.blockedClients) plan = { ...plan, hasBlockedClients: true };
  // Requests that wait for a lost majority would otherwise leave no room for the others.
  if (bias.partialOutage) plan = { ...plan, hasPartialOutage: true, requestsMax: 20_000 };
  if (isVaried && plan.siblings === undefined) plan = { ...plan, hasOverwrites: true };
  if (bias.split) plan = { ...plan, isSplit: true };
  if (bias.defaults && plan.churn !== undefined)
    plan = { ...plan, churn: { ...plan.churn, isScattered: false } };
  if (bias.state)
    plan = withStateChanges(new Prng(seed ^ 0x57a7), plan, hasDefaultSettings(plan), bias.hazards);
  if (bias.pipelines && hasDefaultSettings(plan)) plan = withPipelineClients(plan);
  else if (plan.hasOverwrites === true || bias.connections === true) plan = { ...plan, hasConnections: true };
  if (bias.changeFeed) plan = withChangeFeed(new Prng(seed ^ 0xfee1), plan);
  return withAffordableFragments(plan);
}

/** Skips one number. The recorded seeds of the targeted searches depend on that. */
function advanced(prng: Prng): Prng {
  prng.u32();
  return prng;
}

/**
 * Puts 8 KiB in a continued entry where its round trip is slow, and the oracles expect requests to succeed. With one row, the workload
 * would exceed the leader's capacity. Between sites, a plan with single faults has no fragments: they wait for a frozen
 * follower, and its clients would give up.
 */
function withAffordableFragments(plan: Plan): Plan {
  if (plan.parts?.entryFragmentBytes === undefined) return plan;
  const { entryFragmentBytes: _, ...parts } = plan.parts;
  const [isInterSite, isSingle] = [plan.strict && plan.sites !== undefined, plan.failover === 'single'];
  if (isInterSite && isSingle) return { ...plan, parts };
  const isSlow = isInterSite || (isSingle && plan.disk.delayMeanUs > 2000);
  return isSlow ? { ...plan, parts: { ...parts, entryFragmentBytes: 8192 } } : plan;
}

function withFailover(base: Plan, bias: FailoverBias): Plan {
  const prng = new Prng(base.seed ^ 0xfa11);
  const usesRequestIds = bias.requestIds ?? new Prng(base.seed ^ 0x1d5).chance(1 / 3);
  const plan = { ...asFailoverPlan(prng, base, bias), ...(usesRequestIds ? { usesRequestIds } : {}) };
  return prng.chance(0.3) ? withPipelines(prng, plan) : plan;
}

/** Applies each variation that suits the plan with its own probability and its own random numbers. */
function withVariations(base: Plan): Plan {
  const isOrdered = hasLoggedReads(base);
  const variations: readonly [chance: number, vary: (prng: Prng, plan: Plan) => Plan][] = [
    [base.siblings === undefined ? 0.4 : 0, withDels],
    [isOrdered ? 0.4 : 0, withTwins],
    [isOrdered ? 0.3 : 0, withToken],
    [mayInterruptRepair(base) ? 0.5 : 0, withInterruptedRepair],
    [0.3, withPipelines],
    [mayReadStale(base) ? 0.6 : 0.12, withSessions],
    [0.5, withExplicitPolicies],
    [base.faults.length > 0 ? 0.08 : 0, withWrongDate],
  ];
  const generator = new Prng(base.seed ^ 0x7a41);
  return variations.reduce((plan, [chance, vary]) => {
    const prng = generator.fork();
    return prng.chance(chance) ? vary(prng, plan) : plan;
  }, base);
}

function drawBasePlan(seed: number, bias: PlanBias): Plan {
  const prng = new Prng(seed);
  const nodes = prng.pick(bias.nodes ?? [1, 2, 3, 3, 3, 3, 4, 5, 5, 7]);
  const n = Math.min(nodes, bias.n ?? prng.pick([1, 2, 3, 3, 3, 3, 3, 4, 5]));
  const strict = bias.strict ?? prng.chance(0.5);
  const [r, w] = drawQuorum(prng, n, strict, bias);
  const faultFree = bias.faultFree ?? prng.chance(0.1);
  const durability = bias.durability ?? (prng.chance(0.5) ? 'always' : 'interval');
  const durationMs = bias.durationMs ?? prng.pick([1500, 3000, 3000, 6000]);
  const keys = bias.keys ?? prng.pick([1, 2, 3, 5, 8, 12]);
  const skewMax = bias.skewMs ?? prng.pick([0, 0, 20, 200]);
  const skews = prng.fork();
  // A separate generator, so that these draws do not affect the rest of the plan.
  const generator = new Prng(seed ^ 0x51b1);
  const churnPrng = new Prng(seed ^ 0x70b0);
  const requested = bias.churn
    ? drawChurn(churnPrng, { nodes, w, durationMs, kinds: bias.changeKinds, count: bias.changes })
    : undefined;
  const churn =
    requested && bias.absences
      ? withAbsences(new Prng(seed ^ 0xab5e), requested, nodes, durationMs)
      : requested;
  const machines = nodes + (churn?.spares ?? 0);
  const { siblings = false, collections } = bias;
  // Half of the linearizable plans also use INCR and SETNX.
  const hasUpdates = bias.isVaried && strict && !siblings && new Prng(seed ^ 0x1c05).chance(0.5);
  const flush = bias.flushes ? new Prng(seed ^ 0xf105).pick([0.04, 0.15]) : 0;
  const collectionPrng = advanced(new Prng(seed ^ 0xc011));
  const nearFaults = (faults: PlanFault[]): PlanFault[] =>
    bias.faultsNearChanges ? nearChanges(churnPrng, faults, churn?.changes ?? []) : faults;
  const plan = {
    seed,
    nodes,
    n,
    r,
    w,
    strict,
    ...(bias.leaderless ? { leaderless: true } : {}),
    ...((bias.checkpoints ?? new Prng(seed ^ 0xc4ec).chance(1 / 3)) ? { logBytesMax: 0 } : {}),
    ...(new Prng(seed ^ 0x7ace).chance(2 / 3) ? { busyEntries: 1 } : {}),
    durability,
    requestTimeoutMs: prng.pick([200, 500, 1000]),
    requestsMax: prng.chance(0.1) ? 4 : 20_000,
    ...(collections?.parts === undefined ? {} : { parts: collections.parts }),
    ...(new Prng(seed ^ 0x3a43).chance(0.5) ? { warmUpMs: 300 } : {}),
    tickMs: bias.tickMs ?? prng.pick([10, 10, 20]),
    iterationUs: bias.iterationUs ?? prng.pick([0, 0, 300, 1500]),
    network: drawNetwork(prng.fork()),
    disk: drawDisk(prng.fork()),
    clocks: Array.from({ length: machines }, () => ({
      skewMs: skewMax === 0 ? 0 : skews.between(-skewMax, skewMax),
      driftPpm: skews.chance(0.3) ? skews.between(-2000, 2000) : 0,
    })),
    maintenance: { ...drawMaintenance(prng.fork()), ...bias.maintenance },
    keys,
    ...(churn === undefined ? {} : { churn }),
    ...(siblings ? { siblings: { max: generator.pick([4, 32, 1000]) } } : {}),
    ops: withClients(
      drawOps(prng.fork(), {
        ...{ nodes, keys, strict, faultFree, durationMs },
        bias: hasUpdates ? { ...bias, opKinds: { read: 2, write: 1, setnx: 0.5, incr: 2, flush } } : bias,
      }),
      siblings,
      strict,
      generator,
    ),
    faults: faultFree
      ? []
      : nearFaults(
          drawFaults(prng.fork(), {
            nodes: machines,
            n,
            w: Math.min(w, 1 + lossyNodesMax(nodes, churn)),
            strict,
            durability,
            durationMs,
            kinds: bias.faultKinds,
            count: bias.faults ?? [1, 12],
            largeClockJumps: bias.largeClockJumps,
          }),
        ),
  };
  // A write waits for several disk operations, and sometimes for a memtable flush.
  const requestTimeoutMs = Math.max(plan.requestTimeoutMs, plan.disk.delayMeanUs / 8);
  const context = { nodes, durationMs, bias: collections ?? {} };
  const collectionOps = collections === undefined ? [] : drawCollectionOps(collectionPrng, context);
  const reAdds = drawReAddOps(new Prng(seed ^ 0xa9a1), collectionOps, context);
  const ops = [...plan.ops, ...collectionOps, ...reAdds].sort((a, b) => a.atMs - b.atMs);
  return { ...plan, ops, requestTimeoutMs };
}

/** Moves faults close to topology changes, which last only a fraction of a second. */
function nearChanges(prng: Prng, faults: PlanFault[], changes: readonly PlanChange[]): PlanFault[] {
  if (changes.length === 0) return faults;
  return faults
    .map((fault) => ({ ...fault, atMs: Math.max(0, prng.pick(changes).atMs + prng.between(-150, 350)) }))
    .sort((a, b) => a.atMs - b.atMs);
}

/** Draws R and W. A strict plan always has R+W>N, which P6 requires. */
function drawQuorum(prng: Prng, n: number, strict: boolean, bias: PlanBias): [number, number] {
  if (bias.r !== undefined && bias.w !== undefined) return [Math.min(n, bias.r), Math.min(n, bias.w)];
  const majority = Math.floor(n / 2) + 1;
  if (bias.defaults || prng.chance(0.6)) return [majority, majority];
  const r = prng.between(1, n);
  const w = prng.between(strict ? n + 1 - r : 1, n);
  return [r, w];
}

function drawNetwork(prng: Prng): NetworkProfile {
  return {
    delayMinUs: prng.pick([20, 100, 500]),
    delayMeanUs: prng.pick([50, 200, 1000, 3000]),
    tailShare: prng.pick([0, 0, 0.01, 0.05]),
    delayTailUs: prng.pick([10_000, 50_000, 300_000]),
    queueFramesMax: prng.chance(0.1) ? 8 : 10_000,
  };
}

function drawDisk(prng: Prng): DiskProfile {
  return {
    writeLaterShare: prng.pick([0, 0.1, 1]),
    delayMinUs: 20,
    delayMeanUs: prng.pick([200, 2000, 8000]),
    writeBackShare: prng.pick([0, 0.1]),
    logBytes: prng.pick([4, 16, 64]) * 1024,
    tickUs: prng.pick([50_000, 200_000, 1_000_000]),
    hasBootId: true,
    hasHoles: prng.chance(0.5),
  };
}

/** Draws intervals of seconds for work that a real node does every few minutes. */
function drawMaintenance(prng: Prng): Maintenance {
  const collects = prng.chance(0.4);
  return {
    repairIntervalMs: prng.pick([1000, 2000]),
    horizonIntervalMs: collects ? prng.pick([300, 1000]) : 600_000,
    horizonMarginMs: prng.pick([1000, 2500]),
    hintBytesMax: prng.chance(0.2) ? prng.pick([300, 2000]) : 1_000_000,
    handoffBytesPerSecond: prng.pick([50_000, 10_000_000]),
    lingerMs: collects ? prng.pick([0, 3000, 6000]) : 0,
  };
}

interface OpsContext {
  readonly nodes: number;
  readonly keys: number;
  readonly strict: boolean;
  readonly faultFree: boolean;
  readonly durationMs: number;
  readonly bias: PlanBias;
}

function drawOps(prng: Prng, context: OpsContext): PlanOp[] {
  const count = context.bias.ops ?? prng.pick([60, 150, 300, 600]);
  const weights: [OpKind, number][] = Object.entries(context.bias.opKinds ?? drawMix(prng, context)) as [
    OpKind,
    number,
  ][];
  const total = weights.reduce((sum, [, weight]) => sum + weight, 0);
  // Bursts make requests conflict; evenly spread requests overlap more faults.
  const bursts = context.bias.bursts ?? (prng.chance(0.5) ? prng.between(5, 40) : 0);
  const oneNode = prng.chance(0.2);
  const ops: PlanOp[] = [];
  for (let i = 0; i < count; i++) {
    const kind = drawKind(weights, prng.unit() * total);
    const atMs =
      bursts > 0
        ? Math.floor((prng.below(bursts) * context.durationMs) / bursts) + prng.below(8)
        : prng.below(context.durationMs);
    const op: PlanOp = {
      atMs: atMs + Math.round(prng.unit() * 1000) / 1000,
      node: oneNode ? 0 : prng.below(context.nodes),
      kind,
      key: prng.below(context.keys),
      ...(prng.chance(0.3) ? { padBytes: prng.below(prng.chance(0.1) ? 4000 : 100) } : {}),
      ...(kind === 'expire' ? { ttlMs: prng.between(1, 1500) } : {}),
    };
    ops.push(op);
  }
  return ops.sort((a, b) => a.atMs - b.atMs);
}

/** Under policy `siblings`, assigns requests to clients, which keep causal contexts. */
function withClients(ops: PlanOp[], siblings: boolean, strict: boolean, generator: Prng): PlanOp[] {
  if (!siblings) return ops;
  const clients = generator.pick([1, 2, 3, 8]);
  const blindShare = generator.pick([0, 0.2, 0.6]);
  const deleteShare = generator.pick([0, 0.1, 0.3]);
  const plainShare = !strict && generator.chance(0.25) ? 0.1 : 0;
  return ops.map((op) => {
    if (op.kind === 'read' && generator.chance(0.8))
      return { ...op, kind: 'versions', client: generator.below(clients) };
    if (op.kind !== 'write' && op.kind !== 'delete' && op.kind !== 'expire') return op;
    const kind = op.kind === 'write' && generator.chance(deleteShare) ? 'delete' : op.kind;
    if (generator.chance(plainShare)) return { ...op, kind, plain: true };
    return generator.chance(blindShare) ? { ...op, kind } : { ...op, kind, client: generator.below(clients) };
  });
}

function drawKind(weights: readonly [OpKind, number][], draw: number): OpKind {
  let left = draw;
  for (const [kind, weight] of weights) {
    left -= weight;
    if (left < 0) return kind;
  }
  return weights[0]![0];
}

/** Returns the policy of all keys in a plan. */
export function policyOfPlan({ r, w, strict, siblings, leaderless }: Plan): Policy {
  if (leaderless) return { r, w, strict, leaderless };
  return siblings === undefined ? { r, w, strict } : { r, w, strict, conflicts: 'siblings' };
}

/** Returns true if the plan's keys must be linearizable. */
export function isLinearizablePlan({ strict, r, w, n, siblings, leaderless }: Plan): boolean {
  return strict && r + w > n && siblings === undefined && !leaderless;
}

/** Returns true if the policy is `PC/EC`, the durability `always`, the mode `atomic` and the ring compact. */
export function hasDefaultSettings(plan: Plan): boolean {
  const { n, r, w, durability, isSplit, churn } = plan;
  const preset = policyFor('PC/EC', n);
  const isPreset = isLinearizablePlan(plan) && r === preset.r && w === preset.w;
  return isPreset && durability === 'always' && !isSplit && !churn?.isScattered;
}

/** Returns true if writes go through a log. With sites, each may have its own. */
export function isLoggedPlan(plan: Plan): boolean {
  return isLinearizablePlan(plan) || (2 * plan.w > plan.n && plan.siblings === undefined && !plan.leaderless);
}

/** Returns true if one log orders all writes of a key, until a request falls back. */
export function hasLoggedWrites(plan: Plan): boolean {
  const { sites } = plan;
  const isOneSite = sites === undefined || sites.home !== undefined || new Set(sites.ofNode).size === 1;
  return isLinearizablePlan(plan) || (isLoggedPlan(plan) && isOneSite);
}

/** Returns true if that log orders the reads too. */
export function hasLoggedReads(plan: Plan): boolean {
  return hasLoggedWrites(plan) && plan.r + plan.w > plan.n;
}

/** Returns true if R+W>N, and all requests count the same replicas: with sites, each normally counts its own. */
export function hasQuorumOverlap(plan: Plan): boolean {
  const { r, w, n, sites, strict } = plan;
  const isOneSite =
    sites === undefined || new Set(sites.ofNode).size === 1 || (sites.home !== undefined && strict);
  return r + w > n && (isOneSite || isLinearizablePlan(plan));
}

/** A strict plan has reads and writes, and perhaps flushes. `withDels` and `withExpiry` vary its writes. */
function drawMix(prng: Prng, { strict, bias }: OpsContext): Partial<Record<OpKind, number>> {
  const mix: Partial<Record<OpKind, number>> = { read: prng.pick([1, 2, 4]), write: prng.pick([1, 2, 4]) };
  if (!strict) {
    if (prng.chance(0.5)) mix.delete = 0.5;
    if (bias.expiry ?? prng.chance(0.3)) mix.expire = 0.5;
    if (prng.chance(0.4)) mix.setnx = 0.5;
    if (prng.chance(0.4)) mix.incr = 0.5;
  }
  if (bias.flushes ?? prng.chance(strict ? 0.1 : 0.3)) mix.flush = 0.04;
  return mix;
}

/** Serializes a plan for `readPlan`. */
export function writePlan(plan: Plan): string {
  const { ops, faults, ...rest } = plan;
  const lines = (items: readonly unknown[]) => items.map((item) => `    ${JSON.stringify(item)}`).join(',\n');
  const head = JSON.stringify(rest, undefined, 2).slice(0, -2);
  return `${head},\n  "faults": [\n${lines(faults)}\n  ],\n  "ops": [\n${lines(ops)}\n  ]\n}\n`;
}

/** @throws Error if the text is not a plan. */
export function readPlan(text: string): Plan {
  const value = JSON.parse(text) as Partial<Plan>;
  for (const name of ['seed', 'nodes', 'n', 'r', 'w', 'keys'] as const) {
    if (!Number.isInteger(value[name])) throw new Error(`plan: ${name} is not an integer`);
  }
  if (!Array.isArray(value.ops) || !Array.isArray(value.faults)) throw new Error('plan: no ops or no faults');
  for (const fault of value.faults as PlanFault[]) {
    if (!FAULT_KINDS.includes(fault.kind)) throw new Error(`plan: unknown fault ${fault.kind}`);
  }
  return value as Plan;
}

/** Returns true if two or more of the first sites run the updates of a key, each on its own copy. */
export function isWrittenBySeveralSites(plan: Plan): boolean {
  const fullSites = plan.sites?.sites.filter(({ role }) => role === 'full').length ?? 1;
  return fullSites > 1 && plan.sites!.home === undefined && !isLinearizablePlan(plan);
}
