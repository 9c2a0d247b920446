/** What the replicas, leaders and streams of one node share. */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { HlcReading } from '../../causality/hlc.ts';
import type { Ballot } from '../../log/messages.ts';
import type { Random } from '../../ports/random.ts';
import type { Storage } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { FlushMark } from '../../replica/flush-marks.ts';
import type { LaneScope } from '../../wire/messages.ts';
import type { UpdateDone, UpdateReply } from '../api/api.ts';
import type { Operation } from '../execution/operation.ts';
import type { GroupsContext } from './context.ts';
import type { LoggedLane } from './dependencies.ts';
import type { Elections } from './elections.ts';
import type { FeedRange } from './feed/stored-feed.ts';
import type { Group, GroupLayout } from './layout.ts';
import { type LoanKey, laneOf, partitionOf } from './loan-key.ts';
import type { Answer, RequestMessage } from './messages.ts';
import type { FallbackRecord } from './origin/fallback-record.ts';

/**
 * What an owner reports to the wide leader when it recalls a loan: the epoch of the loan, the owner's own requests for the partition
 * since its last report, and a number that changes whenever a row of the partition reaches the owner outside its log.
 */
export type LoanReport = readonly [loanKey: LoanKey, epoch: number, requests: number, unloggedChange: number];

/** A key whose blocked clients are on their way to its next leader, with the `since` of each (`leader/moving-waits.ts`). */
export type MovingKey = readonly [loanKey: LoanKey, key: Uint8Array, waits: readonly number[]];

/**
 * The reply to `lend`: the index of the entry that records the loans, the owner's recent requests for each partition, the rows that
 * the wide leader asked for, as `fetch` returns them, the owner's flush marks, and the blocked clients. Those are absent if either
 * node has protocol 10. `arriving` lists the partitions that were not lent already.
 */
export type LendReply = readonly [
  index: number,
  requests: readonly number[],
  rows: UpdateReply,
  flushes: UpdateReply,
  moving?: readonly [arriving: readonly LoanKey[], keys: readonly MovingKey[]],
];

/** The leading null tells it from a list of flush marks. */
export type ReleaseReply = readonly [tag: null, flushes: UpdateReply, moving: readonly MovingKey[]];

/** Takes the place of a partition's requests in a `LendReply`, if the owner has not lent it. */
export const DECLINED = -1;

/** A loan that the wide leader has stopped using. The delivery that names it contains the last rows that were written under it. */
export type ReturnedLoan = readonly [loanKey: LoanKey, id: number];

