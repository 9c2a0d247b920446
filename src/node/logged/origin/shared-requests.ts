/**
 * A shared request does the work of many reads or many writes: it is a read barrier, a `look-up`, or the SETs of one iteration.
 * It serves only the common case, in which the group has a known leader nearby. As soon as anything else happens, the origin
 * *abandons* the shared request, which then ends with neither a reply nor an error. Each of its reads or writes becomes a
 * request of its own, which can search for a leader, follow a loan, fall back or fail.
 *
 * Writes that a leader may have executed are the exception. As separate requests they could run twice, so their shared request
 * stays in its stream until it has a result or its deadline passes.
 */

import { assert } from '../../../base/assert.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import type { UpdateDone } from '../../api/api.ts';
import type { ReadOptions } from '../../api/large-values.ts';
import { type Operation, readOperation } from '../../execution/operation.ts';
import type { ReturnReason } from '../../execution/remote/returned-request.ts';
import type { LoggedLane } from '../dependencies.ts';
import { roundTripMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import { type LoanKey, loanKeyOf } from '../loan-key.ts';
import type { Result } from '../messages.ts';
import { controlOperation } from './control-request.ts';
import type { LogProgress } from './log-progress.ts';
import type { Origin } from './origin.ts';
import { type BarrierSender, type GroupBarrier, ReadBarriers } from './read-barriers.ts';
import { LogRequest, type Requests } from './request.ts';
import { SharedReads, type SharedSender } from './shared-reads.ts';
import { SHARED_TIMEOUT_SHARE } from './stream-request.ts';
import { awaitWriteQuorum } from './write-quorum.ts';

const noLoanKeys: readonly LoanKey[] = [];

export class SharedRequest extends LogRequest {
  /** The loan keys of the reads behind a barrier. */
  readLoanKeys: readonly LoanKey[] = noLoanKeys;
  readonly #origin: Origin;

  constructor(
    origin: Origin,
    lane: LoggedLane,
    operation: Operation,
    options: ReadOptions,
    done: UpdateDone,
  ) {
    super(origin.table, lane, operation, options, done);
    this.#origin = origin;
  }

  /** Adds the request to the stream of a group, or abandons it. Its timeout must have begun. */
  send(group: Group): void {
    this.group = group;
    if (isPrompt(this.table, group) && this.hasLiveQuorum)
      this.table.streamOf(group).add(this, this.startedAt);
    else this.#abandon();
  }

  #abandon(): void {
    assert(!this.needsReceipt, 'writes that may have been executed are not abandoned');
    this.finish(undefined);
  }

  /** A shared request is dispatched only after it has been rerouted, and its reads or writes may now go to different groups. */
  dispatch(): void {
    this.#abandon();
  }

  override addReadLoanKeys(loanKeys: LoanKey[]): void {
    for (const loanKey of this.readLoanKeys) loanKeys.push(loanKey);
  }

  override onPosition(index: number): void {
    this.finish(undefined, index);
  }

  protected override onWrote(result: Result, progress: LogProgress): void {
    awaitWriteQuorum(this, result, progress, this.#firstOwner === this.group);
    this.finish(undefined, result.value, progress);
  }

  protected onReturned(reason: ReturnReason | undefined): void {
    this.#origin.choice.learn(this, this.#firstOwner, reason);
    this.reroute();
  }

  /** The group that now owns the key of the first write. */
  get #firstOwner(): Group | undefined {
    return this.table.environment.layout.ownerOf(this.lane.plans.of(this.slot));
  }

  checkOutage(): void {
    if (!this.needsReceipt) this.#abandon();
  }

  expire(now: number): void {
    if (this.needsReceipt) this.#origin.outages.expire(this, now);
    else this.#abandon();
  }
}

/**
 * Returns true if a group has a known leader that is not slow, and all its members are in this site. A round trip to another site
 * could outlast a shared read's timeout.
 */
export function isPrompt({ environment: { context }, streams }: Requests, group: Group): boolean {
  return (
    streams.get(group.id)?.search.state === 'following' &&
    !context.inFlight.closed &&
    (context.interSiteRoundTripMs === 0 || roundTripMsOf(context, group) === 0)
  );
}

/** The stream never sends this operation. It only asks the leader for the commit index. */
const barrierOperation = readOperation('', { r: 1, w: 1, strict: true });

/** Sends the shared requests of `read-barriers.ts` and `shared-reads.ts`. */
export class SharedReadSender implements BarrierSender, SharedSender {
  readonly barriers: ReadBarriers;
  readonly reads: SharedReads;
  readonly #origin: Origin;

  constructor(origin: Origin) {
    this.#origin = origin;
    this.barriers = new ReadBarriers(origin.table.environment, this);
    this.reads = new SharedReads(origin.table.environment, this);
  }

  isPrompt(group: Group): boolean {
    return isPrompt(this.#origin.table, group);
  }

  joinBarrier(lane: LoggedLane, group: Group, rowKey: RowKey): GroupBarrier | undefined {
    const { table } = this.#origin;
    const slot = rowKeySlot(rowKey);
    const replica = table.replicaOf(group);
    if (replica === undefined || !isPrompt(table, group) || !replica.serves(lane, slot)) return undefined;
    // The replica serves the partition, so any loan of it has ended. The origin normally learns that when the wide leader
    // returns a request, but a read behind a barrier never goes there.
    const { lent } = table.streamOf(group);
    if (lent.size > 0) lent.delete(loanKeyOf(lane, slot));
    return this.barriers.join(lane, replica, rowKey);
  }

  askPosition(group: Group, loanKeys: readonly LoanKey[], done: (index: number | undefined) => void): void {
    const request = this.#newRead(barrierOperation, (_, reply) =>
      done(typeof reply === 'number' ? reply : undefined),
    );
    request.mode = 'local';
    request.readLoanKeys = loanKeys;
    request.send(group);
  }

  lookUp(group: Group, keys: Uint8Array, done: (reply: Uint8Array | undefined) => void): void {
    const request = this.#newRead(controlOperation({ type: 'look-up' }, keys), (_, reply) =>
      done(reply instanceof Uint8Array ? reply : undefined),
    );
    request.mode = 'read';
    request.send(group);
  }

  #newRead(operation: Operation, done: UpdateDone): SharedRequest {
    const { environment } = this.#origin.table;
    const timeoutMs = SHARED_TIMEOUT_SHARE * environment.context.limits.requestTimeoutMs;
    return new SharedRequest(this.#origin, environment.lane('cluster'), operation, { timeoutMs }, done);
  }
}
