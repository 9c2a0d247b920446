/**
 * Finds out whether this node's disk is the one it had.
 *
 * A disk that was lost, that came back from an older copy, or that lost its last writes looks healthy and
 * is not: the node would reuse dots, bring deleted rows back, and say "no such row" of what it acknowledged.
 * So it compares what its disk says with what the other members remember of it.
 *
 * At each start the node asks (ASK) and every member tells what it remembers of it (TELL, `peer-records.ts`).
 * Until all live members told, or a bounded time has passed, the node issues no stamps and answers no reads.
 * If a member remembers more than the disk does, the node takes a new actor, durably, raises its
 * *generation*, and is ready for no partition until it was rebuilt (`rebuild.ts`). Once it is sure of itself
 * it tells the others now and then how far its disk has come (MARK): that is what they remember.
 *
 * A disk without an identity is *new*: allowed to answer as soon as nobody live contradicts, but not in a
 * linearizable read before every other replica said that it never met this node.
 */

import type { ByteReader } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Random } from '../../ports/random.ts';
import type { Storage } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import { READY_LOOSE, READY_NONE, readinessKey } from '../../replica/partition-readiness.ts';
import { encodeStamp } from '../../rows/row.ts';
import type { Topology } from '../../topology/topology.ts';
import type { DiskRecord } from '../../wire/disk-record-messages.ts';
import {
  DISK_RECORD_ASK,
  DISK_RECORD_MARK,
  DISK_RECORD_TELL,
  readDiskRecord,
  readDiskRecordTell,
  writeDiskRecordAsk,
  writeDiskRecordMark,
  writeDiskRecordTell,
} from '../../wire/disk-record-messages.ts';
import { FAMILY_DISK_RECORDS } from '../../wire/messages.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import type { NodeContext } from '../shared/context.ts';
import { isTooFarAhead } from '../shared/context.ts';
import type { Identity } from '../shared/identity.ts';
import { DiskLoss } from './disk-loss.ts';
import { isOtherDisk, lossOf, lossOfAll } from './expected-records.ts';
import { type PeerAnswer, PeerAnswers } from './peer-answers.ts';
import type { Rebuild } from './rebuild.ts';

/** How long a start waits for the other members' word, milliseconds; three times that for one that is live. */
export const DISK_RECORD_WAIT_MS = 1000;

const tickMs = 50;
const askEveryMs = 200;
/** A mark that changed is told this often, milliseconds, to a few members at a time. */
const markEveryMs = 100;

/** What this node knows of its own disk, for status and metrics. */
export interface DiskLossFigures {
  /** `sure`; `asking`: the others are not heard yet; `new`, `lost`: partitions have to become ready first. */
  readonly state: 'sure' | 'asking' | 'new' | 'lost';
  /** How often this node lost its disk. */
  readonly generation: number;
  /** Members that did not tell this run what they remember: one of them may know of a loss. */
  readonly unheard: number;
  /** Partitions this node is a replica of and answers no reads of, and only those that are not linearizable. */
  readonly partitionsNone: number;
  readonly partitionsLoose: number;
  /** Of the partitions of this node, those that are whole. */
  readonly partitionsFull: number;
  /** Rows taken over by the rebuild so far. */
  readonly rows: number;
  /** Wall time since when, milliseconds; 0 while the state is `sure`. */
  readonly sinceWall: number;
  /** What happened, in words; empty while nothing did. */
  readonly reason: string;
}

/** Where the disk stood when it was opened, as a member might remember it. */
function openedRecord({ opened }: Identity): DiskRecord {
  const { generation, actor, reserved, mark } = opened;
  return { generation, actor, reserved, time: mark.time, logical: mark.logical };
}

/**
 * How far a start has come.
 *
 * - `asking`: the others are asked; no stamps are issued, and no reads answered.
 * - `alone`: nobody was heard in time, and the node goes on with what its disk says.
 * - `meeting`: somebody came after that; linearizable reads wait for a moment until the first one told.
 * - `heard`: somebody told, or the moment is over.
 */
type Phase = 'asking' | 'alone' | 'meeting' | 'heard';

