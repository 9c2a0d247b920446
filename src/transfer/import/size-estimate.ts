/** Estimates what the keys of a source add to each node, for `dure import --check`. See "What the limit counts" in docs/operating/caching.md. */

import { rowOverheadBytes as memoryRowBytes } from '../../adapters/storage/memory-storage.ts';
import { formatBytes } from '../../base/format.ts';
import type { KeyPiece } from '../../rdb/items.ts';
import { RdbReader } from '../../rdb/rdb.ts';
import { ValueDecoder } from '../../rdb/values.ts';
import { bytesOfEntry } from '../../rows/parts.ts';
import { KIND_STRING } from '../../rows/row.ts';
import type { NodeCapacity } from '../capacity.ts';

const rowBytes = 36;

export class SizeEstimate {
  readonly #nodes: readonly NodeCapacity[];
  readonly #share: number;
  readonly #keyBytes: number;
  readonly #bytesByDatabase: Map<number, number> = new Map();

  /** @param share of all keys, the part that an average node stores */
  constructor(nodes: readonly NodeCapacity[], share: number) {
    this.#nodes = nodes;
    this.#share = share;
    this.#keyBytes = rowBytes + (nodes.some(({ isInMemory }) => isInMemory) ? memoryRowBytes : 0);
  }

  get evicts(): boolean {
    return this.#nodes.every(({ evicts }) => evicts);
  }

  /** @param piece one in which `problemOfPiece` finds no problem */
  add({ database, key, version, payload, index }: KeyPiece): void {
    let bytes = index === 0 ? key.length + this.#keyBytes : 0;
    const { kind, elements } = new ValueDecoder().decode(version, new RdbReader(payload, Infinity), false);
    for (const { name, value, expireAt = 0 } of elements)
      bytes +=
        kind === KIND_STRING
          ? value.length
          : bytesOfEntry({ name, value: { value, expireAt }, part: undefined });
    this.#bytesByDatabase.set(database, (this.#bytesByDatabase.get(database) ?? 0) + bytes);
  }

  /** Compares the need of the fullest node with its room. */
  assess(): { readonly fits: boolean; readonly message: string } {
    const sizes = [...this.#bytesByDatabase];
    const total = sizes.reduce((sum, [, bytes]) => sum + bytes, 0);
    // Only database 0 is spread over the nodes.
    const unspread = Math.max(0, ...sizes.map(([database, bytes]) => (database === 0 ? 0 : bytes)));
    const needed = Math.ceil(unspread + (total - unspread) * this.#share);
    const roomOf = ({ bytesMax, usedBytes }: NodeCapacity): number => Math.max(0, bytesMax - usedBytes);
    const fullest = this.#nodes.reduce((a, b) => (roomOf(b) < roomOf(a) ? b : a));
    return {
      fits: needed <= roomOf(fullest),
      message: `The keys need about ${formatBytes(needed)} on a node, and ${formatBytes(roomOf(fullest))} of its maxmemory of ${formatBytes(fullest.bytesMax)} are free.`,
    };
  }
}
