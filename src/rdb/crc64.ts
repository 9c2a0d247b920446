/**
 * The checksum of RDB files and dumps: CRC-64/Jones, reflected, with an initial value of zero.
 *
 * It processes eight bytes per step (Kounavis and Berry's slicing-by-8). The 64-bit values are split into two
 * 32-bit halves, because `bigint` arithmetic allocates.
 */

const polynomialLow = 0xac4b_c9b5;
const polynomialHigh = 0x95ac_9329;

/** Entry `256 * n + byte` is the checksum of that byte followed by `n` zero bytes. */
const lows = new Int32Array(8 * 256);
const highs = new Int32Array(8 * 256);
for (let byte = 0; byte < 256; byte++) {
  let low = byte;
  let high = 0;
  for (let bit = 1; bit <= 64; bit++) {
    const mask = -(low & 1);
    low = ((low >>> 1) | (high << 31)) ^ (polynomialLow & mask);
    high = (high >>> 1) ^ (polynomialHigh & mask);
    if (bit % 8 !== 0) continue;
    lows[256 * (bit / 8 - 1) + byte] = low;
    highs[256 * (bit / 8 - 1) + byte] = high;
  }
}

export class Crc64 {
  /** The low and the high half. */
  readonly #sum = new Int32Array(2);

  update(bytes: Uint8Array): void {
    let low = this.#sum[0]!;
    let high = this.#sum[1]!;
    let at = 0;
    for (const last = bytes.length - 8; at <= last; at += 8) {
      const a = 0x700 | ((low ^ bytes[at]!) & 0xff);
      const b = 0x600 | (((low >>> 8) ^ bytes[at + 1]!) & 0xff);
      const c = 0x500 | (((low >>> 16) ^ bytes[at + 2]!) & 0xff);
      const d = 0x400 | ((low >>> 24) ^ bytes[at + 3]!);
      const e = 0x300 | ((high ^ bytes[at + 4]!) & 0xff);
      const f = 0x200 | (((high >>> 8) ^ bytes[at + 5]!) & 0xff);
      const g = 0x100 | (((high >>> 16) ^ bytes[at + 6]!) & 0xff);
      const h = (high >>> 24) ^ bytes[at + 7]!;
      low = lows[a]! ^ lows[b]! ^ lows[c]! ^ lows[d]! ^ lows[e]! ^ lows[f]! ^ lows[g]! ^ lows[h]!;
      high = highs[a]! ^ highs[b]! ^ highs[c]! ^ highs[d]! ^ highs[e]! ^ highs[f]! ^ highs[g]! ^ highs[h]!;
    }
    for (; at < bytes.length; at++) {
      const entry = (low ^ bytes[at]!) & 0xff;
      low = ((low >>> 8) | (high << 24)) ^ lows[entry]!;
      high = (high >>> 8) ^ highs[entry]!;
    }
    this.#sum[0] = low;
    this.#sum[1] = high;
  }

  /** Returns the checksum of the bytes so far, as eight little-endian bytes. */
  digest(): Uint8Array {
    const bytes = new Uint8Array(8);
    for (let at = 0; at < 8; at++) bytes[at] = this.#sum[at >> 2]! >>> (8 * (at & 3));
    return bytes;
  }
}
