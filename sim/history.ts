/**
 * The history: what clients asked and were told, in order; and the witness: what disks stored.
 *
 * Each value that clients write is unique, so a value seen anywhere names the request it came from. The witness notes
 * at every disk which stamp each value was given. The oracles judge from these two and from the disks' last state.
 */

import { type ByteString, byteString, bytesOf } from '../src/base/bytes.ts';
import type { Outcome } from '../src/base/errors.ts';
import type { Sibling, WriteEvent } from '../src/causality/version-set.ts';
import { REDO_PREFIX, rowsOfNote } from '../src/replica/redo-records.ts';
import { META_PREFIX, type RowKey, rowKeyUserKey } from '../src/rows/key.ts';
import {
  compareStamps,
  encodeRow,
  encodeStamp,
  isRowIntact,
  KIND_TOMBSTONE,
  ROW_HEADER_BYTES,
  type Row,
  rowActor,
  rowCounter,
  rowExpireAt,
  rowKind,
  rowStamp,
  STAMP_BYTES,
  type Stamp,
} from '../src/rows/row.ts';
import { isSiblingsRow, type Version, versionsOfRow } from '../src/rows/siblings.ts';
import type { CollectionRequest } from './collection-plan.ts';
import type { OpKind } from './plan.ts';
import type { Micros } from './schedule.ts';

/** `pending`: not answered yet. Of a read that failed, `none`. */
export type OpOutcome = 'pending' | 'ok' | Outcome;

/**
 * Which act of the run a request belongs to: the workload; after healing, reads that meet damaged rows and
 * may fail of them, probes whether requests succeed,
 * reads at R from every node, reads at R=N that repair, what groups of streams are to be given yet, reads at R=N after every
 * process was killed once more, and after wrong clocks a last write and read of each register.
 */
export type Phase = 'work' | 'meet' | 'probe' | 'quorum' | 'repair' | 'drain' | 'restart' | 'rewrite';

/** An element, and the request that added it. */
export interface Element {
  /** A field, or a member with a score; else empty. */
  readonly name: string;
  readonly id: number;
}

/** What a client was told. */
export interface Told {
  /** All that was there before, in its order; undefined where it did not look. */
  readonly before: readonly Element[] | undefined;
  /** What it took. */
  readonly given: readonly Element[];
  /** What a change says of itself: how many were added or removed, or how many are there now; of a read, the size. */
  readonly count: number | undefined;
}

/** Elements in words. */
export function elementsText(elements: readonly Element[]): string {
  return `[${elements.map(({ name, id }) => (name === '' ? `#${id}` : `${name}=#${id}`)).join(' ')}]`;
}

export function toldText({ before, given, count }: Told): string {
  const parts = [
    ...(before === undefined ? [] : [`found ${elementsText(before)}`]),
    ...(given.length === 0 ? [] : [`given ${elementsText(given)}`]),
    ...(count === undefined ? [] : [String(count)]),
  ];
  return parts.join(', ') || 'done';
}

/** One request, as its client saw it. Its `id` (from 1) is in the value it writes. */
export interface OpRecord {
  readonly id: number;
  readonly kind: OpKind;
  readonly key: number;
  readonly node: number;
  readonly invokedAt: Micros;
  /** Place among all invocations and returns of the run: an order without ties. */
  readonly invokeOrder: number;
  readonly phase: Phase;
  returnedAt: Micros;
  returnOrder: number;
  outcome: OpOutcome;
  /** The first word of the error reply, such as `TRYAGAIN`, if there was one. */
  code: string;
  /** Of a read or GETDEL: the id in the value read; 0 for no such key. Of a token: its place. */
  seen: number;
  /** A command or transaction on two keys of one slot found a state that no atomic write leaves. */
  isTorn: boolean;
  /** The deadlines that may pass before it is answered: its own, and those of the requests before it in its pipeline. */
  readonly deadlines: number;
  /** Of `versions`: the ids in all values it was given, upwards. */
  seenAll: readonly number[];
  /** Of a write under policy `siblings`: the ids in the values its context came with. */
  basis: readonly number[];
  /** It was written under `last-write-wins` in a plan of siblings. */
  readonly plain: boolean;
  /** Of a value with an expiry: wall time, milliseconds; else 0. */
  expireAt: number;
  /** Of a request on a collection: what it asked for, whose element it was to remove or add again (0: nobody's), and what it was told. The `target` of a `rename` is its `to`. */
  readonly collection: CollectionRequest | undefined;
  readonly target: number;
  told: Told | undefined;
  /** Of an update: what it answered. */
  reply: number;
  /** Times `done` was called. */
  answers: number;
  /** The node was frozen, or ended, while it was under way: deadlines mean nothing. */
  disturbed: boolean;
}

