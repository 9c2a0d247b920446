/**
 * Paxos phase 2, on the leader: steps 5 to 8 of the write path in docs/internals/consensus.md.
 *
 * - Accept (step 5): the leader sends ACCEPT (2a), and each acceptor replies STORED (2b).
 * - Commit (step 6): a write quorum has accepted, that is, a majority and at least W of each replica set. The
 *   leader sends COMMIT.
 * - Apply (step 7): the replicas merge the rows into their key space, and reply STORED again.
 * - Truncate (step 8): a write quorum has applied the rows, so they are no longer pending. The leader sends
 *   COMMIT with the clear flag.
 *
 * A record with preconditions (`preconditions.ts`) may have been computed from stale rows, and any acceptor
 * that holds it may report it to the next leader. So no node, the leader included, accepts it unconditionally
 * until one follower has met the preconditions. That follower and the leader form a read quorum.
 *
 * The records of a bundle (`proposal-queue.ts`) share these messages. If the followers reject them, each is
 * proposed again by itself, so that one cannot fail the others.
 *
 * ACCEPT may go to just enough followers for a quorum ("thrifty" Paxos). The others are *learners*: they get the rows
 * with COMMIT, and are asked to accept only if a voter fails or is slow.
 */

import type { CodedError, ErrorCode } from '../../base/errors.ts';
import { appended } from '../../base/short-list.ts';
import type { Plan } from '../../coordinator/plan.ts';
import { bitOf, isJointQuorum, leastOf } from '../../coordinator/replica-bits.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { ConsensusLog } from '../../replica/consensus-log.ts';
import { RECEIPTS_PROTOCOL } from '../../replica/consensus-record.ts';
import { needsPieces, type RecordRow } from '../../replica/record-rows.ts';
import type { StoredWaiter } from '../../replica/write-batch.ts';
import { WIDE_SLOT } from '../../ring/slots.ts';
import { type Row, rowLogical, rowTime } from '../../rows/row.ts';
import { markLane } from '../../wire/messages.ts';
import type { WriteProgress } from '../api/api.ts';
import type { Link } from '../peers/links.ts';
import { type NodeContext, refusalCode } from '../shared/context.ts';
import { InFlightRequest } from '../shared/in-flight-requests.ts';
import { hintMissedRow } from '../shared/missed-rows.ts';
import {
  type ConditionalRecord,
  encodeRecords,
  writeAccept,
  writeAcceptAfterPieces,
  writeCommit,
  writeCommittedRecords,
} from './codec.ts';
import { voteAfterFlushes } from './flushes.ts';
import type { Leadership } from './leadership.ts';
import { mayVote } from './leadership.ts';
import type { SentPieces } from './piece-transfer.ts';
import { writeOlderAccept } from './protocol-6.ts';

/**
 * - `committed`: a write quorum accepted the record.
 * - `refused`: no acceptor accepted it.
 * - `in-doubt`: it is in doubt. Some acceptors may have accepted it, and the next ballot may
 *   commit it.
 * - `unsent`: it was not sent, because the epoch has changed.
 * - `interrupted`: a new epoch needs another quorum, and the ballot still holds. The record must be proposed again.
 * - `flushed`: it was computed before a flush. Some acceptors may have accepted it.
 * - `precondition-failed`: no acceptor accepted it, and a precondition failed on at least one.
 */
export type AcceptOutcome =
  | 'committed'
  | 'refused'
  | 'in-doubt'
  | 'unsent'
  | 'interrupted'
  | 'flushed'
  | 'precondition-failed';

/** A record built by `Leadership.nextRecord`, and how it is to be committed. */
export interface Proposal extends ConditionalRecord {
  readonly leadership: Leadership;
  /** That of the leadership when the record was proposed. Its preconditions and its delivery hold only then. */
  readonly epoch: number;
  readonly w: number;
  /** How many requests wait for the record. */
  readonly requestCount: number;
  /** The origin of the first of them. See `Attempt.origin`. */
  readonly origin: number | undefined;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  /** The record changes the loan number. */
  readonly changesLoan: boolean;
  /** True after the outcome `interrupted`: some acceptors may hold the record already. */
  readonly isRepeated: boolean;
  /** Set for a wide record with rows that the leader must deliver itself. */
  readonly delivery: Delivery | undefined;
  /** Set if the record's last rows were sent ahead of it. */
  readonly pieces: SentPieces | undefined;
  ended(outcome: AcceptOutcome, code: ErrorCode | undefined, progress: WriteProgress): void;
}

