/**
 * The history records each client request and its reply, in order. The disk monitor records what the disks stored.
 *
 * Every written value is unique, so a value found anywhere identifies its request. The disk monitor observes every
 * disk and records the timestamp of each value. The oracles work from the history, the disk monitor and the final
 * state of the disks.
 */

import { type ByteString, byteString, bytesOf } from '../../src/base/bytes.ts';
import type { Outcome } from '../../src/base/errors.ts';
import type { Sibling, WriteEvent } from '../../src/causality/version-set.ts';
import { LOG_PREFIX } from '../../src/node/logged/replica/log-store.ts';
import type { StorageWrite } from '../../src/ports/storage.ts';
import { isEvictionTombstone } from '../../src/rows/eviction-tombstone.ts';
import { isFeedRowKey } from '../../src/rows/feed-rows.ts';
import { isHeadKey, META_PREFIX, type RowKey, rowKeyElement, rowKeyUserKey } from '../../src/rows/key.ts';
import { isSeriesName } from '../../src/rows/names.ts';
import { seriesOf } from '../../src/rows/part.ts';
import {
  compareTimestamps,
  encodeRow,
  encodeTimestamp,
  isRowIntact,
  KIND_TOMBSTONE,
  ROW_HEADER_BYTES,
  type Row,
  rowActor,
  rowCounter,
  rowExpireAt,
  rowKind,
  rowTimestamp,
  TIMESTAMP_BYTES,
  type Timestamp,
} from '../../src/rows/row.ts';
import { isSiblingsRow, type SiblingValue, versionsOfRow } from '../../src/rows/siblings.ts';
import type { CollectionRequest } from '../plans/collection-plan.ts';
import type { OpKind } from '../plans/plan.ts';
import type { Micros } from '../world/schedule.ts';
import { loggedRows } from '../world/stored-logs.ts';

/** `pending` means not yet answered. A failed read has the outcome `none`. */
export type OpOutcome = 'pending' | 'ok' | Outcome;

/**
 * The phase of the run that a request belongs to. All but `workload` follow the fault phase.
 * - `workload`: the workload
 * - `discover`: reads that discover damaged rows, and may fail on them
 * - `probe`: requests that test availability
 * - `quorum`: reads at R from every node
 * - `repair`: reads at R=N, which repair replicas
 * - `drain`: reads of the remaining entries of stream consumer groups
 * - `restart`: reads at R=N after all processes were killed again
 * - `rewrite`: after wrong clocks, a final write and read of each register
 */
export type Phase = 'workload' | 'discover' | 'probe' | 'quorum' | 'repair' | 'drain' | 'restart' | 'rewrite';

/** A collection element, identified by the request that added it. */
export interface Element {
  /** The hash field or sorted-set member; empty for other types. */
  readonly name: string;
  readonly id: number;
}

/** The result of a collection request, as its client saw it. */
export interface CollectionResult {
  /** All elements before the operation, in order; undefined if the request did not read them. */
  readonly before: readonly Element[] | undefined;
  /** The elements that were popped or delivered. */
  readonly popped: readonly Element[];
  /** The integer reply: the number of elements added or removed, or the size. */
  readonly count: number | undefined;
}

export function formatElements(elements: readonly Element[]): string {
  return `[${elements.map(({ name, id }) => (name === '' ? `#${id}` : `${name}=#${id}`)).join(' ')}]`;
}

export function formatResult({ before, popped, count }: CollectionResult): string {
  const parts = [
    ...(before === undefined ? [] : [`found ${formatElements(before)}`]),
    ...(popped.length === 0 ? [] : [`popped ${formatElements(popped)}`]),
    ...(count === undefined ? [] : [String(count)]),
  ];
  return parts.join(', ') || 'done';
}

