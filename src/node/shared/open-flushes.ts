/**
 * Tracks flushes that have read this node's clock but not yet sent their mark. Meanwhile the node withholds
 * its consensus votes, because a record could be timestamped above the mark yet computed from values before
 * it. See rules 2 and 3 of "Flushes" in docs/internals/consensus.md.
 */

import type { NodeId } from '../../ports/transport.ts';
import type { ConsensusRecord } from '../../replica/consensus-record.ts';
import { rowLogical, rowTime, type Timestamp, timestampLogical, timestampTime } from '../../rows/row.ts';

interface OpenFlush {
  readonly node: NodeId;
  /** The flush's request id at `node`. */
  readonly id: number;
  /** Monotonic milliseconds. */
  readonly until: number;
  readonly waiting: (() => void)[];
}

export class OpenFlushes {
  readonly #waitMs: number;
  #open: readonly OpenFlush[] = [];
  /** The HLC reading of the latest row that this node voted for. */
  #time = 0;
  #logical = 0;

  /** @param waitMs the longest that a flush may delay votes */
  constructor(waitMs: number) {
    this.#waitMs = waitMs;
  }

  get hasOpen(): boolean {
    return this.#open.length > 0;
  }

  open(node: NodeId, id: number, now: number): void {
    if (this.#open.some((flush) => flush.node === node && flush.id === id)) return;
    this.#open = [...this.#open, { node, id, until: now + this.#waitMs, waiting: [] }];
  }

  /**
   * Calls `callback` when all currently open flushes have closed. A later flush gets a mark above every row
   * that is here by then.
   */
  after(callback: () => void): void {
    let left = this.#open.length;
    const closed = (): void => {
      if (--left === 0) callback();
    };
    if (left === 0) callback();
    else for (const { waiting } of this.#open) waiting.push(closed);
  }

  /** Closes a flush that has sent its mark or was abandoned. */
  close(node: NodeId, id: number): void {
    this.#close((flush) => flush.node === node && flush.id === id);
  }

  /** Closes flushes whose coordinator is down or slow, so that writes do not wait for it. */
  tick(now: number, isLive: (node: NodeId) => boolean): void {
    if (this.hasOpen) this.#close(({ node, until }) => now >= until || !isLive(node));
  }

  #close(shouldClose: (flush: OpenFlush) => boolean): void {
    const closing = this.#open.filter(shouldClose);
    this.#open = this.#open.filter((flush) => !closing.includes(flush));
    for (const { waiting } of closing) for (const closed of waiting) closed();
  }

  votedFor({ rows }: ConsensusRecord): void {
    for (const { row } of rows) this.#voted(rowTime(row), rowLogical(row));
  }

  /** Accounts for votes cast before a restart. */
  votedUpTo(timestamp: Timestamp): void {
    this.#voted(timestampTime(timestamp), timestampLogical(timestamp));
  }

  #voted(time: number, logical: number): void {
    if (time < this.#time || (time === this.#time && logical <= this.#logical)) return;
    this.#time = time;
    this.#logical = logical;
  }

  /** Returns true if this node has voted for a row whose HLC reading is not below the flush mark. */
  isOvertaken(timestamp: Timestamp): boolean {
    return (this.#time - timestampTime(timestamp) || this.#logical - timestampLogical(timestamp)) >= 0;
  }
}
