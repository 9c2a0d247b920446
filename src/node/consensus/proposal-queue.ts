/**
 * Collects records into bundles, which share the messages and the bookkeeping of one accept phase. Each slot still
 * has its own ballot and log. See "Bundles" in docs/internals/consensus.md.
 *
 * A replica set has one bundle in flight while the next one fills, as in group commit. Bundles thus grow with the
 * load. A lone request is not delayed, and goes to all followers, which gives the lowest latency. Requests that come
 * together, in quick succession or to a busy node go to just enough followers, which takes the least CPU time.
 */

import { appended } from '../../base/short-list.ts';
import type { Plan } from '../../coordinator/plan.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { ConsensusLog } from '../../replica/consensus-log.ts';
import { recordBytes } from '../../replica/consensus-record.ts';
import { needsPieces } from '../../replica/record-rows.ts';
import type { NodeContext } from '../shared/context.ts';
import { AcceptPhase, type FollowerRanking, isBusy, isShared, type Proposal } from './accept-phase.ts';
import type { Origins } from './origins.ts';

/** A larger record gains nothing from sharing messages. */
const recordBytesMax = 16 * 1024;
/** Bounds the size of a message, and the work to repeat if one record is rejected. */
export const BUNDLE_RECORDS_MAX = 64;
/** How long a bundle in flight holds up the next one, in milliseconds. */
const bundleWaitMs = 4;
/** After this many milliseconds without a bundle, the next request counts as a lone one. */
const idleMs = 25;
/** One in so many bundles goes to all followers, to find the fastest. */
const raceEvery = 64;
/** An origin votes only if its round trip exceeds that of the fastest follower by at most so many milliseconds. */
const originLagMsMax = 1;

/** The records that may share a bundle: those with the same replicas, W, and presence of rows and of preconditions. */
interface Stream extends FollowerRanking {
  readonly plan: Plan;
  readonly w: number;
  readonly hasRows: boolean;
  readonly isConditional: boolean;
  waiting: Proposal[];
  latest: AcceptPhase | undefined;
  /** When `latest` was sent, in monotonic milliseconds. */
  sentAt: number;
  sentCount: number;
}

export class ProposalQueue {
  readonly #context: NodeContext;
  readonly #records: ConsensusLog;
  readonly #origins: Origins;
  readonly #wake: () => void;
  #streams: Stream[] = [];

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(context: NodeContext, records: ConsensusLog, origins: Origins, wake: () => void) {
    this.#context = context;
    this.#records = records;
    this.#origins = origins;
    this.#wake = wake;
  }

  add(proposal: Proposal): void {
    const { slot, epoch, record, changesLoan, delivery, isRepeated } = proposal;
    const { plans, links } = this.#context;
    const plan = plans.of(slot);
    const isSteady = epoch === plan.epoch && plan.otherMask === 0 && !links.hasOlderPeer;
    const mayShare = isSteady && delivery === undefined && (record.rows.length > 0 || changesLoan);
    const isLarge =
      recordBytes(record) > recordBytesMax || needsPieces(record.rows, this.#records.pieceBytes);
    if (!mayShare || isRepeated || isLarge) {
      new AcceptPhase(this.#context, this.#records, [proposal]).start();
      return;
    }
    const stream = this.#streamOf(plan, proposal);
    stream.waiting = appended(stream.waiting, proposal);
    if (stream.waiting.length === BUNDLE_RECORDS_MAX) this.#send(stream);
    else this.#wake();
  }

  #streamOf(plan: Plan, { w, preconditions, record }: Proposal): Stream {
    const isConditional = preconditions.length > 0;
    const hasRows = record.rows.length > 0;
    for (const stream of this.#streams) {
      const isAlike = stream.w === w && stream.isConditional === isConditional && stream.hasRows === hasRows;
      if (isAlike && hasSameTargets(plan, stream.plan)) return stream;
    }
    const stream: Stream = {
      plan,
      w,
      hasRows,
      isConditional,
      waiting: [],
      latest: undefined,
      fastest: [],
      sentAt: Number.NEGATIVE_INFINITY,
      sentCount: 0,
    };
    this.#streams.push(stream);
    return stream;
  }

  hasBundleInFlight(plan: Plan): boolean {
    for (const stream of this.#streams)
      if (hasSameTargets(plan, stream.plan) && stream.latest?.isReported === false) return true;
    return false;
  }

  endIteration(): void {
    for (const stream of this.#streams)
      if (stream.waiting.length > 0 && !this.#mustWait(stream)) this.#send(stream);
  }

  #mustWait({ latest, sentAt }: Stream): boolean {
    return latest?.isReported === false && this.#context.now() - sentAt < bundleWaitMs;
  }

  /** Sends the records that wait for a slow bundle. */
  tick(): void {
    if (this.#streams.length === 0) return;
    for (const stream of this.#streams) if (!this.#mustWait(stream)) this.#send(stream);
    const { epoch } = this.#context.topology;
    if (this.#streams[0]!.plan.epoch !== epoch)
      this.#streams = this.#streams.filter(({ plan, waiting }) => plan.epoch === epoch || waiting.length > 0);
  }

  #send(stream: Stream): void {
    const { waiting } = stream;
    stream.latest = undefined;
    if (waiting.length === 0) return;
    stream.waiting = [];
    const now = this.#context.now();
    const isLoaded = isShared(waiting) || now - stream.sentAt < idleMs || isBusy(this.#context);
    stream.sentAt = now;
    stream.latest = new AcceptPhase(this.#context, this.#records, waiting);
    // A leader accepts after its voter if there are preconditions, and must not add a second fsync to the wait.
    const isSlower = stream.isConditional && this.#context.replica.waitsForDisk;
    const isThrifty = isLoaded && ++stream.sentCount % raceEvery !== 0 && !isSlower;
    stream.latest.start(stream, isThrifty ? this.#votersFor(waiting, stream.fastest) : undefined);
  }

  /**
   * Prefers the origin of a lone request, since its COMMIT then shares a frame with the reply. That must not delay the
   * request, as a distant origin or its slow fsync would.
   */
  #votersFor(proposals: readonly Proposal[], fastest: readonly NodeId[]): readonly NodeId[] {
    const { origin } = proposals[0]!;
    if (origin === undefined || isShared(proposals) || this.#context.replica.waitsForDisk) return fastest;
    const node = this.#origins.nodeOf(origin);
    if (node === undefined || fastest.length === 0) return fastest;
    const { links } = this.#context;
    const originMs = links.get(node)?.clock.roundTripMinMs ?? Number.POSITIVE_INFINITY;
    const fastestMs = links.get(fastest[0]!)?.clock.roundTripMinMs ?? 0;
    return originMs <= fastestMs + originLagMsMax ? [node, ...fastest] : fastest;
  }
}

function hasSameTargets(a: Plan, b: Plan): boolean {
  return a.targetSet === b.targetSet && a.epoch === b.epoch;
}
