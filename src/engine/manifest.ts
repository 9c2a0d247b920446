/**
 * The manifest: the list of the store's files. It is small, so each version is written in full, alternating
 * between two files; a torn write leaves the previous version intact. Each file holds two copies, so a
 * flipped bit or a lost sector does no harm.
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

/** A sorted run: SSTables in key order. Keys below `from` have been compacted away and are ignored. */
export interface RunInfo {
  readonly from: ByteString;
  readonly tables: readonly TableInfo[];
}

/** A value log file: a former WAL file (`isLog`), or a file of compressed blocks. */
export interface ValueFileInfo {
  readonly number: number;
  readonly isLog: boolean;
  /** The file size up to the end of its last complete frame. */
  readonly bytes: number;
  /** Uncompressed key and value bytes: of all rows written to the file, and of those still live. */
  readonly rowBytes: number;
  readonly liveBytes: number;
}

/** Returns the name of a value log file. */
export function valueFileName({ isLog, number }: ValueFileInfo): string {
  return fileName(isLog ? 'log' : 'cold', number);
}

/** A tree state as plain data: the input and the output of a job. */
export interface TreeInfo {
  /** The number of the last flushed WAL file. Later ones are replayed on open. */
  readonly logFlushed: number;
  /** The number of the last flushed commit. */
  readonly commitFlushed: number;
  /** Newest first. */
  readonly runs: readonly RunInfo[];
  readonly valueFiles: readonly ValueFileInfo[];
  /** Key and value bytes of all live rows, and the space that those rows take in SSTables. */
  readonly liveBytes: number;
  readonly liveTableBytes: number;
  /** Row counts by two-byte key prefix. */
  readonly counts: PlainCounts;
}

export interface Manifest extends TreeInfo {
  readonly store: number;
  readonly version: number;
  readonly counts: PrefixCounts;
  readonly damaged: readonly DamagedBlock[];
  /** The first and last number of the commits known to be missing from the end of the WAL. */
  readonly gone: readonly [number, number];
  /** See `LsmTree.isAccountingUnreliable`. */
  readonly areCountsDoubtful: boolean;
  /** A description of lost data, kept until the node has recorded the loss. */
  readonly loss: string | undefined;
}

const fileNames = ['manifest-0', 'manifest-1'] as const;
/** An upper bound on the sector size, so that the two copies never share a sector. */
const sectorBytes = 4096;
/** A manifest with rows in every slot is 128 KiB, so it is encoded and checksummed in two job steps. */
const pieceCost = 200;
/** The manifest is read before the store id is known. */
const salt = saltOf(0, 1);

export function isManifestName(name: string): boolean {
  return (fileNames as readonly string[]).includes(name);
}

export class ManifestFiles {
  /** The newest intact version, if any. */
  readonly found: Manifest | undefined;
  /** True if a manifest file existed, intact or not. */
  readonly wereThere: boolean;
  readonly #files: readonly DiskFile[];

  /** Opens or creates both files. */
  constructor(disk: Disk) {
    const names = disk.list();
    this.wereThere = names.some(isManifestName);
    this.#files = fileNames.map((name) => (names.includes(name) ? disk.open(name) : disk.create(name)));
    for (const file of this.#files) {
      // Leftovers of an older, longer version come after both copies, so the first frame is the newest.
      const frame = new FrameWalk(file, salt).next();
      if (frame === undefined || frame.number <= (this.found?.version ?? -1)) continue;
      this.found = decoded(frame.payload, frame.number);
    }
  }

  /** Writes and fsyncs a version. */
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
    // Overwrite instead of truncating first, which may wait for the file system's journal.
    try {
      yield (done) => file.write(0, twice, done);
    } catch (error) {
      // The partial write may contain a complete copy. Erase it before the files that it lists are deleted.
      file.truncate(0);
      yield (done) => file.sync(done);
      throw error;
    }
    yield (done) => file.sync(done);
  }

  /** Fsyncs both files. */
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
  // Unused. This field recorded the runs being compacted, which `from` now shows.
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

/** Writes the number of non-empty prefixes, then a u16 prefix and a u48 count for each. */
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
