/**
 * The on-disk LSM tree: sorted runs of SSTables, newest first, and the value log files. A lookup returns the
 * first row found.
 *
 * A `TreeState` is immutable, like a RocksDB `Version`. Tasks produce the next state, which is installed
 * atomically once its manifest is durable; obsolete files are then deleted. Only the main thread installs
 * states; the worker just reads files and creates new ones.
 */

import type { ByteString } from '../base/bytes.ts';
import { CodedError, caught } from '../base/errors.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { Disk } from '../ports/disk.ts';
import { Cache } from './cache.ts';
import { fileName, parseFileName } from './file-output.ts';
import { FilePins } from './file-pins.ts';
import {
  type Manifest,
  type ManifestFiles,
  type TreeInfo,
  type ValueLogFileInfo,
  valueLogFileName,
} from './manifest.ts';
import { PrefixCounts } from './prefix.ts';
import { ScratchBlock } from './scratch-block.ts';
import type { SortedRun } from './sorted-run.ts';
import type { SSTable, SSTableHost } from './sstable.ts';
import { SSTABLE_BLOCK_BYTES, type SSTableRow } from './sstable-row.ts';
import { runOf, TableCache } from './table-cache.ts';
import type { Task } from './task.ts';
import { type Compression, ValueLogFile } from './value-log-file.ts';

export interface TreeState {
  readonly lastFlushedWal: number;
  readonly lastFlushedCommit: number;
  readonly runs: readonly SortedRun[];
  readonly valueLogFiles: ReadonlyMap<number, ValueLogFile>;
  readonly liveBytes: number;
  readonly liveTableBytes: number;
  /** Row counts by two-byte key prefix. */
  readonly counts: PrefixCounts;
}

/** A `TreeInfo` whose counts can be queried. */
type CountedTree = TreeInfo & Pick<TreeState, 'counts'>;

const treeEmpty: CountedTree = {
  lastFlushedWal: 0,
  lastFlushedCommit: 0,
  runs: [],
  valueLogFiles: [],
  liveBytes: 0,
  liveTableBytes: 0,
  counts: new PrefixCounts(),
};

export interface TreeOptions {
  readonly disk: Disk;
  readonly store: number;
  readonly manifests: ManifestFiles;
  readonly compression: Compression;
  readonly cacheBytes: number;
  /** A number above that of every existing file. */
  readonly fileNumberLeast: number;
  /** Called when new data loss is detected. */
  readonly onLoss: () => void;
}

