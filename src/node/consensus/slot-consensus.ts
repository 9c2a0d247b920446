/**
 * Multi-Paxos for linearizable keys, with one log per hash slot. docs/internals/consensus.md describes the
 * protocol; the steps and invariants cited in this folder are numbered there.
 *
 * `SlotConsensus` plays both roles:
 *
 * - As proposer, it tracks the ballots that this node has won, and serves `leader-path.ts`:
 *   `acquireLeadership` runs phase 1 (`prepare-phase.ts`), `propose` runs phase 2 (`accept-phase.ts`), and
 *   `confirm` checks leadership for reads (`leadership-check.ts`).
 * - As acceptor, it handles PREPARE, RECORD, DECIDED and CONFIRM. The durable acceptor state is in
 *   `RedoRecords`.
 */

import type { ByteReader } from '../../base/bytes.ts';
import type { ErrorCode } from '../../base/errors.ts';
import { CodedError } from '../../base/errors.ts';
import type { Policy } from '../../coordinator/policy.ts';
import { isSerial } from '../../coordinator/policy.ts';
import { type Ballot, isBelow, readBallot, writeBallot } from '../../paxos/ballot.ts';
import type { Random } from '../../ports/random.ts';
import type { NodeId } from '../../ports/transport.ts';
import { readFlushMarks } from '../../replica/flush-marks.ts';
import type { Fate, RecordId, RedoRecord, RedoRecords } from '../../replica/redo-records.ts';
import { readRecord, readRecordId, writeRecord } from '../../replica/redo-records.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { isRowKey, type RowKey, rowKeySlot } from '../../rows/key.ts';
import { isRowIntact, ROW_HEADER_BYTES, rowStamp, STAMP_BYTES, STAMP_NONE } from '../../rows/row.ts';
import {
  FAMILY_RECORDS,
  writeFamilyHead,
  writeReadEqual,
  writeReadFlushedUpTo,
  writeReadStamp,
  writeRefused,
  writeStored,
} from '../../wire/messages.ts';
import {
  CONFIRM,
  DECIDED,
  FETCH,
  FETCHED,
  FETCHED_ALL,
  OUTBID,
  OVERTAKEN,
  PREPARE,
  PROMISE,
  RECORD,
  readMaybe,
  writeMaybe,
  writeSlotBallot,
} from '../../wire/record-messages.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import type { NodeContext } from '../shared/context.ts';
import { isTooFarAhead, observeRow } from '../shared/context.ts';
import { OwedStored } from '../shared/owed-stored.ts';
import { isBusy, type RecordDone, RecordFlight } from './accept-phase.ts';
import { learnFlushes, tellFlushes, voteAfterFlushes } from './flushes.ts';
import { KnownRows, Lead, type LeadDone, mayVote, type WonBallot } from './leadership.ts';
import { ConfirmFlight } from './leadership-check.ts';
import { type Guard, isMet, readGuards } from './preconditions.ts';
import { BallotFlight } from './prepare-phase.ts';
import { FetchFlight } from './state-transfer.ts';

/**
 * After hearing from a live leader, an acceptor refuses other candidates for this long, in milliseconds.
 * Safety does not depend on it.
 */
const leadQuietMs = 50;
const tickEveryMs = 50;
/** A record that stays unfinished for this long is superseded by a new one, in milliseconds. */
const unfinishedMs = 2000;
const finishEveryMs = 500;
/** The most slots whose records are finished concurrently, so that client requests keep priority. */
const finishingMax = 2;

/** The outcomes of a record in doubt, indexed by their wire encoding. */
const fates: readonly (Fate | undefined)[] = [undefined, 'committed', 'void'];