/** The value a request writes. */
export function requestText(id: number, padBytes: number): string {
  return `v${id}.${'.'.repeat(padBytes)}`;
}

/** `idOf` for text. */
export function idIn(text: string): number {
  return Number(/^v(\d+)\./.exec(text)?.[1] ?? 0);
}

/** The request a value came from; 0 if it is none of ours. */
export function idOf(bytes: Uint8Array, start: number): number {
  if (bytes[start] !== 0x76) return 0;
  let id = 0;
  for (let i = start + 1; i < bytes.length; i++) {
    const digit = bytes[i]! - 0x30;
    if (bytes[i] === 0x2e) return id;
    if (digit < 0 || digit > 9) return 0;
    id = id * 10 + digit;
  }
  return 0;
}

/** Hints lie under a prefix, the member they are for, a zero byte and their row key (`src/node/handoff/`). */
/** Where a node keeps up to when all was flushed, and the same of each database, 0 first, if some were flushed further. */
export const FLOOR_KEY: ByteString = `${META_PREFIX}floor`;
export const FLOORS_KEY: ByteString = `${META_PREFIX}flushes`;
export const HINT_PREFIX: ByteString = `${META_PREFIX}hint`;

/** Stands at the disks. Of a row of siblings it looks at each of them, as if it lay there alone. */
export class Witness {
  /**
   * Stamp each request's value was stored with: the latest, where a flush killed it before it was decided, and that of a row
   * before those in redo records, which may have come to nothing before the request was carried out anew.
   */
  readonly stamps: Map<number, Stamp> = new Map();
  /** Requests whose values were seen in rows. */
  readonly merged: Set<number> = new Set();
  /** Requests whose elements clients added again. They may have many stamps, and `stamps` has the earliest. */
  addedAgain: ReadonlySet<number> = new Set();
  /** What is looked at lies in a redo record. */
  #isRecord = false;
  /** Per row key: the greatest stamp of a row that may be dead (a tombstone, or one that expires). */
  readonly deadMax: Map<RowKey, Stamp> = new Map();
  /** Floors (stamps of flushes) stored on disks, each when it first was. */
  readonly floors: { readonly at: Micros; readonly stamp: Stamp }[] = [];
  /** What should never be: one dot for two rows, one request stamped twice. */
  readonly #oddities: string[] = [];
  /** Stamps that requests were given before those in `stamps`, by request. */
  readonly #stampsBefore: Map<number, Stamp> = new Map();
  readonly #dots: Map<number, Map<number, string>> = new Map();

  get oddities(): readonly string[] {
    const isDead = (stamp: Stamp): boolean =>
      this.floors.some((floor) => compareStamps(stamp, floor.stamp) <= 0);
    const twice = [...this.#stampsBefore].filter(([, stamp]) => !isDead(stamp));
    return [
      ...this.#oddities,
      ...twice.map(([id]) => `the value of request ${id} is stored with two different stamps`),
    ];
  }

  /** Takes note of an entry stored on a disk. */
  entry(now: Micros, key: string, value: Uint8Array | undefined): void {
    if (value === undefined) return;
    if (key.charCodeAt(0) !== 0xff) {
      this.#noteRow(key, value);
    } else if (key.startsWith(HINT_PREFIX)) {
      this.#noteRow(key.slice(key.indexOf('\0') + 1), value);
    } else if (key.startsWith(REDO_PREFIX)) {
      this.#isRecord = true;
      for (const [rowKey, row] of rowsOfNote(value)) this.#noteRow(rowKey, row);
      this.#isRecord = false;
    } else if (key === FLOOR_KEY || key === FLOORS_KEY) {
      this.#noteFloor(now, value.subarray(0, STAMP_BYTES));
    }
  }

  /** A row, be it in its place or a hint for its owner. */
  #noteRow(key: RowKey, value: Uint8Array): void {
    if (value.length < ROW_HEADER_BYTES) return;
    if (isSiblingsRow(value)) {
      if (isRowIntact(key, value)) this.#noteSiblings(key, value);
      return;
    }
    this.#noteDot(key, value);
    const id = idOf(value, ROW_HEADER_BYTES);
    if (id > 0) this.#noteStamp(id, rowStamp(value));
    if (rowKind(value) === KIND_TOMBSTONE || rowExpireAt(value) !== 0) {
      const stamp = rowStamp(value);
      const before = this.deadMax.get(key);
      if (before === undefined || compareStamps(stamp, before) > 0) this.deadMax.set(key, stamp.slice());
    }
  }

