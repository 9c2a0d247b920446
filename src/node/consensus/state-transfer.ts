/**
 * State transfer: copies a peer's promises and accepted records for the slots of one partition. A node does
 * this after losing its disk, and when rebalancing moves the partition to it. The transfer completes when the
 * copies are durable.
 */

import { CodedError, type ErrorCode } from '../../base/errors.ts';
import type { Ballot } from '../../paxos/ballot.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { ConsensusLog } from '../../replica/consensus-log.ts';
import type { ConsensusRecord } from '../../replica/consensus-record.ts';
import { FETCH } from '../../wire/consensus-messages.ts';
import { markLane, writeFamilyHeader } from '../../wire/messages.ts';
import type { NodeContext } from '../shared/context.ts';
import { observeRow } from '../shared/context.ts';
import { InFlightRequest } from '../shared/in-flight-requests.ts';
import { adoptFlushMarks } from './flushes.ts';

/** Generous, since a partition has few slots and records are small. */
const timeoutMs = 5000;

export class StateTransfer extends InFlightRequest {
  readonly #context: NodeContext;
  readonly #records: ConsensusLog;
  readonly #partition: number;
  readonly #peer: NodeId;
  readonly #done: (error: CodedError | undefined) => void;
  /** The number of fetched slots that are not durable yet, plus one until FETCHED_ALL arrives. */
  #pending = 1;
  #isFinished = false;

  constructor(
    context: NodeContext,
    records: ConsensusLog,
    partition: number,
    peer: NodeId,
    done: (error: CodedError | undefined) => void,
  ) {
    super(context.now() + timeoutMs);
    this.#context = context;
    this.#records = records;
    this.#partition = partition;
    this.#peer = peer;
    this.#done = done;
  }

  start(): void {
    const { inFlight, links } = this.#context;
    const writer = links.writerTo(this.#peer);
    inFlight.add(this);
    // No client waits for it.
    inFlight.markAnswered(this);
    if (writer === undefined) {
      this.#fail('unavailable');
      return;
    }
    writeFamilyHeader(markLane(writer, this.#context), FETCH, this.id);
    writer.u16(this.#partition);
  }

  fetched(slot: number, promised: Ballot, record: ConsensusRecord | undefined): void {
    if (this.#isFinished) return;
    for (const { row } of record?.rows ?? []) observeRow(this.#context, row);
    if (record !== undefined) adoptFlushMarks(this.#context, record.flushes);
    this.#pending++;
    const stored = (error: CodedError | undefined): void => {
      if (error !== undefined) this.#fail(error.code);
      else this.fetchedAll();
    };
    this.#records.adopt(slot, promised, record, { stored });
  }

  /** Counts down `#pending`: called for FETCHED_ALL, and for each slot that has become durable. */
  fetchedAll(): void {
    if (--this.#pending === 0) this.#finish(undefined);
  }

  override peerLost(peer: NodeId): void {
    if (peer === this.#peer) this.#fail('unavailable');
  }

  override peerRestarted(peer: NodeId): void {
    if (peer === this.#peer) this.#fail('unavailable');
  }

  /** The reply can span frames, so FETCHED_ALL would not prove that every slot has arrived. */
  override framesLost(peer: NodeId): void {
    this.peerLost(peer);
  }

  override expire(): void {
    this.#fail('deadline-exceeded');
  }

  #fail(code: ErrorCode): void {
    this.#finish(new CodedError(code, 'none', 'the consensus records of a partition could not be fetched'));
  }

  #finish(error: CodedError | undefined): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#context.inFlight.remove(this);
    this.#done(error);
  }
}
