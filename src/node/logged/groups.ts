/**
 * The node's replicated logs: a `GroupMember` for each replica set that it belongs to, and the `Router` of its own requests.
 * It passes messages, ticks and epochs to them. docs/internals/consensus.md describes the protocol.
 */

import type { ByteReader, ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { ownerOf } from '../../log/messages.ts';
import type { Policy } from '../../policy/policy.ts';
import type { Random } from '../../ports/random.ts';
import type { Storage } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import { SLOT_COUNT, slotOf } from '../../ring/slots.ts';
import type { RowKey } from '../../rows/key.ts';
import { rowKeySlot } from '../../rows/key.ts';
import type { Timestamp } from '../../rows/row.ts';
import type { LaneScope, LogProgress } from '../../wire/messages.ts';
import { FAMILY_GROUPS } from '../../wire/messages.ts';
import type { FlushDone, RequestOptions, UpdateDone } from '../api/api.ts';
import type { ReadOptions } from '../api/large-values.ts';
import type { ReadBarrier } from '../api/read-barrier.ts';
import type { LogsStatus } from '../api/status.ts';
import type { FamilyHandler } from '../cluster/peers/handler.ts';
import type { Link } from '../cluster/peers/link.ts';
import type { Lane } from '../cluster/sites/lane.ts';
import { isHomeElsewhere } from '../cluster/sites/site-choice.ts';
import type { Operation } from '../execution/operation.ts';
import type { GroupsContext } from './context.ts';
import type { LoggedLane } from './dependencies.ts';
import { Elections } from './elections.ts';
import type { Control, ControlOptions, Environment, Inability, Scheduled } from './environment.ts';
import { mayCommit } from './environment.ts';
import { GroupMember } from './group-member.ts';
import { groupStatusOf } from './group-status.ts';
import type { Group } from './layout.ts';
import { GroupLayout } from './layout.ts';
import { LeaderDirectory } from './leader-directory.ts';
import { loanKeyOf } from './loan-key.ts';
import { Messenger } from './messenger.ts';
import { FallbackRecord } from './origin/fallback-record.ts';
import { type CommitFlush, flushGroups } from './origin/flush.ts';
import { Router } from './origin/router.ts';
import { settleGroups } from './origin/settle.ts';
import type { Stream } from './origin/stream.ts';
import { progressOf } from './progress.ts';
import type { Incompleteness } from './replica/completion.ts';
import type { GroupReplica } from './replica/group-replica.ts';
import { deleteUnusedRecords } from './replica/log-store.ts';
import type { LogTail } from './unapplied.ts';
import {
  ApplyBarriers,
  flushesWithRowsOf,
  oldestTimeOf,
  unappliedRowsOf,
  undeliveredRowsOf,
} from './unapplied.ts';
import { WarmUp } from './warm-up.ts';

/** Members without work in progress get a tick only so often, in milliseconds. */
const slowTickMs = 50;
/** A status is not settled once a log has had unstable entries, and no progress, for so many milliseconds. */
const stalledMs = 1000;

export interface GroupsDependencies
  extends Pick<Environment, 'context' | 'storage' | 'random' | 'lane' | 'compare'> {
  /** Schedules the end of the event-loop iteration. */
  readonly wake: () => void;
}

export class Groups implements Environment, FamilyHandler {
  readonly family: number = FAMILY_GROUPS;
  readonly context: GroupsContext;
  readonly storage: Storage;
  readonly random: Random;
  readonly lane: Environment['lane'];
  readonly compare: Environment['compare'];
  readonly members: Map<number, GroupMember> = new Map();
  readonly directory: LeaderDirectory = new LeaderDirectory(this);
  readonly messenger: Messenger;
  readonly elections: Elections;
  readonly fallbacks: FallbackRecord;
  layout: GroupLayout;
  /** While it is set, this node neither votes nor takes entries. */
  isSuspended = false;
  leaderships = 0;
  retainedBytes = 0;
  onFallback: Environment['onFallback'] = undefined;
  readonly #wake: () => void;
  readonly #router: Router;
  readonly #warmUp: WarmUp;
  /** The parts that wait for `run`, and those that have had it. */
  #scheduled: Scheduled[] = [];
  #sending: Scheduled[] = [];
  #isEndingIteration = false;
  readonly #active: Set<GroupMember> = new Set();
  readonly #barriers: ApplyBarriers = new ApplyBarriers(this);
  #slowTickAt = 0;
  #isLoaded = false;
  /** The last epoch for which `hasApplied` is known to hold. */
  #appliedEpoch = 0;

  constructor({ context, storage, random, lane, compare, wake }: GroupsDependencies) {
    this.context = context;
    this.storage = storage;
    this.random = random;
    this.lane = lane;
    this.compare = compare;
    this.#wake = wake;
    this.elections = new Elections(context.log);
    this.fallbacks = new FallbackRecord(context);
    this.layout = new GroupLayout(context.topology);
    this.#router = new Router(this, ({ id }) => this.members.get(id)?.replica);
    this.messenger = new Messenger(this, this.#router);
    this.#warmUp = new WarmUp(context);
  }

  get #replicas(): readonly GroupReplica[] {
    return [...this.members.values()].map(({ replica }) => replica);
  }

  replicaOf({ id }: Group): GroupReplica | undefined {
    return this.members.get(id)?.replica;
  }

  #replicaOf(lane: Lane, slot: number): GroupReplica | undefined {
    return this.members.get(this.layout.ownerOf(lane.plans.of(slot))?.id ?? 0)?.replica;
  }

  // Startup, data loss and epochs.

  /** Reads the logs. A damaged one is data loss, so call it before the disk check. */
  load(): void {
    this.#isLoaded = true;
    this.#addMembers(false);
    this.fallbacks.load();
    if (this.#replicas.some(({ wasDamaged }) => wasDamaged)) this.context.replica.isMetadataIntact = false;
  }

  /** Call it once the identity is loaded. */
  start(): void {
    // The process may have ended between recording a loss and storing its effect on a log.
    const { identity, readiness } = this.context;
    for (const replica of this.#replicas) {
      const isMissing = !replica.isStored && readiness.reason === 'lost';
      if (replica.storedGeneration !== identity.opened.generation || replica.wasDamaged || isMissing)
        replica.lostData(false);
    }
    this.#deleteUnusedRecords();
    this.#scheduleAll();
  }

  /** @param isOnlyTail a power cut has taken the last writes, and nothing else */
  lostData(isOnlyTail: boolean): void {
    // During a membership change, the last writes may have been copied rows, which no log would send again.
    for (const replica of this.#replicas)
      replica.lostData(isOnlyTail && this.context.topology.phase === 'steady');
    this.#deleteUnusedRecords();
    this.#scheduleAll();
  }

  /** Marks all replicas incomplete, with the open write batch. */
  markIncomplete(cause: Incompleteness = 'lacks-entries'): void {
    for (const replica of this.#replicas) {
      replica.markIncomplete(cause);
      replica.save();
    }
  }

  /** Makes this node's replicas incomplete, because writes around the log may have missed them. The node stays ready. */
  markUnverified(): void {
    this.markIncomplete('unverified');
  }

  #addMembers(isNew: boolean): void {
    for (const group of this.layout.groups.values()) {
      if (!group.members.includes(this.context.self) || this.members.has(group.id)) continue;
      const member = new GroupMember(this, group, isNew);
      this.members.set(group.id, member);
      if (isNew && this.context.readiness.reason === 'lost') member.replica.lostData(false);
    }
  }

  #deleteUnusedRecords(): void {
    deleteUnusedRecords(
      this.storage,
      this.context.replica,
      (id, key) => this.members.get(id)?.replica.uses(key) === true,
    );
  }

  /** Call it as soon as the plans follow a new epoch. */
  adoptTopology(): void {
    const { size } = this.members;
    this.layout = new GroupLayout(this.context.topology);
    for (const [id, member] of this.members) {
      const group = this.layout.groups.get(id);
      if (group !== undefined) member.replica.setGroup(group);
      else if (this.members.delete(id)) {
        this.#active.delete(member);
        member.retire();
      }
    }
    const isAnyRetired = this.members.size < size;
    if (this.#isLoaded) this.#addMembers(true);
    if (isAnyRetired) this.#deleteUnusedRecords();
  }

  topologyChanged(): void {
    // A disk that has lost epochs has also lost the partitions that it gained in them.
    if (this.context.readiness.reason === 'lost') this.markIncomplete();
    this.#router.topologyChanged();
    this.directory.invalidate();
    this.#scheduleAll();
    this.#slowTickAt = 0;
  }

  /** Calls `done` once the owners of a moving partition send its new rows here, and a majority has all earlier ones. */
  beforeCopy(partition: number, done: (error: CodedError | undefined) => void): void {
    const { epoch, read, hasSites } = this.context.topology;
    const scopes: LaneScope[] = hasSites ? ['cluster', 'site'] : ['cluster'];
    const settle = (error?: CodedError): void => {
      const scope = scopes.pop();
      if (scope === undefined || error !== undefined) {
        done(error);
        return;
      }
      const plan = this.lane(scope).plans.of(read.firstSlotOf(partition));
      const owner = plan.otherMask === 0 ? undefined : this.layout.ownerOf(plan);
      if (owner === undefined || owner.candidates.length === 0) settle();
      else this.control(owner, { type: 'settle', count: 1, epoch }, settle);
    };
    settle();
  }

  /** True if this node's groups have done their part of the epoch, so that the next may begin. */
  get isSettled(): boolean {
    const { epoch } = this.context.topology;
    const isSettled = ({ group, state, isComplete, log, epochIndex }: GroupReplica): boolean =>
      !group.isChanging ||
      (state.epoch === epoch &&
        state.awaited.length === 0 &&
        log.storedApplied >= epochIndex &&
        isComplete &&
        state.undelivered.every((delivery) => delivery.epoch === epoch));
    if (!this.#replicas.every(isSettled)) return false;
    this.#appliedEpoch = epoch;
    return this.needsNoReceipts;
  }

  /**
   * Returns true if the groups that give up partitions have stored the rows of all entries before that of a `copy` epoch.
   * @param epoch the current one or, at startup, the stored one
   */
  hasApplied(epoch: number): boolean {
    const { topology } = this.context;
    const isCurrent = epoch === topology.epoch;
    // The groups that give up partitions delete their logs after `switch`, so nothing can be known about an older epoch.
    if (!isCurrent && (topology.phase !== 'switch' || topology.epoch > epoch + 1)) return false;
    const hasApplied = ({ group, state, log, epochIndex, isComplete }: GroupReplica): boolean =>
      !(isCurrent ? group.isChanging && group.isOwner : group.isMirror) ||
      (isComplete && state.epoch >= epoch && log.storedApplied >= epochIndex);
    return this.#appliedEpoch === epoch || this.#replicas.every(hasApplied);
  }

  /** True if no request of this node is at a group that retires, whose receipts are deleted with its log. */
  get needsNoReceipts(): boolean {
    const needsReceipts = ({ search, requests, parked }: Stream): boolean =>
      !search.group.isOwner &&
      [...requests.values(), ...parked.requests.values()].some(
        ({ operation }) => operation.operation !== 'deliver',
      );
    return (
      this.context.topology.phase !== 'switch' || ![...this.#router.streams.values()].some(needsReceipts)
    );
  }

  /** See `Router.drain`. */
  drain(): void {
    this.#router.drain();
  }

  stop(): void {
    for (const { leader } of this.members.values()) leader?.stop();
    this.#router.stop();
    this.fallbacks.save();
  }

  /** While the node drains, the groups that it leads and another member could take over. */
  get leadershipsToTransfer(): number {
    if (!this.lane('cluster').admission.isDrained || this.context.inFlight.closed) return 0;
    return [...this.members.values()].filter((member) => member.hasSuccessor).length;
  }

  // The event loop.

  schedule(part: Scheduled): void {
    if (part.isScheduled) return;
    part.isScheduled = true;
    if (this.#scheduled.push(part) === 1 && !this.#isEndingIteration) this.#wake();
  }

  #scheduleAll(): void {
    for (const member of this.members.values()) this.schedule(member);
  }

  /** Call it before the iteration's write batch is submitted. Members run last, so that one entry holds all requests. */
  run(): void {
    this.#isEndingIteration = true;
    this.#runOrigin();
    this.#sending = this.#scheduled;
    this.#scheduled = [];
    for (const part of this.#sending) part.run();
  }

  #runOrigin(): void {
    const members: Scheduled[] = [];
    for (let at = 0; at < this.#scheduled.length; at++) {
      const part = this.#scheduled[at]!;
      if (part.send !== undefined) members.push(part);
      else {
        part.isScheduled = false;
        part.run();
      }
    }
    this.#scheduled = members;
  }

  /** Call it after that, before the iteration's frames are sent. */
  send(): void {
    for (const part of this.#sending) {
      part.isScheduled = false;
      part.send?.();
      if (part instanceof GroupMember && this.members.get(part.replica.group.id) === part)
        this.#active.add(part);
    }
    if (this.leaderships !== this.directory.leaderships) this.directory.update(this.members);
    this.#barriers.check();
    this.#runOrigin();
    this.#isEndingIteration = false;
    if (this.#scheduled.length > 0) this.#wake();
  }

  /** Call it on every tick. */
  onTick(now: number): void {
    this.#warmUp.tick(now);
    this.#router.tick(now);
    this.#barriers.check();
    if (now < this.#slowTickAt) {
      for (const member of this.#active) {
        if (member.isActive) member.tick(now);
        else this.#active.delete(member);
      }
      return;
    }
    this.#slowTickAt = now + slowTickMs;
    this.elections.tick(now);
    this.fallbacks.tick(now);
    this.directory.update(this.members);
    for (const member of this.members.values()) {
      member.tick(now);
      if (member.leader !== undefined) continue;
      if (member.needsLeader || member.replica.lag.needsLeader(now))
        this.#router.streamOf(member.replica.group).search.verify(now);
      else if (member.wantsLeader) this.#router.streamOf(member.replica.group).search.find(now);
    }
  }

  get isQuiet(): boolean {
    return this.#active.size + this.#router.count + this.#barriers.count === 0;
  }

  get isWarm(): boolean {
    return this.#warmUp.isOver;
  }

  // Peers.

  message(link: Link, type: number, _id: number, frame: ByteReader): void {
    this.messenger.receive(link, type, frame);
  }

  framesLost(link: Link): void {
    this.messenger.framesLost(link);
  }

  inabilityOf(node: NodeId, group: Group): Inability | undefined {
    return this.directory.inabilityOf(node, group);
  }

  /**
   * The peer's disk may have lost entries that it had acknowledged, so this node's leaders forget its progress. If all
   * members of a group have lost entries, the group may have forgotten a loan and serve those partitions itself. So a leader
   * that has borrowed from one of the peer's groups borrows again before the next use.
   */
  peerRestarted({ member: { id } }: Link): void {
    for (const { replica, leader } of this.members.values()) {
      if (replica.group.members.includes(id)) replica.log.forget(replica.group.members.indexOf(id));
      leader?.executor.loans.distrust(id);
      leader?.dropWaitsOf(id);
    }
  }

  livenessChanged(link: Link): void {
    if (link.live) this.directory.sendTo(link);
    else for (const { leader } of this.members.values()) leader?.dropWaitsOf(link.member.id);
    this.directory.invalidate();
    this.#slowTickAt = 0;
    this.#router.livenessChanged();
  }

  detourSearchFailed(): void {
    this.#router.detourSearchFailed();
  }

  // For the other modules.

  /** Runs an admitted request through the log of its key, or without a leader if it may and must. */
  submit(
    lane: LoggedLane,
    operation: Operation,
    options: ReadOptions,
    done: UpdateDone,
    deadline?: number,
  ): void {
    this.#router.submit(lane, operation, options, done, deadline);
  }

  /** See `NodeApi.joinBarrier`. */
  joinBarrier(lane: LoggedLane, key: ByteString, policy: Policy): ReadBarrier | undefined {
    return this.#router.joinBarrier(lane, key, policy);
  }

  control(group: Group, control: Control, done: UpdateDone, options?: ControlOptions): void {
    this.#router.control(group, control, done, options);
  }

  /**
   * Pauses every group that has a majority, and logs a flush mark in it.
   * @param onMark called before `done`, unless the flush fails first
   * @param commit it chooses the mark, and flushes the groups of the cluster lane, which are then not paused
   */
  flush(
    database: number | undefined,
    deadline: number,
    onMark: (mark: Timestamp) => void,
    done: FlushDone,
    commit?: CommitFlush,
  ): void {
    flushGroups(this, database, deadline, onMark, done, commit);
  }

  /** Returns true if the local row of a key includes every acknowledged write, without asking a leader. */
  mayReadLocally(lane: LoggedLane, key: ByteString, policy: Policy, { order }: RequestOptions): boolean {
    const { r, strict } = policy;
    if (lane.n > 1 && (r > 1 || strict)) return false;
    // The read must not overtake its connection's requests in the log.
    if ((order?.requests ?? 0) > 0) return false;
    if (isHomeElsewhere(lane, key, policy)) return false;
    // A single node has every acknowledged write.
    if (this.context.topology.members.length === 1 && this.layout.groups.size === 1) return !this.#isFlushing;
    const slot = slotOf(key);
    const replica = this.#replicaOf(lane, slot);
    if (replica === undefined || (strict && !replica.isSole)) return false;
    // With R=1, the local row suffices if the W replicas of a write include this one. But of two replicas, W=2 is only a
    // majority, so a write is acknowledged before the follower learns that it is committed. The follower's row could miss
    // that write, so it is read only while the follower has no uncommitted entry.
    const { group, log } = replica;
    return (
      (group.members.length !== 2 || log.commit === log.entries.last.index) && replica.serves(lane, slot)
    );
  }

  /**
   * True while a single node commits a flush. It has applied the rows of that transaction by then, but not the mark. If a full
   * disk blocks the commit, it has neither, and reads go on.
   */
  get #isFlushing(): boolean {
    for (const { leader, replica } of this.members.values())
      if (leader?.executor.mayExecute === false && replica.canStore) return true;
    return false;
  }

  /** True if every group has enough members to commit. */
  get mayAllCommit(): boolean {
    return [...this.layout.groups.values()].every((group) => mayCommit(this, group));
  }

  /** True if this is the only member and its log is idle, so that a write may bypass the log. */
  get mayWriteLocally(): boolean {
    return this.#router.count === 0 && this.context.topology.members.length === 1 && !this.#router.hasParked;
  }

  /**
   * Returns true if the slot's partition is lent, so that even updates of leaderless keys must take the log. A loan lasts until
   * this node has applied its end, because an update under R=1 would otherwise read a row from before the borrower's writes.
   */
  isLent(lane: Lane, slot: number): boolean {
    const replica = this.#replicaOf(lane, slot);
    if (replica === undefined) return false;
    const loanKey = loanKeyOf(lane, slot);
    // After a restart, the end is only known to precede the checkpoint, which a node without a majority may never apply.
    const end = Math.min(replica.lastLoanEndOf(loanKey), replica.log.commit);
    return replica.state.loans.has(loanKey) || replica.applied < end;
  }

  /** Returns a number that changes whenever a loan of the slot's partition ends. */
  lastLoanEndOf(lane: Lane, slot: number): number {
    return this.#replicaOf(lane, slot)?.lastLoanEndOf(loanKeyOf(lane, slot)) ?? 0;
  }

  /** Returns the live replicas that lead the slot's group or would do so next, in that order. */
  leadersOf(scope: LaneScope, slot: number): readonly NodeId[] {
    const replica = this.#replicaOf(this.lane(scope), slot);
    if (replica === undefined) return [];
    const { members, candidates } = replica.group;
    return [...new Set([members[ownerOf(replica.log.promised)]!, ...candidates])].filter((id) =>
      this.context.links.isLive(id),
    );
  }

  /** Returns the live member that has reported to lead the group of a replica set, if any. */
  reportedLeaderOf(replicas: readonly NodeId[]): NodeId | undefined {
    const group = this.layout.groupOf(replicas);
    return group && this.directory.leaderOf(group);
  }

  /**
   * Calls `proceed` once the entries that this node has received are in its storage, or that has taken too long. It
   * reports an error if the default policy is linearizable, and acknowledged rows may still be at the borrower of a partition.
   */
  afterApplied(proceed: (error?: CodedError) => void, slotFirst = 0, slotEnd: number = SLOT_COUNT): void {
    this.#barriers.add(this.#replicas, slotFirst, slotEnd, proceed);
  }

  /**
   * Calls `done` once the live replicas of all groups, except slow ones, have stored the rows of all entries so far. It
   * passes over a group that has no majority to commit with, and reports false if a request has failed.
   */
  settleAll(done: (isSettled: boolean) => void): void {
    settleGroups(this, done);
  }

  /** Returns true if a member has reported that one of its replicas cannot store. */
  hasFullDisk(member: NodeId): boolean {
    return [...this.layout.groups.values()].some(
      (group) => this.inabilityOf(member, group) === 'storage-full',
    );
  }

  progress(): readonly LogProgress[] {
    return progressOf(this.context, this.#replicas);
  }

  hasUnappliedWrite(rowKey: RowKey): boolean {
    const partition = this.context.topology.read.partitionOfSlot(rowKeySlot(rowKey));
    for (const each of unappliedRowsOf(this.#replicas, partition)) if (each.rowKey === rowKey) return true;
    return false;
  }

  /** Returns the timestamp time of the oldest row of a partition that this node has logged but not applied. */
  oldestUnappliedTime(partition: number): number {
    return oldestTimeOf(unappliedRowsOf(this.#replicas, partition));
  }

  /** Likewise for the rows that are on their way to another group. */
  get oldestUndeliveredTime(): number {
    return oldestTimeOf(this.#replicas.flatMap(undeliveredRowsOf));
  }

  tails(): readonly LogTail[] {
    return this.#replicas.map((replica) => ({
      group: replica.group.id,
      last: replica.log.entries.last,
      rows: [...replica.tail.flatMap(({ content }) => content.rows), ...undeliveredRowsOf(replica)],
      // A reader of 0.5.0 would take a mark for a row. No transaction has both while such a member is live.
      flushes: this.context.links.hasOlderMember ? [] : flushesWithRowsOf(replica),
    }));
  }

  /** The number of slots that this node has borrowed as the wide leader. */
  get slotsBorrowed(): number {
    let count = 0;
    for (const { leader } of this.members.values()) count += leader?.executor.loans.count ?? 0;
    return count * this.context.topology.read.slotsPerPartition;
  }

  /** Returns the age of the oldest entry that a peer lacks in the groups that this node leads, in milliseconds. */
  lagMs(peer: NodeId): number {
    return Math.max(0, ...this.#replicas.map((each) => each.lagMsOf(each.group.members.indexOf(peer))));
  }

  status(): LogsStatus {
    const wall = this.context.wall();
    const withoutMajority = this.fallbacks.status();
    return {
      groups: [...this.members.values()].map((member) => groupStatusOf(member, this.directory, wall)),
      leaderChanges: { ...this.elections.counts },
      ...(withoutMajority === undefined ? {} : { withoutMajority }),
    };
  }

  /** See `NodeApi.groupsCatchingUp`. */
  get catchingUpCount(): number {
    let count = 0;
    for (const { replica } of this.members.values()) if (replica.isCatchingUp) count++;
    return count;
  }

  /** See `NodeApi.awaitedPeers`. */
  get awaitedPeers(): readonly NodeId[] {
    const { self, links } = this.context;
    const awaitedIn = ({ group }: GroupReplica): readonly NodeId[] => {
      const live = group.candidates.filter((id) => id !== self && links.isLive(id));
      const behind = live.filter((id) => this.directory.isCatchingUp(id, group));
      return live.length - behind.length < group.quorum ? behind : [];
    };
    return [...new Set(this.#replicas.flatMap(awaitedIn))];
  }

  /** True while a replica is incomplete or catching up, or has entries that nobody commits. */
  get isUnsettled(): boolean {
    const since = this.context.now() - stalledMs;
    return [...this.members.values()].some(
      ({ replica, stalledSince }) => !replica.isComplete || replica.isCatchingUp || stalledSince < since,
    );
  }
}
