/**
 * A long list in order, from which items are taken and to which they are added anywhere: blocks of some hundred items. Where one
 * belongs is found by halving; its place among all takes a look at the length of each block, a few microseconds among a million.
 */

const blockItems = 512;

/** Where an item is, or would be. Good until the next change. */
export interface Spot {
  readonly block: number;
  readonly at: number;
}

export class Ordered<T> {
  /** None of them is empty, but for the only one. */
  #blocks: T[][];
  #size = 0;

  /** @param items in order; the array is kept where it is short */
  constructor(items: T[] = []) {
    if (items.length <= blockItems) this.#blocks = [items];
    else {
      this.#blocks = [];
      // Half full, so that the next items find room.
      for (let from = 0; from < items.length; from += blockItems / 2)
        this.#blocks.push(items.slice(from, from + blockItems / 2));
    }
    this.#size = items.length;
  }

  get size(): number {
    return this.#size;
  }

  /** The first item that does not come before what is looked for. @param isBefore true for some at the front, and for no others */
  find(isBefore: (item: T) => boolean): Spot {
    const blocks = this.#blocks;
    // The last block that begins before it.
    let block = 0;
    for (let end = blocks.length; end - block > 1; ) {
      const middle = (block + end) >>> 1;
      if (isBefore(blocks[middle]![0]!)) block = middle;
      else end = middle;
    }
    const items = blocks[block]!;
    let at = 0;
    for (let end = items.length; at < end; ) {
      const middle = (at + end) >>> 1;
      if (isBefore(items[middle]!)) at = middle + 1;
      else end = middle;
    }
    return at === items.length && block + 1 < blocks.length ? { block: block + 1, at: 0 } : { block, at };
  }

  /** The item at a spot; undefined behind the last one. */
  get({ block, at }: Spot): T | undefined {
    return this.#blocks[block]![at];
  }

  /** Puts another item in the place of one. */
  replace({ block, at }: Spot, item: T): void {
    this.#blocks[block]![at] = item;
  }

  insert({ block, at }: Spot, item: T): void {
    const items = this.#blocks[block]!;
    this.#size++;
    // What comes to the front of a block may as well stand behind the one before: so what grows at its end fills its blocks.
    const before = at === 0 && block > 0 ? this.#blocks[block - 1]! : undefined;
    if (before !== undefined && before.length < blockItems) {
      before.push(item);
      return;
    }
    if (at === items.length) items.push(item);
    else items.splice(at, 0, item);
    if (items.length <= blockItems) return;
    // Whoever only adds at the end leaves full blocks behind.
    const isAtEnd = at === items.length - 1 && block === this.#blocks.length - 1;
    this.#blocks.splice(block + 1, 0, items.splice(isAtEnd ? blockItems : blockItems / 2));
  }

  remove({ block, at }: Spot): void {
    const items = this.#blocks[block]!;
    this.#size--;
    if (at === items.length - 1) items.pop();
    else items.splice(at, 1);
    if (items.length === 0 && this.#blocks.length > 1) this.#blocks.splice(block, 1);
  }

  /** How many items stand before a spot. */
  placeOf({ block, at }: Spot): number {
    let place = at;
    for (let i = 0; i < block; i++) place += this.#blocks[i]!.length;
    return place;
  }

  /** The item at a place; below 0 it counts from the end. */
  at(place: number): T | undefined {
    const blocks = this.#blocks;
    if (place < 0) {
      let left = -place;
      for (let block = blocks.length - 1; block >= 0; block--) {
        const items = blocks[block]!;
        if (left <= items.length) return items[items.length - left];
        left -= items.length;
      }
      return undefined;
    }
    let left = place;
    for (const items of blocks) {
      if (left < items.length) return items[left];
      left -= items.length;
    }
    return undefined;
  }

  /** The items from one place to another, the end left out; both from 0 to the size. */
  slice(from = 0, to: number = this.#size): T[] {
    const found: T[] = [];
    let start = 0;
    for (const items of this.#blocks) {
      if (start >= to) break;
      const end = start + items.length;
      if (end > from) {
        if (from <= start && to >= end) for (const item of items) found.push(item);
        else for (const item of items.slice(Math.max(0, from - start), to - start)) found.push(item);
      }
      start = end;
    }
    return found;
  }

  *[Symbol.iterator](): Iterator<T> {
    for (const items of this.#blocks) yield* items;
  }
}
