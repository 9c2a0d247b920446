/**
 * Cache-line-blocked Bloom filters (Burton Bloom, 1970): 10 bits per key, with 6 probes inside one 512-bit
 * line. The false positive rate is about 1 in 80.
 */

const lineBytes = 64;
const bitsPerKey = 10;
const probes = 6;

/** Builds a filter from key hashes. */
export function buildFilter(hashes: readonly number[]): Uint8Array {
  const filter = emptyFilter(hashes.length);
  fillFilter(filter, hashes, 0, hashes.length);
  return filter;
}

export function emptyFilter(keys: number): Uint8Array {
  return new Uint8Array(Math.max(1, Math.ceil((keys * bitsPerKey) / (lineBytes * 8))) * lineBytes);
}

/** Adds the hashes at indexes [`start`, `end`). */
export function fillFilter(filter: Uint8Array, hashes: readonly number[], start: number, end: number): void {
  const lines = filter.length / lineBytes;
  for (let index = start; index < end; index++) {
    const hash = hashes[index]!;
    const line = lineOf(hash, lines);
    let bits = Math.imul(hash, 0x9e3779b1);
    const step = (bits >>> 9) | 1;
    for (let i = 0; i < probes; i++, bits += step) filter[line + ((bits >>> 3) & 63)]! |= 1 << (bits & 7);
  }
}

/** Returns false if the hash is definitely absent. */
export function mayContain(filter: Uint8Array, hash: number): boolean {
  const line = lineOf(hash, filter.length / lineBytes);
  let bits = Math.imul(hash, 0x9e3779b1);
  const step = (bits >>> 9) | 1;
  for (let i = 0; i < probes; i++, bits += step) {
    if ((filter[line + ((bits >>> 3) & 63)]! & (1 << (bits & 7))) === 0) return false;
  }
  return true;
}

/** Returns the byte offset of the hash's cache line, by scaling the hash to the number of lines. */
function lineOf(hash: number, lines: number): number {
  return Math.floor((hash / 0x1_0000_0000) * lines) * lineBytes;
}
