/**
 * An external merge sort of named records, for collections that are too large to index in memory. Records are sorted in
 * runs, which go to a `PartStore` in blocks, and are then merged in one pass into a `SortedTable`. Memory holds one
 * run, one block of each stored run, and the first name of each block.
 *
 * Records that are held for a while share a buffer. With objects of their own they would reach the old generation, where
 * their garbage would take several times the memory of the sort.
 */

import { ByteReader, type ByteString, ByteWriter } from '../../../base/bytes.ts';
import { countBefore, SortedList } from '../../../base/sorted-list.ts';

/** Holds the temporary data of one collection. */
export interface PartStore {
  /** Stores a copy, and returns its handle. @throws CodedError if there is no room */
  put(bytes: Uint8Array): number;
  /** The result is never overwritten. @throws CodedError */
  get(handle: number): Uint8Array;
  /** Declares that the bytes will not be read again. */
  release(handle: number): void;
  clear(): void;
}

export interface NamedRecord {
  readonly name: ByteString;
  readonly bytes: Uint8Array;
}

export interface SortLimits {
  /** The memory that the records of a run take. */
  readonly runBytes: number;
  /** A block ends with the record that reaches this size. */
  readonly blockBytes: number;
}

export const SORT_LIMITS: SortLimits = { runBytes: 4 * 1024 * 1024, blockBytes: 16 * 1024 };

/** The heap that a record of a run takes. */
const recordOverheadBytes = 100;
/** Records merged per step, which takes a few milliseconds. */
const stepRecords = 4096;
const cachedBlocksMax = 16;

interface Block {
  readonly handle: number;
  /** The name and rank of its first record. */
  readonly name: ByteString;
  readonly rank: number;
}

class BlockWriter {
  /** The number of records. */
  size = 0;
  readonly #store: PartStore;
  readonly #blockBytes: number;
  readonly #writer = new ByteWriter();
  readonly #blocks: Block[] = [];
  #first: Omit<Block, 'handle'> | undefined = undefined;

  constructor(store: PartStore, { blockBytes }: SortLimits) {
    this.#store = store;
    this.#blockBytes = blockBytes;
  }

