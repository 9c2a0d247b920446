/**
 * The manifest: what the store consists of. It is small, so each version is written whole, to two files in turn: a write that is cut
 * off leaves the version before it. In its file it lies twice, so that a bit or a sector that is lost costs nothing.
 */

import {
  ByteReader,
  type ByteString,
  ByteWriter,
  byteString,
  utf8Bytes,
  utf8Text,
  writeU32,
} from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { Disk, DiskFile } from '../ports/disk.ts';
import { fileName } from './file-output.ts';
import { FRAME_HEAD_BYTES, FRAME_KIND, FrameWalk, frameBytes, saltOf, sealFrame } from './frame.ts';
import type { Job } from './job.ts';
import { type PlainCounts, PrefixCounts } from './prefix.ts';
import type { DamagedBlock, TableInfo } from './sstable.ts';

/** A run: tables in key order, of which keys below `from` do not count. */
export interface RunInfo {
  readonly from: ByteString;
  readonly tables: readonly TableInfo[];
}

/** A file with values that key tables point to. */
export interface ValueFileInfo {
  readonly number: number;
  readonly isLog: boolean;
  /** Its bytes on disk, up to the end of its last whole frame. */
  readonly bytes: number;
  /** Bytes of the rows it was made of, and of those that still count: unpacked, key and value. */
  readonly rowBytes: number;
  readonly liveBytes: number;
}

/** The name of a value file. */
export function valueFileName({ isLog, number }: ValueFileInfo): string {
  return fileName(isLog ? 'log' : 'cold', number);
}

/** A state of the tree as plain data: what a job begins with, and what it makes. */
export interface TreeInfo {
  /** Logs with a greater number are read when the store is opened. */
  readonly logFlushed: number;
  /** Number of the last commit in the logs up to there. */
  readonly commitFlushed: number;
  /** Newest first. */
  readonly runs: readonly RunInfo[];
  readonly valueFiles: readonly ValueFileInfo[];
  /** Keys and values of all rows; and what these rows take in key tables. */
  readonly liveBytes: number;
  readonly liveTableBytes: number;
  /** How many rows there are whose keys begin with these two bytes. */
  readonly counts: PlainCounts;
}

export interface Manifest extends TreeInfo {
  readonly store: number;
  readonly version: number;
  readonly counts: PrefixCounts;
  readonly damaged: readonly DamagedBlock[];
  /** Commits at the end of the logs that are known to be gone: the first and the last. */
  readonly gone: readonly [number, number];
  /** See `Tree`. */
  readonly areCountsDoubtful: boolean;
  /** What was lost, in words, until the owner has taken note of it. */
  readonly loss: string | undefined;
}

const fileNames = ['manifest-0', 'manifest-1'] as const;
/** Sectors of a disk are no larger: no part of one that cannot be read holds both copies. */
const sectorBytes = 4096;
/** With rows in all slots it has 128 KiB, so to make it takes two pieces of work. */
const pieceCost = 200;
/** Read before it is known which store it is. */
const salt = saltOf(0, 1);

export function isManifestName(name: string): boolean {
  return (fileNames as readonly string[]).includes(name);
}

export class ManifestFiles {
  /** The newest version that is whole; undefined if there is none. */
  readonly found: Manifest | undefined;
  /** Files were there, though perhaps none is whole. */
  readonly wereThere: boolean;
  readonly #files: readonly DiskFile[];

  /** Opens or makes the files. */
  constructor(disk: Disk) {
    const names = disk.list();
    this.wereThere = names.some(isManifestName);
    this.#files = fileNames.map((name) => (names.includes(name) ? disk.open(name) : disk.create(name)));
    for (const file of this.#files) {
      // What is left of an older one that was longer lies behind both copies.
      const frame = new FrameWalk(file, salt).next();
      if (frame === undefined || frame.number <= (this.found?.version ?? -1)) continue;
      this.found = decoded(frame.payload, frame.number);
    }
  }

  /** Writes a version, durably. */
  *write(manifest: Manifest): Job {
    const payload = encoded(manifest);
    yield pieceCost;
    const number = manifest.version;
    const second = Math.ceil(frameBytes(payload.length) / sectorBytes) * sectorBytes;
    const twice = new Uint8Array(second + frameBytes(payload.length));
    for (const at of [0, second]) {
      twice.set(payload, at + FRAME_HEAD_BYTES);
      sealFrame(twice, at, payload.length, { salt, at, kind: FRAME_KIND.manifest, number });
    }
    yield pieceCost;
    const file = this.#files[number % 2]!;
    // It is written over, not cut first: that may wait for the journal of the file system.
    try {
      yield (done) => file.write(0, twice, done);
    } catch (error) {
      // A part may be a whole version. Its files will be removed, so it must be gone before.
      file.truncate(0);
      yield (done) => file.sync(done);
      throw error;
    }
    yield (done) => file.sync(done);
  }

