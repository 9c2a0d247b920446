/** Reads an RDB file from a stream of chunks, and turns the parser's errors into messages for the user. */

import { RdbParser, type RdbParserOptions, RdbTruncatedError } from '../../commands/dump/file-parser.ts';
import type { RdbItem } from '../../commands/dump/items.ts';
import { RdbError, RdbFormatError } from '../../commands/dump/rdb.ts';
import { TransferError } from './errors.ts';

/** The delimiter of a diskless synchronization, which `redis-cli --rdb -` leaves at the end of its output. */
const endMark = /^[0-9a-f]{40}$/;
const endMarkBytes = 40;

/**
 * Yields the items of a file, one batch for each chunk that completes any. The file is known to be intact only
 * when the iteration has ended.
 * @param name identifies the file in messages
 * @throws TransferError if the file is damaged, is not an RDB file, or continues after its checksum
 */
export async function* readRdb(
  chunks: AsyncIterable<Uint8Array>,
  name: string,
  options: RdbParserOptions = {},
): AsyncIterable<readonly RdbItem[]> {
  const parser = new RdbParser(options);
  let bytes = 0;
  let trailer = '';
  try {
    for await (const chunk of chunks) {
      bytes += chunk.length;
      const items = parser.push(chunk);
      if (items.length > 0) yield items;
      trailer += String.fromCharCode(...parser.rest.subarray(0, endMarkBytes + 1));
      if (trailer.length > endMarkBytes) break;
    }
    parser.end();
  } catch (error) {
    throw error instanceof RdbError ? new TransferError(messageOf(error, name, parser, bytes)) : error;
  }
  if (trailer === '' || endMark.test(trailer)) return;
  throw new TransferError(
    /^[*#]/.test(trailer)
      ? `${name} is an append-only file: the commands from offset ${parser.offset} on cannot be imported, so its latest writes are missing; load it into Redis, and import that server or the file that SAVE writes`
      : `${name} has unexpected data after its end at offset ${parser.offset}, which was not read; use an intact copy`,
  );
}

function messageOf(error: RdbError, name: string, { offset }: RdbParser, bytes: number): string {
  if (error instanceof RdbFormatError) return `cannot read ${name}: ${error.message}`;
  if (error instanceof RdbTruncatedError)
    return `${name} is truncated or damaged: it ends at offset ${bytes}, before its checksum, so keys are missing; use an intact copy`;
  return `${name} is damaged at or before offset ${offset} (${error.message}), so the keys read from it may be wrong or incomplete; use an intact copy`;
}
