/**
 * Live-data accounting during a task: row counts, total live bytes, and live bytes per value log file. Each
 * flushed row looks up the row that it replaces, so the numbers are exact except for unflushed writes.
 */

import type { ByteString } from '../base/bytes.ts';
import type { TreeInfo, ValueLogFileInfo } from './manifest.ts';
import { PrefixCounts, prefixOf } from './prefix.ts';
import type { SSTableInfo } from './sstable.ts';
import type { SSTableRow } from './sstable-row.ts';

export class LiveAccounting {
  readonly #before: TreeInfo;
  #liveBytes: number;
  #liveTableBytes: number;
  readonly #counts: PrefixCounts;
  /** Live bytes per value log file. */
  readonly #live: Map<number, number>;

  constructor(before: TreeInfo) {
    this.#before = before;
    this.#liveBytes = before.liveBytes;
    this.#liveTableBytes = before.liveTableBytes;
    this.#counts = new PrefixCounts(before.counts);
    this.#live = new Map(before.valueLogFiles.map(({ number, liveBytes }) => [number, liveBytes]));
  }

  /** Accounts for a row that has been superseded. */
  drop(key: ByteString, row: SSTableRow): void {
    if (row.isDeleted) return;
    const bytes = key.length + row.valueLength;
    this.#liveBytes -= bytes;
    this.#liveTableBytes -= row.end - row.start;
    this.#count(key, -row.counted);
    if (row.isSeparated) this.#add(row.pointer.file, -bytes);
  }

  /** Accounts for a new live row. @param file the value log file that holds its value, if separated */
  add(key: ByteString, valueLength: number, tableBytes: number, counted: number, file?: number): void {
    const bytes = key.length + valueLength;
    this.#liveBytes += bytes;
    this.#liveTableBytes += tableBytes;
    this.#count(key, counted);
    if (file !== undefined) this.#add(file, bytes);
  }

  /** Returns the next tree state: these totals, the new value log files, and `tables` as the newest run. */
  treeWith(tables: readonly SSTableInfo[], valueLogFiles: readonly ValueLogFileInfo[]): TreeInfo {
    const before = this.#before;
    return {
      ...before,
      runs: tables.length === 0 ? before.runs : [{ from: '', tables }, ...before.runs],
      valueLogFiles: [...before.valueLogFiles, ...valueLogFiles].map((info) => ({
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
    // A lost file has no entry, so clamp at zero.
    this.#live.set(file, Math.max(0, this.#liveIn(file) + bytes));
  }
}
