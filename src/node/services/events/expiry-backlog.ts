/**
 * Holds the keys that have expired, and publishes their `expired` events.
 *
 * Every replica keeps such a key until it has published the event, or a peer says that it has (REPORTED). Time never
 * ends that duty, so no event is lost while one replica runs. Time only decides who publishes, and a wrong guess repeats
 * an event:
 *
 * - The first live replica publishes at once.
 * - The others wait while a peer is busy with keys that expired as early (WORKING), and then for a period per live
 *   replica ahead of them. That covers a first replica that does not know the key, because it has restarted.
 * - A node that returns or gains a partition is sent the keys that are still OWED, so that the next one may stop too.
 *
 * Expiry writes nothing, so the publisher first reads the key under its policy, and checks that the newest row is still
 * the expired one. It does not delete the key, because that could overwrite a renewal that the read missed, and would
 * make one clock's verdict permanent.
 */

import { type ByteString, equalBytes } from '../../../base/bytes.ts';
import { Fifo } from '../../../base/fifo.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { encodeContext } from '../../../rows/causal-context.ts';
import { type RowKey, rowKeySlot, rowKeyUserKey } from '../../../rows/key.ts';
import { isTombstone, rowExpireAt } from '../../../rows/row.ts';
import { versionsOfRow } from '../../../rows/siblings.ts';
import type { Expiry, ExpiryMessage } from '../../../wire/expiry-messages.ts';
import { readableRowOf } from '../../repair/tombstones/expiry-schedule.ts';
import type { Reads } from '../../requests/reads.ts';
import { backgroundConcurrency } from '../../runtime/in-flight-requests.ts';
import type { EventsContext } from './dependencies.ts';
import { ExpiryPeers } from './expiry-peers.ts';

/** How often messages are sent, and how often the waiting keys are reviewed, in milliseconds. */
const sendIntervalMs = 100;
const reviewIntervalMs = 500;
/** The period that a replica waits for each one ahead of it, as a multiple of `limits.silenceMaxMs`. */
const takeoverSilences = 2;
/** The number of reads that must find a row other than the local one before the key is dropped. */
const mismatchesMax = 60;
/** The pause after a key's failed report doubles up to this many milliseconds. */
const pauseMaxMs = 30_000;
/** The most keys that are being read or published at a time. */
const reportingMax = 256;

/** Publishes a key's event. `hasArrived` is false if the node of a subscriber may have missed it. Without `needsEvent`, only the change feed is told. */
export type NotifyExpiry = (
  key: ByteString,
  done: (hasArrived: boolean) => void,
  needsEvent: boolean,
) => void;

interface DueKey extends Expiry {
  state: 'waiting' | 'queued' | 'reporting';
  /** True if a peer has shared it. That peer may be about to report it. */
  readonly isShared: boolean;
  /** See `addPast`. */
  readonly isPast: boolean;
  readonly needsEvent: boolean;
  /** Since when no peer has been busy with keys as old, in monotonic milliseconds. */
  waitingSince: number;
  hasFailed: boolean;
  /** See `#onReported`. */
  isReportedByPeer: boolean;
  /** The pause after its next failure, and when the current one ends, in monotonic milliseconds. */
  pauseMs: number;
  pausedUntil: number;
  mismatches: number;
}

export class ExpiryBacklog {
  readonly #context: EventsContext;
  readonly #reads: Pick<Reads, 'readVersions'>;
  readonly #notify: NotifyExpiry;
  readonly #peers: ExpiryPeers;
  readonly #keysMax: number;
  readonly #keys: Map<RowKey, DueKey> = new Map();
  /** May hold keys that have since been dropped, or wait again. */
  readonly #queue: Fifo<DueKey> = new Fifo();
  /** The expiries that were reported lately, in two generations. A scan, a late row or a peer may bring their keys again. */
  #reported: Map<RowKey, number> = new Map();
  #reportedBefore: Map<RowKey, number> = new Map();
  #reporting = 0;
  /** True if a peer has returned since the last review, so that failed reads may now succeed. */
  #hasPeerReturned = false;
  #sendAt = 0;
  #reviewAt = 0;

  constructor(
    context: EventsContext,
    reads: Pick<Reads, 'readVersions'>,
    notify: NotifyExpiry,
    keysMax: number,
  ) {
    this.#context = context;
    this.#reads = reads;
    this.#notify = notify;
    this.#keysMax = keysMax;
    this.#peers = new ExpiryPeers(context);
  }

