/**
 * A redo record on its way to the owners of a slot. It is decided when a majority of each list of owners, and at least W of
 * it, has taken it; then they are told, and merge its rows into theirs. When a majority has done that, nothing of it is
 * pending any more, and they are told that too.
 *
 * A record with guards (`preconditions.ts`) may be made of old values, and whoever takes it may hand it to the next leader. So nobody, this node
 * included, takes it without them before one owner has: that one's word and this node's are a read quorum.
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
 * `decided`; `refused`: no owner took it; `open`: some may have, and another ballot has to find out; `unsent`: owners
 * changed since the lead was won; `flushed`: it was made before a flush, and some owners may have taken it; `unmet`: no owner took it,
 * and one holds other rows than its guards say.
 */
export type RecordOutcome = 'decided' | 'refused' | 'open' | 'unsent' | 'flushed' | 'unmet';

export type RecordDone = (
  outcome: RecordOutcome,
  code: ErrorCode | undefined,
  progress: WriteProgress,
) => void;

/** When an owner did not meet the guards, the other is waited for so long, milliseconds: then another ballot is the shorter way. */
const unmetMs = 50;

export class RecordFlight extends Flight implements WriteProgress {
  readonly #context: NodeContext;
  readonly #records: RedoRecords;
  readonly #lead: Lead;
  readonly #record: RedoRecord;
  readonly #decidedBefore: RecordId | undefined;
  /** None once an owner met them. */
  #guards: readonly Guard[];
  /** An owner that did not, and until when the other is waited for. */
  #unmet: { readonly peer: NodeId; readonly until: number } | undefined = undefined;
  readonly #w: number;
  readonly #plan: Plan;
  #done: RecordDone | undefined;
  /** Who took it, and who was asked and not heard from. */
  #taken: OwnerBits;
  #waiting: OwnerBits;
  /** The same of having merged its rows; undefined until it is decided. */
  #applied: OwnerBits | undefined = undefined;
  /** Somebody may have taken it, or will. */
  #isUncertain = false;
  #refusal: ErrorCode | undefined = undefined;
  /** A vote was refused for a flush. */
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
      // The others may have decided it meanwhile: that it is taken here does not say that its rows are merged.
      if (this.#applied !== undefined) return;
      if (error === undefined) this.storedBy(self);
      else this.refusedBy(self, refusalCode(error));
    };
    const vote = voteAfterFlushes(this.#context, slot, this.#record, { stored }, () => this.#flushedAt(self));
    const verdict = this.#records.take(slot, this.#record, this.#decidedBefore, vote);
    if (verdict !== 'taken') this.outbid(self);
  }

  /** Whether enough owners are there: if not, nobody is sent it. */
  get #isReachable(): boolean {
    const live = new OwnerBits(this.#plan);
    for (const peer of this.#plan.targets) if (this.#context.links.isLive(peer)) live.add(peer);
    return live.isQuorum(this.#w, true);
  }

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

  override storedBy(peer: NodeId): void {
    if (this.#isOver || !this.#waiting.delete(peer)) return;
    const { peerRecords, self } = this.#context;
    // Should it lose its disk, it is told how far it had come.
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

  /** A read quorum holds what the round ran on: from now on it is a record as any other. */
  #met(): void {
    this.#guards = NO_GUARDS;
    if (this.#unmet !== undefined) this.#send(this.#unmet.peer);
    this.#unmet = undefined;
    this.#takeHere();
  }

  /** An owner holds other rows than the guards say, and took nothing. */
  override readStamp(link: Link): void {
    const peer = link.member.id;
    if (this.#applied !== undefined || !this.#waiting.delete(peer)) return;
    if (this.#guards.length === 0) this.#send(peer);
    else this.#unmet = { peer, until: this.#context.now() + unmetMs };
    this.#check();
  }

  override tick(now: number): void {
    if (this.#unmet === undefined || now < this.#unmet.until) return;
    // The other one may be waiting for the same flush.
    if (this.#context.openFlushes.isAny) this.#unmet = { peer: this.#unmet.peer, until: now + unmetMs };
    else this.#leaveOpen(undefined);
  }

  /** Nobody has to keep its rows any more. They are told at once: rows that are kept for a while cost more than the message. */
  #clear(): void {
    const { links, self } = this.#context;
    const { slot, number } = this.#lead;
    this.#isClear = true;
    this.#lead.wasApplied(this.#record);
    // The next one has taken its place, or it has no rows.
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

  /** Its rows may be merged now: first here, and those who took it are told. */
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
    this.#answer('decided', undefined);
    this.#check();
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    this.#refusal ??= code;
    if (code === 'storage-failed') this.#isUncertain = true;
    this.#lose(peer);
  }

  /** The slot is promised to a higher ballot there. */
  outbid(peer: NodeId): void {
    this.#isUncertain = true;
    this.#lose(peer);
  }

  override readFlushedUpTo(link: Link): void {
    this.#flushedAt(link.member.id);
  }

  /** An owner knows a later flush, and gives no vote. */
  #flushedAt(peer: NodeId): void {
    if (this.#isOver || this.#applied !== undefined || !this.#waiting.has(peer)) return;
    this.#isUncertain = true;
    // Else this node cannot believe in its stamp.
    if (this.#context.replica.flushes.isAbove(this.#lead.slot, this.#record.flushes)) this.#isFlushed = true;
    this.#lose(peer);
  }

  override peerLost(peer: NodeId): void {
    this.#isUncertain = true;
    this.#lose(peer);
  }

  /** What it took may be lost with its disk: it is sent again what it has to know. */
  override peerReborn(peer: NodeId): void {
    const bits = this.#applied ?? this.#taken;
    if (!bits.delete(peer) && !this.#waiting.has(peer)) return;
    this.#isUncertain = true;
    this.#waiting.delete(peer);
    this.#send(peer);
    this.#check();
  }

  /** By other lists of owners it may not be decided: the next ballot counts by them. */
  override topologyChanged(): void {
    this.#leaveOpen(undefined);
  }

  #lose(peer: NodeId): void {
    if (this.#waiting.delete(peer)) this.#check();
  }

  #check(): void {
    if (this.#applied === undefined) {
      if (this.#done === undefined || this.#taken.isQuorum(this.#w, true, this.#waiting)) return;
      // One yes brings this node's own with it.
      if (this.#guards.length > 0 && this.#isWaiting) return;
      // That nobody took it is known when all were heard.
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

  /** Gives up. Unless it is decided by now, another ballot has to find out. */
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

  /** Nobody else will answer. Who missed the rows gets them from here, as any row that a replica missed. */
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

/** With more requests under way than this, the next message to any member follows at once. */
const busyMin = 4;

export function isBusy({ flights }: NodeContext): boolean {
  return flights.unanswered > busyMin;
}
