/**
 * Takes each request from its admission to its answer. Only the origin routes: a leader that will not run a request returns
 * or refuses it. This file dispatches requests and handles their results. Each other concern has its own:
 *
 * | | |
 * |---|---|
 * | `request.ts`, `request-table.ts` | the phases of a request, and the moves between them |
 * | `group-choice.ts` | which group runs it, and in which mode |
 * | `connection-queue.ts` | the order of a connection |
 * | `flow-control.ts` | large values and slow disks |
 * | `stream.ts`, `leader-search.ts` | sending it to the leader, and again to the next one |
 * | `local-reads.ts`, `snapshot-reads.ts`, `double-collect.ts` | reads at the origin |
 * | `shared-requests.ts` | one request for many: `read-barriers.ts`, `shared-reads.ts`, `shared-writes.ts` |
 * | `parked-requests.ts` | blocked clients |
 * | `write-quorum.ts` | W above a majority |
 * | `evidence.ts`, `outages.ts` | what happens without a majority, and at the deadline |
 */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Ballot } from '../../../log/messages.ts';
import type { Policy } from '../../../policy/policy.ts';
import { makeRowKey, rowKeySlot } from '../../../rows/key.ts';
import type { UpdateDone, UpdateReply } from '../../api/api.ts';
import type { ReadOptions } from '../../api/large-values.ts';
import { MajorityDownError } from '../../api/majority-down.ts';
import type { ReadBarrier } from '../../api/read-barrier.ts';
import { isHomeElsewhere } from '../../cluster/sites/site-choice.ts';
import type { Operation } from '../../execution/operation.ts';
import { readOperation } from '../../execution/operation.ts';
import { RETURN_REASONS } from '../../execution/remote/returned-request.ts';
import { mayReadCommittedRow } from '../committed-rows.ts';
import type { GroupsContext } from '../context.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Control, ControlOptions, Environment } from '../environment.ts';
import type { Group } from '../layout.ts';
import type { Result } from '../messages.ts';
import { errorOfValue, isWriteStatus } from '../messages.ts';
import type { GroupReplica } from '../replica/group-replica.ts';
import { waitsForEpoch } from './connection-queue.ts';
import { DoubleCollect } from './double-collect.ts';
import { admitLarge } from './flow-control.ts';
import { GroupChoice } from './group-choice.ts';
import { readLocally } from './local-reads.ts';
import type { LogProgress } from './log-progress.ts';
import { Outages } from './outages.ts';
import type { LogRequest } from './request.ts';
import { controlOperation } from './request.ts';
import { largeBytesOf } from './request-sizes.ts';
import type { Dispatcher } from './request-table.ts';
import { RequestTable } from './request-table.ts';
import { SharedRequests } from './shared-requests.ts';
import type { Stream } from './stream.ts';
import { awaitWriteQuorum } from './write-quorum.ts';

export class Router implements Dispatcher {
  readonly #environment: Environment;
  readonly #context: GroupsContext;
  readonly #replicaOf: (group: Group) => GroupReplica | undefined;
  readonly #table: RequestTable;
  readonly #choice: GroupChoice;
  readonly #outages: Outages;
  readonly #shared: SharedRequests;

  constructor(environment: Environment, replicaOf: (group: Group) => GroupReplica | undefined) {
    this.#environment = environment;
    this.#context = environment.context;
    this.#replicaOf = replicaOf;
    this.#table = new RequestTable(environment, this);
    this.#choice = new GroupChoice(environment, this.#table);
    this.#outages = new Outages(environment, this.#table);
    this.#shared = new SharedRequests(environment, this.#table, this.#outages, replicaOf);
  }

  get streams(): ReadonlyMap<number, Stream> {
    return this.#table.streams;
  }

  streamOf(group: Group): Stream {
    return this.#table.streamOf(group);
  }

  /** The number of unanswered requests. */
  get count(): number {
    return this.#table.count;
  }