export class LsmTree implements SSTableHost {
  readonly store: number;
  readonly compression: Compression;
  readonly blocks: Cache<number, Uint8Array>;
  readonly #disk: Disk;
  readonly tables: TableCache;
  readonly pins: FilePins = new FilePins();
  /** A number above that of every existing task file. */
  fileNumberLeast: number;
  /** A description of lost data, kept until the node has recorded the loss. */
  loss: string | undefined;
  /** The first and last number of the commits known to be missing from the end of the WAL. */
  lostCommits: readonly [number, number];
  /** True while a loss has not been reported to the node. Until then, reads that hit a damaged block fail. */
  isLossUnreported = false;
  /** The number of reads that hit a damaged block while a loss was unreported, or in an obsolete table. */
  damagedReadCount = 0;
  /**
   * True once SSTable rows have been lost. Older versions of their keys reappear and are subtracted a second
   * time when overwritten, so a value log file may still be needed although its live bytes are zero. Only
   * value-log GC, which checks every row, may then delete one.
   */
  isAccountingUnreliable: boolean;
  /** Scratch buffers for point reads: one for SSTable blocks, one for values. */
  readonly blockScratch: ScratchBlock;
  readonly #valueScratch = new ScratchBlock();
  state: TreeState;
  /** Bytes that the current task has written and that are not installed yet. */
  bytesUninstalled = 0;
  /** The number of file reads for rows. */
  fileReads = 0;
  #version: number;
  /** Value log files with unreadable data, which GC skips. */
  readonly damagedFiles: Set<number> = new Set();
  /** The cached total file size of a state; every write needs it. */
  #measured: { readonly state: TreeState | undefined; readonly bytes: number } = {
    state: undefined,
    bytes: 0,
  };
  /** Bytes of obsolete files that are not deleted yet. */
  #bytesObsolete = 0;
  /** Bytes of the task output that replaced those files. */
  #bytesLastInstalled = 0;
  readonly #manifests: ManifestFiles;
  readonly #onLoss: () => void;

  /** Opens the files that the manifest lists, and adds missing ones to `losses`. */
  constructor(options: TreeOptions, manifest: Manifest | undefined, losses: string[]) {
    this.store = options.store;
    this.#disk = options.disk;
    this.compression = options.compression;
    this.blocks = new Cache(options.cacheBytes, SSTABLE_BLOCK_BYTES);
    this.blockScratch = new ScratchBlock(this.blocks);
    this.tables = new TableCache(options.disk, this, (file) => this.pins.close(file));
    this.fileNumberLeast = options.fileNumberLeast;
    this.#manifests = options.manifests;
    this.#onLoss = options.onLoss;
    this.#version = manifest?.version ?? 0;
    this.loss = manifest?.loss;
    this.lostCommits = manifest?.lostCommits ?? [0, 0];
    this.isAccountingUnreliable = manifest?.isAccountingUnreliable ?? false;
    this.state = this.#openState(manifest ?? treeEmpty, losses);
    this.tables.markDamaged(manifest?.damaged ?? []);
    if (losses.length > 0) this.isAccountingUnreliable = true;
  }

  /** Opens a state's files, and adds missing ones to `losses`. */
  #openState(info: CountedTree, losses: string[]): TreeState {
    const tryOpen = <T>(name: string, open: () => T): T[] => {
      const opened = caught(open);
      if (!(opened instanceof CodedError)) return [opened];
      losses.push(`${name} cannot be opened (${opened.message})`);
      return [];
    };
    const runs = info.runs.map(({ from, tables }) =>
      runOf(
        tables.flatMap((table) => tryOpen(fileName('keys', table.number), () => this.tables.get(table))),
        from,
      ),
    );
    this.tables.retainOnly(runs.map((run) => run.info));
    const valueLogFiles = info.valueLogFiles.flatMap((file) =>
      tryOpen(valueLogFileName(file), () => this.#openValues(file)),
    );
    return stateOf(info, runs, valueLogFiles);
  }

  #openValues(info: ValueLogFileInfo): ValueLogFile {
    return new ValueLogFile(info, this.#disk.open(valueLogFileName(info)), this.store);
  }

  /** The current state as plain data. */
  get info(): TreeInfo {
    const { state } = this;
    const valueLogFiles = [...state.valueLogFiles.values()].map(({ info }) => info);
    return { ...state, runs: state.runs.map(({ info }) => info), valueLogFiles };
  }

  reportDamage({ info, file }: SSTable, _at: number | undefined, isNew: boolean): void {
    // Only a snapshot reads an obsolete table, so the store has lost nothing.
    const isObsolete = this.pins.isObsolete(file);
    if (isNew && !isObsolete) {
      this.isAccountingUnreliable = true;
      this.addLoss(`rows in SSTable ${info.number} are damaged`);
    }
    if (this.isLossUnreported || isObsolete) this.damagedReadCount++;
  }

  addLoss(description: string): void {
    if (this.loss?.includes(description) !== true) {
      this.loss = this.loss === undefined ? description : `${this.loss}; ${description}`.slice(0, 1000);
    }
    this.isLossUnreported = true;
    this.#onLoss();
  }

  /** Returns the newest row of a key, which may be a deletion marker. Valid until the next lookup. */
  find(key: ByteString): SSTableRow | undefined {
    const hash = murmur3(key, this.store);
    for (const run of this.state.runs) {
      const row = run.find(key, hash, this.blockScratch);
      if (row !== undefined) return row;
    }
    return undefined;
  }

  /**
   * Returns the value of a live row.
   * @param isPointRead read through the scratch buffer; the value is then valid only until the next lookup
   * @throws CodedError `corrupt`
   */
  valueOf(row: SSTableRow, isPointRead = false, state: TreeState = this.state): Uint8Array {
    if (!row.isSeparated) return row.inlineValue;
    const { pointer } = row;
    const file = state.valueLogFiles.get(pointer.file);
    if (file === undefined) {
      throw new CodedError('corrupt', 'none', `value log file ${pointer.file} is missing`);
    }
    return file.read(pointer, row.valueLength, this, isPointRead ? { scratch: this.#valueScratch } : {});
  }

  /**
   * The size of all files of the tree, including uninstalled task output and obsolete files not yet deleted.
   */
  get bytesDisk(): number {
    const { state } = this;
    if (this.#measured.state !== state) {
      let bytes = this.tableBytes;
      for (const { info } of state.valueLogFiles.values()) bytes += info.bytes;
      this.#measured = { state, bytes };
    }
    return this.#measured.bytes + this.bytesUninstalled + this.#bytesObsolete;
  }

  /** The transient part of `bytesDisk`: a task's output, until the files that it replaces are deleted. */
  get bytesTransient(): number {
    return this.bytesUninstalled + Math.min(this.#bytesLastInstalled, this.#bytesObsolete);
  }

  get tableBytes(): number {
    return this.state.runs.reduce((sum, run) => sum + run.bytes, 0);
  }

  /** Bytes of overwritten or deleted data, in SSTables and in value log files. */
  get bytesDead(): { readonly inTables: number; readonly inValues: number } {
    let inValues = 0;
    for (const file of this.state.valueLogFiles.values()) inValues += file.deadBytes;
    return { inTables: this.tableBytes - this.state.liveTableBytes, inValues };
  }

  get bytesMemory(): number {
    let bytes = this.blocks.bytes;
    for (const { tables } of this.state.runs) for (const table of tables) bytes += table.bytesMemory;
    return bytes;
  }

  /**
   * Durably installs the next state, then deletes obsolete files. The new files' contents must already be
   * fsynced.
   * @param onInstalled called when the state takes effect
   */
  *install(result: TreeInfo, onInstalled: () => void = () => {}): Task {
    const valueLogFiles = result.valueLogFiles.filter(
      (info) => this.isAccountingUnreliable || info.liveBytes > 0,
    );
    const next = { ...result, valueLogFiles, counts: new PrefixCounts(result.counts) };
    const files = new Map([...filesOf(this.info), ...filesOf(result)]);
    for (const name of files.keys()) this.#markFileNumberUsed(name);
    yield (done) => this.#disk.syncNames(done);
    const { store, loss, lostCommits, isAccountingUnreliable } = this;
    const version = this.#version + 1;
    const damaged = this.tables.damagedIn(next.runs);
    yield* this.#manifests.write({
      ...next,
      store,
      version,
      loss,
      lostCommits,
      isAccountingUnreliable,
      damaged,
    });
    this.#version = version;
    this.#switchTo(next, yield* this.tables.open(next.runs));
    for (const [name] of filesOf(this.info)) files.delete(name);
    for (const bytes of files.values()) this.#bytesObsolete += bytes;
    onInstalled();
    for (const [name, bytes] of files) {
      yield* this.#remove(name);
      this.#bytesObsolete -= bytes;
    }
  }

  #switchTo(next: CountedTree, runs: readonly SortedRun[]): void {
    const before = this.state.valueLogFiles;
    const valueLogFiles = next.valueLogFiles.map(
      (info) => before.get(info.number)?.with(this.store, info) ?? this.#openValues(info),
    );
    this.state = stateOf(next, runs, valueLogFiles);
    this.#bytesLastInstalled = this.bytesUninstalled;
    this.bytesUninstalled = 0;
    this.tables.retainOnly(this.info.runs);
    for (const [number, { file }] of before) if (!this.state.valueLogFiles.has(number)) this.pins.close(file);
  }

  /**
   * Deletes the output of a failed task. Lists the directory, because a dead worker cannot report its files.
   */
  *discard(): Task {
    const used = new Map(filesOf(this.info));
    for (const name of this.#disk.list()) {
      const type = parseFileName(name)?.type;
      if (type === undefined || type === 'log' || used.has(name)) continue;
      this.#markFileNumberUsed(name);
      yield* this.#remove(name);
    }
    this.bytesUninstalled = 0;
  }

  close(): void {
    this.tables.retainOnly([]);
    for (const { file } of this.state.valueLogFiles.values()) file.close();
    this.#manifests.close();
  }

  #markFileNumberUsed(name: string): void {
    this.fileNumberLeast = Math.max(this.fileNumberLeast, parseFileName(name)!.number + 1);
  }

  *#remove(name: string): Task {
    // A file that cannot be deleted now is deleted at the next open.
    yield (done) => this.#disk.remove(name, () => done());
  }
}

function stateOf(
  { lastFlushedWal, lastFlushedCommit, liveBytes, liveTableBytes, counts }: CountedTree,
  runs: readonly SortedRun[],
  files: readonly ValueLogFile[],
): TreeState {
  const valueLogFiles = new Map(files.map((file) => [file.info.number, file]));
  return { lastFlushedWal, lastFlushedCommit, runs, valueLogFiles, liveBytes, liveTableBytes, counts };
}

/** Returns the name and size of each file of a state. */
function filesOf({ runs, valueLogFiles }: TreeInfo): [string, number][] {
  const tables = runs.flatMap((run) => run.tables);
  return [
    ...tables.map(({ number, bytes }): [string, number] => [fileName('keys', number), bytes]),
    ...valueLogFiles.map((info): [string, number] => [valueLogFileName(info), info.bytes]),
  ];
}
