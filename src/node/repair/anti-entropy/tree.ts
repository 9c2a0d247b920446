/**
 * The shape of the Merkle trees: which leaves form a partition, and how a tree node is identified on the
 * wire.
 *
 * A tree node is a range of `2^level` leaves. It has four children, or two at level 1. A fan-out of four
 * minimizes the bytes needed to find a single difference: five hashes and one id per level, with half as many
 * levels as a binary tree.
 */

import {
  BUCKET_BITS,
  BUCKETS_PER_SLOT,
  type NodeHash,
  SLOT_BITS,
  type SlotRange,
} from '../../../merkle/merkle-forest.ts';
import type { RowHash } from '../../../merkle/row-hash.ts';
import type { LocalRows } from './ports.ts';

const leafBits = SLOT_BITS + BUCKET_BITS;
const leafMask = (1 << leafBits) - 1;
export const LEAF_COUNT: number = 1 << leafBits;

/** A tree node's id: level * 2^18 + first leaf. It fits in 24 bits. */
export type TreeNode = number;

function treeNode(first: number, level: number): TreeNode {
  return (level << leafBits) | first;
}

export function nodeFirst(node: TreeNode): number {
  return node & leafMask;
}

export function nodeLevel(node: TreeNode): number {
  return node >>> leafBits;
}

/** Returns true if a number from a peer is the id of an inner node. */
export function isInnerNode(node: number): boolean {
  const level = nodeLevel(node);
  return level >= 1 && level <= leafBits && nodeFirst(node) % 2 ** level === 0;
}

export function isLeaf(leaf: number): boolean {
  return leaf <= leafMask;
}

/** Returns the root of a partition's tree. */
export function partitionRoot(partition: number, partitionCount: number): TreeNode {
  const level = leafBits - Math.log2(partitionCount);
  return treeNode(partition * 2 ** level, level);
}

export function partitionOfLeaf(leaf: number, partitionCount: number): number {
  return leaf >>> (leafBits - Math.log2(partitionCount));
}

/** Returns an inner node's number of children: 4, or 2 at level 1. */
export function childCount(node: TreeNode): number {
  return nodeLevel(node) === 1 ? 2 : 4;
}

export function childOf(node: TreeNode, index: number): TreeNode {
  const level = nodeLevel(node) - (childCount(node) === 4 ? 2 : 1);
  return treeNode(nodeFirst(node) + index * 2 ** level, level);
}

/** Returns the slots that a tree node covers. */
export function slotsOfNode(node: TreeNode): SlotRange {
  const first = nodeFirst(node) >>> BUCKET_BITS;
  return { first, end: first + Math.max(1, 2 ** nodeLevel(node) / BUCKETS_PER_SLOT) };
}

/** Returns the slots that the tree nodes or leaves cover, as sorted and merged ranges. */
export function slotsOfNodes(nodes: readonly TreeNode[]): SlotRange[] {
  const slots: SlotRange[] = [];
  for (const { first, end } of nodes.map(slotsOfNode).sort((a, b) => a.first - b.first)) {
    const last = slots.at(-1);
    if (last === undefined || first > last.end) slots.push({ first, end });
    else if (end > last.end) slots[slots.length - 1] = { first: last.first, end };
  }
  return slots;
}

/** Sorts the numbers and removes duplicates. */
export function ascending(numbers: Iterable<number>): number[] {
  return [...new Set(numbers)].sort((a, b) => a - b);
}

/** Size in bytes of the short hash of a key, version or tree node in an approximate session. */
const shortHashBytes = 3;
const shortHashShift = 8;

/** Computes the salted short hashes of one session. */
export class ShortHasher {
  readonly exact: boolean;
  readonly salt: number;
  readonly keyBytes: number;

  constructor(exact: boolean, salt: number) {
    this.exact = exact;
    this.salt = salt;
    this.keyBytes = exact ? 4 : shortHashBytes;
  }

  /** Returns a 32-bit key hash. `key` truncates it for the wire. */
  keyFull(hash: RowHash): number {
    return hash.shortKey(this.salt);
  }

  key(full: number): number {
    return this.exact ? full : full >>> shortHashShift;
  }

  /**
   * Returns a 24-bit version hash. An exact session sends two numbers instead, since a double cannot hold 64
   * bits.
   */
  version(hash: RowHash): number {
    return hash.shortVersion(this.salt) >>> shortHashShift;
  }

  /** Returns a tree node's short hash. The salt selects the lane, so it varies between sessions. */
  node(hash: { readonly a: number; readonly b: number }): number {
    return ((this.salt & 1) === 0 ? hash.a : hash.b) >>> shortHashShift;
  }
}

/**
 * Returns true if a key's short hash belongs to a part of a bucket. With `partsLog` 0, the part is the whole
 * bucket.
 */
export function isInPart(keyFull: number, partsLog: number, part: number): boolean {
  return partsLog === 0 || keyFull >>> (32 - partsLog) === part;
}

export function rootHashOf(local: LocalRows, partition: number): NodeHash {
  const root = partitionRoot(partition, local.partitionCount);
  return local.sum(nodeFirst(root), 2 ** nodeLevel(root));
}