/** See `src/node/requests/wide/row-delivery.ts`. */
export interface Delivery {
  /** The other rows of the record, which its acceptors replicate. */
  readonly sharedRows: readonly RecordRow[];
  /** Calls `then` once a write quorum has stored each delivered row, which may be never. */
  whenComplete(then: () => void): void;
}

/** The followers of a replica set that completed its latest quorum when all were asked, fastest first. */
export interface FollowerRanking {
  fastest: readonly NodeId[];
}

/**
 * How long to wait for the other follower after a precondition failed on one, in milliseconds. After that, a
 * new ballot is faster.
 */
const unmetWaitMs = 50;
/** How long to wait for the voters before the learners are asked too, in milliseconds. */
const votersWaitMs = 20;

/** Sets of replicas are bit masks over the plan's targets; see `bitOf`. */
export class AcceptPhase extends InFlightRequest implements WriteProgress, StoredWaiter {
  readonly #context: NodeContext;
  readonly #records: ConsensusLog;
  readonly #proposals: readonly Proposal[];
  /** The records, encoded once for all acceptors. Undefined until an acceptor needs them whole. */
  #encoded: Uint8Array | undefined;
  /** The acceptors that hold the record's pieces. */
  #pieceHolders = 0;
  /** True while the slot's next batch waits for the record to be applied. */
  #delaysNextBatch = false;
  /** False if there are no preconditions, and once a follower has met them. */
  #isConditional: boolean;
  /** The follower on which a precondition failed, and the deadline for the other follower's reply. */
  #unmet: { readonly peer: number; readonly until: number } | undefined = undefined;
  /** The row with the latest clock reading. */
  readonly #newestRow: Row | undefined;
  readonly #w: number;
  readonly #plan: Plan;
  readonly #self: number;
  readonly #followers: number;
  /** The followers that have not been sent ACCEPT, and the deadline for the others' replies. */
  #learners = 0;
  #askLearnersAt = Number.POSITIVE_INFINITY;
  /** The followers that accepted while all were asked, fastest first. */
  #voters: NodeId[] | undefined = undefined;
  #ranking: FollowerRanking | undefined = undefined;
  #isReported = false;
  /** The acceptors that have accepted the record. */
  #accepted = 0;
  /** The replicas whose reply to the current step is outstanding. */
  #waiting = 0;
  #isCommitted = false;
  /** The replicas that have applied the committed rows. */
  #applied = 0;
  /** True if an acceptor may have accepted the record without acknowledging it, or may still do so. */
  #isUncertain: boolean;
  #refusal: ErrorCode | undefined = undefined;
  /** True if an acceptor withheld its vote because of a later flush. */
  #isFlushed = false;
  #isTruncated = false;
  #isFinished = false;

  /** @param proposals several only as bundled by `ProposalQueue` */
  constructor(context: NodeContext, records: ConsensusLog, proposals: readonly Proposal[]) {
    super(latestDeadlineOf(proposals));
    const { slot, preconditions, w, isRepeated, pieces } = proposals[0]!;
    const plan = context.plans.of(slot);
    this.#context = context;
    this.#records = records;
    this.#proposals = proposals;
    this.#encoded = pieces === undefined ? encodeRecords(proposals) : undefined;
    if (pieces !== undefined) for (const id of pieces.holders) this.#pieceHolders |= bitOf(plan, id);
    this.#isConditional = preconditions.length > 0;
    this.#isUncertain = isRepeated;
    this.#newestRow = newestRowOf(proposals);
    this.#w = w;
    this.#plan = plan;
    this.#self = bitOf(plan, context.self);
    this.#followers = (plan.readMask | plan.otherMask) & ~this.#self;
  }

  get acknowledgements(): number {
    return leastOf(this.#accepted, this.#plan);
  }

  /** True once the outcome is known. */
  get isReported(): boolean {
    return this.#isReported;
  }

  get settled(): boolean {
    return this.#isFinished;
  }

  expedite(): void {
    for (const peer of this.#idsOf(this.#learners & this.#waiting)) this.#context.links.sendDeferred(peer);
  }

  #idsOf(replicas: number): readonly NodeId[] {
    return this.#plan.targets.filter((_, at) => (replicas & (1 << at)) !== 0);
  }

  /** Returns the link to the follower with the lowest bit among `followers`. */
  #linkOf(followers: number): Link | undefined {
    return this.#context.links.get(this.#plan.targets[31 - Math.clz32(followers & -followers)]!);
  }

