/** Packs several command arguments into one byte array, each with a length prefix. */

import { ByteReader, ByteWriter } from './bytes.ts';

export function packArguments(args: readonly Uint8Array[]): Uint8Array {
  const writer = new ByteWriter(64);
  for (const arg of args) writer.blob(arg);
  return writer.take();
}

/**
 * Reverses `packArguments`.
 * @throws CodedError `protocol` if the bytes are malformed
 */
export function unpackArguments(packed: Uint8Array): Uint8Array[] {
  const reader = new ByteReader(packed);
  const args: Uint8Array[] = [];
  while (reader.remaining > 0) args.push(reader.blob());
  return args;
}
