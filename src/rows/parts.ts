/**
 * Parts: the rows beside the head of a large collection. A part is a row of named values like the head, under the key of the head and an
 * *element* of its own. Any value may lie in any part, and values never move but by being written: so each part is merged, handed on
 * and compared as every other row is, and no replica has to know of the others.
 *
 * The head names the *series* that its parts belong to, and tells of each series a digest of the stamps of its parts. Each write changes the
 * head too, so whoever has the newest head can tell whether they have all parts as well. What was deleted as a whole is told by the head alone:
 * a version vector of all that was deleted by then. What it covers is dead, wherever it still lies.
 */

import { ByteReader, type ByteString, ByteWriter, byteString } from '../base/bytes.ts';
import {
  compareEvents,
  covers,
  mergeVectors,
  type Sibling,
  type WriteEvent,
} from '../causality/version-set.ts';
import { DELETED_NAME, isCollectionKind, isSeriesName, KIND_HASH, partsLetterOf } from './names.ts';
import { type Digest, type Entry, type NamedValue, Part, SERIES_BYTES } from './part.ts';
import type { Row, Stamp } from './row.ts';
import { isAliveIn, type RowVersions, readEvent, type Version, writeEvent } from './siblings.ts';

/** When a head is larger, what is written next goes to parts; and how large these are to be, bytes. */
export interface PartLimits {
  readonly headBytes: number;
  /** The same of a hash with few fields, as objects are, which are mostly read; `headBytes` if left out. */
  readonly objectBytes?: number;
  readonly partBytes: number;
  /** Larger ones are kept in mind by another replica as well: to read them takes more than some milliseconds. */
  readonly standbyBytes: number;
  /** So many values of these a node keeps in mind; simulations set fewer than the usual ones. */
  readonly valuesKept?: number;
}

export const PART_LIMITS: PartLimits = {
  headBytes: 4096,
  objectBytes: 16 * 1024,
  partBytes: 4096,
  standbyBytes: 256 * 1024,
};

const objectFieldsMax = 64;

/** Up to so many bytes a collection of a kind and of so many values is one row. */
export function headBytesOf(
  { headBytes, objectBytes = headBytes }: PartLimits,
  kind: number,
  values: number,
): number {
  return kind === KIND_HASH && values <= objectFieldsMax ? objectBytes : headBytes;
}

/** No row key of a whole key ends so. */
const elementEnd = 'p';

/** Begins the names of what an event makes. */
function nameOf({ actor, counter }: WriteEvent): ByteString {
  const writer = new ByteWriter(SERIES_BYTES);
  writer.u48(actor);
  writer.u48(counter);
  return byteString(writer.view());
}

/** The ends of the elements of all parts of a series. */
export function elementsOf(series: ByteString): readonly [ByteString, ByteString] {
  return [series, `${series}\xff`];
}

export class Parts {
  readonly #all: Map<ByteString, Part> = new Map();
  /** The digests of the parts of each series. */
  readonly series: Map<ByteString, Digest> = new Map();
  /** Names that lie in several parts, since they were written at once on both sides of a partition. */
  readonly doubles: Map<ByteString, Set<Part>> = new Map();
  /** Where what is new goes. */
  #open: Part | undefined = undefined;
  /** Parts with much room, each of them once. */
  readonly #sparse: Part[] = [];
  readonly #isSparse: Set<Part> = new Set();
  /** Bytes of all rows. */
  bytes = 0;
  readonly #partBytes: number;

  constructor({ partBytes }: PartLimits) {
    this.#partBytes = partBytes;
  }

  part(element: ByteString): Part {
    let part = this.#all.get(element);
    if (part === undefined) {
      part = new Part(element);
      this.#all.set(element, part);
    }
    return part;
  }

