/**
 * The disk check: detects at startup whether this node's disk has lost data.
 *
 * A disk that was replaced, restored from an old image or truncated looks healthy. Its node would reuse dots,
 * resurrect deleted rows, and deny writes that it had acknowledged. So the node compares its disk with the
 * peer records that other members keep of it (`peer-records.ts`).
 *
 * At each start it sends DISK_RECORD_REQUEST, and each member replies with its record (DISK_RECORD_REPLY). The
 * node issues no timestamps and serves no reads until all live members have answered or a timeout expires. If
 * a record is ahead of the disk, the node durably takes a new actor, raises its *generation*, and marks all
 * partitions not ready until they are rebuilt (`rebuild.ts`). After the check, it periodically reports its
 * durable progress (DISK_RECORD_MARK), which advances the peer records.
 *
 * A disk without an identity is *new*. It serves ordinary reads if no live member contradicts it, and
 * linearizable reads once every other replica has answered that it never met this node.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Random } from '../../../ports/random.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import {
  READY_LOOSE,
  READY_NONE,
  readinessKey,
  type UnreadyReason,
} from '../../../replica/partition-readiness.ts';
import { encodeTimestamp } from '../../../rows/row.ts';
import type { Topology } from '../../../topology/topology.ts';
import {
  DISK_RECORD_MARK,
  DISK_RECORD_REPLY,
  DISK_RECORD_REQUEST,
  type DiskRecord,
  readDiskRecord,
  readDiskRecordReply,
  writeDiskRecordMark,
  writeDiskRecordReply,
  writeDiskRecordRequest,
} from '../../../wire/disk-record-messages.ts';
import { FAMILY_DISK_RECORDS } from '../../../wire/messages.ts';
import type { Identity } from '../../cluster/identity/identity.ts';
import { learnFlushMark } from '../../cluster/identity/peer-flush-marks.ts';
import { DISK_RECORD_WAIT_MS } from '../../cluster/identity/peer-records.ts';
import { isTooFarAhead } from '../../cluster/identity/timestamps.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';
import type { Link } from '../../cluster/peers/links.ts';
import type { RecoveryContext } from './dependencies.ts';
import { DiskLoss } from './disk-loss.ts';
import { describeEmptyDisk, describeLoss, isOldImage, isReplacedDisk } from './expected-records.ts';
import { type PeerAnswer, PeerAnswers } from './peer-answers.ts';
import type { Rebuild } from './rebuild.ts';

const tickMs = 50;
const askEveryMs = 200;
/** Interval between progress reports, in milliseconds. Each goes to a few members. */
const reportEveryMs = 100;

/** The state of the disk check and the rebuild, for status and metrics. */
export interface DiskLossStats {
  /**
   * `sure`: the disk is trusted; `asking`: the check is in progress; `new`, `lost`: some partitions are not
   * ready.
   */
  readonly state: 'sure' | 'asking' | 'new' | 'lost';
  /** Number of disk losses. */
  readonly generation: number;
  /** Members that have not answered in this run. Any of them may still reveal a loss. */
  readonly unansweredCount: number;
  /** Replicated partitions that serve no reads, and those that serve only ordinary reads. */
  readonly partitionsNone: number;
  readonly partitionsLoose: number;
  /** Replicated partitions that are ready for all reads. */
  readonly partitionsFull: number;
  /** Rows received by the rebuild so far. */
  readonly rows: number;
  /** Wall time at which this state began, in milliseconds; 0 while the state is `sure`. */
  readonly sinceWall: number;
  /** Description of the loss; empty if there was none. */
  readonly reason: string;
}

/** Returns the disk's state at startup, in the form of a peer record. */
function openedRecord({ opened }: Identity): DiskRecord {
  const { generation, actor, reserved, mark } = opened;
  return { generation, actor, reserved, time: mark.time, logical: mark.logical };
}

/**
 * The phases of the disk check.
 * - `asking`: waiting for answers. The node issues no timestamps and serves no reads.
 * - `alone`: no member answered in time, so the node trusts its disk.
 * - `reconnected`: a member connected after that. Linearizable reads wait briefly for the first answer.
 * - `answered`: a member has answered, or that wait is over.
 */
