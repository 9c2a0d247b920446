/**
 * Multi-Paxos for updates, with one log per hash slot. docs/internals/consensus.md describes the
 * protocol; the steps and invariants cited in this folder are numbered there.
 *
 * `SlotConsensus` plays both roles:
 *
 * - As proposer, it tracks the ballots that this node has won, and serves `leader-path.ts`:
 *   `acquireLeadership` runs phase 1 (`prepare-phase.ts`), `propose` runs phase 2 (`accept-phase.ts`), and
 *   `confirm` checks leadership for reads (`leadership-check.ts`).
 * - As acceptor, it handles PREPARE, ACCEPT, COMMIT and CONFIRM. The durable acceptor state is in
 *   `ConsensusLog`.
 */

import type { ByteReader } from '../../base/bytes.ts';
import type { ErrorCode } from '../../base/errors.ts';
import { CodedError } from '../../base/errors.ts';
import { reachableNodes } from '../../coordinator/plan.ts';
import type { Policy } from '../../coordinator/policy.ts';
import { isLinearizablePolicy, isMajorityPolicy } from '../../coordinator/policy.ts';
import { type Ballot, isBelow, readBallot, writeBallot } from '../../paxos/ballot.ts';
import type { Random } from '../../ports/random.ts';
import type { NodeId } from '../../ports/transport.ts';
import { AllStored } from '../../replica/all-stored.ts';
import type { ConsensusLog } from '../../replica/consensus-log.ts';
import type { ConsensusRecord } from '../../replica/consensus-record.ts';
import { RECEIPTS_KEPT_MS, readRecord, readRecordId, writeRecord } from '../../replica/consensus-record.ts';
import { NO_FLUSHES, readFlushMarks } from '../../replica/flush-marks.ts';
import type { Piece } from '../../replica/record-pieces.ts';
import { SLOT_COUNT, WIDE_SLOT } from '../../ring/slots.ts';
import { type RowKey, rowKeySlot } from '../../rows/key.ts';
import { isRowIntact, TIMESTAMP_BYTES, TIMESTAMP_NONE } from '../../rows/row.ts';
import type { Topology } from '../../topology/topology.ts';
import {
  ACCEPT,
  AFTER_PIECES,
  BUNDLE,
  COMMIT,
  CONFIRM,
  FETCH,
  FETCHED,
  FETCHED_ALL,
  NACK,
  OVERTAKEN,
  PIECE,
  PREPARE,
  PROMISE,
  readOptional,
  WITH_PRECONDITIONS,
  writeOptional,
  writeSlotBallot,
} from '../../wire/consensus-messages.ts';
import {
  FAMILY_CONSENSUS,
  markLane,
  writeFamilyHeader,
  writeReadEqual,
  writeReadFlushedUpTo,
  writeReadTimestamp,
  writeRefused,
  writeStored,
} from '../../wire/messages.ts';
import type { Attempt } from '../../wire/request-messages.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import type { NodeContext } from '../shared/context.ts';
import { isRowTooFarAhead, observeRow } from '../shared/context.ts';
import { backgroundConcurrency } from '../shared/in-flight-requests.ts';
import { PendingAcknowledgement } from '../shared/pending-acknowledgement.ts';
import { type AcceptOutcome, AcceptPhase, isBusy, type Proposal } from './accept-phase.ts';
import { Ballots } from './ballots.ts';
import {
  type Accept,
  type Commit,
  type ConditionalRecord,
  checkedSlot,
  type PiecesName,
  readAccept,
  readCommit,
  readCommittedRecords,
  readPiece,
  readPiecesName,
  readSlot,
} from './codec.ts';
import { adoptFlushMarks, sendFlushMarks, voteAfterFlushes } from './flushes.ts';
import {
  LatestVersions,
  Leadership,
  type LeadershipDone,
  mayVote,
  type PreparedBallot,
} from './leadership.ts';
import { type ConfirmDone, LeadershipCheck } from './leadership-check.ts';
import { Origins } from './origins.ts';
import {
  isPreconditionMet,
  NO_PRECONDITIONS,
  type Precondition,
  readPreconditions,
} from './preconditions.ts';
import { PreparePhase } from './prepare-phase.ts';
import { ProposalQueue } from './proposal-queue.ts';
import { readOlderAccept } from './protocol-6.ts';
import { withoutAnswered } from './receipts.ts';
import { StateTransfer } from './state-transfer.ts';