export class DiskLossDetector implements FamilyHandler {
  readonly family: number = FAMILY_DISK_RECORDS;
  readonly #context: NodeContext;
  readonly #random: Random;
  readonly #storage: Storage;
  readonly #rebuild: Rebuild;
  readonly #answers: PeerAnswers;
  readonly #loss: DiskLoss;
  /** The disk itself showed when it was opened that rows are missing: as far as that goes its last writes, if anything. */
  #hasShownLoss = false;
  /** Called when more than the last writes is missing, before the batch is handed over that makes the loss durable. */
  onAllLost: (() => void) | undefined = undefined;
  #phase: Phase = 'asking';
  /** Monotonic time until which the phase `meeting` lasts. */
  #meetingUntil = 0;
  #done: ((error?: CodedError) => void) | undefined = undefined;
  #startedAt = 0;
  #tickAt = 0;
  #markAt = 0;

  constructor(context: NodeContext, random: Random, storage: Storage, rebuild: Rebuild) {
    this.#context = context;
    this.#random = random;
    this.#storage = storage;
    this.#rebuild = rebuild;
    this.#answers = new PeerAnswers(context.links.all());
    this.#loss = new DiskLoss(context, random, storage, rebuild, {
      stored: (error) => this.#reserved(error),
      otherDisk: () => this.onAllLost?.(),
    });
  }

  /** Reads what the disk says of itself; `done` when stamps may be issued and reads answered. */
  start(done: (error?: CodedError) => void): void {
    const { identity, readiness, peerRecords, replica } = this.#context;
    this.#done = done;
    this.#startedAt = this.#context.now();
    identity.open(this.#storage, this.#random);
    identity.isAllTold = this.#answers.unheard === 0;
    peerRecords.load(this.#storage);
    const loss = this.#lossShown();
    if (loss !== undefined) {
      this.#hasShownLoss = true;
      this.#lose(loss);
      return;
    }
    if (identity.opened.isNew) this.#beNew();
    else if (!readiness.isFull) this.#rebuild.restart();
    this.#answers.store(replica);
    identity.start(replica, (error) => this.#reserved(error));
  }

  /** What the disk itself says of missing rows, in words. */
  #lossShown(): string | undefined {
    const { identity, readiness, replica } = this.#context;
    const isExpectedIntact = this.#answers.load(this.#storage, openedRecord(identity));
    const isReadinessIntact = readiness.load(this.#storage);
    if (this.#storage.loss !== undefined) return this.#storage.loss;
    const isIntact =
      !identity.opened.isDamaged && isExpectedIntact && isReadinessIntact && replica.areNotesIntact;
    return isIntact ? undefined : 'a note that this node keeps about itself fails its checksum';
  }

  /** Storage opened its files anew while it ran, perhaps without all that was in them. */
  storageReopened(): void {
    const { loss } = this.#storage;
    if (loss !== undefined && loss !== this.#loss.reason) this.#lose(loss);
  }

  /** Rows are missing on this disk. */
  #lose(reason: string): void {
    this.#loss.begin(reason);
    this.#expectNothing();
  }

  /** Whoever was not heard yet can only remember what was before the loss. */
  #expectNothing(): void {
    const { identity, replica } = this.#context;
    const { generation, actor } = identity;
    this.#answers.expectNothing({ generation, actor, reserved: 0, time: 0, logical: 0 });
    this.#answers.store(replica);
  }

  /** Nobody has been on this disk before, as far as it knows: linearizable reads wait for what the others say. */
  #beNew(): void {
    const { readiness, replica, wall } = this.#context;
    readiness.lose('new', this.#rebuild.partitions, wall());
    const note = readiness.note();
    if (note !== undefined) replica.note(readinessKey, note, { stored: () => {} });
  }

  // Messages.

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    const { peerRecords, replica, links } = this.#context;
    const peer = link.member.id;
    if (type === DISK_RECORD_ASK) {
      const writer = links.writer(link);
      if (writer === undefined) return;
      links.writeFlushes(writer);
      writeDiskRecordTell(writer, id, replica.flushes.least, peerRecords.told(peer));
    } else if (type === DISK_RECORD_TELL) {
      const { flushedUpTo, record } = readDiskRecordTell(reader);
      // Answers to a question of an earlier start count for nothing.
      if (id === links.bootId) this.#told(peer, flushedUpTo, record);
    } else if (type === DISK_RECORD_MARK) {
      peerRecords.marked(peer, readDiskRecord(reader));
      if (peerRecords.isUrgent) peerRecords.store(replica);
    } else {
      throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    }
  }

  /** A member told what it remembers of us; undefined if it never met us. */
  #told(peer: NodeId, flushedUpTo: Uint8Array, record: DiskRecord | undefined): void {
    const answer = this.#answers.get(peer);
    const expected = answer?.expected;
    if (answer === undefined || expected === undefined) return;
    const context = this.#context;
    const { identity, replica } = context;
    answer.expected = undefined;
    this.#rebuild.told(peer);
    if (replica.flushes.isNews(flushedUpTo) && !isTooFarAhead(context, flushedUpTo)) {
      identity.observe(flushedUpTo);
      replica.flushUpTo(flushedUpTo, undefined);
    }
    if (record === undefined) this.#rebuild.cleared(peer);
    else this.#judge(peer, record, expected);
    identity.isAllTold = this.#answers.unheard === 0;
    this.#answers.store(replica);
    if (this.#phase === 'alone' || this.#phase === 'meeting') this.#heardFirst();
    this.#settleIfHeard();
  }

  /** Whether rows are missing, by what a member remembers. */
  #judge(peer: NodeId, record: DiskRecord, expected: DiskRecord): void {
    const context = this.#context;
    const { identity } = context;
    const loss = this.#loss;
    // Stamps go on above those that are lost.
    const { generation, time, logical } = record;
    const stamp = encodeStamp({ time, logical, actor: 0, counter: 0 });
    if (!isTooFarAhead(context, stamp)) identity.observe(stamp);
    const missing = identity.opened.isNew ? lossOfAll(peer) : lossOf(peer, record, expected);
    loss.generationRemembered = Math.max(loss.generationRemembered, generation);
    if (missing === undefined) {
      // It knows this generation and none before it.
      if (generation === expected.generation) this.#rebuild.cleared(peer);
      return;
    }
    if (identity.opened.isNew || this.#isOtherDisk(peer, record)) loss.foundOtherDisk();
    if (loss.reason === undefined) {
      this.#lose(missing);
    } else if (generation >= identity.generation) {
      loss.outliveRemembered();
      this.#expectNothing();
    }
  }

  /** Whether more was missing when the disk was opened, by a member's memory, than the last writes it showed itself. */
  #isOtherDisk(peer: NodeId, record: DiskRecord): boolean {
    const opened = openedRecord(this.#context.identity);
    return lossOf(peer, record, opened) !== undefined && (!this.#hasShownLoss || isOtherDisk(record, opened));
  }

  // The phases of a start.

  /** The actor may issue stamps, or it cannot be stored. */
  #reserved(error: CodedError | undefined): void {
    if (error === undefined) this.#settleIfHeard();
    else if (this.#phase === 'asking') this.#finish(error);
  }

  /** Goes on once everybody who is connected was heard and the time to connect is over, or all were heard. */
  #settleIfHeard(): void {
    if (this.#phase !== 'asking' || !this.#context.identity.isReserved) return;
    const waitedMs = this.#context.now() - this.#startedAt;
    const unheard = [...this.#answers.all()].filter(({ told }) => !told);
    const isAnyConnected = unheard.some(({ link }) => link.up);
    const patienceMs = isAnyConnected ? 3 * DISK_RECORD_WAIT_MS : DISK_RECORD_WAIT_MS;
    if (unheard.length === 0 || waitedMs >= patienceMs) this.#settle();
  }

  #settle(): void {
    const { identity, readiness, replica } = this.#context;
    const { size, unheard } = this.#answers;
    this.#phase = size > 0 && unheard === size ? 'alone' : 'heard';
    identity.isSettled = true;
    readiness.setUnsure(false, false);
    identity.note(replica, (error) => this.#finish(error));
  }

  #finish(error: CodedError | undefined): void {
    const done = this.#done;
    this.#done = undefined;
    done?.(error);
  }

  /** A node that went on alone meets somebody. */
  #meetFirst(): void {
    this.#phase = 'meeting';
    this.#meetingUntil = this.#context.now() + DISK_RECORD_WAIT_MS;
    this.#context.readiness.setUnsure(false, true);
  }

  #heardFirst(): void {
    this.#phase = 'heard';
    this.#context.readiness.setUnsure(false, false);
  }

  // Time and members.

  livenessChanged(link: Link): void {
    const answer = this.#answers.get(link.member.id);
    if (answer === undefined) return;
    this.#checkPipe(answer);
    if (!link.live) return;
    if (!answer.told && this.#phase === 'alone') this.#meetFirst();
    this.#ask(answer, this.#context.now());
  }

  /** A broken pipe may end a process at the other end, and what was on its way to it. */
  #checkPipe(answer: PeerAnswer): void {
    const { link } = answer;
    if (link.generation === answer.generation) return;
    answer.generation = link.generation;
    answer.marked = undefined;
  }

  #ask(answer: PeerAnswer, now: number): void {
    if (answer.told || !answer.link.up) return;
    const writer = this.#context.links.writer(answer.link);
    if (writer === undefined) return;
    answer.askedAt = now;
    writeDiskRecordAsk(writer, this.#context.links.bootId);
  }

  /** A record that grew with rows of this turn is stored with them. */
  endTurn(): void {
    if (this.#context.peerRecords.isUrgent) this.#context.peerRecords.store(this.#context.replica);
  }

  /**
   * Members came and went. Who goes is not waited for any more. Who comes is asked like everybody else, unless it told
   * this run of the process before it went, or all told already and nothing is missing: then this disk is known to be the
   * one this node had, so it knows every epoch that an earlier run knew, and none of those can have met the newcomer.
   */
  topologyChanged(before: Topology, topology: Topology): void {
    const { identity, readiness, links, replica } = this.#context;
    // Again: a loss may have been found since the epoch was stored.
    this.#rebuild.topologyComing(before, topology);
    this.#rebuild.topologyChanged(topology);
    const wasOnlyMember = this.#answers.size === 0;
    const isSure = this.#phase !== 'asking' && this.#answers.unheard === 0 && readiness.reason !== 'lost';
    const areStrangers = isSure && !wasOnlyMember;
    const { came, isChanged } = this.#answers.follow(links.all());
    for (const answer of came) {
      if (areStrangers) answer.expected = undefined;
      if (!answer.told) continue;
      answer.noted();
      this.#rebuild.told(answer.link.member.id);
    }
    if (!isChanged) return;
    identity.isAllTold = this.#answers.unheard === 0;
    this.#answers.store(replica);
    // What is true of a start without the others is true again.
    if (wasOnlyMember && identity.opened.isNew && readiness.reason === undefined) this.#beNew();
    this.#settleIfHeard();
  }

  tick(now: number): void {
    const { identity, peerRecords, replica } = this.#context;
    if (this.#phase !== 'asking' && identity.isReserved) this.#rebuild.tick(now);
    if (now < this.#tickAt) return;
    this.#tickAt = now + tickMs;
    for (const answer of this.#answers.all()) {
      this.#checkPipe(answer);
      if (!answer.told && now - answer.askedAt >= askEveryMs) this.#ask(answer, now);
    }
    this.#loss.tick(now);
    this.#answers.storeAgain(replica);
    // Only what is durable, and sure: the others remember it.
    if (this.#phase !== 'asking' && identity.isDurable && now >= this.#markAt) {
      this.#markAt = now + markEveryMs;
      this.#markSome(now);
    }
    if (this.#phase === 'meeting' && now >= this.#meetingUntil) this.#heardFirst();
    this.#settleIfHeard();
    peerRecords.store(replica);
  }

  /** Tells those who were not told for longest how far the disk has come. */
  #markSome(now: number): void {
    const { generation, actor, reserved, markDurable } = this.#context.identity;
    const { time, logical } = markDurable;
    const record: DiskRecord = { generation, actor, reserved, time, logical };
    for (const answer of this.#answers.dueForMark(record, now)) {
      const writer = this.#context.links.writer(answer.link);
      if (writer === undefined) continue;
      answer.marked = record;
      answer.markedAt = now;
      writeDiskRecordMark(writer, record);
    }
  }

  /** What gossip says of it: since when this node is rebuilt after a loss, wall milliseconds; 0 when it is not. */
  get rebuildingSince(): number {
    const { reason, sinceWall } = this.#context.readiness;
    return reason === 'lost' ? sinceWall : 0;
  }

  /** How many members did not tell this run of the process what they remember. */
  get unheard(): number {
    return this.#answers.unheard;
  }

  figures(): DiskLossFigures {
    const { identity, readiness } = this.#context;
    const partitions = this.#rebuild.partitions.length;
    const partitionsNone = readiness.count(READY_NONE);
    const partitionsLoose = readiness.count(READY_LOOSE);
    return {
      state: this.#phase === 'asking' ? 'asking' : (readiness.reason ?? 'sure'),
      generation: identity.generation,
      unheard: this.#answers.unheard,
      partitionsNone,
      partitionsLoose,
      partitionsFull: Math.max(0, partitions - partitionsNone - partitionsLoose),
      rows: this.#rebuild.rows,
      sinceWall: readiness.reason === undefined ? 0 : readiness.sinceWall,
      reason: this.#loss.reason ?? '',
    };
  }
}
