/** A temporary file of RESP values, which is written once and then read. */

import { ByteWriter } from '../../../base/bytes.ts';
import { encodeReply } from '../../../resp/encoder.ts';
import { ReplyParser } from '../../../resp/reply-parser.ts';
import type { RespValue } from '../../../resp/value.ts';
import { FileOutput } from '../../export/output.ts';
import { openInput } from '../../import/input-file.ts';

const bufferedBytesMax = 256 * 1024;

/** @param fill appends the values, and its result is returned. The file is replaced. @throws TransferError */
export async function writeValues<T>(
  path: string,
  fill: (append: (value: RespValue) => Promise<void>) => Promise<T>,
): Promise<T> {
  using file = new FileOutput(path, true);
  const buffer = new ByteWriter();
  await file.begin();
  const result = await fill(async (value) => {
    encodeReply(buffer, value, 2);
    if (buffer.length < bufferedBytesMax) return;
    await file.write(buffer.view());
    buffer.clear();
  });
  await file.write(buffer.view());
  await file.commit();
  return result;
}

/** Yields the values in pages. @throws TransferError */
export async function* readValues(path: string): AsyncGenerator<RespValue[]> {
  const parser = new ReplyParser();
  for await (const chunk of await openInput(path, () => {})) {
    parser.push(chunk);
    const values: RespValue[] = [];
    for (let value = parser.next(); value !== undefined; value = parser.next()) values.push(value);
    yield values;
  }
}
