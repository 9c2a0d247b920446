/**
 * Delays reads at a replica that has accepted a consensus record and not applied it yet. The record may be
 * committed and its client answered, so a read quorum must not miss it. Linearizable reads are refused instead.
 * See "Reads" in docs/internals/consensus.md.
 *
 * COMMIT normally follows within a round trip. If it does not, the replica asks the slot's leader for a new
 * record. Without a majority, the read proceeds on the applied rows, so that the key stays available.
 */

import type { PlanCache } from '../../coordinator/plan.ts';
import type { ConsensusLog } from '../../replica/consensus-log.ts';
import type { RecordId } from '../../replica/consensus-record.ts';
import type { Replica } from '../../replica/replica.ts';
import { WIDE_KEY, WIDE_SLOT } from '../../ring/slots.ts';
import { type RowKey, rowKeyOf, rowKeySlot } from '../../rows/key.ts';
import type { NodeLimits } from '../api/options.ts';

/** The subset of `NodeContext` that this file uses. */
interface UnappliedContext {
  readonly records: ConsensusLog;
  readonly replica: Replica;
  readonly plans: PlanCache;
  readonly limits: NodeLimits;
  now(): number;
}

/** How long a read waits for COMMIT before it asks for a new record, in milliseconds. */
const finishAfterMs = 50;
const finishingMax = 64;

interface Wait {
  readonly rowKey: RowKey;
  /** The slot of the record: the key's own, or `WIDE_SLOT`. */
  readonly slot: number;
  /** The record that was unapplied when the read arrived. Later ones are concurrent with the read. */
  readonly record: RecordId | undefined;
  /** Monotonic milliseconds. */
  readonly until: number;
  finishAt: number;
  readonly proceed: () => void;
}

export class UnappliedRecords {
  readonly #context: () => UnappliedContext;
  #waits: Wait[] = [];
  /** The slots for which a new record has been requested. */
  readonly #finishing: Set<number> = new Set();
  /** Asks the key's leader to commit a record that supersedes the slot's untruncated one. */
  finishRecord: (rowKey: RowKey, done: (hasLeader: boolean) => void) => void = (_, done) => done(false);

  constructor(context: () => UnappliedContext) {
    this.#context = context;
  }

  get isIdle(): boolean {
    return this.#waits.length === 0;
  }

  /** Calls `proceed` once the key's local row reflects the records that this replica has accepted so far. */
  afterKey(rowKey: RowKey, proceed: () => void): void {
    const { records, limits, now } = this.#context();
    const slot = rowKeySlot(rowKey);
    const until = now() + limits.requestTimeoutMs * 0.75;
    if (records.unappliedWith(rowKey, WIDE_SLOT) === undefined || slot === WIDE_SLOT)
      this.#wait(rowKey, slot, until, proceed);
    else this.#wait(rowKey, WIDE_SLOT, until, () => this.#wait(rowKey, slot, until, proceed));
  }

  #wait(rowKey: RowKey, slot: number, until: number, proceed: () => void): void {
    const { records, now } = this.#context();
    const record = records.unappliedWith(rowKey, slot);
    const wait = { rowKey, slot, record, until, finishAt: now() + finishAfterMs, proceed };
    if (this.#isOver(wait)) proceed();
    else this.#waits.push(wait);
  }

  /**
   * Like `afterKey`, for all keys of the slots that `includes` selects. It also waits for the write batch with
   * the applied rows, because scans read storage directly.
   */
  afterSlots(includes: (slot: number) => boolean, proceed: () => void): void {
    const { records, replica } = this.#context();
    const keys = [...records.superseded.keys(), ...records.unstoredKeys()].filter((rowKey) =>
      includes(rowKeySlot(rowKey)),
    );
    let left = keys.length + 1;
    const one = (): void => {
      if (--left === 0) proceed();
    };
    for (const rowKey of keys) this.afterKey(rowKey, () => replica.read(rowKey, { local: one }));
    one();
  }

  #isOver({ rowKey, slot, record }: Wait): boolean {
    const { records, plans } = this.#context();
    const isApplied = record === undefined || records.hasAppliedSince(slot, record);
    if (isApplied && !records.superseded.has(rowKey)) return true;
    const { remotesLive, selfIsReplica, replicas } = plans.of(slot);
    return 2 * (remotesLive.length + (selfIsReplica ? 1 : 0)) <= replicas.length;
  }

  #release(isReleased: (wait: Wait) => boolean): void {
    const waits = this.#waits;
    this.#waits = [];
    for (const wait of waits) {
      if (isReleased(wait)) wait.proceed();
      else this.#waits.push(wait);
    }
  }

  endIteration(): void {
    if (!this.isIdle) this.#release((wait) => this.#isOver(wait));
  }

  tick(now: number): void {
    if (this.isIdle) return;
    this.#release((wait) => now >= wait.until || this.#isOver(wait));
    const { records } = this.#context();
    for (const wait of [...this.#waits]) {
      const { slot } = wait;
      if (now < wait.finishAt || this.#finishing.has(slot) || this.#finishing.size >= finishingMax) continue;
      // Superseded keys are resolved by `SupersededWrites`.
      if (wait.record === undefined || records.hasAppliedSince(slot, wait.record)) continue;
      wait.finishAt = now + finishAfterMs;
      this.#finishing.add(slot);
      this.finishRecord(slot === WIDE_SLOT ? rowKeyOf(WIDE_KEY) : wait.rowKey, (hasLeader) => {
        this.#finishing.delete(slot);
        if (!hasLeader) this.#release((other) => other.slot === slot);
      });
    }
  }
}
