/**
 * Strict slots: keys of linearizable policies are read, changed and written by one node at a time, which leads their slot.
 *
 * This handler keeps which slots this node leads, carries out what the rounds of a slot ask for (a lead, a record, the
 * word of a majority that the lead still holds), and answers the other members as an owner. See docs/internals/consensus.md.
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

/** While a slot is led, others are not promised it: not for so long after its leader was heard, milliseconds. */
const leadQuietMs = 50;
const tickEveryMs = 50;
/** A record that nobody finished is seen to after so long, milliseconds. */
const unfinishedMs = 2000;
const finishEveryMs = 500;
/** So many slots are finished at a time: clients' requests go first. */
const finishingMax = 2;

/** As they are sent. */
const fates: readonly (Fate | undefined)[] = [undefined, 'decided', 'void'];

export class StrictSlots implements FamilyHandler {
  readonly family: number = FAMILY_RECORDS;
  readonly #context: NodeContext;
  readonly #records: RedoRecords;
  readonly #random: Random;
  /** The ballots that this node won, by group of slots: see `RedoRecords.groupOf`. */
  readonly #won: Map<number, WonBallot> = new Map();
  readonly #known: KnownRows = new KnownRows();
  /** Ballots that are asked for, by group. */
  readonly #ballots: Map<number, BallotFlight> = new Map();
  /** When the leader of a slot was heard last, by group, monotonic. */
  readonly #heardAt: Float64Array;
  /** The highest round that was heard of, by group: where others promised it above the ballots of this node. */
  readonly #rounds: Map<number, number> = new Map();
  /** How many leads in a row ended without a decision, by group: an owner may need a while to learn that it is one. */
  readonly #vain: Map<number, number> = new Map();
  #tickAt = 0;
  /** Has the coordinator of a key write a record in the place of those that were left behind in its slot. */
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
   * Whether requests of a policy go by the lead of their slot: linearizable ones where there are several members, or were when
   * a record was left behind. A slot with one owner too, since another member may flush it.
   */
  isLed(policy: Policy, slot: number): boolean {
    if (!isSerial(policy, this.#context.n)) return false;
    return this.#context.topology.members.length !== 1 || this.#records.keepsRows(slot);
  }

  // What rounds ask for.

  /**
   * The lead of a slot, at once where this node has it.
   * @param record one of which to find out what became: if another node knows that, there is no lead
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

  /** Sends the next record of a slot that this node leads (`Lead.next`). */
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
      if (outcome === 'decided') this.#vain.delete(group);
      else if (outcome === 'open') this.#vain.set(group, (this.#vain.get(group) ?? 0) + 1);
      done(outcome, code, progress);
    };
    this.#heard(lead.slot);
    new RecordFlight(this.#context, this.#records, lead, record, guards, w, deadline, ended).start();
  }

  /** Asks a majority, and at least `r`, whether this node still leads a slot. */
  confirm(lead: Lead, r: number, deadline: number, done: (isHeld: boolean) => void): void {
    this.#heard(lead.slot);
    if (!this.#isHeld(lead.won, lead.slot)) done(false);
    else new ConfirmFlight(this.#context, lead, r, deadline, done).start();
  }

  /** Whether the next round of its slot would have this lead. */
  holds({ slot, won }: Lead): boolean {
    return this.#won.get(this.#records.groupOf(slot)) === won && this.#isHeld(won, slot);
  }

  /** The lead is in doubt: the next round asks for it anew, with the slots that it was won with. */
  drop({ slot, won }: Lead): void {
    const group = this.#records.groupOf(slot);
    if (this.#won.get(group) === won) this.#won.delete(group);
  }

  /** The leader of a slot is there. */
  #heard(slot: number): void {
    this.#heardAt[this.#records.groupOf(slot)] = this.#context.now();
  }

  /**
   * Takes over what a peer promised and took of a partition. Before its rows are compared: what it merges later is in the
   * record that came.
   */
  takeOver(partition: number, peer: NodeId, done: (error: CodedError | undefined) => void): void {
    new FetchFlight(this.#context, this.#records, partition, peer, done).start();
  }

  // As an owner.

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
    // A record that others built upon may have lost its rows to a flush.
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

  /** An owner promised a slot to a higher ballot. It may say so when the majority was already there. */
  #heardOf(slot: number, ballot: Ballot): void {
    const group = this.#records.groupOf(slot);
    this.#rounds.set(group, Math.max(this.#rounds.get(group) ?? 0, ballot.round));
    const won = this.#won.get(group);
    if (won !== undefined && isBelow(won.ballot, ballot)) won.isContested = true;
  }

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

  /** Who leads the slot and is there, if it is not `node`: two rivals would end each other's writes. */
  #otherLeader(slot: number, node: NodeId): NodeId | undefined {
    const { links, now } = this.#context;
    const heardAt = this.#heardAt[this.#records.groupOf(slot)]!;
    const leader = this.#records.highestPromised(slot)?.node;
    if (leader === undefined || leader === node) return undefined;
    return now() - heardAt < leadQuietMs && links.isLive(leader) ? leader : undefined;
  }

  /** @throws CodedError `protocol` for rows that make no sense */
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
        throw new CodedError('protocol', 'none', 'a RECORD without whole rows of its slot');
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

  /** Tells all that this replica promised and took of a partition. */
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

  // Time and members.

  /** Slots that belong to others by now keep nothing here. */
  topologyChanged(): void {
    const { plans } = this.#context;
    this.#records.keepOnly((slot) => plans.of(slot).selfIsTarget);
    this.#won.clear();
    this.#rounds.clear();
    this.#heardAt.fill(Number.NEGATIVE_INFINITY);
  }

  /** Whoever was cut off may have lost its leads to others: the next round of each slot asks anew, before it writes. */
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
        // It came late, or the slot went to others while this node was down: its owners do not tell it anything.
        this.#records.forget(slot);
        continue;
      }
      // The others soon.
      if (this.#finishing >= finishingMax) return;
      this.#finishing++;
      this.finish(rowKey, finished);
    }
    this.#finishAt = now + finishEveryMs;
  }
}

/** @throws CodedError `protocol` for a number that is no slot */
function slotOf(reader: ByteReader): number {
  const slot = reader.u16();
  if (slot < SLOT_COUNT) return slot;
  throw new CodedError('protocol', 'none', `a message about slot ${slot}`);
}