/**
 * After hearing from a live leader, an acceptor refuses other candidates for this long, in milliseconds.
 * Safety does not depend on it.
 */
const leaderStickinessMs = 50;
/** How long an active leader can keep a candidate waiting, and when that is forgotten, in milliseconds. */
const leaderTurnMs = 100;
const contestForgottenMs = 1000;
const tickEveryMs = 25;
/**
 * How often receipts are pruned, in milliseconds. An acceptor visits only the slots that have some, and must drop them
 * before a checkpoint stores them. A leader visits all its slots.
 */
const pruneEveryMs = { acceptor: 100, leader: 2000 };
/** A record that stays untruncated for this long is superseded by a new one, in milliseconds. */
const untruncatedMs = 2000;
const finishEveryMs = 500;
/** The most slots whose records are finished concurrently, so that client requests keep priority. */
const finishingMax = 16;

export class SlotConsensus implements FamilyHandler {
  readonly family: number = FAMILY_CONSENSUS;
  readonly #context: NodeContext;
  readonly #records: ConsensusLog;
  readonly #random: Random;
  readonly #ballots: Ballots;
  readonly #proposals: ProposalQueue;
  /** The ballots that this node has won, by slot group. See `ConsensusLog.groupOf`. */
  readonly #preparedBallots: (PreparedBallot | undefined)[];
  /** The state of each slot that has run a batch under its group's ballot. */
  readonly #leaderships: (Leadership | undefined)[] = new Array(SLOT_COUNT).fill(undefined);
  readonly #latestVersions: LatestVersions = new LatestVersions();
  /** The prepare phases in progress, by group. */
  readonly #preparing: Map<number, PreparePhase> = new Map();
  /** When each group's leader was last heard from, in monotonic milliseconds. */
  readonly #leaderSeenAt: Float64Array;
  /** The highest ballot round that outbid this node, by group. */
  readonly #highestRounds: Map<number, number> = new Map();
  /**
   * Consecutive ballots that left a record in doubt, by group. They cause backoff: a new replica may need
   * time to learn of its epoch.
   */
  readonly #failedBallots: Map<number, number> = new Map();
  #tickAt = 0;
  readonly #pruneAt = { acceptor: 0, leader: 0 };
  /** For each group, the leader that kept another candidate waiting, and since when. */
  readonly #contests: Map<number, { readonly leader: NodeId; readonly since: number }> = new Map();
  readonly origins: Origins;
  /**
   * The fence counter. It starts at a random value, and rises with each ballot that this process wins. Replies
   * report it and attempts echo it, which dates an attempt without a clock.
   */
  fence: number;
  /** Returns true if the key's own policy sends its writes through the leader; false if only some requests ask for that. */
  alwaysUsesConsensus: (rowKey: RowKey) => boolean = () => true;
  #finishing = 0;
  #finishAt = 0;

  constructor(context: NodeContext, records: ConsensusLog, random: Random, wake: () => void) {
    this.#context = context;
    this.#records = records;
    this.#random = random;
    this.#ballots = new Ballots(context.self, random.u32(), SLOT_COUNT / records.groupSlots);
    this.origins = new Origins(context, random);
    this.#proposals = new ProposalQueue(context, records, this.origins, wake);
    this.fence = (1 + random.u32()) * 2 ** 14;
    this.#preparedBallots = new Array(SLOT_COUNT / records.groupSlots).fill(undefined);
    this.#leaderSeenAt = new Float64Array(SLOT_COUNT / records.groupSlots).fill(Number.NEGATIVE_INFINITY);
  }

  /**
   * Returns true if updates under `policy` go through the slot's leader: those of linearizable keys, and those
   * that need a majority anyway. Replicas on protocol 6 would not delay reads of the latter.
   *
   * A single member needs no leader, unless the slot has an untruncated record or an unanswered request for the leader.
   * Linearizable keys need one even for N=1, because another member may flush the slot.
   */
  usesConsensus(policy: Policy, slot: number): boolean {
    const { n, replicaCount, topology, links, isSiteLane } = this.#context;
    const isMajority = isMajorityPolicy(policy, replicaCount) && !links.hasOlderPeer;
    if (!isMajority && !isLinearizablePolicy(policy, n)) return false;
    return (
      topology.members.length !== 1 ||
      isSiteLane ||
      this.#records.hasPendingRows(slot) ||
      this.origins.numbers.hasOpen(slot)
    );
  }

