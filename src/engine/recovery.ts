/**
 * Crash recovery: opens a store from its files and detects data loss.
 *
 * Unflushed WAL files are replayed in order. A torn tail after the last complete commit was never
 * acknowledged as durable, and is discarded. A gap between commits, or a WAL that ends before the last commit
 * known to be durable, is a loss.
 *
 * A power loss may keep any subset of the unsynced sectors. After one, a gap above the durable watermark therefore ends
 * the WAL like a torn tail. The commits behind it depend on the missing ones, and could hold half of a transaction.
 *
 * A commit counts as damaged if the value of one of its references is. Damage elsewhere in the commit that holds that value
 * does not affect it, because a reference has a checksum of its own.
 */

import { byteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { PackedKey } from '../base/packed-key.ts';
import type { Disk, DiskFile } from '../ports/disk.ts';
import type { Random } from '../ports/random.ts';
import { DurableWatermark } from './durable-watermark.ts';
import { type FileType, fileName, fileNumberFrom, parseFileName } from './file-output.ts';
import {
  FRAME_HEADER_BYTES,
  FRAME_KIND,
  FrameScanner,
  readOrZero,
  SECTOR_BYTES_MIN,
  saltOf,
} from './frame.ts';
import { LsmTree, type TreeOptions, type TreeState } from './lsm-tree.ts';
import { ManifestFiles } from './manifest.ts';
import { Memtable } from './memtable.ts';
import type { Task } from './task.ts';
import {
  matchesReference,
  readWalHeader,
  readWalRows,
  WAL_FIRST_COMMIT_OFFSET,
  type WalEnd,
  type WalHeader,
} from './wal-format.ts';

/** An unflushed WAL file and its memtable. */
export interface UnflushedWal {
  readonly memtable: Memtable;
  readonly file: DiskFile;
  end: WalEnd;
}

/** The files found in a store's directory. */
class StoreFiles {
  readonly manifests: ManifestFiles;
  readonly durable: DurableWatermark;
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
    this.durable = new DurableWatermark(disk);
    for (const name of disk.list()) {
      const file = parseFileName(name);
      if (file === undefined) continue;
      this.#files.push(file);
      this.nextNumber = Math.max(this.nextNumber, file.number + 1);
    }
    const { found } = this.manifests;
    const flushed = found?.lastFlushedWal ?? 0;
    this.logs = this.#files
      .filter(({ type, number }) => type === 'log' && number > flushed)
      .map(({ number }) => number)
      .sort((a, b) => a - b);
    const headers = this.logs.map((log) => this.#headerOf(log));
    // SSTables without a manifest are normal until the first flush completes; the first WAL file then still
    // exists.
    const hasFirst = headers.some((header) => header?.previous.log === 0);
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
      headers.find((header) => header !== undefined)?.store ??
      random.u32();
  }

  get #commitDurable(): number {
    return this.durable.found?.commit ?? 0;
  }

  /**
   * Fsyncs the recovered state, then deletes unreferenced files (unfinished task output, or files whose
   * deletion was not durable). The order matters: the recovered state may be only in the page cache, while an
   * older manifest on disk still needs those files.
   * @param logs the WAL files that contain rows
   */
  *finishRecovery(state: TreeState, logs: readonly UnflushedWal[]): Task {
    for (const { file, end } of logs)
      if (end.commit > this.#commitDurable) yield* rewriteAndSync(file, end.bytes);
    yield* this.manifests.sync();
    yield (done) => this.#disk.syncNames(done);
    const logsUsed = new Set(logs.map(({ end }) => end.log));
    const tables = new Set(state.runs.flatMap((run) => run.tables.map(({ info }) => info.number)));
    for (const { type, number } of this.#files) {
      const isUsed =
        type === 'keys' ? tables.has(number) : state.valueLogFiles.has(number) || logsUsed.has(number);
      if (!isUsed) yield (done) => this.#disk.remove(fileName(type, number), () => done());
    }
  }

  #headerOf(log: number): WalHeader | undefined {
    const file = this.#disk.open(fileName('log', log));
    const header = readWalHeader(file, log);
    file.close();
    return header;
  }
}

