/**
 * Handles the requests that their group cannot run now. It gathers the evidence (`evidence.ts`), and carries out the decision of
 * `requests/path-choice.ts`: the request waits, leaves the log or fails. It also chooses the error of a request that reaches its
 * deadline. See "Without a majority" in docs/internals/consensus.md.
 */

import { assert } from '../../../base/assert.ts';
import { CodedError } from '../../../base/errors.ts';
import type { PlanCache } from '../../../quorum/plan.ts';
import { slotOf } from '../../../ring/slots.ts';
import { MajorityDownError } from '../../api/majority-down.ts';
import { plansFor } from '../../cluster/sites/site-choice.ts';
import { INTER_SITE_TRIPS } from '../../execution/admission/admission.ts';
import type { Path } from '../../execution/transactions/transaction.ts';
import { deadlineError, quorumError, withOutcome } from '../../runtime/request-errors.ts';
import type { GroupsContext } from '../context.ts';
import { type Environment, liveCountOf } from '../environment.ts';
import type { Decision, RequestClass } from '../fallback.ts';
import { type Group, slotsOfDatabases } from '../layout.ts';
import { classOf, evidenceOf, type GroupEvidence, isStorageFull } from './evidence.ts';
import type { GroupChoice } from './group-choice.ts';
import type { KeyedRequest } from './keyed-request.ts';
import type { LogRequest, Requests } from './request.ts';

const siteChangesMax = 2;
/** How long a request stays out of its stream if too few members are live for it, before it is dispatched again. */
const holdBackMs = 10;
/** A longer interval between two ticks means that this process was paused. */
const tickIntervalMaxMs = 200;
/** In a cluster with sites, `expire` extends the deadline of a request only until the request is this old. */
const extendedMsMax = 15_000;
/** The failure detector marks a silent member down within this multiple of `limits.silenceMaxMs` (`src/membership/times.ts`). */
const verdictPeriods = 6;

export class Outages {
  readonly #environment: Environment;
  readonly #context: GroupsContext;
  readonly #table: Requests;
  readonly #choice: GroupChoice;
  /** When the liveness of a member or the topology last changed. All times are monotonic milliseconds. */
  #changedAt: number;
  #resumedAt = 0;
  #tickedAt = Number.POSITIVE_INFINITY;

  constructor(table: Requests, choice: GroupChoice) {
    this.#choice = choice;
    this.#environment = table.environment;
    this.#context = table.environment.context;
    this.#table = table;
    this.#changedAt = this.#context.now();
  }

  membersChanged(now: number): void {
    this.#changedAt = now;
  }

  /**
   * Returns when this process last resumed from a pause, during which all members seemed silent. After a pause the process may
   * handle requests before its first tick, so an overdue tick counts as a pause that ends now.
   */
  resumedAt(now: number): number {
    return now - this.#tickedAt > tickIntervalMaxMs ? now : this.#resumedAt;
  }

  tick(now: number): void {
    this.#resumedAt = this.resumedAt(now);
    this.#tickedAt = now;
  }