/** The requests that groups and origins send to a leader. `leader/control.ts` executes them. */
export type Control =
  /**
   * Waits until a majority has stored the rows of the entry `index`, by default the log's last, and until `count` members have, or all
   * live ones if they are fewer. Replies with the number that have, which the caller must check.
   */
  | {
      readonly type: 'settle';
      readonly index?: number;
      readonly count: number;
      /** The leader first waits until its log has reached this epoch. */
      readonly epoch?: number;
      /** The leader also waits until these groups have its borrowed rows up to `index`. The default is all groups that can commit. */
      readonly owners?: readonly number[] | undefined;
      /** The leader also waits for all live members that can store and are not slow, but for no owner that cannot commit. */
      readonly awaitsPromptMembers?: boolean;
    }
  /**
   * The wide leader asks an owner to stop serving some partitions, and to lend them to group `to`. The owner replies with a
   * `LendReply` or, to a request without an `id`, with the index of the entry that records the loans.
   */
  | {
      readonly type: 'lend';
      /** The field has this name on the wire and in stored entries. */
      readonly units: readonly LoanKey[];
      readonly to: number;
      readonly epoch: number;
      /** A random number, by which a delivery can return these loans. */
      readonly id?: number | undefined;
      /** The flushes that the wide leader knows. If it is set, the owner also returns rows, which saves a `fetch`. */
      readonly flushes?: readonly FlushMark[] | undefined;
      /** So many of the last partitions are borrowed ahead. The owner declines those for which it would have to wait. */
      readonly ahead?: number | undefined;
    }
  /**
   * An owner asks the wide leader to return its partitions. The wide leader replies with one of `RECALLED` for each loan, and from
   * protocol 11 on with the list of `MovingKey` after those.
   */
  | {
      readonly type: 'recall';
      readonly loans: readonly LoanReport[];
      readonly owner: number;
      readonly epoch: number;
    }
  /**
   * A group passes rows that it has committed to another group: the rows of a borrowed partition or, with `isCopy`, those of a
   * moving one. The recipient logs them, and replies with the index of that entry.
   */
  | {
      readonly type: 'deliver';
      readonly isCopy: boolean;
      readonly returned?: readonly ReturnedLoan[] | undefined;
      /** The sender's flush marks, if one of its transactions has flushed a partition of the recipient. */
      readonly flushes?: readonly FlushMark[] | undefined;
      /** The time of the sender's log, if it returns loans while the change feed is on. The owner's later records must follow it. */
      readonly time?: HlcReading | undefined;
    }
  /**
   * The wide leader asks an owner for the rows of lent keys. The owner returns them only if it has applied the entry `index` and
   * knows no flush beyond `flushes`, because the wide leader would otherwise compute with outdated rows.
   */
  | {
      readonly type: 'fetch';
      readonly index: number;
      readonly epoch: number;
      readonly flushes: readonly FlushMark[];
    }
  /**
   * Group `to` is about to take over partitions, and waits until their previous owner has stopped serving them and has delivered
   * their rows. Both groups would otherwise serve the same keys. The previous owner replies with its flush marks. From protocol 11 on,
   * it replies with a `ReleaseReply` if blocked clients move too.
   */
  | { readonly type: 'release'; readonly to: number; readonly epoch: number }
  /** Raises the group's time to `atLeast`, and replies with that time and its rows of the change feed up to it (`feed/feed-control.ts`). The reply to `feed-end` waits for a confirmation of the ballot. */
  | {
      readonly type: 'changes' | 'feed-end';
      readonly epoch: number;
      readonly generation: number;
      readonly atLeast: HlcReading;
      /** Without it, the reply has no rows. */
      readonly range: FeedRange | undefined;
    }
  /** See `row-lookups.ts`. */
  | { readonly type: 'look-up' }
  // The other requests order a flush that is not a transaction (`origin/flush.ts`).
  /** Waits until the group is not paused, so that overlapping flushes cannot starve its requests. */
  | { readonly type: 'await-resume' }
  /** Stops the group from executing requests until `resume` or the timeout, so that a flush can have one place in all logs. */
  | { readonly type: 'pause'; readonly id: number; readonly timeoutMs: number }
  /**
   * Ends the pause, and logs the flush mark if there is one. Replies 1 if the group was still paused and the mark is above its last
   * write. Otherwise the flush may have missed a write that preceded it, and its outcome is unknown.
   */
  | {
      readonly type: 'resume';
      readonly id: number;
      readonly database?: number | undefined;
      readonly mark?: ByteString;
    }
  /** The leader chooses a flush mark that is later than `above` and than all its writes, logs it, and replies with it. */
  | { readonly type: 'flush'; readonly database?: number | undefined; readonly above: ByteString };

export interface ControlOptions {
  readonly timeoutMs?: number;
  /** The rows of `deliver`, or the keys of `fetch` and `lend`. */
  readonly rows?: Uint8Array;
}

/** How much of its group's log a `GroupReplica` has in its rows. */
export interface ReplicaProgress {
  readonly isComplete: boolean;
  readonly applied: number;
  readonly state: { isCurrentAt(context: GroupsContext): boolean };
}

/** Why a live replica does not count towards a majority: it may have lost data and cannot vote yet, or its writes fail. */
export type Inability = 'lost-data' | 'storage-full';

/** A part that acts at the end of an event-loop iteration. */
export interface Scheduled {
  isScheduled: boolean;
  /** Runs before the iteration's write batch is submitted. */
  run(): void;
  /** Runs after the write batch is submitted. An engine that needs no fsync has stored it by then. Only members of groups have it. */
  send?(): void;
}

/** Sends a message to a member, which may be this node. `messenger.ts` implements it. */
export interface GroupMessages {
  sendFind(to: NodeId, group: Group, suspected: Ballot): void;
  sendRequests(to: NodeId, group: Group, batch: RequestMessage): void;
  sendAnswer(to: NodeId, groupId: number, answer: Answer): void;
}

