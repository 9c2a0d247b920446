/** A stream of chunks with lookahead, for formats that are recognized by their first bytes or that follow one another. */

export class ChunkReader implements AsyncIterable<Buffer> {
  readonly #chunks: AsyncIterator<Uint8Array>;
  #buffered: Buffer = Buffer.alloc(0);

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** Returns the next bytes without consuming them. They are fewer than `count` only at the end. */
  async peek(count: number): Promise<Buffer> {
    while (this.#buffered.length < count) {
      const { value, done } = await this.#chunks.next();
      if (done === true) break;
      const chunk = Buffer.from(value.buffer, value.byteOffset, value.length);
      this.#buffered = this.#buffered.length === 0 ? chunk : Buffer.concat([this.#buffered, chunk]);
    }
    return this.#buffered.subarray(0, count);
  }

  /** Consumes up to `countMax` bytes. Returns none only at the end. */
  async read(countMax: number = Infinity): Promise<Buffer> {
    await this.peek(1);
    const bytes = this.#buffered.subarray(0, countMax);
    this.#buffered = this.#buffered.subarray(bytes.length);
    return bytes;
  }

  unread(bytes: Uint8Array): void {
    this.#buffered = Buffer.concat([bytes, this.#buffered]);
  }

  /** Yields the remaining bytes, and closes the stream when the iteration ends. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Buffer> {
    try {
      for (let bytes = await this.read(); bytes.length > 0; bytes = await this.read()) yield bytes;
    } finally {
      await this.close();
    }
  }

  async close(): Promise<void> {
    await this.#chunks.return?.();
  }
}