export class StrictSlots implements FamilyHandler {
  readonly family: number = FAMILY_RECORDS;
  readonly #context: NodeContext;
  readonly #records: RedoRecords;
  readonly #random: Random;
  /** The ballots that this node has won, by slot group. See `RedoRecords.groupOf`. */
  readonly #won: Map<number, WonBallot> = new Map();
  readonly #known: KnownRows = new KnownRows();
  /** The prepare phases in progress, by group. */
  readonly #ballots: Map<number, BallotFlight> = new Map();
  /** When each group's leader was last heard from, in monotonic milliseconds. */
  readonly #heardAt: Float64Array;
  /** The highest ballot round that outbid this node, by group. */
  readonly #rounds: Map<number, number> = new Map();
  /**
   * Consecutive ballots that left a record in doubt, by group. They cause backoff: a new replica may need
   * time to learn of its epoch.
   */
  readonly #vain: Map<number, number> = new Map();
  #tickAt = 0;
  /** Asks the key's leader to commit a record that supersedes the slot's unfinished one. */
  finish: (rowKey: RowKey, done: () => void) => void = (_, done) => done();
  /** Returns true if the key's own policy sends its writes through the leader; false if only some requests ask for that. */
  isAlwaysLed: (rowKey: RowKey) => boolean = () => true;
  #finishing = 0;
  #finishAt = 0;

  constructor(context: NodeContext, records: RedoRecords, random: Random) {
    this.#context = context;
    this.#records = records;
    this.#random = random;
    this.#heardAt = new Float64Array(SLOT_COUNT / records.groupSlots).fill(Number.NEGATIVE_INFINITY);
  }

