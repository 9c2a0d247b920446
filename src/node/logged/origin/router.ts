/**
 * The entry to an origin, which is the node that has received a request from a client. Only the origin routes a request: a leader
 * that will not execute one returns or refuses it, and never forwards it. This file creates the requests, and tells them of time
 * and of membership changes. To follow a request, read `client-request.ts` and then `stream.ts`.
 *
 * | Files | Concern |
 * |---|---|
 * | `request.ts` | the four roles of a request, each of which has a file of its own |
 * | `request-table.ts` | the streams, and the requests that wait to enter one |
 * | `group-choice.ts` | the group that runs a request |
 * | `connection-queue.ts` | the order of a connection's requests |
 * | `flow-control.ts` | large values and slow disks |
 * | `stream.ts`, `leader-search.ts` | sending requests to the leader, and again to the next one |
 * | `local-reads.ts`, `snapshot-reads.ts`, `double-collect.ts` | reads at the origin |
 * | `read-barriers.ts`, `shared-reads.ts`, `shared-writes.ts` | one request for many reads or writes |
 * | `parked-requests.ts` | blocked clients |
 * | `write-quorum.ts` | replies that need more than the commit |
 * | `evidence.ts`, `outages.ts` | requests without a majority, and at their deadline |
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Policy } from '../../../policy/policy.ts';
import { makeRowKey, rowKeySlot } from '../../../rows/key.ts';
import type { UpdateDone } from '../../api/api.ts';
import type { ReadOptions } from '../../api/large-values.ts';
import type { ReadBarrier } from '../../api/read-barrier.ts';
import { isHomeElsewhere } from '../../cluster/sites/site-choice.ts';
import type { Operation } from '../../execution/operation.ts';
import { mayReadCommittedRow } from '../committed-rows.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Control, ControlOptions, Environment } from '../environment.ts';
import type { Group } from '../layout.ts';
import type { GroupReplica } from '../replica/group-replica.ts';
import { type ClientOrigin, ClientRequest } from './client-request.ts';
import { waitsForEpoch } from './connection-queue.ts';
import { ControlRequest } from './control-request.ts';
import { GroupChoice } from './group-choice.ts';
import { Outages } from './outages.ts';
import type { LogRequest, Requests } from './request.ts';
import { RequestTable } from './request-table.ts';
import { SharedReadSender } from './shared-requests.ts';
import { SharedWrites } from './shared-writes.ts';
import type { Stream } from './stream.ts';

export class Router {
  readonly #environment: Environment;
  readonly #table: Requests;
  readonly #origin: ClientOrigin;
  readonly #readSender: SharedReadSender;
  readonly #sharedWrites: SharedWrites;

  constructor(environment: Environment, replicaOf: (group: Group) => GroupReplica | undefined) {
    const table: Requests = new RequestTable(environment, replicaOf);
    const choice = new GroupChoice(table);
    const origin = { table, choice, outages: new Outages(table, choice) };
    this.#environment = environment;
    this.#table = table;
    this.#readSender = new SharedReadSender(origin);
    this.#origin = { ...origin, sharedReads: this.#readSender.reads, waits: new Set() };
    this.#sharedWrites = new SharedWrites(this.#origin);
  }

  get streams(): ReadonlyMap<number, Stream<LogRequest>> {
    return this.#table.streams;
  }

  streamOf(group: Group): Stream<LogRequest> {
    return this.#table.streamOf(group);
  }

  /** The number of unanswered requests, without the parked ones. */
  get count(): number {
    return this.#table.count;
  }

  get hasParked(): boolean {
    for (const { parked } of this.streams.values()) if (parked.requests.size > 0) return true;
    return false;
  }

  /** Runs a client's request. @param deadline set if its timeout has already begun */
  submit(
    lane: LoggedLane,
    operation: Operation,
    options: ReadOptions,
    done: UpdateDone,
    deadline?: number,
  ): void {
    // A request that comes from the leaderless path may hold the budget for large values. Here it could wait behind an
    // earlier request of its connection that needs the same budget, and the two would deadlock.
    options.releaseBudget?.();
    if (this.#sharedWrites.add(lane, operation, options, done)) return;
    const request = new ClientRequest(this.#origin, lane, operation, options, done, deadline);
    if (!waitsForEpoch(request, options.epoch ?? this.#environment.context.topology.epoch)) {
      request.place();
      request.dispatchAlone();
    }
    if (request.phase === 'waiting' && request.deadline < Number.POSITIVE_INFINITY)
      this.#table.watch(request);
  }

  /** See `NodeApi.joinBarrier`. */
  joinBarrier(lane: LoggedLane, key: ByteString, policy: Policy): ReadBarrier | undefined {
    if (!mayReadCommittedRow(lane, policy) || isHomeElsewhere(lane, key, policy)) return undefined;
    const rowKey = makeRowKey(key);
    const group = this.#environment.layout.ownerOf(lane.plans.of(rowKeySlot(rowKey)));
    return group && this.#readSender.joinBarrier(lane, group, rowKey);
  }

  control(group: Group, control: Control, done: UpdateDone, options: ControlOptions = {}): void {
    this.#table.retry(new ControlRequest(this.#origin, group, control, options, done));
  }

  tick(now: number): void {
    const { outages } = this.#origin;
    const isClosed = this.#environment.context.inFlight.closed;
    outages.tick(now);
    for (const stream of this.streams.values()) {
      if (stream.isIdle) continue;
      // `resend` makes the parked requests ordinary ones, so that the loop below ends them too.
      if (isClosed && stream.parked.requests.size > 0) stream.resend();
      stream.tick(now, outages.resumedAt(now));
      for (const request of [...stream.requests.values()]) {
        // A request that ends or is recalled may take later ones out of the stream.
        if (stream.requests.get(request.number) !== request) continue;
        if (now >= request.deadline || isClosed) request.expire(now);
        else if (request.phase === 'unsent') request.checkOutage(now);
      }
    }
    this.#table.tick(now);
  }

  /** Withdraws the waits of all blocked clients; see `ClientRequest.drain`. */
  drain(): void {
    for (const request of this.#origin.waits) request.drain();
  }

  /** Fails all requests. The node must have closed its table of in-flight requests. */
  stop(): void {
    // These abandon the shared requests of this iteration, since the node is closed.
    this.#readSender.barriers.run();
    this.#readSender.reads.run();
    this.#sharedWrites.run();
    this.tick(this.#environment.context.now());
    while (this.#table.hasReady) this.#table.run();
  }

  livenessChanged(): void {
    const now = this.#environment.context.now();
    this.#origin.outages.membersChanged(now);
    for (const stream of this.streams.values()) stream.tick(now, now);
  }

  /** A member counts as reachable while a detour to it is being sought. Now that none exists, requests may have to fall back. */
  detourSearchFailed(): void {
    this.#table.resumeHeldBack();
    const now = this.#environment.context.now();
    for (const stream of this.streams.values())
      for (const request of [...stream.requests.values()])
        if (request.phase === 'unsent') request.checkOutage(now);
  }

  /**
   * Routes the requests again whose keys may have moved. If its group still exists, a request that a leader is working on, or
   * that needs its receipt, stays in its stream. If the group is gone, so are its receipts, and the outcome of a request that
   * needs one is unknown.
   */
  topologyChanged(): void {
    for (const [id, stream] of this.streams) {
      const group = this.#environment.layout.groups.get(id);
      if (group === undefined && stream.parked.requests.size > 0) stream.resend();
      if (group === undefined) this.#table.streams.delete(id);
      else stream.search.group = group;
      stream.lent.clear();
      for (const request of [...stream.requests.values()].reverse()) {
        const { needsReceipt } = request;
        if (!request.isInStream || (group !== undefined && (request.phase === 'sent' || needsReceipt)))
          continue;
        if (needsReceipt) request.finish(replacedError(request));
        else request.reroute();
      }
    }
    this.livenessChanged();
  }
}

function replacedError({ verb }: LogRequest): CodedError {
  return new CodedError(
    'quorum-unreachable',
    'unknown',
    `the replicas of this key were replaced during the ${verb}`,
  );
}