const rewriteChunkBytes = 1024 * 1024;

/**
 * Rewrites a file with its own contents and fsyncs it. After a failed fsync, the kernel may treat unwritten
 * pages as clean and never write them.
 */
function* rewriteAndSync(file: DiskFile, bytes: number): Task {
  yield* rewriteRange(file, 0, bytes, rewriteChunkBytes);
  yield (done) => file.sync(done);
}

/** Rewrites a range in chunks, skipping unreadable sectors. */
function* rewriteRange(file: DiskFile, from: number, to: number, size: number): Task {
  for (let at = from; at < to; at += size) {
    const end = Math.min(to, at + size);
    const chunk = new Uint8Array(end - at);
    if (readOrZero(file, at, chunk)) yield (done) => file.write(at, chunk, done);
    else if (size > SECTOR_BYTES_MIN) yield* rewriteRange(file, at, end, SECTOR_BYTES_MIN);
  }
}

/** The result of WAL replay. */
export interface WalReplay {
  readonly logs: readonly UnflushedWal[];
  readonly end: WalEnd;
}

/**
 * Replays the unflushed WAL files, which should continue from `end`.
 * @param tailAfter a gap after this commit, or after a later one, ends the WAL
 */
function replayWalFiles(
  disk: Disk,
  store: number,
  keys: PackedKey,
  numbers: readonly number[],
  end: WalEnd,
  tailAfter: number,
  losses: string[],
): WalReplay {
  const files = numbers.map((log) => {
    const file = disk.open(fileName('log', log));
    return { log, file, head: readWalHeader(file, log) };
  });
  const logs: UnflushedWal[] = [];
  let last = end;
  let hasEnded = false;
  for (const [i, { log, file, head: header }] of files.entries()) {
    const follows =
      header === undefined || (header.previous.log === last.log && header.previous.commit === last.commit);
    hasEnded ||= !follows && last.commit >= tailAfter;
    if (hasEnded) {
      file.close();
      continue;
    }
    if (!follows) losses.push(`WAL file ${log} does not follow commit ${last.commit}`);
    const next = files[i + 1]?.head?.previous;
    const bytes = next?.log === log ? next.bytes : undefined;
    const first = header?.commit ?? last.commit + 1;
    const read = replayWalFile(file, store, new Memtable(log, keys), {
      limit: bytes ?? file.size,
      first,
      tailAfter,
    });
    const isShort = bytes !== undefined && read.end.bytes < bytes;
    hasEnded = read.hasEnded || (isShort && Math.max(last.commit, read.end.commit) >= tailAfter);
    if (read.isMissing || (isShort && !hasEnded)) losses.push(`commits in WAL file ${log} are damaged`);
    // The next start may no longer know of the power loss.
    if (read.hasEnded) file.truncate(read.end.bytes);
    if (read.end.commit === 0) {
      file.close();
      continue;
    }
    last = read.end;
    logs.push({ memtable: read.memtable, file, end: last });
  }
  return { logs, end: last };
}

interface ReplayBounds {
  /** The known end of the WAL file, or else its size. */
  readonly limit: number;
  /** The commit with which the file should begin. */
  readonly first: number;
  readonly tailAfter: number;
}

function replayWalFile(
  file: DiskFile,
  store: number,
  memtable: Memtable,
  { limit, first, tailAfter }: ReplayBounds,
): { memtable: Memtable; end: WalEnd; isMissing: boolean; hasEnded: boolean } {
  const { log } = memtable;
  const scanner = new FrameScanner(file, saltOf(store, log), WAL_FIRST_COMMIT_OFFSET, limit);
  let end: WalEnd = { log, bytes: WAL_FIRST_COMMIT_OFFSET, commit: 0 };
  let isMissing = false;
  const memory = { bytes: new Uint8Array(Math.min(limit, file.size)), base: 0 };
  for (let frame = scanner.next(); frame !== undefined; frame = scanner.next()) {
    if (frame.kind !== FRAME_KIND.commit) continue;
    const expected = end.commit === 0 ? first : end.commit + 1;
    if (frame.number !== expected) {
      if (expected > tailAfter) return { memtable, end, isMissing, hasEnded: true };
      isMissing = true;
    }
    end = { log, bytes: frame.end, commit: frame.number };
    const { payload } = frame;
    const start = frame.at + FRAME_HEADER_BYTES;
    memory.bytes.set(payload, start);
    // Without a gap so far, the values of all references are in commits that have passed their checksums.
    if (isMissing && !loadReferences(file, payload, memory.bytes)) continue;
    readWalRows(payload, (keyAt, keyEnd, length, reference) => {
      memtable.put(byteString(payload, keyAt, keyEnd), memory, start + keyEnd, length, reference);
    });
  }
  return { memtable, end, isMissing, hasEnded: false };
}

