/**
 * Bounds this node's part of the change feed. It measures its rows, asks the cluster to raise the floor when they are too old or too many,
 * and deletes those below the floor. All replicas share the floor, so they need no tombstones, and anti-entropy finds no difference.
 */

import { isPageFull, PAGE_BYTES, type Storage, type StorageEntry } from '../../../ports/storage.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import {
  compareFeedPositions,
  type FeedPosition,
  POSITION_MIN,
  positionAt,
  readingOf,
} from '../../../rows/feed-position.ts';
import { FRAGMENT_MAX, feedRowKeyOf, positionOfRow } from '../../../rows/feed-rows.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import type { Row } from '../../../rows/row.ts';
import { timestampNow } from '../../cluster/identity/timestamps.ts';
import type { ChangesContext } from './dependencies.ts';
import { FeedSize } from './feed-size.ts';

const pageRows = 512;
/** Each rise of the floor is a change of the cluster state. So the feed may exceed its retention by this share, and is then cut back. */
const slack = 1 / 32;
/** Above its size limit, the feed is cut back to this share of it. */
const trimmedShare = 0.9;

/** A pass over the rows of the feed between two positions, one page at a time. */
interface Pass {
  readonly after: FeedPosition;
  readonly upTo: FeedPosition;
  /** The slots that are left, the next one last. */
  readonly slots: number[];
  /** Where the next page begins, unless it is the first of its slot. */
  from: RowKey | undefined;
  visit(entries: readonly StorageEntry[]): void;
}

export class FeedRetention {
  readonly #context: ChangesContext;
  readonly #storage: Pick<Storage, 'range'>;
  #size = new FeedSize();
  /** The slots in which rows have been found or stored. It is complete once the rows have been measured. */
  readonly #usedSlots: Set<number> = new Set();
  /** The floor up to which rows have been deleted, or are being. */
  #deletedUpTo: FeedPosition = POSITION_MIN;
  #hasDeleted = false;
  #mustMeasure = true;
  #pass: Pass | undefined = undefined;
  #isReading = false;
  /** While the rows are measured, those that arrive are counted only if the pass does not reach them. */
  #measuredUpTo: FeedPosition = POSITION_MIN;

  constructor(context: ChangesContext, storage: Pick<Storage, 'range'>) {
    this.#context = context;
    this.#storage = storage;
  }

  get bytes(): number {
    return this.#size.bytes;
  }

  get isQuiet(): boolean {
    return this.#pass === undefined;
  }

  rowStored(rowKey: RowKey, row: Row): void {
    const position = positionOfRow(row);
    this.#usedSlots.add(rowKeySlot(rowKey));
    // A full disk is offered the same rows again and again.
    if (this.#context.replica.isLastBatchLost) this.#mustMeasure = true;
    else if (compareFeedPositions(position, this.#measuredUpTo) > 0)
      this.#size.add(position, rowKey.length + row.length);
  }

  /** Call it if rows may have gone other than by the floor, as when their partition has moved away. */
  measureAgain(): void {
    this.#mustMeasure = true;
  }

  /** Returns the floor that this node's rows call for, or undefined if they are within the limits. */
  dueFloor(): FeedPosition | undefined {
    const context = this.#context;
    const { retentionMs, bytesMax } = context.policies.feed;
    const size = this.#size;
    // A clock that is ahead would drop records early.
    const isTimeKnown = context.links.isClockConfirmed(context.now(), context.wall());
    const time = isTimeKnown ? timestampNow(context) - retentionMs : 0;
    const isTooLarge = size.bytes > bytesMax;
    if (!isTooLarge && size.oldestTime >= time - slack * retentionMs) return undefined;
    return size.floorFor(isTooLarge ? trimmedShare * bytesMax : bytesMax, time);
  }

  floorChanged(floor: FeedPosition): void {
    this.#size.dropUpTo(floor);
  }

  tick(): void {
    const { policies, throttle } = this.#context;
    if (policies.feed.generation === 0) return;
    this.#pass ??= this.#nextPass(policies.feed.floor);
    while (
      this.#pass !== undefined &&
      !this.#isReading &&
      throttle.reclaiming.isOpen &&
      this.#readPage(this.#pass)
    );
  }

  #nextPass(floor: FeedPosition): Pass | undefined {
    const { replica, topology, identity } = this.#context;
    const all = (): number[] =>
      Array.from({ length: topology.partitionCount }, (_, at) => (at * SLOT_COUNT) / topology.partitionCount);
    if (this.#mustMeasure && !replica.isLastBatchLost) {
      this.#mustMeasure = false;
      this.#size = new FeedSize();
      const upTo = positionAt(identity.hlc);
      this.#measuredUpTo = upTo;
      return {
        after: floor,
        upTo,
        slots: all(),
        from: undefined,
        visit: (entries) => this.#measure(entries),
      };
    }
    this.#measuredUpTo = POSITION_MIN;
    if (compareFeedPositions(floor, this.#deletedUpTo) <= 0) return undefined;
    const after = this.#deletedUpTo;
    const slots = this.#hasDeleted ? [...this.#usedSlots] : all();
    this.#deletedUpTo = floor;
    this.#hasDeleted = true;
    // The sweep later finds any row that this pass cannot delete, as on a full disk.
    return {
      after,
      upTo: floor,
      slots,
      from: undefined,
      visit: (entries) => replica.cleaner.cleanUp(entries, 0),
    };
  }

  #measure(entries: readonly StorageEntry[]): void {
    const { floor } = this.#context.policies.feed;
    for (const { key, value, valueLength = value.length } of entries) {
      this.#usedSlots.add(rowKeySlot(key));
      if (compareFeedPositions(positionOfRow(value), floor) > 0)
        this.#size.add(positionOfRow(value), key.length + valueLength);
    }
  }

  /** Returns true if the page has arrived at once. */
  #readPage(pass: Pass): boolean {
    const { now, throttle } = this.#context;
    const slot = pass.slots.at(-1);
    if (slot === undefined) {
      this.#pass = undefined;
      return false;
    }
    const from = pass.from ?? feedRowKeyOf(slot, readingOf(pass.after), 0);
    const to = feedRowKeyOf(slot, readingOf(pass.upTo), FRAGMENT_MAX);
    const query = { from, to, limit: pageRows, bytesMax: PAGE_BYTES, headsOnly: true };
    let hasFailed = false;
    this.#isReading = true;
    this.#storage.range(query, (error, entries) => {
      this.#isReading = false;
      hasFailed = error !== undefined;
      if (hasFailed) return;
      const beganAt = now();
      pass.visit(entries);
      throttle.reclaimed(now() - beganAt, entries.length, 0);
      pass.from = isPageFull(query, entries) ? `${entries.at(-1)!.key}\x00` : undefined;
      if (pass.from === undefined) pass.slots.pop();
    });
    return !this.#isReading && !hasFailed;
  }
}