  /**
   * Returns true if requests under `policy` go through the slot's leader. That holds for linearizable
   * policies, unless the cluster has a single member and the slot has no unfinished record. It holds even for
   * N=1, because another member may flush the slot.
   */
  isLed(policy: Policy, slot: number): boolean {
    if (!isSerial(policy, this.#context.n)) return false;
    return this.#context.topology.members.length !== 1 || this.#records.keepsRows(slot);
  }

  // Proposer.

  /**
   * Calls `done` with the leadership of a slot: synchronously if this node holds a ballot, and otherwise
   * after phase 1 (step 2).
   * @param record a record in doubt; if an acceptor knows its outcome, `done` receives that instead of a
   *   leadership
   */
  lead(slot: number, deadline: number, done: LeadDone, record?: RecordId): void {
    const group = this.#records.groupOf(slot);
    const won = this.#won.get(group);
    if (won !== undefined && !won.isContested && this.#isHeld(won, slot)) {
      const place = slot % this.#records.groupSlots;
      won.leads[place] ??= new Lead(won, slot, this.#known);
      done(undefined, won.leads[place]);
      return;
    }
    this.#won.delete(group);
    const next = (error: CodedError | undefined, fate?: Fate): void => {
      if (error === undefined && fate === undefined) this.lead(slot, deadline, done, record);
      else done(error, undefined, fate);
    };
    const underway = this.#ballots.get(group);
    const flight = underway ?? this.#ballotFor(slot, group);
    flight.join({ slot, deadline, record, done: next });
    if (underway === undefined) flight.start();
  }

  #ballotFor(slot: number, group: number): BallotFlight {
    const heard = this.#rounds.get(group) ?? 0;
    const won = (ballot: WonBallot): void => {
      for (const { flushes } of ballot.found.values()) learnFlushes(this.#context, flushes);
      this.#won.set(group, ballot);
      if (ballot.ballot.round > heard) this.#rounds.delete(group);
    };
    const over = (): void => void this.#ballots.delete(group);
    const { self } = this.#context;
    const leader = (): NodeId | undefined => this.#otherLeader(slot, self);
    const flight = new BallotFlight(
      this.#context,
      this.#records,
      this.#random,
      slot,
      heard,
      this.#vain.get(group) ?? 0,
      leader,
      won,
      over,
    );
    this.#ballots.set(group, flight);
    return flight;
  }

  #isHeld({ epoch, ballot }: WonBallot, slot: number): boolean {
    const { topology, plans } = this.#context;
    if (epoch !== topology.epoch) return false;
    return !plans.of(slot).selfIsTarget || !isBelow(ballot, this.#records.promised(slot));
  }

  /** Runs phase 2 (steps 5 to 8) for a record built by `Leadership.nextRecord`. */
  write(
    lead: Lead,
    record: RedoRecord,
    guards: readonly Guard[],
    w: number,
    deadline: number,
    done: RecordDone,
  ): void {
    const group = this.#records.groupOf(lead.slot);
    const ended: RecordDone = (outcome, code, progress) => {
      if (outcome === 'committed') this.#vain.delete(group);
      else if (outcome === 'open') this.#vain.set(group, (this.#vain.get(group) ?? 0) + 1);
      done(outcome, code, progress);
    };
    this.#heard(lead.slot);
    new RecordFlight(this.#context, this.#records, lead, record, guards, w, deadline, ended).start();
  }

  /** Checks with a majority, and at least `r` replicas, that this node still leads the slot. */
  confirm(lead: Lead, r: number, deadline: number, done: (isHeld: boolean) => void): void {
    this.#heard(lead.slot);
    if (!this.#isHeld(lead.won, lead.slot)) done(false);
    else new ConfirmFlight(this.#context, lead, r, deadline, done).start();
  }

  /** Returns true if the leadership is still current, as far as this node knows. */
  holds({ slot, won }: Lead): boolean {
    return this.#won.get(this.#records.groupOf(slot)) === won && this.#isHeld(won, slot);
  }

  /** Gives up the ballot of the slot's whole group. The next batch prepares again. */
  drop({ slot, won }: Lead): void {
    const group = this.#records.groupOf(slot);
    if (this.#won.get(group) === won) this.#won.delete(group);
  }

  /** Records that the slot's leader is active. */
  #heard(slot: number): void {
    this.#heardAt[this.#records.groupOf(slot)] = this.#context.now();
  }

  /**
   * Copies a peer's promises and records for a partition. Call this before comparing rows with the peer, so
   * that any row it applies after the comparison is in a fetched record.
   */
  takeOver(partition: number, peer: NodeId, done: (error: CodedError | undefined) => void): void {
    new FetchFlight(this.#context, this.#records, partition, peer, done).start();
  }

  // Acceptor, and dispatch of replies to the proposer.

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    const { flights } = this.#context;
    const peer = link.member.id;
    const flight = flights.get(id);
    switch (type) {
      case PREPARE:
        this.#prepare(link, id, slotOf(reader), readBallot(reader), readMaybe(reader, readRecordId));
        return;
      case PROMISE: {
        const highest = reader.raw(STAMP_BYTES);
        const found: Map<number, RedoRecord> = new Map();
        for (let left = reader.u16(); left > 0; left--) found.set(slotOf(reader), readRecord(reader));
        if (flight instanceof BallotFlight) flight.promisedBy(peer, highest, found);
        return;
      }
      case OUTBID: {
        const slot = slotOf(reader);
        const ballot = readBallot(reader);
        const fate = fates[reader.u8()];
        this.#heardOf(slot, ballot);
        if (flight instanceof BallotFlight) flight.outbid(peer, ballot, fate);
        else if (flight instanceof RecordFlight || flight instanceof ConfirmFlight) flight.outbid(peer);
        return;
      }
      case RECORD:
        this.#take(link, id, slotOf(reader), reader);
        return;
      case CONFIRM:
        this.#confirm(link, id, slotOf(reader), reader);
        return;
      case OVERTAKEN:
        flight?.overtakenAt(peer);
        return;
      case DECIDED: {
        const slot = slotOf(reader);
        const isClear = reader.u8() === 1;
        const record = readRecordId(reader);
        if (isClear) this.#records.clear(slot, record);
        else {
          const owed = new OwedStored(this.#context, link, id, writeStored, isBusy(this.#context));
          if (!this.#records.apply(slot, record, owed)) this.#refuse(link, id, 'unavailable');
        }
        return;
      }
      case FETCH:
        this.#tell(link, id, reader.u16());
        return;
      case FETCHED: {
        const slot = slotOf(reader);
        const promised = readBallot(reader);
        const record = readMaybe(reader, readRecord);
        if (flight instanceof FetchFlight) flight.fetched(slot, promised, record);
        return;
      }
      case FETCHED_ALL:
        if (flight instanceof FetchFlight) flight.fetchedAll();
        return;
      default:
        throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    }
  }

  #refuse(link: Link, id: number, code: ErrorCode): void {
    const writer = this.#context.links.writer(link);
    if (writer !== undefined) writeRefused(writer, id, code);
  }

  #outbid(link: Link, id: number, slot: number, ballot: Ballot, fate?: Fate): void {
    // An ancestor's rows may have been dropped by a flush, so the former leader needs the marks to interpret
    // the outcome.
    if (fate !== undefined) tellFlushes(this.#context, link, slot);
    const writer = this.#context.links.writer(link);
    if (writer === undefined) return;
    writeSlotBallot(writer, OUTBID, id, slot, ballot);
    writer.u8(fates.indexOf(fate));
  }

  #flushed(link: Link, id: number, slot: number): void {
    tellFlushes(this.#context, link, slot);
    const writer = this.#context.links.writer(link);
    if (writer !== undefined) writeReadFlushedUpTo(writer, id, STAMP_NONE);
  }

  /**
   * Records that an acceptor has promised a higher ballot. Its OUTBID may arrive after a majority has already
   * replied.
   */
  #heardOf(slot: number, ballot: Ballot): void {
    const group = this.#records.groupOf(slot);
    this.#rounds.set(group, Math.max(this.#rounds.get(group) ?? 0, ballot.round));
    const won = this.#won.get(group);
    if (won !== undefined && isBelow(won.ballot, ballot)) won.isContested = true;
  }

  /** Handles PREPARE (phase 1a, step 2). Replies PROMISE (1b) once the promise is durable (invariant 1). */
  #prepare(link: Link, id: number, slot: number, ballot: Ballot, record: RecordId | undefined): void {
    const promised = this.#records.highestPromised(slot);
    const fate = record && this.#records.fateOf(slot, record);
    if (!mayVote(this.#context, slot)) this.#refuse(link, id, 'unavailable');
    else if (
      promised !== undefined &&
      (fate !== undefined || isBelow(ballot, promised) || this.#otherLeader(slot, ballot.node) !== undefined)
    )
      this.#outbid(link, id, slot, promised, fate);
    else {
      const found = this.#records.recordsWith(slot);
      const owed = new OwedStored(this.#context, link, id, (writer) => {
        writeFamilyHead(writer, PROMISE, id);
        writer.raw(this.#context.identity.highest());
        writer.u16(found.size);
        for (const [one, record] of found) {
          writer.u16(one);
          writeRecord(writer, record);
        }
      });
      this.#records.promise(slot, ballot, owed);
    }
  }

  /**
   * Returns the slot's leader if it is live, recently active and not `node`. Duelling leaders would abort
   * each other's writes.
   */
  #otherLeader(slot: number, node: NodeId): NodeId | undefined {
    const { links, now } = this.#context;
    const heardAt = this.#heardAt[this.#records.groupOf(slot)]!;
    const leader = this.#records.highestPromised(slot)?.node;
    if (leader === undefined || leader === node) return undefined;
    return now() - heardAt < leadQuietMs && links.isLive(leader) ? leader : undefined;
  }

  /**
   * Handles RECORD (phase 2a, step 5). Replies STORED (2b) once the record is durable, unless a higher ballot
   * was promised (invariant 1).
   * @throws CodedError `protocol` for a malformed row, or one of another slot
   */
  #take(link: Link, id: number, slot: number, reader: ByteReader): void {
    const context = this.#context;
    const { replica } = context;
    const guards = readGuards(reader);
    const number = reader.u32();
    const record = readRecord(reader);
    const decided = number === 0 ? undefined : { ballot: record.ballot, number };
    let refusal: ErrorCode | undefined = mayVote(this.#context, slot) ? undefined : 'unavailable';
    if (!learnFlushes(context, record.flushes)) refusal ??= 'clock-offset';
    for (const [rowKey, row] of record.rows) {
      if (!isRowKey(rowKey) || rowKeySlot(rowKey) !== slot || row.length < ROW_HEADER_BYTES)
        throw new CodedError('protocol', 'none', 'a RECORD with a truncated row or a row of another slot');
      if (isTooFarAhead(context, rowStamp(row))) refusal ??= 'clock-offset';
      else if (!isRowIntact(rowKey, row)) refusal ??= 'corrupt';
      else observeRow(context, row);
    }
    if (refusal !== undefined) {
      this.#refuse(link, id, refusal);
      return;
    }
    const flushed = (): void => this.#flushed(link, id, slot);
    if (replica.flushes.isAbove(slot, record.flushes)) {
      flushed();
      return;
    }
    const unmet = guards.find((guard) => !isMet(replica, guard));
    if (unmet !== undefined) {
      const writer = context.links.writer(link);
      if (writer !== undefined) writeReadStamp(writer, id, unmet.stamp);
      return;
    }
    const vote = voteAfterFlushes(context, slot, record, new OwedStored(context, link, id), flushed);
    const verdict = this.#records.take(slot, record, decided, vote);
    if (verdict === 'outbid') this.#outbid(link, id, slot, this.#records.promised(slot)!);
    else this.#heard(slot);
  }

  /** Handles CONFIRM: acknowledges unless this acceptor has a higher promise or a later flush mark. */
  #confirm(link: Link, id: number, slot: number, reader: ByteReader): void {
    const ballot = readBallot(reader);
    const flushes = readFlushMarks(reader);
    const promised = this.#records.promised(slot);
    if (!mayVote(this.#context, slot)) this.#refuse(link, id, 'unavailable');
    else if (isBelow(ballot, promised)) this.#outbid(link, id, slot, promised!);
    else if (this.#context.replica.flushes.isAbove(slot, flushes)) this.#flushed(link, id, slot);
    else {
      this.#heard(slot);
      const writer = this.#context.links.writer(link);
      if (writer !== undefined) writeReadEqual(writer, id);
    }
  }

  /** Handles FETCH: sends this acceptor's promises and records for a partition. */
  #tell(link: Link, id: number, partition: number): void {
    const { links, replica } = this.#context;
    const { slotFirst, slotEnd } = replica.horizons.slotsOf(partition);
    for (let slot = slotFirst; slot < slotEnd; slot++) {
      const promised = this.#records.promised(slot);
      if (promised === undefined) continue;
      const writer = links.writer(link);
      if (writer === undefined) return;
      writeFamilyHead(writer, FETCHED, id);
      writer.u16(slot);
      writeBallot(writer, promised);
      writeMaybe(writer, this.#records.record(slot), writeRecord);
    }
    const writer = links.writer(link);
    if (writer !== undefined) writeFamilyHead(writer, FETCHED_ALL, id);
  }

  // Membership changes and timers.

  /** Drops the acceptor state of slots that this node no longer replicates. Ballots end with their epoch. */
  topologyChanged(): void {
    const { plans } = this.#context;
    this.#records.keepOnly((slot) => plans.of(slot).selfIsTarget);
    this.#won.clear();
    this.#rounds.clear();
    this.#heardAt.fill(Number.NEGATIVE_INFINITY);
  }

  /**
   * Drops all ballots: a node that was partitioned may have been outbid. Each group prepares again before its
   * next write.
   */
  livenessChanged(): void {
    this.#won.clear();
  }

  tick(now: number): void {
    if (now < this.#tickAt) return;
    this.#tickAt = now + tickEveryMs;
    this.#context.openFlushes.tick(now, (node) => this.#context.links.isLive(node));
    this.#records.renewNotes();
    if (now >= this.#finishAt) this.#finishSome(now);
  }

  #finishSome(now: number): void {
    const finished = (): void => {
      this.#finishing--;
    };
    for (const rowKey of this.#records.unfinished(now - unfinishedMs)) {
      const slot = rowKeySlot(rowKey);
      if (!this.#context.plans.of(slot).selfIsTarget) {
        // The record arrived late, or the slot moved while this node was down. Its replicas will never send
        // DECIDED here.
        this.#records.forget(slot);
        continue;
      }
      // Continue with the rest on the next tick.
      if (this.#finishing >= finishingMax) return;
      this.#finishing++;
      this.finish(rowKey, finished);
    }
    this.#finishAt = now + finishEveryMs;
  }
}

/** @throws CodedError `protocol` for a slot number that is out of range */
function slotOf(reader: ByteReader): number {
  const slot = reader.u16();
  if (slot < SLOT_COUNT) return slot;
  throw new CodedError('protocol', 'none', `a message about slot ${slot}`);
}