/** A request as its client saw it. Its `id` (from 1) is embedded in the value that it writes. */
export interface OpRecord {
  readonly id: number;
  readonly kind: OpKind;
  readonly key: number;
  readonly node: number;
  readonly invokedAt: Micros;
  /** Position in the total order of all invocations and returns of the run. */
  readonly invokeOrder: number;
  readonly phase: Phase;
  returnedAt: Micros;
  returnOrder: number;
  outcome: OpOutcome;
  /** The first word of the error reply, such as `TRYAGAIN`, if there was one. */
  code: string;
  /** For a read or GETDEL, the id in the value, or 0 if the key is missing. For a token, its location. */
  seen: number;
  /** True if a command or transaction on two keys of one slot saw a state that no atomic write produces. */
  isTorn: boolean;
  /**
   * Number of deadlines that may pass before the reply: its own, and those of earlier requests in its
   * pipeline.
   */
  readonly deadlines: number;
  /** The request before it in its pipeline. */
  previous?: Pick<OpRecord, 'returnedAt'> | undefined;
  /** For `versions`: the ids in all returned values, ascending. */
  seenAll: readonly number[];
  /** For a write under policy `siblings`: the ids of the values that its context covers. */
  basis: readonly number[];
  /** True for a `last-write-wins` write in a plan with siblings. */
  readonly plain: boolean;
  /** The value's expiry as wall time in milliseconds, or 0. */
  expireAt: number;
  /**
   * For a collection request: the operation, the id of the element to remove or re-add (0 for none), and the
   * result. The `target` of a `rename` is its `to`.
   */
  readonly collection: CollectionRequest | undefined;
  readonly target: number;
  result: CollectionResult | undefined;
  /** The integer reply of an update. */
  reply: number;
  /** Number of times `done` was called. */
  answers: number;
  /** True for a flush that `sim/workloads/pipelines.ts` sent. Its oracle decides whether it had to succeed. */
  isForeign?: boolean;
  /** True if the client retries it at other nodes, with a request id. No deadline applies then. */
  hasId?: boolean;
}

/** Returns the value that a request writes. */
export function requestText(id: number, padBytes: number): string {
  return `v${id}.${'.'.repeat(padBytes)}`;
}

/** Like `idOf`, for a string. */
export function idIn(text: string): number {
  return Number(/^v(\d+)\./.exec(text)?.[1] ?? 0);
}

/** Returns the id of the request that wrote a value, or 0 if the value has another format. */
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

/**
 * Storage keys of the global flush mark, and of the per-database flush marks (database 0 first), which exist
 * only if some are later. A hint's key is `HINT_PREFIX`, the target member, a zero byte and the row key
 * (`src/node/leaderless/handoff/`).
 */
export const FLUSH_MARK_KEY: ByteString = `${META_PREFIX}floor`;
export const FLUSH_MARKS_KEY: ByteString = `${META_PREFIX}flushes`;
export const HINT_PREFIX: ByteString = `${META_PREFIX}hint`;

/** Returns the size of the hints among some entries: for one member, or for all. */
export function hintBytesOf(entries: readonly StorageWrite[], target?: string): number {
  const prefix = target === undefined ? HINT_PREFIX : `${HINT_PREFIX}${target}\0`;
  let bytes = 0;
  for (const { key, value } of entries)
    if (value !== undefined && key.startsWith(prefix)) bytes += key.length + value.length;
  return bytes;
}