export interface Environment {
  readonly context: GroupsContext;
  readonly storage: Storage;
  readonly random: Random;
  readonly layout: GroupLayout;
  readonly messenger: GroupMessages;
  readonly elections: Elections;
  readonly fallbacks: FallbackRecord;
  /** Set while the node converts the data of an earlier release. Its replicas then neither vote nor acknowledge entries. */
  readonly isSuspended: boolean;
  /** The number of groups that this node leads. */
  leaderships: number;
  /** The bytes of the applied entries that this node's replicas keep for members that lack them (`replica/retention.ts`). */
  retainedBytes: number;
  /** False until a new process has warmed up (`warm-up.ts`). Until then, no healthy leader transfers its leadership to this node. */
  readonly isWarm: boolean;
  /** Set by the simulation. Called when a request leaves its log for lack of a majority, for plain quorums or another site. */
  readonly onFallback?: ((lane: LoggedLane, operation: Operation) => void) | undefined;
  /** Without sites, both scopes name the same lane. */
  lane(scope: LaneScope): LoggedLane;
  schedule(part: Scheduled): void;
  /** Returns this node's replica of a group, if it is a member. */
  replicaOf(group: Group): ReplicaProgress | undefined;
  /** Sends a `Control` request to a group's leader, which may be this node, and again to the next one if the leader changes. */
  control(group: Group, control: Control, done: UpdateDone, options?: ControlOptions): void;
  /** Returns what a member, which may be this node, has last reported about its replica. */
  inabilityOf(node: NodeId, group: Group): Inability | undefined;
  /** Returns true if a member has reported a lost disk whose rows it has not fetched yet. It may already vote again. */
  hasLostDisk(node: NodeId, group: Group): boolean;
  /** See `LeaderDirectory.isRefusing`. */
  isRefusing(group: Group): boolean;
  /** See `LostMajorities.refusal`. */
  refusalOf(group: Group): CodedError | undefined;
  /** Anti-entropy; see `RepairHandler.compare`. */
  compare(partition: number, peer: NodeId, done: (error: CodedError | undefined) => void): void;
}

/** Returns the round trip that messages to a group's members may take, in milliseconds; 0 within this node's site. */
export function roundTripMsOf({ topology, self, interSiteRoundTripMs }: GroupsContext, group: Group): number {
  const isNear = !group.isStretched && topology.siteOf(group.members[0]!) === topology.siteOf(self);
  return isNear ? 0 : interSiteRoundTripMs;
}

export function liveCountOf({ links }: Pick<GroupsContext, 'links'>, { candidates }: Group): number {
  let count = 0;
  for (const id of candidates) if (links.isLive(id)) count++;
  return count;
}

/** Returns true if a member, which may be this node, is clearly slower than a quorum of the others. */
export function isSlowIn(
  { links, now }: Pick<GroupsContext, 'links' | 'now'>,
  group: Group,
  id: NodeId,
): boolean {
  return links.slow.isSlowAmong(id, group.candidates, group.quorum, now());
}

/** Returns how long a quorum of the other members takes to answer, in milliseconds. Timeouts for the member `id` grow with it. */
export function usualDelayMsOf(
  { links, limits, now }: Pick<GroupsContext, 'links' | 'limits' | 'now'>,
  group: Group,
  id: NodeId,
): number {
  return Math.min(limits.silenceMaxMs, links.slow.delayMsWithout(id, group.candidates, group.quorum, now()));
}

/** Returns true if a majority of a group is live, and none of those has reported an inability. */
export function mayCommit(environment: Environment, group: Group): boolean {
  const { links } = environment.context;
  const able = group.candidates.filter(
    (member) => links.isLive(member) && environment.inabilityOf(member, group) === undefined,
  );
  return able.length >= group.quorum;
}

/** Returns true if group `to` owns a partition in this node's epoch, and has got it from group `from`. */
export function isHandedOver(environment: Environment, loanKey: LoanKey, from: number, to: number): boolean {
  const { plans, topology } = environment.lane(laneOf(loanKey));
  const plan = plans.of(topology.read.firstSlotOf(partitionOf(loanKey)));
  return environment.layout.ownerOf(plan)?.id === to && environment.layout.mirrorOf(plan)?.id === from;
}