  /** The row of a part is another one. */
  wrote(part: Part, row: Row | undefined): void {
    const digest = this.series.get(part.series);
    this.bytes -= part.bytes;
    const [high, low] = part.digest;
    part.wrote(row);
    this.bytes += part.bytes;
    if (digest === undefined) return;
    digest[0] = (digest[0] ^ high ^ part.digest[0]) >>> 0;
    digest[1] = (digest[1] ^ low ^ part.digest[1]) >>> 0;
    if (part === this.#open || part.bytes >= this.#partBytes / 4 || this.#isSparse.has(part)) return;
    this.#sparse.push(part);
    this.#isSparse.add(part);
  }

  /** A part that still has much room. Those that are being written are passed over: `wrote` is told of them again. */
  #takeSparse(placed: ReadonlyMap<Part, unknown>): Part | undefined {
    for (let part = this.#sparse.pop(); part !== undefined; part = this.#sparse.pop()) {
      this.#isSparse.delete(part);
      if (part.bytes < this.#partBytes / 2 && !placed.has(part)) return part;
    }
    return undefined;
  }

  /**
   * Shares out new values, and those that are written with them. What is only written anew stays where it is.
   * @param origins where each name lay
   */
  place(
    written: readonly Entry[],
    origins: ReadonlyMap<ByteString, Entry | undefined>,
    event: WriteEvent,
  ): Map<Part, Entry[]> {
    const placed: Map<Part, Entry[]> = new Map();
    const put = (part: Part, entry?: Entry): void => {
      const known = placed.get(part) ?? [];
      placed.set(part, known);
      if (entry !== undefined) known.push(entry);
    };
    // What is gone from a part, or is written elsewhere, is to be taken out of it.
    for (const [name, origin] of origins) {
      if (origin?.part !== undefined && origin.part.element !== '') put(origin.part);
      for (const part of this.doubles.get(name) ?? []) if (part.element !== '') put(part);
      this.doubles.delete(name);
    }
    if (written.length === 0) return placed;
    const partBytes = this.#partBytes;
    const hasNew = written.some(({ name }) => origins.get(name) === undefined);
    let made = 0;
    const next = (): Part => {
      const sparse = this.#takeSparse(placed);
      if (sparse !== undefined) return sparse;
      const [series = nameOf(event)] = this.series.keys();
      if (!this.series.has(series)) this.series.set(series, [0, 0]);
      const element = `${series}${nameOf(event)}${String.fromCharCode(made >> 8, made & 0xff)}${elementEnd}`;
      made++;
      return this.part(element);
    };
    let open = this.#open ?? next();
    let bytes = open.bytes;
    for (const entry of written) {
      const own = origins.get(entry.name)?.part;
      const size = bytesOfEntry(entry);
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
    return placed;
  }
}

/** Name and value, and some bytes beside. */
export function bytesOfEntry({ name, value }: Entry): number {
  return name.length + (value as NamedValue).value.length + 30;
}

/** What a head says under the name of a series. */
export function digestValue([high, low]: Digest): Uint8Array {
  const writer = new ByteWriter(8);
  writer.u32(high);
  writer.u32(low);
  return writer.bytes;
}

export function isSameDigest(a: Digest | undefined, b: Digest | undefined): boolean {
  return a !== undefined && b !== undefined && a[0] === b[0] && a[1] === b[1];
}

/** The series that a head tells of, and what it says of each; of one that was written at once by two it says nothing that holds. */
export type SeriesDigests = ReadonlyMap<ByteString, Digest | undefined>;

const noSeries: SeriesDigests = new Map();

export function seriesIn(siblings: readonly Sibling<Version>[], kind: number): SeriesDigests {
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

/** All that a head says to be deleted of its parts. */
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

/** What of its parts a head declares dead, as a text. */
export function limitsOf(set: RowVersions): string {
  const events = [...deletedIn(set), ...(set.register === undefined ? [] : [set.register.event])];
  return events.map(({ actor, counter }) => `${actor}-${counter}`).join();
}

export function deletedValue(vector: readonly WriteEvent[]): Uint8Array {
  const writer = new ByteWriter(vector.length * 20);
  for (const event of vector) writeEvent(writer, event);
  return writer.take();
}

/** Whether a value in a part counts, by what the head says. */
export function isAliveInPart(
  head: RowVersions,
  wall: number,
  flushedUpTo: Stamp,
): (sibling: Sibling<Version>) => boolean {
  const deleted = deletedIn(head);
  const { register } = head;
  const isAlive = isAliveIn(head.siblings, wall, flushedUpTo);
  return (sibling) =>
    !covers(deleted, sibling.event) &&
    (register === undefined || compareEvents(sibling.event, register.event) > 0) &&
    isAlive(sibling);
}