  get isFull(): boolean {
    return this.#keys.size >= this.#keysMax;
  }

  /** Returns the expiry of a key in the backlog. */
  expiryOf(rowKey: RowKey): number | undefined {
    return this.#keys.get(rowKey)?.expireAt;
  }

  /** Adds a key that has expired, unless that has been reported. */
  add({ rowKey, expireAt }: Expiry, isShared = false): void {
    const reportedAt = this.#reported.get(rowKey) ?? this.#reportedBefore.get(rowKey);
    if (reportedAt === expireAt || (this.expiryOf(rowKey) ?? 0) >= expireAt) return;
    this.#add({ rowKey, expireAt }, { isShared, isPast: false, needsEvent: true });
  }

  /** Adds a key whose expiry the change feed lacks, even if that has been reported. */
  addPast(expiry: Expiry, needsEvent: boolean): void {
    this.#add(expiry, { isShared: false, isPast: true, needsEvent });
  }

  #add({ rowKey, expireAt }: Expiry, origin: Pick<DueKey, 'isShared' | 'isPast' | 'needsEvent'>): void {
    const key: DueKey = {
      rowKey,
      expireAt,
      state: 'waiting',
      ...origin,
      waitingSince: this.#context.now(),
      hasFailed: false,
      isReportedByPeer: false,
      pauseMs: 0,
      pausedUntil: 0,
      mismatches: 0,
    };
    this.#keys.set(rowKey, key);
    if (this.#periodsToWait(key) === 0) this.#enqueue(key);
  }

  /** Drops a key that has been written again. */
  cancel(rowKey: RowKey): void {
    this.#keys.delete(rowKey);
  }

  /** Forgets the older generation of reported expiries. */
  forgetReported(): void {
    this.#reportedBefore = this.#reported;
    this.#reported = new Map();
  }

  receive(peer: NodeId, message: ExpiryMessage): void {
    if (message.kind === 'working') this.#peers.working(peer, message.expireAt);
    else if (message.kind === 'reported') for (const expiry of message.expiries) this.#onReported(expiry);
    else for (const expiry of message.expiries) if (!this.isFull) this.add(expiry, true);
  }