  get hasParked(): boolean {
    for (const { parked } of this.streams.values()) if (parked.requests.size > 0) return true;
    return false;
  }

  // Admission.

  /** @param deadline set if its timeout has already begun */
  submit(
    lane: LoggedLane,
    operation: Operation,
    options: ReadOptions,
    done: UpdateDone,
    deadline?: number,
  ): void {
    // A request that comes from the leaderless path may hold the budget for large values. Here it could wait behind an
    // earlier request of its connection that needs the same budget, and neither would proceed.
    options.releaseBudget?.();
    if (this.#shared.writes.add(lane, operation, options, done)) return;
    const request = this.#table.create('client', lane, operation, options, done, deadline);
    if (!waitsForEpoch(request, this.#context.topology.epoch)) {
      this.place(request);
      this.dispatch(request);
    }
    if (request.phase === 'waiting' && request.deadline < Number.POSITIVE_INFINITY)
      this.#table.watch(request);
  }

  /** See `NodeApi.joinBarrier`. */
  joinBarrier(lane: LoggedLane, key: ByteString, policy: Policy): ReadBarrier | undefined {
    if (!mayReadCommittedRow(lane, policy) || isHomeElsewhere(lane, key, policy)) return undefined;
    const rowKey = makeRowKey(key);
    const group = this.#environment.layout.ownerOf(lane.plans.of(rowKeySlot(rowKey)));
    return group && this.#shared.joinBarrier(lane, group, rowKey);
  }

  control(group: Group, control: Control, done: UpdateDone, options: ControlOptions = {}): void {
    const operation = controlOperation(control, options.rows);
    const request = this.#table.create(
      'control',
      this.#environment.lane('cluster'),
      operation,
      options,
      done,
    );
    request.group = group;
    request.mayReadLocally = false;
    request.isAdmitted = true;
    this.#table.retry(request);
  }

  // Dispatch.

  place(request: LogRequest): void {
    this.#choice.place(request);
  }

  dispatch(request: LogRequest): void {
    assert(request.phase === 'waiting', 'only a waiting request is dispatched');
    if (this.#table.abandon(request)) return;
    const { previous, operation } = request;
    const now = this.#context.now();
    if (this.#context.inFlight.closed || now >= request.deadline) {
      this.#outages.expire(request, now);
      return;
    }
    if (now < request.resumeAt || (previous !== undefined && !previous.isInStream)) return;
    const group = this.#choice.groupOf(request);
    const mode = this.#choice.modeOf(
      request,
      group && operation.isReadOnly ? this.#replicaOf(group) : undefined,
    );
    const isCollected = request.isReadAcrossGroups;
    const hasSiblings = request.returnReason === 'siblings';
    // Only one stream and mode keep an order. Any other request waits for the answer to its predecessor.
    const mayFollow =
      !isCollected && !hasSiblings && previous?.group?.id === group?.id && previous?.mode === mode;
    if (previous !== undefined && !mayFollow) return;
    // A large write takes the budget only now, when nothing else holds it back. If it held the budget while it waited for its
    // predecessor, and that needed the budget too, neither would proceed.
    const largeBytes = largeBytesOf(request);
    if (largeBytes > 0) {
      admitLarge(this.#table, request, largeBytes);
      return;
    }
    if (request.deadline === Number.POSITIVE_INFINITY) request.startTimeout(now);
    request.group = group;
    request.mode = mode;
    if (hasSiblings) this.#outages.runWithoutLeader(request, 'siblings');
    else if (isCollected) this.#collect(request);
    else if (group === undefined) this.#outages.withoutGroup(request);
    else {
      const stream = this.streamOf(group);
      stream.add(request, now);
      if (
        stream.search.leader === undefined ||
        request.returnReason === 'unavailable' ||
        !this.#outages.isLive(request)
      )
        this.#outages.check(request, now);
    }
  }

  /** Reads the keys of several groups. */
  #collect(request: LogRequest): void {
    const { lane, transaction } = request;
    assert(transaction !== undefined, 'a read across groups knows its keys');
    const options: ReadOptions = { isSmallOnly: true };
    const readAlone = (key: ByteString, done: UpdateDone): void => {
      const onRow: UpdateDone = (...result) => {
        // Its deadline may have been extended. The request still needs time to run at the wide leader.
        if (request.options.timeoutMs === undefined)
          request.deadline = Math.max(request.deadline, part.deadline);
        done(...result);
      };
      const operation = readOperation(key, transaction.policyOf(key));
      const part = this.#table.create('part', lane, operation, options, onRow, request.deadline);
      this.dispatch(part);
    };
    request.moveTo('collecting');
    request.mayReadLocally = false;
    // A shared request has a timeout of its own, which may outlast one that the caller has given.
    const shared = request.options.timeoutMs === undefined ? this.#shared.reads : undefined;
    new DoubleCollect(lane, transaction, shared, readAlone, (error, reply) => {
      request.isMajorityDown = error instanceof MajorityDownError;
      if (request.isMajorityDown) lane.node.counters.crossSlotWithoutMajority++;
      // Large values are read at the wide leader, unless the caller has another way.
      const isLarge = error?.code === 'pair-too-large' && request.options.isSmallOnly !== true;
      if (isLarge || (error === undefined && reply === undefined)) this.#table.retry(request);
      else this.#table.finish(request, error, reply);
    }).collect();
  }

  // Results.

  confirms(group: Group, ballot: Ballot): boolean {
    const log = this.#replicaOf(group)?.log;
    return log?.isVoter === true && log.promised === ballot;
  }

  /**
   * A parked request is no load, so it does not count towards `limits.requestsMax` from then on. A node that drains counts it all
   * the same, because it stops as soon as no request is in flight.
   */
  onParked(request: LogRequest, isParked: boolean): void {
    this.#table.count += isParked ? -1 : 1;
    if (!request.lane.admission.isDrained) this.#table.setCounted(request, false);
    request.returns = 0;
    request.returnReason = undefined;
  }

  /** Withdraws all waits, and counts them as in flight. A leader may have served one, and its client must get that element. */
  drain(): void {
    for (const request of this.#table.waits) {
      if (request.phase !== 'leaderless') this.#table.setCounted(request, true);
      request.options.wait?.withdraw();
    }
  }

  onPosition(request: LogRequest, index: number): void {
    if (request.role === 'shared') this.#table.finish(request, undefined, index);
    else readLocally(this.#table, request, this.#replicaOf(request.group!), index);
  }

  onResult(request: LogRequest, result: Result, progress: LogProgress): void {
    assert(request.isInStream, 'a result belongs to a request in its stream');
    const { status, value } = result;
    const table = this.#table;
    if (status === 'extended') request.extend(value as number);
    // A wait has no predecessor, so its reply was too large for a receipt now. Its command goes on without a leader's help.
    else if (
      status === 'returned' &&
      request.options.wait !== undefined &&
      RETURN_REASONS[value as number] === 'out-of-order'
    )
      table.finish(request, undefined);
    else if (status === 'refused' || status === 'script-unknown') this.#onRefused(request, value);
    else if (status === 'unkept' && request.needsReceipt) table.finish(request, errorUnkept);
    else {
      request.attempts = 0;
      if (isWriteStatus(status)) {
        const isAtOwner = !request.mayBorrow && this.#choice.homeOf(request) === request.group;
        awaitWriteQuorum(this.#environment, request, result, progress, isAtOwner);
        table.finish(request, undefined, value, progress);
      } else if (status === 'returned') {
        this.#choice.returned(request, RETURN_REASONS[value as number]);
        table.reroute(request);
      } else if (status === 'failed') table.finish(request, errorOfValue(value));
      // The previous read of the connection is unanswered and has no receipt, so it may run again and see newer rows than this
      // one did. The client would then see time go backwards, so this read runs again after it.
      else if (status === 'unkept' || (request.mode === 'read' && request.previous !== undefined))
        table.reroute(request);
      else table.finish(request, undefined, value);
    }
  }

  /** @param value an error, or null if the stream just sends the request again */
  #onRefused(request: LogRequest, value: UpdateReply): void {
    const { wait } = request.options;
    if (wait?.hasWaited === true && wait.isWithdrawn && !request.isInDoubt) {
      this.#table.finish(request, undefined);
      return;
    }
    if (value === null) {
      // A leader refuses a request whose predecessor it does not know. If the predecessor has left the stream, it will not
      // arrive under the number that this request names, and every repetition would be refused. So this request is routed
      // again.
      if (request.previous?.isInStream === false && !request.isInDoubt) this.#table.reroute(request);
      return;
    }
    const error = errorOfValue(value);
    request.refusal = error;
    // An error would end a wait of an earlier leader with an unknown outcome, so the stream repeats it until its deadline.
    if (wait !== undefined && request.isInDoubt) return;
    if (error.code === 'deadline-exceeded') this.#outages.expire(request, this.#context.now());
    // A refusal for a clock is not final: a leader that doubts its own clock is about to hand over. The stream repeats the
    // request, and the client gets this error only if the deadline passes.
    else if (error.code !== 'clock-offset') this.#table.finish(request, error);
  }

  // Time and membership.

  tick(now: number): void {
    const isClosed = this.#context.inFlight.closed;
    this.#outages.tick(now);
    for (const stream of this.streams.values()) {
      if (stream.isIdle) continue;
      if (isClosed && stream.parked.requests.size > 0) stream.resend();
      stream.tick(now, this.#outages.resumedAt(now));
      for (const request of [...stream.requests.values()]) {
        if (stream.requests.get(request.number) !== request) continue;
        if (now >= request.deadline || isClosed) this.#outages.expire(request, now);
        else if (request.phase === 'unsent') this.#outages.check(request, now);
      }
    }
    this.#table.tick(now, (request) => this.#outages.expire(request, now));
  }

  /** Fails all requests. The node must have closed its table of in-flight requests. */
  stop(): void {
    this.#shared.stop();
    this.tick(this.#context.now());
    while (this.#table.hasReady) this.#table.run();
  }

  livenessChanged(): void {
    const now = this.#context.now();
    this.#outages.membersChanged(now);
    for (const stream of this.streams.values()) stream.tick(now, now);
  }

  /** Reconsiders the requests that have waited to learn whether a member can be reached through another. */
  detourSearchFailed(): void {
    this.#table.resumeHeldBack();
    const now = this.#context.now();
    for (const stream of this.streams.values())
      for (const request of [...stream.requests.values()])
        if (request.phase === 'unsent') this.#outages.check(request, now);
  }

  topologyChanged(): void {
    for (const [id, stream] of this.streams) {
      const group = this.#environment.layout.groups.get(id);
      if (group === undefined && stream.parked.requests.size > 0) stream.resend();
      if (group === undefined) this.#table.streams.delete(id);
      else stream.search.group = group;
      stream.lent.clear();
      for (const request of [...stream.requests.values()].reverse()) {
        // A request that no leader has seen need not wait for a group that no longer owns its key.
        const { needsReceipt } = request;
        if (!request.isInStream || (group !== undefined && (request.phase === 'sent' || needsReceipt)))
          continue;
        if (needsReceipt) this.#table.finish(request, replacedError(request));
        else this.#table.reroute(request);
      }
    }
    this.livenessChanged();
  }
}

/** Such a receipt has lost its record (`stored-receipts.ts`). */
const errorUnkept = new CodedError(
  'deadline-exceeded',
  'unknown',
  'the leader changed during the write, and its reply was not kept; read the key to check',
);

function replacedError({ verb }: LogRequest): CodedError {
  return new CodedError(
    'quorum-unreachable',
    'unknown',
    `the replicas of this key were replaced during the ${verb}`,
  );
}
