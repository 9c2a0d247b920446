/**
 * This node's replica of one group: the host of its `ReplicatedLog`. It carries the log's messages, and applies committed
 * entries to the group state. `log-writer.ts` stores the log and applies the rows.
 *
 * A replica is *complete* if its rows include all entries up to `applied`. One that has skipped entries or lost data still
 * votes and applies, but its rows alone answer no request.
 *
 * The positions in the log, each the index of the last entry that:
 *
 *   base             is dropped from the disk
 *   evicted          has left memory
 *   common           all members have applied and stored
 *   stable           a majority has applied and stored
 *   commit           a majority has stored
 *   last             this replica has
 *   stored           this replica has on its disk
 *   applied          has its rows merged into a write batch
 *   storedApplied    has its rows on the disk
 *   stateIndex       the group state includes
 *   checkpointIndex  the stored checkpoint of that state includes
 *
 * Their order, which `#assertPositions` checks:
 *
 *   base <= evicted <= stable <= commit <= last        common <= stable
 *           evicted <= applied <= commit               in a group of one, applied <= last instead
 *     storedApplied <= applied                         storedApplied <= stored <= last
 *   checkpointIndex <= stateIndex                      epochIndex <= stateIndex
 *
 * Some orders that one might expect do not hold. After a skip to a leader's checkpoint, `stored` and `storedApplied` are 0,
 * and so below `evicted`, until the next write succeeds. A follower commits and applies entries that it has not stored yet.
 * A checkpoint may put `stateIndex` above `commit` and even `last`. Retention drops entries that an absent member lacks, so
 * `base` may exceed `common`. Positions also go back: `applied` after a failed write, `last` and `stored` when a new leader
 * replaces entries, and all that describe the disk after data loss.
 */

