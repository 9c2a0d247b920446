/**
 * A snapshot of the engine: a tree state, which is immutable, and the memtables above it. Writes cost the same while
 * it is open. It holds the memory of those memtables, and the disk space of files that have been replaced since.
 */

import { CodedError } from '../base/errors.ts';
import type { DiskFile } from '../ports/disk.ts';
import type { RangeQuery, StorageEntry, StorageSnapshot } from '../ports/storage.ts';
import type { LsmTree, TreeState } from './lsm-tree.ts';
import type { OrderedMemtable } from './memtable.ts';
import { readEntries } from './range-reader.ts';

export class EngineSnapshot implements StorageSnapshot {
  readonly #tree: LsmTree;
  readonly #state: TreeState;
  #memtables: readonly OrderedMemtable[];
  readonly #files: readonly DiskFile[];
  readonly #onClosed: () => void;
  #failure: CodedError | undefined;

  /** @param memtables newest first; they must not change any more */
  constructor(tree: LsmTree, memtables: readonly OrderedMemtable[], onClosed: () => void) {
    const { state } = tree;
    this.#tree = tree;
    this.#state = state;
    this.#memtables = memtables;
    this.#onClosed = onClosed;
    const parts = [...state.runs.flatMap(({ tables }) => tables), ...state.valueLogFiles.values()];
    this.#files = parts.map(({ file }) => file);
    for (const file of this.#files) tree.pins.pin(file);
  }

  range(query: RangeQuery): readonly StorageEntry[] {
    if (this.#failure !== undefined) throw this.#failure;
    const tree = this.#tree;
    const before = tree.damagedReadCount;
    const entries = readEntries(this.#memtables, tree, this.#state, query);
    if (tree.damagedReadCount === before) return entries;
    this.fail(new CodedError('corrupt', 'none', 'an SSTable of the snapshot is damaged'));
    throw this.#failure;
  }

  close(): void {
    this.fail(new CodedError('unavailable', 'none', 'the snapshot was closed'));
  }

  /** Releases what the snapshot holds. Later reads throw `error`. */
  fail(error: CodedError): void {
    if (this.#failure !== undefined) return;
    this.#failure = error;
    this.#memtables = [];
    for (const file of this.#files) this.#tree.pins.unpin(file);
    this.#onClosed();
  }
}
