/**
 * Value-log garbage collection: rewrites the live values of the victim files into a new file, in key
 * order, after which the victims are deleted. Only values that pass their checksum are moved. A
 * damaged file is kept, because its unreadable values may still be live.
 *
 * The victims' keys are collected first, and then checked for liveness in key order. In a large store, each
 * unordered lookup would read its own block.
 */

import { type ByteString, byteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { Cache } from './cache.ts';
import { FRAME_HEADER_BYTES, FRAME_KIND, type Frame, FrameScanner } from './frame.ts';
import { LiveAccounting } from './live-accounting.ts';
import type { TreeInfo } from './manifest.ts';
import { sortRows } from './ordered-keys.ts';
import { PackedRows } from './packed-rows.ts';
import { sequentialFinder } from './sorted-run.ts';
import type { SSTableRow } from './sstable-row.ts';
import { READ_COST, type Task } from './task.ts';
import type { TaskContext } from './task-context.ts';
import { type Compression, decodeValueBlock, type ValueHost, type ValueLogFile } from './value-log-file.ts';
import { ValueLogWriter } from './value-log-writer.ts';
import { INLINE_VALUE_BYTES_MAX, readWalRows, WAL_FIRST_COMMIT_OFFSET } from './wal-format.ts';

/** The fields of a candidate row, in the order of `PackedRows.fill`. */
const VICTIM = 1;
/** The offset of its frame, which identifies the block if it is in one. */
const FRAME = 2;
/** The value's offset in the file, or in the uncompressed block. */
const AT = 3;
const KEY = 4;
const KEY_LENGTH = 5;

const keysPageBits = 20;

/** The victims' rows, live or dead. Keys are stored as bytes, because there may be half a million. */
class CandidateRows extends PackedRows {
  readonly #keys: Uint8Array[] = [];
  #keysEnd = 0;

  constructor() {
    super(5);
  }

  /** @param key the key's start offset in `bytes`; it ends at `end` */
  addRow(bytes: Uint8Array, key: number, end: number, victim: number, frame: number, at: number): void {
    const length = end - key;
    const row = this.add((length > 0 ? bytes[key]! << 8 : 0) | (length > 1 ? bytes[key + 1]! : 0));
    this.fill(row, victim, frame, at, this.#storeKey(bytes, key, length));
    this.set(row, KEY_LENGTH, length);
  }

  keyOf(row: number): ByteString {
    const at = this.get(row, KEY);
    const start = at & ((1 << keysPageBits) - 1);
    return byteString(this.#keys[at >>> keysPageBits]!, start, start + this.get(row, KEY_LENGTH));
  }

  /** Copies a key, and returns its page and offset. */
  #storeKey(from: Uint8Array, key: number, length: number): number {
    const last = this.#keys.at(-1);
    if (last === undefined || this.#keysEnd + length > last.length) {
      this.#keys.push(new Uint8Array(Math.max(1 << keysPageBits, length)));
      this.#keysEnd = 0;
    }
    const page = this.#keys.length - 1;
    const bytes = this.#keys[page]!;
    const start = this.#keysEnd;
    for (let i = 0; i < length; i++) bytes[start + i] = from[key + i]!;
    this.#keysEnd += length;
    return (page << keysPageBits) | start;
  }
}

/** The size of the cache for the victims' blocks, which are needed only briefly. */
const blocksBytes = 1024 * 1024;
/** The initial size of the buffer for a value being moved. */
const valueBytes = 64 * 1024;
/** The task yields after this much cost. */
const costPerYield = 50;

export interface ValueLogGcResult {
  readonly tree: TreeInfo;
  /** The victims that are kept because they contain unreadable data. */
  readonly damagedFiles: readonly number[];
}

/** @param isLarge true to compress the values. Those of a small store are assumed to be overwritten soon. */
export function* valueLogGc(
  context: TaskContext,
  victims: readonly ValueLogFile[],
  isLarge: boolean,
): Task<ValueLogGcResult> {
  const { tree, files, compression, tableBytes } = context;
  const accounting = new LiveAccounting(tree);
  const rows = new CandidateRows();
  const damaged = new Set<ValueLogFile>();
  for (let i = 0; i < victims.length; i++) {
    if (!(yield* scanVictim(compression, victims[i]!, i, rows))) damaged.add(victims[i]!);
  }
  const host: ValueHost = { blocks: new Cache(blocksBytes, blocksBytes), compression, fileReads: 0 };
  const find = sequentialFinder(yield* context.tables.open(tree.runs), files.store);
  const writer = new ValueLogWriter(files, isLarge ? compression : undefined, accounting, tableBytes);
  const { prefixes } = rows;
  let memory = new Uint8Array(valueBytes);
  for (let prefix = prefixes.next(0); prefix >= 0; prefix = prefixes.next(prefix + 1)) {
    const bucket = rows.rowsOf(prefix);
    const keys = bucket.map((row) => rows.keyOf(row));
    const order = bucket.map((_, i) => i);
    sortRows(order, (one, other) => keys[one]! < keys[other]!);
    let cost = bucket.length;
    // A row that was written again may refer to the same value twice. Both candidates then look live, and moving both
    // would write the key twice, and count its bytes twice.
    let lastMoved: ByteString | undefined;
    for (const i of order) {
      const candidate = bucket[i]!;
      const key = keys[i]!;
      const reads = context.host.fileReads + host.fileReads;
      const row = key === lastMoved ? undefined : find(key);
      const victim = victims[rows.get(candidate, VICTIM)]!;
      if (row !== undefined && pointsTo(row, victim, rows.get(candidate, FRAME), rows.get(candidate, AT))) {
        if (row.valueLength > memory.length) memory = new Uint8Array(2 * row.valueLength);
        const value = readValue(row, victim, host, memory);
        if (value === undefined) damaged.add(victim);
        else {
          const { counted } = row;
          lastMoved = key;
          accounting.drop(key, row);
          yield* writer.add({ key, value, counted });
        }
      }
      cost += 2 + (context.host.fileReads + host.fileReads - reads) * READ_COST;
      if (cost < costPerYield) continue;
      yield cost;
      cost = 0;
    }
    yield cost;
  }
  const { tables, valueLogFiles } = yield* writer.finish();
  const next = accounting.treeWith(tables, valueLogFiles);
  const emptied = new Set(victims.filter((victim) => !damaged.has(victim)).map(({ info }) => info.number));
  return {
    tree: { ...next, valueLogFiles: next.valueLogFiles.filter(({ number }) => !emptied.has(number)) },
    damagedFiles: [...damaged].map(({ info }) => info.number),
  };
}

/**
 * Collects the separated values of a victim, grouped by key prefix. Returns false if part of the file is
 * unreadable.
 */
function* scanVictim(
  compression: Compression,
  victim: ValueLogFile,
  index: number,
  rows: CandidateRows,
): Task<boolean> {
  const { file, salt, info } = victim;
  const scanner = new FrameScanner(file, salt, info.isWal ? WAL_FIRST_COMMIT_OFFSET : 0, info.bytes);
  let isIntact = true;
  for (let frame = scanner.next(); frame !== undefined; frame = scanner.next()) {
    const payload = rowsOf(frame, compression);
    if (payload === undefined) {
      isIntact = false;
      continue;
    }
    const base = info.isWal ? frame.at + FRAME_HEADER_BYTES : 0;
    let cost = 5 + Math.ceil(payload.length / 1000);
    readWalRows(payload, (keyAt, keyEnd, length, reference) => {
      if (length <= INLINE_VALUE_BYTES_MAX) return;
      cost++;
      rows.addRow(payload, keyAt, keyEnd, index, frame.at, reference ?? base + keyEnd);
    });
    yield cost;
  }
  return isIntact && scanner.gaps === 0 && scanner.end === info.bytes;
}

function rowsOf(frame: Frame, compression: Compression): Uint8Array | undefined {
  if (frame.kind === FRAME_KIND.commit) return frame.payload;
  return frame.kind === FRAME_KIND.values ? decodeValueBlock(frame, compression) : new Uint8Array(0);
}

/** Returns true if the key's newest row points to this location, that is, the value is live. */
function pointsTo(row: SSTableRow, { info }: ValueLogFile, frame: number, at: number): boolean {
  if (!row.isSeparated) return false;
  const { pointer } = row;
  if (pointer.file !== info.number) return false;
  return pointer.frameBytes === 0 ? pointer.at === at : pointer.at === frame && pointer.check === at;
}

/** Reads a value, using `into` if possible. Returns undefined if it is damaged. */
function readValue(
  row: SSTableRow,
  file: ValueLogFile,
  host: ValueHost,
  into: Uint8Array,
): Uint8Array | undefined {
  try {
    return file.read(row.pointer, row.valueLength, host, { into });
  } catch (error) {
    if (error instanceof CodedError && error.code === 'corrupt') return undefined;
    throw error;
  }
}
