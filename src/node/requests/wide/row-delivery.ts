/**
 * Writes the committed rows of a wide record to the replicas of their slots, unless those are the record's acceptors.
 * A row stays pending, and so in every later record, until a write quorum of its own replicas has stored it. See
 * "The wide leader" in docs/internals/cross-slot.md.
 */

import type { CodedError } from '../../../base/errors.ts';
import type { RecordRow } from '../../../replica/record-rows.ts';
import { WIDE_SLOT } from '../../../ring/slots.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import { BODY_TOMBSTONE } from '../../../rows/row.ts';
import type { Delivery } from '../../consensus/accept-phase.ts';
import type { Leadership } from '../../consensus/leadership.ts';
import type { NodeContext } from '../../shared/context.ts';
import { backgroundConcurrency } from '../../shared/in-flight-requests.ts';
import { sharesWideReplicas } from '../../shared/wide.ts';
import { QuorumWrite } from '../quorum/quorum-write.ts';

const inFlightMax = 512;

/**
 * Returns the delivery that a wide record needs, if any. A blind write to a slot that is not borrowed is always
 * delivered, because that slot's leader does not look at wide records.
 */
export function deliveryOf(
  context: NodeContext,
  leadership: Leadership,
  rows: readonly RecordRow[],
  w: number,
): RowDelivery | undefined {
  const isShared = ({ rowKey }: RecordRow): boolean => {
    const slot = rowKeySlot(rowKey);
    return (
      slot === WIDE_SLOT || (leadership.borrowed?.has(slot) === true && sharesWideReplicas(context, slot))
    );
  };
  if (rows.every(isShared)) return undefined;
  const others = rows.filter((row) => !isShared(row));
  return new RowDelivery(context, leadership, rows.filter(isShared), others, w);
}

export class RowDelivery implements Delivery {
  readonly sharedRows: readonly RecordRow[];
  readonly #context: NodeContext;
  readonly #leadership: Leadership;
  readonly #rows: readonly RecordRow[];
  readonly #w: number;
  readonly #stored: RecordRow[] = [];
  readonly #failedSlots: Set<number> = new Set();
  #started = 0;
  #ended = 0;
  #isStarting = false;
  #done: (failedSlots: ReadonlySet<number>) => void = () => {};
  #onComplete: (() => void) | undefined = undefined;

  constructor(
    context: NodeContext,
    leadership: Leadership,
    sharedRows: readonly RecordRow[],
    rows: readonly RecordRow[],
    w: number,
  ) {
    this.sharedRows = sharedRows;
    this.#context = context;
    this.#leadership = leadership;
    this.#rows = rows;
    this.#w = w;
  }

  /** Call it once the record is committed. `done` receives the slots of the rows that stay pending. */
  start(done: (failedSlots: ReadonlySet<number>) => void): void {
    this.#done = done;
    this.#advance();
  }

  whenComplete(then: () => void): void {
    if (this.#stored.length === this.#rows.length) then();
    else this.#onComplete = then;
  }

  /** It does not recurse, however many writes end at once. */
  #advance(): void {
    if (this.#isStarting) return;
    this.#isStarting = true;
    const concurrency = backgroundConcurrency(inFlightMax, this.#context.limits.requestsMax);
    while (this.#started < this.#rows.length && this.#started - this.#ended < concurrency)
      this.#write(this.#rows[this.#started++]!);
    this.#isStarting = false;
    if (this.#ended < this.#rows.length) return;
    this.#leadership.onApplied({ rows: this.#stored });
    if (this.#failedSlots.size === 0) this.#onComplete?.();
    this.#done(this.#failedSlots);
  }

  #write(each: RecordRow): void {
    const context = this.#context;
    const { rowKey, row, base } = each;
    const slot = rowKeySlot(rowKey);
    const ended = (isStored: boolean): void => {
      this.#ended++;
      if (isStored) this.#stored.push(each);
      else this.#failedSlots.add(slot);
      this.#advance();
    };
    if (context.inFlight.closed || this.#failedSlots.has(slot)) {
      ended(false);
      return;
    }
    const policy = { r: 1, w: Math.max(this.#w, Math.floor(context.n / 2) + 1), strict: true };
    const deadline = context.now() + context.limits.requestTimeoutMs;
    const plan = context.plans.of(slot);
    const request = {
      rowKey,
      body: BODY_TOMBSTONE,
      row,
      over: base,
      plan,
      policy,
      deadline,
      seen: undefined,
    };
    new QuorumWrite(context, request, (error: CodedError | undefined) => ended(error === undefined)).start(
      true,
    );
  }
}
