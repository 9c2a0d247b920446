/**
 * What FUNCTION DUMP gives and FUNCTION RESTORE takes: the sources of libraries as Redis has them in its files, so that they
 * can be taken from one to the other. Each is a byte 0xf5 and a string (`rdb.ts`).
 */

import { openDump, RdbError, RdbReader, RdbWriter } from './rdb.ts';

const opcode = 0xf5;
/** Of Redis 7.0; later ones read it too. */
const version = 10;
/** Sources together, unpacked. */
const bytesMax = 64 * 1024 * 1024;

/** @param sources of all libraries */
export function dumpOf(sources: readonly Uint8Array[]): Uint8Array {
  const writer = new RdbWriter(sources.reduce((sum, source) => sum + 10 + source.length, 0));
  for (const source of sources) {
    writer.u8(opcode);
    writer.string(source);
  }
  return writer.sealed(version);
}

/** What is wrong with a dump. */
export type DumpProblem = 'damaged' | 'no function' | 'unreadable';

/** The sources of the libraries in a dump. */
export function sourcesOf(dump: Uint8Array): readonly Uint8Array[] | DumpProblem {
  const opened = openDump(dump);
  if (opened === undefined) return 'damaged';
  const reader = new RdbReader(opened.content, bytesMax);
  const sources: Uint8Array[] = [];
  try {
    while (!reader.isAtEnd) {
      if (reader.u8() !== opcode) return 'no function';
      sources.push(reader.string());
    }
  } catch (error) {
    if (error instanceof RdbError) return 'unreadable';
    throw error;
  }
  return sources;
}
