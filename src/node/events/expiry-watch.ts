/**
 * Says that keys expired, soon after their time, while somebody asks for it.
 *
 * A value that expired is dead for every reader, and its row is dropped later, so no write marks the moment. The first live replica
 * reads the key under its policy, and notifies if the newest row is still the one that expired. It writes nothing: a delete would
 * overwrite a renewal that the read did not see, and would make the verdict of one clock permanent.
 *
 * The other replicas keep the key for a few seconds, and take over if the first one fails meanwhile. They cannot know whether it had
 * notified, so a failover may repeat an event.
 *
 * Which keys will expire is found by one walk over what this node holds, and from then on by what changes. Of many only those
 * that go first are kept in mind, and another walk finds the next ones.
 */

import { type ByteString, equalBytes } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Storage } from '../../ports/storage.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { encodeContext } from '../../rows/context.ts';
import { isHeadKey, type RowKey, rowKeySlot, rowKeyUserKey, slotStart } from '../../rows/key.ts';
import { isTombstone, type Row, rowExpireAt } from '../../rows/row.ts';
import { versionsOfRow } from '../../rows/siblings.ts';
import type { Reads } from '../requests/reads.ts';
import type { NodeContext } from '../shared/context.ts';

/** Between two looks at the clock, milliseconds. */
const lookMs = 100;
/** A key that another node is to report, or that could not be read, is looked at again after so long, milliseconds. */
const againMs = 1000;
/** A key that could not be read is given up so long after its time, milliseconds. */
const giveUpMs = 30_000;
/** The other replicas keep a key for so many times `limits.silenceMaxMs`, after which a silent node no longer counts as live. */
const takeoverSilences = 3;
/** Rows read at a time on the walk. */
const pageRows = 512;
/** Of its time a node gives one part in so many to the walk. */
const walkShare = 10;
/** The next walk begins so long before the keys are due that the last one left out, milliseconds. */
const walkAheadMs = 60_000;
/** Keys that are read at the same time. */
const underwayMax = 256;

/** What it needs of its node: `NodeContext` has it. */
export interface ExpiryNeeds extends Pick<NodeContext, 'self' | 'now' | 'wall'> {
  readonly limits: Pick<NodeContext['limits'], 'silenceMaxMs'>;
  readonly links: Pick<NodeContext['links'], 'isClockDoubted'>;
  readonly replica: Pick<NodeContext['replica'], 'held'>;
  readonly plans: { of(slot: number): { readonly primary: string | undefined } };
}

export class ExpiryWatch {
  readonly #context: ExpiryNeeds;
  readonly #storage: Pick<Storage, 'range'>;
  readonly #reads: Pick<Reads, 'readVersions'>;
  readonly #tell: (key: ByteString) => void;
  /** What expired before that is told by nobody. */
  #since: number;
  /** When to look at a key. */
  readonly #times: Map<RowKey, number> = new Map();
  /** The least of them, or less. */
  #soonest = Number.POSITIVE_INFINITY;
  /** Keys that expire later are not kept in mind. */
  #until = Number.POSITIVE_INFINITY;
  readonly #keysMax: number;
  #trimAt: number;
  readonly #changed: Set<RowKey> = new Set();
  /** Where the walk goes on; undefined when it is over. */
  #walkFrom: RowKey | undefined = slotStart(0);
  /** The walk is for keys that expire from this time on: an earlier walk found the others. */
  #walkSince = 0;
  /** Keys that fell due during the walk, which must not find them a second time. */
  readonly #dueInWalk: Set<RowKey> = new Set();
  #isReading = false;
  #walkAt = 0;
  #due: RowKey[] = [];
  #underway = 0;
  #lookAt = 0;

  /**
   * @param tell says the event for a key
   * @param keysMax so many are kept in mind
   */
  constructor(
    context: ExpiryNeeds,
    storage: Pick<Storage, 'range'>,
    reads: Pick<Reads, 'readVersions'>,
    tell: (key: ByteString) => void,
    keysMax = 100_000,
  ) {
    this.#keysMax = keysMax;
    this.#trimAt = keysMax;
    this.#context = context;
    this.#storage = storage;
    this.#reads = reads;
    this.#tell = tell;
    this.#since = context.wall();
  }

  /** Told of every row that changes in storage. */
  rowChanged(rowKey: RowKey): void {
    if (isHeadKey(rowKey)) this.#changed.add(rowKey);
  }

