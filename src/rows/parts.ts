/**
 * Part rows, which hold most values of a large collection. Like the head row, a part is a row of named
 * values; its key is the head row's plus an *element*. Any value may be in any part, and moves only when it
 * is written. Each part is therefore merged, repaired and compared as an ordinary, independent row.
 *
 * The head row names the *series* that the parts belong to, with a digest of the parts' timestamps for each.
 * Every write also changes the head row, so a node with the newest one can check that its parts are complete.
 * Deleting the whole collection writes only the head row: a version vector that covers the deleted values, in
 * whichever part they remain.
 */

import { ByteReader, type ByteString, ByteWriter, byteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { TextMap } from '../base/sharded-map.ts';
import { STEP_ITEMS, type Steps } from '../base/steps.ts';
import {
  compareEvents,
  covers,
  mergeVectors,
  type Sibling,
  type WriteEvent,
} from '../causality/version-set.ts';
import { type AbbreviationOptions, fullNameOf } from './abbreviations.ts';
import {
  DELETED_NAME,
  isCollectionKind,
  isSeriesName,
  KIND_CHUNKED,
  KIND_HASH,
  KIND_JSON,
  KIND_LIST,
  KIND_STREAM,
  partsLetterOf,
} from './names.ts';
import { type Digest, type Entry, type NamedValue, NEVER, Part, SERIES_BYTES, seriesOf } from './part.ts';
import type { Row, Timestamp } from './row.ts';
import { isAliveIn, type RowVersions, readEvent, type SiblingValue, writeEvent } from './siblings.ts';
import type { Visibility } from './visibility.ts';

/**
 * Size limits in bytes: `headBytes` is where writes start going to parts, and `partBytes` is a part's target
 * size.
 */
export interface PartLimits {
  readonly headBytes: number;
  /**
   * The head row limit for hashes with few fields, which are typically read-mostly objects. Defaults to
   * `headBytes`.
   */
  readonly objectBytes?: number;
  readonly partBytes: number;
  /**
   * The target size for hashes, sets, sorted sets and streams, where each changed element or consumer group rewrites a part of its
   * own. Lists change at their ends, and are read in ranges. Defaults to `partBytes`.
   */
  readonly scatteredPartBytes?: number;
  /** A longer string is chunked when it is changed in place (`chunked-string.ts`). If omitted, none is. */
  readonly stringBytes?: number;
  /**
   * Larger collections are also cached by a standby replica, because loading them takes more than a few
   * milliseconds.
   */
  readonly standbyBytes: number;
  /** The heap bytes of the indexes that a node caches. */
  readonly cachedBytesMax?: number;
  /** The bytes of part rows that a node keeps ready for reads (`part-cache.ts`). None if omitted. */
  readonly partCacheBytes?: number;
  /** The heap bytes of the indexes that are loading or in use, and so of any one index. Unlimited if omitted. */
  readonly indexBytesMax?: number;
  /** If omitted, an index holds all names in full. */
  readonly abbreviations?: AbbreviationOptions;
  /** The number of parts that are loaded per event-loop iteration. Simulations lower it. */
  readonly partsPerIteration?: number;
  /** A new collection with more parts stores them ahead of its log entry. Simulations lower it. */
  readonly unstagedPartsMax?: number;
  /** Parts beyond this total size go ahead in continued log entries. Simulations lower it. */
  readonly entryFragmentBytes?: number;
}

export const PART_LIMITS: PartLimits = {
  headBytes: 4096,
  // 16 KiB of fields and values, and the overhead of each.
  objectBytes: 20 * 1024,
  partBytes: 4096,
  scatteredPartBytes: 1024,
  stringBytes: 16 * 1024,
  standbyBytes: 256 * 1024,
  partCacheBytes: 16 * 1024 * 1024,
};

/** The remedy for the errors that the memory budget causes. */
export const MORE_MEMORY =
  'raise limits.memoryBudgetBytes on all nodes, and their heap limit (--max-old-space-size) to half of that';

/** Returns the error for a collection whose index does not fit in the heap. */
export function indexTooLargeError(indexBytesMax: number): CodedError {
  const message = `the collection has reached the ${indexBytesMax} bytes of memory that its index may use on this node; nothing was written; spread it over several keys, or ${MORE_MEMORY}`;
  return new CodedError('pair-too-large', 'fail', message);
}

/** Returns the error for a transaction whose uncommitted changes do not fit in the heap. */
export function tooManyChangesError(count: number): CodedError {
  const message = `more than ${count} elements of a collection would change at once, for which this node has no memory; nothing was written; change fewer at a time, or ${MORE_MEMORY}`;
  return new CodedError('invalid', 'fail', message);
}

/** Returns the error for a transaction whose documents do not fit in memory. */
export function tooManyDocumentsError(bytesMax: number): CodedError {
  const message = `more than ${bytesMax} bytes of JSON documents would be written at once, for which this node has no memory; nothing was written; make fewer changes at a time, or ${MORE_MEMORY}`;
  return new CodedError('invalid', 'fail', message);
}

/** Returns the error for a transaction that reads more long names than fit in the heap. */
export function tooManyNamesError(bytesMax: number): CodedError {
  const message = `more than ${bytesMax} bytes of members or fields would be read at once, for which this node has no memory; nothing was written; use ranges or a scan, or ${MORE_MEMORY}`;
  return new CodedError('invalid', 'fail', message);
}

/** A hash with more fields is usually a map that goes on growing, and not an object. */
const objectFieldsMax = 128;

/** Returns the size up to which a collection of this kind and number of values stays in one row. */
export function headBytesOf(
  { headBytes, objectBytes = headBytes, scatteredPartBytes = headBytes }: PartLimits,
  kind: number,
  values: number,
): number {
  if (kind === KIND_JSON) return Number.POSITIVE_INFINITY;
  // A stream's entries never change, so those in the head row would be rewritten by every write until they are trimmed.
  if (kind === KIND_STREAM) return Math.min(headBytes, scatteredPartBytes);
  return kind === KIND_HASH && values <= objectFieldsMax ? objectBytes : headBytes;
}

/** Ends every element, which distinguishes part keys from head keys. */
const elementEnd = 'p';

/** Encodes an event's dot, which identifies the series and parts that the write creates. */
function encodeDot({ actor, counter }: WriteEvent): ByteString {
  const writer = new ByteWriter(SERIES_BYTES);
  writer.u48(actor);
  writer.u48(counter);
  return byteString(writer.view());
}

/** Returns true for the first part of the write that created its series. */
export function isFirstPart(element: ByteString): boolean {
  return element.endsWith(`\0\0${elementEnd}`) && element.startsWith(seriesOf(element), SERIES_BYTES);
}

/** Returns the range of elements of a series' parts. */
export function elementsOf(series: ByteString): readonly [ByteString, ByteString] {
  return [series, `${series}\xff`];
}

/** A write of more entries fills parts of `partBytes` whatever its kind, because fewer rows are quicker to store. */
const bulkEntriesMin = 4096;
/** A part has room for this many entries, within `partBytes`, because each part takes memory in the index. */
const entriesPerPartMin = 8;

export class Parts {
  readonly #all: Map<ByteString, Part> = new Map();
  /** The combined digest of each series' parts. */
  readonly series: Map<ByteString, Digest> = new Map();
  /** Names that occur in several parts, after concurrent writes on both sides of a network partition. */
  readonly duplicates: Map<ByteString, Set<Part>> = new Map();
  /** The part that receives new values. */
  #open: Part | undefined = undefined;
  /** Mostly empty parts that can be refilled, without duplicates. */
  readonly #sparse: Part[] = [];
  readonly #isSparse: Set<Part> = new Set();
  /** The total size of all part rows. */
  bytes = 0;
  /** The number of parts with a value that never expires. */
  #persistentParts = 0;
  /** An upper bound on `Part.lastExpiry`, and whether a part is known to have it. */
  #expiryBound = 0;
  #isBoundExact = true;
  readonly #partBytes: number;
  readonly #partBytesMax: number;

  constructor({ partBytes, scatteredPartBytes = partBytes }: PartLimits, kind: number) {
    const isScattered = kind !== KIND_LIST && kind !== KIND_CHUNKED;
    this.#partBytes = isScattered ? scatteredPartBytes : partBytes;
    this.#partBytesMax = partBytes;
  }

  part(element: ByteString): Part {
    return this.#all.getOrInsertComputed(element, () => new Part(element));
  }

  find(element: ByteString): Part | undefined {
    return this.#all.get(element);
  }

  /** When the last value of all parts expires, in wall-clock milliseconds; infinite for never, or 0 if there is none. */
  get lastExpiry(): number {
    if (this.#persistentParts > 0) return Number.POSITIVE_INFINITY;
    if (this.#isBoundExact) return this.#expiryBound;
    let last = 0;
    for (const { lastExpiry } of this.#all.values()) {
      last = Math.max(last, lastExpiry);
      if (last === this.#expiryBound) break;
    }
    this.#expiryBound = last;
    this.#isBoundExact = true;
    return last;
  }

  #expiryChanged(before: number, after: number): void {
    this.#persistentParts += Number(after === NEVER) - Number(before === NEVER);
    if (after >= this.#expiryBound) {
      this.#expiryBound = after;
      this.#isBoundExact = true;
    } else if (before === this.#expiryBound) this.#isBoundExact = false;
  }

  /** Returns true if the part has a row with this timestamp. */
  has(element: ByteString, timestamp: Timestamp): boolean {
    return this.#all.get(element)?.hasTimestamp(timestamp) === true;
  }

  /** Records a new version of a part's row, and updates the digest of its series. */
  recordWrite(part: Part, row: Row | undefined): void {
    const digest = this.series.get(part.series);
    this.bytes -= part.bytes;
    const { digestHigh, digestLow, lastExpiry } = part;
    part.update(row);
    this.#expiryChanged(lastExpiry, part.lastExpiry);
    this.bytes += part.bytes;
    if (digest === undefined) return;
    digest[0] = (digest[0] ^ digestHigh ^ part.digestHigh) >>> 0;
    digest[1] = (digest[1] ^ digestLow ^ part.digestLow) >>> 0;
    if (part === this.#open || part.bytes >= this.#partBytes / 4 || this.#isSparse.has(part)) return;
    this.#sparse.push(part);
    this.#isSparse.add(part);
  }

  /**
   * Takes a part that is less than half full. Parts in the current write are skipped; `recordWrite` queues
   * them again.
   */
  #takeSparse(assigned: ReadonlyMap<Part, unknown>): Part | undefined {
    for (let part = this.#sparse.pop(); part !== undefined; part = this.#sparse.pop()) {
      this.#isSparse.delete(part);
      if (part.bytes < this.#partBytes / 2 && !assigned.has(part)) return part;
    }
    return undefined;
  }

  /**
   * Assigns written entries to parts. If the write adds no new name, updated values stay in their parts;
   * otherwise all go to the open part.
   * @param origins the previous entry of each changed name
   * @param staying the changed names that stay in a given row, which may be the head row
   */
  *assign(
    written: readonly Entry[],
    origins: TextMap<Entry | undefined>,
    staying: ReadonlyMap<ByteString, Part>,
    event: WriteEvent,
  ): Steps<Map<Part, Entry[]>> {
    const assigned: Map<Part, Entry[]> = new Map();
    const put = (part: Part, entry?: Entry): void => {
      const known = assigned.getOrInsert(part, []);
      if (entry !== undefined) known.push(entry);
    };
    let count = 0;
    // Rewrite every part that loses a value, whether deleted or moved.
    for (const [name, origin] of origins) {
      if (staying.has(name)) continue;
      if (origin?.part !== undefined && origin.part.element !== '') put(origin.part);
      for (const part of this.duplicates.get(name) ?? []) if (part.element !== '') put(part);
      this.duplicates.delete(name);
      if (++count % STEP_ITEMS === 0) yield;
    }
    if (written.length === 0) return assigned;
    const bytesMin = written.length > bulkEntriesMin ? this.#partBytesMax : this.#partBytes;
    let hasNew = false;
    for (let at = 0; at < written.length && !hasNew; at++) {
      hasNew = origins.get(written[at]!.name) === undefined;
      if (++count % STEP_ITEMS === 0) yield;
    }
    let created = 0;
    const next = (): Part => {
      const sparse = this.#takeSparse(assigned);
      if (sparse !== undefined) return sparse;
      const [series = encodeDot(event)] = this.series.keys();
      if (!this.series.has(series)) this.series.set(series, [0, 0]);
      const element = `${series}${encodeDot(event)}${String.fromCharCode(created >> 8, created & 0xff)}${elementEnd}`;
      created++;
      return this.part(element);
    };
    let open = this.#open ?? next();
    let bytes = open.bytes;
    for (const entry of written) {
      if (++count % STEP_ITEMS === 0) yield;
      const own = origins.get(entry.name)?.part;
      if (staying.has(entry.name)) {
        if (own!.element !== '') put(own!, entry);
        continue;
      }
      const size = bytesOfEntry(entry);
      const partBytes = Math.min(Math.max(bytesMin, entriesPerPartMin * size), this.#partBytesMax);
      if (!hasNew && own !== undefined && own.element !== '' && own.bytes + size < 2 * partBytes) {
        put(own, entry);
        continue;
      }
      if (bytes > 0 && bytes + size > partBytes) {
        open = next();
        bytes = open.bytes;
      }
      put(open, entry);
      bytes += size;
    }
    this.#open = open;
    return assigned;
  }
}

/** The approximate encoded size of an entry, without its name and value. */
export const ENTRY_OVERHEAD_BYTES = 30;

/** Returns the approximate encoded size of an entry. */
export function bytesOfEntry(entry: Entry): number {
  const { value, counter } = entry.value as NamedValue;
  return fullNameOf(entry).length + value.length + (counter?.length ?? 0) + ENTRY_OVERHEAD_BYTES;
}

/** An encoded digest that no parts match. */
export const UNKNOWN_DIGEST: Uint8Array = new Uint8Array(0);

/** Encodes a series digest for the head row. */
export function digestValue([high, low]: Digest): Uint8Array {
  const writer = new ByteWriter(8);
  writer.u32(high);
  writer.u32(low);
  return writer.bytes;
}

export function isSameDigest(a: Digest | undefined, b: Digest | undefined): boolean {
  return a !== undefined && b !== undefined && a[0] === b[0] && a[1] === b[1];
}

/**
 * The series named in a head row, with their digests. A digest is undefined if it is unknown or was written concurrently.
 */
export type SeriesDigests = ReadonlyMap<ByteString, Digest | undefined>;

const noSeries: SeriesDigests = new Map();

export function seriesIn(siblings: readonly Sibling<SiblingValue>[], kind: number): SeriesDigests {
  let found: Map<ByteString, Digest | undefined> | undefined;
  for (const { name = '', value } of siblings) {
    if (!isSeriesName(name) || !isCollectionKind(kind) || name[0] !== partsLetterOf(kind)) continue;
    found ??= new Map();
    const series = name.slice(1);
    const reader = new ByteReader(value.value);
    const digest: Digest | undefined = reader.remaining === 8 ? [reader.u32(), reader.u32()] : undefined;
    found.set(series, found.has(series) ? undefined : digest);
  }
  return found ?? noSeries;
}

/** Returns the version vector of the values that the head row marks as deleted in its parts. */
export function deletedIn({ siblings }: RowVersions): readonly WriteEvent[] {
  let vector: readonly WriteEvent[] = [];
  for (const { name, value } of siblings) {
    if (name !== DELETED_NAME) continue;
    const reader = new ByteReader(value.value);
    const events: WriteEvent[] = [];
    while (reader.remaining > 0) events.push(readEvent(reader));
    vector = mergeVectors(vector, events);
  }
  return vector;
}

/** Returns a comparable string that identifies which part values the head row declares dead. */
export function deletionFingerprintOf(set: RowVersions): string {
  const events = [...deletedIn(set), ...(set.register === undefined ? [] : [set.register.event])];
  return events.map(({ actor, counter }) => `${actor}-${counter}`).join();
}

export function deletedValue(vector: readonly WriteEvent[]): Uint8Array {
  const writer = new ByteWriter(vector.length * 20);
  for (const event of vector) writeEvent(writer, event);
  return writer.take();
}

/** Returns a predicate that selects a part's live values according to the head row. */
export function isAliveInPart(
  head: RowVersions,
  visibility: Visibility,
): (sibling: Sibling<SiblingValue>) => boolean {
  const deleted = deletedIn(head);
  const { register } = head;
  const isAlive = isAliveIn(head.siblings, visibility);
  return (sibling) =>
    !covers(deleted, sibling.event) &&
    (register === undefined || compareEvents(sibling.event, register.event) > 0) &&
    isAlive(sibling);
}
