/**
 * The manifest: the list of the store's files. It is small, so each version is written in full, alternating
 * between two files; a torn write leaves the previous version intact. Each file holds two copies, so a
 * flipped bit or a lost sector does no harm.
 *
 * A file that had an unreadable sector at open is replaced before it is written again. A write to that sector may succeed
 * and still not read back, and the next start would then load the previous version, whose files have been deleted.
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
import {
  FRAME_HEADER_BYTES,
  FRAME_KIND,
  FrameScanner,
  frameBytes,
  readOrZero,
  saltOf,
  sealFrame,
} from './frame.ts';
import { type PlainCounts, PrefixCounts } from './prefix.ts';
import type { DamagedBlock, SSTableInfo } from './sstable.ts';
import type { Task } from './task.ts';

/** A sorted run: SSTables in key order. Keys below `from` have been compacted away and are ignored. */
export interface RunInfo {
  readonly from: ByteString;
  readonly tables: readonly SSTableInfo[];
}

/** A value log file: a former WAL file (`isWal`), or a file of compressed blocks. */
export interface ValueLogFileInfo {
  readonly number: number;
  readonly isWal: boolean;
  /** The file size up to the end of its last complete frame. */
  readonly bytes: number;
  /** Uncompressed key and value bytes: of all rows written to the file, and of those still live. */
  readonly rowBytes: number;
  readonly liveBytes: number;
}

/** Returns the name of a value log file. */
export function valueLogFileName({ isWal, number }: ValueLogFileInfo): string {
  return fileName(isWal ? 'log' : 'cold', number);
}

/** A tree state as plain data: the input and the output of a task. */
export interface TreeInfo {
  /** The number of the last flushed WAL file. Later ones are replayed on open. */
  readonly lastFlushedWal: number;
  /** The number of the last flushed commit. */
  readonly lastFlushedCommit: number;
  /** Newest first. */
  readonly runs: readonly RunInfo[];
  readonly valueLogFiles: readonly ValueLogFileInfo[];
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
  readonly lostCommits: readonly [number, number];
  /** See `LsmTree.isAccountingUnreliable`. */
  readonly isAccountingUnreliable: boolean;
  /** A description of lost data, kept until the node has recorded the loss. */
  readonly loss: string | undefined;
}

const fileNames = ['manifest-0', 'manifest-1'] as const;
/** An upper bound on the sector size, so that the two copies never share a sector. */
const sectorBytes = 4096;
/** A manifest with rows in every slot is 128 KiB, so it is encoded and checksummed in two task steps. */
const stepCost = 200;
/** The manifest is read before the store id is known. */
const salt = saltOf(0, 1);

export class ManifestFiles {
  /** The newest intact version, if any. */
  readonly found: Manifest | undefined;
  readonly #disk: Disk;
  readonly #files: DiskFile[];
  readonly #hasBadSector: boolean[];

  /** Opens or creates both files. */
  constructor(disk: Disk) {
    this.#disk = disk;
    const names = disk.list();
    this.#files = fileNames.map((name) => (names.includes(name) ? disk.open(name) : disk.create(name)));
    this.#hasBadSector = this.#files.map((file) => !readOrZero(file, 0, new Uint8Array(file.size)));
    for (const file of this.#files) {
      // Leftovers of an older, longer version come after both copies, so the first frame is the newest.
      const frame = new FrameScanner(file, salt).next();
      if (frame === undefined || frame.number <= (this.found?.version ?? -1)) continue;
      this.found = decodeManifest(frame.payload, frame.number);
    }
  }

