/** The records of a data file that belong to a backup: one bit each, stored as zstd in base64. */

import { zstdCompressSync, zstdDecompressSync } from 'node:zlib';

export class Bitmap {
  readonly #bytes: Uint8Array;

  constructor(bits: number) {
    this.#bytes = new Uint8Array(Math.ceil(bits / 8));
  }

  static decode(text: string, bits: number): Bitmap {
    const bitmap = new Bitmap(bits);
    const maxOutputLength = bitmap.#bytes.length;
    bitmap.#bytes.set(zstdDecompressSync(Buffer.from(text, 'base64'), { maxOutputLength }));
    return bitmap;
  }

  encode(): string {
    return zstdCompressSync(this.#bytes).toString('base64');
  }

  has(index: number): boolean {
    return ((this.#bytes[index >>> 3] ?? 0) & (1 << (index & 7))) !== 0;
  }

  add(index: number): void {
    this.#bytes[index >>> 3]! |= 1 << (index & 7);
  }
}