type Phase = 'asking' | 'alone' | 'reconnected' | 'answered';

/** `onLoss` and `onAllLost` are called before the write batch that records the loss is committed. */
export interface DiskLossListener {
  /** Called for every loss; see `Members.lostData`. */
  onLoss(isOnlyTail: boolean): void;
  /** Called if more than the last writes is missing. */
  onAllLost(): void;
  /** See `DiskLossEvents`. */
  isAnyLogRecovering(): boolean;
  hasLatestEpoch(): boolean;
}

export class DiskLossDetector implements FamilyHandler {
  readonly family: number = FAMILY_DISK_RECORDS;
  readonly #context: RecoveryContext;
  readonly #random: Random;
  readonly #storage: Storage;
  readonly #rebuild: Rebuild;
  readonly #listener: DiskLossListener;
  readonly #answers: PeerAnswers;
  readonly #loss: DiskLoss;
  /** Storage itself reported a loss when it was opened. Such a loss covers at most the last writes. */
  #hasLocalEvidence = false;
  #phase: Phase = 'asking';
  /** Monotonic time at which the `reconnected` phase ends. */
  #reconnectedUntil = 0;
  #done: ((error?: CodedError) => void) | undefined = undefined;
  #startedAt = 0;
  #tickAt = 0;
  #reportAt = 0;

