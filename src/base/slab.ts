/**
 * A slab allocator for small, short-lived byte arrays. A separate `ArrayBuffer` for each would dominate the
 * cost of creating it, and add work for the garbage collector.
 *
 * Any live array keeps its whole slab alive, so copy an array before retaining it for long.
 */

const slabBytes = 64 * 1024;

export class Slab {
  #memory = new ArrayBuffer(0);
  #used = 0;

  /** Allocates `length` bytes with unspecified contents. A large array gets its own buffer. */
  take(length: number): Uint8Array {
    if (length > slabBytes / 4) return new Uint8Array(length);
    if (this.#used + length > this.#memory.byteLength) {
      this.#memory = new ArrayBuffer(slabBytes);
      this.#used = 0;
    }
    const bytes = new Uint8Array(this.#memory, this.#used, length);
    this.#used += (length + 7) & ~7;
    return bytes;
  }

  copy(bytes: Uint8Array): Uint8Array {
    const copy = this.take(bytes.length);
    copy.set(bytes);
    return copy;
  }
}
