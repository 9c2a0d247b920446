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
import type { Plan } from '../../coordinator/plan.ts';
import { ReplicaBits } from '../../coordinator/replica-bits.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { ConsensusLog } from '../../replica/consensus-log.ts';
import { RECEIPTS_PROTOCOL } from '../../replica/consensus-record.ts';
import { type Row, rowLogical, rowTime } from '../../rows/row.ts';
import type { WriteProgress } from '../api/api.ts';
import type { Link } from '../peers/links.ts';
import { type NodeContext, refusalCode } from '../shared/context.ts';
import { InFlightRequest } from '../shared/in-flight-requests.ts';
import { hintMissedRow } from '../shared/missed-rows.ts';
import {
  type ConditionalRecord,
  encodeRecords,
  writeAccept,
  writeCommit,
  writeCommittedRecords,
} from './codec.ts';
import { voteAfterFlushes } from './flushes.ts';
import type { Leadership } from './leadership.ts';
import { mayVote } from './leadership.ts';
import { writeOlderAccept } from './protocol-6.ts';

/**
 * - `committed`: a write quorum accepted the record.
 * - `refused`: no acceptor accepted it.
 * - `in-doubt`: it is in doubt. Some acceptors may have accepted it, and the next ballot may
 *   commit it.
 * - `unsent`: it was not sent, because the epoch has changed since the ballot was won.
 * - `flushed`: it was computed before a flush. Some acceptors may have accepted it.
 * - `precondition-failed`: no acceptor accepted it, and a precondition failed on at least one.
 */
export type AcceptOutcome =
  | 'committed'
  | 'refused'
  | 'in-doubt'
  | 'unsent'
  | 'flushed'
  | 'precondition-failed';

export type AcceptDone = (
  outcome: AcceptOutcome,
  code: ErrorCode | undefined,
  progress: WriteProgress,
) => void;

/** A record built by `Leadership.nextRecord`, and how it is to be committed. */
export interface Proposal extends ConditionalRecord {
  readonly leadership: Leadership;
  readonly w: number;
  /** How many requests wait for the record. */
  readonly requestCount: number;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  readonly done: AcceptDone;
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

const noNodes: readonly NodeId[] = [];

export class AcceptPhase extends InFlightRequest implements WriteProgress {
  readonly #context: NodeContext;
  readonly #records: ConsensusLog;
  readonly #proposals: readonly Proposal[];
  /** The records, encoded once for all acceptors. */
  readonly #encoded: Uint8Array;
  /** False if there are no preconditions, and once a follower has met them. */
  #isConditional: boolean;
  /** The follower on which a precondition failed, and the deadline for the other follower's reply. */
  #unmet: { readonly peer: NodeId; readonly until: number } | undefined = undefined;
  /** The row with the latest clock reading. */
  readonly #newestRow: Row | undefined;
  readonly #w: number;
  readonly #plan: Plan;
  /** The followers that have not been sent ACCEPT, and the deadline for the others' replies. */
  #learners: readonly NodeId[] = noNodes;
  #askLearnersAt = Number.POSITIVE_INFINITY;
  /** The followers that accepted before the commit, fastest first. */
  readonly #voters: NodeId[] = [];
  #ranking: FollowerRanking | undefined = undefined;
  #isReported = false;
  /**
   * The acceptors that have accepted the record. `#waiting` holds those whose reply to the current step is
   * outstanding.
   */
  #accepted: ReplicaBits;
  #waiting: ReplicaBits;
  /** The replicas that have applied the rows; undefined until the record is committed. */
  #applied: ReplicaBits | undefined = undefined;
  /** True if an acceptor may have accepted the record without acknowledging it, or may still do so. */
  #isUncertain = false;
  #refusal: ErrorCode | undefined = undefined;
  /** True if an acceptor withheld its vote because of a later flush. */
  #isFlushed = false;
  #isTruncated = false;
  #isFinished = false;

  /** @param proposals several only as bundled by `ProposalQueue` */
  constructor(context: NodeContext, records: ConsensusLog, proposals: readonly Proposal[]) {
    super(proposals.reduce((latest, { deadline }) => Math.max(latest, deadline), 0));
    const { leadership, preconditions, w } = proposals[0]!;
    this.#context = context;
    this.#records = records;
    this.#proposals = proposals;
    this.#encoded = encodeRecords(proposals);
    this.#isConditional = preconditions.length > 0;
    this.#newestRow = newestRowOf(proposals);
    this.#w = w;
    this.#plan = context.plans.of(leadership.slot);
    this.#accepted = new ReplicaBits(this.#plan);
    this.#waiting = new ReplicaBits(this.#plan);
  }