/** Observes every write to every disk. Each sibling of a row is treated as a row of its own. */
export class DiskMonitor {
  /**
   * The timestamp of each request's value. If a flush invalidated an uncommitted attempt, this is the latest
   * one. A row takes precedence over a log entry, which may have been abandoned before the request was
   * retried.
   */
  readonly timestamps: Map<number, Timestamp> = new Map();
  /** Requests whose values were seen in rows. */
  readonly merged: Set<number> = new Set();
  /**
   * Requests whose elements were re-added. They may have many timestamps, and `timestamps` holds the earliest.
   */
  reAdded: ReadonlySet<number> = new Set();
  /** See `early-parts.ts`. */
  earlyElements: ReadonlySet<number> = new Set();
  /** True while the rows of a log entry are being processed. */
  #isLogged = false;
  /** For each row key, the greatest timestamp of a tombstone or expiring row. */
  readonly deadMax: Map<RowKey, Timestamp> = new Map();
  /** The same without the rows of log entries, which may have been abandoned. */
  readonly mergedDeadMax: Map<RowKey, Timestamp> = new Map();
  /** Flush marks, each with the time when it was first stored on any disk. */
  readonly flushMarks: { readonly at: Micros; readonly timestamp: Timestamp }[] = [];
  /** Invariant violations, such as one dot used for two rows. */
  readonly #violations: string[] = [];
  /** For each request, its greatest timestamp before the one in `timestamps`. */
  readonly #timestampsBefore: Map<number, Timestamp> = new Map();
  readonly #dots: Map<number, Map<number, string>> = new Map();
  /** True if leaders store new parts ahead of their entries. Like an entry, such parts may be abandoned. */
  isStaging = false;
  /** For each series of parts, the rows that are staged; undefined once a stored head row has named it. */
  readonly #staged: Map<ByteString, [RowKey, Row][] | undefined> = new Map();

  get violations(): readonly string[] {
    const isDead = (timestamp: Timestamp): boolean =>
      this.flushMarks.some((flushMark) => compareTimestamps(timestamp, flushMark.timestamp) <= 0);
    const twice = [...this.#timestampsBefore].filter(([, timestamp]) => !isDead(timestamp));
    return [
      ...this.#violations,
      ...twice.map(([id]) => `the value of request ${id} is stored with two different timestamps`),
    ];
  }

  /** Records an entry that was stored on a disk.  */
  entry(now: Micros, key: string, value: Uint8Array | undefined): void {
    if (value === undefined) return;
    if (key.charCodeAt(0) !== 0xff) {
      this.#recordRow(key, value);
    } else if (key.startsWith(HINT_PREFIX)) {
      this.#recordRow(key.slice(key.indexOf('\0') + 1), value);
    } else if (key.startsWith(LOG_PREFIX)) {
      this.#isLogged = true;
      for (const { rowKey, row } of loggedRows(key, value)) this.#recordRow(rowKey, row);
      this.#isLogged = false;
    } else if (key === FLUSH_MARK_KEY || key === FLUSH_MARKS_KEY) {
      this.#recordFlushMark(now, value.subarray(0, TIMESTAMP_BYTES));
    }
  }

  /** Records a row, whether stored directly or as a hint. */
  #recordRow(key: RowKey, value: Uint8Array): void {
    // The timestamp of a row of the change feed is its position, and no dot.
    if (value.length < ROW_HEADER_BYTES || isFeedRowKey(key)) return;
    if (isSiblingsRow(value)) {
      if (!isRowIntact(key, value)) return;
      if (this.isStaging && !this.#isLogged) this.#recordStaged(key, value);
      else this.#recordSiblings(key, value);
      return;
    }
    this.#recordDot(key, value);
    const id = idOf(value, ROW_HEADER_BYTES);
    if (id > 0) this.#recordTimestamp(id, rowTimestamp(value));
    if (rowKind(value) === KIND_TOMBSTONE || rowExpireAt(value) !== 0) {
      const timestamp = rowTimestamp(value);
      for (const greatest of this.#isLogged ? [this.deadMax] : [this.deadMax, this.mergedDeadMax]) {
        const before = greatest.get(key);
        if (before === undefined || compareTimestamps(timestamp, before) > 0)
          greatest.set(key, timestamp.slice());
      }
    }
  }

  /** A part counts as a log entry until a head row names its series. */
  #recordStaged(key: RowKey, row: Row): void {
    const staged = this.#staged;
    if (isHeadKey(key)) {
      this.#recordSiblings(key, row);
      for (const { name = '' } of versionsOfRow(row).siblings) {
        if (!isSeriesName(name)) continue;
        for (const part of staged.get(name.slice(1)) ?? []) this.#recordSiblings(...part);
        staged.set(name.slice(1), undefined);
      }
      return;
    }
    const series = seriesOf(rowKeyElement(key));
    if (!staged.has(series)) staged.set(series, []);
    this.#isLogged = staged.get(series)?.push([key, row.slice()]) !== undefined;
    this.#recordSiblings(key, row);
    this.#isLogged = false;
  }

