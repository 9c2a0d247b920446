/**
 * The tree: runs of key tables, newest first, and the files that hold the larger values. A reader takes the first row it finds.
 *
 * A state of the tree never changes; jobs make the next one, which takes effect at once when its manifest is durable. Then files
 * that are in it no more are removed. Only the main thread does that: the worker reads files, and makes new ones.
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
  /** How many rows there are whose keys begin with these two bytes. */
  readonly counts: PrefixCounts;
}

/** A state as plain data, but for counts that can be asked. */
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
  /** No file has this number, or a greater one. */
  readonly fileNumberLeast: number;
  /** Something is lost that was not known to be. */
  readonly onLoss: () => void;
}

export class Tree implements TableHost {
  readonly store: number;
  readonly compression: Compression;
  readonly blocks: Cache<number, Uint8Array>;
  readonly #disk: Disk;
  readonly tables: OpenTables;
  /** No file of a job has this number, or a greater one. */
  fileNumberLeast: number;
  /** What was lost, in words, until the owner has taken note of it. */
  loss: string | undefined;
  /** Commits at the end of the logs that are known to be gone: the first and the last. */
  gone: readonly [number, number];
  /** The owner was not told yet that blocks are damaged: answers that would have come from them are errors until then. */
  isLossUntold = false;
  /** How often somebody looked for rows in a damaged block before the owner was told. */
  damageMetCount = 0;
  /**
   * Rows of key tables were lost. Then older rows of their keys show, and are counted off a second time when they are replaced: a value
   * file may be needed although nothing in it seems to count, so only cleaning, which looks at each row, removes it.
   */
  areCountsDoubtful: boolean;
  /** Where blocks are read to for one row alone: of keys, and of values. */
  readonly #keys: PassingBlock;
  readonly #values = new PassingBlock();
  state: TreeState;
  /** Bytes of the files that a job has made, and that are not in force yet. */
  bytesMade = 0;
  /** Reads of files for rows. */
  fileReads = 0;
  #version: number;
  /** Value files in which something could not be read: they are not cleaned. */
  readonly damagedFiles: Set<number> = new Set();
  /** What the files of a state take: it is asked for with each write. */
  #measured: { readonly state: TreeState | undefined; readonly bytes: number } = {
    state: undefined,
    bytes: 0,
  };
  /** Bytes of files that no state needs and that are not removed yet. */
  #bytesLeaving = 0;
  /** What the job made that they are leaving for. */
  #bytesComing = 0;
  readonly #manifests: ManifestFiles;
  readonly #onLoss: () => void;

  /** Opens what the manifest names; what is missing is added to `losses`. */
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

  /** Files that are gone are told as losses. */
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

  /** The state as plain data. */
  get info(): TreeInfo {
    const { state } = this;
    const valueFiles = [...state.valueFiles.values()].map(({ info }) => info);
    return { ...state, runs: state.runs.map(({ info }) => info), valueFiles };
  }

  damageMet({ info }: Table, _at: number | undefined, isNews: boolean): void {
    if (isNews) {
      this.areCountsDoubtful = true;
      this.addLoss(`rows in key table ${info.number} are damaged`);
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

  /** The newest row of a key, which may say that it is deleted. It is good until the next question. */
  find(key: ByteString): TableRow | undefined {
    const hash = murmur3(key, this.store);
    for (const run of this.state.runs) {
      const row = run.find(key, hash, this.#keys);
      if (row !== undefined) return row;
    }
    return undefined;
  }

  /**
   * The value of a row that is not deleted.
   * @param isAlone nobody goes on to the rows beside it: the value is good until the next question
   * @throws CodedError `corrupt`
   */
  valueOf(row: TableRow, isAlone = false): Uint8Array {
    if (!row.isApart) return row.valueBeside;
    const { place } = row;
    const file = this.state.valueFiles.get(place.file);
    if (file === undefined) {
      throw new CodedError('corrupt', 'none', `the value is gone with file ${place.file}`);
    }
    return file.read(place, row.valueLength, this, isAlone ? { passing: this.#values } : {});
  }

  /** Bytes of all files of the tree, with those a job is writing, and those that are not removed yet. */
  get bytesDisk(): number {
    const { state } = this;
    if (this.#measured.state !== state) {
      let bytes = this.tableBytes;
      for (const { info } of state.valueFiles.values()) bytes += info.bytes;
      this.#measured = { state, bytes };
    }
    return this.#measured.bytes + this.bytesMade + this.#bytesLeaving;
  }

  /** Of `bytesDisk`, what is there only while a job is under way: what it writes, until what that replaces is removed. */
  get bytesTwice(): number {
    return this.bytesMade + Math.min(this.#bytesComing, this.#bytesLeaving);
  }

  get tableBytes(): number {
    return this.state.runs.reduce((sum, run) => sum + run.bytes, 0);
  }

  /** What the files hold that was replaced or deleted. */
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
   * Puts the next state in force, durably. The files in it must be durable, their names need not.
   * @param inForce called at that moment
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

  /** Removes the files that a job made which then failed. The disk is asked which they are: a worker that died cannot say. */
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
    // One that stays is removed at the next opening.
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

/** Name and bytes of each file. */
function filesOf({ runs, valueFiles }: TreeInfo): [string, number][] {
  const tables = runs.flatMap((run) => run.tables);
  return [
    ...tables.map(({ number, bytes }): [string, number] => [fileName('keys', number), bytes]),
    ...valueFiles.map((info): [string, number] => [valueFileName(info), info.bytes]),
  ];
}
