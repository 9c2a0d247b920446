/** Packs several command arguments into one byte array, each with a length prefix. */

import { ByteReader, ByteWriter } from './bytes.ts';

export function packWords(words: readonly Uint8Array[]): Uint8Array {
  const writer = new ByteWriter(64);
  for (const word of words) writer.blob(word);
  return writer.take();
}

/**
 * Reverses `packArguments`.
 * @throws CodedError `protocol` if the bytes are malformed
 */
export function unpackWords(packed: Uint8Array): Uint8Array[] {
  const reader = new ByteReader(packed);
  const words: Uint8Array[] = [];
  while (reader.remaining > 0) words.push(reader.blob());
  return words;
}
