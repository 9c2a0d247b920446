/**
 * The tree: runs of key tables, newest first, and the files that hold the larger values. A reader takes the first row it finds.
 *
 * A state of the tree never changes; jobs make the next one, which takes effect at once when its manifest is durable. Then files
 * that are in it no more are removed.
 */

import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { Disk, DiskFile } from '../ports/disk.ts';
import { Cache } from './cache.ts';
import { type FileType, fileName } from './file-output.ts';
import type { Job } from './job.ts';
import type { Manifest, ManifestFiles } from './manifest.ts';
import { PassingBlock } from './passing-block.ts';
import { PrefixCounts } from './prefix.ts';
import { Run } from './run.ts';
import { Table, type TableHost } from './table.ts';
import { TABLE_BLOCK_BYTES, type TableRow } from './table-row.ts';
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

/** Opens what the manifest names. Files that are gone are told as losses. */
function openState(disk: Disk, host: TableHost, manifest: Manifest | undefined, losses: string[]): TreeState {
  if (manifest === undefined) {
    return {
      logFlushed: 0,
      commitFlushed: 0,
      runs: [],
      valueFiles: new Map(),
      liveBytes: 0,
      liveTableBytes: 0,
      counts: new PrefixCounts(),
    };
  }
  const opened = <T>(name: string, open: () => T): T[] => {
    try {
      return [open()];
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      losses.push(`${name} cannot be opened (${error.message})`);
      return [];
    }
  };
  const runs = manifest.runs.map(({ from, tables }) => {
    const found = tables.flatMap((info) =>
      opened(fileName('keys', info.number), () => Table.open(disk, host, info)),
    );
    // One whose blocks are all damaged has no place among the others.
    return new Run(
      found.filter((table) => table.blockCount > 0),
      from,
    );
  });
  for (const table of runs.flatMap((run) => run.tables)) {
    for (const [number, at] of manifest.damaged) if (number === table.info.number) table.damaged.add(at);
  }
  const valueFiles = manifest.valueFiles.flatMap((info) => {
    const name = fileName(info.isLog ? 'log' : 'cold', info.number);
    return opened(name, () => new ValueFile(info, disk.open(name), host.store));
  });
  return { ...manifest, runs, valueFiles: new Map(valueFiles.map((file) => [file.info.number, file])) };
}

export interface TreeOptions {
  readonly disk: Disk;
  readonly store: number;
  readonly manifests: ManifestFiles;
  readonly compression: Compression;
  readonly cacheBytes: number;
  /** With more live bytes it is a large store. */
  readonly largeBytes: number;
  readonly fileNumber: () => number;
  /** Something is lost that was not known to be. */
  readonly onLoss: () => void;
}

