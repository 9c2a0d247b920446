/** What clients of a run do to collections: drawn from the seed with the rest of its plan. */

import type { Prng } from '../src/base/prng.ts';
import type { PartLimits } from '../src/rows/parts.ts';
import type { CollectionRequest, Deed, PlanOp } from './plan-types.ts';

export type { CollectionRequest, Deed };

export const FAMILIES = ['hash', 'set', 'sorted', 'list', 'stream'] as const;
export type Family = (typeof FAMILIES)[number];

/** What collections are drawn from; hunts for planted bugs narrow it. */
export interface CollectionBias {
  readonly families?: readonly Family[];
  /** Requests on each. */
  readonly ops?: number;
  /** Only these, beside reads. */
  readonly deeds?: readonly Deed[];
  /** They only grow, until they expire. */
  readonly isGrowing?: boolean;
  /** The share of the changes of sets and sorted sets around which somebody adds an element again. */
  readonly againShare?: number;
  /** `parts` of the plan. */
  readonly parts?: PartLimits;
}

const deedsOf: Readonly<Record<Family, readonly Deed[]>> = {
  hash: ['add', 'add', 'remove'],
  set: ['add', 'add', 'remove', 'take'],
  sorted: ['add', 'add', 'remove', 'take'],
  list: ['add', 'add', 'add', 'add-first', 'remove', 'take', 'take-last'],
  stream: ['add', 'add', 'add', 'take', 'take', 'remove'],
};
const namesMax = 4;
/** XTRIM leaves so many. */
export const TRIMMED_TO = 4;
/** A group gives so many entries at once. */
export const GIVEN_MOST = 2;

/** Numbers of their keys stand apart from those of registers. */
const firstKey = 1000;

export function collectionKey(family: Family): number {
  return firstKey + FAMILIES.indexOf(family);
}

export function familyOf(key: number): Family {
  return FAMILIES[key - firstKey]!;
}

export interface CollectionContext {
  readonly nodes: number;
  readonly durationMs: number;
  readonly bias: CollectionBias;
}

/** A few requests on one or two collections, beside what else a run does. */
export function drawCollectionOps(prng: Prng, { nodes, durationMs, bias }: CollectionContext): PlanOp[] {
  const families = bias.families ?? [prng.pick(FAMILIES), ...(prng.chance(0.3) ? [prng.pick(FAMILIES)] : [])];
  const isCleared = prng.chance(0.2);
  const isExpiring = prng.chance(0.2);
  const isGrowing = bias.isGrowing ?? (bias.deeds === undefined && prng.chance(0.2));
  const whole: Deed[] = [
    ...(isCleared ? ['clear' as const] : []),
    ...(isExpiring ? ['expire' as const] : []),
  ];
  const bursts = prng.chance(0.5) ? prng.between(3, 10) : 0;
  const ops: PlanOp[] = [];
  for (const family of new Set(families)) {
    const deeds = bias.deeds ?? deedsOf[family];
    for (let left = bias.ops ?? prng.between(10, 35); left > 0; left--) {
      const isRare = whole.length > 0 && prng.chance(0.08);
      let deed = prng.chance(0.2) ? 'read' : prng.pick(isRare ? whole : deeds);
      // What is gone of one that only grew is gone because it expired.
      if (isGrowing && deed !== 'read') deed = left === 1 ? 'expire' : 'add';
      const atMs =
        bursts > 0
          ? Math.floor((prng.below(bursts) * durationMs) / bursts) + prng.below(8)
          : prng.below(durationMs);
      ops.push({
        atMs: atMs + Math.round(prng.unit() * 1000) / 1000,
        node: prng.below(nodes),
        kind: 'collection',
        key: collectionKey(family),
        collection: {
          deed,
          name: `f${prng.below(namesMax)}`,
          choice: prng.below(1000),
          // What goes with many others is known to who looked.
          looks: prng.chance(0.6) || deed === 'clear' || (family === 'stream' && deed === 'remove'),
          ttlMs: deed === 'expire' ? prng.between(1, 1500) : 0,
        },
      });
    }
  }
  return ops;
}

/** Requests that add again, at any node and about when others change the same collection: mostly just after. */
export function drawAgainOps(prng: Prng, ops: readonly PlanOp[], context: CollectionContext): PlanOp[] {
  const { nodes, durationMs, bias } = context;
  return ops.flatMap((op): PlanOp[] => {
    const family = familyOf(op.key);
    if ((family !== 'set' && family !== 'sorted') || op.collection!.deed === 'read') return [];
    if (!prng.chance(bias.againShare ?? 0)) return [];
    const afterMs = prng.pick([4, 40, 400]) * (prng.unit() - 0.2);
    const atMs = Math.round(Math.min(durationMs, Math.max(0, op.atMs + afterMs)) * 1000) / 1000;
    const { name } = op.collection!;
    const looks = prng.chance(0.6);
    const collection = { deed: 'again', name, choice: prng.below(1000), looks, ttlMs: 0 } as const;
    return [{ ...op, atMs, node: prng.below(nodes), collection }];
  });
}

/** What a client asks for when all is healed. @param looks it is a transaction */
export function collectionRead(key: number, node: number, deed: 'read' | 'drain', looks: boolean): PlanOp {
  return {
    atMs: 0,
    node,
    kind: 'collection',
    key,
    collection: { deed, name: '', choice: 0, looks, ttlMs: 0 },
  };
}
