/**
 * This node's replica of one group: the host of its `ReplicatedLog`. It stores the log, applies committed entries to the
 * group state and the rows, and carries the log's messages.
 *
 * A replica is *complete* if its rows include all entries up to `applied`. One that has skipped entries or lost data still
 * votes and applies, but its rows alone answer no request.
 */

import type { ByteReader, ByteString } from '../../../base/bytes.ts';
import { bytesOf } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { readMessage, writeMessage } from '../../../log/codec.ts';
import { Entries } from '../../../log/entries.ts';
import type { Append, Member, Message, Position } from '../../../log/messages.ts';
import { POSITION_NONE } from '../../../log/messages.ts';
import type { LogHost } from '../../../log/replicated-log.ts';
import { ReplicatedLog } from '../../../log/replicated-log.ts';
import type { StorageWrite } from '../../../ports/storage.ts';
import type { StoredWaiter, WriteBatch } from '../../../replica/write-batch.ts';
import { compareMarks } from '../../cluster/identity/identity.ts';
import { observeTime } from '../../cluster/identity/timestamps.ts';
import type { Link } from '../../cluster/peers/link.ts';
import type { ExecutionLane } from '../../execution/lane.ts';
import type { GroupsContext } from '../context.ts';
import type { Environment } from '../environment.ts';
import { isSlowIn, liveCountOf, roundTripMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import { LOG, sendMessage, TIME_NONE } from '../messages.ts';
import { Completion, type Incompleteness } from './completion.ts';
import { CONTENT_NONE, decodeEntry, encodeContent, GroupEntry } from './entry.ts';
import { flushesBeyond, GroupState } from './group-state.ts';
import { Lag } from './lag.ts';
import { LeaderTrust } from './leader-trust.ts';
import type { Checkpoint, LogHeader, StoredLog } from './log-store.ts';
import { decodeCheckpoint, encodeCheckpoint, LogStore } from './log-store.ts';
import { Retention } from './retention.ts';
import { Succession } from './succession.ts';

/** How well a replica could lead: the low bits of its health. */
export const FITNESS = { unfit: 0, incomplete: 1, cold: 2, ready: 3 } as const;
export const FITNESS_MASK = 3;
/** Why it takes no entries. */
export const CANNOT_STORE = 4;
export const REJECTS_TIME = 8;

/** One write batch takes about so many bytes of entries, and as many of rows. */
const batchBytesMax = 1024 * 1024;
const retryMs = 100;
const checkpointEveryMs = 1000;
const retentionEveryMs = 250;

export interface ReplicaListener {
  /** The replica has something to store or send. */
  schedule(): void;
  deposed(): void;
  /** A majority and this replica have stored the rows. */
  evicted(entry: GroupEntry): void;
}

export class GroupReplica implements LogHost<GroupEntry>, StoredWaiter {
  readonly log: ReplicatedLog<GroupEntry>;
  readonly self: Member;
  group: Group;
  peers: readonly Member[] = [];
  state: GroupState = new GroupState();
  /** The rows of the entries up to here are merged into the replica, but possibly not stored yet. */
  applied = 0;
  /** An index at or above that of the entry with `state.epoch`. */
  epochIndex = 0;
  /** Why the last write failed. */
  failure: CodedError | undefined = undefined;
  /** True if the stored log was unreadable. */
  readonly wasDamaged: boolean;
  readonly lag: Lag;
  readonly succession: Succession;
  readonly #environment: Environment;
  readonly #context: GroupsContext;
  readonly #listener: ReplicaListener;
  readonly #store: LogStore;
  readonly #retention: Retention;
  readonly #trust: LeaderTrust;
  /** The last entry that `state` includes. After a checkpoint it may be above `log.commit`. */
  #statePosition: Position = POSITION_NONE;
  #completion: Completion | undefined = undefined;
  #rejectsTime = false;
  #mayVote = false;
  #readinessChanges = -1;

  /** The header on disk. */
  #stored: LogHeader | undefined = undefined;
  /** The write batch that this replica has joined, until it is submitted. */
  #batch: WriteBatch | undefined = undefined;
  #batchBytes = 0;
  /** What the batch in flight holds. It is `isOutdated` if the log or the rows were discarded since. */
  #writing: { readonly header: LogHeader; readonly checkpoint: number; isOutdated: boolean } | undefined =
    undefined;
  /** The index of the stored checkpoint; -1 if another is due. */
  #checkpointIndex = -1;
  #checkpointAt = 0;
  #retentionAt = 0;
  #retryAt = 0;

  /** @param isNew the group was formed just now, so any stored log is that of a former group with the same members */
  constructor(environment: Environment, group: Group, listener: ReplicaListener, isNew: boolean) {
    const { context, storage, random } = environment;
    this.#environment = environment;
    this.#context = context;
    this.#listener = listener;
    this.#store = new LogStore(storage, group.id);
    this.#retention = new Retention(environment);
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
  }

  #resume({ header, checkpoint }: StoredLog): void {
    const { log } = this;
    this.#stored = header;
    this.#adopt(checkpoint);
    this.#checkpointIndex = checkpoint.position.index;
    log.commitUpTo(this.isSole ? header.last : header.commit);
    log.stable = Math.min(header.evicted.index, log.commit);
    this.applied = log.storedApplied = Math.min(header.applied, log.commit);
    if (!header.isComplete) this.markIncomplete();
    if (header.isRecovering) log.recover();
  }

  get isStored(): boolean {
    return this.#stored !== undefined;
  }

  /** The node's count of disk losses when the log was last stored. */
  get storedGeneration(): number {
    return this.#stored?.generation ?? 0;
  }

  /** Follows a new epoch. */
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

  /** A group of one applies an entry in the write batch that commits it, so its entries need not hold their rows. */
  get isSole(): boolean {
    return this.group.members.length === 1;
  }

  get isComplete(): boolean {
    return this.#completion === undefined;
  }

  /**
   * True while the replica lacks committed rows that it can get from live members, or has not found out whether it does.
   * One that refuses entries is not catching up, and neither is a rebuild: the node reports those conditions separately.
   */
  get isCatchingUp(): boolean {
    const context = this.#context;
    const isFetching = this.#completion?.isFetched === false && context.readiness.isFull;
    if (!isFetching && !this.lag.isLagging(context.now())) return false;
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

  /** @param isConsistent the disk has only lost its last writes, so that its log and its rows still agree */
  lostData(isConsistent: boolean): void {
    const { log } = this;
    log.recover();
    this.#checkpointIndex = -1;
    if (isConsistent || this.isSole) return;
    this.markIncomplete();
    this.applied = log.storedApplied = log.entries.stored = log.entries.evicted.index;
    if (this.#writing !== undefined) this.#writing.isOutdated = true;
  }

  /** The group no longer exists. */
  retire(): void {
    this.log.recover();
    this.#completion?.cancel();
    this.#retention.clear();
    this.#batch = undefined;
  }

  /** Returns true if the local rows of a slot are those of the committed log. */
  serves(lane: ExecutionLane, slot: number): boolean {
    const { state, group, log } = this;
    const { layout } = this.#environment;
    if (!this.isComplete || this.applied !== log.commit || !state.isCurrentAt(lane)) return false;
    // A failed write sets `applied` back, while the next batch may still hold the rows of uncommitted entries.
    if (this.isSole && log.commit < log.entries.last.index) return false;
    return (
      layout.ownerOf(lane.plans.of(slot)) === group && state.accessTo(lane, slot, group, layout) === 'served'
    );
  }

  // The log's host.

  get quorum(): number {
    return this.group.quorum;
  }

  get epoch(): number {
    return this.#context.topology.epoch;
  }

  get retryMs(): number {
    return retryMs + 2 * roundTripMsOf(this.#context, this.group);
  }

  get mayVote(): boolean {
    const { readiness } = this.#context;
    if (this.#readinessChanges !== readiness.changes) {
      this.#readinessChanges = readiness.changes;
      this.#mayVote = [...this.group.partitions].every((partition) => readiness.isChecked(partition));
    }
    return this.#mayVote && !this.#environment.isSuspended;
  }

  get canStore(): boolean {
    return this.failure === undefined;
  }

  /** Why this replica should not lead at all, if so. */
  get unfitness(): 'storage' | 'clock' | 'drained' | undefined {
    const { links } = this.#context;
    if (this.failure !== undefined) return 'storage';
    if (links.clockSkewed || (this.group.isStretched && links.isClockOutvoted)) return 'clock';
    return this.#environment.lane('cluster').admission.open ? undefined : 'drained';
  }

  get health(): number {
    const refusals = (this.failure === undefined ? 0 : CANNOT_STORE) | (this.#rejectsTime ? REJECTS_TIME : 0);
    if (this.unfitness !== undefined) return refusals;
    if (this.#lacksEntries) return refusals | FITNESS.incomplete;
    return refusals | (this.#environment.isWarm ? FITNESS.ready : FITNESS.cold);
  }

  /** A peer takes part once it has answered this node's disk check (docs/internals/lost-disks.md). */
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
      // A rejection would bring the same checkpoint again at once.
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
      const { time, logical } = log.entries.at(message.match).content.time;
      if (time > 0) this.#context.peerRecords.acknowledged(link.member.id, time, logical);
    }
    // The replies to local clients may follow in the same frame.
    this.apply();
  }

  /** Advances the clock past a message's entries. Returns false if one is too far ahead, which only delays it. */
  #observe({ entries, checkpoint }: Append<GroupEntry>): boolean {
    if (entries.length === 0 && checkpoint === undefined) return true;
    let time = checkpoint === undefined ? TIME_NONE : decodeCheckpoint(checkpoint).content.time;
    for (const { content } of entries) if (compareMarks(content.time, time) > 0) time = content.time;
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
    if (entry.index > this.#statePosition.index) {
      this.#statePosition = { index: entry.index, ballot: entry.ballot };
      this.state.apply(content);
      if (content.changes.some(({ type }) => type === 'epoch')) this.epochIndex = entry.index;
      if (content.changes.some(({ type }) => type === 'flush')) this.#raiseFlushMarks();
    }
    if (this.log.role !== 'leader' || !this.#context.topology.hasSites) return;
    const { sites } = this.#environment.lane('site');
    for (const { rowKey, row, isSiteRow } of content.rows) if (isSiteRow) sites?.relay(rowKey, row);
  }

  #raiseFlushMarks(): void {
    const { replica } = this.#context;
    for (const { mark, database } of flushesBeyond(this.state.flushes, replica.flushes))
      replica.flushUpTo(bytesOf(mark), undefined, database);
  }

  checkpoint(): Uint8Array {
    return encodeCheckpoint(this.#checkpoint());
  }

  #checkpoint(): Checkpoint {
    return { position: this.#statePosition, content: this.state.checkpoint() };
  }

  restore(checkpoint: Uint8Array): void {
    this.#adopt(decodeCheckpoint(checkpoint));
    this.applied = this.log.commit;
    this.#checkpointIndex = -1;
    if (this.#writing !== undefined) this.#writing.isOutdated = true;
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
    this.epochIndex = position.index;
    this.#raiseFlushMarks();
  }

  deposed(): void {
    this.#listener.deposed();
  }

  // Storage.

  /** Merges the rows of committed entries. They start no write of their own, unless something waits for them. */
  apply(): void {
    const { log } = this;
    const target = this.isSole ? log.entries.last.index : log.commit;
    if (this.applied >= target) return;
    const { replica } = this.#context;
    replica.deferring(() => {
      if (!this.#joinBatch()) return;
      while (this.applied < target && this.#batchBytes < batchBytesMax) {
        for (const { rowKey, row, base } of log.entries.at(this.applied + 1).content.rows) {
          replica.merge(rowKey, row, replica.isInFlight(rowKey) ? this.#rowWaiter : undefined, 'log', base);
          this.#batchBytes += row.length;
        }
        if (this.#batch?.failure !== undefined) return;
        this.applied++;
      }
    });
    if (this.applied < target) replica.submitDeferred();
  }

  /** A merge adds nothing if the batch in flight has the row already. That batch may fail without this replica in it. */
  readonly #rowWaiter: StoredWaiter = {
    stored: (error) => {
      if (error === undefined) return;
      this.applied = Math.max(this.log.storedApplied, this.log.entries.evicted.index);
      this.#listener.schedule();
    },
  };

  /** Has the next write batch store what has changed. */
  save(): void {
    const { log } = this;
    this.apply();
    const known = this.#writing?.header ?? this.#stored;
    const isSaved =
      known?.promised === log.promised &&
      (log.entries.stored === log.entries.last.index || this.#writing !== undefined) &&
      known.base === log.entries.base &&
      known.applied >= Math.min(this.applied, log.urgentUpTo) &&
      known.isComplete === this.isComplete &&
      known.isRecovering === log.isRecovering &&
      known.generation === this.#context.identity.generation &&
      (this.#checkpointIndex >= 0 || this.#writing !== undefined);
    if (!isSaved) this.#joinBatch();
  }

  #joinBatch(): boolean {
    if (this.failure !== undefined && this.#context.now() < this.#retryAt) return false;
    const batch = this.#context.replica.metadata.openBatch();
    if (batch instanceof CodedError) {
      if (batch.code !== 'overloaded') this.failure = batch;
      return false;
    }
    if (batch !== this.#batch) {
      this.#batch = batch;
      this.#batchBytes = 0;
      batch.journals.push(this.#write);
      batch.waiters.push(this);
    }
    return true;
  }

  /** Called when the batch is submitted. The previous one has succeeded or failed by then. */
  readonly #write = (writes: StorageWrite[]): void => {
    if (this.#batch === undefined) return;
    this.#batch = undefined;
    const { log } = this;
    const { entries } = log;
    const written: GroupEntry[] = [];
    const end = this.isSole ? this.applied : entries.last.index;
    let last = Math.max(entries.stored, entries.evicted.index);
    for (let bytes = 0; last < end && (bytes < batchBytesMax || this.isSole); ) {
      const entry = entries.at(++last);
      written.push(entry);
      bytes += entry.payload.length;
      this.#retention.newBytes += entry.payload.length;
    }
    const header: LogHeader = {
      promised: log.promised,
      base: entries.base,
      evicted: entries.evicted,
      last,
      commit: Math.min(log.commit, last),
      applied: Math.min(this.applied, last),
      isComplete: this.isComplete,
      isRecovering: log.isRecovering,
      generation: this.#context.identity.generation,
    };
    const hasCheckpoint = this.#checkpointIndex < entries.base.index;
    this.#store.write(writes, header, written, hasCheckpoint ? () => this.#checkpoint() : undefined);
    this.#writing = { header, checkpoint: hasCheckpoint ? this.#statePosition.index : -1, isOutdated: false };
    entries.beginWrite(last);
  };

  stored(error: CodedError | undefined): void {
    const { log } = this;
    const writing = this.#writing;
    this.#writing = undefined;
    this.failure = error;
    this.#listener.schedule();
    if (error !== undefined) {
      this.applied = Math.max(log.storedApplied, log.entries.evicted.index);
      this.#retryAt = this.#context.now() + retryMs;
    } else if (writing !== undefined) {
      this.#stored = writing.header;
      this.#store.written(writing.header);
      log.storedPromise = writing.header.promised;
      if (writing.isOutdated) return;
      if (writing.checkpoint >= 0) this.#checkpointIndex = writing.checkpoint;
      log.storedApplied = writing.header.applied;
      log.entries.writeSucceeded();
    }
  }

  /** Returns true if a stored record of its log is in use, or about to be. */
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
  }

  /** Returns the age of the oldest stable entry that a member lacks, in milliseconds. Only the leader knows any. */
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
    // A restart reads all entries after the checkpoint.
    if (now >= this.#checkpointAt && this.#checkpointIndex < log.entries.evicted.index) {
      this.#checkpointAt = now + checkpointEveryMs;
      this.#checkpointIndex = -1;
    }
    if (log.isVoter) this.#completion?.advance();
    if (!this.#completion?.isDone) return;
    this.#completion = undefined;
    log.skipped = 0;
  }

  /** Returns the entries in memory, without those that are void or may become so. */
  get tail(): readonly GroupEntry[] {
    let ballot = 0;
    return this.log.entries.inMemory.toReversed().filter((entry) => {
      if (!entry.isContinued) ballot = entry.ballot;
      return entry.ballot === ballot;
    });
  }
}