  add({ name, bytes }: NamedRecord): void {
    this.#first ??= { name, rank: this.size };
    this.size++;
    this.#writer.text(name);
    this.#writer.blob(bytes);
    if (this.#writer.length >= this.#blockBytes) this.flush();
  }

  /** Ends the current block, and returns all blocks. */
  flush(): readonly Block[] {
    if (this.#first !== undefined)
      this.#blocks.push({ handle: this.#store.put(this.#writer.view()), ...this.#first });
    this.#first = undefined;
    this.#writer.clear();
    return this.#blocks;
  }
}

/** Reads a stored run once, and releases it. */
function* recordsOfRun(store: PartStore, handles: readonly number[]): Generator<NamedRecord> {
  for (const handle of handles) {
    const reader = new ByteReader(store.get(handle));
    store.release(handle);
    while (reader.remaining > 0) yield { name: reader.text(), bytes: reader.blob() };
  }
}

/** A block's names, and the offsets of their records' lengths. */
class BlockIndex {
  readonly names: ByteString[] = [];
  readonly #offsets: number[] = [];
  readonly #reader: ByteReader;

  constructor(block: Uint8Array) {
    const reader = new ByteReader(block);
    for (; reader.remaining > 0; reader.skip(reader.u32())) {
      this.names.push(reader.text());
      this.#offsets.push(reader.offset);
    }
    this.#reader = reader;
  }

  bytesAt(index: number): Uint8Array {
    this.#reader.offset = this.#offsets[index]!;
    return this.#reader.blob();
  }
}

/** Records with distinct names, in byte order. Reading them in order is fastest. */
export class SortedTable {
  readonly size: number;
  readonly #store: PartStore;
  readonly #blocks: readonly Block[];
  /** The blocks read last, oldest first. */
  readonly #cache: Map<Block, BlockIndex> = new Map();

  constructor(store: PartStore, blocks: readonly Block[], size: number) {
    this.#store = store;
    this.#blocks = blocks;
    this.size = size;
  }

  #indexOf(block: Block): BlockIndex {
    let index = this.#cache.get(block);
    if (index === undefined) {
      if (this.#cache.size === cachedBlocksMax) this.#cache.delete(this.#cache.keys().next().value!);
      index = new BlockIndex(this.#store.get(block.handle));
      this.#cache.set(block, index);
    }
    return index;
  }

  #blockOf(name: ByteString): Block | undefined {
    return this.#blocks[countBefore(this.#blocks, (block) => block.name <= name) - 1];
  }

  get(name: ByteString): Uint8Array | undefined {
    const block = this.#blockOf(name);
    if (block === undefined) return undefined;
    const index = this.#indexOf(block);
    const at = countBefore(index.names, (other) => other < name);
    return index.names[at] === name ? index.bytesAt(at) : undefined;
  }

  /** Returns the rank that the name has, or would have. */
  rankOf(name: ByteString): number {
    const block = this.#blockOf(name);
    if (block === undefined) return 0;
    return block.rank + countBefore(this.#indexOf(block).names, (other) => other < name);
  }

  nameAt(rank: number): ByteString | undefined {
    const block = this.#blocks[countBefore(this.#blocks, (one) => one.rank <= rank) - 1];
    return block === undefined ? undefined : this.#indexOf(block).names[rank - block.rank];
  }
}

/** A run that is being merged, and its next record. */
interface Cursor {
  readonly record: NamedRecord;
  readonly rest: Iterator<NamedRecord>;
}

export class ExternalSort {
  readonly #store: PartStore;
  readonly #limits: SortLimits;
  readonly #storedRuns: Iterator<NamedRecord>[] = [];
  /** The current run: its records, their names, and the offset of each. */
  readonly #run = new ByteWriter();
  #names: ByteString[] = [];
  #offsets: number[] = [];
  #runBytes = 0;

  constructor(store: PartStore, limits: SortLimits) {
    this.#store = store;
    this.#limits = limits;
  }

  /** Copies the bytes. @throws CodedError as `PartStore.put` */
  add(name: ByteString, bytes: Uint8Array): void {
    this.#names.push(name);
    this.#offsets.push(this.#run.length);
    this.#run.blob(bytes);
    this.#runBytes += name.length + bytes.length + recordOverheadBytes;
    if (this.#runBytes < this.#limits.runBytes) return;
    const stored = new BlockWriter(this.#store, this.#limits);
    for (const record of this.#takeRun()) stored.add(record);
    const handles = stored.flush().map(({ handle }) => handle);
    this.#storedRuns.push(recordsOfRun(this.#store, handles));
  }

  /** Yields the records of the current run in order. They are valid until the next `add`. */
  *#takeRun(): Generator<NamedRecord> {
    const names = this.#names;
    const offsets = this.#offsets;
    const reader = new ByteReader(this.#run.view());
    this.#run.clear();
    this.#names = [];
    this.#offsets = [];
    this.#runBytes = 0;
    for (const at of [...names.keys()].sort((a, b) => (names[a]! < names[b]! ? -1 : 1))) {
      reader.offset = offsets[at]!;
      yield { name: names[at]!, bytes: reader.blob() };
    }
  }

  /**
   * Merges the runs, and yields after a bounded amount of work.
   * @param choose returns the record to keep for two with the same name
   * @throws CodedError as `PartStore`
   */
  *merge(choose: (one: NamedRecord, other: NamedRecord) => NamedRecord): Generator<void, SortedTable> {
    const cursors = new SortedList<Cursor>();
    const advance = (rest: Iterator<NamedRecord>): void => {
      const { done, value: record } = rest.next();
      if (done === true) return;
      const position = cursors.find((other) => other.record.name < record.name);
      cursors.insert(position, { record, rest });
    };
    for (const run of [...this.#storedRuns.splice(0), this.#takeRun()]) advance(run);
    const table = new BlockWriter(this.#store, this.#limits);
    const front = { block: 0, at: 0 };
    let chosen: NamedRecord | undefined;
    for (let count = 1; cursors.size > 0; count++) {
      const { record, rest } = cursors.get(front)!;
      cursors.remove(front);
      advance(rest);
      chosen = chosen === undefined ? record : choose(chosen, record);
      if (cursors.get(front)?.record.name !== record.name) {
        table.add(chosen);
        chosen = undefined;
      }
      if (count % stepRecords === 0) yield;
    }
    return new SortedTable(this.#store, table.flush(), table.size);
  }
}
