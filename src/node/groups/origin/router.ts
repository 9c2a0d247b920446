/**
 * Takes each request from its admission to its answer: chooses its group, keeps the order of its connection, and decides
 * what happens without a majority. Only the origin routes. A leader that will not run a request returns or refuses it.
 */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { BYTES_EMPTY, bytesOf } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Ballot } from '../../../log/messages.ts';
import type { Policy } from '../../../policy/policy.ts';
import { quorumOf, readsThroughLog } from '../../../policy/policy.ts';
import { slotOf, WIDE_SLOT } from '../../../ring/slots.ts';
import type { RowKey } from '../../../rows/key.ts';
import { rowKeyOf } from '../../../rows/key.ts';
import type { Row } from '../../../rows/row.ts';
import type { RequestOptions, UpdateDone, UpdateReply, WriteProgress } from '../../api/api.ts';
import type { ReadOptions } from '../../api/large-values.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import type { NodeContext } from '../../context/context.ts';
import { deadlineError, quorumError } from '../../context/context.ts';
import type { Operation } from '../../interfaces/groups.ts';
import { readOperation, updateOperation } from '../../interfaces/groups.ts';
import { INTER_SITE_TRIPS } from '../../requests/admission.ts';
import { Prefetch } from '../../requests/prefetch.ts';
import { ERROR_LARGE_ROW } from '../../requests/reads.ts';
import type { Requests } from '../../requests/requests.ts';
import type { ReturnReason } from '../../requests/returned-request.ts';
import { RETURN_REASONS, ReturnedRequest, returnedFor } from '../../requests/returned-request.ts';
import { extendedDeadline, withOutcome } from '../../requests/routed-request.ts';
import { plansFor } from '../../requests/routing.ts';
import type { Control, ControlOptions, Environment, Scheduled } from '../environment.ts';
import { liveCountOf, roundTripMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import { unitOf } from '../layout.ts';
import { RECEIPT_BYTES_MAX } from '../leader/draft.ts';
import { comparesReplicas } from '../leader/latest-rows.ts';
import type { Result } from '../messages.ts';
import { errorOfValue } from '../messages.ts';
import type { GroupReplica } from '../replica/group-replica.ts';
import type { LogProgress } from './log-progress.ts';
import { graceMsOf, mayFallBack, outageError } from './outage.ts';
import type { RequestMode } from './request.ts';
import { LogRequest } from './request.ts';
import { committedRows, readAcrossGroups, runOnSnapshot } from './snapshot-reads.ts';
import type { StreamListener } from './stream.ts';
import { Stream } from './stream.ts';

/** A request that keeps being returned waits so many milliseconds, for a loan or an epoch to arrive. */
const pauseMs = 10;
/** After so many returns, the wide leader has to run it. */
const returnsMax = 6;
const siteChangesMax = 2;
/** A longer interval between ticks means that this process was paused, in milliseconds. */
const tickIntervalMaxMs = 200;
/** Between sites, the deadline of a request is extended for so many milliseconds while a majority is live. */
const extendedMsMax = 15_000;
/** A read of more keys runs at a leader. */
const snapshotKeysMax = 1024;

const controlPolicy: Policy = { r: 1, w: 1, strict: true };

export class Router implements StreamListener, Scheduled {
  readonly streams: Map<number, Stream> = new Map();
  isScheduled = false;
  /** The number of unanswered requests. */
  count = 0;
  readonly #environment: Environment;
  readonly #context: NodeContext;
  readonly #replicaOf: (group: Group) => GroupReplica | undefined;
  /** The waiting requests that are tried again at the end of the iteration, and those that wait for a time. */
  #ready: LogRequest[] = [];
  readonly #timed: Set<LogRequest> = new Set();
  /** When liveness or the topology last changed. All times are monotonic milliseconds. */
  #changedAt: number;
  #resumedAt = 0;
  #tickedAt = Number.POSITIVE_INFINITY;

  constructor(environment: Environment, replicaOf: (group: Group) => GroupReplica | undefined) {
    this.#environment = environment;
    this.#context = environment.context;
    this.#replicaOf = replicaOf;
    this.#changedAt = this.#context.now();
  }

  streamOf(group: Group): Stream {
    let stream = this.streams.get(group.id);
    if (stream === undefined) {
      stream = new Stream(this.#environment, group, this);
      this.streams.set(group.id, stream);
    }
    return stream;
  }

  // Admission.

  /** @param deadline set if its timeout has already begun */
  submit(
    lane: Requests,
    operation: Operation,
    options: ReadOptions,
    done: UpdateDone,
    deadline?: number,
  ): void {
    const request = this.#newRequest(lane, operation, options, done, deadline);
    const { order } = options;
    this.#context.inFlight.sharedCount++;
    request.isCounted = true;
    if (order?.requests === 0) order.epoch = this.#context.topology.epoch;
    if (order === undefined || order.epoch === this.#context.topology.epoch)
      this.#dispatch(this.#linked(request));
    else order.later.push(request);
    if (request.phase === 'waiting' && request.deadline < Number.POSITIVE_INFINITY) this.#timed.add(request);
  }

  control(group: Group, control: Control, done: UpdateDone, options: ControlOptions = {}): void {
    const { type } = control;
    const isReadOnly = type !== 'pause' && type !== 'resume' && type !== 'flush';
    const args = [bytesOf(JSON.stringify(control)), options.rows ?? BYTES_EMPTY];
    const operation: Operation = {
      ...updateOperation('', controlPolicy, type, args, { isReadOnly }),
      kind: 'control',
    };
    const request = this.#newRequest(this.#environment.lane(false), operation, options, done);
    request.group = group;
    request.mayReadLocally = false;
    request.isAdmitted = true;
    this.#retry(request);
  }

  #newRequest(
    lane: Requests,
    operation: Operation,
    options: ReadOptions,
    done: UpdateDone,
    deadline?: number,
  ): LogRequest {
    const request = new LogRequest(lane, operation, options, done);
    this.count++;
    request.plans = lane.context.sites?.preferred(operation.key, operation.policy) ?? request.plans;
    if ((deadline ?? options.timeoutMs) !== undefined) this.#startTimeout(request, this.#context.now());
    request.deadline = deadline ?? request.deadline;
    return request;
  }

  #startTimeout(request: LogRequest, now: number): void {
    const { lane, options, operation, bytes } = request;
    request.startedAt = now;
    request.deadline = now + lane.admission.timeoutMs(options, bytes, operation.args.length);
  }

  /** Gives a request its place among those of its connection. */
  #linked(request: LogRequest): LogRequest {
    const { lane, operation, options } = request;
    const home = this.#ownerOf(request, request.slot);
    const maySpan = options.spansSlots === true && this.#environment.layout.groups.size > 1;
    if (operation.kind === 'update' && (operation.isReadOnly || maySpan)) {
      try {
        request.transaction = lane.updates.prepare(operation, 'log');
      } catch (error) {
        // The leader reports it, in the order of the connection.
        if (!(error instanceof CodedError)) throw error;
      }
      const keys = request.transaction?.keys ?? [];
      request.mayBorrow = maySpan && keys.some((key) => this.#ownerOf(request, slotOf(key)) !== home);
      // A single key is read by a transaction because it is a large collection.
      request.mayReadLocally = keys.length > 1 && keys.length <= snapshotKeysMax;
    }
    if (options.order !== undefined) request.link(options.order, request.mayBorrow ? 0 : (home?.number ?? 0));
    return request;
  }

  #ownerOf({ plans }: LogRequest, slot: number): Group | undefined {
    return this.#environment.layout.ownerOf(plans.of(slot));
  }

  // Routing.

  /** Dispatches a request at the end of the iteration. */
  #retry(request: LogRequest): void {
    request.phase = 'waiting';
    this.#ready.push(request);
    this.#environment.schedule(this);
  }

  run(): void {
    for (const first of this.#ready.splice(0)) {
      for (
        let request: LogRequest | undefined = first;
        request?.phase === 'waiting';
        request = request.next
      ) {
        this.#dispatch(request);
        if (!request.isInStream) break;
      }
    }
  }

  /** Adds a waiting request to its stream, unless it must wait for the previous one of its connection. */
  #dispatch(request: LogRequest): void {
    const context = this.#context;
    const { previous, operation } = request;
    const now = context.now();
    if (context.inFlight.closed || now >= request.deadline) {
      this.#expire(request, now);
      return;
    }
    if (now < request.resumeAt || (previous !== undefined && !previous.isInStream)) return;
    if (!request.isAdmitted && !operation.isReadOnly && request.bytes > LARGE_BYTES) {
      this.#admitLarge(request, request.bytes);
      return;
    }
    const group = this.#groupOf(request);
    const mode = this.#modeOf(request, group);
    const isCollected =
      request.mayBorrow && operation.isReadOnly && request.mayReadLocally && operation.kind === 'update';
    if (previous !== undefined && (isCollected || previous.group?.id !== group?.id || previous.mode !== mode))
      return;
    if (request.deadline === Number.POSITIVE_INFINITY) this.#startTimeout(request, now);
    request.group = group;
    request.mode = mode;
    if (isCollected) this.#collect(request);
    else if (group === undefined) this.#giveUp(request);
    else {
      const stream = this.streamOf(group);
      stream.add(request, now);
      if (stream.search.leader === undefined || request.refusal !== undefined || !this.#isLive(request))
        this.#checkOutage(request, now);
    }
  }

  #groupOf(request: LogRequest): Group | undefined {
    if (request.operation.kind === 'control') return this.#environment.layout.groups.get(request.group!.id);
    if (request.mayBorrow) return this.#ownerOf(request, WIDE_SLOT);
    const home = this.#ownerOf(request, request.slot);
    const lent = home && this.streamOf(home).lent;
    if (!lent?.size || !lent.has(unitOf(request.lane.context, request.slot))) return home;
    const wide = this.#ownerOf(request, WIDE_SLOT);
    // The loan may have ended since the owner reported it.
    return request.returns > 0 || (wide && this.streamOf(wide).search.leader) !== undefined ? wide : home;
  }

  #modeOf(
    { operation, previous, options, lane, slot, mayReadLocally }: LogRequest,
    group: Group | undefined,
  ): RequestMode {
    if (!operation.isReadOnly || (previous?.mode === 'logged' && options.order!.writes > 0)) return 'logged';
    if (!mayReadLocally || previous?.mode === 'read' || comparesReplicas(operation.policy, lane.context))
      return 'read';
    return group !== undefined && this.#replicaOf(group)?.serves(lane.context, slot) ? 'local' : 'read';
  }

  /** See `large-requests.ts`. */
  #admitLarge(request: LogRequest, bytes: number): void {
    const {
      operation: { key, isReadOnly },
      options,
      done,
    } = request;
    this.#leaveStream(request, 'elsewhere');
    request.isAdmitted = true;
    if (options.timeoutMs === undefined) request.deadline = Number.POSITIVE_INFINITY;
    const start = (_: RequestOptions, release: () => void): void => {
      request.done = (...result) => {
        release();
        done(...result);
      };
      this.#retry(request);
    };
    request.lane.large.submit({
      key,
      bytes,
      isWrite: !isReadOnly,
      options,
      start,
      fail: (error) => this.#finish(request, error),
    });
  }

  // Reads.

  confirms(group: Group, ballot: Ballot): boolean {
    const log = this.#replicaOf(group)?.log;
    return log?.isVoter === true && log.promised === ballot;
  }

  onPosition(request: LogRequest, index: number): void {
    const {
      lane: { context, large },
      operation,
      transaction,
      options,
    } = request;
    const replica = this.#replicaOf(request.group!);
    const rowKey = rowKeyOf(operation.key);
    let reply: UpdateReply | undefined;
    if (request.previous !== undefined) {
      this.#return(request);
      return;
    }
    if (replica === undefined || replica.applied < index) reply = undefined;
    else if (transaction !== undefined)
      reply = runOnSnapshot(transaction, committedRows(replica, context, request.unloggedCount));
    else if (!request.isAdmitted && large.isActive && context.replica.sizeOf(rowKey) > LARGE_BYTES) {
      if (options.isSmallOnly === true) {
        this.#finish(request, ERROR_LARGE_ROW);
        return;
      }
      this.#admitLarge(request, context.replica.sizeOf(rowKey));
      return;
    } else if (!request.isAdmitted && context.replica.wouldBlock(rowKey, 'value')) {
      this.#leaveStream(request, 'elsewhere');
      request.isAdmitted = true;
      new Prefetch(context, request.deadline, () => this.#retry(request)).start(rowKey, 'value');
      return;
    } else if (replica.serves(context, request.slot)) reply = readIntact(context, rowKey);
    if (reply instanceof Uint8Array && reply.length > LARGE_BYTES) large.recordLargeRow();
    request.mayReadLocally = false;
    if (reply === undefined) this.#return(request);
    else this.#finish(request, undefined, reply);
  }

  #collect(request: LogRequest): void {
    const { lane, transaction } = request;
    assert(transaction !== undefined, 'a read across groups knows its keys');
    const options: ReadOptions = { needsMajority: true, isSmallOnly: true };
    const read = (key: ByteString, done: UpdateDone): void => {
      const onRow: UpdateDone = (...result) => {
        // A leader may have extended its deadline. The request still needs time to run at the wide leader.
        if (request.options.timeoutMs === undefined)
          request.deadline = Math.max(request.deadline, part.deadline);
        done(...result);
      };
      const operation = readOperation(key, transaction.policyOf(key));
      const part = this.#newRequest(lane, operation, options, onRow, request.deadline);
      this.#dispatch(part);
    };
    request.phase = 'elsewhere';
    request.mayReadLocally = false;
    readAcrossGroups(transaction, read, (error, reply) => {
      if (error?.code === 'quorum-unreachable') lane.context.counters.crossSlotWithoutMajority++;
      if (error === undefined && reply === undefined) this.#retry(request);
      else this.#finish(request, error, reply);
    });
  }

  // Results.

  onResult(request: LogRequest, { status, value }: Result, progress: LogProgress): void {
    if (status === 'extended') this.extend(request, value as number);
    else if (status === 'refused' || status === 'script-unknown') {
      if (value !== null) this.#onRefused(request, errorOfValue(value));
      // The leader does not know its predecessor, and will not be sent it.
      else if (request.previous?.isInStream === false && !request.isInDoubt) this.#return(request);
    } else if (status === 'unkept' && request.needsReceipt) {
      const message = `the leader changed during the write, and its reply was not kept: it exceeds ${RECEIPT_BYTES_MAX} bytes`;
      this.#finish(request, new CodedError('deadline-exceeded', 'unknown', message));
    } else {
      request.attempts = 0;
      if (status === 'wrote') this.#onWritten(request, value, progress);
      else if (status === 'wrote-larger-w') this.#onWritten(request, value, progress, true);
      else if (status === 'returned') this.#onReturned(request, RETURN_REASONS[value as number]);
      else if (status === 'failed') this.#finish(request, errorOfValue(value));
      // Without receipts, the previous read may be repeated and then see more than this one did.
      else if (status === 'unkept' || (request.mode === 'read' && request.previous !== undefined))
        this.#return(request);
      else this.#finish(request, undefined, value);
    }
  }

  extend(request: LogRequest, milliseconds: number): void {
    request.deadline = Math.max(
      request.deadline,
      extendedDeadline(this.#context, request.slot, milliseconds),
    );
  }

  /** W may exceed a majority, and reads that take no log must find the rows at their owners. */
  #onWritten(request: LogRequest, reply: UpdateReply, progress: LogProgress, hasLargerW = false): void {
    const {
      lane: { context },
      operation: { policy },
      group,
      deadline,
      done,
    } = request;
    const w = hasLargerW ? Math.max(policy.w + 1, group!.quorum + 1, liveCountOf(context, group!)) : policy.w;
    const needed = quorumOf(w, group!.members.length);
    const isDelivered =
      readsThroughLog(policy, context.n) ||
      (!request.mayBorrow && this.#ownerOf(request, request.slot) === group);
    if (needed > progress.acknowledgements || !isDelivered) {
      // It stays in flight, so that a node that stops or leaves waits for it.
      context.inFlight.sharedCount++;
      request.done = () =>
        progress.waitFor(needed, { timeoutMs: Math.max(0, deadline - context.now()) }, () => {
          context.inFlight.sharedCount--;
          if (progress.acknowledgements >= needed) done(undefined, reply, progress);
          else
            done(
              quorumError(context, 'write', progress.acknowledgements, needed, 'unknown'),
              null,
              undefined,
            );
        });
    }
    this.#finish(request, undefined, reply, progress);
  }

  #onRefused(request: LogRequest, error: CodedError): void {
    const now = this.#context.now();
    request.refusal = error;
    request.failingSince = Math.min(request.failingSince, now);
    if (error.code === 'deadline-exceeded') this.#expire(request, now);
    // A leader with a wrong clock is about to hand over.
    else if (error.code !== 'clock-offset') this.#finish(request, error);
  }

  #onReturned(request: LogRequest, reason: ReturnReason | undefined): void {
    const now = this.#context.now();
    const home = this.#ownerOf(request, request.slot);
    const lent = home && this.streamOf(home).lent;
    const unit = unitOf(request.lane.context, request.slot);
    if (reason === 'lent') lent?.add(unit);
    else if (reason === 'moved') lent?.delete(unit);
    else if (reason === 'cross-group') request.mayBorrow = true;
    else if (reason === 'siblings') request.refusal = returnedFor(reason);
    else if (reason === 'unavailable') {
      request.refusal = new CodedError(
        'quorum-unreachable',
        'fail',
        'too few replicas of a key can answer; nothing was written',
      );
      request.failingSince = Math.min(request.failingSince, request.enteredAt);
    }
    if (reason !== 'out-of-order' && ++request.returns > 2) {
      request.resumeAt = now + pauseMs;
      request.mayBorrow ||=
        reason === 'lent' &&
        request.returns > (roundTripMsOf(this.#context, request.group!) > 0 ? 0 : returnsMax);
    }
    this.#return(request);
  }

  /** Routes a request again, with a new number. The leader takes a request that has left its stream as answered. */
  #return(request: LogRequest): void {
    request.phase = 'returned';
    if (request.next?.isInStream || request.next?.phase === 'returned') return;
    for (let each: LogRequest | undefined = request; each?.phase === 'returned'; each = each.previous) {
      this.#leaveStream(each, 'waiting');
      this.#timed.add(each);
      if (each.previous?.phase !== 'returned') this.#retry(each);
    }
  }

  #leaveStream(request: LogRequest, phase: 'waiting' | 'elsewhere' | 'done'): void {
    if (request.isInStream || request.phase === 'returned')
      this.streams.get(request.group!.id)?.requests.delete(request.number);
    request.phase = phase;
  }

  #finish(
    request: LogRequest,
    error: CodedError | undefined,
    reply: UpdateReply = null,
    progress?: WriteProgress,
  ): void {
    assert(request.phase !== 'done', 'a request is answered once');
    const {
      previous,
      next,
      operation,
      options: { order },
    } = request;
    const { counters, inFlight } = this.#context;
    this.#leaveStream(request, 'done');
    this.count--;
    if (request.isCounted) inFlight.sharedCount--;
    if (request.mayBorrow) counters.wideUpdates++;
    if (order !== undefined && request.sequence >= 0) {
      request.unlink(order);
      if (previous?.phase === 'returned') this.#return(previous);
      if (next?.phase === 'waiting') this.#retry(next);
      if (order.requests === 0 && order.later.length > 0) {
        order.epoch = this.#context.topology.epoch;
        // One that failed at once could set off a new request, ahead of the rest.
        for (const later of order.later.splice(0) as LogRequest[])
          if (later.phase === 'waiting') this.#retry(this.#linked(later));
      }
    }
    request.done(error && withOutcome(error, operation.isReadOnly, request.isInDoubt), reply, progress);
  }

  // Without a majority.

  #isLive(request: LogRequest): boolean {
    const group = this.streams.get(request.group?.id ?? 0)?.search.group;
    return group !== undefined && liveCountOf(this.#context, group) >= request.quorumIn(group);
  }

  #checkOutage(request: LogRequest, now: number): void {
    const { previous, refusal } = request;
    if (request.needsReceipt || previous !== undefined) return;
    const context = this.#context;
    const { search } = this.streamOf(request.group!);
    const isLive = this.#isLive(request);
    const since = isLive
      ? Math.min(Math.max(search.searchingSince, this.#changedAt), request.failingSince)
      : this.#changedAt;
    const graceMs = graceMsOf(request, roundTripMsOf(context, search.group), isLive);
    const mayBeSent =
      search.leader !== undefined || liveCountOf(context, search.group) >= search.group.quorum;
    if (refusal instanceof ReturnedRequest || now - Math.max(since, this.#lastResumed(now)) >= graceMs)
      this.#giveUp(request);
    else if (!isLive && request.phase === 'unsent' && mayBeSent) {
      request.resumeAt = now + pauseMs;
      this.#recall(request, 'waiting');
      this.#timed.add(request);
    }
  }

  /** Takes a request out of its stream, with the later ones of its connection that cannot have run. */
  #recall(request: LogRequest, phase: 'waiting' | 'elsewhere'): void {
    this.#leaveStream(request, phase);
    for (let { next } = request; next?.isInStream && !next.isInDoubt; { next } = next) {
      this.#leaveStream(next, 'waiting');
      this.#timed.add(next);
    }
  }

  /** Continues in another site or without a leader, or fails. */
  #giveUp(request: LogRequest): void {
    const { lane, operation, options, refusal, isUpdate } = request;
    const { context } = lane;
    const { counters } = context;
    const { key, policy, kind } = operation;
    const hasSiblings = refusal instanceof ReturnedRequest;
    const plans = hasSiblings || kind === 'control' ? request.plans : plansFor(context, key, kind, policy);
    const changesSite = plans !== request.plans && ++request.siteChanges <= siteChangesMax;
    if (!changesSite && !hasSiblings && !mayFallBack(request)) {
      if (options.spansSlots === true) counters.crossSlotWithoutMajority++;
      this.#finish(request, outageError(request, this.#isLive(request)));
      return;
    }
    if (!hasSiblings) counters[isUpdate ? 'updatesWithoutMajority' : 'requestsWithoutMajority']++;
    if (!hasSiblings) this.#environment.onFallback?.(lane, operation);
    this.#recall(request, 'elsewhere');
    request.plans = plans;
    if (changesSite) {
      this.#retry(request);
      return;
    }
    // That path counts it.
    if (request.isCounted) context.inFlight.sharedCount--;
    request.isCounted = false;
    const reason = hasSiblings ? 'siblings' : 'fallback';
    lane.runWithoutLeader(operation, options, request.deadline, reason, (...result) =>
      this.#finish(request, ...result),
    );
  }

  #expire(request: LogRequest, now: number): void {
    const { context } = request.lane;
    const { interSiteRoundTripMs, inFlight, links } = context;
    // An election and a loan take several round trips between sites each. Retries would keep a full link overloaded.
    const mayExtend =
      interSiteRoundTripMs > 0 &&
      !inFlight.closed &&
      request.options.timeoutMs === undefined &&
      links.overflowedAt < request.startedAt;
    if (mayExtend && now - request.startedAt < extendedMsMax && this.#isLive(request)) {
      request.refusal = undefined;
      request.failingSince = Number.POSITIVE_INFINITY;
      this.extend(request, INTER_SITE_TRIPS * interSiteRoundTripMs);
      if (request.phase === 'unsent') this.streamOf(request.group!).resend();
      else if (request.phase === 'waiting') this.#retry(request);
    } else if (request.needsReceipt && !inFlight.closed && !this.#isLive(request))
      this.#finish(request, outageError(request, false));
    else this.#finish(request, deadlineError(context, request.verb, 'fail'));
  }

  // Time and membership.

  /** Returns when this process last resumed from a pause. It may then read waiting requests before its first tick. */
  #lastResumed(now: number): number {
    return now - this.#tickedAt > tickIntervalMaxMs ? now : this.#resumedAt;
  }

  tick(now: number): void {
    const isClosed = this.#context.inFlight.closed;
    this.#resumedAt = this.#lastResumed(now);
    this.#tickedAt = now;
    for (const stream of this.streams.values()) {
      if (stream.isIdle) continue;
      stream.tick(now, this.#resumedAt);
      for (const request of [...stream.requests.values()]) {
        if (stream.requests.get(request.number) !== request) continue;
        if (now >= request.deadline || isClosed) this.#expire(request, now);
        else if (request.phase === 'unsent') this.#checkOutage(request, now);
      }
    }
    for (const request of this.#timed) {
      if (request.phase !== 'waiting') this.#timed.delete(request);
      else if (now >= request.deadline || isClosed) this.#expire(request, now);
      else if (request.resumeAt !== 0 && now >= request.resumeAt) {
        request.resumeAt = 0;
        this.#retry(request);
      }
    }
  }

  /** Fails all requests. The node must have closed its table of in-flight requests. */
  stop(): void {
    this.tick(this.#context.now());
    while (this.#ready.length > 0) this.run();
  }

  livenessChanged(): void {
    this.#changedAt = this.#context.now();
    for (const stream of this.streams.values()) stream.tick(this.#changedAt, this.#changedAt);
  }

  topologyChanged(): void {
    for (const [id, stream] of this.streams) {
      const group = this.#environment.layout.groups.get(id);
      if (group === undefined) this.streams.delete(id);
      else stream.search.group = group;
      stream.lent.clear();
      for (const request of [...stream.requests.values()].reverse()) {
        // A request that no leader has seen need not wait for a group that no longer owns its key.
        const { needsReceipt, verb } = request;
        if (!request.isInStream || (group !== undefined && (request.phase === 'sent' || needsReceipt)))
          continue;
        if (!needsReceipt) this.#return(request);
        else
          this.#finish(
            request,
            new CodedError(
              'quorum-unreachable',
              'unknown',
              `the replicas of this key were replaced during the ${verb}`,
            ),
          );
      }
    }
    this.livenessChanged();
  }
}

/** Returns the local row, null if there is none, or undefined if it is damaged. */
function readIntact({ replica }: NodeContext, rowKey: RowKey): Row | null | undefined {
  try {
    return replica.current(rowKey) ?? null;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return undefined;
  }
}
