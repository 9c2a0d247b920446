/**
 * Bounds the memory of the large pages that change streams are sending. A stream that finds no room drops its page, waits, and reads it
 * again. While one waits, the streams whose clients have stopped reading are closed, and can resume at their last event.
 */

import { setTimeout } from 'node:timers/promises';
import { type FeedPage, type FeedRecord, isStored } from '../../node/api/changes.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';

export interface PageHolder {
  isOpen: boolean;
  /** When its client last took some bytes, as `performance.now()`. */
  progressAt: number;
  close(): void;
}

/** A page takes over twice its bytes, with its JSON. A larger one is sent alone. */
const heldBytesMaxDefault = 32 * 1024 * 1024;
const stalledMsDefault = 5000;
const retryMs = 50;

function bytesOfRecord(record: FeedRecord): number {
  if (isStored(record)) return record.bytes;
  return record.commands.reduce((sum, { args }) => args.reduce((own, { length }) => own + length, sum), 0);
}

export class HeldPages {
  /** Streams that have the same first record share its memory. A stream that is reading its page again stands for that itself. */
  readonly #held: Map<PageHolder, { readonly first: object; readonly bytes: number }> = new Map();
  readonly #bytesMax: number;
  readonly #stalledMs: number;

  constructor(bytesMax: number = heldBytesMaxDefault, stalledMs: number = stalledMsDefault) {
    this.#bytesMax = bytesMax;
    this.#stalledMs = stalledMs;
  }

  /** Releases the holder's previous page, and returns the next. */
  async read(holder: PageHolder, read: () => Promise<FeedPage>): Promise<FeedPage> {
    this.release(holder);
    const result = await read().then((page) => {
      const bytes = page.records.reduce((sum, record) => sum + bytesOfRecord(record), 0);
      return bytes <= LARGE_BYTES || this.#hold(holder, page.records[0]!, bytes) ? page : bytes;
    });
    if (typeof result !== 'number') return result;
    while (holder.isOpen && !this.#hold(holder, holder, result)) {
      for (const other of this.#held.keys())
        if (performance.now() - other.progressAt > this.#stalledMs) other.close();
      await setTimeout(retryMs);
    }
    return read();
  }

  #hold(holder: PageHolder, first: object, bytes: number): boolean {
    const sizes = new Map(this.#held.values().map((each) => [each.first, each.bytes]));
    const total = sizes.values().reduce((sum, each) => sum + each, bytes);
    if (sizes.size > 0 && !sizes.has(first) && total > this.#bytesMax) return false;
    holder.progressAt = performance.now();
    if (holder.isOpen) this.#held.set(holder, { first, bytes });
    return true;
  }

  release(holder: PageHolder): void {
    this.#held.delete(holder);
  }
}