  /** Decides whether an unsent request waits, leaves its log or fails. */
  check(request: KeyedRequest, now: number): void {
    // A leader may have executed the request. If it left the log, it could be executed twice.
    if (request.needsReceipt) return;
    const outage = this.find(request, this.#groupsNeededBy(request), now);
    const otherSite = request.options.needsMajority ? undefined : outage && this.#otherSiteFor(request);
    const requestClass = classOf(request, otherSite !== undefined);
    const decision = this.decide(request, requestClass, outage, now);
    if (outage !== undefined && requestClass === 'dependent' && !this.#isCutOff(request))
      this.#awaitVerdict(request, now);
    if (decision === 'wait') {
      request.isLoanConfirmed = false;
      this.wait(request, now);
    } else if (outage?.group.id === request.group?.id && this.#choice.reliesOnOldLoan(request))
      this.#askOwner(request);
    else if (decision === 'leave') this.#leave(request, otherSite, outage?.group);
    else request.finish(noMajorityError(request, outage?.group));
  }

  /**
   * No origin is told that a loan has ended. So before a request gives up because of the wide group, it goes to the owner once
   * more, which either runs it or confirms the loan.
   */
  #askOwner(request: KeyedRequest): void {
    this.#choice.forgetLoan(request);
    request.recall('waiting');
    this.#table.watch(request);
    this.#table.retry(request);
  }

  /** Returns a group in which this node reaches too few members for the request, preferably one where too many are down. */
  find(request: LogRequest, groups: readonly Group[], now: number): GroupEvidence | undefined {
    assert(request.phase === 'unsent', 'only a request that no leader is working on may leave the log');
    const outages = groups
      .map((group) => evidenceOf(this.#environment, request, this.#table.streamOf(group).search, now))
      .filter(({ reachesEnough }) => !reachesEnough);
    return outages.find(({ areTooManyDown }) => areTooManyDown) ?? outages[0];
  }

  decide(request: LogRequest, kind: RequestClass, outage: GroupEvidence | undefined, now: number): Decision {
    // A request with a short timeout waits less for the members to settle, so that it has time to fall back or report the cause.
    const settleMs = Math.min(this.#context.limits.silenceMaxMs, (request.deadline - request.startedAt) / 2);
    return request.lane.fallback.decide(kind, {
      reachesEnough: outage === undefined,
      areTooManyDown: outage?.areTooManyDown === true,
      isCutOff: outage !== undefined && this.#isCutOff(request),
      isSettled: now - Math.max(this.#changedAt, this.resumedAt(now)) >= settleMs,
    });
  }

  /** Returns true if this node reaches no other, and the request's policy needs more than one node even without the log. */
  #isCutOff({ operation: { policy, isReadOnly } }: LogRequest): boolean {
    return !this.#context.links.hasLivePeer && (isReadOnly ? policy.r : policy.w) !== 1;
  }

  /** Lets an unsent request wait for its group, unless it is a write and full disks prevent an election. */
  wait(request: LogRequest, now: number): void {
    const { state, leader, group } = this.#table.streamOf(request.group!).search;
    if (state === 'searching' && !request.operation.isReadOnly && isStorageFull(this.#environment, group)) {
      request.finish(errorStorageFull);
      return;
    }
    // Once the stream has sent a write, a leader may have executed it, and it can no longer fall back. So if fewer members are live
    // than the request needs (`quorumIn`), but the stream has or can find a leader, the request waits outside the stream. Without a
    // leader or a live majority, the stream sends nothing, and the request can stay.
    if (request.hasLiveQuorum || (leader === undefined && liveCountOf(this.#context, group) < group.quorum))
      return;
    request.resumeAt = now + holdBackMs;
    request.recall('waiting');
    this.#table.watch(request);
  }

  /** Returns the group that runs a request and, if its leader has found a key unavailable, the owners of the declared keys. */
  #groupsNeededBy(request: KeyedRequest): readonly Group[] {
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

  /**
   * Extends the deadline of a request that may fall back only once the failure detector has marked its replicas down. That
   * takes longer than the default timeout, so the request would otherwise fail although its policy promises availability (P7 in
   * docs/concepts/guarantees.md).
   */
  #awaitVerdict(request: KeyedRequest, now: number): void {
    const { silenceMaxMs, requestTimeoutMs } = this.#context.limits;
    if (now - request.startedAt < verdictPeriods * silenceMaxMs) request.prolong(now + requestTimeoutMs / 2);
  }

  /** Returns the plans of another site that could run a request now, if any. */
  #otherSiteFor(request: KeyedRequest): PlanCache | undefined {
    const { key, kind, policy } = request.operation;
    assert(kind !== 'control', 'a control request is not routed by its key');
    if (request.siteChanges >= siteChangesMax) return undefined;
    const plans = plansFor(request.lane, key, kind, policy);
    return plans === request.plans ? undefined : plans;
  }

  /** Handles a request whose group no longer exists, because its site was removed. */
  withoutGroup(request: KeyedRequest): void {
    this.#leave(request, this.#otherSiteFor(request), undefined);
  }

  /** Sends a request to another site if there is one, and otherwise through its `exit`. @param down the group without a majority */
  #leave(request: KeyedRequest, otherSite: PlanCache | undefined, down: Group | undefined): void {
    assert(!request.needsReceipt, 'a request that may have run stays in its log');
    const { lane, operation, exit } = request;
    if (otherSite === undefined && exit !== 'quorums') {
      if (exit === 'split' && request.options.spansSlots === true)
        lane.node.counters.crossSlotWithoutMajority++;
      const error = noMajorityError(request, down);
      request.finish(exit === 'split' ? asMajorityDown(request, error) : error);
      return;
    }
    const isUpdate = operation.kind === 'update' && !operation.isReadOnly;
    lane.node.counters[isUpdate ? 'updatesWithoutMajority' : 'requestsWithoutMajority']++;
    if (isUpdate)
      this.#environment.fallbacks.add(
        lane.transactions.keysOf(operation.key, operation.operation, operation.args),
      );
    this.#environment.onFallback?.(lane, operation);
    if (otherSite === undefined) this.runWithoutLeader(request, 'fallback');
    else {
      request.recall('waiting');
      request.plans = otherSite;
      request.siteChanges++;
      this.#table.retry(request);
    }
  }

  runWithoutLeader(request: KeyedRequest, path: Path): void {
    const { lane, operation, options, deadline } = request;
    request.recall('leaderless');
    lane.fallback.run(operation, options, deadline, path, (error, reply, progress) => {
      const isDown = path === 'fallback' && error?.code === 'quorum-unreachable';
      request.finish(isDown ? asMajorityDown(request, error) : error, reply, progress);
    });
  }

  /** Ends a request at its deadline, or because the node stops. In a cluster with sites, it may extend the deadline instead. */
  expire(request: LogRequest, now: number): void {
    const { lane, currentGroup, hasLiveQuorum } = request;
    const { interSiteRoundTripMs } = lane;
    const { inFlight, links } = lane.node;
    // Between sites, an election or a loan takes several round trips, so a request with a live majority gets more time. It
    // gets none if a send queue has overflowed since it began. An overflow resets the connection, and the stream then repeats
    // all unanswered requests, so requests that lived longer would keep the link overloaded.
    const mayExtend =
      interSiteRoundTripMs > 0 &&
      !inFlight.closed &&
      request.options.timeoutMs === undefined &&
      links.frames.overflowedAt < request.startedAt;
    if (mayExtend && now - request.startedAt < extendedMsMax && hasLiveQuorum) {
      request.refusal = undefined;
      request.extend(INTER_SITE_TRIPS * interSiteRoundTripMs);
      if (request.phase === 'unsent') this.#table.streamOf(request.group!).resend();
      else if (request.phase === 'waiting') this.#table.retry(request);
    } else if (inFlight.closed || currentGroup === undefined)
      request.finish(deadlineError(lane.node, request.verb, 'fail'));
    else if (!hasLiveQuorum || this.#environment.isRefusing(currentGroup))
      request.finish(noMajorityError(request, currentGroup));
    else if (request.refusal?.code === 'clock-offset') request.finish(request.refusal);
    else request.finish(deadlineError(lane.node, request.verb, 'fail'));
  }
}

/** Counts and returns the error of a request that fails for lack of members. @param group the group without a majority */
export function noMajorityError(request: LogRequest, group: Group | undefined): CodedError {
  const { lane } = request;
  const refusal = group && request.table.environment.refusalOf(group);
  const live = group === undefined ? 0 : liveCountOf(lane.node, group);
  const needed = group === undefined ? 0 : request.quorumIn(group);
  if (refusal === undefined && live < needed) return quorumError(lane, request.verb, live, needed, 'fail');
  lane.node.counters.failuresQuorum++;
  return refusal ?? errorNoLeader;
}

/** The error gets its final outcome here, because `LogRequest.finish` would otherwise replace it with a plain `CodedError`. */
function asMajorityDown({ operation, isInDoubt }: LogRequest, error: CodedError): MajorityDownError {
  return new MajorityDownError(withOutcome(error, operation.isReadOnly, isInDoubt));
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
