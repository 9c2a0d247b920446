/**
 * Paxos phase 2 for one record, on the leader: steps 5 to 8 of the write path in docs/internals/consensus.md.
 *
 * - Accept (step 5): the leader sends RECORD (2a), and each acceptor replies STORED (2b).
 * - Commit (step 6): a write quorum has accepted, that is, a majority and at least W of each replica set. The
 *   leader sends DECIDED.
 * - Apply (step 7): the replicas merge the rows into their key space, and reply STORED again.
 * - Truncate (step 8): a write quorum has applied the rows, so they are no longer pending. The leader sends
 *   DECIDED with the clear flag.
 *
 * A record with preconditions (`preconditions.ts`) may have been computed from stale rows, and any acceptor
 * that holds it may report it to the next leader. So no node, the leader included, accepts it unconditionally
 * until one follower has met the preconditions. That follower and the leader form a read quorum.
 */

import type { CodedError, ErrorCode } from '../../base/errors.ts';
import { OwnerBits } from '../../coordinator/owner-bits.ts';
import type { Plan } from '../../coordinator/plan.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { RecordId, RedoRecord, RedoRecords } from '../../replica/redo-records.ts';
import { writeRecord, writeRecordId } from '../../replica/redo-records.ts';
import { rowLogical, rowTime } from '../../rows/row.ts';
import { writeFamilyHead } from '../../wire/messages.ts';
import { DECIDED, RECORD } from '../../wire/record-messages.ts';
import type { WriteProgress } from '../api/api.ts';
import type { Link } from '../peers/links.ts';
import { type NodeContext, refusalCode } from '../shared/context.ts';
import { Flight } from '../shared/in-flight-requests.ts';
import { hintMissedRow } from '../shared/missed-rows.ts';
import { voteAfterFlushes } from './flushes.ts';
import type { Lead } from './leadership.ts';
import { mayVote } from './leadership.ts';
import { type Guard, NO_GUARDS, writeGuards } from './preconditions.ts';

/**
 * - `committed`: a write quorum accepted the record.
 * - `refused`: no acceptor accepted it.
 * - `open`: it is in doubt. Some acceptors may have accepted it, and a later ballot must determine the
 *   outcome.
 * - `unsent`: it was not sent, because the epoch has changed since the ballot was won.
 * - `flushed`: it was computed before a flush. Some acceptors may have accepted it.
 * - `unmet`: no acceptor accepted it, and a precondition failed on at least one.
 */
export type RecordOutcome = 'committed' | 'refused' | 'open' | 'unsent' | 'flushed' | 'unmet';

export type RecordDone = (
  outcome: RecordOutcome,
  code: ErrorCode | undefined,
  progress: WriteProgress,
) => void;

/**
 * How long to wait for the other follower after a precondition failed on one, in milliseconds. After that, a
 * new ballot is faster.
 */
const unmetMs = 50;

export class RecordFlight extends Flight implements WriteProgress {
  readonly #context: NodeContext;
  readonly #records: RedoRecords;
  readonly #lead: Lead;
  readonly #record: RedoRecord;
  readonly #decidedBefore: RecordId | undefined;
  /** Empty once a follower has met them. */
  #guards: readonly Guard[];
  /** The follower on which a precondition failed, and the deadline for the other follower's reply. */
  #unmet: { readonly peer: NodeId; readonly until: number } | undefined = undefined;
  readonly #w: number;
  readonly #plan: Plan;
  #done: RecordDone | undefined;
  /**
   * The acceptors that have accepted the record. `#waiting` holds those whose reply to the current step is
   * outstanding.
   */
  #taken: OwnerBits;
  #waiting: OwnerBits;
  /** The replicas that have applied the rows; undefined until the record is committed. */
  #applied: OwnerBits | undefined = undefined;
  /** True if an acceptor may have accepted the record without acknowledging it, or may still do so. */
  #isUncertain = false;
  #refusal: ErrorCode | undefined = undefined;
  /** True if an acceptor withheld its vote because of a later flush. */
  #isFlushed = false;
  #isClear = false;
  #isOver = false;

  constructor(
    context: NodeContext,
    records: RedoRecords,
    lead: Lead,
    record: RedoRecord,
    guards: readonly Guard[],
    w: number,
    deadline: number,
    done: RecordDone,
  ) {
    super(deadline);
    this.#context = context;
    this.#records = records;
    this.#lead = lead;
    this.#record = record;
    this.#decidedBefore = lead.decided === 0 ? undefined : { ballot: lead.ballot, number: lead.decided };
    this.#guards = guards;
    this.#w = w;
    this.#done = done;
    this.#plan = context.plans.of(lead.slot);
    this.#taken = new OwnerBits(this.#plan);
    this.#waiting = new OwnerBits(this.#plan);
  }

  get acknowledgements(): number {
    return this.#taken.least;
  }

  get settled(): boolean {
    return this.#isOver;
  }