  #isQuorum(replicas: number): boolean {
    return isJointQuorum(replicas, this.#plan, this.#w);
  }

  /**
   * @param ranking updated if all followers are asked
   * @param voters in order of preference. If enough of them are live, only those that complete a quorum are asked at first.
   */
  start(ranking?: FollowerRanking, voters?: readonly NodeId[]): void {
    const { inFlight } = this.#context;
    inFlight.add(this);
    if (this.#plan.epoch !== this.#proposals[0]!.epoch) {
      this.#endUnsent('unsent', undefined);
      return;
    }
    let live = this.#self;
    for (let left = this.#followers; left !== 0; left &= left - 1)
      if (this.#linkOf(left)?.live) live |= left & -left;
    if (inFlight.closed || !this.#isQuorum(live)) {
      this.#endUnsent('refused', inFlight.closed ? 'unavailable' : undefined);
      return;
    }
    if (voters !== undefined && !this.#plan.isStretched) this.#chooseLearners(voters, live);
    this.#ranking = ranking;
    this.#send(this.#followers & ~this.#learners);
    if (!this.#isConditional) this.#acceptLocally();
    else this.#checkProgress();
  }

  /** Nothing was written, unless the record was sent in an earlier epoch. */
  #endUnsent(outcome: AcceptOutcome, code: ErrorCode | undefined): void {
    this.#report(this.#isUncertain ? 'in-doubt' : outcome, code);
    this.#end();
  }

  #chooseLearners(voters: readonly NodeId[], live: number): void {
    let asked = this.#self;
    for (const peer of voters) {
      asked |= bitOf(this.#plan, peer) & live;
      if (!this.#isQuorum(asked)) continue;
      this.#learners = this.#followers & ~asked;
      this.#askLearnersAt = this.#context.now() + votersWaitMs;
      return;
    }
  }

  #askLearners(): void {
    const learners = this.#learners;
    this.#learners = 0;
    this.#send(learners);
    this.#checkProgress();
  }

  /** Accepts the records on the leader, which is an acceptor too. */
  #acceptLocally(): void {
    const context = this.#context;
    const proposals = this.#proposals;
    this.#waiting |= this.#self;
    if (this.#hasLaterFlush) {
      this.#onLaterFlush(this.#self);
      return;
    }
    for (const { slot } of proposals) {
      if (mayVote(context, slot)) continue;
      this.refusedBy(context.self, 'unavailable');
      return;
    }
    const vote = voteAfterFlushes(context, proposals, this, () => this.#onLaterFlush(this.#self));
    if (this.#records.accept(proposals, vote, this.#encoded) !== 'accepted') this.outbid(context.self);
  }

  /** Receives the result of `#acceptLocally`. */
  stored(error: CodedError | undefined): void {
    // The followers may have committed the record meanwhile. This local accept must not then count as an apply.
    if (this.#isCommitted) return;
    if (error === undefined) this.#onStored(this.#self);
    else this.refusedBy(this.#context.self, refusalCode(error));
  }

  get #hasLaterFlush(): boolean {
    const { flushes } = this.#context.replica;
    for (const { slot, record } of this.#proposals) if (flushes.isAbove(slot, record.flushes)) return true;
    return false;
  }

  /** Sends ACCEPT (phase 2a) to some followers, or COMMIT once the record is committed. */
  #send(followers: number): void {
    const { links } = this.#context;
    const proposals = this.#proposals;
    for (let left = followers; left !== 0; left &= left - 1) {
      const peer = left & -left;
      const link = this.#linkOf(peer);
      // The follower may have restarted with an earlier release since the bundle was formed.
      if (!link?.live || (link.version < RECEIPTS_PROTOCOL && this.#needsProtocol7)) continue;
      const isLearner = (this.#learners & peer) !== 0;
      // A learner holds no record, so no read waits for its COMMIT. Consecutive lone requests can share a frame.
      const piggyback = this.#isCommitted && ((isLearner && !isShared(proposals)) || isBusy(this.#context));
      const writer = piggyback ? links.deferredWriter(link) : links.writer(link);
      if (writer === undefined) continue;
      this.#waiting |= peer;
      markLane(writer, this.#context);
      if (this.#isCommitted && isLearner) writeCommittedRecords(writer, this.id, this.#whole);
      else if (this.#isCommitted)
        writeCommit(writer, this.id, this.#current, proposals.length, false, this.#learners !== 0);
      else if (link.version < RECEIPTS_PROTOCOL)
        writeOlderAccept(writer, this.id, proposals[0]!, this.#isConditional);
      else if ((this.#pieceHolders & peer) !== 0)
        writeAcceptAfterPieces(writer, this.id, proposals[0]!, proposals[0]!.pieces!, this.#isConditional);
      else writeAccept(writer, this.id, proposals, this.#whole, this.#isConditional);
    }
  }

  get #whole(): Uint8Array {
    this.#encoded ??= encodeRecords(this.#proposals);
    return this.#encoded;
  }

  get #needsProtocol7(): boolean {
    return this.#proposals.length > 1 || this.#learners !== 0;
  }

  /** The record by which acceptors find the bundle: if possible, one that its slot's next record has not replaced. */
  get #current(): Proposal {
    const proposals = this.#proposals;
    if (proposals.length > 1)
      for (const each of proposals) if (each.leadership.number === each.record.number) return each;
    return proposals[0]!;
  }

  /** Stops waiting for a replica. Returns false if its reply was not outstanding. */
  #takeReply(peer: number): boolean {
    const isAwaited = (this.#waiting & peer) !== 0;
    this.#waiting &= ~peer;
    return isAwaited;
  }

  /** Handles a follower's STORED. */
  override storedBy(id: NodeId): void {
    const peer = bitOf(this.#plan, id);
    if (this.#isFinished || (this.#waiting & peer) === 0) return;
    // Track what the peer has acknowledged, so that it can be informed if it restarts with lost data.
    const newest = this.#newestRow;
    if (newest !== undefined) this.#context.peerRecords.acknowledged(id, rowTime(newest), rowLogical(newest));
    if (!this.#isCommitted && this.#learners === 0) this.#voters = appended(this.#voters ?? [], id);
    this.#onStored(peer);
  }

  /** Counts an acceptance (phase 2b) before the commit, and an apply acknowledgement after it. */
  #onStored(peer: number): void {
    if (this.#isFinished || !this.#takeReply(peer)) return;
    this.#accepted |= peer;
    if (this.#isCommitted) {
      this.#applied |= peer;
      if (!this.#isTruncated && this.#isQuorum(this.#applied)) this.#onAppliedOnQuorum();
      this.#checkProgress();
    } else if (this.#isConditional) this.#onPreconditionsMet();
    else if (this.#isQuorum(this.#accepted)) this.#commit();
    else this.#checkProgress();
  }

  /**
   * Handles the first follower that met the preconditions. The read set is now validated, so the record
   * becomes unconditional.
   */
  #onPreconditionsMet(): void {
    this.#isConditional = false;
    if (this.#unmet !== undefined) this.#send(this.#unmet.peer);
    this.#unmet = undefined;
    this.#acceptLocally();
  }

  /** Handles READ_TIMESTAMP: a precondition failed on a follower, which did not accept the record. */
  override readTimestamp(link: Link): void {
    const peer = bitOf(this.#plan, link.member.id);
    if (this.#isCommitted || !this.#takeReply(peer)) return;
    if (!this.#isConditional) this.#send(peer);
    else this.#unmet = { peer, until: this.#context.now() + unmetWaitMs + this.#context.wideRoundTripMs };
    this.#checkProgress();
  }

  override tick(now: number): void {
    if (this.#hasUnaskedLearners && now >= this.#askLearnersAt) this.#askLearners();
    if (this.#unmet === undefined || now < this.#unmet.until) return;
    // The other follower may be withholding its vote until the same flush completes.
    if (this.#context.openFlushes.hasOpen) this.#unmet = { peer: this.#unmet.peer, until: now + unmetWaitMs };
    else this.#leaveInDoubt(undefined);
  }

  #onAppliedOnQuorum(): void {
    this.#isTruncated = true;
    const { delivery, leadership } = this.#proposals[0]!;
    if (delivery === undefined) this.#truncate();
    else {
      leadership.onApplied({ rows: delivery.sharedRows });
      delivery.whenComplete(() => this.#truncate());
    }
  }

  /**
   * Truncates the record (step 8). The followers are notified without delay, because retaining the rows costs
   * more than the message.
   */
  #truncate(): void {
    const { links } = this.#context;
    for (const { leadership, record } of this.#proposals) leadership.onApplied(record);
    const current = this.#current;
    if (current.record.rows.length === 0) return;
    for (let left = this.#followers & ~this.#learners; left !== 0; left &= left - 1) {
      const link = this.#linkOf(left);
      const writer = link?.live ? links.deferredWriter(link) : undefined;
      if (writer !== undefined)
        writeCommit(markLane(writer, this.#context), 0, current, this.#proposals.length, true);
    }
    this.#records.truncate(current.slot, current.record);
  }

  /**
   * Commits the record (step 6), and starts applying it (step 7) locally and on the followers. Only now may
   * its rows enter the key space (invariant 2).
   */
  #commit(): void {
    const { inFlight, replica, sites } = this.#context;
    for (const { leadership, record } of this.#proposals) leadership.onCommitted(record);
    if (sites !== undefined)
      for (const { record } of this.#proposals)
        for (const { rowKey, row } of record.rows) sites.relay(rowKey, row);
    if (this.#ranking !== undefined && this.#voters !== undefined) this.#ranking.fastest = this.#voters;
    inFlight.renumber(this);
    this.#isCommitted = true;
    const first = this.#proposals[0]!;
    this.#delaysNextBatch = needsPieces(first.record.rows, this.#records.pieceBytes);
    if (this.#delaysNextBatch) first.leadership.awaitingApply = [];
    this.#waiting = this.#self;
    this.#send(this.#followers);
    if (this.#learners !== 0 || isBusy(this.#context)) replica.deferring(() => this.#applyLocally());
    else this.#applyLocally();
    this.#report('committed', undefined);
    this.#checkProgress();
  }

  #applyLocally(): void {
    const stored = (error: CodedError | undefined): void => {
      if (error === undefined) this.#onStored(this.#self);
      else this.#stopWaitingFor(this.#self);
    };
    const { slot, record } = this.#proposals[0]!;
    if (!this.#records.apply(slot, record, { stored }, this.#proposals.length))
      this.#stopWaitingFor(this.#self);
  }

  override refusedBy(id: NodeId, code: ErrorCode): void {
    this.#refusal ??= code;
    if (code === 'storage-failed') this.#isUncertain = true;
    this.#stopWaitingFor(bitOf(this.#plan, id));
  }

  /** Handles NACK: the acceptor has promised a higher ballot. */
  outbid(id: NodeId): void {
    // Only one of several records may be outbid, and proposing each by itself shows which.
    if (this.#proposals.length === 1) this.#isUncertain = true;
    this.#stopWaitingFor(bitOf(this.#plan, id));
  }

  override readFlushedUpTo(link: Link): void {
    this.#onLaterFlush(bitOf(this.#plan, link.member.id));
  }

  /** Handles an acceptor that withholds its vote because it knows a later flush mark. */
  #onLaterFlush(peer: number): void {
    if (this.#isFinished || this.#isCommitted || (this.#waiting & peer) === 0) return;
    this.#isUncertain = true;
    // False if this node rejected the mark because its timestamp is too far ahead.
    if (this.#hasLaterFlush) this.#isFlushed = true;
    this.#stopWaitingFor(peer);
  }

  override peerLost(id: NodeId): void {
    this.#isUncertain = true;
    this.#stopWaitingFor(bitOf(this.#plan, id));
  }

  /** The reply may have been lost. Acceptors acknowledge a repeated message again. */
  override framesLost(id: NodeId): void {
    const peer = bitOf(this.#plan, id);
    if (this.#takeReply(peer)) this.#resend(peer);
  }

  /**
   * The acceptor restarted and may have lost its disk: discount its acknowledgement and resend the current
   * step.
   */
  override peerRestarted(id: NodeId): void {
    const peer = bitOf(this.#plan, id);
    const acknowledged = this.#isCommitted ? this.#applied : this.#accepted;
    if (this.#isCommitted) this.#applied &= ~peer;
    else this.#accepted &= ~peer;
    if (this.#takeReply(peer) || (acknowledged & peer) !== 0) this.#resend(peer);
  }

  #resend(peer: number): void {
    this.#isUncertain = true;
    this.#pieceHolders &= ~peer;
    this.#send(peer);
    this.#checkProgress();
  }

  /**
   * A quorum of the old epoch may not be one of the new epoch, and a wide record may have other rows to deliver. The records
   * of a bundle cannot be repeated separately, because an acceptor applies all of them when one is committed.
   */
  override topologyChanged(): void {
    const { plans, topology } = this.#context;
    const proposals = this.#proposals;
    const isLeader = proposals.every(({ leadership }) => leadership.epoch === topology.epoch);
    const isSteady = ({ slot }: Proposal): boolean => slot !== WIDE_SLOT && plans.of(slot).otherMask === 0;
    if (isLeader && this.#plan.otherMask === 0 && proposals.every(isSteady)) return;
    const mayRepeat = isLeader && proposals.length === 1 && !this.#isConditional;
    this.#report(mayRepeat ? 'interrupted' : 'in-doubt', undefined);
    this.#end();
  }

  #stopWaitingFor(peer: number): void {
    if (this.#takeReply(peer)) this.#checkProgress();
  }

  #checkProgress(): void {
    if (this.#isCommitted) {
      if (this.#waiting === 0) this.#end();
      else if (this.#isTruncated && (this.#waiting & this.#self) === 0) this.#startNextBatch();
      return;
    }
    // With preconditions, one follower's acceptance suffices, because the leader then accepts too.
    if (this.#isReported || (this.#isConditional && this.#waiting !== 0)) return;
    if (!this.#isQuorum(this.#accepted | this.#waiting)) this.#onQuorumMissed();
  }

  /** The acceptors that were asked can no longer form a quorum. */
  #onQuorumMissed(): void {
    if (this.#hasUnaskedLearners) {
      this.#askLearners();
      return;
    }
    // It takes a reply from every acceptor to know that none accepted the record.
    const noneAccepted = !this.#isUncertain && this.#accepted === 0;
    if (noneAccepted && this.#waiting !== 0) return;
    if (noneAccepted && this.#proposals.length > 1) {
      this.#split();
      return;
    }
    const rejection = this.#unmet === undefined ? 'refused' : 'precondition-failed';
    this.#report(this.#isFlushed ? 'flushed' : noneAccepted ? rejection : 'in-doubt', this.#refusal);
    this.#end();
  }

  /** Proposes each record by itself. */
  #split(): void {
    const context = this.#context;
    this.#isReported = true;
    this.#end();
    for (const proposal of this.#proposals) new AcceptPhase(context, this.#records, [proposal]).start();
  }

  get #hasUnaskedLearners(): boolean {
    return this.#learners !== 0 && !this.#isReported && !this.#isCommitted;
  }

  override expire(): void {
    this.#leaveInDoubt('deadline-exceeded');
  }

  /** Gives up. Unless the record is already committed, it is in doubt. */
  #leaveInDoubt(code: ErrorCode | undefined): void {
    this.#report('in-doubt', code);
    this.#end();
  }

  #report(outcome: AcceptOutcome, code: ErrorCode | undefined): void {
    if (this.#isReported) return;
    this.#isReported = true;
    this.#context.inFlight.markAnswered(this);
    for (const proposal of this.#proposals) proposal.ended(outcome, code, this);
  }

  /** Finishes once no more replies are expected. */
  #end(): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#context.inFlight.remove(this);
    const missing = this.#followers & ~this.#applied;
    if (missing !== 0 && (this.#applied & this.#self) !== 0) this.#storeHints(missing);
    this.#startNextBatch();
  }

  #startNextBatch(): void {
    if (!this.#delaysNextBatch) return;
    this.#delaysNextBatch = false;
    const { leadership } = this.#proposals[0]!;
    const waiting = leadership.awaitingApply!;
    leadership.awaitingApply = undefined;
    for (const resume of waiting) resume();
  }

  /** Stores hints for the followers that have not applied the committed rows (step 7). */
  #storeHints(followers: number): void {
    for (const peer of this.#idsOf(followers)) {
      if (!this.#context.topology.has(peer)) continue;
      for (const { record, delivery } of this.#proposals)
        for (const { rowKey, row } of delivery?.sharedRows ?? record.rows)
          hintMissedRow(this.#context, peer, rowKey, row);
    }
  }
}

function latestDeadlineOf(proposals: readonly Proposal[]): number {
  let latest = 0;
  for (const { deadline } of proposals) latest = Math.max(latest, deadline);
  return latest;
}

/** Returns true if several requests wait for a bundle. */
export function isShared(proposals: readonly Proposal[]): boolean {
  return proposals.length > 1 || proposals[0]!.requestCount > 1;
}

function newestRowOf(proposals: readonly Proposal[]): Row | undefined {
  let newest: Row | undefined;
  for (const { record } of proposals) {
    for (const { row } of record.rows)
      if (
        newest === undefined ||
        (rowTime(row) - rowTime(newest) || rowLogical(row) - rowLogical(newest)) > 0
      )
        newest = row;
  }
  return newest;
}

/**
 * Above this many unanswered requests, another frame to each peer and another write batch are imminent. COMMIT, its
 * reply and the committed rows then wait for those.
 */
const busyMin = 4;

export function isBusy({ inFlight }: NodeContext): boolean {
  return inFlight.unanswered > busyMin;
}
