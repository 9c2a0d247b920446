/**
 * Slabs: memory for many small pieces that are soon of no use. Memory of its own for each would cost more than the rest of its
 * making, and an object for the garbage collector to track and free.
 *
 * A slab stays as long as any piece of it does. So whoever keeps a piece for long copies it.
 */

const slabBytes = 64 * 1024;

export class Slab {
  #memory = new ArrayBuffer(0);
  #used = 0;

  /** Memory of so many bytes, which may hold anything. A large piece is on its own. */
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
