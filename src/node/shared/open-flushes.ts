/**
 * Tracks flushes that have read this node's clock but not yet sent their mark. Meanwhile the node withholds
 * its consensus votes, because a record could be timestamped above the mark yet computed from values before
 * it. See rules 2 and 3 of "Flushes" in docs/internals/consensus.md.
 */

import type { NodeId } from '../../ports/transport.ts';
import type { RedoRecord } from '../../replica/redo-records.ts';
import { rowLogical, rowTime, type Stamp, stampLogical, stampTime } from '../../rows/row.ts';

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

  get isAny(): boolean {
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
  after(go: () => void): void {
    let left = this.#open.length;
    const closed = (): void => {
      if (--left === 0) go();
    };
    if (left === 0) go();
    else for (const { waiting } of this.#open) waiting.push(closed);
  }

  /** Closes a flush that has sent its mark or was abandoned. */
  close(node: NodeId, id: number): void {
    this.#close((flush) => flush.node === node && flush.id === id);
  }

  /** Closes flushes whose coordinator is down or slow, so that writes do not wait for it. */
  tick(now: number, isThere: (node: NodeId) => boolean): void {
    if (this.isAny) this.#close(({ node, until }) => now >= until || !isThere(node));
  }

  #close(isOver: (flush: OpenFlush) => boolean): void {
    const over = this.#open.filter(isOver);
    this.#open = this.#open.filter((flush) => !over.includes(flush));
    for (const { waiting } of over) for (const closed of waiting) closed();
  }

  votedFor({ rows }: RedoRecord): void {
    for (const row of rows.values()) this.#voted(rowTime(row), rowLogical(row));
  }

  /** Accounts for votes cast before a restart. */
  votedUpTo(stamp: Stamp): void {
    this.#voted(stampTime(stamp), stampLogical(stamp));
  }

  #voted(time: number, logical: number): void {
    if (time < this.#time || (time === this.#time && logical <= this.#logical)) return;
    this.#time = time;
    this.#logical = logical;
  }

  /** Returns true if this node has voted for a row whose HLC reading is not below the flush mark. */
  isOvertaken(stamp: Stamp): boolean {
    return (this.#time - stampTime(stamp) || this.#logical - stampLogical(stamp)) >= 0;
  }
}
