/** Opens a file or pipe for an import. It decompresses gzip and zstd, and says how to unpack other formats. */

import { open } from 'node:fs/promises';
import { pipeline, Readable, type Transform } from 'node:stream';
import { createGunzip, createZstdDecompress } from 'node:zlib';
import { ChunkReader } from '../chunk-reader.ts';
import { TransferError } from '../errors.ts';

const chunkBytes = 256 * 1024;
/** Enough for the header of a tar archive. */
const headBytes = 512;

/** A frame, or a skippable frame, with which `pzstd` begins. */
const zstdStart = /^(28b52ffd|5.2a4d18)/;

const piped = (name: string, command: string): string =>
  `it is compressed with ${name}; import it with "${command} -dc FILE | dure import -"`;
const archived = (name: string, command: string): string =>
  `it is a ${name} archive; unpack it with ${command} FILE, and import the RDB file or append-only directory in it`;

/** By the first bytes, in hexadecimal. */
const otherFormats: readonly (readonly [start: RegExp, message: string])[] = [
  [/^425a68/, piped('bzip2', 'bzip2')],
  [/^fd377a585a00/, piped('xz', 'xz')],
  [/^04224d18/, piped('LZ4', 'lz4')],
  [/^504b0304/, archived('zip', 'unzip')],
  [/^377abcaf271c/, archived('7z', '7z x')],
  [/^526172211a07/, archived('RAR', 'unrar x')],
  // `ustar` at offset 257, unless the file begins like an RDB (`REDIS00`, `VALKEY0`) or a command.
  [/^(?!52454449533030|56414c4b455930|2a3\d).{514}7573746172/, archived('tar', 'tar -xf')],
];

/**
 * Returns the plain content, which the caller must read to its end or close.
 * @param path `-` for standard input
 * @param onProgress receives the share of the file that has been read, unless it is a pipe
 * @throws TransferError, also while it is read
 */
export async function openInput(path: string, onProgress: (share: number) => void): Promise<ChunkReader> {
  const input = new ChunkReader(plainChunks(path, onProgress));
  const head = (await input.peek(headBytes)).toString('hex');
  const other = otherFormats.find(([start]) => start.test(head));
  if (other === undefined) return input;
  await input.close();
  throw new TransferError(`cannot read ${path}: ${other[1]}`);
}

async function* plainChunks(path: string, onProgress: (share: number) => void): AsyncGenerator<Uint8Array> {
  const file = new ChunkReader(path === '-' ? process.stdin : fileChunks(path, onProgress));
  try {
    const magic = (await file.peek(4)).toString('hex');
    if (magic.startsWith('1f8b')) yield* decompressed(file, createGunzip({ chunkSize: chunkBytes }));
    else if (zstdStart.test(magic)) yield* zstdChunks(file);
    else yield* file;
  } catch (error) {
    throw new TransferError(`cannot read ${path}: ${(error as Error).message}`);
  } finally {
    await file.close();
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

/** A failure of the pipeline destroys its last stream, and so reaches the reader. */
function decompressed(chunks: AsyncIterable<Uint8Array>, decoder: Transform): AsyncIterable<Uint8Array> {
  return pipeline(Readable.from(chunks, { objectMode: false }), decoder, () => {});
}

/** Node.js decodes only the first frame, and accepts a truncated one, so the frames are delimited here (RFC 8878, 3.1). */
async function* zstdChunks(file: ChunkReader): AsyncGenerator<Uint8Array> {
  for (let start = await file.peek(8); start.length > 0; start = await file.peek(8)) {
    if (start[0] === 0) {
      // Padding, as in a page blob.
      for await (const rest of file) if (rest.some((byte) => byte !== 0)) throw damagedZstd();
    } else if (start.length < 8 || !zstdStart.test(start.toString('hex'))) throw damagedZstd();
    else if (start[0] === 0x28)
      yield* decompressed(zstdFrame(file, start[4]!), createZstdDecompress({ chunkSize: chunkBytes }));
    else for await (const _ of exactly(file, 8 + start.readUInt32LE(4)));
  }
}

async function* zstdFrame(file: ChunkReader, descriptor: number): AsyncGenerator<Buffer> {
  const isSingleSegment = (descriptor & 0x20) !== 0;
  const sizeBytes = [isSingleSegment ? 1 : 0, 2, 4, 8][descriptor >> 6]!;
  const dictionaryBytes = [0, 1, 2, 4][descriptor & 3]!;
  yield* exactly(file, 5 + (isSingleSegment ? 0 : 1) + dictionaryBytes + sizeBytes);
  for (let isLast = false; !isLast;) {
    const bytes = await file.peek(3);
    if (bytes.length < 3) throw damagedZstd();
    const header = bytes.readUIntLE(0, 3);
    isLast = (header & 1) !== 0;
    const isRunLength = (header & 6) === 2;
    const checksumBytes = isLast && (descriptor & 4) !== 0 ? 4 : 0;
    yield* exactly(file, 3 + (isRunLength ? 1 : header >> 3) + checksumBytes);
  }
}

async function* exactly(file: ChunkReader, count: number): AsyncGenerator<Buffer> {
  for (let left = count; left > 0;) {
    const bytes = await file.read(left);
    if (bytes.length === 0) throw damagedZstd();
    left -= bytes.length;
    yield bytes;
  }
}

function damagedZstd(): Error {
  return new Error('its zstd data is truncated or damaged; use an intact copy');
}
