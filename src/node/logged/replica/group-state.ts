/**
 * The state that a group's log defines besides rows. Every replica derives it from the committed entries. A leader has a
 * second copy in its `Draft`, which includes the uncommitted entries too.
 */

import { assert } from '../../../base/assert.ts';
import { compareReadings, type HlcReading } from '../../../causality/hlc.ts';
import { FlushMarks } from '../../../replica/flush-marks.ts';
import type { ExecutionLane } from '../../execution/dependencies.ts';
import type { GroupsContext } from '../context.ts';
import type { Group, GroupLayout } from '../layout.ts';
import { inOtherLane, type LoanKey, loanKeyOf } from '../loan-key.ts';
import { type Answered, TIME_NONE } from '../messages.ts';
import {
  type Change,
  CONTENT_NONE,
  type Delivery,
  type EntryContent,
  type LoggedWaits,
  type Receipts,
} from './entry.ts';

const noWaits: readonly LoggedWaits[] = [];

type ChangeOf<Type> = Extract<Change, { type: Type }>;

export class GroupState {
  /** The latest time of any entry. */
  time: HlcReading = TIME_NONE;
  /** The last epoch in the log. The group serves the partitions that this epoch gives it, and only at nodes in the same epoch. */
  epoch = 0;
  /** The ids of the groups that may still serve some of those partitions. This group waits until they have released them. */
  awaited: readonly number[] = [];
  /**
   * True if the group has logged the phase `switch` of the membership change in progress. It stays true through a rollback to `copy`,
   * in which the group must wait for releases because the new groups may have served (`leader/state-updater.ts`).
   */
  hasSwitched = false;
  /** The partitions that the group has lent, by loan key. */
  readonly loans: Map<LoanKey, ChangeOf<'lend'>> = new Map();
  /** The deliveries that their recipients have not confirmed, by the id of the recipient, oldest first. */
  readonly deliveries: Map<number, Delivery[]> = new Map();
  /** The pauses of the flushes that are choosing their marks, by id. The group serves nothing while there is one. */
  readonly pauses: Map<number, ChangeOf<'pause'>> = new Map();
  readonly flushes: FlushMarks = new FlushMarks();
  /** The last generation of the change feed in the log. The group executes requests only at nodes that know the same one. */
  feedGeneration = 0;
  /** The blocked clients that the next leader awaits. The list ends when a leader executes requests again, and no checkpoint has it. */
  waits: readonly LoggedWaits[] = noWaits;
  /** For each origin, the receipts of the requests that it may still repeat. */
  readonly receipts: Map<number, Receipts[]> = new Map();

  constructor(checkpoint: EntryContent = CONTENT_NONE) {
    this.apply(checkpoint);
  }

  apply({ time, changes, receipts }: EntryContent): void {
    this.advanceTo(time);
    if (receipts.length > 0) this.waits = noWaits;
    for (const change of changes) this.change(change);
    for (const latest of receipts) {
      const kept = this.receipts.getOrInsertComputed(latest.origin, () => []);
      let count = 0;
      for (const earlier of kept) if (isNeeded(earlier, latest)) kept[count++] = earlier;
      kept[count] = latest;
      kept.length = count + 1;
    }
  }

  advanceTo(time: HlcReading): void {
    if (compareReadings(time, this.time) > 0) this.time = time;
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
        this.deliveries.getOrInsert(change.to, []).push(change);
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
        this.flushes.add([change]);
        return;
      case 'feed':
        assert(change.generation >= this.feedGeneration, 'the generation of the feed does not go back');
        this.feedGeneration = change.generation;
        return;
      case 'waits':
        this.waits = change.keys;
        return;
      case 'forget':
        this.receipts.delete(change.origin);
    }
  }

  /** Returns the content of an entry that would turn an empty state into this one. */
  checkpoint(): EntryContent {
    const { time, epoch, awaited, hasSwitched } = this;
    const loans = Map.groupBy(this.loans.keys(), (loanKey) => this.loans.get(loanKey)!);
    const changes: Change[] = [
      { type: 'epoch', epoch, awaited, hasSwitched },
      ...[...loans].map(([loan, loanKeys]) => ({ ...loan, units: loanKeys })),
      ...this.undelivered,
      ...this.pauses.values(),
      ...this.flushes.list(),
    ];
    if (this.feedGeneration > 0) changes.push({ type: 'feed', generation: this.feedGeneration });
    return { time, changes, receipts: [...this.receipts.values()].flat(), rows: [] };
  }

  get undelivered(): readonly Delivery[] {
    return [...this.deliveries.values()].flat();
  }

  /** True if a handover, a loan, a delivery or a pause is unfinished. Only a leader can finish it, even if no client waits. */
  get needsLeader(): boolean {
    return this.awaited.length + this.loans.size + this.deliveries.size + this.pauses.size > 0;
  }

  /**
   * Returns true if the group is not paused, and the node's epoch, flush marks and generation of the feed are those of the log.
   * A replica serves requests only then. All three also spread by gossip, and would otherwise take effect at a different position of
   * the log on each replica.
   */
  isCurrentAt({
    topology,
    policies,
    replica: { flushes },
  }: Pick<GroupsContext, 'topology' | 'policies' | 'replica'>): boolean {
    if (this.epoch !== topology.epoch || this.pauses.size > 0) return false;
    return this.feedGeneration === policies.feed.generation && this.flushes.equals(flushes);
  }

  /**
   * Returns whether `group` may execute requests for a slot that it owns in its epoch.
   * - `served`: it may. That includes a partition which the group has lent to itself.
   * - `lent`: the wide leader executes the requests.
   * - `awaited`: the requests must wait, until the previous owner has released the partition or a loan of an earlier epoch
   *   has ended.
   */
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
    // A loan from before the cluster had sites covers the keys of both lanes, so the other lane's loan key is checked too.
    for (const loan of [this.loans.get(loanKey), this.loans.get(inOtherLane(loanKey))])
      if (loan !== undefined && loan.to !== group.id && loan.epoch < this.epoch) return 'awaited';
    return (this.loans.get(loanKey)?.to ?? group.id) === group.id ? 'served' : 'lent';
  }
}

/** Returns true if the origin has not acknowledged all of these receipts, and so may still repeat one of their requests. */
function isNeeded({ lowest, highest }: Receipts, { floor, open }: Answered): boolean {
  return highest >= floor || open.some((number) => lowest <= number && number <= highest);
}