  constructor(
    context: RecoveryContext,
    random: Random,
    storage: Storage,
    rebuild: Rebuild,
    listener: DiskLossListener,
  ) {
    this.#context = context;
    this.#random = random;
    this.#storage = storage;
    this.#rebuild = rebuild;
    this.#listener = listener;
    this.#answers = new PeerAnswers(context.links.all());
    this.#loss = new DiskLoss(context, random, storage, rebuild, {
      stored: (error) => this.#reserved(error),
      diskReplaced: () => listener.onAllLost(),
      isAnyLogRecovering: () => listener.isAnyLogRecovering(),
      hasLatestEpoch: () => listener.hasLatestEpoch(),
    });
  }

  /**
   * Loads the disk's state and starts the check. Calls `done` when the node may issue timestamps and serve
   * reads.
   */
  start(done: (error?: CodedError) => void): void {
    const { identity, readiness, peerRecords, replica } = this.#context;
    this.#done = done;
    this.#startedAt = this.#context.now();
    identity.open(this.#storage, this.#random);
    identity.haveAllPeersReported = this.#answers.unansweredCount === 0;
    peerRecords.load(this.#storage);
    const loss = this.#localEvidenceOfLoss();
    if (loss !== undefined) {
      this.#hasLocalEvidence = true;
      this.#declareLoss(loss, loss === this.#storage.loss && this.#storage.isLossCertain === false);
      return;
    }
    if (identity.opened.isNew) this.#markNew();
    else if (!readiness.isFull) this.#rebuild.restart();
    this.#answers.store(replica);
    identity.start(replica, (error) => this.#reserved(error));
  }

  /** Returns a description of any local evidence of lost rows. */
  #localEvidenceOfLoss(): string | undefined {
    const { identity, readiness, replica } = this.#context;
    const isExpectedIntact = this.#answers.load(this.#storage, openedRecord(identity));
    const isReadinessIntact = readiness.load(this.#storage);
    const isLossIdIntact = this.#loss.load();
    if (this.#storage.loss !== undefined && this.#storage.isLossCertain !== false) return this.#storage.loss;
    const isIntact =
      !identity.opened.isDamaged &&
      isExpectedIntact &&
      isReadinessIntact &&
      isLossIdIntact &&
      replica.isMetadataIntact;
    return isIntact ? this.#storage.loss : 'a metadata record of this node fails its checksum';
  }

  /** Handles storage reopening its files at run time, which may have lost data. */
  storageReopened(): void {
    const { loss } = this.#storage;
    if (loss !== undefined && loss !== this.#loss.reason) this.#declareLoss(loss);
  }

  /** Declares a loss. */
  #declareLoss(reason: string, isOnlyTail = false): void {
    this.#loss.begin(reason, isOnlyTail);
    this.#listener.onLoss(isOnlyTail);
    this.#resetExpected(isOnlyTail);
  }

  /**
   * Resets the expected records, since members that have not answered can only remember the state before the
   * loss.
   * @param isOnlyTail their answers may still show that more is missing (`isOldImage`)
   */
  #resetExpected(isOnlyTail = false): void {
    const { identity, replica } = this.#context;
    const { generation, actor } = identity;
    this.#answers.resetExpected({ generation, actor, reserved: 0, time: 0, logical: 0 }, isOnlyTail);
    this.#answers.store(replica);
  }

  /** Marks the disk as new, so that linearizable reads wait for the other members' answers. */
  #markNew(): void {
    const { readiness, replica, wall } = this.#context;
    readiness.markUnready('new', this.#rebuild.partitions, wall());
    const metadata = readiness.encode();
    if (metadata !== undefined) replica.writeMetadata(readinessKey, metadata, { stored: () => {} });
  }

  // Messages.

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    const { peerRecords, replica, links } = this.#context;
    const peer = link.member.id;
    if (type === DISK_RECORD_REQUEST) {
      const writer = links.writer(link);
      if (writer === undefined) return;
      replica.flushes.writeLaterMarks(writer);
      writeDiskRecordReply(writer, id, replica.flushes.least, peerRecords.snapshotOf(peer));
    } else if (type === DISK_RECORD_REPLY) {
      const { flushedUpTo, record } = readDiskRecordReply(reader);
      // Ignore answers to a request from an earlier run.
      if (id === links.bootId) this.#onAnswer(peer, flushedUpTo, record);
    } else if (type === DISK_RECORD_MARK) {
      peerRecords.onMark(peer, readDiskRecord(reader));
      if (peerRecords.isUrgent) peerRecords.store(replica);
    } else {
      throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    }
  }

  /** Handles a member's answer. `record` is undefined if it never met this node. */
  #onAnswer(peer: NodeId, flushedUpTo: Uint8Array, record: DiskRecord | undefined): void {
    const answer = this.#answers.get(peer);
    const expected = answer?.expected;
    if (answer === undefined || expected === undefined) return;
    const context = this.#context;
    const { identity, replica } = context;
    answer.expected = undefined;
    this.#rebuild.peerAnswered(peer);
    learnFlushMark(context, flushedUpTo);
    if (record === undefined) this.#rebuild.nothingToRecoverFrom(peer);
    else this.#checkRecord(peer, record, expected);
    identity.haveAllPeersReported = this.#answers.unansweredCount === 0;
    this.#answers.store(replica);
    if (this.#phase === 'alone' || this.#phase === 'reconnected') this.#onFirstAnswer();
    this.#settleIfAnswered();
  }

  /** Checks whether a member's record reveals a loss. */
  #checkRecord(peer: NodeId, record: DiskRecord, expected: DiskRecord): void {
    const context = this.#context;
    const { identity } = context;
    const loss = this.#loss;
    // Issue future timestamps above the lost ones.
    const { generation, time, logical } = record;
    const timestamp = encodeTimestamp({ time, logical, actor: 0, counter: 0 });
    if (!isTooFarAhead(context, timestamp)) identity.observe(timestamp);
    const missing = identity.opened.isNew ? describeEmptyDisk(peer) : describeLoss(peer, record, expected);
    loss.peerGenerationMax = Math.max(loss.peerGenerationMax, generation);
    if (missing === undefined) {
      // A record of an earlier generation reveals no new loss, but shows that the member knew this node before it lost
      // data. Only a record of the current generation proves that there is nothing to recover from the member.
      if (generation === expected.generation) this.#rebuild.nothingToRecoverFrom(peer);
      return;
    }
    const isReplaced =
      identity.opened.isNew || isOldImage(record, expected) || this.#isReplacedDisk(peer, record);
    if (isReplaced) loss.foundReplacedDisk();
    if (loss.reason === undefined) {
      this.#declareLoss(missing);
    } else if (generation >= identity.generation) {
      loss.raiseGeneration();
      this.#resetExpected();
    } else if (isReplaced) {
      this.#resetExpected();
    }
  }

  /**
   * Returns true if a member's record shows a greater loss than the last writes that storage itself reported.
   */
  #isReplacedDisk(peer: NodeId, record: DiskRecord): boolean {
    const opened = openedRecord(this.#context.identity);
    return (
      describeLoss(peer, record, opened) !== undefined &&
      (!this.#hasLocalEvidence || isReplacedDisk(record, opened))
    );
  }

  // Phase transitions.

  /** Called when the actor's reservation is durable, or could not be stored. */
  #reserved(error: CodedError | undefined): void {
    if (error === undefined) this.#settleIfAnswered();
    else if (this.#phase === 'asking') this.#finish(error);
  }

  /** Ends the `asking` phase once all members have answered or the timeout has expired. */
  #settleIfAnswered(): void {
    if (this.#phase !== 'asking' || !this.#context.identity.isReserved) return;
    const waitedMs = this.#context.now() - this.#startedAt;
    const unanswered = [...this.#answers.all()].filter(({ hasAnswered }) => !hasAnswered);
    const isAnyConnected = unanswered.some(({ link }) => link.up);
    const timeoutMs = isAnyConnected ? 3 * DISK_RECORD_WAIT_MS : DISK_RECORD_WAIT_MS;
    if (unanswered.length === 0 || waitedMs >= timeoutMs) this.#settle();
  }

  #settle(): void {
    const { identity, readiness, replica } = this.#context;
    const { size, unansweredCount } = this.#answers;
    this.#phase = size > 0 && unansweredCount === size ? 'alone' : 'answered';
    identity.isSettled = true;
    readiness.setVerified(false);
    identity.persist(replica, (error) => this.#finish(error));
  }

  #finish(error: CodedError | undefined): void {
    const done = this.#done;
    this.#done = undefined;
    done?.(error);
  }

  /** Handles the first contact after the node started alone. */
  #onFirstContact(): void {
    this.#phase = 'reconnected';
    this.#reconnectedUntil = this.#context.now() + DISK_RECORD_WAIT_MS;
    this.#context.readiness.setVerified(true);
  }

  #onFirstAnswer(): void {
    this.#phase = 'answered';
    this.#context.readiness.setVerified(false);
  }

  // Ticks and membership changes.

  livenessChanged(link: Link): void {
    const answer = this.#answers.get(link.member.id);
    if (answer === undefined) return;
    this.#checkConnection(answer);
    if (!link.live) return;
    if (!answer.hasAnswered && this.#phase === 'alone') this.#onFirstContact();
    this.#ask(answer, this.#context.now());
  }

  /**
   * Forgets the last progress report after a reconnect, since the report may be lost or the peer may have
   * restarted.
   */
  #checkConnection(answer: PeerAnswer): void {
    const { link } = answer;
    if (link.generation === answer.generation) return;
    answer.generation = link.generation;
    answer.reported = undefined;
  }

  #ask(answer: PeerAnswer, now: number): void {
    if (answer.hasAnswered || !answer.link.up) return;
    const writer = this.#context.links.writer(answer.link);
    if (writer === undefined) return;
    answer.askedAt = now;
    writeDiskRecordRequest(writer, this.#context.links.bootId);
  }

  /** Stores peer records in the same write batch as the rows that advanced them. */
  endIteration(): void {
    if (this.#context.peerRecords.isUrgent) this.#context.peerRecords.store(this.#context.replica);
  }

  /**
   * Marks the partitions that an epoch adds, as was done before it was stored. A loss found since then has left only those of the
   * previous epoch marked. Call it before the epoch's logs are created, which would otherwise vote without a recovery.
   */
  beforeAdoption(before: Topology, topology: Topology): void {
    this.#rebuild.beforeTopologyChange(before, topology);
  }

  /**
   * Follows a membership change. Departed members are no longer waited for.
   *
   * A new member is queried like any other, with two exceptions: it already answered in this run before it
   * left; or all members have answered and nothing is lost. In the second case the disk is intact, so it
   * knows every epoch that earlier runs knew, and none of those runs can have met the new member.
   */
  topologyChanged(_before: Topology, topology: Topology): void {
    const { identity, readiness, links, replica } = this.#context;
    this.#rebuild.topologyChanged(topology);
    const wasOnlyMember = this.#answers.size === 0;
    const isSure =
      this.#phase !== 'asking' && this.#answers.unansweredCount === 0 && readiness.reason !== 'lost';
    const canSkipCheck = isSure && !wasOnlyMember;
    const { added, isChanged } = this.#answers.setMembers(links.all());
    for (const answer of added) {
      if (canSkipCheck) answer.expected = undefined;
      if (!answer.hasAnswered) continue;
      answer.releaseAcknowledgements();
      this.#rebuild.peerAnswered(answer.link.member.id);
    }
    if (!isChanged) return;
    identity.haveAllPeersReported = this.#answers.unansweredCount === 0;
    this.#answers.store(replica);
    // A new disk that had no peers at startup has some now, so it must wait for their answers.
    if (wasOnlyMember && identity.opened.isNew && readiness.reason === undefined) this.#markNew();
    this.#settleIfAnswered();
  }

  tick(now: number): void {
    const { identity, peerRecords, replica } = this.#context;
    if (this.#phase !== 'asking' && identity.isReserved) this.#rebuild.tick(now);
    if (now < this.#tickAt) return;
    this.#tickAt = now + tickMs;
    for (const answer of this.#answers.all()) {
      this.#checkConnection(answer);
      if (!answer.hasAnswered && now - answer.askedAt >= askEveryMs) this.#ask(answer, now);
    }
    this.#loss.tick(now);
    this.#answers.retryStore(replica);
    // Report only durable state, and only after the check, since peers record it.
    if (this.#phase !== 'asking' && identity.isDurable && now >= this.#reportAt) {
      this.#reportAt = now + reportEveryMs;
      this.#reportProgress(now);
    }
    if (this.#phase === 'reconnected' && now >= this.#reconnectedUntil) this.#onFirstAnswer();
    this.#settleIfAnswered();
    // Under writes, the records advance on every tick. They share the fsync of the next write batch, instead of costing their own.
    if (peerRecords.isUrgent) peerRecords.store(replica);
    else replica.deferring(() => peerRecords.store(replica), tickMs);
  }

  /** Reports durable progress to the members that have waited longest for a report. */
  #reportProgress(now: number): void {
    const { generation, actor, reserved, markDurable } = this.#context.identity;
    const { time, logical } = markDurable;
    const record: DiskRecord = { generation, actor, reserved, time, logical };
    for (const answer of this.#answers.dueForReport(record, now)) {
      const writer = this.#context.links.oneWayWriter(answer.link);
      if (writer === undefined) continue;
      answer.reported = record;
      answer.reportedAt = now;
      writeDiskRecordMark(writer, record);
    }
  }

  /** For gossip: the wall time since which this node has been rebuilding, in milliseconds; otherwise 0. */
  get rebuildingSince(): number {
    return this.#unreadyReason === 'lost' ? this.#context.readiness.sinceWall : 0;
  }

  /** After the loss of a disk, the rebuild also lasts until the logs have recovered. Only then may the next disk be replaced. */
  get #unreadyReason(): UnreadyReason | undefined {
    const { reason, lossId } = this.#context.readiness;
    return lossId === undefined ? reason : 'lost';
  }

  /** Number of members that have not answered in this run. */
  get unansweredCount(): number {
    return this.#answers.unansweredCount;
  }

  stats(): DiskLossStats {
    const { identity, readiness } = this.#context;
    const partitions = this.#rebuild.partitions.length;
    const partitionsNone = readiness.count(READY_NONE);
    const partitionsLoose = readiness.count(READY_LOOSE);
    return {
      state: this.#phase === 'asking' ? 'asking' : (this.#unreadyReason ?? 'sure'),
      generation: identity.generation,
      unansweredCount: this.#answers.unansweredCount,
      partitionsNone,
      partitionsLoose,
      partitionsFull: Math.max(0, partitions - partitionsNone - partitionsLoose),
      rows: this.#rebuild.rows,
      sinceWall: this.#unreadyReason === undefined ? 0 : readiness.sinceWall,
      reason: this.#loss.reason ?? '',
    };
  }
}