  get acknowledgements(): number {
    return this.#accepted.least;
  }

  /** True once the outcome is known. */
  get isReported(): boolean {
    return this.#isReported;
  }

  get settled(): boolean {
    return this.#isFinished;
  }

  expedite(): void {
    for (const peer of this.#learners) if (this.#waiting.has(peer)) this.#context.links.sendDeferred(peer);
  }

  /**
   * @param ranking updated if all followers are asked
   * @param isThrifty ask only the fastest followers at first, if enough of them are known and live
   */
  start(ranking?: FollowerRanking, isThrifty = false): void {
    const { inFlight, self } = this.#context;
    const { epoch } = this.#proposals[0]!.leadership;
    inFlight.add(this);
    if (this.#plan.epoch !== epoch) {
      this.#report('unsent', undefined);
      this.#end();
      return;
    }
    if (inFlight.closed || !this.#isQuorumLive) {
      this.#report('refused', inFlight.closed ? 'unavailable' : undefined);
      this.#end();
      return;
    }
    this.#ranking = ranking;
    if (isThrifty) this.#chooseLearners(ranking?.fastest ?? noNodes);
    for (const peer of this.#plan.targets)
      if (peer !== self && !this.#learners.includes(peer)) this.#send(peer);
    if (!this.#isConditional) this.#acceptLocally();
    else this.#checkProgress();
  }

  #chooseLearners(voters: readonly NodeId[]): void {
    const { self, links, now } = this.#context;
    const asked = new ReplicaBits(this.#plan);
    asked.add(self);
    for (const peer of voters) {
      if (links.isLive(peer)) asked.add(peer);
      if (!asked.isQuorum(this.#w, true)) continue;
      this.#learners = this.#plan.targets.filter((id) => !asked.has(id));
      this.#askLearnersAt = now() + votersWaitMs;
      return;
    }
  }

  #askLearners(): void {
    const learners = this.#learners;
    this.#learners = noNodes;
    for (const peer of learners) this.#send(peer);
    this.#checkProgress();
  }

  /** Accepts the records on the leader, which is an acceptor too. */
  #acceptLocally(): void {
    const context = this.#context;
    const { self } = context;
    const proposals = this.#proposals;
    this.#waiting.add(self);
    if (this.#hasLaterFlush) {
      this.#onLaterFlush(self);
      return;
    }
    if (!proposals.every(({ slot }) => mayVote(context, slot))) {
      this.refusedBy(self, 'unavailable');
      return;
    }
    const stored = (error: CodedError | undefined): void => {
      // The followers may have committed the record meanwhile. This local accept must not then count as an
      // apply.
      if (this.#applied !== undefined) return;
      if (error === undefined) this.storedBy(self);
      else this.refusedBy(self, refusalCode(error));
    };
    const vote = voteAfterFlushes(context, proposals, { stored }, () => this.#onLaterFlush(self));
    if (this.#records.accept(proposals, vote, this.#encoded) !== 'accepted') this.outbid(self);
  }

  get #hasLaterFlush(): boolean {
    const { flushes } = this.#context.replica;
    return this.#proposals.some(({ slot, record }) => flushes.isAbove(slot, record.flushes));
  }

  /**
   * True if a write quorum is live. Otherwise the record is not sent at all, so the write fails with nothing
   * written.
   */
  get #isQuorumLive(): boolean {
    const live = new ReplicaBits(this.#plan);
    for (const peer of this.#plan.targets) if (this.#context.links.isLive(peer)) live.add(peer);
    return live.isQuorum(this.#w, true);
  }

  /** Sends ACCEPT (phase 2a) to a follower, or COMMIT once the record is committed. */
  #send(peer: NodeId): void {
    const { links } = this.#context;
    const link = links.get(peer);
    // The follower may have restarted with an earlier release since the bundle was formed.
    if (link === undefined || (link.version < RECEIPTS_PROTOCOL && this.#needsProtocol7)) return;
    // A learner holds no record, so no read waits for its COMMIT. Consecutive lone requests can share a frame.
    const mayWait = this.#learners.includes(peer) && !isShared(this.#proposals);
    const piggyback = this.#applied !== undefined && (mayWait || isBusy(this.#context));
    const writer = !link.live ? undefined : piggyback ? links.deferredWriter(link) : links.writer(link);
    if (writer === undefined) return;
    this.#waiting.add(peer);
    const proposals = this.#proposals;
    if (this.#applied !== undefined && this.#learners.includes(peer))
      writeCommittedRecords(writer, this.id, this.#encoded);
    else if (this.#applied !== undefined)
      writeCommit(writer, this.id, this.#current, proposals.length, false, this.#learners.length > 0);
    else if (link.version < RECEIPTS_PROTOCOL)
      writeOlderAccept(writer, this.id, proposals[0]!, this.#isConditional);
    else writeAccept(writer, this.id, proposals, this.#encoded, this.#isConditional);
  }

  get #needsProtocol7(): boolean {
    return this.#proposals.length > 1 || this.#learners.length > 0;
  }

  /** The record by which acceptors find the bundle: if possible, one that its slot's next record has not replaced. */
  get #current(): Proposal {
    const proposals = this.#proposals;
    return proposals.find(({ leadership, record }) => leadership.number === record.number) ?? proposals[0]!;
  }

  /** Handles STORED: an acceptance (phase 2b) before the commit, and an apply acknowledgement after it. */
  override storedBy(peer: NodeId): void {
    if (this.#isFinished || !this.#waiting.delete(peer)) return;
    const { peerRecords, self } = this.#context;
    // Track what the peer has acknowledged, so that it can be informed if it restarts with lost data.
    const newest = peer === self ? undefined : this.#newestRow;
    if (newest !== undefined) peerRecords.acknowledged(peer, rowTime(newest), rowLogical(newest));
    if (this.#applied === undefined) {
      this.#accepted.add(peer);
      if (peer !== self) this.#voters.push(peer);
      if (this.#isConditional) this.#onPreconditionsMet();
      else if (this.#accepted.isQuorum(this.#w, true)) this.#commit();
      else this.#checkProgress();
      return;
    }
    this.#accepted.add(peer);
    this.#applied.add(peer);
    if (!this.#isTruncated && this.#applied.isQuorum(this.#w, true)) this.#truncate();
    this.#checkProgress();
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
    const peer = link.member.id;
    if (this.#applied !== undefined || !this.#waiting.delete(peer)) return;
    if (!this.#isConditional) this.#send(peer);
    else this.#unmet = { peer, until: this.#context.now() + unmetWaitMs };
    this.#checkProgress();
  }

  override tick(now: number): void {
    if (now >= this.#askLearnersAt && this.#hasUnaskedLearners) this.#askLearners();
    if (this.#unmet === undefined || now < this.#unmet.until) return;
    // The other follower may be withholding its vote until the same flush completes.
    if (this.#context.openFlushes.hasOpen) this.#unmet = { peer: this.#unmet.peer, until: now + unmetWaitMs };
    else this.#leaveInDoubt(undefined);
  }

  /**
   * Truncates the record (step 8). The followers are notified without delay, because retaining the rows costs
   * more than the message.
   */
  #truncate(): void {
    const { links, self } = this.#context;
    this.#isTruncated = true;
    for (const { leadership, record } of this.#proposals) leadership.onApplied(record);
    const current = this.#current;
    if (current.record.rows.size === 0) return;
    for (const peer of this.#plan.targets) {
      const link = peer === self || this.#learners.includes(peer) ? undefined : links.get(peer);
      const writer = link?.live ? links.deferredWriter(link) : undefined;
      if (writer !== undefined) writeCommit(writer, 0, current, this.#proposals.length, true);
    }
    this.#records.truncate(current.slot, current.record);
  }

  /**
   * Commits the record (step 6), and starts applying it (step 7) locally and on the followers. Only now may
   * its rows enter the key space (invariant 2).
   */
  #commit(): void {
    const { inFlight, replica, self } = this.#context;
    for (const { leadership, record } of this.#proposals) leadership.onCommitted(record);
    if (this.#ranking !== undefined && this.#learners.length === 0) this.#ranking.fastest = this.#voters;
    inFlight.renumber(this);
    this.#waiting = new ReplicaBits(this.#plan);
    this.#applied = new ReplicaBits(this.#plan);
    this.#waiting.add(self);
    for (const peer of this.#plan.targets) if (peer !== self) this.#send(peer);
    const stored = (error: CodedError | undefined): void => {
      if (error === undefined) this.storedBy(self);
      else this.#stopWaitingFor(self);
    };
    const { slot, record } = this.#proposals[0]!;
    const apply = (): void => {
      if (!this.#records.apply(slot, record, { stored }, this.#proposals.length)) this.#stopWaitingFor(self);
    };
    if ((this.#learners.length > 0 && isShared(this.#proposals)) || isBusy(this.#context))
      replica.deferring(apply);
    else apply();
    this.#report('committed', undefined);
    this.#checkProgress();
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    this.#refusal ??= code;
    if (code === 'storage-failed') this.#isUncertain = true;
    this.#stopWaitingFor(peer);
  }

  /** Handles NACK: the acceptor has promised a higher ballot. */
  outbid(peer: NodeId): void {
    // Only one of several records may be outbid, and proposing each by itself shows which.
    if (this.#proposals.length === 1) this.#isUncertain = true;
    this.#stopWaitingFor(peer);
  }

  override readFlushedUpTo(link: Link): void {
    this.#onLaterFlush(link.member.id);
  }

  /** Handles an acceptor that withholds its vote because it knows a later flush mark. */
  #onLaterFlush(peer: NodeId): void {
    if (this.#isFinished || this.#applied !== undefined || !this.#waiting.has(peer)) return;
    this.#isUncertain = true;
    // False if this node rejected the mark because its timestamp is too far ahead.
    if (this.#hasLaterFlush) this.#isFlushed = true;
    this.#stopWaitingFor(peer);
  }

  override peerLost(peer: NodeId): void {
    this.#isUncertain = true;
    this.#stopWaitingFor(peer);
  }

  /** The reply may have been lost. Acceptors acknowledge a repeated message again. */
  override framesLost(peer: NodeId): void {
    if (!this.#waiting.delete(peer)) return;
    this.#isUncertain = true;
    this.#send(peer);
    this.#checkProgress();
  }

  /**
   * The acceptor restarted and may have lost its disk: discount its acknowledgement and resend the current
   * step.
   */
  override peerRestarted(peer: NodeId): void {
    const acknowledged = this.#applied ?? this.#accepted;
    if (!acknowledged.delete(peer) && !this.#waiting.has(peer)) return;
    this.#isUncertain = true;
    this.#waiting.delete(peer);
    this.#send(peer);
    this.#checkProgress();
  }

  /**
   * A quorum of the old epoch may not be one of the new epoch, so the record is left to the next ballot.
   */
  override topologyChanged(): void {
    this.#leaveInDoubt(undefined);
  }

  #stopWaitingFor(peer: NodeId): void {
    if (this.#waiting.delete(peer)) this.#checkProgress();
  }

  #checkProgress(): void {
    if (this.#applied === undefined) {
      if (this.#isReported || this.#accepted.isQuorum(this.#w, true, this.#waiting)) return;
      // One follower's acceptance suffices, because the leader then accepts too.
      if (this.#isConditional && this.#isWaiting) return;
      if (this.#hasUnaskedLearners) {
        this.#askLearners();
        return;
      }
      // It takes a reply from every acceptor to know that none accepted the record.
      const noneAccepted =
        !this.#isUncertain && this.#plan.targets.every((peer) => !this.#accepted.has(peer));
      if (noneAccepted && this.#isWaiting) return;
      if (noneAccepted && this.#proposals.length > 1) {
        this.#split();
        return;
      }
      const rejection = this.#unmet === undefined ? 'refused' : 'precondition-failed';
      this.#report(this.#isFlushed ? 'flushed' : noneAccepted ? rejection : 'in-doubt', this.#refusal);
      this.#end();
    } else if (!this.#isWaiting) this.#end();
  }

  /** Proposes each record by itself. */
  #split(): void {
    const context = this.#context;
    this.#isReported = true;
    this.#end();
    for (const proposal of this.#proposals) new AcceptPhase(context, this.#records, [proposal]).start();
  }

  get #hasUnaskedLearners(): boolean {
    return this.#learners.length > 0 && !this.#isReported && this.#applied === undefined;
  }

  get #isWaiting(): boolean {
    return this.#plan.targets.some((peer) => this.#waiting.has(peer));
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
    for (const { done } of this.#proposals) done(outcome, code, this);
  }

  /**
   * Finishes once no more replies are expected. Replicas that have not applied the committed rows get hints
   * (step 7).
   */
  #end(): void {
    const { inFlight, topology, self } = this.#context;
    if (this.#isFinished) return;
    this.#isFinished = true;
    inFlight.remove(this);
    const applied = this.#applied;
    if (applied === undefined || !applied.has(self)) return;
    for (const peer of this.#plan.targets) {
      if (applied.has(peer) || !topology.has(peer)) continue;
      for (const { record } of this.#proposals)
        for (const [rowKey, row] of record.rows) hintMissedRow(this.#context, peer, rowKey, row);
    }
  }
}

/** Returns true if several requests wait for a bundle. */
export function isShared(proposals: readonly Proposal[]): boolean {
  return proposals.length > 1 || proposals[0]!.requestCount > 1;
}

function newestRowOf(proposals: readonly Proposal[]): Row | undefined {
  let newest: Row | undefined;
  for (const { record } of proposals) {
    for (const row of record.rows.values())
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
