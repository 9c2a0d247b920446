/**
 * The entries that one replica retains, and how far they are stored.
 *
 *   dropped │ on disk only │ in memory
 *          base          evicted       last
 */

import { assert } from '../base/assert.ts';
import type { Ballot, Entry, Position } from './messages.ts';

export class Entries<E extends Entry> {
  /** The position before the first retained entry. */
  base: Position;
  /** The position before the first entry in memory. */
  evicted: Position;
  /** The host has stored the entries up to this index. Under the durability `interval`, they may not be fsynced yet. */
  stored: number;
  /** The total size of the payloads in memory, in bytes. */
  bytes = 0;
  #memory: E[] = [];
  /** The value that `stored` takes if the write in flight succeeds. */
  #storing = 0;
  readonly #load: (index: number) => E | undefined;

  /** @param load reads an entry from the disk, or returns undefined if the entry is unreadable */
  constructor(
    base: Position,
    evicted: Position,
    stored: readonly E[],
    load: (index: number) => E | undefined,
  ) {
    this.base = base;
    this.evicted = evicted;
    this.#load = load;
    for (const entry of stored) this.push(entry);
    this.stored = this.last.index;
  }

  get last(): Position {
    return this.#memory.at(-1) ?? this.evicted;
  }

  /** The entries after `evicted`, oldest first. */
  get inMemory(): readonly E[] {
    return this.#memory;
  }

  /** Returns an entry that is in memory. The index must be above `evicted`. */
  at(index: number): E {
    const entry = this.#memory[index - this.evicted.index - 1];
    assert(entry !== undefined, 'the entry is in memory');
    return entry;
  }

  /** Returns an entry from memory or from the disk, or undefined if it was dropped, is unreadable or does not exist. */
  find(index: number): E | undefined {
    if (index > this.evicted.index) return this.#memory[index - this.evicted.index - 1];
    return index > this.base.index ? this.#load(index) : undefined;
  }

  ballotAt(index: number): Ballot | undefined {
    if (index === this.evicted.index) return this.evicted.ballot;
    return index === this.base.index ? this.base.ballot : this.find(index)?.ballot;
  }

  /** Returns the position at `evicted` or a later index. The result is a copy, so it keeps no payload in memory. */
  positionAt(index: number): Position {
    return index === this.evicted.index ? this.evicted : { index, ballot: this.at(index).ballot };
  }

  has({ index, ballot }: Position): boolean {
    return this.ballotAt(index) === ballot;
  }

  push(entry: E): void {
    const { index, ballot } = this.last;
    assert(entry.index === index + 1 && entry.ballot >= ballot, 'an entry continues the log');
    this.#memory.push(entry);
    this.bytes += entry.payload.length;
  }

  truncateAfter(index: number): void {
    assert(index >= this.evicted.index, 'only entries in memory are replaced');
    this.#forget(this.#memory.splice(index - this.evicted.index));
    this.stored = Math.min(this.stored, index);
    // The write in flight may hold removed entries. Its success must not mark their replacements as stored.
    this.#storing = Math.min(this.#storing, index);
  }

  /** Discards all entries, and continues after `position`. */
  reset(position: Position): void {
    this.base = this.evicted = position;
    this.#memory = [];
    this.bytes = this.stored = this.#storing = 0;
  }

  evictUpTo(index: number): void {
    const count = index - this.evicted.index;
    if (count <= 0) return;
    assert(index <= this.stored, 'only stored entries leave memory');
    this.evicted = this.positionAt(index);
    this.#forget(this.#memory.splice(0, count));
  }

  #forget(entries: readonly E[]): void {
    for (const { payload } of entries) this.bytes -= payload.length;
  }

  dropUpTo(position: Position): void {
    assert(position.index <= this.evicted.index, 'only evicted entries are dropped');
    if (position.index > this.base.index) this.base = position;
  }

  /** Reports that the entries up to `index` are being written. One write is in flight at a time. */
  beginWrite(index: number): void {
    this.#storing = index;
  }

  writeSucceeded(): void {
    this.stored = this.#storing;
  }
}
