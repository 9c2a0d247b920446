/**
 * Resolves hinted rows that fail their checksum.
 *
 * A damaged hint may be the last copy of an acknowledged write, so it is neither delivered nor simply
 * deleted. Its timestamp is read despite the damage. The node then reads the key from all N replicas as a
 * linearizable read, which completes only when each holds the newest row. If that row is at least as new as
 * the hint, or was written after the damage was found, the hint is deleted.
 *
 * If the row is older or a replica is unavailable, the hint stays, holds back the watermark
 * (`hints-closed.ts`), is reported as unreadable, and is checked again later, since another node may still
 * deliver a hint for the same row. If the damage lowered the timestamp, the hint is deleted too early; the
 * alarm and the count of damaged hints remain.
 */

import type { Policy } from '../../coordinator/policy.ts';
import type { RowKey } from '../../rows/key.ts';
import { rowKeySlot } from '../../rows/key.ts';
import type { Row, Stamp } from '../../rows/row.ts';
import { compareStamps, stampTime } from '../../rows/row.ts';
import { ReadFlight } from '../requests/quorum/quorum-read.ts';
import type { NodeContext } from '../shared/context.ts';
import { isTooFarAhead, timestampNow } from '../shared/context.ts';
import type { HintBook } from './hint-registry.ts';
import type { HintTarget, UnreadableHint } from './hint-target.ts';

/** Maximum concurrent checks. */
const asksMax = 8;
const tickMs = 100;
/** Delay before an unresolved hint is checked again, in milliseconds. */
const retryMs = 5000;
const askTimeoutMs = 1000;

export class HintMender {
  readonly #context: NodeContext;
  readonly #book: HintBook;
  #asking = 0;
  #tickAt = 0;

  constructor(context: NodeContext, book: HintBook) {
    this.#context = context;
    this.#book = book;
  }

  tick(now: number): void {
    if (now < this.#tickAt) return;
    this.#tickAt = now + tickMs;
    for (const target of this.#book.targets()) {
      for (const [rowKey, hint] of target.unreadable) {
        if (this.#asking >= asksMax) return;
        if (!hint.asking && now >= hint.askAt) this.#ask(target, rowKey, hint, now);
      }
    }
  }

  #ask(target: HintTarget, rowKey: RowKey, hint: UnreadableHint, now: number): void {
    const context = this.#context;
    hint.askAt = now + retryMs;
    if (hint.since === 0) hint.since = timestampNow(context);
    if (this.#claimOf(target, rowKey) === undefined) return;
    const plan = context.plans.of(rowKeySlot(rowKey));
    if (plan.remotesLive.length + (plan.selfIsReplica ? 1 : 0) < context.n) return;
    if (context.flights.closed || context.flights.isFull(context.limits.requestsMax)) return;
    this.#asking++;
    hint.asking = true;
    const heard = (error: unknown, _row: Row | undefined, stamp: Stamp): void => {
      this.#asking--;
      hint.asking = false;
      if (error === undefined) this.#heard(target, rowKey, hint, stamp);
    };
    const policy: Policy = { r: context.n, w: context.n, strict: true };
    new ReadFlight(context, { rowKey, plan, policy, deadline: now + askTimeoutMs }, heard).start();
  }

  /**
   * Returns the hint's apparent timestamp, or undefined if it is no longer damaged or the storage read fails.
   */
  #claimOf(target: HintTarget, rowKey: RowKey): Stamp | undefined {
    try {
      return this.#book.unreadableStamp(target.id, rowKey);
    } catch {
      return undefined;
    }
  }

  /** Deletes the hint if it is superseded, given that all replicas hold a row with this timestamp. */
  #heard(target: HintTarget, rowKey: RowKey, hint: UnreadableHint, stamp: Stamp): void {
    const context = this.#context;
    const claim = this.#claimOf(target, rowKey);
    if (claim === undefined || isTooFarAhead(context, stamp)) return;
    if (compareStamps(stamp, claim) < 0 && stampTime(stamp) <= hint.since) return;
    if (!this.#book.forget(target.id, rowKey)) return;
    context.log.write('info', 'hint-superseded', { target: target.id });
  }
}
