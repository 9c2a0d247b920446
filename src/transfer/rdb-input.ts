/** Reads an RDB file from a stream of chunks, and turns the parser's errors into messages for the user. */

import { RdbParser, type RdbParserOptions, RdbTruncatedError } from '../rdb/file-parser.ts';
import type { RdbItem } from '../rdb/items.ts';
import { RdbError, RdbFormatError } from '../rdb/rdb.ts';
import type { ChunkReader } from './chunk-reader.ts';
import { TransferError } from './errors.ts';

/** The delimiter of a diskless synchronization, which `redis-cli --rdb -` leaves at the end of its output. */
const endMark = /^[0-9a-f]{40}$/;
const endMarkBytes = 40;

/**
 * Yields the items of a file, one page for each chunk that completes any. The file is known to be intact only
 * when the iteration has ended.
 * @param name identifies the file in messages
 * @throws TransferError if the file is damaged, is not an RDB file, or has more than padding after its checksum
 */
export async function* readRdb(
  chunks: AsyncIterable<Uint8Array>,
  name: string,
  options: RdbParserOptions = {},
): AsyncIterable<readonly RdbItem[]> {
  const parser = new RdbParser(options);
  let bytes = 0;
  let trailer = '';
  let hasMore = false;
  try {
    for await (const chunk of chunks) {
      bytes += chunk.length;
      const items = parser.push(chunk);
      if (items.length > 0) yield items;
      const room = endMarkBytes - trailer.length;
      trailer += String.fromCharCode(...parser.rest.subarray(0, room));
      // Azure pads an export with zeros, to a multiple of 512 bytes.
      hasMore = parser.rest.subarray(room).some((byte) => byte !== 0);
      if (hasMore) break;
    }
    parser.end();
  } catch (error) {
    throw error instanceof RdbError ? new TransferError(messageOf(error, name, parser, bytes)) : error;
  }
  if (!hasMore && (trailer.replaceAll('\0', '') === '' || endMark.test(trailer))) return;
  throw new TransferError(
    /^[*#]/.test(trailer)
      ? `${name} is an append-only file: the commands from offset ${parser.offset} on were not imported, so its latest writes are missing; give it a name that ends in .aof, and import it with --replace`
      : `${name} has unexpected data after its end at offset ${parser.offset}, which was not read; use an intact copy`,
  );
}

/**
 * Like `readRdb`, for the RDB with which an append-only file begins. It leaves the rest in `input`.
 * @param onEnd receives the size of the RDB
 */
export async function* readPreamble(
  input: ChunkReader,
  name: string,
  onEnd: (bytes: number) => void,
): AsyncIterable<readonly RdbItem[]> {
  const parser = new RdbParser();
  let bytes = 0;
  try {
    while (!parser.isComplete) {
      const chunk = await input.read();
      if (chunk.length === 0) parser.end();
      bytes += chunk.length;
      yield parser.push(chunk);
    }
  } catch (error) {
    throw error instanceof RdbError ? new TransferError(messageOf(error, name, parser, bytes)) : error;
  }
  input.unread(parser.rest);
  onEnd(parser.offset);
}

function messageOf(error: RdbError, name: string, { offset }: RdbParser, bytes: number): string {
  if (error instanceof RdbFormatError) return `cannot read ${name}: ${error.message}`;
  if (error instanceof RdbTruncatedError)
    return `${name} is truncated or damaged: it ends at offset ${bytes}, before its checksum, so keys are missing; use an intact copy`;
  return `${name} is damaged at or before offset ${offset} (${error.message}), so the keys read from it may be wrong or incomplete; use an intact copy`;
}