  #noteSiblings(key: RowKey, row: Row): void {
    const { siblings, register } = versionsOfRow(row);
    const { value } = register ?? {};
    const plain = register !== undefined && value !== undefined ? [{ event: register.event, value }] : [];
    // A delete leaves no row of its own behind, only its dot: a dot of a value is never that of another.
    for (const { event, name, value } of [...siblings, ...plain] as readonly Sibling<Version>[]) {
      if (name === undefined) this.#noteRow(key, encodeRow(key, value, event));
      else this.#noteNamed(key, name, event, value.value);
    }
  }

  /** A value of a collection. A write may make many, all with its dot. */
  #noteNamed(key: RowKey, name: ByteString, event: WriteEvent, value: Uint8Array): void {
    const id = idOf(value, 0) || idOf(bytesOf(name), 1);
    const stamp = encodeStamp(event);
    if (id > 0) this.#noteStamp(id, stamp);
    this.#noteMark(event.actor, event.counter, rowKeyUserKey(key) + byteString(stamp));
  }

  #noteFloor(now: Micros, floor: Stamp): void {
    if (this.floors.some(({ stamp }) => compareStamps(stamp, floor) === 0)) return;
    this.floors.push({ at: now, stamp: floor.slice() });
  }

  #noteStamp(id: number, stamp: Stamp): void {
    const known = this.stamps.get(id);
    const isMerged = this.merged.has(id);
    if (!this.#isRecord) this.merged.add(id);
    if (this.addedAgain.has(id)) {
      // What was added and removed in one round was never stored: then no stamp is that of the first add.
      if (known !== undefined && compareStamps(stamp, known) < 0) this.stamps.set(id, stamp.slice());
      return;
    }
    if (known === undefined || !isMerged) {
      const isOlder = this.#isRecord && known !== undefined && compareStamps(stamp, known) < 0;
      if (!isOlder) this.stamps.set(id, stamp.slice());
      return;
    }
    const order = compareStamps(known, stamp);
    if (order === 0 || this.#isRecord) return;
    const [earlier, later] = order < 0 ? [known, stamp.slice()] : [stamp.slice(), known];
    this.stamps.set(id, later);
    // Of three or more stamps all but the last have to be dead.
    const before = this.#stampsBefore.get(id);
    if (before === undefined || compareStamps(before, earlier) < 0) this.#stampsBefore.set(id, earlier);
  }

  #noteDot(key: string, row: Row): void {
    // An expired row shrinks to a tombstone of the same dot: that is no second row.
    if (rowKind(row) === KIND_TOMBSTONE && row.length === ROW_HEADER_BYTES) return;
    // Key and the header's checksum over key, stamp and value: equal only for the same row.
    this.#noteMark(rowActor(row), rowCounter(row), key + byteString(row, 28, 32));
  }

  #noteMark(actor: number, counter: number, mark: string): void {
    let counters = this.#dots.get(actor);
    if (counters === undefined) {
      counters = new Map();
      this.#dots.set(actor, counters);
    }
    const before = counters.get(counter);
    if (before === undefined) counters.set(counter, mark);
    else if (before !== mark)
      this.#oddities.push(`dot (${actor}, ${counter}) was given to two different rows`);
  }
}

/** A stamp a person can compare. */
export function stampText(stamp: Stamp | undefined): string {
  if (stamp === undefined) return 'none';
  return Array.from(stamp, (byte) => byte.toString(16).padStart(2, '0')).join('');
}
