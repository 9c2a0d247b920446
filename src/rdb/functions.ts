/**
 * The payload of FUNCTION DUMP and FUNCTION RESTORE: library sources in Redis's RDB format, so that they can
 * be moved between Dure and Redis. Each library is the opcode 0xf5 followed by a string (`rdb.ts`).
 */

import { OPCODE } from './codes.ts';
import { openDump, RdbError, RdbReader, RdbWriter } from './rdb.ts';

/** The RDB version of Redis 7.0. Later releases read it too. */
const version = 10;
/** Limits the total decompressed size of the sources. */
const bytesMax = 64 * 1024 * 1024;

/** Serializes the sources of all libraries. */
export function dumpOfLibraries(sources: readonly Uint8Array[]): Uint8Array {
  const writer = new RdbWriter(sources.reduce((sum, source) => sum + 10 + source.length, 0));
  for (const source of sources) {
    writer.u8(OPCODE.function);
    writer.string(source);
  }
  return writer.finish(version);
}

/** Why a payload cannot be read. */
export type DumpProblem = 'damaged' | 'no function' | 'unreadable';

/** Returns the library sources in a payload. */
export function sourcesOf(dump: Uint8Array): readonly Uint8Array[] | DumpProblem {
  const opened = openDump(dump);
  if (opened === undefined) return 'damaged';
  const reader = new RdbReader(opened.content, bytesMax);
  const sources: Uint8Array[] = [];
  try {
    while (!reader.isAtEnd) {
      if (reader.u8() !== OPCODE.function) return 'no function';
      sources.push(reader.string());
    }
  } catch (error) {
    if (error instanceof RdbError) return 'unreadable';
    throw error;
  }
  return sources;
}
