/**
 * Group prefetching (Chen et al. 2004). A lookup is a chain of dependent cache misses. If each step is made for many keys
 * before the next, the processor waits for their misses together.
 */

/** The most keys that are preloaded together. A processor tracks about this number of cache misses at a time. */
export const PRELOAD_KEYS_MAX = 16;

const cacheLineBytes = 64;
/** The processor finds the later lines of a long value by itself. */
const preloadedBytesMax = 4 * cacheLineBytes;
/** Receives what is read, so that the compiler cannot omit the reads. */
const sink = new Uint8Array(1);

/** Reads one byte of each cache line at the start of a range. */
export function preloadBytes(bytes: Uint8Array, start: number, length: number): void {
  const last = Math.min(bytes.length, start + Math.min(length, preloadedBytesMax)) - 1;
  let sum = bytes[last]!;
  for (let at = start; at < last; at += cacheLineBytes) sum ^= bytes[at]!;
  sink[0] = sum;
}
