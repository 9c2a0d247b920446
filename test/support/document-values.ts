/** RDB values of the module type `ReJSON-RL`, built without the product's encoder. */

import { RdbWriter } from '../../src/rdb/rdb.ts';

/**
 * Returns an RDB type byte and value.
 * @param text one character for each byte
 * @param laterFields the encoded fields between the text and the end marker
 */
export function documentValue(text: string, encodingVersion = 3, laterFields = ''): Uint8Array {
  const writer = new RdbWriter(text.length + 32);
  writer.rawText(`\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c${String.fromCharCode(encodingVersion)}\x05`);
  writer.text(text);
  writer.rawText(`${laterFields}\x00`);
  return writer.take();
}

/** Returns the record of a file, which has the key between the type byte and the value. */
export function rdbRecord(key: string, value: Uint8Array): Uint8Array {
  const writer = new RdbWriter(key.length + value.length);
  writer.u8(value[0]!);
  writer.text(key);
  writer.raw(value.subarray(1));
  return writer.take();
}