  tick(now: number): void {
    if (now >= this.#walkAt) this.#walk(now);
    if (now < this.#lookAt) return;
    this.#lookAt = now + lookMs;
    const [wall, isDoubted] = [this.#context.wall(), this.#isClockDoubted()];
    // The clock may have been ahead at the start.
    this.#since = Math.min(this.#since, wall);
    // Repair and moves also bring rows that expired long ago, and that another replica has reported.
    const since = isDoubted ? 0 : wall - this.#takeoverMs;
    for (const rowKey of this.#changed) this.#note(rowKey, this.#held(rowKey), since);
    this.#changed.clear();
    if (isDoubted) return;
    this.#findDue();
    while (this.#due.length > 0 && this.#underway < underwayMax) this.#expire(this.#due.pop()!);
  }

  #isClockDoubted(): boolean {
    const { links, now, wall } = this.#context;
    return links.isClockDoubted(now(), wall());
  }

  get #takeoverMs(): number {
    return takeoverSilences * this.#context.limits.silenceMaxMs;
  }

  #held(rowKey: RowKey): Row | undefined {
    try {
      return this.#context.replica.held(rowKey);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
  }

  /** Notes when a row expires, if it does, and not before `since`. */
  #note(rowKey: RowKey, row: Row | undefined, since = 0): void {
    const expireAt = row === undefined || isTombstone(row) ? 0 : rowExpireAt(row);
    if (expireAt <= this.#since || expireAt >= this.#until) this.#times.delete(rowKey);
    else if (expireAt >= since) this.#remember(rowKey, expireAt);
  }

  #remember(rowKey: RowKey, time: number): void {
    this.#times.set(rowKey, time);
    this.#soonest = Math.min(this.#soonest, time);
    if (this.#times.size > this.#trimAt) this.#trim();
  }

  /** Forgets the later half. */
  #trim(): void {
    const middle = Float64Array.from(this.#times.values()).sort()[this.#times.size >> 1]!;
    this.#until = middle + 1;
    for (const [rowKey, time] of this.#times) if (time > middle) this.#times.delete(rowKey);
    // All of them may expire at the same time.
    this.#trimAt = Math.max(this.#keysMax, 2 * this.#times.size);
  }

  #walk(now: number): void {
    const isNeeded = this.#walkFrom === undefined && this.#until - this.#context.wall() < walkAheadMs;
    if (isNeeded && !this.#isClockDoubted()) {
      this.#walkSince = this.#until;
      this.#until = Number.POSITIVE_INFINITY;
      this.#walkFrom = slotStart(0);
    }
    const from = this.#walkFrom;
    if (from === undefined || this.#isReading) return;
    this.#isReading = true;
    const query = { from, to: slotStart(SLOT_COUNT), limit: pageRows, headsOnly: true };
    this.#storage.range(query, (error, entries) => {
      this.#isReading = false;
      this.#walkAt = now + (this.#context.now() - now) * walkShare;
      // What cannot be read now is read at the next tick.
      if (error !== undefined) return;
      for (const { key, value } of entries) {
        // A row that changes meanwhile is looked at by itself.
        if (!isHeadKey(key) || rowExpireAt(value) === 0 || this.#times.has(key)) continue;
        const isReported = this.#dueInWalk.has(key) && rowExpireAt(value) <= this.#context.wall();
        if (!isReported) this.#note(key, value, this.#walkSince);
      }
      this.#walkFrom = entries.length < pageRows ? undefined : `${entries.at(-1)!.key}\x00`;
      if (this.#walkFrom === undefined) this.#dueInWalk.clear();
    });
  }

  #findDue(): void {
    const wall = this.#context.wall();
    if (wall < this.#soonest) return;
    this.#soonest = Number.POSITIVE_INFINITY;
    for (const [rowKey, time] of this.#times) {
      if (time > wall) this.#soonest = Math.min(this.#soonest, time);
      else {
        this.#times.delete(rowKey);
        this.#due.push(rowKey);
        if (this.#walkFrom !== undefined && this.#dueInWalk.size < this.#keysMax) this.#dueInWalk.add(rowKey);
      }
    }
  }

  /** Reports a key whose time came, if that is this node's to do. */
  #expire(rowKey: RowKey): void {
    const context = this.#context;
    const row = this.#held(rowKey);
    if (row === undefined || isTombstone(row) || rowExpireAt(row) === 0) return;
    const [wall, expireAt] = [context.wall(), rowExpireAt(row)];
    if (expireAt > wall) {
      this.#note(rowKey, row);
      return;
    }
    const againWithin = (ms: number): void => {
      if (wall < expireAt + ms) this.#remember(rowKey, wall + againMs);
    };
    if (context.plans.of(rowKeySlot(rowKey)).primary !== context.self) {
      againWithin(this.#takeoverMs);
      return;
    }
    const key = rowKeyUserKey(rowKey);
    const expired = encodeContext(rowKey, versionsOfRow(row));
    this.#underway++;
    this.#reads.readVersions(key, {}, (_error, newest) => {
      this.#underway--;
      if (newest?.versions.length === 0 && equalBytes(newest.context, expired)) this.#tell(key);
      // The read failed, or found a newer row, which read repair brings here.
      else againWithin(giveUpMs);
    });
  }
}
