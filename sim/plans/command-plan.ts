/**
 * Variations of the commands in ordinary plans: deletes, expiry, multi-key commands, explicit policies and
 * pipelines.
 */

import type { Prng } from '../../src/base/prng.ts';
import type { Plan, PlanOp } from './plan-types.ts';

/** Sorts requests by time. The sort is stable, so a pipeline keeps its order. */
export function inTimeOrder(ops: readonly PlanOp[]): PlanOp[] {
  return ops.toSorted((a, b) => a.atMs - b.atMs);
}

/** Turns some writes into DEL or GETDEL. Not for policy `siblings`, whose checker must know what each delete had seen. */
export function withDels(prng: Prng, plan: Plan): Plan {
  const ops = plan.ops.map((op): PlanOp => {
    if (op.kind !== 'write' || !prng.chance(0.15)) return op;
    return { ...op, kind: 'del', ...(prng.chance(0.5) ? { command: 'GETDEL' } : {}) };
  });
  return { ...plan, ops };
}

/**
 * Gives some writes a TTL. Twin keys never expire, nor do keys used with SETNX, whose result would then
 * depend on a clock.
 */
export function withExpiry(prng: Prng, plan: Plan): Plan {
  const setnxKeys = new Set(plan.ops.flatMap(({ kind, key }) => (kind === 'setnx' ? key : [])));
  const ops = plan.ops.map((op): PlanOp => {
    const mayExpire = op.kind === 'write' && op.key >= (plan.twinned ?? 0) && !setnxKeys.has(op.key);
    return mayExpire && prng.chance(0.2) ? { ...op, kind: 'expire', ttlMs: prng.between(1, 1500) } : op;
  });
  return { ...plan, ops };
}

/**
 * Generates requests about one network delay apart, so that many overlap: a torn read needs a partly applied
 * write.
 */
function drawBurst(
  prng: Prng,
  plan: Plan,
  length: number,
  draw: () => Omit<PlanOp, 'atMs' | 'node'>,
): PlanOp[] {
  const fromMs = prng.pick(plan.ops).atMs;
  const gapUs = (plan.network.delayMinUs + plan.network.delayMeanUs) / 2 + plan.disk.delayMeanUs / 20;
  return Array.from({ length }, (_, at) => ({
    atMs: Math.round(fromMs * 1000 + (at + prng.unit()) * gapUs) / 1000,
    node: prng.below(plan.nodes),
    ...draw(),
  }));
}

/** Gives half of the registers a twin key in the same slot. Every read and write then uses both keys. */
export function withTwins(prng: Prng, plan: Plan): Plan {
  const twinned = Math.ceil(plan.keys / 2);
  // A write of one key delays only that key's reads, so a write of both keys can land between the two reads.
  const kinds = ['write', 'touch', 'read', 'read'] as const;
  const burst = drawBurst(prng, plan, 100, () => ({ kind: prng.pick(kinds), key: 0 }));
  const ops = [...plan.ops, ...burst].map((op): PlanOp => {
    if (op.key >= twinned) return op;
    if (op.kind === 'delete') return { ...op, kind: 'del' };
    if (op.kind === 'write' || op.kind === 'expire')
      return { ...op, kind: 'write', ttlMs: 0, command: prng.pick(['MSET', 'MULTI'] as const) };
    // Some reads use one GET per key.
    if (op.kind !== 'read' || prng.chance(0.15)) return op;
    if (prng.chance(0.1)) return { ...op, kind: 'exists' };
    return { ...op, command: prng.chance(0.8) ? 'MGET' : 'MULTI' };
  });
  return { ...plan, twinned, ops: inTimeOrder(ops) };
}

/** Adds a token, which RENAME moves between two keys of a slot. */
export function withToken(prng: Prng, plan: Plan): Plan {
  const burst = drawBurst(prng, plan, 40, () =>
    prng.chance(0.5)
      ? { kind: 'locate', key: 0, command: 'MGET' }
      : { kind: 'rename', key: 0, to: prng.pick([1, 2] as const) },
  );
  return { ...plan, ops: inTimeOrder([{ atMs: 0, node: 0, kind: 'place', key: 0 }, ...plan.ops, ...burst]) };
}

/**
 * Makes some requests specify the plan's policy explicitly. The guarantees are the same, but the path through
 * the dispatcher differs.
 */
export function withExplicitPolicies(prng: Prng, plan: Plan): Plan {
  const share = prng.pick([0.2, 0.8]);
  return { ...plan, ops: plan.ops.map((op) => (prng.chance(share) ? { ...op, namesPolicy: true } : op)) };
}

const pipelineMax = 4;

/**
 * Appends some requests to the pipeline of the previous request on their key, so that the dispatcher can run
 * them as one transaction.
 */
export function withPipelines(prng: Prng, plan: Plan): Plan {
  const share = prng.pick([0.2, 0.5]);
  const open = new Map<number, { readonly first: PlanOp; length: number }>();
  const ops = plan.ops.map((op) => {
    // A `delete` is not a Redis command, and a flush has no key.
    if (op.kind === 'delete' || op.kind === 'flush') return op;
    const pipeline = open.get(op.key);
    if (pipeline !== undefined && pipeline.length < pipelineMax && prng.chance(share)) {
      pipeline.length++;
      return { ...op, atMs: pipeline.first.atMs, node: pipeline.first.node };
    }
    open.set(op.key, { first: op, length: 1 });
    return op;
  });
  return { ...plan, ops: inTimeOrder(ops) };
}
