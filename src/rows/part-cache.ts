/**
 * Keeps the values of parts that are read again and again. An index says only which part has a name, and fetching, verifying
 * and parsing that part's row costs ten times as much as finding the value in it. A scan would pay that for nearly every
 * element, because it visits them in the order of their hashes.
 *
 * A part is admitted when the same version is read a second time, so the read before a write copies nothing. Parts leave in the
 * order of their admission.
 */

import { Fifo } from '../base/fifo.ts';
import { Slab } from '../base/slab.ts';
import type { CachedValues, Part } from './part.ts';
import { PartValues } from './part-values.ts';
import type { PartLimits } from './parts.ts';
import type { Row } from './row.ts';

/** The `Part.cached` of a version that has been read once. */
const readOnce: CachedValues = { values: undefined, bytes: 0 };

/** One part may take at most this share of the cache. */
const partShareMax = 1 / 16;

const caches: WeakMap<PartLimits, PartCache> = new WeakMap();

export class PartCache {
  readonly #bytesMax: number;
  /** It does not refer to the parts, so it keeps no evicted index in memory. */
  readonly #queue: Fifo<CachedValues> = new Fifo();
  /** Rows leave in the order of their allocation, so a slab is freed as a whole. */
  readonly #slab = new Slab();
  #bytes = 0;

  /** Returns the cache of the node that has these limits. */
  static of(limits: PartLimits): PartCache {
    return caches.getOrInsertComputed(limits, ({ partCacheBytes = 0 }) => new PartCache(partCacheBytes));
  }

  private constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Returns the values in the loaded version of a part, which the cache lacks. @throws CodedError if the row is malformed */
  read(part: Part, row: Row, kind: number): PartValues {
    if (part.cached !== readOnce || row.length > partShareMax * this.#bytesMax) {
      part.cached = readOnce;
      return new PartValues(row, kind);
    }
    // The row is a view, which would keep a whole page of the engine in memory.
    const values = new PartValues(this.#slab.copy(row), kind);
    part.cached = { values, bytes: row.length + values.heapBytes };
    this.#queue.push(part.cached);
    this.#bytes += part.cached.bytes;
    while (this.#bytes > this.#bytesMax) {
      const oldest = this.#queue.shift()!;
      oldest.values = undefined;
      this.#bytes -= oldest.bytes;
    }
    return values;
  }
}
