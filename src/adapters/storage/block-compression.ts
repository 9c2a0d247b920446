/**
 * Block compression for the storage engine: Zstandard. The first byte of a compressed block names the codec,
 * because releases that ran on Node.js 20 wrote Deflate.
 *
 * `zstdCompressSync` and `zstdDecompressSync` create a stream per block, which costs several times as much as
 * the work itself. So one stream per direction is reused through its native handle. That interface is
 * undocumented: a self-test checks it first, and the public functions are the fallback.
 */

import * as zlib from 'node:zlib';
import type { Compression } from '../../engine/value-log-file.ts';

const zstandard = 1;

const zstandardParams = { [zlib.constants.ZSTD_c_compressionLevel]: 1 };
/**
 * Output is produced in chunks of `chunkSize` and then concatenated. With spare room it fits one chunk, which
 * halves the CPU cost.
 */
const spareBytes = 512;

/** A reused output buffer for blocks of normal size. */
const compressedBuffer = new Uint8Array(32 * 1024);

/** The internals of a `node:zlib` stream that are used here. */
interface ZlibStream {
  readonly _handle: {
    onerror: (message: string) => void;
    readonly writeSync: (
      flush: number,
      from: Uint8Array,
      fromAt: number,
      fromLength: number,
      into: Uint8Array,
      intoAt: number,
      intoLength: number,
    ) => void;
  };
  /** After a call: the bytes still free in `into`, and the input bytes not consumed. */
  readonly _writeState: Uint32Array;
}

/**
 * Compresses or decompresses `from[start..]` into `into` at offset `at`. `room` must exceed the output size,
 * which proves that the output is complete.
 * @returns the output size
 * @throws on failure, after which the stream is unusable
 */
type Convert = (from: Uint8Array, start: number, into: Uint8Array, at: number, room: number) => number;

function convertWith({ _handle: handle, _writeState: left }: ZlibStream): Convert {
  let failure: string | undefined;
  handle.onerror = (message) => {
    failure = message;
  };
  return (from, start, into, at, room) => {
    handle.writeSync(zlib.constants.ZSTD_e_end, from, start, from.length - start, into, at, room);
    if (failure !== undefined || left[0] === 0 || left[1] !== 0) {
      throw new Error(failure ?? 'the block has an unexpected length');
    }
    return room - left[0]!;
  };
}

/** A stream that is reused for all blocks, and replaced after an error. */
class ReusedStream {
  readonly #make: () => ZlibStream;
  readonly #selfTest: (convert: Convert) => boolean;
  #isUsable: boolean | undefined;
  #convert: Convert | undefined;

  /** @param selfTest checks the stream on a sample */
  constructor(make: () => unknown, selfTest: (convert: Convert) => boolean) {
    this.#make = make as () => ZlibStream;
    this.#selfTest = selfTest;
  }

  /** False if the stream internals fail the self-test. */
  get isUsable(): boolean {
    if (this.#isUsable === undefined) {
      try {
        const convert = convertWith(this.#make());
        // Test twice, because the stream must be reusable.
        this.#isUsable = this.#selfTest(convert) && this.#selfTest(convert);
      } catch {
        this.#isUsable = false;
      }
    }
    return this.#isUsable;
  }

  run(...block: Parameters<Convert>): number {
    this.#convert ??= convertWith(this.#make());
    try {
      return this.#convert(...block);
    } catch (error) {
      this.#convert = undefined;
      throw error;
    }
  }
}

function compressWithPublicApi(bytes: Uint8Array): Uint8Array {
  const chunkSize = bytes.length + spareBytes;
  const compressed = zlib.zstdCompressSync(bytes, { params: zstandardParams, chunkSize });
  const marked = new Uint8Array(compressed.length + 1);
  marked[0] = zstandard;
  marked.set(compressed, 1);
  return marked;
}

function decompressWithPublicApi(compressed: Uint8Array, length: number, into: Uint8Array): Uint8Array {
  const options = { maxOutputLength: length, chunkSize: length + spareBytes };
  const body = compressed.subarray(1);
  const block =
    compressed[0] === zstandard ? zlib.zstdDecompressSync(body, options) : zlib.inflateRawSync(body, options);
  into.set(block);
  return into.subarray(0, block.length);
}

const sample = Uint8Array.from({ length: 1000 }, (_, i) => (i * i) >>> 7);

/**
 * @param makeCompressor creates a Zstandard compression stream of `node:zlib`
 * @param makeDecompressor creates a decompression stream
 */
export function blockCompressionWith(
  makeCompressor: () => unknown,
  makeDecompressor: () => unknown,
): Compression {
  const compressor = new ReusedStream(makeCompressor, (convert) => {
    const into = new Uint8Array(sample.length + spareBytes);
    const compressed = into.subarray(0, convert(sample, 0, into, 0, into.length));
    return zlib.zstdDecompressSync(compressed).equals(sample);
  });
  const decompressor = new ReusedStream(makeDecompressor, (convert) => {
    const into = new Uint8Array(sample.length + 1);
    const length = convert(compressWithPublicApi(sample), 1, into, 0, into.length);
    return length === sample.length && sample.every((byte, i) => byte === into[i]);
  });
  return {
    compress(bytes) {
      if (!compressor.isUsable) return compressWithPublicApi(bytes);
      // Incompressible data grows by 1/256, plus a few bytes.
      const room = bytes.length + (bytes.length >>> 8) + spareBytes;
      const into = room < compressedBuffer.length ? compressedBuffer : new Uint8Array(room + 1);
      into[0] = zstandard;
      return into.slice(0, 1 + compressor.run(bytes, 0, into, 1, room));
    },
    decompress(compressed, length, into) {
      if (compressed[0] !== zstandard || !decompressor.isUsable)
        return decompressWithPublicApi(compressed, length, into);
      return into.subarray(0, decompressor.run(compressed, 1, into, 0, length + 1));
    },
  };
}

export const blockCompression: Compression = blockCompressionWith(
  () => zlib.createZstdCompress({ params: zstandardParams, chunkSize: 64 }),
  () => zlib.createZstdDecompress({ chunkSize: 64 }),
);
