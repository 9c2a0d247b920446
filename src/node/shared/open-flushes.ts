/**
 * Flushes that have asked for this node's clock and not yet told their stamp. Until they do, the node gives no vote for a redo record:
 * that might be stamped above the flush, and made of values from before it. See docs/internals/consensus.md.
 */

import type { NodeId } from '../../ports/transport.ts';
import type { RedoRecord } from '../../replica/redo-records.ts';
import { rowLogical, rowTime, type Stamp, stampLogical, stampTime } from '../../rows/row.ts';

interface OpenFlush {
  readonly node: NodeId;
  /** Of its flight. */
  readonly id: number;
  /** Monotonic milliseconds. */
  readonly until: number;
  readonly waiting: (() => void)[];
}

export class OpenFlushes {
  readonly #waitMs: number;
  #open: readonly OpenFlush[] = [];
  /** The clock reading of the latest row that was voted for. */
  #time = 0;
  #logical = 0;

  /** @param waitMs how long a flush may keep votes waiting */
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

  /** Waits for those that are open now; a later one is stamped above all that is here by then. */
  after(go: () => void): void {
    let left = this.#open.length;
    const closed = (): void => {
      if (--left === 0) go();
    };
    if (left === 0) go();
    else for (const { waiting } of this.#open) waiting.push(closed);
  }

  /** A flush told its stamp, or will not. */
  close(node: NodeId, id: number): void {
    this.#close((flush) => flush.node === node && flush.id === id);
  }

  /** Writes do not wait for a node that is gone or slow. */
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

  /** For what was voted for before a restart. */
  votedUpTo(stamp: Stamp): void {
    this.#voted(stampTime(stamp), stampLogical(stamp));
  }

  #voted(time: number, logical: number): void {
    if (time < this.#time || (time === this.#time && logical <= this.#logical)) return;
    this.#time = time;
    this.#logical = logical;
  }

  /** Whether a flush comes too late to kill all that was voted for here. */
  isOvertaken(stamp: Stamp): boolean {
    return (this.#time - stampTime(stamp) || this.#logical - stampLogical(stamp)) >= 0;
  }
}
