/**
 * A long list in order, from which items are taken and to which they are added anywhere: blocks of some hundred items. Where one
 * belongs is found by halving; its place among all, and the item at a place, by a Fenwick tree of the lengths of the blocks. That is
 * made anew after a block came or went, which takes hundreds of changes as a rule.
 */

const blockItems = 512;
/** A new last block begins with so many: what is added and taken at the end in turn does not make and drop one each time. */
const lastItems = 64;

/** Where an item is, or would be. Good until the next change. */
export interface Spot {
  readonly block: number;
  readonly at: number;
}

export class Ordered<T> {
  /** None of them is empty, but for the only one. */
  #blocks: T[][];
  #size = 0;
  /** At `i`, from 1 on: the items of the `i & -i` blocks before block `i`. Undefined until a place is asked for. */
  #sums: Uint32Array | undefined = undefined;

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
    // What comes to the front of a block may as well stand behind the one before: so what grows at its end fills its blocks.
    const before = at === 0 && block > 0 ? this.#blocks[block - 1]! : undefined;
    if (before !== undefined && before.length < blockItems) {
      before.push(item);
      this.#count(block - 1, 1);
      return;
    }
    if (at === items.length) items.push(item);
    else items.splice(at, 0, item);
    this.#count(block, 1);
    if (items.length <= blockItems) return;
    // Whoever only adds at the end leaves nearly full blocks behind.
    const isAtEnd = at === items.length - 1 && block === this.#blocks.length - 1;
    this.#blocks.splice(block + 1, 0, items.splice(isAtEnd ? -lastItems : blockItems / 2));
    this.#sums = undefined;
  }

  remove({ block, at }: Spot): void {
    const blocks = this.#blocks;
    const items = blocks[block]!;
    if (at === items.length - 1) items.pop();
    else items.splice(at, 1);
    this.#count(block, -1);
    if (blocks.length === 1) return;
    // Blocks that thin out are joined, or there would be more and more of them.
    const first = Math.max(block - 1, 0);
    const [left, right] = [blocks[first]!, blocks[first + 1]!];
    if (items.length > 0 && left.length + right.length > blockItems / 2) return;
    blocks.splice(first, 2, left.concat(right));
    this.#sums = undefined;
  }

  /** A block has one item more, or less. */
  #count(block: number, more: 1 | -1): void {
    this.#size += more;
    const sums = this.#sums;
    if (sums !== undefined) for (let i = block + 1; i < sums.length; i += i & -i) sums[i]! += more;
  }

  #summed(): Uint32Array {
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

  /** How many items stand before a spot. */
  placeOf({ block, at }: Spot): number {
    if (block === 0) return at;
    const sums = this.#summed();
    let place = at;
    for (let i = block; i > 0; i -= i & -i) place += sums[i]!;
    return place;
  }

  /** @param place that of an item */
  #spotAt(place: number): Spot {
    const blocks = this.#blocks;
    if (place < blocks[0]!.length) return { block: 0, at: place };
    const inLast = place - (this.#size - blocks.at(-1)!.length);
    if (inLast >= 0) return { block: blocks.length - 1, at: inLast };
    const sums = this.#summed();
    let block = 0;
    let at = place;
    for (let step = 1 << (31 - Math.clz32(blocks.length)); step > 0; step >>= 1) {
      if (block + step >= sums.length || sums[block + step]! > at) continue;
      block += step;
      at -= sums[block]!;
    }
    return { block, at };
  }

  /** The item at a place; below 0 it counts from the end. */
  at(place: number): T | undefined {
    const fromFront = place < 0 ? this.#size + place : place;
    return fromFront >= 0 && fromFront < this.#size ? this.get(this.#spotAt(fromFront)) : undefined;
  }

  /** The items from one place to another, the end left out; both from 0 to the size. */
  slice(from = 0, to: number = this.#size): T[] {
    const found: T[] = [];
    const first = Math.max(from, 0);
    const count = Math.min(to, this.#size) - first;
    if (count <= 0) return found;
    for (let { block, at } = this.#spotAt(first); found.length < count; block++, at = 0) {
      const items = this.#blocks[block]!;
      while (at < items.length && found.length < count) found.push(items[at++]!);
    }
    return found;
  }

  *[Symbol.iterator](): Iterator<T> {
    for (const items of this.#blocks) yield* items;
  }
}
