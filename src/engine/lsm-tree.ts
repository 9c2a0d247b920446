/**
 * The on-disk LSM tree: sorted runs of SSTables, newest first, and the value log files. A lookup returns the
 * first row found.
 *
 * A `TreeState` is immutable, like a RocksDB `Version`. Jobs produce the next state, which is installed
 * atomically once its manifest is durable; obsolete files are then deleted. Only the main thread installs
 * states; the worker just reads files and creates new ones.
 */

import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { Disk } from '../ports/disk.ts';
import { Cache } from './cache.ts';
import { fileName, parseFileName } from './file-output.ts';
import type { Job } from './job.ts';
import {
  type Manifest,
  type ManifestFiles,
  type TreeInfo,
  type ValueFileInfo,
  valueFileName,
} from './manifest.ts';
import { OpenTables, runOf } from './open-tables.ts';
import { PassingBlock } from './passing-block.ts';
import { PrefixCounts } from './prefix.ts';
import type { Run } from './run.ts';
import type { Table, TableHost } from './sstable.ts';
import { TABLE_BLOCK_BYTES, type TableRow } from './sstable-row.ts';
import { type Compression, ValueFile } from './value-file.ts';

export interface TreeState {
  readonly logFlushed: number;
  readonly commitFlushed: number;
  readonly runs: readonly Run[];
  readonly valueFiles: ReadonlyMap<number, ValueFile>;
  readonly liveBytes: number;
  readonly liveTableBytes: number;
  /** Row counts by two-byte key prefix. */
  readonly counts: PrefixCounts;
}

/** A `TreeInfo` whose counts can be queried. */
type CountedTree = TreeInfo & Pick<TreeState, 'counts'>;

