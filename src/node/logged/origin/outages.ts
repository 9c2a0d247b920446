/**
 * Handles the requests that their group cannot run now. It gathers the evidence, and carries out the decision of
 * `requests/path-choice.ts`. It also ends a request at its deadline with its true outcome. See "Without a majority" in
 * docs/internals/consensus.md.
 */

import { assert } from '../../../base/assert.ts';
import { CodedError } from '../../../base/errors.ts';
import type { PlanCache } from '../../../quorum/plan.ts';
import { slotOf } from '../../../ring/slots.ts';
import { plansFor } from '../../cluster/sites/site-choice.ts';
import { INTER_SITE_TRIPS } from '../../execution/admission/admission.ts';
import type { Path } from '../../execution/transactions/transaction.ts';
import { deadlineError, quorumError } from '../../runtime/request-errors.ts';
import type { GroupsContext } from '../context.ts';
import type { Environment } from '../environment.ts';
import { liveCountOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import { slotsOfDatabases } from '../layout.ts';
import { classOf, evidenceOf, exitOf, isStorageFull } from './evidence.ts';
import type { LogRequest } from './request.ts';
import type { RequestTable } from './request-table.ts';

const siteChangesMax = 2;
/** A longer interval between ticks means that this process was paused, in milliseconds. */
const tickIntervalMaxMs = 200;
/** Between sites, the deadline of a request is extended for so many milliseconds while a majority is live. */
const extendedMsMax = 15_000;
/** The failure detector marks a member down within so many times `limits.silenceMaxMs` (`src/membership/times.ts`). */
const verdictPeriods = 6;

export class Outages {
  readonly #environment: Environment;
  readonly #context: GroupsContext;
  readonly #table: RequestTable;
  /** When liveness or the topology last changed. All times are monotonic milliseconds. */
  #changedAt: number;
  #resumedAt = 0;
  #tickedAt = Number.POSITIVE_INFINITY;

  constructor(environment: Environment, table: RequestTable) {
    this.#environment = environment;
    this.#context = environment.context;
    this.#table = table;
    this.#changedAt = this.#context.now();
  }

  membersChanged(now: number): void {
    this.#changedAt = now;
  }

  /** Returns when this process last resumed from a pause. It may then read waiting requests before its first tick. */
  resumedAt(now: number): number {
    return now - this.#tickedAt > tickIntervalMaxMs ? now : this.#resumedAt;
  }

  tick(now: number): void {
    this.#resumedAt = this.resumedAt(now);
    this.#tickedAt = now;
  }

  /** Returns true if enough members of a request's group are live. */
  isLive(request: LogRequest): boolean {
    const group = this.#table.streams.get(request.group?.id ?? 0)?.search.group;
    return group !== undefined && liveCountOf(this.#context, group) >= request.quorumIn(group);
  }

  /** Decides what happens to an unsent request. */
  check(request: LogRequest, now: number): void {
    assert(request.phase === 'unsent', 'only a request that no leader is working on may leave the log');
    // A leader may have executed it, so it would run twice.
    if (request.needsReceipt || this.#table.abandon(request)) return;
    const environment = this.#environment;
    const { search } = this.#table.streamOf(request.group!);
    const outage = this.#groupsNeededBy(request)
      .map((group) => ({
        group,
        ...evidenceOf(environment, request, this.#table.streamOf(group).search, now),
      }))
      .filter(({ reachesEnough }) => !reachesEnough);
    const worst = outage.find(({ areTooManyDown }) => areTooManyDown) ?? outage[0];
    const plans = worst && this.#otherSiteFor(request);
    const requestClass = classOf(request, plans !== undefined);
    const isCutOff = worst !== undefined && !this.#context.links.hasLivePeer && !request.needsOneNode;
    const decision = request.lane.fallback.decide(requestClass, {
      reachesEnough: worst === undefined,
      areTooManyDown: worst?.areTooManyDown === true,
      isCutOff,
      isSettled: now - Math.max(this.#changedAt, this.resumedAt(now)) >= this.#settleMsOf(request),
    });
    if (worst !== undefined && requestClass === 'dependent' && !isCutOff) this.#awaitVerdict(request, now);
    // Only the first request of a connection may leave or fail. A later one would overtake those that are still waiting.
    if (request.previous !== undefined) return;
    if (decision === 'leave') this.#leave(request, plans, worst?.group);
    else if (decision === 'fail') this.#fail(request, worst?.group);
    else if (
      search.state === 'searching' &&
      !request.operation.isReadOnly &&
      isStorageFull(environment, search.group)
    )
      this.#table.finish(request, errorStorageFull);
    // Once a write is sent, a leader may have run it, and it can no longer fall back. So a request is not sent while too few
    // members are live for it to succeed.
    else if (
      !this.isLive(request) &&
      (search.leader !== undefined || liveCountOf(this.#context, search.group) >= search.group.quorum)
    )
      this.#table.holdBack(request, now);
  }

  /** Returns the group that runs a request and, if that has found a key unavailable, the owners of its known keys. */
  #groupsNeededBy(request: LogRequest): readonly Group[] {
    const { group, returnReason, plans } = request;
    assert(group !== undefined, 'a request in a stream has a group');
    if (returnReason !== 'unavailable') return [group];
    const { transaction, lane } = request;
    const slots =
      transaction === undefined
        ? [request.slot]
        : [...transaction.keys.map(slotOf), ...slotsOfDatabases(lane, transaction.databases)];
    return [
      ...new Set([group, ...slots.flatMap((slot) => this.#environment.layout.ownerOf(plans.of(slot)) ?? [])]),
    ];
  }

  /** A short timeout shortens the wait, so that the request has time to fall back, or to report the cause. */
  #settleMsOf({ startedAt, deadline }: LogRequest): number {
    return Math.min(this.#context.limits.silenceMaxMs, (deadline - startedAt) / 2);
  }

  /**
   * Extends the deadline of a request that may fall back only once the failure detector has marked its replicas down. That
   * takes longer than the default timeout, and the request must not fail meanwhile (P7). The later requests of its connection
   * wait for it, so their deadlines are extended too.
   */
  #awaitVerdict(request: LogRequest, now: number): void {
    const { silenceMaxMs, requestTimeoutMs } = this.#context.limits;
    if (request.previous !== undefined || now - request.startedAt >= verdictPeriods * silenceMaxMs) return;
    for (let each: LogRequest | undefined = request; each !== undefined; each = each.next)
      if (each.options.timeoutMs === undefined)
        each.deadline = Math.max(each.deadline, now + requestTimeoutMs / 2);
  }

  /** Returns the plans of another site that could run a request now, if any. */
  #otherSiteFor(request: LogRequest): PlanCache | undefined {
    const { key, kind, policy } = request.operation;
    if (kind === 'control' || request.siteChanges >= siteChangesMax) return undefined;
    const plans = plansFor(request.lane, key, kind, policy);
    return plans === request.plans ? undefined : plans;
  }

  /** Handles a request whose group no longer exists, because its site was removed. */
  withoutGroup(request: LogRequest): void {
    this.#leave(request, this.#otherSiteFor(request), undefined);
  }

  /** Continues in another site, on plain quorums or in parts. */
  #leave(request: LogRequest, otherSite: PlanCache | undefined, down: Group | undefined): void {
    assert(!request.needsReceipt, 'a request that may have run stays in its log');
    const { lane, operation } = request;
    const exit = exitOf(request);
    request.isMajorityDown = otherSite === undefined && exit !== 'none';
    if (otherSite === undefined && exit !== 'quorums') {
      this.#fail(request, down);
      return;
    }
    lane.node.counters[request.isUpdate ? 'updatesWithoutMajority' : 'requestsWithoutMajority']++;
    if (request.isUpdate)
      this.#environment.fallbacks.add([operation.key, ...(request.transaction?.keys ?? [])]);
    this.#environment.onFallback?.(lane, operation);
    if (otherSite === undefined) this.runWithoutLeader(request, 'fallback');
    else {
      this.#table.recall(request, 'waiting');
      request.plans = otherSite;
      request.siteChanges++;
      this.#table.retry(request);
    }
  }

  runWithoutLeader(request: LogRequest, path: Path): void {
    const { lane, operation, options, deadline } = request;
    this.#table.recall(request, 'leaderless');
    // The leaderless path counts the request among those in flight, so it must not count here as well.
    this.#table.setCounted(request, false);
    lane.fallback.run(operation, options, deadline, path, (...result) =>
      this.#table.finish(request, ...result),
    );
  }

  /** @param group the one that lacks a majority */
  #fail(request: LogRequest, group: Group | undefined): void {
    const { lane } = request;
    const live = group === undefined ? 0 : liveCountOf(lane.node, group);
    const needed = group === undefined ? 0 : request.quorumIn(group);
    if (request.isMajorityDown && request.options.spansSlots === true)
      lane.node.counters.crossSlotWithoutMajority++;
    if (live < needed) this.#table.finish(request, quorumError(lane, request.verb, live, needed, 'fail'));
    else {
      lane.node.counters.failuresQuorum++;
      this.#table.finish(request, errorNoLeader);
    }
  }

  /** Ends a request at its deadline, or because the node stops. */
  expire(request: LogRequest, now: number): void {
    if (this.#table.abandon(request)) return;
    const { lane } = request;
    const { interSiteRoundTripMs } = lane;
    const { inFlight, links } = lane.node;
    const group = this.#table.streams.get(request.group?.id ?? 0)?.search.group;
    const isLive = this.isLive(request);
    // Between sites, an election or a loan takes several round trips, so a request with a live majority gets more time. It
    // does not if a send queue has overflowed since it began. An overflow resets the connection, and the stream then repeats
    // all unanswered requests, so requests that lived longer would keep the link overloaded.
    const mayExtend =
      interSiteRoundTripMs > 0 &&
      !inFlight.closed &&
      request.options.timeoutMs === undefined &&
      links.overflowedAt < request.startedAt;
    if (mayExtend && now - request.startedAt < extendedMsMax && isLive) {
      request.refusal = undefined;
      request.extend(INTER_SITE_TRIPS * interSiteRoundTripMs);
      if (request.phase === 'unsent') this.#table.streamOf(request.group!).resend();
      else if (request.phase === 'waiting') this.#table.retry(request);
    } else if (inFlight.closed || group === undefined)
      this.#table.finish(request, deadlineError(lane.node, request.verb, 'fail'));
    else if (!isLive) this.#fail(request, group);
    else if (request.refusal?.code === 'clock-offset') this.#table.finish(request, request.refusal);
    else this.#table.finish(request, deadlineError(lane.node, request.verb, 'fail'));
  }
}

const errorNoLeader = new CodedError(
  'quorum-unreachable',
  'fail',
  'the replicas of this key have no leader: too few are ready, because they are starting or have lost data; nothing was written',
);

const errorStorageFull = new CodedError(
  'storage-full',
  'fail',
  'too few replicas of this key accept writes (storage-full); nothing was written',
);