  /** Makes durable what was found. */
  *sync(): Job {
    for (const file of this.#files) yield (done) => file.sync(done);
  }

  close(): void {
    for (const file of this.#files) file.close();
  }
}

const format = 1;

function encoded(manifest: Manifest): Uint8Array {
  const out = new ByteWriter(4096);
  const text = (string: ByteString): void => {
    out.u32(string.length);
    out.rawText(string);
  };
  out.u16(format);
  out.u32(manifest.store);
  out.u48(manifest.logFlushed);
  out.u48(manifest.commitFlushed);
  out.u32(manifest.runs.length);
  for (const { from, tables } of manifest.runs) {
    text(from);
    out.u32(tables.length);
    for (const { number, bytes, indexAt } of tables) {
      out.u48(number);
      out.u48(bytes);
      out.u48(indexAt);
    }
  }
  // Once told which runs are being merged, which is seen from the runs.
  out.u48(0);
  out.u16(manifest.areCountsDoubtful ? 1 : 0);
  out.u32(manifest.valueFiles.length);
  for (const { number, isLog, bytes, rowBytes, liveBytes } of manifest.valueFiles) {
    out.u48(number);
    out.u8(isLog ? 1 : 0);
    out.u48(bytes);
    out.u48(rowBytes);
    out.u48(liveBytes);
  }
  out.u48(manifest.liveBytes);
  out.u48(manifest.liveTableBytes);
  writeCounts(out, manifest.counts);
  out.u32(manifest.damaged.length);
  for (const [table, at] of manifest.damaged) {
    out.u48(table);
    out.u48(at);
  }
  out.u48(manifest.gone[0]);
  out.u48(manifest.gone[1]);
  out.blob(utf8Bytes(manifest.loss ?? ''));
  return out.take();
}

/** A u16 and a u48 for each prefix of which there are rows, behind their number. */
function writeCounts(out: ByteWriter, counts: PrefixCounts): void {
  let used = 0;
  for (let prefix = counts.next(0); prefix >= 0; prefix = counts.next(prefix + 1)) used++;
  out.reserve(4 + 8 * used);
  out.u32(used);
  const { bytes } = out;
  for (let prefix = counts.next(0); prefix >= 0; prefix = counts.next(prefix + 1)) {
    writeU32(bytes, out.length, prefix << 16);
    writeU32(bytes, out.length + 4, counts.numbers[prefix]!);
    out.length += 8;
  }
}

function decoded(payload: Uint8Array, version: number): Manifest {
  const from = new ByteReader(payload);
  const list = <T>(read: () => T): T[] => Array.from({ length: from.u32() }, read);
  const found = from.u16();
  if (found !== format) {
    const advice = 'use the version of Dure that wrote it, or a newer one';
    throw new CodedError('unsupported', 'none', `the data has format ${found}, not ${format}: ${advice}`);
  }
  const text = (): ByteString => byteString(from.blob());
  const store = from.u32();
  const logFlushed = from.u48();
  const commitFlushed = from.u48();
  const runs = list(() => ({
    from: text(),
    tables: list(() => ({ number: from.u48(), bytes: from.u48(), indexAt: from.u48() })),
  }));
  from.raw(6);
  const areCountsDoubtful = from.u16() === 1;
  const valueFiles = list(() => ({
    number: from.u48(),
    isLog: from.u8() === 1,
    bytes: from.u48(),
    rowBytes: from.u48(),
    liveBytes: from.u48(),
  }));
  const liveBytes = from.u48();
  const liveTableBytes = from.u48();
  const counts = new PrefixCounts();
  for (let left = from.u32(); left > 0; left--) counts.add(from.u16(), from.u48());
  const damaged = list(() => [from.u48(), from.u48()] as const);
  return {
    store,
    version,
    logFlushed,
    commitFlushed,
    runs,
    valueFiles,
    liveBytes,
    liveTableBytes,
    counts,
    damaged,
    gone: [from.u48(), from.u48()],
    areCountsDoubtful,
    loss: utf8Text(from.blob()) || undefined,
  };
}
