/**
 * Paxos phase 2 for one record, on the leader: steps 5 to 8 of the write path in docs/internals/consensus.md.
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
 */

import type { CodedError, ErrorCode } from '../../base/errors.ts';
import type { Plan } from '../../coordinator/plan.ts';
import { ReplicaBits } from '../../coordinator/replica-bits.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { ConsensusLog } from '../../replica/consensus-log.ts';
import type { ConsensusRecord, RecordId } from '../../replica/consensus-record.ts';
import { RECEIPTS_PROTOCOL, writeRecord, writeRecordId } from '../../replica/consensus-record.ts';
import { rowLogical, rowTime } from '../../rows/row.ts';
import { ACCEPT, COMMIT, WITH_PRECONDITION_KINDS } from '../../wire/consensus-messages.ts';
import { writeFamilyHeader } from '../../wire/messages.ts';
import type { WriteProgress } from '../api/api.ts';
import type { Link } from '../peers/links.ts';
import { type NodeContext, refusalCode } from '../shared/context.ts';
import { InFlightRequest } from '../shared/in-flight-requests.ts';
import { hintMissedRow } from '../shared/missed-rows.ts';
import { voteAfterFlushes } from './flushes.ts';
import type { Leadership } from './leadership.ts';
import { mayVote } from './leadership.ts';
import { NO_PRECONDITIONS, type Precondition, writePreconditions } from './preconditions.ts';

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

/**
 * How long to wait for the other follower after a precondition failed on one, in milliseconds. After that, a
 * new ballot is faster.
 */
const unmetWaitMs = 50;

export class AcceptPhase extends InFlightRequest implements WriteProgress {
  readonly #context: NodeContext;
  readonly #records: ConsensusLog;
  readonly #leadership: Leadership;
  readonly #record: ConsensusRecord;
  readonly #lastCommitted: RecordId | undefined;
  /** Empty once a follower has met them. */
  #preconditions: readonly Precondition[];
  /** The follower on which a precondition failed, and the deadline for the other follower's reply. */
  #unmet: { readonly peer: NodeId; readonly until: number } | undefined = undefined;
  readonly #w: number;
  readonly #plan: Plan;
  #done: AcceptDone | undefined;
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

  constructor(
    context: NodeContext,
    records: ConsensusLog,
    leadership: Leadership,
    record: ConsensusRecord,
    preconditions: readonly Precondition[],
    w: number,
    deadline: number,
    done: AcceptDone,
  ) {
    super(deadline);
    this.#context = context;
    this.#records = records;
    this.#leadership = leadership;
    this.#record = record;
    this.#lastCommitted =
      leadership.committedNumber === 0
        ? undefined
        : { ballot: leadership.ballot, number: leadership.committedNumber };
    this.#preconditions = preconditions;
    this.#w = w;
    this.#done = done;
    this.#plan = context.plans.of(leadership.slot);
    this.#accepted = new ReplicaBits(this.#plan);
    this.#waiting = new ReplicaBits(this.#plan);
  }

  get acknowledgements(): number {
    return this.#accepted.least;
  }

  get settled(): boolean {
    return this.#isFinished;
  }

