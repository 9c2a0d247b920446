/**
 * The row mender: brings back, from the other replicas, rows that fail their checksum here.
 *
 * Whoever meets a damaged row (a read, a scan, the clean-up that walks over all rows) queues its key here; a few at a
 * time are read from the other replicas and written anew. A damaged row is never given to anybody meanwhile
 * (`replica.ts`).
 *
 * All other replicas are asked, under the rules of a linearizable read: what they hold between them includes
 * every write that was acknowledged by more than this node. A row stays queued until they all can be
 * reached. The queue has a bound; what does not fit is met again by the next walk.
 *
 * Several replicas may hold a row damaged at a time; if each waited for the others, none would be mended. Those
 * that say so are not waited for as long as they are, this node counted, fewer than W of the key's policy: each
 * acknowledged write is then on one that can be read. With W or more of them it may be on none, and what is left
 * may be older than what was acknowledged: the row stays damaged until the key is written anew.
 *
 * A damaged row whose stamp seems to be of just now may belong to a write under way, which counts on this
 * node's acknowledgement. Its coordinator is a replica and put the row into its own write batch before it sent it, so
 * it answers with it, unless its own disk refused the row. For those the mender asks once more when the time
 * of a request is over, and believes what all say then.
 */

import type { Policy } from '../../coordinator/policy.ts';
import type { RowKey } from '../../rows/key.ts';
import { rowKeySlot, rowKeyUserKey } from '../../rows/key.ts';
import type { Row, Stamp } from '../../rows/row.ts';
import type { Policies } from '../requests/policies.ts';
import { ReadFlight } from '../requests/quorum/quorum-read.ts';
import type { NodeContext } from '../shared/context.ts';
import { isTooFarAhead, observeStamp, timestampNow } from '../shared/context.ts';

/** Keys that are queued. */
const keysMax = 10_000;
/** Rows being mended at once. */
const mendsMax = 32;
const tickMs = 100;
/** A row that could not be mended is left alone for so long, milliseconds. */
const retryMs = 1000;
const mendTimeoutMs = 1000;

/** A damaged row that is queued. */
interface DamagedRow {
  readonly noticedAt: number;
  /** When it is tried next. */
  from: number;
}

export class RowMender {
  readonly #context: NodeContext;
  readonly #policies: Policies;
  readonly #damaged: Map<RowKey, DamagedRow> = new Map();
  readonly #underway: Set<RowKey> = new Set();
  #tickAt = 0;
  /** Rows mended since start. */
  mended = 0;

  /** @param policies say how many replicas hold what was acknowledged */
  constructor(context: NodeContext, policies: Policies) {
    this.#context = context;
    this.#policies = policies;
  }

  /** Rows that wait to be mended. */
  get waiting(): number {
    return this.#damaged.size;
  }

  /** A row failed its checksum. @returns false if it is queued already. */
  damaged(rowKey: RowKey): boolean {
    if (this.#damaged.has(rowKey)) return false;
    if (this.#context.n > 1 && this.#damaged.size < keysMax) {
      this.#damaged.set(rowKey, { noticedAt: this.#context.now(), from: 0 });
    }
    return true;
  }

  /** Begins to mend what is queued. */
  tick(now: number): void {
    if (this.#damaged.size === 0 || now < this.#tickAt) return;
    this.#tickAt = now + tickMs;
    for (const [rowKey, damaged] of this.#damaged) {
      if (this.#underway.size >= mendsMax) return;
      if (now >= damaged.from && !this.#underway.has(rowKey)) this.#mend(rowKey, damaged, now);
    }
  }

  #mend(rowKey: RowKey, damaged: DamagedRow, now: number): void {
    const context = this.#context;
    const plan = context.plans.of(rowKeySlot(rowKey));
    if (!plan.selfIsTarget || !context.replica.isDamaged(rowKey)) {
      this.#damaged.delete(rowKey);
      return;
    }
    damaged.from = now + retryMs;
    // All others of the list that reads ask; this node may be an owner by the other list alone.
    const others = plan.replicas.length - (plan.selfIsReplica ? 1 : 0);
    if (plan.remotesLive.length < others) return;
    this.#underway.add(rowKey);
    const heard = (error: unknown, row: Row | undefined, stamp: Stamp): void => {
      this.#underway.delete(rowKey);
      if (error === undefined) this.#replace(rowKey, now - damaged.noticedAt, row, stamp);
    };
    const deadline = now + mendTimeoutMs;
    const policy: Policy = { r: Math.max(1, others), w: Math.min(2, context.n), strict: true };
    const bearable = this.#damagedBearable(rowKey);
    // What waits in a redo record is merged into the mended row. Others may have it waiting since theirs is damaged too.
    const request = {
      ...{ rowKey, plan, policy, deadline, mending: true, damagedBearable: bearable },
      asLeader: true,
    };
    new ReadFlight(context, request, heard).start();
  }

  /** How many of the others may hold the row damaged too. */
  #damagedBearable(rowKey: RowKey): number {
    const w = this.#policies.leastW(rowKeyUserKey(rowKey));
    return Math.max(0, Math.min(w, this.#context.n) - 2);
  }

  /** @param afterMs so long after the damage was noticed the others were asked, milliseconds */
  #replace(rowKey: RowKey, afterMs: number, row: Row | undefined, stamp: Stamp): void {
    const context = this.#context;
    if (isTooFarAhead(context, stamp)) return;
    observeStamp(context, stamp);
    const isOver = afterMs > context.limits.requestTimeoutMs;
    const now = isOver ? Number.POSITIVE_INFINITY : timestampNow(context);
    if (!context.replica.replaceDamaged(rowKey, row, now)) return;
    this.mended++;
    this.#damaged.delete(rowKey);
  }
}
