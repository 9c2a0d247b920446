/**
 * Cleaning: the values of some files that still count are moved to a new one, packed, in the order of their keys; then the files are
 * removed. Only what passes its checksum is moved. A file with damage stays, for what could not be read may be wanted.
 *
 * First the keys in the files are gathered, and which rows count is then looked up in their order: in a large store each question
 * out of order would read a block of its own.
 */

import { type ByteString, byteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { Balance } from './balance.ts';
import { Cache } from './cache.ts';
import { ColdWriter } from './cold-writer.ts';
import { FRAME_HEAD_BYTES, FRAME_KIND, type Frame, FrameWalk } from './frame.ts';
import { type Job, READ_COST } from './job.ts';
import type { JobContext } from './job-context.ts';
import { LOG_BEGIN, readLogRows, VALUE_BYTES_BESIDE } from './log-format.ts';
import type { TreeInfo } from './manifest.ts';
import { sortRows } from './ordered-keys.ts';
import { PackedRows } from './packed-rows.ts';
import { finderOf } from './run.ts';
import type { TableRow } from './sstable-row.ts';
import { type Compression, unpacked, type ValueFile, type ValueHost } from './value-file.ts';

/** Fields of a row in a file to be cleaned, whether it counts or not, in the order in which they are filled; see `PackedRows`. */
const VICTIM = 1;
/** Where its frame lies, if that is packed or may be. */
const FRAME = 2;
/** Where its value lies: in the file, or in the unpacked frame. */
const AT = 3;
const KEY = 4;
const KEY_LENGTH = 5;

const keysPageBits = 20;

/** The rows in the files, and their keys as bytes, for there may be half a million. */
class LyingRows extends PackedRows {
  readonly #keys: Uint8Array[] = [];
  #keysEnd = 0;

  constructor() {
    super(5);
  }

  /** @param key the key lies in `bytes` up to `end` */
  addRow(bytes: Uint8Array, key: number, end: number, victim: number, frame: number, at: number): void {
    const length = end - key;
    const row = this.add((length > 0 ? bytes[key]! << 8 : 0) | (length > 1 ? bytes[key + 1]! : 0));
    this.fill(row, victim, frame, at, this.#keep(bytes, key, length));
    this.set(row, KEY_LENGTH, length);
  }

  keyOf(row: number): ByteString {
    const at = this.get(row, KEY);
    const start = at & ((1 << keysPageBits) - 1);
    return byteString(this.#keys[at >>> keysPageBits]!, start, start + this.get(row, KEY_LENGTH));
  }

  /** @returns the page and the place in it */
  #keep(from: Uint8Array, key: number, length: number): number {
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

/** Packed blocks that are being emptied: they are needed for a moment only. */
const blocksBytes = 1024 * 1024;
/** Memory for a value that is moved; it grows if one is longer. */
const valueBytes = 64 * 1024;
/** Cost of a piece of work. */
const pieceCost = 50;

export interface Cleaned {
  readonly tree: TreeInfo;
  /** Numbers of the files that stay, since something in them could not be read. */
  readonly damagedFiles: readonly number[];
}

export function* clean(context: JobContext, victims: readonly ValueFile[]): Job<Cleaned> {
  const { tree, files, compression, tableBytes } = context;
  const balance = new Balance(tree);
  const rows = new LyingRows();
  const damaged = new Set<ValueFile>();
  for (let i = 0; i < victims.length; i++) {
    if (!(yield* gather(compression, victims[i]!, i, rows))) damaged.add(victims[i]!);
  }
  const host: ValueHost = { blocks: new Cache(blocksBytes, blocksBytes), compression, fileReads: 0 };
  const find = finderOf(yield* context.tables.open(tree.runs), files.store);
  const writer = new ColdWriter(files, compression, balance, tableBytes);
  const { prefixes } = rows;
  let memory = new Uint8Array(valueBytes);
  for (let prefix = prefixes.next(0, 1); prefix >= 0; prefix = prefixes.next(prefix + 1, 1)) {
    const group = rows.rowsOf(prefix);
    const keys = group.map((row) => rows.keyOf(row));
    const order = group.map((_, i) => i);
    sortRows(order, (one, other) => keys[one]! < keys[other]!);
    let cost = group.length;
    for (const i of order) {
      const lying = group[i]!;
      const key = keys[i]!;
      const reads = context.host.fileReads + host.fileReads;
      const row = find(key);
      const victim = victims[rows.get(lying, VICTIM)]!;
      if (row !== undefined && isAt(row, victim, rows.get(lying, FRAME), rows.get(lying, AT))) {
        if (row.valueLength > memory.length) memory = new Uint8Array(2 * row.valueLength);
        const value = readValue(row, victim, host, memory);
        if (value === undefined) damaged.add(victim);
        else {
          const { counted } = row;
          balance.drop(key, row);
          yield* writer.add({ key, value, counted });
        }
      }
      cost += 2 + (context.host.fileReads + host.fileReads - reads) * READ_COST;
      if (cost < pieceCost) continue;
      yield cost;
      cost = 0;
    }
    yield cost;
  }
  const { tables, valueFiles } = yield* writer.finish();
  const next = balance.treeWith(tables, valueFiles);
  const emptied = new Set(victims.filter((victim) => !damaged.has(victim)).map(({ info }) => info.number));
  return {
    tree: { ...next, valueFiles: next.valueFiles.filter(({ number }) => !emptied.has(number)) },
    damagedFiles: [...damaged].map(({ info }) => info.number),
  };
}

/** Gathers the rows of a file whose values lie apart, by the first two bytes of their keys. @returns whether all of it could be read */
function* gather(compression: Compression, victim: ValueFile, index: number, rows: LyingRows): Job<boolean> {
  const { file, salt, info } = victim;
  const walk = new FrameWalk(file, salt, info.isLog ? LOG_BEGIN : 0, info.bytes);
  let isWhole = true;
  for (let frame = walk.next(); frame !== undefined; frame = walk.next()) {
    const payload = rowsOf(frame, compression);
    if (payload === undefined) {
      isWhole = false;
      continue;
    }
    const base = info.isLog ? frame.at + FRAME_HEAD_BYTES : 0;
    let cost = 5 + Math.ceil(payload.length / 1000);
    readLogRows(payload, (keyAt, at, length) => {
      if (length <= VALUE_BYTES_BESIDE) return;
      cost++;
      rows.addRow(payload, keyAt, at, index, frame.at, base + at);
    });
    yield cost;
  }
  return isWhole && walk.gaps === 0 && walk.end === info.bytes;
}

function rowsOf(frame: Frame, compression: Compression): Uint8Array | undefined {
  if (frame.kind === FRAME_KIND.commit) return frame.payload;
  return frame.kind === FRAME_KIND.values ? unpacked(frame, compression) : new Uint8Array(0);
}

/** Whether the newest row of a key is the one that lies there. */
function isAt(row: TableRow, { info }: ValueFile, frame: number, at: number): boolean {
  if (!row.isApart) return false;
  const { place } = row;
  if (place.file !== info.number) return false;
  return place.frameBytes === 0 ? place.at === at : place.at === frame && place.check === at;
}

/** Undefined if it is damaged. @param into where it may go */
function readValue(
  row: TableRow,
  file: ValueFile,
  host: ValueHost,
  into: Uint8Array,
): Uint8Array | undefined {
  try {
    return file.read(row.place, row.valueLength, host, { into });
  } catch (error) {
    if (error instanceof CodedError && error.code === 'corrupt') return undefined;
    throw error;
  }
}
