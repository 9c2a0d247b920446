/** Generates the collection requests of a plan from its seed. */

import type { Prng } from '../../src/base/prng.ts';
import type { PartLimits } from '../../src/rows/parts.ts';
import type { CollectionOperation, CollectionRequest, PlanOp } from './plan-types.ts';

export type { CollectionOperation, CollectionRequest };

export const FAMILIES = ['hash', 'set', 'sorted', 'list', 'stream'] as const;
export type Family = (typeof FAMILIES)[number];

/** Constraints on the collection workload, set by targeted searches. */
export interface CollectionBias {
  readonly families?: readonly Family[];
  /** Number of requests per collection. */
  readonly ops?: number;
  /** The only operations to use, besides reads. */
  readonly operations?: readonly CollectionOperation[];
  /** If true, collections only grow until they expire. */
  readonly isGrowing?: boolean;
  /** Fraction of set and sorted-set changes that get a concurrent re-add of an element. */
  readonly reAddShare?: number;
  /** Overrides the plan's `parts`. */
  readonly parts?: PartLimits;
}

const transactionFunctionsOf: Readonly<Record<Family, readonly CollectionOperation[]>> = {
  hash: ['add', 'add', 'remove'],
  set: ['add', 'add', 'remove', 'take'],
  sorted: ['add', 'add', 'remove', 'take'],
  list: ['add', 'add', 'add', 'add-first', 'remove', 'take', 'take-last'],
  stream: ['add', 'add', 'add', 'take', 'take', 'remove'],
};
const namesMax = 4;
/** The MAXLEN of XTRIM. */
export const TRIM_LENGTH = 4;
/** The COUNT of XREADGROUP. */
export const GROUP_READ_COUNT = 2;

/** Collection key numbers start here, so that they do not collide with those of registers. */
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

/** Generates requests on one or two collections, to add to the rest of the workload. */
export function drawCollectionOps(prng: Prng, { nodes, durationMs, bias }: CollectionContext): PlanOp[] {
  const families = bias.families ?? [prng.pick(FAMILIES), ...(prng.chance(0.3) ? [prng.pick(FAMILIES)] : [])];
  const isCleared = prng.chance(0.2);
  const isExpiring = prng.chance(0.2);
  const isGrowing = bias.isGrowing ?? (bias.operations === undefined && prng.chance(0.2));
  const wholeKeyOperations: CollectionOperation[] = [
    ...(isCleared ? ['clear' as const] : []),
    ...(isExpiring ? ['expire' as const] : []),
  ];
  const bursts = prng.chance(0.5) ? prng.between(3, 10) : 0;
  const ops: PlanOp[] = [];
  for (const family of new Set(families)) {
    const operations = bias.operations ?? transactionFunctionsOf[family];
    for (let left = bias.ops ?? prng.between(10, 35); left > 0; left--) {
      const isRare = wholeKeyOperations.length > 0 && prng.chance(0.08);
      let operation = prng.chance(0.2) ? 'read' : prng.pick(isRare ? wholeKeyOperations : operations);
      // In a grow-only collection, only expiry can explain a missing element.
      if (isGrowing && operation !== 'read') operation = left === 1 ? 'expire' : 'add';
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
          operation,
          name: `f${prng.below(namesMax)}`,
          choice: prng.below(1000),
          // A bulk removal reads first, so that the oracle knows which elements it removed.
          readsFirst:
            prng.chance(0.6) || operation === 'clear' || (family === 'stream' && operation === 'remove'),
          ttlMs: operation === 'expire' ? prng.between(1, 1500) : 0,
        },
      });
    }
  }
  return ops;
}

/**
 * Generates re-adds at random nodes, close in time to other changes of the same collection (mostly just
 * after).
 */
export function drawReAddOps(prng: Prng, ops: readonly PlanOp[], context: CollectionContext): PlanOp[] {
  const { nodes, durationMs, bias } = context;
  return ops.flatMap((op): PlanOp[] => {
    const family = familyOf(op.key);
    if ((family !== 'set' && family !== 'sorted') || op.collection!.operation === 'read') return [];
    if (!prng.chance(bias.reAddShare ?? 0)) return [];
    const afterMs = prng.pick([4, 40, 400]) * (prng.unit() - 0.2);
    const atMs = Math.round(Math.min(durationMs, Math.max(0, op.atMs + afterMs)) * 1000) / 1000;
    const { name } = op.collection!;
    const readsFirst = prng.chance(0.6);
    const collection = { operation: 're-add', name, choice: prng.below(1000), readsFirst, ttlMs: 0 } as const;
    return [{ ...op, atMs, node: prng.below(nodes), collection }];
  });
}

/**
 * Returns a read for the verification phase.
 * @param readsFirst whether to read in a transaction
 */
export function collectionRead(
  key: number,
  node: number,
  operation: 'read' | 'drain',
  readsFirst: boolean,
): PlanOp {
  return {
    atMs: 0,
    node,
    kind: 'collection',
    key,
    collection: { operation, name: '', choice: 0, readsFirst, ttlMs: 0 },
  };
}

/** Returns limits that split even small collections. With an even seed, their first parts are always staged. With two in five, parts go ahead in continued entries. */
export function smallParts(seed: number, partBytes: number): PartLimits {
  const fragments = [1, 2].includes(seed % 5) ? { entryFragmentBytes: 1 } : {};
  const parts = {
    headBytes: 40,
    partBytes,
    standbyBytes: 100,
    partCacheBytes: 32 * partBytes,
    partsPerIteration: 1,
    ...fragments,
  };
  return seed % 2 === 0 ? { ...parts, unstagedPartsMax: 0 } : parts;
}
