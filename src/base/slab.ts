/**
 * A slab allocator for small, short-lived byte arrays. A separate `ArrayBuffer` for each would dominate the
 * cost of creating it, and add work for the garbage collector.
 *
 * Any live array keeps its whole slab alive, so copy an array before retaining it for long.
 */

const slabBytes = 64 * 1024;

/** Up to this length, a loop is faster than a call of `set`. */
const loopBytesMax = 24;

/** Like `into.set(bytes, at)`, for arrays that do not overlap. */
export function copyBytes(bytes: Uint8Array, into: Uint8Array, at: number): void {
  const { length } = bytes;
  if (length > loopBytesMax) into.set(bytes, at);
  else for (let i = 0; i < length; i++) into[at + i] = bytes[i]!;
}

export class Slab {
  #memory = new ArrayBuffer(0);
  #used = slabBytes;

  /** Allocates `length` bytes with unspecified contents. A large array gets its own buffer. */
  take(length: number): Uint8Array {
    if (length > slabBytes / 4) return new Uint8Array(length);
    if (this.#used + length >= slabBytes) {
      this.#memory = new ArrayBuffer(slabBytes);
      this.#used = 0;
    }
    const bytes = new Uint8Array(this.#memory, this.#used, length);
    this.#used += (length + 7) & ~7;
    return bytes;
  }

  copy(bytes: Uint8Array): Uint8Array {
    const copy = this.take(bytes.length);
    copyBytes(bytes, copy, 0);
    return copy;
  }
}
