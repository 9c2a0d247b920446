/**
 * A sorted list with fast insertion, removal and rank queries, stored as blocks of a few hundred items.
 *
 * Items are located by binary search. A Fenwick tree over the block lengths converts between an item and its
 * rank. The tree is rebuilt after a block is split or merged, which usually takes hundreds of changes.
 */

import type { Steps } from './steps.ts';

const blockItems = 512;
/** The share of a full last block that moves to a new one, so that alternating appends and removals do not split and merge it every time. */
const lastBlockShare = 1 / 8;

/** The position of an item, or an insertion point. Valid until the next change. */
export interface ListPosition {
  readonly block: number;
  readonly at: number;
}

export class SortedList<T> {
  /** No block is empty unless it is the only one. */
  #blocks: T[][];
  #size = 0;
  /**
   * The Fenwick tree: entry `i` (from 1) counts the items in the `i & -i` blocks before block `i`. Built on
   * the first rank query.
   */
  #sums: Uint32Array | undefined = undefined;

  /** @param items sorted; a short array is used directly instead of copied */
  constructor(items: T[] = []) {
    if (items.length <= blockItems) this.#blocks = [items];
    else {
      this.#blocks = [];
      // Fill the blocks halfway, to leave room for insertions.
      for (let from = 0; from < items.length; from += blockItems / 2)
        this.#blocks.push(items.slice(from, from + blockItems / 2));
    }
    this.#size = items.length;
  }

  get size(): number {
    return this.#size;
  }

  /**
   * Returns the position of the first item for which `isBefore` is false (the lower bound).
   * @param isBefore must be true for a prefix of the list and false for the rest
   */
  find(isBefore: (item: T) => boolean): ListPosition {
    const blocks = this.#blocks;
    // Find the last block that starts before the target.
    let block = 0;
    for (let end = blocks.length; end - block > 1;) {
      const middle = (block + end) >>> 1;
      if (isBefore(blocks[middle]![0]!)) block = middle;
      else end = middle;
    }
    const items = blocks[block]!;
    let at = 0;
    for (let end = items.length; at < end;) {
      const middle = (at + end) >>> 1;
      if (isBefore(items[middle]!)) at = middle + 1;
      else end = middle;
    }
    return at === items.length && block + 1 < blocks.length ? { block: block + 1, at: 0 } : { block, at };
  }

  /** Returns the item at a position, or undefined at the end of the list. */
  get({ block, at }: ListPosition): T | undefined {
    return this.#blocks[block]![at];
  }

  /** Replaces the item at a position. */
  replace({ block, at }: ListPosition, item: T): void {
    this.#blocks[block]![at] = item;
  }

  insert({ block, at }: ListPosition, item: T): void {
    const items = this.#blocks[block]!;
    // An item at the front of a block can go at the end of the previous block instead, which keeps blocks
    // full under appends.
    const before = at === 0 && block > 0 ? this.#blocks[block - 1]! : undefined;
    if (before !== undefined && before.length < blockItems) {
      before.push(item);
      this.#adjustCount(block - 1, 1);
      return;
    }
    if (at === items.length) items.push(item);
    else items.splice(at, 0, item);
    this.#adjustCount(block, 1);
    if (items.length <= blockItems) return;
    // Split unevenly on an append, so that an append-only list has nearly full blocks.
    const isAtEnd = at === items.length - 1 && block === this.#blocks.length - 1;
    this.#blocks.splice(block + 1, 0, items.splice(blockItems * (isAtEnd ? -lastBlockShare : 1 / 2)));
    this.#sums = undefined;
  }

  remove({ block, at }: ListPosition): void {
    const blocks = this.#blocks;
    const items = blocks[block]!;
    if (at === items.length - 1) items.pop();
    else items.splice(at, 1);
    this.#adjustCount(block, -1);
    if (blocks.length === 1) return;
    // Merge sparse blocks to bound their number.
    const first = Math.max(block - 1, 0);
    const left = blocks[first]!;
    const right = blocks[first + 1]!;
    if (items.length > 0 && left.length + right.length > blockItems / 2) return;
    blocks.splice(first, 2, left.concat(right));
    this.#sums = undefined;
  }

  /** Updates the size and the Fenwick tree after a block gained or lost an item. */
  #adjustCount(block: number, delta: 1 | -1): void {
    this.#size += delta;
    const sums = this.#sums;
    if (sums !== undefined) for (let i = block + 1; i < sums.length; i += i & -i) sums[i]! += delta;
  }

  #fenwickTree(): Uint32Array {
    if (this.#sums !== undefined) return this.#sums;
    const sums = new Uint32Array(this.#blocks.length + 1);
    for (let i = 1; i < sums.length; i++) {
      sums[i]! += this.#blocks[i - 1]!.length;
      const above = i + (i & -i);
      if (above < sums.length) sums[above]! += sums[i]!;
    }
    this.#sums = sums;
    return sums;
  }

  /** Returns the rank of a position: the number of items before it. */
  rankOf({ block, at }: ListPosition): number {
    if (block === 0) return at;
    const sums = this.#fenwickTree();
    let rank = at;
    for (let i = block; i > 0; i -= i & -i) rank += sums[i]!;
    return rank;
  }

  /** Returns the position of the item with a given rank, which must exist. */
  #positionAt(rank: number): ListPosition {
    const blocks = this.#blocks;
    if (rank < blocks[0]!.length) return { block: 0, at: rank };
    const inLast = rank - (this.#size - blocks.at(-1)!.length);
    if (inLast >= 0) return { block: blocks.length - 1, at: inLast };
    const sums = this.#fenwickTree();
    let block = 0;
    let at = rank;
    for (let step = 1 << (31 - Math.clz32(blocks.length)); step > 0; step >>= 1) {
      if (block + step >= sums.length || sums[block + step]! > at) continue;
      block += step;
      at -= sums[block]!;
    }
    return { block, at };
  }

  /** Returns the item with a given rank. A negative rank counts from the end. */
  at(rank: number): T | undefined {
    const fromFront = rank < 0 ? this.#size + rank : rank;
    return fromFront >= 0 && fromFront < this.#size ? this.get(this.#positionAt(fromFront)) : undefined;
  }

  /** Returns the items with ranks from `from` up to but excluding `to`. Both range from 0 to the size. */
  slice(from = 0, to: number = this.#size): T[] {
    const found: T[] = [];
    const first = Math.max(from, 0);
    const count = Math.min(to, this.#size) - first;
    if (count <= 0) return found;
    for (let { block, at } = this.#positionAt(first); found.length < count; block++, at = 0) {
      const items = this.#blocks[block]!;
      while (at < items.length && found.length < count) found.push(items[at++]!);
    }
    return found;
  }

  /** Like `slice`. The list must not change between the steps. */
  *sliceInSteps(from = 0, to: number = this.#size): Steps<T[]> {
    const found: T[] = [];
    for (let at = from; at < to; at += blockItems) {
      found.push(...this.slice(at, Math.min(at + blockItems, to)));
      yield;
    }
    return found;
  }

  *[Symbol.iterator](): Iterator<T> {
    for (const items of this.#blocks) yield* items;
  }
}

/** Returns how many items satisfy `isBefore`, which must be true for a prefix of them. */
export function countBefore<T>(items: readonly T[], isBefore: (item: T) => boolean): number {
  let low = 0;
  for (let high = items.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (isBefore(items[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}
