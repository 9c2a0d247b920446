/**
 * Bloom filters (Burton Bloom, 1970) of which each key touches one cache line only: 10 bits a key, 6 of them set within a line of
 * 512. About one in 80 keys that are not there seems to be.
 */

const lineBytes = 64;
const bitsEach = 10;
const probes = 6;

/** The filter of keys with these hashes. */
export function filterOf(hashes: readonly number[]): Uint8Array {
  const filter = emptyFilter(hashes.length);
  fillFilter(filter, hashes, 0, hashes.length);
  return filter;
}

export function emptyFilter(keys: number): Uint8Array {
  return new Uint8Array(Math.max(1, Math.ceil((keys * bitsEach) / (lineBytes * 8))) * lineBytes);
}

/** Puts in some of the hashes, from `start` to below `end`. */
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

/** False if no key with this hash was put in. */
export function mayHold(filter: Uint8Array, hash: number): boolean {
  const line = lineOf(hash, filter.length / lineBytes);
  let bits = Math.imul(hash, 0x9e3779b1);
  const step = (bits >>> 9) | 1;
  for (let i = 0; i < probes; i++, bits += step) {
    if ((filter[line + ((bits >>> 3) & 63)]! & (1 << (bits & 7))) === 0) return false;
  }
  return true;
}

/** Where the line of a key begins: the hash as a share of all lines. */
function lineOf(hash: number, lines: number): number {
  return Math.floor((hash / 0x1_0000_0000) * lines) * lineBytes;
}
