/**
 * Batches the reads with R=2 of one event-loop iteration. See "Quorum reads" in docs/internals/requests.md.
 *
 * Replicas nearly always agree. So one message asks a peer to confirm the timestamps of many local rows, and one
 * reply lists the exceptions. A confirmed read is a `QuorumRead` whose peer replied READ_EQUAL. Every other case,
 * and every fault, starts a `QuorumRead` instead.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { hasStrictQuorumOverlap, holdersNeeded, type Policy } from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { hedgeDelayMs } from '../../../quorum/hedge.ts';
import { isRowKey, type RowKey, rowKeySlot } from '../../../rows/key.ts';
import {
  compareTimestamps,
  type Row,
  rowTimestamp,
  TIMESTAMP_BYTES,
  TIMESTAMP_NONE,
  type Timestamp,
} from '../../../rows/row.ts';
import { FAMILY_READ_BATCHES, markLane, writeFamilyHeader } from '../../../wire/messages.ts';
import { READ_BATCH, READ_BATCH_KEYS_MAX, READ_BATCH_REPLY } from '../../../wire/read-batch-messages.ts';
import { deadlineError, type NodeContext } from '../../context/context.ts';
import type { FamilyHandler } from '../../peers/handler.ts';
import type { Link } from '../../peers/links.ts';
import { InFlightRequest } from '../../scheduling/in-flight-requests.ts';
import { QuorumRead, type QuorumReadDone, type ReadRequest } from './quorum-read.ts';

/** Reads share a deadline only if their own are this close, in milliseconds. */
export const SHARED_DEADLINE_MS = 20;

/** A read in a batch. */
export class BatchedRead {
  readonly rowKey: RowKey;
  readonly policy: Policy;
  readonly deadline: number;
  /** The local version. */
  readonly row: Row | undefined;
  readonly timestamp: Timestamp;
  isFinished = false;
  /** True once a `QuorumRead` has been started for it. */
  isRepeated = false;
  readonly #done: QuorumReadDone;
  #joined: QuorumReadDone[] | undefined = undefined;

  constructor(request: ReadRequest, row: Row | undefined, timestamp: Timestamp, done: QuorumReadDone) {
    this.rowKey = request.rowKey;
    this.policy = request.policy;
    this.deadline = request.deadline;
    this.row = row;
    this.timestamp = timestamp;
    this.#done = done;
  }

  get localRowBytes(): number {
    return this.row?.length ?? 0;
  }

  /** See `QuorumRead.join`. */
  join(done: QuorumReadDone): void {
    this.#joined ??= [];
    this.#joined.push(done);
  }

  /** Only the first result counts. */
  finish(error: CodedError | undefined, row: Row | undefined, timestamp: Timestamp): void {
    if (this.isFinished) return;
    this.isFinished = true;
    this.#done(error, row, timestamp);
    if (this.#joined !== undefined) for (const done of this.#joined) done(error, row, timestamp);
  }
}

/** The reads that one message asks a peer to confirm. */
class ReadBatch extends InFlightRequest {
  readonly link: Link;
  readonly #context: NodeContext;
  readonly #reads: BatchedRead[] = [];
  #sentAt = 0;
  #hedgeAt = Number.POSITIVE_INFINITY;
  #isOver = false;

  constructor(context: NodeContext, link: Link, deadline: number) {
    super(deadline);
    this.#context = context;
    this.link = link;
    context.inFlight.add(this);
  }

