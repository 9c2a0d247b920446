/**
 * Reads the file `durable-sequence` of data format 1: the number of the last commit known to be durable in
 * the LevelDB database. It is stored twice, 4 KiB apart.
 */

import { readFileSync } from 'node:fs';
import { readU32, readU48 } from '../../base/bytes.ts';
import { crc32Short } from '../../base/crc32.ts';

const magic = 0x4453_5131; // 'DSQ1'
const recordBytes = 16;
const crcOffset = 12;
const copyOffset = 4096;

/** Returns the commit number, `absent` or `unreadable`. */
export function readDurableSequence(path: string): 'absent' | 'unreadable' | number {
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    return 'absent';
  }
  const found = [0, copyOffset].flatMap((at) => {
    const record = bytes.subarray(at, at + recordBytes);
    const isComplete = record.length === recordBytes && readU32(record, 0) === magic;
    return isComplete && readU32(record, crcOffset) === crc32Short(record, 0, crcOffset, 0)
      ? [readU48(record, 4)]
      : [];
  });
  return found.length === 0 ? 'unreadable' : Math.max(...found);
}