import { assert } from '../../../base/assert.ts';
import type { ByteReader, ByteString } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import { compareReadings } from '../../../causality/hlc.ts';
import { readMessage, writeMessage } from '../../../log/codec.ts';
import { Entries } from '../../../log/entries.ts';
import type { Append, DiskState, Member, Message, Position } from '../../../log/messages.ts';
import { POSITION_NONE } from '../../../log/messages.ts';
import { type LogHost, ReplicatedLog } from '../../../log/replicated-log.ts';
import { READY_FULL } from '../../../replica/partition-readiness.ts';
import { observeTime } from '../../cluster/identity/timestamps.ts';
import type { Link } from '../../cluster/peers/link.ts';
import { isAccepted } from '../../cluster/policies/accepted-losses.ts';
import type { ExecutionLane } from '../../execution/dependencies.ts';
import type { GroupsContext } from '../context.ts';
import { type Environment, isSlowIn, liveCountOf, roundTripMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import type { LoanKey } from '../loan-key.ts';
import { LOG, sendMessage, TIME_NONE } from '../messages.ts';
import { Completion, type Incompleteness } from './completion.ts';
import { CONTENT_NONE, decodeEntry, encodeContent, GroupEntry } from './entry.ts';
import { GroupState } from './group-state.ts';
import { Lag } from './lag.ts';
import { LeaderTrust } from './leader-trust.ts';
import type { Checkpoint, StoredLog } from './log-store.ts';
import { decodeCheckpoint, encodeCheckpoint, LogStore } from './log-store.ts';
import { LogWriter, type LogWriterHost } from './log-writer.ts';
import { Retention } from './retention.ts';
import { Succession } from './succession.ts';

/**
 * How well a replica could lead, by which a leader chooses its successor. The low two bits of the health byte hold one of these
 * values. `unfitness` gives the reasons for `unfit`. An `incomplete` replica lacks logged rows, and would have to read each key from a
 * majority. A `cold` one has restarted recently, and would serve slowly (`warm-up.ts`).
 */
export const FITNESS = { unfit: 0, incomplete: 1, cold: 2, ready: 3 } as const;
export const FITNESS_MASK = 3;
/** The other bits of the health byte say why a replica accepts no entries: its writes fail, or their time is too far ahead. */
export const CANNOT_STORE = 4;
export const REJECTS_TIME = 8;

/** The value of `LogHost.retryMs` for a group within one site. */
const retryMs = 100;
/** The value of `LogHost.busyEntries` if each write costs an fsync. */
const busyEntriesDefault = 8;
const retentionEveryMs = 250;

export interface ReplicaListener {
  /** Called when the replica has something to store or send. */
  schedule(): void;
  deposed(): void;
  /** Called when an entry leaves memory, because a majority and this replica have stored its rows. */
  evicted(entry: GroupEntry): void;
}

export class GroupReplica implements LogHost<GroupEntry>, LogWriterHost {
  readonly log: ReplicatedLog<GroupEntry>;
  readonly self: Member;
  group: Group;
  peers: readonly Member[] = [];
  state: GroupState = new GroupState();
  /** An upper bound on the index of the entry that logged `state.epoch`. */
  epochIndex = 0;
  /**
   * True if the stored log was unreadable. The replica then starts with an empty log, and `Members.start` treats that as data loss.
   */
  readonly wasDamaged: boolean;
  readonly lag: Lag;
  readonly succession: Succession;
  readonly #environment: Environment;
  readonly #context: GroupsContext;
  readonly #listener: ReplicaListener;
  readonly #store: LogStore;
  readonly #retention: Retention;
  readonly #writer: LogWriter;
  readonly #trust: LeaderTrust;
  /** The last entry that `state` includes. After a checkpoint it may be above `log.commit`. */
  #statePosition: Position = POSITION_NONE;
  /** The index of the checkpoint from which `state` was built. */
  #stateStart = 0;
  /** For each loan key, the index of the last entry after `#stateStart` that ended a loan of that partition. */
  readonly #loanEnds: Map<LoanKey, number> = new Map();
  /** The comparisons that fetch the missing rows, or undefined if the replica is complete. */
  #completion: Completion | undefined = undefined;
  /** True if the last entries from a leader were too far ahead of this node's clock. */
  #rejectsTime = false;
  /** Caches `#isChecked` until `readiness.changes` moves. */
  #wasChecked = false;
  #readinessChanges = -1;
  #retentionAt = 0;

  /** @param isNew true if the group was formed just now. Any stored log is then that of a former group, and is ignored. */
  constructor(environment: Environment, group: Group, listener: ReplicaListener, isNew: boolean) {
    const { context, storage, random } = environment;
    this.#environment = environment;
    this.#context = context;
    this.#listener = listener;
    this.#store = new LogStore(storage, group.id);
    this.#retention = new Retention(environment);
    this.#writer = new LogWriter(environment, this, this.#store, this.#retention);
    this.lag = new Lag(context.now());
    if (isNew) this.lag.heard(context.now(), true);
    this.#trust = new LeaderTrust(context);
    this.group = group;
    this.self = group.members.indexOf(context.self);
    this.succession = new Succession(this.self);
    const found = isNew ? undefined : this.#store.load();
    const stored = found === 'damaged' ? undefined : found;
    this.wasDamaged = found === 'damaged';
    const { base = POSITION_NONE, promised = 0 } = stored?.header ?? {};
    const entries = new Entries(base, stored?.start ?? base, stored?.entries ?? [], (index) =>
      this.#store.entry(index),
    );
    this.log = new ReplicatedLog(this, entries, promised, random.u32());
    this.setGroup(group);
    if (stored !== undefined) this.#resume(stored);
    this.#assertPositions();
  }

  #resume(stored: StoredLog): void {
    const { log } = this;
    const { header } = stored;
    this.#adopt(stored.checkpoint);
    // A group of one is its own majority, so every stored entry is committed.
    log.commitUpTo(this.isSole ? header.last : header.commit);
    log.stable = Math.min(header.evicted.index, log.commit);
    this.#writer.resume(stored);
    if (!header.isComplete) this.markIncomplete();
    if (header.isRecovering) log.recover();
  }

  /** Checks the order of the positions in this file's header. The order holds between any two calls of the log or the writer. */
  #assertPositions(): void {
    const { entries, common, stable, commit, storedApplied } = this.log;
    const { applied, applyLimit, checkpointIndex } = this.#writer;
    const evicted = entries.evicted.index;
    const last = entries.last.index;
    assert(entries.base.index <= evicted, 'only evicted entries are dropped');
    assert(evicted <= stable, 'only stable entries leave memory');
    assert(common <= stable && stable <= commit && commit <= last, 'common <= stable <= commit <= last');
    assert(evicted <= applied, 'the entries that remain to be applied are in memory');
    assert(applied <= applyLimit, 'only committed rows enter the key space');
    assert(storedApplied <= applied, 'rows are merged before they are stored');
    assert(storedApplied <= entries.stored, 'an entry is stored no later than its rows');
    assert(entries.stored <= last, 'only entries of the log count as stored');
    assert(checkpointIndex <= this.stateIndex, 'the stored checkpoint is not ahead of the group state');
    assert(this.epochIndex <= this.stateIndex, 'the group state includes the entry of its epoch');
  }

  /** The index up to which the rows of the entries are merged into the node's key space. They may not be stored yet. */
  get applied(): number {
    return this.#writer.applied;
  }

  get stateIndex(): number {
    return this.#statePosition.index;
  }

  /** Returns an upper bound on the index of the entry that ended a partition's last loan. It changes whenever a loan ends. */
  lastLoanEndOf(loanKey: LoanKey): number {
    return this.#loanEnds.get(loanKey) ?? this.#stateStart;
  }

  /** The error of the last write batch, if that has failed. */
  get failure(): CodedError | undefined {
    return this.#writer.failure;
  }

  /** Returns true if storage lacks committed rows, because its writes have begun to fail after a monotonic time. */
  hasFallenBehindSince(time: number): boolean {
    return !this.canStore && this.#writer.failingSince > time && this.log.storedApplied < this.log.commit;
  }

  get isStored(): boolean {
    return this.#writer.storedHeader !== undefined;
  }

  /** The number of times that the node had lost data when this log was last stored. */
  get storedGeneration(): number {
    return this.#writer.storedHeader?.generation ?? 0;
  }

  /** Adopts the group as a new epoch describes it. Members may have been removed or reinstated, and partitions may have moved. */
  setGroup(group: Group): void {
    const before = this.peers;
    this.group = group;
    this.peers = group.candidates
      .map((id) => group.members.indexOf(id))
      .filter((member) => member !== this.self);
    this.#readinessChanges = -1;
    for (const peer of this.peers) if (!before.includes(peer)) this.log.forget(peer);
    if (!this.isComplete) this.markIncomplete(this.#completion?.cause);
  }

  /** True for a group of one member. It stores an entry and its rows in one write batch, so the entry omits the rows. */
  get isSole(): boolean {
    return this.group.members.length === 1;
  }

  get isComplete(): boolean {
    return this.#completion === undefined;
  }

  /** True if the replica is complete, or has at least fetched its missing rows from a majority. */
  get hasRows(): boolean {
    return this.#completion?.isFetched ?? true;
  }

  /**
   * True while the replica lacks committed rows that it can get from live members, or has not found out whether it does. A
   * replica that refuses entries, is being rebuilt or waits for an operator does not count: the node reports those conditions separately.
   */
  get isCatchingUp(): boolean {
    const context = this.#context;
    const isFetching = this.#completion?.isFetched === false && context.readiness.isFull;
    if (!isFetching && !this.lag.isLagging(context.now())) return false;
    if (this.#environment.isRefusing(this.group)) return false;
    return this.peers.length > 0 && this.#hasLiveMajority && this.canStore && !this.#rejectsTime;
  }

  get #hasLiveMajority(): boolean {
    return liveCountOf(this.#context, this.group) >= this.quorum;
  }

  markIncomplete(cause: Incompleteness = 'lacks-entries'): void {
    const worst = this.#lacksEntries ? 'lacks-entries' : cause;
    this.#completion?.cancel();
    this.#completion = this.isSole ? undefined : new Completion(this.#environment, this.group, worst);
  }

  get #lacksEntries(): boolean {
    return this.#completion?.cause === 'lacks-entries';
  }

  /**
   * Starts the recovery from a possible loss of data (invariant 5).
   * @param isConsistent true if the disk has lost only its last writes, as after a power loss. The log and the rows then lack
   *   the same tail, so the replica stays complete.
   */
  lostData(isConsistent: boolean): void {
    const { log } = this;
    log.recover();
    this.#writer.requireCheckpoint();
    if (isConsistent || this.isSole) return;
    this.markIncomplete();
    this.#writer.rewriteEntries();
    this.#assertPositions();
  }

  /** Stops the replica, because its group no longer exists. */
  retire(): void {
    this.log.recover();
    this.#completion?.cancel();
    this.#retention.clear();
    this.#writer.leaveBatch();
  }

  /**
   * Returns true if the group serves a slot, and this replica is complete and has applied all entries that it knows to be committed,
   * and no others. Its commit index may be outdated, so a linearizable read must still ask the leader for the current one.
   */
  serves(lane: ExecutionLane, slot: number): boolean {
    const { state, group, log } = this;
    const { layout } = this.#environment;
    if (!this.isComplete || this.applied !== log.commit || !state.isCurrentAt(this.#environment.context))
      return false;
    // A group of one merges rows before their entry commits. After a failed write, `applied` is back at `commit`, but the
    // next write batch may still hold the rows of uncommitted entries. A read must not see those.
    if (this.isSole && log.commit < log.entries.last.index) return false;
    return (
      layout.ownerOf(lane.plans.of(slot)) === group && state.accessTo(lane, slot, group, layout) === 'served'
    );
  }

  // The members of `LogHost`.

  get memberCount(): number {
    return this.group.members.length;
  }

  get quorum(): number {
    return this.group.quorum;
  }

  get epoch(): number {
    return this.#context.topology.epoch;
  }

  get retryMs(): number {
    return retryMs + 2 * roundTripMsOf(this.#context, this.group);
  }

  get busyEntries(): number {
    const { replica, limits } = this.#context;
    const { capacity } = this.#environment.lane('cluster').node;
    // Each replica evicts by the size of its stored rows. One that stored the deletions later would evict too much meanwhile.
    if (!replica.syncsWrites || capacity.limit.bytesMax > 0) return Number.POSITIVE_INFINITY;
    return limits.busyEntries ?? busyEntriesDefault;
  }

  get mayVote(): boolean {
    return this.#isChecked && !this.#environment.isSuspended;
  }

  /** A group within one site never counts its lost disks. Its writes have a weaker policy, and the other sites hold copies of them. */
  get diskState(): DiskState {
    const { readiness, policies, self } = this.#context;
    const { lossId } = readiness;
    const { isInClusterLane, partitions } = this.group;
    if (!isInClusterLane) return 'intact';
    if (lossId !== undefined) {
      const isRebuilt = partitions.values().every((partition) => readiness.level(partition) === READY_FULL);
      if (!isRebuilt || this.log.isRecovering)
        return isAccepted(policies.metadata, { node: self, id: lossId }) ? 'accepted' : 'lost';
    }
    // Any member of the group may be the one that remembers a later state of this disk.
    return this.#isChecked && this.peers.every((peer) => this.#linkTo(peer) !== undefined)
      ? 'intact'
      : 'unchecked';
  }

  /** True if the check for lost data has passed for all partitions of the group. */
  get #isChecked(): boolean {
    const { readiness } = this.#context;
    if (this.#readinessChanges !== readiness.changes) {
      this.#readinessChanges = readiness.changes;
      this.#wasChecked = [...this.group.partitions].every((partition) => readiness.isChecked(partition));
    }
    return this.#wasChecked;
  }

  get canStore(): boolean {
    return this.failure === undefined;
  }

  /** The reason why this replica should not lead at all, or undefined if it may lead. */
  get unfitness(): 'storage' | 'clock' | 'drained' | undefined {
    const { links } = this.#context;
    if (this.failure !== undefined) return 'storage';
    if (links.clocks.isSelfSkewed || (this.group.isStretched && links.clocks.isOutvoted)) return 'clock';
    return this.#environment.lane('cluster').admission.open ? undefined : 'drained';
  }

  get health(): number {
    const refusals = (this.failure === undefined ? 0 : CANNOT_STORE) | (this.#rejectsTime ? REJECTS_TIME : 0);
    if (this.unfitness !== undefined) return refusals;
    if (this.#lacksEntries) return refusals | FITNESS.incomplete;
    return refusals | (this.#environment.isWarm ? FITNESS.ready : FITNESS.cold);
  }

  /**
   * Returns the link to a peer, once this node has stored that peer's answer to its check for lost data. Until then the log treats the
   * peer as down. An earlier acknowledgement would enter the peer's record of this node's disk, which must describe only the previous
   * process (invariant 1 of docs/internals/lost-disks.md).
   */
  #linkTo(member: Member): Link | undefined {
    const link = this.#context.links.get(this.group.members[member] ?? '');
    return link?.withheld === undefined ? link : undefined;
  }

  isLive(member: Member): boolean {
    return this.#linkTo(member)?.live === true;
  }

  isSlow(member: Member): boolean {
    return isSlowIn(this.#context, this.group, this.group.members[member] ?? '');
  }

  trusts(leader: Member): boolean {
    const doubt = this.isLive(leader) ? this.#trust.doubtOf(this.group.members[leader]!, this.group) : 'down';
    if (doubt !== undefined) this.succession.note(leader, doubt);
    return doubt === undefined;
  }

  send(to: Member, message: Message<GroupEntry>, mayWait: boolean): void {
    const { links } = this.#context;
    const link = this.#linkTo(to);
    if (link === undefined) return;
    const isReply = message.type === 'appended' || message.type === 'status' || message.type === 'vote';
    const writer = mayWait
      ? links.deferredWriter(link)
      : isReply
        ? links.oneWayWriter(link)
        : links.writer(link);
    sendMessage(writer, LOG, this.group.id, (body) => {
      writeMessage(body, message);
      this.succession.writeCause(body, message);
    });
  }

  receive(link: Link, reader: ByteReader): void {
    const { log } = this;
    const from = this.group.members.indexOf(link.member.id);
    let message = readMessage(reader, decodeEntry);
    if (message === undefined || from < 0 || link.withheld !== undefined) return;
    if (message.type === 'append' && message.ballot >= log.promised && !this.#observe(message)) {
      // The message is too far ahead of this node's clock, which must not adopt such a time (invariant 7). The replica drops
      // the entries, and the leader sends them again later. If the message has a checkpoint, the replica ignores it
      // altogether, because a rejection would make the leader send the checkpoint again at once.
      if (message.checkpoint !== undefined) return;
      message = { ...message, entries: [] };
    }
    this.succession.readCause(reader, message, from);
    log.step(from, message);
    if (message.type === 'append' && message.ballot === log.promised && log.isVoter) {
      this.lag.heard(this.#context.now(), log.commit >= message.commit);
      this.succession.leaderHeard();
    }
    if (
      message.type === 'appended' &&
      log.role === 'leader' &&
      message.ballot === log.promised &&
      message.match > log.entries.evicted.index
    ) {
      // The follower's disk now holds a clock reading at least as late as this entry. The leader records that, so that the follower
      // can detect at its next start if its disk has lost the entry (docs/internals/lost-disks.md).
      const { time, logical } = log.entries.at(message.match).content.time;
      if (time > 0) this.#context.peerRecords.acknowledged(link.member.id, time, logical);
    }
    // The rows are applied now, because the same frame may go on with replies to local clients, who may then read them.
    this.#writer.apply();
    this.#assertPositions();
  }

  /** Advances the node's clock past the entries of a message. Returns false if their time is too far ahead to be adopted. */
  #observe({ entries, checkpoint }: Append<GroupEntry>): boolean {
    if (entries.length === 0 && checkpoint === undefined) return true;
    let time = checkpoint === undefined ? TIME_NONE : decodeCheckpoint(checkpoint).content.time;
    for (const { content } of entries) if (compareReadings(content.time, time) > 0) time = content.time;
    this.#rejectsTime = !observeTime(this.#context, time);
    return !this.#rejectsTime;
  }

  emptyEntry(position: Position): GroupEntry {
    this.succession.won(this.log.entries.last.ballot, (member) => this.isLive(member));
    this.#listener.schedule();
    return new GroupEntry(position, false, encodeContent(CONTENT_NONE), CONTENT_NONE);
  }

  committed(entry: GroupEntry, isVoid: boolean): void {
    if (isVoid) entry.makeVoid();
    const { content } = entry;
    // After a restart or a skip, the state comes from a checkpoint, which may include this entry already.
    if (entry.index > this.#statePosition.index) {
      this.#statePosition = { index: entry.index, ballot: entry.ballot };
      this.state.apply(content);
      for (const change of content.changes) {
        if (change.type === 'epoch') this.epochIndex = entry.index;
        else if (change.type === 'flush') this.#context.replica.flushes.add(this.state.flushes.list());
        else if (change.type === 'reclaim')
          for (const loanKey of change.units) this.#loanEnds.set(loanKey, entry.index);
      }
    }
    // The log of a site's lane has members in that site only, so its leader relays the committed rows to the other sites.
    if (this.log.role !== 'leader' || !this.#context.topology.hasSites) return;
    const { sites } = this.#environment.lane('site');
    for (const { rowKey, row, isSiteRow } of content.rows) if (isSiteRow) sites?.relay(rowKey, row);
  }

  checkpoint(): Uint8Array {
    return encodeCheckpoint(this.currentCheckpoint());
  }

  currentCheckpoint(): Checkpoint {
    return { position: this.#statePosition, content: this.state.checkpoint() };
  }

  restore(checkpoint: Uint8Array): void {
    this.#adopt(decodeCheckpoint(checkpoint));
    this.#writer.skipToCommit();
    this.#retention.clear();
    this.markIncomplete();
    this.#context.log.write('info', 'log-entries-skipped', {
      group: this.group.members.join(),
      meaning:
        'the entries that this replica missed were dropped, or commits could not wait for them, so anti-entropy fetches their rows',
    });
  }

  #adopt({ position, content }: Checkpoint): void {
    this.state = new GroupState(content);
    this.#statePosition = position;
    this.#stateStart = position.index;
    this.#loanEnds.clear();
    this.epochIndex = position.index;
    this.#context.replica.flushes.add(this.state.flushes.list());
  }

  deposed(): void {
    this.#listener.deposed();
  }

  // Storage and retention.

  schedule(): void {
    this.#listener.schedule();
  }

  /** Applies the committed entries, and has the next write batch store what has changed. */
  save(): void {
    this.#assertPositions();
    this.#writer.save();
  }

  /** Returns true if a stored record belongs to this log, or is about to. `deleteUnusedRecords` deletes all others. */
  uses(key: ByteString): boolean {
    const { base, last } = this.log.entries;
    return this.#store.uses(key, (index) => base.index < index && index <= last.index);
  }

  /** Frees the memory of the entries whose rows a majority and this replica have stored. */
  evict(): void {
    const { entries, stable, storedApplied } = this.log;
    const end = Math.min(stable, storedApplied);
    for (let index = entries.evicted.index + 1; index <= end; index++)
      this.#listener.evicted(entries.at(index));
    entries.evictUpTo(end);
    this.#assertPositions();
  }

  /** Returns the age of the oldest stable entry that a member lacks, in milliseconds. At a follower it always returns 0. */
  lagMsOf(member: Member): number {
    const { followers, entries } = this.log;
    const match = followers.get(member)?.match ?? entries.last.index;
    return Math.max(0, this.#context.now() - this.#retention.missingSince(match, entries.base));
  }

  /** True if `tick` has nothing to do. */
  get isIdle(): boolean {
    const { entries, isQuiescent } = this.log;
    return (
      isQuiescent &&
      entries.base.index === entries.last.index &&
      this.isComplete &&
      this.failure === undefined
    );
  }

  tick(now: number): void {
    const { log } = this;
    log.tick(now);
    if (log.isEstablished) this.lag.heard(now, true);
    else if (!this.#hasLiveMajority) this.lag.isolated(now);
    if (now < this.#retentionAt) return;
    this.#retentionAt = now + retentionEveryMs;
    const dropped = this.#retention.tick(now, log, this.peers.length > 0);
    if (dropped !== undefined) log.entries.dropUpTo(dropped);
    this.#writer.tick(now);
    this.#assertPositions();
    if (log.isVoter) this.#completion?.advance();
    if (!this.#completion?.isDone) return;
    this.#completion = undefined;
    log.skipped = 0;
  }

  /**
   * Returns the entries in memory, committed or not, newest first. `unapplied.ts` uses them to find rows that storage may lack. A
   * continued entry is left out unless the entry that ends its series follows under the same ballot, because it is void or may become
   * so.
   */
  get tail(): readonly GroupEntry[] {
    let ballot = 0;
    return this.log.entries.inMemory.toReversed().filter((entry) => {
      if (!entry.isContinued) ballot = entry.ballot;
      return entry.ballot === ballot;
    });
  }
}