  /**
   * A peer may have published the event just before the change feed began, and then has made no record. A past key
   * therefore stays until its turn, and is dropped then if it has the tombstone that a record leaves.
   */
  #onReported(expiry: Expiry): void {
    const key = this.#keys.get(expiry.rowKey);
    if (key?.isPast) key.isReportedByPeer = true;
    else this.#settle(expiry);
  }

  /** Sends a peer the keys that it may not know of. */
  shareWith(peer: NodeId): void {
    if (this.#keys.size > 0) this.#peers.share(peer, this.#keys.values());
    this.#sendAt = 0;
  }

  peerReturned(peer: NodeId): void {
    this.#hasPeerReturned = true;
    this.shareWith(peer);
  }

  /** @param isClockSkewed true if this node cannot tell what has expired */
  tick(now: number, isClockSkewed: boolean): void {
    const mayReport = !this.#peers.isAnyAwaited(now) && !isClockSkewed;
    if (now >= this.#reviewAt) {
      this.#reviewAt = now + reviewIntervalMs;
      const earliest = this.#review(now);
      const isBehind = earliest < this.#context.wall() - reviewIntervalMs;
      if (isBehind && !isClockSkewed) this.#peers.announceWork(earliest);
    }
    if (mayReport) this.#startReports();
    if (now < this.#sendAt) return;
    this.#sendAt = now + sendIntervalMs;
    this.#peers.send();
  }

  /**
   * Queues the keys whose wait is over. Returns the earliest expiry that this node is about to report. A key that has
   * failed does not count, or it could make the peers wait for good.
   */
  #review(now: number): number {
    const { plans, self, limits } = this.#context;
    const earliestOfPeers = this.#peers.earliestWork(now);
    let earliest = Number.POSITIVE_INFINITY;
    for (const key of this.#keys.values()) {
      if (this.#hasPeerReturned) {
        key.pauseMs = 0;
        key.pausedUntil = 0;
      }
      if (now < key.pausedUntil) continue;
      if (key.state === 'queued' && earliestOfPeers <= key.expireAt && this.#isBusyAhead(key))
        key.state = 'waiting';
      if (key.state === 'waiting') {
        // The partition has moved, and its replicas have been sent the key. They tell only each other of its event.
        if (!plans.of(rowKeySlot(key.rowKey)).targets.includes(self) && !key.hasFailed) {
          if (!this.#peers.isSharing) this.#keys.delete(key.rowKey);
          continue;
        }
        if (earliestOfPeers <= key.expireAt) key.waitingSince = now;
        const waitMs = this.#periodsToWait(key) * takeoverSilences * limits.silenceMaxMs;
        if (now - key.waitingSince >= waitMs) this.#enqueue(key);
      }
      if (key.state !== 'waiting' && !key.hasFailed) earliest = Math.min(earliest, key.expireAt);
    }
    this.#hasPeerReturned = false;
    return earliest;
  }

  /** The half keeps this node from starting together with the next replica. */
  #periodsToWait(key: DueKey): number {
    return this.#liveAhead(key).length + (key.isShared ? 0.5 : 0);
  }

  /** Returns true if an earlier replica may be reporting the key too, as after a network partition. */
  #isBusyAhead(key: DueKey): boolean {
    return this.#liveAhead(key).some((id) => this.#peers.workOf(id) <= key.expireAt);
  }

  /** Returns the live replicas that precede this node in the key's preference list. */
  #liveAhead({ rowKey }: DueKey): readonly NodeId[] {
    const { plans, self, links } = this.#context;
    const { replicas } = plans.of(rowKeySlot(rowKey));
    const rank = replicas.indexOf(self);
    return replicas.filter((id, at) => (rank < 0 || at < rank) && links.isLive(id));
  }

  #enqueue(key: DueKey): void {
    key.state = 'queued';
    this.#queue.push(key);
  }

  #startReports(): void {
    let room = backgroundConcurrency(reportingMax, this.#context.limits.requestsMax) - this.#reporting;
    while (room > 0) {
      const key = this.#queue.shift();
      if (key === undefined) return;
      if (key.state !== 'queued' || this.#keys.get(key.rowKey) !== key) continue;
      room--;
      this.#report(key);
    }
  }

  #report(key: DueKey): void {
    const { rowKey } = key;
    // The row may have been collected meanwhile, or have moved to other nodes.
    const row = readableRowOf(this.#context.replica, rowKey);
    if (key.isReportedByPeer && (row === undefined || isTombstone(row))) {
      this.#settle(key);
      return;
    }
    key.state = 'reporting';
    this.#reporting++;
    const isExpired = (context: Uint8Array): boolean =>
      row === undefined ||
      (rowExpireAt(row) !== 0 && equalBytes(context, encodeContext(rowKey, versionsOfRow(row))));
    this.#reads.readVersions(rowKeyUserKey(rowKey), {}, (_error, newest) => {
      if (newest === undefined) this.#endReport(key, 'failed');
      else if (newest.versions.length === 0 && isExpired(newest.context)) this.#publish(key);
      // The read has found a newer row, which read repair or the log will deliver.
      else this.#endReport(key, 'mismatch');
    });
  }

  /** The peers are told only after the event has arrived. A crash in between would otherwise lose it. */
  #publish(key: DueKey): void {
    // A member may have become unreachable during the read.
    if (this.#peers.isAnyAwaited(this.#context.now())) this.#endReport(key, 'failed');
    else
      this.#notify(
        rowKeyUserKey(key.rowKey),
        (hasArrived) => this.#endReport(key, hasArrived ? 'published' : 'failed'),
        key.needsEvent,
      );
  }

  #endReport(key: DueKey, outcome: 'published' | 'failed' | 'mismatch'): void {
    this.#reporting--;
    if (outcome === 'published') {
      this.#settle(key);
      this.#peers.reported(key);
      return;
    }
    key.state = 'waiting';
    key.hasFailed = true;
    if (outcome === 'mismatch') key.mismatches++;
    else {
      key.pausedUntil = this.#context.now() + key.pauseMs;
      key.pauseMs = Math.min(2 * key.pauseMs + reviewIntervalMs, pauseMaxMs);
    }
    if (key.mismatches >= mismatchesMax && this.#keys.get(key.rowKey) === key) this.#keys.delete(key.rowKey);
  }

  #settle({ rowKey, expireAt }: Expiry): void {
    if ((this.expiryOf(rowKey) ?? 0) <= expireAt) this.#keys.delete(rowKey);
    if (this.#reported.size >= this.#keysMax / 4) this.forgetReported();
    this.#reported.set(rowKey, expireAt);
  }
}
