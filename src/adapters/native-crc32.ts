/**
 * Installs the fastest CRC-32 of this machine. `@node-rs/crc32` uses the processor's carry-less multiplication, which
 * Node.js's zlib does not. It is optional, because it has no binary for some platforms.
 */

import { createRequire } from 'node:module';
import zlib from 'node:zlib';
import { accelerateCrc32, type Crc32 } from '../base/crc32.ts';

/** Below this length, the cheaper call into zlib outweighs its slower loop. */
const libraryBytesMin = 4096;

export function installNativeCrc32(): void {
  const library = loadLibrary() ?? zlib.crc32;
  accelerateCrc32((bytes, seed) =>
    bytes.length < libraryBytesMin ? zlib.crc32(bytes, seed) : library(bytes, seed),
  );
}

function loadLibrary(): Crc32 | undefined {
  try {
    return (createRequire(import.meta.url)('@node-rs/crc32') as { crc32: Crc32 }).crc32;
  } catch {
    return undefined;
  }
}