  /** Returns true if all writes under `policy` must go through the leader, with no fallback. */
  needsConsensus(policy: Policy, slot: number): boolean {
    return isLinearizablePolicy(policy, this.#context.n) && this.usesConsensus(policy, slot);
  }

  /** Like `needsConsensus`, for a read or blind write. Even a sole member sends it to the leader if its key is lent. */
  needsLeader(policy: Policy, rowKey: RowKey): boolean {
    if (!isLinearizablePolicy(policy, this.#context.n)) return false;
    return this.usesConsensus(policy, rowKeySlot(rowKey)) || this.#records.isLent(rowKey);
  }

  // Proposer.

  /** Returns the leadership of a slot, if this node holds a ballot for it. */
  leadershipOf(slot: number): Leadership | undefined {
    const prepared = this.#preparedBallots[this.#records.groupOf(slot)];
    if (prepared === undefined || prepared.isContested || !this.#isBallotCurrent(prepared, slot))
      return undefined;
    this.#leaderships[slot] ??= new Leadership(prepared, slot, this.#latestVersions);
    return this.#leaderships[slot];
  }

  /** Replaces or drops the ballot of a group, and with it the state of its slots. */
  #setBallot(group: number, prepared: PreparedBallot | undefined): void {
    const { groupSlots } = this.#records;
    this.#preparedBallots[group] = prepared;
    this.#leaderships.fill(undefined, group * groupSlots, (group + 1) * groupSlots);
  }

  #dropBallots(): void {
    this.#preparedBallots.fill(undefined);
    this.#leaderships.fill(undefined);
  }

  /**
   * Calls `done` with the leadership of a slot: synchronously if this node holds a ballot, and otherwise
   * after phase 1 (step 2).
   */
  acquireLeadership(slot: number, deadline: number, done: LeadershipDone): void {
    const held = this.leadershipOf(slot);
    if (held !== undefined) {
      done(undefined, held);
      return;
    }
    const group = this.#records.groupOf(slot);
    this.#setBallot(group, undefined);
    const next = (error: CodedError | undefined): void => {
      if (error === undefined) this.acquireLeadership(slot, deadline, done);
      else done(error, undefined);
    };
    const inProgress = this.#preparing.get(group);
    const request = inProgress ?? this.#newPreparePhase(slot, group);
    request.join({ deadline, done: next });
    if (inProgress === undefined) request.start();
  }

  #newPreparePhase(slot: number, group: number): PreparePhase {
    const highestRound = this.#highestRounds.get(group) ?? 0;
    const prepared = (ballot: Omit<PreparedBallot, 'fence'>): void => {
      for (const { flushes } of ballot.recovered.values()) adoptFlushMarks(this.#context, flushes);
      this.#setBallot(group, { ...ballot, fence: ++this.fence });
      if (ballot.ballot.round > highestRound) this.#highestRounds.delete(group);
    };
    const onEnd = (): void => void this.#preparing.delete(group);
    const { self } = this.#context;
    const leader = (): NodeId | undefined => this.#otherLeader(slot, self);
    const request = new PreparePhase(
      this.#context,
      this.#records,
      this.#random,
      this.#ballots,
      slot,
      highestRound,
      this.#failedBallots.get(group) ?? 0,
      leader,
      prepared,
      onEnd,
    );
    this.#preparing.set(group, request);
    return request;
  }

  #isBallotCurrent({ epoch, ballot }: PreparedBallot, slot: number): boolean {
    const { topology, plans } = this.#context;
    if (epoch !== topology.epoch) return false;
    return !plans.of(slot).selfIsTarget || !isBelow(ballot, this.#records.promised(slot));
  }

  /** Runs phase 2 (steps 5 to 8) for a record built by `Leadership.nextRecord`. */
  propose(proposal: Proposal): void {
    this.#markLeaderActive(proposal.slot);
    this.#proposals.add(proposal);
  }

  /** Call it with the outcome of each proposal. */
  proposalEnded(slot: number, outcome: AcceptOutcome): void {
    const group = this.#records.groupOf(slot);
    if (outcome === 'committed' && this.#failedBallots.size > 0) this.#failedBallots.delete(group);
    else if (outcome === 'in-doubt')
      this.#failedBallots.set(group, (this.#failedBallots.get(group) ?? 0) + 1);
  }

  /** Returns true if a new record of the slot would wait for a bundle in flight. */
  hasBundleInFlight(slot: number): boolean {
    return this.#proposals.hasBundleInFlight(this.#context.plans.of(slot));
  }

  endIteration(): void {
    this.#proposals.endIteration();
  }

  /** Checks with a majority, and at least `r` replicas, that this node still leads the slot. */
  confirm(
    leadership: Leadership,
    preconditions: readonly Precondition[],
    r: number,
    deadline: number,
    done: ConfirmDone,
  ): void {
    this.#markLeaderActive(leadership.slot);
    if (!this.#isBallotCurrent(leadership.prepared, leadership.slot)) done('outbid');
    else new LeadershipCheck(this.#context, leadership, preconditions, r, deadline, done).start();
  }

  /**
   * Returns true if the attempt may be executed under this leadership. One that was sent before the ballot was
   * won, or whose request has been answered, may have been retried elsewhere without leaving a receipt.
   */
  admits({ fence: oldest }: Leadership, { origin, number, fence, isInDoubt }: Attempt): boolean {
    if (number === 0) return true;
    if (fence < oldest || fence > this.fence) return false;
    return !isInDoubt || (number >= this.origins.lowestOf(origin) && !this.#context.links.hasOlderPeer);
  }

  /** Returns true if the leadership is still current, as far as this node knows. */
  isLeader({ slot, prepared }: Leadership): boolean {
    return (
      this.#preparedBallots[this.#records.groupOf(slot)] === prepared && this.#isBallotCurrent(prepared, slot)
    );
  }

  /** Gives up the ballot of the slot's whole group. The next batch prepares again. */
  stepDown({ slot, prepared }: Leadership): void {
    const group = this.#records.groupOf(slot);
    if (this.#preparedBallots[group] === prepared) this.#setBallot(group, undefined);
  }

  /** Records that the slot's leader is active. */
  #markLeaderActive(slot: number): void {
    this.#leaderSeenAt[this.#records.groupOf(slot)] = this.#context.now();
  }

  /**
   * Copies a peer's promises and records for a partition. Call this before comparing rows with the peer, so
   * that any row it applies after the comparison is in a fetched record.
   */
  transferState(partition: number, peer: NodeId, done: (error: CodedError | undefined) => void): void {
    new StateTransfer(this.#context, this.#records, partition, peer, done).start();
  }

  // Acceptor, and dispatch of replies to the proposer.

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === ACCEPT) {
      const slot = reader.u16();
      if (slot === PIECE) this.#handlePiece(link, id, readPiece(reader));
      else if (slot === AFTER_PIECES)
        this.#handleAfterPieces(link, id, readPiecesName(reader), readAccept(reader));
      else this.#handleAccept(link, id, slot === BUNDLE ? readAccept(reader) : readOlderAccept(reader, slot));
    } else if (type === COMMIT) {
      const slot = reader.u16();
      const commit = slot === BUNDLE ? undefined : readCommit(reader, slot);
      const apply = (): void => {
        if (commit === undefined) this.#learn(link, id, readCommittedRecords(reader));
        else this.#handleCommit(link, id, commit);
      };
      if (commit?.mayDelayReply || isBusy(this.#context)) this.#context.replica.deferring(apply);
      else apply();
    } else this.#rareMessage(link, type, id, reader);
  }

  #rareMessage(link: Link, type: number, id: number, reader: ByteReader): void {
    const { inFlight } = this.#context;
    const peer = link.member.id;
    const request = inFlight.get(id);
    switch (type) {
      case PREPARE:
        this.#handlePrepare(link, id, readSlot(reader), readBallot(reader));
        readOptional(reader, readRecordId);
        return;
      case PROMISE: {
        const highest = reader.raw(TIMESTAMP_BYTES);
        const records: Map<number, ConsensusRecord> = new Map();
        for (let left = reader.u16(); left > 0; left--) records.set(readSlot(reader), readRecord(reader));
        if (request instanceof PreparePhase) request.promisedBy(peer, highest, records);
        return;
      }
      case NACK: {
        const slot = readSlot(reader);
        const ballot = readBallot(reader);
        reader.u8();
        this.#onOutbid(slot, ballot);
        if (request instanceof PreparePhase) request.outbid(peer, ballot);
        else if (request instanceof AcceptPhase || request instanceof LeadershipCheck) request.outbid(peer);
        return;
      }
      case CONFIRM: {
        const flagged = reader.u16();
        const slot = checkedSlot(flagged & ~WITH_PRECONDITIONS);
        this.#handleConfirm(link, id, slot, flagged !== slot, reader);
        return;
      }
      case OVERTAKEN:
        request?.overtakenAt(peer);
        return;
      case FETCH:
        this.#handleFetch(link, id, reader.u16());
        return;
      case FETCHED: {
        const slot = readSlot(reader);
        const promised = readBallot(reader);
        const record = readOptional(reader, readRecord);
        if (request instanceof StateTransfer) request.fetched(slot, promised, record);
        return;
      }
      case FETCHED_ALL:
        if (request instanceof StateTransfer) request.fetchedAll();
        return;
      default:
        throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    }
  }

  #refuse(link: Link, id: number, code: ErrorCode): void {
    const writer = this.#context.links.writer(link);
    if (writer !== undefined) writeRefused(writer, id, code);
  }

  #sendOutbid(link: Link, id: number, slot: number, ballot: Ballot): void {
    const writer = this.#context.links.writer(link);
    if (writer === undefined) return;
    writeSlotBallot(markLane(writer, this.#context), NACK, id, slot, ballot);
    writer.u8(0);
  }

  #sendFlushed(link: Link, id: number, slot: number): void {
    sendFlushMarks(this.#context, link, slot);
    const writer = this.#context.links.writer(link);
    if (writer !== undefined) writeReadFlushedUpTo(writer, id, TIMESTAMP_NONE);
  }

  /**
   * Records that an acceptor has promised a higher ballot. Its NACK may arrive after a majority has already
   * replied.
   */
  #onOutbid(slot: number, ballot: Ballot): void {
    const group = this.#records.groupOf(slot);
    this.#highestRounds.set(group, Math.max(this.#highestRounds.get(group) ?? 0, ballot.round));
    const prepared = this.#preparedBallots[group];
    if (prepared !== undefined && isBelow(prepared.ballot, ballot)) prepared.isContested = true;
  }

  /** Handles PREPARE (phase 1a, step 2). Replies PROMISE (1b) once the promise is durable (invariant 1). */
  #handlePrepare(link: Link, id: number, slot: number, ballot: Ballot): void {
    const promised = this.#records.highestPromised(slot);
    if (!mayVote(this.#context, slot)) this.#refuse(link, id, 'unavailable');
    else if (
      promised !== undefined &&
      (isBelow(ballot, promised) || this.#otherLeader(slot, ballot.node) !== undefined)
    )
      this.#sendOutbid(link, id, slot, promised);
    else {
      const records = this.#records.recordsOfGroup(slot);
      const reply = new PendingAcknowledgement(this.#context, link, id, (writer) => {
        writeFamilyHeader(writer, PROMISE, id);
        writer.raw(this.#context.identity.highest());
        writer.u16(records.size);
        for (const [one, record] of records) {
          writer.u16(one);
          writeRecord(writer, record, link.version);
        }
      });
      this.#records.promise(slot, ballot, reply);
    }
  }

  /**
   * Returns the slot's leader if it is live, recently active and not `node`. Duelling leaders would abort
   * each other's writes. If origins disagree about the leader for long, the candidates take turns.
   */
  #otherLeader(slot: number, node: NodeId): NodeId | undefined {
    const { links, wideRoundTripMs: tripMs } = this.#context;
    const now = this.#context.now();
    const group = this.#records.groupOf(slot);
    const leader = this.#records.highestPromised(slot)?.node;
    if (leader === undefined || leader === node) return undefined;
    if (now - this.#leaderSeenAt[group]! >= leaderStickinessMs + 2 * tripMs || !links.isLive(leader))
      return undefined;
    const contest = this.#contests.get(group);
    if (contest?.leader === leader && now - contest.since < contestForgottenMs + 12 * tripMs)
      return now - contest.since < leaderTurnMs + 6 * tripMs ? leader : undefined;
    this.#contests.set(group, { leader, since: now });
    return leader;
  }

  /**
   * Handles ACCEPT (phase 2a, step 5). Replies STORED (2b) once all its records are durable, unless a higher
   * ballot was promised for one (invariant 1).
   * @param toCheck the records without the rows that were checked as pieces
   */
  #handleAccept(link: Link, id: number, { proposed, encoded }: Accept, toCheck = proposed): void {
    const context = this.#context;
    const wall = context.wall();
    context.replica.preload(proposed, ({ preconditions }) => preconditions[0]?.rowKey);
    for (const one of toCheck) if (!this.#checkAccept(link, id, one, wall)) return;
    const reply = new PendingAcknowledgement(context, link, id);
    const vote = voteAfterFlushes(context, proposed, reply, (slot) => this.#sendFlushed(link, id, slot));
    this.#records.accept(proposed, vote, encoded);
    const now = context.now();
    for (const { slot } of proposed) this.#leaderSeenAt[this.#records.groupOf(slot)] = now;
  }

  #handlePiece(link: Link, id: number, piece: Piece): void {
    const context = this.#context;
    const { slot, ballot } = piece.transfer;
    const mayAccept = mayVote(context, slot) && !isBelow(ballot, this.#records.promised(slot));
    const refusal = mayAccept
      ? this.#observe({ flushes: NO_FLUSHES, rows: piece.rows }, context.wall())
      : 'unavailable';
    if (refusal !== undefined) this.#refuse(link, id, refusal);
    else this.#records.pieces.add(piece, context.now(), new PendingAcknowledgement(context, link, id));
  }

  #handleAfterPieces(link: Link, id: number, { number, rowCount }: PiecesName, { proposed }: Accept): void {
    const first = proposed[0]!;
    const transfer = { slot: first.slot, ballot: first.record.ballot, number };
    const record = this.#records.pieces.joined(first.record, transfer, rowCount);
    if (record === undefined) this.#refuse(link, id, 'unavailable');
    else this.#handleAccept(link, id, { proposed: [{ ...first, record }], encoded: undefined }, [first]);
  }

  /** Returns true if the record may be accepted. Otherwise replies with the reason. */
  #checkAccept(
    link: Link,
    id: number,
    { slot, record, preconditions }: ConditionalRecord,
    wall: number,
  ): boolean {
    const context = this.#context;
    const { replica } = context;
    let refusal: ErrorCode | undefined = mayVote(context, slot) ? undefined : 'unavailable';
    if (this.#records.hasTooManySuperseded) refusal ??= 'overloaded';
    const rowsRefusal = this.#observe(record, wall);
    refusal ??= rowsRefusal;
    if (refusal !== undefined) {
      this.#refuse(link, id, refusal);
      return false;
    }
    if (replica.flushes.isAbove(slot, record.flushes)) {
      this.#sendFlushed(link, id, slot);
      return false;
    }
    const promised = this.#records.promised(slot);
    if (isBelow(record.ballot, promised)) {
      this.#sendOutbid(link, id, slot, promised!);
      return false;
    }
    // A repeated ACCEPT must not be rejected if the first was accepted.
    return this.#records.isLatest(slot, record) || this.#checkPreconditions(link, id, slot, preconditions);
  }

  /** Handles COMMIT (steps 7 and 8). */
  #handleCommit(link: Link, id: number, { slot, record, count, isClear, mayDelayReply }: Commit): void {
    const context = this.#context;
    if (isClear) {
      this.#records.truncate(slot, record);
      return;
    }
    const reply = new PendingAcknowledgement(
      context,
      link,
      id,
      writeStored,
      mayDelayReply || isBusy(context),
    );
    if (!this.#records.apply(slot, record, reply, count)) this.#refuse(link, id, 'unavailable');
  }

  /** Handles the COMMIT for a learner (step 7). It stores the rows like any other write, and keeps no record. */
  #learn(link: Link, id: number, records: readonly ConsensusRecord[]): void {
    const context = this.#context;
    const wall = context.wall();
    let rowCount = 0;
    for (const record of records) {
      const refusal = this.#observe(record, wall);
      if (refusal !== undefined) {
        this.#refuse(link, id, refusal);
        return;
      }
      rowCount += record.rows.length;
    }
    const all = new AllStored(
      rowCount,
      new PendingAcknowledgement(context, link, id, writeStored, isBusy(context)),
    );
    for (const { rows } of records)
      for (const { rowKey, row, base } of rows) context.replica.merge(rowKey, row, all, 'request', base);
  }

  /** Checks a record's rows, and adopts their timestamps and its flush marks. Returns the reason to refuse it, if any. */
  #observe(
    { flushes, rows }: Pick<ConsensusRecord, 'flushes' | 'rows'>,
    wall: number,
  ): ErrorCode | undefined {
    const context = this.#context;
    let refusal: ErrorCode | undefined = adoptFlushMarks(context, flushes) ? undefined : 'clock-offset';
    for (const { rowKey, row } of rows) {
      if (isRowTooFarAhead(context, row, wall)) refusal ??= 'clock-offset';
      else if (!isRowIntact(rowKey, row)) refusal ??= 'corrupt';
      else observeRow(context, row);
    }
    return refusal;
  }

  /** Returns true if all preconditions are met. Otherwise replies READ_TIMESTAMP. */
  #checkPreconditions(link: Link, id: number, slot: number, preconditions: readonly Precondition[]): boolean {
    const { replica, links } = this.#context;
    for (const precondition of preconditions) {
      // The key of a wide record may be in a partition that this node is still rebuilding.
      const isReadable = slot !== WIDE_SLOT || mayVote(this.#context, rowKeySlot(precondition.rowKey));
      if (isReadable && isPreconditionMet(replica, precondition)) continue;
      const writer = links.writer(link);
      if (writer !== undefined) writeReadTimestamp(writer, id, precondition.timestamp);
      return false;
    }
    return true;
  }

  /** Handles CONFIRM: acknowledges unless this acceptor has a higher promise or a later flush mark. */
  #handleConfirm(link: Link, id: number, slot: number, hasPreconditions: boolean, reader: ByteReader): void {
    const ballot = readBallot(reader);
    const flushes = readFlushMarks(reader);
    const preconditions = hasPreconditions ? readPreconditions(reader) : NO_PRECONDITIONS;
    const promised = this.#records.promised(slot);
    if (!mayVote(this.#context, slot)) this.#refuse(link, id, 'unavailable');
    else if (isBelow(ballot, promised)) this.#sendOutbid(link, id, slot, promised!);
    else if (this.#context.replica.flushes.isAbove(slot, flushes)) this.#sendFlushed(link, id, slot);
    else if (this.#checkPreconditions(link, id, slot, preconditions)) {
      this.#markLeaderActive(slot);
      const writer = this.#context.links.oneWayWriter(link);
      if (writer !== undefined) writeReadEqual(writer, id);
    }
  }

  /** Handles FETCH: sends this acceptor's promises and records for a partition. */
  #handleFetch(link: Link, id: number, partition: number): void {
    const { links, replica } = this.#context;
    const { slotFirst, slotEnd } = replica.horizons.slotsOf(partition);
    for (let slot = slotFirst; slot < slotEnd; slot++) {
      const promised = this.#records.promised(slot);
      if (promised === undefined) continue;
      const writer = links.writer(link);
      if (writer === undefined) return;
      writeFamilyHeader(writer, FETCHED, id);
      writer.u16(slot);
      writeBallot(writer, promised);
      writeOptional(writer, this.#records.record(slot), (_, record) =>
        writeRecord(writer, record, link.version),
      );
    }
    const writer = links.writer(link);
    if (writer !== undefined) writeFamilyHeader(writer, FETCHED_ALL, id);
  }

  // Membership changes and timers.

  /** True where a new ballot takes wide round trips, so that one is kept whenever that is safe. */
  get #keepsBallots(): boolean {
    const { topology, isSiteLane } = this.#context;
    return topology.hasSites && !isSiteLane;
  }

  /**
   * Drops the acceptor state of slots that this node no longer replicates. A ballot may outlast its epoch if the next one
   * has the same read replicas: a majority of them has promised it, and every commit needs a majority of them.
   */
  topologyChanged(before: Topology): void {
    const { plans, topology } = this.#context;
    this.#records.retainOwned((slot) => plans.of(slot).selfIsTarget);
    if (!this.#keepsBallots || !before.hasSites) this.#dropBallots();
    for (const [group, prepared] of this.#preparedBallots.entries()) {
      if (prepared === undefined) continue;
      const slot = group * this.#records.groupSlots;
      const { replicas, selfIsTarget } = plans.of(slot);
      const earlier = before.read.preferenceListOfPartition(before.read.partitionOfSlot(slot));
      const hasSameReaders =
        earlier.length === replicas.length && earlier.every((id) => replicas.includes(id));
      if (prepared.epoch + 1 === topology.epoch && hasSameReaders && selfIsTarget) prepared.epoch++;
      else this.#setBallot(group, undefined);
    }
    this.#highestRounds.clear();
    this.#leaderSeenAt.fill(Number.NEGATIVE_INFINITY);
  }

  /**
   * Drops ballots: a node that was partitioned may have been outbid. Each group prepares again before its next write.
   * Between sites, a group keeps its ballot while this node reaches a majority.
   */
  livenessChanged(): void {
    const { plans } = this.#context;
    if (!this.#keepsBallots) {
      this.#dropBallots();
      return;
    }
    for (const [group, prepared] of this.#preparedBallots.entries()) {
      const plan = prepared && plans.of(group * this.#records.groupSlots);
      if (plan !== undefined && 2 * reachableNodes(plan, false) <= plan.replicas.length)
        this.#setBallot(group, undefined);
    }
  }

  /** Call it on every tick. See `ProposalQueue.tick`. */
  sendWaiting(): void {
    this.#proposals.tick();
  }

  tick(now: number): void {
    if (now < this.#tickAt) return;
    this.#tickAt = now + tickEveryMs;
    this.#context.openFlushes.tick(now, (node) => this.#context.links.isLive(node));
    if (now >= this.#pruneAt.acceptor) {
      this.#pruneAt.acceptor = now + pruneEveryMs.acceptor;
      this.#records.pruneReceipts((receipts) => withoutAnswered(receipts, this.origins.lowestOf));
    }
    this.#records.tick();
    if (now >= this.#pruneAt.leader) this.#pruneReceipts(now);
    if (now >= this.#finishAt) this.#finishSome(now);
  }

  /** Drops a leader's receipts that no later record has dropped: in idle slots, and those of origins that are gone. */
  #pruneReceipts(now: number): void {
    const { origins } = this;
    const allIfSilent = (origin: number): number => (origins.isSilent(origin) ? Number.POSITIVE_INFINITY : 0);
    this.#pruneAt.leader = now + pruneEveryMs.leader;
    const { groupSlots } = this.#records;
    for (const [group, prepared] of this.#preparedBallots.entries()) {
      if (prepared === undefined) continue;
      // A recovered receipt may be of a request that this node has never heard of.
      const isOld = now - prepared.preparedAt > RECEIPTS_KEPT_MS;
      for (let slot = group * groupSlots; slot < (group + 1) * groupSlots; slot++) {
        const leadership = this.#leaderships[slot];
        if (leadership === undefined || leadership.receipts === '') continue;
        const open = withoutAnswered(leadership.receipts, origins.lowestOf);
        leadership.receipts = isOld ? withoutAnswered(open, allIfSilent) : open;
        // This node may have been frozen, with a retry still unread.
        if (leadership.receipts !== open) leadership.fence = ++this.fence;
      }
    }
  }

  #finishSome(now: number): void {
    const finished = (): void => {
      this.#finishing--;
    };
    const concurrency = backgroundConcurrency(finishingMax, this.#context.limits.requestsMax);
    for (const rowKey of this.#records.untruncated(now - untruncatedMs)) {
      const slot = rowKeySlot(rowKey);
      if (!this.#context.plans.of(slot).selfIsTarget) {
        // The record arrived late, or the slot moved while this node was down. Its replicas will never send
        // COMMIT here.
        this.#records.forget(slot);
        continue;
      }
      // Continue with the rest on the next tick.
      if (this.#finishing >= concurrency) return;
      this.#finishing++;
      this.#context.unapplied.finishRecord(rowKey, finished);
    }
    this.#finishAt = now + finishEveryMs;
  }
}