export class Tree implements TableHost {
  readonly store: number;
  readonly compression: Compression;
  readonly largeBytes: number;
  readonly blocks: Cache<number, Uint8Array>;
  readonly #disk: Disk;
  readonly #fileNumber: () => number;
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
  bytesWritten = 0;
  /** Reads of files for rows. */
  fileReads = 0;
  #version: number;
  /** Value files in which something could not be read: they are not cleaned. */
  readonly damagedFiles: Set<number> = new Set();
  /** Files that jobs made and that are not in force yet. */
  readonly #made = new Map<string, DiskFile>();
  /** What the files of a state take: it is asked for with each write. */
  #measured: { readonly state: TreeState | undefined; readonly bytes: number } = {
    state: undefined,
    bytes: 0,
  };
  /** Bytes of files that no state needs and that are not removed yet. */
  #bytesLeaving = 0;
  readonly #manifests: ManifestFiles;
  readonly #onLoss: () => void;

  /** Opens what the manifest names; what is missing is added to `losses`. */
  constructor(options: TreeOptions, manifest: Manifest | undefined, losses: string[]) {
    this.store = options.store;
    this.#disk = options.disk;
    this.compression = options.compression;
    this.largeBytes = options.largeBytes;
    this.blocks = new Cache(options.cacheBytes, TABLE_BLOCK_BYTES);
    this.#keys = new PassingBlock(this.blocks);
    this.#fileNumber = options.fileNumber;
    this.#manifests = options.manifests;
    this.#onLoss = options.onLoss;
    this.#version = manifest?.version ?? 0;
    this.loss = manifest?.loss;
    this.gone = manifest?.gone ?? [0, 0];
    this.areCountsDoubtful = manifest?.areCountsDoubtful ?? false;
    this.state = openState(options.disk, this, manifest, losses);
    if (losses.length > 0) this.areCountsDoubtful = true;
  }

  damageMet({ info }: Table, isNews: boolean): void {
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

  makeFile(type: FileType): { number: number; file: DiskFile } {
    const number = this.#fileNumber();
    const name = fileName(type, number);
    const file = this.#disk.create(name);
    this.#made.set(name, file);
    return { number, file };
  }

  hashOf(key: ByteString): number {
    return murmur3(key, this.store);
  }

  /** The newest row of a key, which may say that it is deleted. It is good until the next question. */
  find(key: ByteString): TableRow | undefined {
    const hash = this.hashOf(key);
    for (const run of this.state.runs) {
      const row = run.find(key, hash, this.#keys);
      if (row !== undefined) return row;
    }
    return undefined;
  }

  /** Finds rows as `find` does, for who asks for many keys in order. A row is good until the next question. */
  finder(): (key: ByteString) => TableRow | undefined {
    const { runs } = this.state;
    const blocks = runs.map(() => new PassingBlock());
    return (key) => {
      const hash = this.hashOf(key);
      for (let i = 0; i < runs.length; i++) {
        const row = runs[i]!.find(key, hash, blocks[i]);
        if (row !== undefined) return row;
      }
      return undefined;
    };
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
    let made = 0;
    for (const file of this.#made.values()) made += file.size;
    return this.#measured.bytes + made + this.#bytesLeaving;
  }

  get tableBytes(): number {
    return this.state.runs.reduce((sum, run) => sum + run.bytes, 0);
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
  *install(next: TreeState, inForce: () => void = () => {}): Job {
    const valueFiles = this.areCountsDoubtful
      ? next.valueFiles
      : new Map([...next.valueFiles].filter(([, { info }]) => info.liveBytes > 0));
    const state = { ...next, valueFiles };
    yield (done) => this.#disk.syncNames(done);
    const version = this.#version + 1;
    yield* this.#manifests.write(manifestOf(this, state, version));
    this.#version = version;
    const before = this.state;
    this.state = state;
    this.#made.clear();
    inForce();
    yield* this.#removeUnused(before, next);
  }

  /** A job failed, and its files are still there. */
  get hasUnfinished(): boolean {
    return this.#made.size > 0;
  }

  /** Removes the files that a job made which then failed. */
  *discard(): Job {
    for (const [name, file] of this.#made) {
      this.#made.delete(name);
      file.close();
      // One that stays is removed at the next opening.
      yield (done) => this.#disk.remove(name, () => done());
    }
  }

  close(): void {
    for (const file of this.#made.values()) file.close();
    for (const { file } of filesOf(this.state)) file.close();
    this.#manifests.close();
  }

  *#removeUnused(before: TreeState, next: TreeState): Job {
    const used = new Set(filesOf(this.state).map(({ file }) => file));
    const unused = new Map([...filesOf(before), ...filesOf(next)].map((each) => [each.file, each.name]));
    const leaving = [...unused]
      .filter(([file]) => !used.has(file))
      .map(([file, name]) => ({ file, name, bytes: file.size }));
    for (const { bytes } of leaving) this.#bytesLeaving += bytes;
    for (const { file, name, bytes } of leaving) {
      file.close();
      // One that stays is removed at the next opening.
      yield (done) => this.#disk.remove(name, () => done());
      this.#bytesLeaving -= bytes;
    }
  }
}

function filesOf({ runs, valueFiles }: TreeState) {
  const tables = runs.flatMap((run) => run.tables);
  return [
    ...tables.map(({ file, info }) => ({ file, name: fileName('keys', info.number) })),
    ...[...valueFiles.values()].map(({ file, info }) => ({
      file,
      name: fileName(info.isLog ? 'log' : 'cold', info.number),
    })),
  ];
}

function manifestOf(
  { store, loss, gone, areCountsDoubtful }: Tree,
  state: TreeState,
  version: number,
): Manifest {
  return {
    ...state,
    store,
    version,
    loss,
    gone,
    areCountsDoubtful,
    runs: state.runs.map(({ from, tables }) => ({ from, tables: tables.map(({ info }) => info) })),
    valueFiles: [...state.valueFiles.values()].map(({ info }) => info),
    damaged: state.runs.flatMap(({ tables }) =>
      tables.flatMap(({ info, damaged }) => [...damaged].map((at) => [info.number, at] as const)),
    ),
  };
}