  start(): void {
    const { flights, self } = this.#context;
    const { epoch } = this.#lead;
    flights.add(this);
    if (this.#plan.epoch !== epoch) {
      this.#answer('unsent', undefined);
      this.#end();
      return;
    }
    if (!this.#isReachable) {
      this.#answer('refused', undefined);
      this.#end();
      return;
    }
    for (const peer of this.#plan.targets) if (peer !== self) this.#send(peer);
    if (this.#plan.selfIsTarget && this.#guards.length === 0) this.#takeHere();
    else this.#check();
  }

  /** Accepts the record on the leader, which is an acceptor too. */
  #takeHere(): void {
    const { self, replica } = this.#context;
    const { slot } = this.#lead;
    this.#waiting.add(self);
    if (replica.flushes.isAbove(slot, this.#record.flushes)) {
      this.#flushedAt(self);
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
    const vote = voteAfterFlushes(this.#context, slot, this.#record, { stored }, () => this.#flushedAt(self));
    const verdict = this.#records.take(slot, this.#record, this.#decidedBefore, vote);
    if (verdict !== 'accepted') this.outbid(self);
  }

  /**
   * True if a write quorum is live. Otherwise the record is not sent at all, so the write fails with nothing
   * written.
   */
  get #isReachable(): boolean {
    const live = new OwnerBits(this.#plan);
    for (const peer of this.#plan.targets) if (this.#context.links.isLive(peer)) live.add(peer);
    return live.isQuorum(this.#w, true);
  }

  /** Sends RECORD (phase 2a) to a follower, or DECIDED once the record is committed. */
  #send(peer: NodeId): void {
    const { links } = this.#context;
    const link = links.get(peer);
    const isLate = this.#applied !== undefined && isBusy(this.#context);
    const writer = !link?.live ? undefined : isLate ? links.writerLate(link) : links.writer(link);
    if (writer === undefined) return;
    this.#waiting.add(peer);
    if (this.#applied === undefined) {
      writeFamilyHead(writer, RECORD, this.id);
      writer.u16(this.#lead.slot);
      writeGuards(writer, this.#guards);
      writer.u32(this.#decidedBefore?.number ?? 0);
      writeRecord(writer, this.#record);
    } else {
      writeFamilyHead(writer, DECIDED, this.id);
      writer.u16(this.#lead.slot);
      writer.u8(0);
      writeRecordId(writer, this.#record);
    }
  }

  /** Handles STORED: an acceptance (phase 2b) before the commit, and an apply acknowledgement after it. */
  override storedBy(peer: NodeId): void {
    if (this.#isOver || !this.#waiting.delete(peer)) return;
    const { peerRecords, self } = this.#context;
    // Track what the peer has acknowledged, so that it can be informed if it restarts with lost data.
    if (peer !== self)
      for (const row of this.#record.rows.values())
        peerRecords.acknowledged(peer, rowTime(row), rowLogical(row));
    if (this.#applied === undefined) {
      this.#taken.add(peer);
      if (this.#guards.length > 0) this.#met();
      else if (this.#taken.isQuorum(this.#w, true)) this.#decide();
      else this.#check();
      return;
    }
    this.#taken.add(peer);
    this.#applied.add(peer);
    if (!this.#isClear && this.#applied.isQuorum(this.#w, true)) this.#clear();
    this.#check();
  }

  /**
   * Handles the first follower that met the preconditions. The read set is now validated, so the record
   * becomes unconditional.
   */
  #met(): void {
    this.#guards = NO_GUARDS;
    if (this.#unmet !== undefined) this.#send(this.#unmet.peer);
    this.#unmet = undefined;
    this.#takeHere();
  }

  /** Handles READ_STAMP: a precondition failed on a follower, which did not accept the record. */
  override readStamp(link: Link): void {
    const peer = link.member.id;
    if (this.#applied !== undefined || !this.#waiting.delete(peer)) return;
    if (this.#guards.length === 0) this.#send(peer);
    else this.#unmet = { peer, until: this.#context.now() + unmetMs };
    this.#check();
  }

  override tick(now: number): void {
    if (this.#unmet === undefined || now < this.#unmet.until) return;
    // The other follower may be withholding its vote until the same flush completes.
    if (this.#context.openFlushes.isAny) this.#unmet = { peer: this.#unmet.peer, until: now + unmetMs };
    else this.#leaveOpen(undefined);
  }

  /**
   * Truncates the record (step 8). The followers are notified without delay, because retaining the rows costs
   * more than the message.
   */
  #clear(): void {
    const { links, self } = this.#context;
    const { slot, number } = this.#lead;
    this.#isClear = true;
    this.#lead.wasApplied(this.#record);
    // A later record has replaced this one, or it has no rows to drop.
    if (number !== this.#record.number || this.#record.rows.size === 0) return;
    for (const peer of this.#plan.targets) {
      const link = peer === self ? undefined : links.get(peer);
      const writer = link?.live ? links.writerLate(link) : undefined;
      if (writer === undefined) continue;
      writeFamilyHead(writer, DECIDED, 0);
      writer.u16(slot);
      writer.u8(1);
      writeRecordId(writer, this.#record);
    }
    this.#records.clear(slot, this.#record);
  }

  /**
   * Commits the record (step 6), and starts applying it (step 7) locally and on the followers. Only now may
   * its rows enter the key space (invariant 2).
   */
  #decide(): void {
    const { flights, self } = this.#context;
    const { slot } = this.#lead;
    this.#lead.wasDecided(this.#record);
    flights.renumber(this);
    this.#waiting = new OwnerBits(this.#plan);
    this.#applied = new OwnerBits(this.#plan);
    if (this.#plan.selfIsTarget) this.#waiting.add(self);
    for (const peer of this.#plan.targets) if (peer !== self) this.#send(peer);
    const stored = (error: CodedError | undefined): void => {
      if (error === undefined) this.storedBy(self);
      else this.#lose(self);
    };
    if (this.#plan.selfIsTarget && !this.#records.apply(slot, this.#record, { stored })) this.#lose(self);
    this.#answer('committed', undefined);
    this.#check();
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    this.#refusal ??= code;
    if (code === 'storage-failed') this.#isUncertain = true;
    this.#lose(peer);
  }

  /** Handles OUTBID: the acceptor has promised a higher ballot. */
  outbid(peer: NodeId): void {
    this.#isUncertain = true;
    this.#lose(peer);
  }

  override readFlushedUpTo(link: Link): void {
    this.#flushedAt(link.member.id);
  }

  /** Handles an acceptor that withholds its vote because it knows a later flush mark. */
  #flushedAt(peer: NodeId): void {
    if (this.#isOver || this.#applied !== undefined || !this.#waiting.has(peer)) return;
    this.#isUncertain = true;
    // False if this node rejected the mark because its timestamp is too far ahead.
    if (this.#context.replica.flushes.isAbove(this.#lead.slot, this.#record.flushes)) this.#isFlushed = true;
    this.#lose(peer);
  }

  override peerLost(peer: NodeId): void {
    this.#isUncertain = true;
    this.#lose(peer);
  }

  /**
   * The acceptor restarted and may have lost its disk: discount its acknowledgement and resend the current
   * step.
   */
  override peerReborn(peer: NodeId): void {
    const bits = this.#applied ?? this.#taken;
    if (!bits.delete(peer) && !this.#waiting.has(peer)) return;
    this.#isUncertain = true;
    this.#waiting.delete(peer);
    this.#send(peer);
    this.#check();
  }

  /**
   * A quorum of the old epoch may not be one of the new epoch, so the next ballot must determine the outcome.
   */
  override topologyChanged(): void {
    this.#leaveOpen(undefined);
  }

  #lose(peer: NodeId): void {
    if (this.#waiting.delete(peer)) this.#check();
  }

  #check(): void {
    if (this.#applied === undefined) {
      if (this.#done === undefined || this.#taken.isQuorum(this.#w, true, this.#waiting)) return;
      // One follower's acceptance suffices, because the leader then accepts too.
      if (this.#guards.length > 0 && this.#isWaiting) return;
      // It takes a reply from every acceptor to know that none accepted the record.
      const isNowhere = !this.#isUncertain && this.#plan.targets.every((peer) => !this.#taken.has(peer));
      if (isNowhere && this.#isWaiting) return;
      const untaken = this.#unmet === undefined ? 'refused' : 'unmet';
      this.#answer(this.#isFlushed ? 'flushed' : isNowhere ? untaken : 'open', this.#refusal);
      this.#end();
    } else if (!this.#isWaiting) this.#end();
  }

  get #isWaiting(): boolean {
    return this.#plan.targets.some((peer) => this.#waiting.has(peer));
  }

  override expire(): void {
    this.#leaveOpen('deadline-exceeded');
  }

  /** Gives up. Unless the record is already committed, it is in doubt. */
  #leaveOpen(code: ErrorCode | undefined): void {
    this.#answer('open', code);
    this.#end();
  }

  #answer(outcome: RecordOutcome, code: ErrorCode | undefined): void {
    const done = this.#done;
    if (done === undefined) return;
    this.#done = undefined;
    this.#context.flights.noteAnswered(this);
    done(outcome, code, this);
  }

  /**
   * Finishes once no more replies are expected. Replicas that have not applied the committed rows get hints
   * (step 7).
   */
  #end(): void {
    const { flights, topology, self } = this.#context;
    if (this.#isOver) return;
    this.#isOver = true;
    flights.remove(this);
    const applied = this.#applied;
    if (applied === undefined || !applied.has(self)) return;
    for (const peer of this.#plan.targets) {
      if (applied.has(peer) || !topology.has(peer)) continue;
      for (const [rowKey, row] of this.#record.rows) hintMissedRow(this.#context, peer, rowKey, row);
    }
  }
}

/**
 * Above this many unanswered requests, another frame to each peer is imminent, so DECIDED and its reply are
 * piggybacked on it.
 */
const busyMin = 4;

export function isBusy({ flights }: NodeContext): boolean {
  return flights.unanswered > busyMin;
}