  start(): void {
    const { inFlight, self } = this.#context;
    const { epoch } = this.#leadership;
    inFlight.add(this);
    if (this.#plan.epoch !== epoch) {
      this.#report('unsent', undefined);
      this.#end();
      return;
    }
    if (!this.#isQuorumLive) {
      this.#report('refused', undefined);
      this.#end();
      return;
    }
    for (const peer of this.#plan.targets) if (peer !== self) this.#send(peer);
    if (this.#plan.selfIsTarget && this.#preconditions.length === 0) this.#acceptLocally();
    else this.#checkProgress();
  }

  /** Accepts the record on the leader, which is an acceptor too. */
  #acceptLocally(): void {
    const { self, replica } = this.#context;
    const { slot } = this.#leadership;
    this.#waiting.add(self);
    if (replica.flushes.isAbove(slot, this.#record.flushes)) {
      this.#onLaterFlush(self);
      return;
    }
    if (!mayVote(this.#context, slot)) {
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
    const vote = voteAfterFlushes(this.#context, slot, this.#record, { stored }, () =>
      this.#onLaterFlush(self),
    );
    const verdict = this.#records.accept(slot, this.#record, this.#lastCommitted, vote);
    if (verdict !== 'accepted') this.outbid(self);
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
    const piggyback = this.#applied !== undefined && isBusy(this.#context);
    const writer = !link?.live ? undefined : piggyback ? links.deferredWriter(link) : links.writer(link);
    if (writer === undefined) return;
    this.#waiting.add(peer);
    if (this.#applied === undefined) {
      writeFamilyHeader(writer, ACCEPT, this.id);
      const hasKinds = link!.version >= RECEIPTS_PROTOCOL;
      writer.u16(this.#leadership.slot + (hasKinds ? WITH_PRECONDITION_KINDS : 0));
      writePreconditions(writer, this.#preconditions, hasKinds);
      writer.u32(this.#lastCommitted?.number ?? 0);
      writeRecord(writer, this.#record, link!.version);
    } else {
      writeFamilyHeader(writer, COMMIT, this.id);
      writer.u16(this.#leadership.slot);
      writer.u8(0);
      writeRecordId(writer, this.#record);
    }
  }

  /** Handles STORED: an acceptance (phase 2b) before the commit, and an apply acknowledgement after it. */
  override storedBy(peer: NodeId): void {
    if (this.#isFinished || !this.#waiting.delete(peer)) return;
    const { peerRecords, self } = this.#context;
    // Track what the peer has acknowledged, so that it can be informed if it restarts with lost data.
    if (peer !== self)
      for (const row of this.#record.rows.values())
        peerRecords.acknowledged(peer, rowTime(row), rowLogical(row));
    if (this.#applied === undefined) {
      this.#accepted.add(peer);
      if (this.#preconditions.length > 0) this.#onPreconditionsMet();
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
    this.#preconditions = NO_PRECONDITIONS;
    if (this.#unmet !== undefined) this.#send(this.#unmet.peer);
    this.#unmet = undefined;
    this.#acceptLocally();
  }

  /** Handles READ_TIMESTAMP: a precondition failed on a follower, which did not accept the record. */
  override readTimestamp(link: Link): void {
    const peer = link.member.id;
    if (this.#applied !== undefined || !this.#waiting.delete(peer)) return;
    if (this.#preconditions.length === 0) this.#send(peer);
    else this.#unmet = { peer, until: this.#context.now() + unmetWaitMs };
    this.#checkProgress();
  }

  override tick(now: number): void {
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
    const { slot, number } = this.#leadership;
    this.#isTruncated = true;
    this.#leadership.onApplied(this.#record);
    // A later record has replaced this one, or it has no rows to drop.
    if (number !== this.#record.number || this.#record.rows.size === 0) return;
    for (const peer of this.#plan.targets) {
      const link = peer === self ? undefined : links.get(peer);
      const writer = link?.live ? links.deferredWriter(link) : undefined;
      if (writer === undefined) continue;
      writeFamilyHeader(writer, COMMIT, 0);
      writer.u16(slot);
      writer.u8(1);
      writeRecordId(writer, this.#record);
    }
    this.#records.truncate(slot, this.#record);
  }

  /**
   * Commits the record (step 6), and starts applying it (step 7) locally and on the followers. Only now may
   * its rows enter the key space (invariant 2).
   */
  #commit(): void {
    const { inFlight, self } = this.#context;
    const { slot } = this.#leadership;
    this.#leadership.onCommitted(this.#record);
    inFlight.renumber(this);
    this.#waiting = new ReplicaBits(this.#plan);
    this.#applied = new ReplicaBits(this.#plan);
    if (this.#plan.selfIsTarget) this.#waiting.add(self);
    for (const peer of this.#plan.targets) if (peer !== self) this.#send(peer);
    const stored = (error: CodedError | undefined): void => {
      if (error === undefined) this.storedBy(self);
      else this.#stopWaitingFor(self);
    };
    if (this.#plan.selfIsTarget && !this.#records.apply(slot, this.#record, { stored }))
      this.#stopWaitingFor(self);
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
    this.#isUncertain = true;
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
    if (this.#context.replica.flushes.isAbove(this.#leadership.slot, this.#record.flushes))
      this.#isFlushed = true;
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
      if (this.#done === undefined || this.#accepted.isQuorum(this.#w, true, this.#waiting)) return;
      // One follower's acceptance suffices, because the leader then accepts too.
      if (this.#preconditions.length > 0 && this.#isWaiting) return;
      // It takes a reply from every acceptor to know that none accepted the record.
      const noneAccepted =
        !this.#isUncertain && this.#plan.targets.every((peer) => !this.#accepted.has(peer));
      if (noneAccepted && this.#isWaiting) return;
      const rejection = this.#unmet === undefined ? 'refused' : 'precondition-failed';
      this.#report(this.#isFlushed ? 'flushed' : noneAccepted ? rejection : 'in-doubt', this.#refusal);
      this.#end();
    } else if (!this.#isWaiting) this.#end();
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
    const done = this.#done;
    if (done === undefined) return;
    this.#done = undefined;
    this.#context.inFlight.markAnswered(this);
    done(outcome, code, this);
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
      for (const [rowKey, row] of this.#record.rows) hintMissedRow(this.#context, peer, rowKey, row);
    }
  }
}

/**
 * Above this many unanswered requests, another frame to each peer is imminent, so COMMIT and its reply are
 * piggybacked on it.
 */
const busyMin = 4;

export function isBusy({ inFlight }: NodeContext): boolean {
  return inFlight.unanswered > busyMin;
}