const treeEmpty: CountedTree = {
  logFlushed: 0,
  commitFlushed: 0,
  runs: [],
  valueFiles: [],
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

export class Tree implements TableHost {
  readonly store: number;
  readonly compression: Compression;
  readonly blocks: Cache<number, Uint8Array>;
  readonly #disk: Disk;
  readonly tables: OpenTables;
  /** A number above that of every existing job file. */
  fileNumberLeast: number;
  /** A description of lost data, kept until the node has recorded the loss. */
  loss: string | undefined;
  /** The first and last number of the commits known to be missing from the end of the WAL. */
  gone: readonly [number, number];
  /** True while a loss has not been reported to the node. Until then, reads that hit a damaged block fail. */
  isLossUntold = false;
  /** The number of reads that hit a damaged block while a loss was unreported. */
  damageMetCount = 0;
  /**
   * True once SSTable rows have been lost. Older versions of their keys reappear and are subtracted a second
   * time when overwritten, so a value log file may still be needed although its live bytes are zero. Only
   * value-log GC, which checks every row, may then delete one.
   */
  areCountsDoubtful: boolean;
  /** Scratch buffers for point reads: one for SSTable blocks, one for values. */
  readonly #keys: PassingBlock;
  readonly #values = new PassingBlock();
  state: TreeState;
  /** Bytes that the current job has written and that are not installed yet. */
  bytesMade = 0;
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
  #bytesLeaving = 0;
  /** Bytes of the job output that replaced those files. */
  #bytesComing = 0;
  readonly #manifests: ManifestFiles;
  readonly #onLoss: () => void;

  /** Opens the files that the manifest lists, and adds missing ones to `losses`. */
  constructor(options: TreeOptions, manifest: Manifest | undefined, losses: string[]) {
    this.store = options.store;
    this.#disk = options.disk;
    this.compression = options.compression;
    this.blocks = new Cache(options.cacheBytes, TABLE_BLOCK_BYTES);
    this.#keys = new PassingBlock(this.blocks);
    this.tables = new OpenTables(options.disk, this);
    this.fileNumberLeast = options.fileNumberLeast;
    this.#manifests = options.manifests;
    this.#onLoss = options.onLoss;
    this.#version = manifest?.version ?? 0;
    this.loss = manifest?.loss;
    this.gone = manifest?.gone ?? [0, 0];
    this.areCountsDoubtful = manifest?.areCountsDoubtful ?? false;
    this.state = this.#opened(manifest ?? treeEmpty, losses);
    this.tables.markDamaged(manifest?.damaged ?? []);
    if (losses.length > 0) this.areCountsDoubtful = true;
  }

  /** Opens a state's files, and adds missing ones to `losses`. */
  #opened(info: CountedTree, losses: string[]): TreeState {
    const opened = <T>(name: string, open: () => T): T[] => {
      try {
        return [open()];
      } catch (error) {
        if (!(error instanceof CodedError)) throw error;
        losses.push(`${name} cannot be opened (${error.message})`);
        return [];
      }
    };
    const runs = info.runs.map(({ from, tables }) =>
      runOf(
        tables.flatMap((table) => opened(fileName('keys', table.number), () => this.tables.get(table))),
        from,
      ),
    );
    this.tables.keepOnly(runs.map((run) => run.info));
    const valueFiles = info.valueFiles.flatMap((file) =>
      opened(valueFileName(file), () => this.#openValues(file)),
    );
    return stateOf(info, runs, valueFiles);
  }

  #openValues(info: ValueFileInfo): ValueFile {
    return new ValueFile(info, this.#disk.open(valueFileName(info)), this.store);
  }

  /** The current state as plain data. */
  get info(): TreeInfo {
    const { state } = this;
    const valueFiles = [...state.valueFiles.values()].map(({ info }) => info);
    return { ...state, runs: state.runs.map(({ info }) => info), valueFiles };
  }

  damageMet({ info }: Table, _at: number | undefined, isNews: boolean): void {
    if (isNews) {
      this.areCountsDoubtful = true;
      this.addLoss(`rows in SSTable ${info.number} are damaged`);
    }
    if (this.isLossUntold) this.damageMetCount++;
  }

  addLoss(words: string): void {
    if (this.loss?.includes(words) !== true) {
      this.loss = this.loss === undefined ? words : `${this.loss}; ${words}`.slice(0, 1000);
    }
    this.isLossUntold = true;
    this.#onLoss();
  }

  /** Returns the newest row of a key, which may be a deletion marker. Valid until the next lookup. */
  find(key: ByteString): TableRow | undefined {
    const hash = murmur3(key, this.store);
    for (const run of this.state.runs) {
      const row = run.find(key, hash, this.#keys);
      if (row !== undefined) return row;
    }
    return undefined;
  }

  /**
   * Returns the value of a live row.
   * @param isPointRead read through the scratch buffer; the value is then valid only until the next lookup
   * @throws CodedError `corrupt`
   */
  valueOf(row: TableRow, isAlone = false): Uint8Array {
    if (!row.isApart) return row.valueBeside;
    const { place } = row;
    const file = this.state.valueFiles.get(place.file);
    if (file === undefined) {
      throw new CodedError('corrupt', 'none', `value log file ${place.file} is missing`);
    }
    return file.read(place, row.valueLength, this, isAlone ? { passing: this.#values } : {});
  }

  /**
   * The size of all files of the tree, including uninstalled job output and obsolete files not yet deleted.
   */
  get bytesDisk(): number {
    const { state } = this;
    if (this.#measured.state !== state) {
      let bytes = this.tableBytes;
      for (const { info } of state.valueFiles.values()) bytes += info.bytes;
      this.#measured = { state, bytes };
    }
    return this.#measured.bytes + this.bytesMade + this.#bytesLeaving;
  }

  /** The transient part of `bytesDisk`: a job's output, until the files that it replaces are deleted. */
  get bytesTwice(): number {
    return this.bytesMade + Math.min(this.#bytesComing, this.#bytesLeaving);
  }

  get tableBytes(): number {
    return this.state.runs.reduce((sum, run) => sum + run.bytes, 0);
  }

  /** Bytes of overwritten or deleted data, in SSTables and in value log files. */
  get bytesDead(): { readonly inTables: number; readonly inValues: number } {
    let inValues = 0;
    for (const file of this.state.valueFiles.values()) inValues += file.deadBytes;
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
  *install(made: TreeInfo, inForce: () => void = () => {}): Job {
    const valueFiles = made.valueFiles.filter((info) => this.areCountsDoubtful || info.liveBytes > 0);
    const next = { ...made, valueFiles, counts: new PrefixCounts(made.counts) };
    const files = new Map([...filesOf(this.info), ...filesOf(made)]);
    for (const name of files.keys()) this.#numberTaken(name);
    yield (done) => this.#disk.syncNames(done);
    const { store, loss, gone, areCountsDoubtful } = this;
    const version = this.#version + 1;
    const damaged = this.tables.damagedIn(next.runs);
    yield* this.#manifests.write({ ...next, store, version, loss, gone, areCountsDoubtful, damaged });
    this.#version = version;
    this.#putInForce(next, yield* this.tables.open(next.runs));
    for (const [name] of filesOf(this.info)) files.delete(name);
    for (const bytes of files.values()) this.#bytesLeaving += bytes;
    inForce();
    for (const [name, bytes] of files) {
      yield* this.#remove(name);
      this.#bytesLeaving -= bytes;
    }
  }

  #putInForce(next: CountedTree, runs: readonly Run[]): void {
    const before = this.state.valueFiles;
    const valueFiles = next.valueFiles.map(
      (info) => before.get(info.number)?.with(this.store, info) ?? this.#openValues(info),
    );
    this.state = stateOf(next, runs, valueFiles);
    this.#bytesComing = this.bytesMade;
    this.bytesMade = 0;
    this.tables.keepOnly(this.info.runs);
    for (const [number, { file }] of before) if (!this.state.valueFiles.has(number)) file.close();
  }

  /**
   * Deletes the output of a failed job. Lists the directory, because a dead worker cannot report its files.
   */
  *discard(): Job {
    const used = new Map(filesOf(this.info));
    for (const name of this.#disk.list()) {
      const type = parseFileName(name)?.type;
      if (type === undefined || type === 'log' || used.has(name)) continue;
      this.#numberTaken(name);
      yield* this.#remove(name);
    }
    this.bytesMade = 0;
  }

  close(): void {
    this.tables.keepOnly([]);
    for (const { file } of this.state.valueFiles.values()) file.close();
    this.#manifests.close();
  }

  #numberTaken(name: string): void {
    this.fileNumberLeast = Math.max(this.fileNumberLeast, parseFileName(name)!.number + 1);
  }

  *#remove(name: string): Job {
    // A file that cannot be deleted now is deleted at the next open.
    yield (done) => this.#disk.remove(name, () => done());
  }
}

function stateOf(
  { logFlushed, commitFlushed, liveBytes, liveTableBytes, counts }: CountedTree,
  runs: readonly Run[],
  files: readonly ValueFile[],
): TreeState {
  const valueFiles = new Map(files.map((file) => [file.info.number, file]));
  return { logFlushed, commitFlushed, runs, valueFiles, liveBytes, liveTableBytes, counts };
}

/** Returns the name and size of each file of a state. */
function filesOf({ runs, valueFiles }: TreeInfo): [string, number][] {
  const tables = runs.flatMap((run) => run.tables);
  return [
    ...tables.map(({ number, bytes }): [string, number] => [fileName('keys', number), bytes]),
    ...valueFiles.map((info): [string, number] => [valueFileName(info), info.bytes]),
  ];
}