/**
 * Reads the values of a commit's references, which may lie in damaged commits. Returns false if one is damaged itself.
 * @param memory the contents of the file's intact commits, at their offsets
 */
function loadReferences(file: DiskFile, payload: Uint8Array, memory: Uint8Array): boolean {
  let isIntact = true;
  readWalRows(payload, (_keyAt, keyEnd, length, reference) => {
    if (reference === undefined) return;
    const value = new Uint8Array(length);
    if (readOrZero(file, reference, value) && matchesReference(payload, keyEnd, value))
      memory.set(value, reference);
    else isIntact = false;
  });
  return isIntact;
}

export interface OpenedStore extends WalReplay {
  /** The key hasher for memtables and the row cache. */
  readonly keys: PackedKey;
  readonly tree: LsmTree;
  readonly durable: DurableWatermark;
  /** Allocates the number of a new WAL file. */
  readonly fileNumber: () => number;
  /** The highest commit number ever used. */
  readonly commit: number;
  /** Must run before the first write: fsyncs the recovered state and deletes unreferenced files. */
  readonly finishRecovery: () => Task;
  /** True if this open detected a loss that earlier ones did not. */
  readonly isLossNew: boolean;
}

/**
 * Opens an existing store or creates a new one.
 * @param hasLostPower see `EngineOptions`
 * @throws CodedError
 */
export function openStore(
  disk: Disk,
  random: Random,
  options: Pick<TreeOptions, 'compression' | 'cacheBytes' | 'onLoss'>,
  hasLostPower = false,
): OpenedStore {
  const found = new StoreFiles(disk, random);
  const { manifests, durable, store } = found;
  const losses: string[] = [];
  // The last flushed WAL file may have been deleted, but new ones must still be numbered after it.
  const fileNumberLeast = Math.max(found.nextNumber, (manifests.found?.lastFlushedWal ?? 0) + 1);
  let logNumber = fileNumberFrom(fileNumberLeast, 'log') - 2;
  const tree = new LsmTree({ ...options, disk, store, manifests, fileNumberLeast }, manifests.found, losses);
  const flushed = { log: tree.state.lastFlushedWal, bytes: 0, commit: tree.state.lastFlushedCommit };
  const keys = new PackedKey(random.u32(), random.u32());
  const durableCommit = durable.found?.commit ?? 0;
  const isWatermarkLost = durable.found === undefined && manifests.found !== undefined;
  const tailAfter = hasLostPower && !isWatermarkLost ? durableCommit : Number.POSITIVE_INFINITY;
  const read = replayWalFiles(disk, store, keys, found.logs, flushed, tailAfter, losses);
  const { commit } = read.end;
  const isKnown = tree.lostCommits[0] === commit + 1 && tree.lostCommits[1] >= durableCommit;
  if (durableCommit > commit && !isKnown) {
    tree.lostCommits = [commit + 1, durableCommit];
    losses.push(`commits ${commit + 1} to ${durableCommit} were durable but are missing`);
  }
  if (isWatermarkLost) losses.push('the file that records the last durable commit is missing or damaged');
  if (durable.found === undefined) durable.initialize(store, 0);
  for (const description of losses) tree.addLoss(description);
  return {
    ...read,
    keys,
    tree,
    durable,
    fileNumber: () => {
      logNumber += 2;
      return logNumber;
    },
    commit: Math.max(commit, durableCommit),
    finishRecovery: () => found.finishRecovery(tree.state, read.logs),
    isLossNew: losses.length > 0,
  };
}