  /** Writes and fsyncs a version. */
  *write(manifest: Manifest): Task {
    const payload = encodeManifest(manifest);
    yield stepCost;
    const number = manifest.version;
    const second = Math.ceil(frameBytes(payload.length) / sectorBytes) * sectorBytes;
    const bothCopies = new Uint8Array(second + frameBytes(payload.length));
    for (const at of [0, second]) {
      bothCopies.set(payload, at + FRAME_HEADER_BYTES);
      sealFrame(bothCopies, at, payload.length, { salt, at, kind: FRAME_KIND.manifest, number });
    }
    yield stepCost;
    const index = number % 2;
    if (this.#hasBadSector[index]) yield* this.#replace(index);
    const file = this.#files[index]!;
    // Overwrite instead of truncating first, which may wait for the file system's journal.
    try {
      yield (done) => file.write(0, bothCopies, done);
    } catch (error) {
      // The partial write may contain a complete copy. Erase it before the files that it lists are deleted.
      file.truncate(0);
      yield (done) => file.sync(done);
      throw error;
    }
    yield (done) => file.sync(done);
  }

  /** Replaces a file with an empty one. The other file holds the current version meanwhile. After an error, it may be called again. */
  *#replace(index: number): Task {
    const disk = this.#disk;
    const name = fileNames[index]!;
    if (disk.list().includes(name)) yield (done) => disk.remove(name, done);
    const file = disk.create(name);
    this.#files[index]!.close();
    this.#files[index] = file;
    yield (done) => disk.syncNames(done);
    this.#hasBadSector[index] = false;
  }

  /** Fsyncs both files. */
  *sync(): Task {
    for (const file of this.#files) yield (done) => file.sync(done);
  }

  close(): void {
    for (const file of this.#files) file.close();
  }
}

const format = 1;

function encodeManifest(manifest: Manifest): Uint8Array {
  const out = new ByteWriter(4096);
  const text = (string: ByteString): void => {
    out.u32(string.length);
    out.rawText(string);
  };
  out.u16(format);
  out.u32(manifest.store);
  out.u48(manifest.lastFlushedWal);
  out.u48(manifest.lastFlushedCommit);
  out.u32(manifest.runs.length);
  for (const { from, tables } of manifest.runs) {
    text(from);
    out.u32(tables.length);
    for (const { number, bytes, indexOffset } of tables) {
      out.u48(number);
      out.u48(bytes);
      out.u48(indexOffset);
    }
  }
  // Unused. This field recorded the runs being compacted, which `from` now shows.
  out.u48(0);
  out.u16(manifest.isAccountingUnreliable ? 1 : 0);
  out.u32(manifest.valueLogFiles.length);
  for (const { number, isWal, bytes, rowBytes, liveBytes } of manifest.valueLogFiles) {
    out.u48(number);
    out.u8(isWal ? 1 : 0);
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
  out.u48(manifest.lostCommits[0]);
  out.u48(manifest.lostCommits[1]);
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

function decodeManifest(payload: Uint8Array, version: number): Manifest {
  const from = new ByteReader(payload);
  const list = <T>(read: () => T): T[] => Array.from({ length: from.u32() }, read);
  const found = from.u16();
  if (found !== format) {
    const advice = 'use the version of Dure that wrote it, or a newer one';
    throw new CodedError('unsupported', 'none', `the data has format ${found}, not ${format}: ${advice}`);
  }
  const text = (): ByteString => byteString(from.blob());
  const store = from.u32();
  const lastFlushedWal = from.u48();
  const lastFlushedCommit = from.u48();
  const runs = list(() => ({
    from: text(),
    tables: list(() => ({ number: from.u48(), bytes: from.u48(), indexOffset: from.u48() })),
  }));
  from.raw(6);
  const isAccountingUnreliable = from.u16() === 1;
  const valueLogFiles = list(() => ({
    number: from.u48(),
    isWal: from.u8() === 1,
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
    lastFlushedWal,
    lastFlushedCommit,
    runs,
    valueLogFiles,
    liveBytes,
    liveTableBytes,
    counts,
    damaged,
    lostCommits: [from.u48(), from.u48()],
    isAccountingUnreliable,
    loss: utf8Text(from.blob()) || undefined,
  };
}