  accepts({ deadline }: ReadRequest): boolean {
    if (this.#isOver || this.#reads.length === READ_BATCH_KEYS_MAX) return false;
    return Math.abs(deadline - this.deadline) <= SHARED_DEADLINE_MS;
  }

  add(read: BatchedRead): void {
    if (this.#reads.push(read) > 1) this.#context.inFlight.sharedCount++;
    this.#context.hedgeBudget.earn();
  }

  send(): void {
    if (this.#isOver) return;
    const { links, now, n } = this.#context;
    const { link } = this;
    const writer = link.live ? links.writer(link) : undefined;
    if (writer === undefined) {
      this.#repeatAll();
      return;
    }
    writeFamilyHeader(markLane(writer, this.#context), READ_BATCH, this.id);
    writer.u8(this.#reads.length);
    for (const { rowKey, policy, timestamp } of this.#reads) {
      writer.u8(hasStrictQuorumOverlap(policy, n) ? 1 : 0);
      writer.text(rowKey);
      writer.raw(timestamp);
    }
    this.#sentAt = now();
    this.#hedgeAt = this.#sentAt + hedgeDelayMs(link.replyTime.p95Ms);
  }

  /** @param unconfirmed the indexes of the reads that the peer did not confirm */
  onReply(unconfirmed: Uint8Array): void {
    this.link.replyTime.sample(this.#context.now() - this.#sentAt);
    this.#end();
    let next = 0;
    for (let at = 0; at < this.#reads.length; at++) {
      const read = this.#reads[at]!;
      if (next < unconfirmed.length && unconfirmed[next] === at) {
        next++;
        this.#repeat(read);
      } else read.finish(undefined, read.row, read.timestamp);
    }
  }

  /** Hedges each read by itself, since their other replicas may differ. The batch may still answer first. */
  override tick(now: number): void {
    if (now < this.#hedgeAt) return;
    this.#hedgeAt = Number.POSITIVE_INFINITY;
    const { hedgeBudget, counters, plans } = this.#context;
    for (const read of this.#reads) {
      if (plans.of(rowKeySlot(read.rowKey)).remotesLive.length < 2 || !hedgeBudget.spend()) continue;
      counters.hedges++;
      this.#repeat(read, this.link.member.id);
    }
  }

  /** @param slow a peer to ask last */
  #repeat(read: BatchedRead, slow?: NodeId): void {
    if (read.isRepeated) return;
    read.isRepeated = true;
    const { rowKey, policy, deadline } = read;
    const current = this.#context.plans.of(rowKeySlot(rowKey));
    const remotesLive = current.remotesLive.toSorted((a, b) => Number(a === slow) - Number(b === slow));
    const plan = slow === undefined ? current : { ...current, remotesLive };
    new QuorumRead(this.#context, { rowKey, plan, policy, deadline }, (error, row, timestamp) =>
      read.finish(error, row, timestamp),
    ).start();
  }

  #repeatAll(): void {
    if (this.#isOver) return;
    this.#end();
    for (const read of this.#reads) this.#repeat(read);
  }

  override peerLost(peer: NodeId): void {
    if (peer === this.link.member.id) this.#repeatAll();
  }

  override framesLost(peer: NodeId): void {
    this.peerLost(peer);
  }

  /** See `QuorumRead.peerRestarted`. */
  override peerRestarted(): void {
    this.#repeatAll();
  }

  override topologyChanged(): void {
    this.#repeatAll();
  }

  override expire(): void {
    if (this.#isOver) return;
    this.#end();
    for (const read of this.#reads)
      if (!read.isRepeated)
        read.finish(deadlineError(this.#context, 'read', 'none'), undefined, TIMESTAMP_NONE);
  }

  #end(): void {
    const { inFlight } = this.#context;
    this.#isOver = true;
    inFlight.sharedCount -= this.#reads.length - 1;
    inFlight.remove(this);
  }
}

export class ReadBatches implements FamilyHandler {
  readonly family: number = FAMILY_READ_BATCHES;
  readonly #context: NodeContext;
  readonly #wake: () => void;
  /** The batches to send at the end of this iteration. */
  #open: ReadBatch[] = [];

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(context: NodeContext, wake: () => void) {
    this.#context = context;
    this.#wake = wake;
  }

  /** Starts a read in a batch. Returns undefined if it needs a `QuorumRead`. */
  start(request: ReadRequest, done: QuorumReadDone): BatchedRead | undefined {
    const { inFlight, replica } = this.#context;
    // A lone read has nothing to share, and would need a second round trip if the replicas differ.
    const link = inFlight.unanswered === 0 || inFlight.closed ? undefined : this.#peerOf(request);
    if (link === undefined) return undefined;
    const { rowKey } = request;
    let row: Row | undefined;
    try {
      row = replica.peek(rowKey);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
    const timestamp = row === undefined ? replica.flushes.of(rowKey) : rowTimestamp(row);
    const read = new BatchedRead(request, row, timestamp, done);
    this.#batchFor(link, request).add(read);
    return read;
  }

  /** Returns the peer whose confirmation of the local row would complete the read, if there is one. */
  #peerOf({ rowKey, plan, policy }: ReadRequest): Link | undefined {
    const { links, n } = this.#context;
    const { replicas, remotesLive, otherMask } = plan;
    // At R=N, every replica verifies its whole row.
    if (policy.r !== 2 || replicas.length <= 2 || otherMask !== 0 || remotesLive.length === 0)
      return undefined;
    if (plan.isStretched) return undefined;
    const isStrict = hasStrictQuorumOverlap(policy, n);
    if ((isStrict && holdersNeeded(policy, replicas.length) > 2) || !this.#mayAnswer(rowKey, isStrict))
      return undefined;
    return links.get(remotesLive[0]!);
  }

  /** Returns true if this node's stored row counts towards a read quorum, without a wait. */
  #mayAnswer(rowKey: RowKey, isStrict: boolean): boolean {
    const { plans, readiness, replica } = this.#context;
    const slot = rowKeySlot(rowKey);
    if (!plans.of(slot).selfIsReplica) return false;
    if (!readiness.servesAllReads && !readiness.mayServeRead(slot, isStrict)) return false;
    return !replica.hasUnpersistedChange(rowKey);
  }

  #batchFor(link: Link, request: ReadRequest): ReadBatch {
    for (const batch of this.#open) if (batch.link === link && batch.accepts(request)) return batch;
    const batch = new ReadBatch(this.#context, link, request.deadline);
    if (this.#open.push(batch) === 1) this.#wake();
    return batch;
  }

  /** Sends the open batches. Call it at the end of each event-loop iteration. */
  send(): void {
    // A read that fails at once may start the next one of its pipeline.
    for (let batch = this.#open.shift(); batch !== undefined; batch = this.#open.shift()) batch.send();
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === READ_BATCH) {
      this.#answer(link, id, reader);
      return;
    }
    if (type !== READ_BATCH_REPLY)
      throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    const unconfirmed = reader.raw(reader.u8());
    const batch = this.#context.inFlight.get(id);
    if (batch instanceof ReadBatch && batch.link === link) batch.onReply(unconfirmed);
  }

  #answer(link: Link, id: number, reader: ByteReader): void {
    const unconfirmed: number[] = [];
    const count = reader.u8();
    for (let at = 0; at < count; at++) {
      const isStrict = reader.u8() === 1;
      const rowKey = reader.text();
      if (!isRowKey(rowKey)) throw new CodedError('protocol', 'none', 'a READ_BATCH with an invalid row key');
      const timestamp = reader.raw(TIMESTAMP_BYTES);
      if (!this.#mayAnswer(rowKey, isStrict) || !this.#holds(rowKey, timestamp)) unconfirmed.push(at);
    }
    const writer = this.#context.links.oneWayWriter(link);
    if (writer === undefined) return;
    writeFamilyHeader(writer, READ_BATCH_REPLY, id);
    writer.u8(unconfirmed.length);
    for (const at of unconfirmed) writer.u8(at);
  }

  /** Returns false also if that cannot be determined at once. */
  #holds(rowKey: RowKey, timestamp: Timestamp): boolean {
    const { replica } = this.#context;
    if (replica.wouldBlock(rowKey, 'header')) return false;
    if (replica.holdsTimestamp(rowKey, timestamp)) return true;
    if (replica.wouldBlock(rowKey, 'value')) return false;
    try {
      const row = replica.peek(rowKey, true);
      return (
        compareTimestamps(row === undefined ? replica.flushes.of(rowKey) : rowTimestamp(row), timestamp) === 0
      );
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return false;
    }
  }
}
