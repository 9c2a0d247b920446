/** What a group's log says besides rows. Every replica derives it from the committed entries, and a leader from all. */

import { assert } from '../../../base/assert.ts';
import { byteString, bytesOf } from '../../../base/bytes.ts';
import type { HlcReading } from '../../../causality/hlc.ts';
import { FlushMarks } from '../../../replica/flush-marks.ts';
import { compareMarks } from '../../cluster/identity/identity.ts';
import type { ExecutionLane } from '../../execution/dependencies.ts';
import type { GroupsContext } from '../context.ts';
import type { Group, GroupLayout } from '../layout.ts';
import { inOtherLane, type LoanKey, loanKeyOf } from '../loan-key.ts';
import type { Answered } from '../messages.ts';
import { TIME_NONE } from '../messages.ts';
import type { Change, Delivery, EntryContent, Receipts } from './entry.ts';
import { CONTENT_NONE } from './entry.ts';

type ChangeOf<Type> = Extract<Change, { type: Type }>;

export class GroupState {
  /** The latest time of any entry. */
  time: HlcReading = TIME_NONE;
  /** The group serves the partitions that this epoch's table gives it, and only at nodes in the same epoch. */
  epoch = 0;
  /** The groups that may still serve some of those. */
  awaited: readonly number[] = [];
  /** The group has logged a `switch` of the change in progress. */
  hasSwitched = false;
  /** The lent partitions (`loanKeyOf`). */
  readonly loans: Map<LoanKey, ChangeOf<'lend'>> = new Map();
  /** The undelivered rows by recipient, oldest first. */
  readonly deliveries: Map<number, Delivery[]> = new Map();
  /** The flushes that are choosing their mark. The group serves nothing meanwhile. */
  readonly pauses: Map<number, ChangeOf<'pause'>> = new Map();
  readonly flushes: FlushMarks = new FlushMarks();
  /** By origin: the results that it may still ask for. */
  readonly receipts: Map<number, Receipts[]> = new Map();
  /** The sum of both `FlushMarks.changes` when the marks were last found equal. */
  #flushesEqualAt = 0;

  constructor(checkpoint: EntryContent = CONTENT_NONE) {
    this.apply(checkpoint);
  }

  apply({ time, changes, receipts }: EntryContent): void {
    this.advanceTo(time);
    for (const change of changes) this.change(change);
    for (const latest of receipts) {
      const kept = this.receipts.get(latest.origin)?.filter((earlier) => isNeeded(earlier, latest)) ?? [];
      kept.push(latest);
      this.receipts.set(latest.origin, kept);
    }
  }

  advanceTo(time: HlcReading): void {
    if (compareMarks(time, this.time) > 0) this.time = time;
  }

  change(change: Change): void {
    switch (change.type) {
      case 'epoch':
        assert(change.epoch >= this.epoch, 'the epoch of a group does not go back');
        ({ epoch: this.epoch, awaited: this.awaited, hasSwitched: this.hasSwitched } = change);
        return;
      case 'acquire':
        this.awaited = this.awaited.filter((id) => id !== change.from);
        return;
      case 'lend':
        for (const loanKey of change.units) this.loans.set(loanKey, change);
        return;
      case 'reclaim':
        for (const loanKey of change.units) this.loans.delete(loanKey);
        return;
      case 'send': {
        const queue = this.deliveries.get(change.to) ?? [];
        queue.push(change);
        this.deliveries.set(change.to, queue);
        return;
      }
      case 'delivered': {
        const queue = this.deliveries.get(change.to);
        assert(queue !== undefined && queue.length >= change.count, 'only sent rows are delivered');
        queue.splice(0, change.count);
        if (queue.length === 0) this.deliveries.delete(change.to);
        return;
      }
      case 'pause':
        this.pauses.set(change.id, change);
        return;
      case 'resume':
        this.pauses.delete(change.id);
        return;
      case 'flush':
        this.flushes.raise(bytesOf(change.mark), change.database);
        return;
      case 'forget':
        this.receipts.delete(change.origin);
    }
  }

  /** Returns the content of an entry that leads from an empty state to this one. */
  checkpoint(): EntryContent {
    const { time, epoch, awaited, hasSwitched } = this;
    const loans = Map.groupBy(this.loans.keys(), (loanKey) => this.loans.get(loanKey)!);
    const changes: Change[] = [
      { type: 'epoch', epoch, awaited, hasSwitched },
      ...[...loans].map(([loan, loanKeys]) => ({ ...loan, units: loanKeys })),
      ...this.undelivered,
      ...this.pauses.values(),
      ...flushesBeyond(this.flushes, new FlushMarks()),
    ];
    return { time, changes, receipts: [...this.receipts.values()].flat(), rows: [] };
  }

  get undelivered(): readonly Delivery[] {
    return [...this.deliveries.values()].flat();
  }

  /** True if the group waits for something that only its leader can bring about. */
  get needsLeader(): boolean {
    return this.awaited.length + this.loans.size + this.deliveries.size + this.pauses.size > 0;
  }

  /**
   * Returns true if the node's epoch and flush marks are those of the log. Both also spread by gossip, and would
   * otherwise take effect at different points of the log on different replicas.
   */
  isCurrentAt({ topology, replica: { flushes } }: Pick<GroupsContext, 'topology' | 'replica'>): boolean {
    if (this.epoch !== topology.epoch || this.pauses.size > 0) return false;
    const changes = flushes.changes + this.flushes.changes;
    if (changes === this.#flushesEqualAt) return true;
    if (flushesBeyond(flushes, this.flushes).length + flushesBeyond(this.flushes, flushes).length > 0)
      return false;
    this.#flushesEqualAt = changes;
    return true;
  }

  /** Returns whether `group` may execute requests for a slot that its epoch's table gives it. */
  accessTo(
    lane: ExecutionLane,
    slot: number,
    group: Group,
    layout: GroupLayout,
  ): 'served' | 'lent' | 'awaited' {
    if (this.awaited.length > 0 && this.awaited.includes(layout.mirrorOf(lane.plans.of(slot))?.id ?? 0))
      return 'awaited';
    if (this.loans.size === 0) return 'served';
    const loanKey = loanKeyOf(lane, slot);
    // A loan from before the first site covers the keys of both lanes.
    for (const loan of [this.loans.get(loanKey), this.loans.get(inOtherLane(loanKey))])
      if (loan !== undefined && loan.to !== group.id && loan.epoch < this.epoch) return 'awaited';
    return (this.loans.get(loanKey)?.to ?? group.id) === group.id ? 'served' : 'lent';
  }
}

function isNeeded({ lowest, highest }: Receipts, { floor, open }: Answered): boolean {
  return highest >= floor || open.some((number) => lowest <= number && number <= highest);
}

/** Returns the changes that would raise the marks `known` to `marks`. */
export function flushesBeyond(marks: FlushMarks, known: FlushMarks): ChangeOf<'flush'>[] {
  return [{ database: undefined, timestamp: marks.least }, ...marks.above]
    .filter(({ timestamp, database }) => known.wouldRaise(timestamp, database))
    .map(({ timestamp, database }) => ({ type: 'flush', database, mark: byteString(timestamp) }));
}
