/**
 * Scans LevelDB's write-ahead logs before LevelDB opens them, to detect losses that it would not report.
 *
 * LevelDB silently skips a damaged region of its log and replays the rest. But each batch carries its first
 * sequence number and its row count, so gaps are detectable. A valid batch after a damaged region, or a jump
 * in sequence numbers, is a hole. Damage with nothing valid after it is a torn tail, which is normal after a
 * crash; `durable-sequence.ts` shows whether that tail was durable.
 *
 * The format is described in LevelDB's `doc/log_format.md`: 32 KiB blocks of fragments, each a 7-byte header
 * (masked CRC-32C, length, type) and data.
 */

import { open, readdir } from 'node:fs/promises';
import { join } from 'node:path';

const blockBytes = 32_768;
const headerBytes = 7;
const chunkBytes = 32 * blockBytes;
const batchHeaderBytes = 12;
const full = 1;
const first = 2;
const last = 4;

/** CRC-32C (Castagnoli), the one LevelDB uses; `base/crc32.ts` is the IEEE one. */
const table = new Int32Array(256);
for (let n = 0; n < 256; n++) {
  let c = n;
  for (let k = 0; k < 8; k++) c = c & 1 ? 0x82f63b78 ^ (c >>> 1) : c >>> 1;
  table[n] = c;
}

/** CRC-32C of `bytes[start..end)`. */
function crc32c(bytes: Uint8Array, start: number, end: number): number {
  let c = -1;
  for (let i = start; i < end; i++) c = table[(c ^ bytes[i]!) & 0xff]! ^ (c >>> 8);
  return ~c >>> 0;
}

/** Masks a CRC as LevelDB does, because the CRC of data that embeds CRCs is weak. */
function masked(crc: number): number {
  return (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0;
}

/** Parses the logs in order, and checks that the intact batches have consecutive sequence numbers. */
class LogScanner {
  hole: string | undefined = undefined;
  #expected: number | undefined = undefined;
  /** The start of a damaged region. It becomes a hole if a valid batch follows. */
  #damage: string | undefined = undefined;
  #file = '';
  /** The batch header of the current record, which may span fragments. */
  readonly #header = new Uint8Array(batchHeaderBytes);
  #headerLength = 0;
  #inRecord = false;

  file(name: string): void {
    this.#inRecord = false;
    this.#file = name;
  }

  block(bytes: Uint8Array, fileOffset: number): void {
    let at = 0;
    while (at + headerBytes <= bytes.length) {
      const length = bytes[at + 4]! | (bytes[at + 5]! << 8);
      const type = bytes[at + 6]!;
      const end = at + headerBytes + length;
      const stored =
        (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0;
      if (end > bytes.length || type < full || type > last || masked(crc32c(bytes, at + 6, end)) !== stored) {
        // LevelDB also skips the rest of the block.
        this.#damaged(fileOffset + at);
        return;
      }
      this.#fragment(bytes.subarray(at + headerBytes, end), type, fileOffset + at);
      at = end;
    }
  }

  #damaged(offset: number): void {
    this.#damage ??= `${this.#file} at byte ${offset}`;
    this.#inRecord = false;
  }

  #fragment(data: Uint8Array, type: number, offset: number): void {
    if (type === full || type === first) {
      if (this.#inRecord) this.#damaged(offset);
      this.#inRecord = true;
      this.#headerLength = 0;
    }
    if (!this.#inRecord) {
      this.#damaged(offset);
      return;
    }
    const part = data.subarray(0, batchHeaderBytes - this.#headerLength);
    this.#header.set(part, this.#headerLength);
    this.#headerLength += part.length;
    if (type !== full && type !== last) return;
    this.#inRecord = false;
    if (this.#headerLength < batchHeaderBytes) {
      this.#damaged(offset);
      return;
    }
    const view = new DataView(this.#header.buffer);
    const sequence = view.getUint32(0, true) + view.getUint32(4, true) * 0x1_0000_0000;
    this.#batch(sequence, view.getUint32(8, true));
  }

  #batch(sequence: number, count: number): void {
    if (this.#expected !== undefined && sequence > this.#expected) {
      const rows = sequence - this.#expected;
      this.hole ??= `${rows} rows are missing before row ${sequence} of ${this.#damage ?? this.#file}`;
    } else if (this.#expected === undefined && this.#damage !== undefined) {
      this.hole ??= `the rows before row ${sequence} are unreadable in ${this.#damage}`;
    }
    this.#expected = sequence + count;
    this.#damage = undefined;
  }
}

/**
 * Scans all logs of a LevelDB directory, which may be absent. Takes about 3 ms per MiB. Read-only, so it is
 * safe on a database that is open elsewhere.
 * @returns a description of the first hole, if any
 */
export async function scanLogs(directory: string): Promise<string | undefined> {
  const names = (await logNames(directory)).sort((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10));
  const scanner = new LogScanner();
  const chunk = new Uint8Array(chunkBytes);
  for (const name of names) {
    scanner.file(name);
    await using handle = await open(join(directory, name), 'r');
    for (let offset = 0; ; offset += chunkBytes) {
      const { bytesRead } = await handle.read(chunk, 0, chunkBytes, offset);
      for (let at = 0; at < bytesRead; at += blockBytes) {
        scanner.block(chunk.subarray(at, Math.min(at + blockBytes, bytesRead)), offset + at);
      }
      if (bytesRead < chunkBytes) break;
    }
  }
  return scanner.hole;
}

/** Returns the names of the log files in a LevelDB directory, or none if it is absent. */
export async function logNames(directory: string): Promise<string[]> {
  try {
    return (await readdir(directory)).filter((name) => name.endsWith('.log'));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return [];
    throw error;
  }
}