  #recordSiblings(key: RowKey, row: Row): void {
    const { siblings, register } = versionsOfRow(row);
    const { value } = register ?? {};
    const plain = register !== undefined && value !== undefined ? [{ event: register.event, value }] : [];
    // A delete leaves only its dot and no row, so only the dots of values are checked for reuse.
    for (const { event, name, value } of [...siblings, ...plain] as readonly Sibling<SiblingValue>[]) {
      if (name === undefined) this.#recordRow(key, encodeRow(key, value, event));
      else this.#recordElement(key, name, event, value.value);
    }
  }

  /** Records a collection element. One write may create many, all with the same dot. */
  #recordElement(key: RowKey, name: ByteString, event: WriteEvent, value: Uint8Array): void {
    const id = idOf(value, 0) || idOf(bytesOf(name), 1);
    const timestamp = encodeTimestamp(event);
    if (id > 0) this.#recordTimestamp(id, timestamp);
    this.#checkDotUnique(event.actor, event.counter, rowKeyUserKey(key) + byteString(timestamp));
  }

  #recordFlushMark(now: Micros, flushMark: Timestamp): void {
    if (this.flushMarks.some(({ timestamp }) => compareTimestamps(timestamp, flushMark) === 0)) return;
    this.flushMarks.push({ at: now, timestamp: flushMark.slice() });
  }

  #recordTimestamp(id: number, timestamp: Timestamp): void {
    const known = this.timestamps.get(id);
    const isMerged = this.merged.has(id);
    if (!this.#isLogged) this.merged.add(id);
    if (this.reAdded.has(id)) {
      // An element that was added and removed in one update batch was never stored, so no timestamp belongs
      // to its first add.
      if (known !== undefined && compareTimestamps(timestamp, known) < 0)
        this.timestamps.set(id, timestamp.slice());
      return;
    }
    if (known === undefined || !isMerged) {
      const isOlder = this.#isLogged && known !== undefined && compareTimestamps(timestamp, known) < 0;
      if (!isOlder) this.timestamps.set(id, timestamp.slice());
      return;
    }
    const order = compareTimestamps(known, timestamp);
    if (order === 0 || this.#isLogged) return;
    const [earlier, later] = order < 0 ? [known, timestamp.slice()] : [timestamp.slice(), known];
    this.timestamps.set(id, later);
    // Of three or more timestamps, all but the last must be covered by a flush.
    const before = this.#timestampsBefore.get(id);
    if (before === undefined || compareTimestamps(before, earlier) < 0)
      this.#timestampsBefore.set(id, earlier);
  }

  #recordDot(key: string, row: Row): void {
    // An expired row shrinks to a tombstone with the same dot, which is not a reuse.
    if (rowKind(row) === KIND_TOMBSTONE && row.length === ROW_HEADER_BYTES) return;
    // The timestamp of an eviction is derived from that of the evicted row.
    if (isEvictionTombstone(row)) return;
    // The key plus the header's checksum (over key, timestamp and value) identifies the row.
    this.#checkDotUnique(rowActor(row), rowCounter(row), key + byteString(row, 28, 32));
  }

  #checkDotUnique(actor: number, counter: number, fingerprint: string): void {
    let counters = this.#dots.get(actor);
    if (counters === undefined) {
      counters = new Map();
      this.#dots.set(actor, counters);
    }
    const before = counters.get(counter);
    if (before === undefined) counters.set(counter, fingerprint);
    else if (before !== fingerprint)
      this.#violations.push(`dot (${actor}, ${counter}) was used for two different rows`);
  }
}

/** Formats a timestamp as hex, which sorts in timestamp order. */
export function formatTimestamp(timestamp: Timestamp | undefined): string {
  if (timestamp === undefined) return 'none';
  return Array.from(timestamp, (byte) => byte.toString(16).padStart(2, '0')).join('');
}
