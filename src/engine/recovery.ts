/**
 * Crash recovery: opens a store from its files and detects data loss.
 *
 * Unflushed WAL files are replayed in order. A torn tail after the last complete commit was never
 * acknowledged as durable, and is discarded. A gap between commits, or a WAL that ends before the last commit
 * known to be durable, is a loss.
 */

import { byteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { KeyWords } from '../base/key-words.ts';
import type { Disk, DiskFile } from '../ports/disk.ts';
import type { Random } from '../ports/random.ts';
import { DurableNumber } from './durable-number.ts';
import { type FileType, fileName, fileNumberFrom, parseFileName } from './file-output.ts';
import { FRAME_HEAD_BYTES, FRAME_KIND, FrameWalk, PIECE_BYTES_MIN, readPart, saltOf } from './frame.ts';
import type { Job } from './job.ts';
import { LOG_BEGIN, type LogEnd, type LogHead, readLogHead, readLogRows } from './log-format.ts';
import { Tree, type TreeOptions, type TreeState } from './lsm-tree.ts';
import { ManifestFiles } from './manifest.ts';
import { Memtable } from './memtable.ts';

/** An unflushed WAL file and its memtable. */
export interface LogInMemory {
  readonly memtable: Memtable;
  readonly file: DiskFile;
  end: LogEnd;
}

/** The files found in a store's directory. */
export class FoundFiles {
  readonly manifests: ManifestFiles;
  readonly durable: DurableNumber;
  readonly store: number;
  /** A number above that of every existing file. */
  nextNumber = 1;
  /** The numbers of the unflushed WAL files, ascending. */
  readonly logs: readonly number[];
  readonly #disk: Disk;
  readonly #files: { readonly type: FileType; readonly number: number }[] = [];

  /** @throws CodedError */
  constructor(disk: Disk, random: Random) {
    this.#disk = disk;
    this.manifests = new ManifestFiles(disk);
    this.durable = new DurableNumber(disk);
    for (const name of disk.list()) {
      const file = parseFileName(name);
      if (file === undefined) continue;
      this.#files.push(file);
      this.nextNumber = Math.max(this.nextNumber, file.number + 1);
    }
    const { found } = this.manifests;
    const flushed = found?.logFlushed ?? 0;
    this.logs = this.#files
      .filter(({ type, number }) => type === 'log' && number > flushed)
      .map(({ number }) => number)
      .sort((a, b) => a - b);
    const heads = this.logs.map((log) => this.#headOf(log));
    // SSTables without a manifest are normal until the first flush completes; the first WAL file then still
    // exists.
    const hasFirst = heads.some((head) => head?.before.log === 0);
    if (found === undefined && !hasFirst && this.#files.some(({ type }) => type !== 'log')) {
      const advice =
        'restore them, or start with an empty directory and let the node rebuild from the other replicas';
      throw new CodedError(
        'corrupt',
        'none',
        `the files manifest-0 and manifest-1 cannot be read: ${advice}`,
      );
    }
    this.store =
      found?.store ??
      this.durable.found?.store ??
      heads.find((head) => head !== undefined)?.store ??
      random.u32();
  }

  get #commitDurable(): number {
    return this.durable.found?.commit ?? 0;
  }

  /**
   * Fsyncs the recovered state, then deletes unreferenced files (unfinished job output, or files whose
   * deletion was not durable). The order matters: the recovered state may be only in the page cache, while an
   * older manifest on disk still needs those files.
   * @param logs the WAL files that contain rows
   */
  *tidy(state: TreeState, logs: readonly LogInMemory[]): Job {
    for (const { file, end } of logs)
      if (end.commit > this.#commitDurable) yield* writeAgain(file, end.bytes);
    yield* this.manifests.sync();
    yield (done) => this.#disk.syncNames(done);
    const logsUsed = new Set(logs.map(({ end }) => end.log));
    const tables = new Set(state.runs.flatMap((run) => run.tables.map(({ info }) => info.number)));
    for (const { type, number } of this.#files) {
      const isUsed =
        type === 'keys' ? tables.has(number) : state.valueFiles.has(number) || logsUsed.has(number);
      if (!isUsed) yield (done) => this.#disk.remove(fileName(type, number), () => done());
    }
  }

  #headOf(log: number): LogHead | undefined {
    const file = this.#disk.open(fileName('log', log));
    const head = readLogHead(file, log);
    file.close();
    return head;
  }
}

const pieceBytes = 1024 * 1024;

/**
 * Rewrites a file with its own contents and fsyncs it. After a failed fsync, the kernel may treat unwritten
 * pages as clean and never write them.
 */
function* writeAgain(file: DiskFile, bytes: number): Job {
  yield* writePieces(file, 0, bytes, pieceBytes);
  yield (done) => file.sync(done);
}

/** Rewrites a range in chunks, skipping unreadable sectors. */
function* writePieces(file: DiskFile, from: number, to: number, size: number): Job {
  for (let at = from; at < to; at += size) {
    const end = Math.min(to, at + size);
    const piece = new Uint8Array(end - at);
    if (readPart(file, at, piece)) yield (done) => file.write(at, piece, done);
    else if (size > PIECE_BYTES_MIN) yield* writePieces(file, at, end, PIECE_BYTES_MIN);
  }
}

/** The result of WAL replay. */
export interface LogsRead {
  readonly logs: readonly LogInMemory[];
  readonly end: LogEnd;
}

/** Replays the unflushed WAL files, which should continue from `end`. */
function readLogs(
  disk: Disk,
  store: number,
  keys: KeyWords,
  numbers: readonly number[],
  end: LogEnd,
  losses: string[],
): LogsRead {
  const files = numbers.map((log) => {
    const file = disk.open(fileName('log', log));
    return { log, file, head: readLogHead(file, log) };
  });
  const logs: LogInMemory[] = [];
  let last = end;
  for (const [i, { log, file, head }] of files.entries()) {
    if (head !== undefined && (head.before.log !== last.log || head.before.commit !== last.commit)) {
      losses.push(`WAL file ${log} does not follow commit ${last.commit}`);
    }
    const next = files[i + 1]?.head?.before;
    const bytes = next?.log === log ? next.bytes : undefined;
    const read = readLog(file, store, new Memtable(log, keys), bytes ?? file.size);
    const first = head?.commit ?? last.commit + 1;
    const isShort = bytes !== undefined && read.end.bytes < bytes;
    if (read.isMissing || isShort || (read.first ?? first) !== first) {
      losses.push(`commits in WAL file ${log} are damaged`);
    }
    if (read.end.commit === 0) {
      file.close();
      continue;
    }
    last = read.end;
    logs.push({ memtable: read.memtable, file, end: last });
  }
  return { logs, end: last };
}

/** @param limit the known end of the WAL, or else the file size */
function readLog(
  file: DiskFile,
  store: number,
  memtable: Memtable,
  limit: number,
): { memtable: Memtable; end: LogEnd; first: number | undefined; isMissing: boolean } {
  const { log } = memtable;
  const walk = new FrameWalk(file, saltOf(store, log), LOG_BEGIN, limit);
  let end: LogEnd = { log, bytes: LOG_BEGIN, commit: 0 };
  let first: number | undefined;
  let isMissing = false;
  for (let frame = walk.next(); frame !== undefined; frame = walk.next()) {
    if (frame.kind !== FRAME_KIND.commit) continue;
    first ??= frame.number;
    if (end.commit !== 0 && frame.number !== end.commit + 1) isMissing = true;
    end = { log, bytes: frame.end, commit: frame.number };
    const bytes = frame.payload.slice();
    const memory = { bytes, base: frame.at + FRAME_HEAD_BYTES };
    readLogRows(bytes, (keyAt, at, length) => {
      memtable.put(byteString(bytes, keyAt, at), memory, at, length);
    });
  }
  return { memtable, end, first, isMissing };
}

export interface StoreOpened extends LogsRead {
  /** The key hasher for memtables and the row cache. */
  readonly keys: KeyWords;
  readonly tree: Tree;
  readonly durable: DurableNumber;
  /** Allocates the number of a new WAL file. */
  readonly fileNumber: () => number;
  /** The highest commit number ever used. */
  readonly commit: number;
  /** Must run before the first write: fsyncs the recovered state and deletes unreferenced files. */
  readonly tidy: () => Job;
  /** True if this open detected a loss that earlier ones did not. */
  readonly isLossNew: boolean;
}

/** Opens an existing store or creates a new one. @throws CodedError */
export function openStore(
  disk: Disk,
  random: Random,
  options: Pick<TreeOptions, 'compression' | 'cacheBytes' | 'onLoss'>,
): StoreOpened {
  const found = new FoundFiles(disk, random);
  const { manifests, durable, store } = found;
  const losses: string[] = [];
  // The last flushed WAL file may have been deleted, but new ones must still be numbered after it.
  const fileNumberLeast = Math.max(found.nextNumber, (manifests.found?.logFlushed ?? 0) + 1);
  let logNumber = fileNumberFrom(fileNumberLeast, 'log') - 2;
  const tree = new Tree({ ...options, disk, store, manifests, fileNumberLeast }, manifests.found, losses);
  const flushed = { log: tree.state.logFlushed, bytes: 0, commit: tree.state.commitFlushed };
  const keys = new KeyWords(random.u32(), random.u32());
  const read = readLogs(disk, store, keys, found.logs, flushed, losses);
  const { commit } = read.end;
  const promised = durable.found?.commit ?? 0;
  const isKnown = tree.gone[0] === commit + 1 && tree.gone[1] >= promised;
  if (promised > commit && !isKnown) {
    tree.gone = [commit + 1, promised];
    losses.push(`commits ${commit + 1} to ${promised} are gone, which were durable`);
  }
  if (durable.found === undefined) {
    if (manifests.found !== undefined)
      losses.push('the file that records the last durable commit is missing or damaged');
    durable.begin(store, 0);
  }
  for (const words of losses) tree.addLoss(words);
  return {
    ...read,
    keys,
    tree,
    durable,
    fileNumber: () => {
      logNumber += 2;
      return logNumber;
    },
    commit: Math.max(commit, promised),
    tidy: () => found.tidy(tree.state, read.logs),
    isLossNew: losses.length > 0,
  };
}
