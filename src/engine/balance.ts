/**
 * The accounts of the tree: how many rows there are, how many bytes count, and how many of each file. Each row that is flushed
 * finds out what it replaces, so they are exact but for what is not flushed yet.
 */

import type { ByteString } from '../base/bytes.ts';
import type { TreeInfo, ValueFileInfo } from './manifest.ts';
import { PrefixCounts, prefixOf } from './prefix.ts';
import type { TableInfo } from './sstable.ts';
import type { TableRow } from './sstable-row.ts';

export class Balance {
  readonly #before: TreeInfo;
  #liveBytes: number;
  #liveTableBytes: number;
  readonly #counts: PrefixCounts;
  /** Bytes that count, by value file. */
  readonly #live: Map<number, number>;

  constructor(before: TreeInfo) {
    this.#before = before;
    this.#liveBytes = before.liveBytes;
    this.#liveTableBytes = before.liveTableBytes;
    this.#counts = new PrefixCounts(before.counts);
    this.#live = new Map(before.valueFiles.map(({ number, liveBytes }) => [number, liveBytes]));
  }

  /** A row does not count any more. */
  drop(key: ByteString, row: TableRow): void {
    if (row.isDeleted) return;
    const bytes = key.length + row.valueLength;
    this.#liveBytes -= bytes;
    this.#liveTableBytes -= row.end - row.start;
    this.#count(key, -row.counted);
    if (row.isApart) this.#add(row.place.file, -bytes);
  }

  /** A row is there, and counts. @param file number of the file its value is in, if it is apart */
  add(key: ByteString, valueLength: number, tableBytes: number, counted: number, file?: number): void {
    const bytes = key.length + valueLength;
    this.#liveBytes += bytes;
    this.#liveTableBytes += tableBytes;
    this.#count(key, counted);
    if (file !== undefined) this.#add(file, bytes);
  }

  /** The tree with these accounts, the new value files, and the tables as a run that is newer than all there are. */
  treeWith(tables: readonly TableInfo[], valueFiles: readonly ValueFileInfo[]): TreeInfo {
    const before = this.#before;
    return {
      ...before,
      runs: tables.length === 0 ? before.runs : [{ from: '', tables }, ...before.runs],
      valueFiles: [...before.valueFiles, ...valueFiles].map((info) => ({
        ...info,
        liveBytes: this.#liveIn(info.number),
      })),
      liveBytes: this.#liveBytes,
      liveTableBytes: this.#liveTableBytes,
      counts: this.#counts,
    };
  }

  #liveIn(file: number): number {
    return this.#live.get(file) ?? 0;
  }

  #count(key: ByteString, change: number): void {
    this.#counts.add(prefixOf(key), change);
  }

  #add(file: number, bytes: number): void {
    // Of a file that is lost nothing is known.
    this.#live.set(file, Math.max(0, this.#liveIn(file) + bytes));
  }
}
