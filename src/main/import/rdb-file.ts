/** Reads an RDB file, which may be compressed with gzip or zstd. */

import { open } from 'node:fs/promises';
import { pipeline, Readable } from 'node:stream';
import { createGunzip, createZstdDecompress } from 'node:zlib';
import type { RdbItem } from '../../commands/dump/items.ts';
import { TransferError } from '../transfer/errors.ts';
import { readRdb } from '../transfer/rdb-input.ts';

const chunkBytes = 256 * 1024;

/** @param onProgress receives the share of the file that has been read, unless it is a pipe */
export function readRdbFile(
  path: string,
  onProgress: (share: number) => void,
): AsyncIterable<readonly RdbItem[]> {
  return readRdb(plainChunks(path, onProgress), path);
}

async function* plainChunks(path: string, onProgress: (share: number) => void): AsyncGenerator<Uint8Array> {
  try {
    const chunks = fileChunks(path, onProgress);
    const { value: first, done } = await chunks.next();
    if (done === true) return;
    const all = (async function* () {
      yield first;
      yield* chunks;
    })();
    const magic = first.toString('hex', 0, 4);
    const create = magic.startsWith('1f8b')
      ? createGunzip
      : magic === '28b52ffd'
        ? createZstdDecompress
        : undefined;
    // A failure of the pipeline destroys its last stream, and so reaches the reader.
    yield* create === undefined
      ? all
      : pipeline(Readable.from(all, { objectMode: false }), create({ chunkSize: chunkBytes }), () => {});
  } catch (error) {
    throw new TransferError(`cannot read ${path}: ${(error as Error).message}`);
  }
}

async function* fileChunks(path: string, onProgress: (share: number) => void): AsyncGenerator<Buffer> {
  const file = await open(path);
  const { size } = await file.stat();
  let read = 0;
  for await (const chunk of file.createReadStream({ highWaterMark: chunkBytes })) {
    read += chunk.length;
    if (size > 0) onProgress(read / size);
    yield chunk;
  }
}
