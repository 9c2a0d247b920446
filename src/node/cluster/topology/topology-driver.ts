/**
 * Drives topology changes: proposes the first epoch of each requested change, and the next epoch whenever all
 * members have settled the current one. It makes one proposal at a time.
 *
 * A request is answered when the first epoch of its change is installed, or when a competing change prevents
 * it. On each tick the driver checks whether all members have settled. The first live member then proposes
 * the next epoch, and the others follow after staggered delays if it fails.
 *
 * This file enforces the central invariant: no epoch is proposed until every member has durably stored the
 * current one, except for one whose disk has stalled during a change (docs/internals/topology.md).
 */

import { CodedError, caughtOr } from '../../../base/errors.ts';
import { VALUE_BYTES_MAX } from '../../../paxos/acceptor.ts';
import type { Random } from '../../../ports/random.ts';
import type { NodeId } from '../../../ports/transport.ts';
import {
  advanceEpoch,
  applyRequest,
  baseOf,
  isReturningFromSwitch,
  mayFollowSwitch,
  mustRollBack,
  mustYield,
  needsFirstRebalance,
  removeDepartedReplicas,
  type Transition,
} from '../../../topology/changes.ts';
import { decodeTopology, encodeTopology } from '../../../topology/codec.ts';
import { membersNamed } from '../../../topology/processes.ts';
import type { RemovalContext } from '../../../topology/removal-check.ts';
import { isAutomatic, replacementsAfter } from '../../../topology/replacements.ts';
import type { TopologyRequest } from '../../../topology/request.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { TopologyDone } from '../../api/api.ts';
import type { Agreement } from '../agreement/agreement.ts';
import type { Proposal } from '../agreement/proposal.ts';
import { drawNonce } from '../agreement/votes.ts';
import type { TopologyContext } from './dependencies.ts';
import { doAllKnowEpoch, doAllUseEpoch, hasStalledDisk, knowsEpoch } from './known-epoch.ts';

/** Request timeout, in milliseconds. */
const requestTimeoutMs = 10_000;
/** How long a request waits for members to confirm the current epoch, in milliseconds. */
const confirmWaitMs = 3000;
/** Maximum queued requests. They are processed one at a time. */
const requestsMax = 16;
/** The first live member proposes immediately, and each further one this many milliseconds later. */
const rankDelayMs = 500;
/** Timeout for proposing the next epoch, and the delay before a retry, in milliseconds. */
const proposalMaxMs = 5000;
const proposeAgainMs = 1000;
/** Retry delay if no valid next epoch can be computed, in milliseconds. */
const cannotProposeMs = 60_000;

/** The driver's interface to the topology handler. */
export interface DriverActions {
  /** Called with the encoding of an epoch that this node writes without a vote. */
  forced(value: Uint8Array): void;
  /** Returns the latest epoch that this node has durably settled. */
  settledEpoch(): number;
  /** Returns the reason why this node rejects requests, or undefined. */
  rejectionReason(): string | undefined;
  /** Returns true while an epoch awaits installation or storage. Nothing is proposed meanwhile. */
  hasPendingEpoch(): boolean;
  removalContext(): RemovalContext;
  /** See `Replacer.isStillDue`. */
  isStillDue(request: TopologyRequest): boolean;
  /** See `StateHandler.hasSeenFounding`. */
  isNewCluster(): boolean;
}

/** The result of applying a request to a topology, cached because replica placement is expensive. */
interface Draft {
  readonly of: Topology;
  /** See `baseOf`. If it differs from `of`, it is proposed first. */
  readonly base: Topology;
  readonly transition: Transition;
}

interface QueuedChange {
  readonly request: TopologyRequest;
  readonly done: TopologyDone;
  readonly changeId: number;
  readonly wall: number;
  readonly deadline: number;
  confirmUntil: number;
  warnings: readonly string[];
  /** The cached transition, and the topology from which it was computed. */
  draft: Draft | undefined;
  /** ACCEPT was sent for it, so it may be chosen even if the request fails. */
  isUncertain: boolean;
  /** The members that it waits for, for the error message. */
  waitsFor: readonly NodeId[];
}

export class TopologyDriver {
  readonly #context: TopologyContext;
  readonly #random: Random;
  readonly #agreement: Agreement;
  readonly #actions: DriverActions;
  readonly #queue: QueuedChange[] = [];
  #proposal: Proposal | undefined = undefined;
  /** The request behind the proposal; undefined for an automatic next epoch. */
  #proposedFor: QueuedChange | undefined = undefined;
  /** Since when the next epoch has been due. It is not proposed before `#nextAt`. */
  #dueSince: number | undefined = undefined;
  #nextAt = 0;
  /** Cached result of `#rollsBackAtOnce` for the topology checked last. */
  #checked: { readonly of: Topology; readonly result: boolean } | undefined = undefined;
  #needsFirstRebalance: boolean | undefined = undefined;

  constructor(context: TopologyContext, random: Random, agreement: Agreement, actions: DriverActions) {
    this.#context = context;
    this.#random = random;
    this.#agreement = agreement;
    this.#actions = actions;
  }

  /** See `NodeApi.changeTopology`. */
  request(request: TopologyRequest, done: TopologyDone): void {
    const rejection = this.#actions.rejectionReason();
    if (rejection !== undefined || this.#queue.length >= requestsMax) {
      const code = rejection === undefined ? 'overloaded' : 'unavailable';
      const why = rejection ?? `${requestsMax} membership changes are already queued on this node`;
      done(new CodedError(code, 'fail', `${why}; nothing was changed`), undefined);
      return;
    }
    const { now, wall } = this.#context;
    const queued: QueuedChange = {
      request,
      done,
      changeId: drawNonce(this.#random),
      wall: wall(),
      deadline: now() + requestTimeoutMs,
      confirmUntil: now() + confirmWaitMs,
      warnings: [],
      draft: undefined,
      isUncertain: false,
      waitsFor: [],
    };
    this.#queue.push(queued);
    // Abandon the current proposal, which a lost majority would never answer.
    if (request.kind === 'force') this.#endProposal();
    if (this.#proposal === undefined && !this.#actions.hasPendingEpoch()) this.#process(queued, now());
  }

  /** True if there is no request, proposal or change in progress. */
  get isQuiet(): boolean {
    return (
      this.#queue.length === 0 && this.#proposal === undefined && this.#context.topology.phase === 'steady'
    );
  }

  /** Fails all queued requests, because the node is stopping or has left. */
  stop(): void {
    this.#endProposal();
    for (const queued of this.#queue.splice(0)) this.#fail(queued, 'unavailable', 'this node is stopping');
  }

  tick(now: number): void {
    this.#checkProposal(now);
    for (const queued of [...this.#queue]) {
      if (now >= queued.deadline || this.#isRemovalWithoutMajority(queued, now)) this.#expire(queued);
    }
    if (this.#proposal !== undefined || this.#actions.hasPendingEpoch()) return;
    const [first] = this.#queue;
    if (first !== undefined) this.#process(first, now);
    if (this.#proposal === undefined) this.#proposeNext(now);
  }

  /** Called after a new epoch is installed. */
  topologyChanged(now: number): void {
    this.#endProposal();
    this.#dueSince = undefined;
    this.#nextAt = 0;
    for (const queued of [...this.#queue]) if (this.#proposal === undefined) this.#process(queued, now);
  }

  /** Ends a proposal that has timed out, or whose position a change of the cluster state has taken. */
  #checkProposal(now: number): void {
    const proposal = this.#proposal;
    if (proposal === undefined || !(proposal.isOver || now >= proposal.deadline)) return;
    if (now >= proposal.deadline) {
      if (this.#proposedFor !== undefined) this.#proposedFor.waitsFor = proposal.awaited;
      this.#nextAt = now + proposeAgainMs;
    }
    this.#endProposal();
  }

  #endProposal(): void {
    if (this.#proposal === undefined) return;
    if (this.#proposedFor !== undefined && this.#proposal.hasSentAccept) this.#proposedFor.isUncertain = true;
    this.#proposal.isOver = true;
    this.#proposal = undefined;
    this.#proposedFor = undefined;
  }

  // Requested changes.

  /** Answers a request, proposes it, or leaves it queued. */
  #process(queued: QueuedChange, now: number): void {
    const { topology } = this.#context;
    try {
      if (queued.draft?.of !== topology) {
        const base = baseOf(topology, queued.request);
        const transition = applyRequest(
          base,
          queued.request,
          queued.changeId,
          queued.wall,
          this.#actions.removalContext(),
        );
        queued.draft = { of: topology, base, transition };
      }
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      // An earlier proposal of this request may have been chosen. `applyRequest` then rejects the request because of
      // the change that it began itself, and the operator would get an error for a change that is under way.
      if (topology.change?.id === queued.changeId) this.#succeed(queued);
      else if (!this.#awaitsRebalance(queued, error, now)) this.#answer(queued, error);
      return;
    }
    const { base } = queued.draft;
    const { topology: next } = queued.draft.transition;
    if (next === base || topology.change?.id === queued.changeId) {
      this.#succeed(queued);
      return;
    }
    // A maintenance window is a decree, and so is ordered with this proposal: no replacement begins after it.
    if (isAutomatic(queued.request) && !this.#actions.isStillDue(queued.request)) {
      this.#fail(queued, 'unavailable', 'the members that are down can no longer be replaced');
      return;
    }
    queued.warnings = queued.draft.transition.warnings;
    if (!this.#areGoneMembersDown(queued, next, now)) return;
    if (queued.request.kind === 'force') this.#force(queued, next, now);
    else if (base !== topology) this.#cancelRebalance(queued, base, now);
    else if (this.#mayBegin(queued, next, now)) this.#propose(next, queued.deadline, queued);
  }

  /**
   * Cancels a rebalance for a valid request, which stays queued and is applied again to the new epoch. Like any return to the former
   * replica sets, that need not wait until all members know the current epoch.
   *
   * The request's own change then waits until they know the new one. So nothing is cancelled while a member is down, unless the
   * request declares it gone: the request would fail, and the rebalance would have lost its progress for nothing.
   */
  #cancelRebalance(queued: QueuedChange, cancelled: Topology, now: number): void {
    const { topology, links } = this.#context;
    const lost = lostBy(queued.request, topology);
    const down = topology.members.map(({ id }) => id).filter((id) => !lost.includes(id) && !links.isLive(id));
    if (down.length === 0) {
      queued.confirmUntil = now + confirmWaitMs;
      this.#propose(cancelled, queued.deadline, undefined);
    } else if (now >= queued.confirmUntil) {
      const message = `a change starts only when every member is up, and so needs ${down.join(', ')}: wait for it, or remove it if it will not come back`;
      this.#fail(queued, 'quorum-unreachable', message);
    }
  }

  /**
   * Returns true if a request stays queued for the end of a rebalance that can no longer be cancelled. It waits only while enough
   * time remains for the members to confirm the epoch that follows.
   */
  #awaitsRebalance(queued: QueuedChange, error: CodedError, now: number): boolean {
    const { topology } = this.#context;
    if (error.code !== 'unavailable' || topology.phase !== 'switch' || !mustYield(topology, queued.request))
      return false;
    queued.confirmUntil = now + confirmWaitMs;
    return queued.confirmUntil < queued.deadline;
  }

  /**
   * Returns true if all members that take part know the current epoch. Otherwise the request waits or fails.
   */
  #mayBegin(queued: QueuedChange, next: Topology, now: number): boolean {
    const { topology } = this.#context;
    const { request } = queued;
    // New addresses leave the replica sets as they are (`src/topology/addresses.ts`).
    if (request.kind === 'address') return true;
    // A return to the former replica sets is also compatible with the previous epoch, so members may skip the
    // current one.
    if (request.kind === 'cancel' && next.phase === 'steady' && !mayFollowSwitch(topology)) return true;
    if (request.kind === 'cancel' && isReturningFromSwitch(topology) && !this.#areSettled) {
      const unsettled = topology.members.map(({ id }) => id).filter((id) => !this.#isSettled(id));
      const message =
        'the change is being rolled back, and ends once the old replicas have all writes, which is not confirmed for ' +
        `${unsettled.join(', ')}: wait for it, or remove it if it will not come back`;
      if (now >= queued.confirmUntil)
        this.#answer(queued, new CodedError('quorum-unreachable', 'unknown', message));
      return false;
    }
    // Replica sets do not change in `enrol`, so a joining node, which may never start, need not know the
    // epoch.
    const expected = topology.phase === 'enrol' ? topology.joiningNodes : [];
    const lost = lostBy(request, topology);
    queued.waitsFor = topology.members
      .filter(
        (member) =>
          !lost.includes(member.id) && !expected.includes(member) && !knowsEpoch(this.#context, member.id),
      )
      .map(({ id }) => id);
    if (queued.waitsFor.length === 0) return true;
    if (now >= queued.confirmUntil) {
      const names = queued.waitsFor.join(', ');
      const message =
        `a change starts only when every member knows epoch ${topology.epoch}, which is not confirmed for ` +
        `${names}: wait for it, or remove it if it will not come back`;
      this.#fail(queued, 'quorum-unreachable', message);
    }
    return false;
  }

  /**
   * Returns true if no member declared gone is live. Otherwise the request waits or fails.
   *
   * A member whose disk has stalled counts as down. It could never complete a decommissioning, and acknowledges no write
   * once it has begun to store the epoch that drops it.
   */
  #areGoneMembersDown(queued: QueuedChange, next: Topology, now: number): boolean {
    const { topology, links } = this.#context;
    const gone = next.change?.gone ?? [];
    const live = topology.members.filter(
      ({ id }) => gone.includes(id) && links.isLive(id) && !hasStalledDisk(this.#context, id),
    );
    if (live.length === 0) return true;
    if (now < queued.confirmUntil) return false;
    const names = live.map(({ id }) => id).join(', ');
    this.#fail(
      queued,
      'invalid',
      `${names} is reachable from this node, so it is not dead: stop its process first`,
    );
    return false;
  }

  #isSettled(id: NodeId): boolean {
    const { topology, links, now, self } = this.#context;
    if (id === self) return this.#actions.settledEpoch() >= topology.epoch;
    const link = links.get(id);
    return link !== undefined && links.view(link, now()).settledEpoch >= topology.epoch;
  }

  /**
   * Asks for votes if the live members are a quorum, so that the epoch follows every change that they have chosen. Otherwise, or if
   * they do not answer, it writes the epoch without a vote. Other members are either lost or will be sent it.
   */
  #force(queued: QueuedChange, next: Topology, now: number): void {
    const { links, log } = this.#context;
    if (now < queued.confirmUntil && this.#agreement.hasQuorum((id) => links.isLive(id))) {
      this.#propose(next, queued.confirmUntil, queued);
      return;
    }
    log.write('alarm', 'topology-forced', { epoch: next.epoch, gone: next.change?.gone.join(',') ?? '' });
    queued.isUncertain = true;
    this.#actions.forced(this.#encode(next, queued));
  }

  #succeed(queued: QueuedChange): void {
    this.#dequeue(queued);
    queued.done(undefined, this.#context.topology, queued.warnings);
  }

  #fail(queued: QueuedChange, code: CodedError['code'], message: string): void {
    const isUncertain = queued.isUncertain || (this.#proposedFor === queued && this.#proposal!.hasSentAccept);
    const end = isUncertain
      ? 'the change may have started anyway: check the topology'
      : 'nothing was changed';
    this.#answer(queued, new CodedError(code, isUncertain ? 'unknown' : 'fail', `${message}; ${end}`));
  }

  #answer(queued: QueuedChange, error: CodedError): void {
    this.#dequeue(queued);
    queued.done(error, undefined, []);
  }

  #dequeue(queued: QueuedChange): void {
    const at = this.#queue.indexOf(queued);
    if (at >= 0) this.#queue.splice(at, 1);
  }

  /**
   * Returns true for a request that declares a member dead, while too few others can vote. Its operator needs the advice
   * to force it. Any other request waits until its deadline, because the voters may only be restarting.
   */
  #isRemovalWithoutMajority({ request, confirmUntil }: QueuedChange, now: number): boolean {
    if (request.kind !== 'remove' && request.kind !== 'replace') return false;
    // The epoch that awaits installation may be the one that this request proposed. Failing the request now would
    // advise the operator to force a removal that has already been chosen.
    if (this.#actions.hasPendingEpoch()) return false;
    const { links } = this.#context;
    return !this.#agreement.hasQuorum((id) => links.isLive(id) || (now < confirmUntil && !links.isDown(id)));
  }

  #expire(queued: QueuedChange): void {
    const isProposed = this.#proposedFor === queued;
    if (queued.request.kind === 'force')
      this.#fail(queued, 'deadline-exceeded', 'storage did not persist the forced epoch in time');
    else this.#fail(queued, 'quorum-unreachable', this.#agreement.describeMissingVotes(queued.waitsFor));
    if (isProposed) this.#endProposal();
  }

  // Automatic epochs.

  /** True if the next epoch should be proposed now, without a request. */
  get #isNextDue(): boolean {
    const { topology } = this.#context;
    const { phase, change } = topology;
    const hasNoDepartedReplicas = change === undefined || topology.departedReplicas.length === 0;
    if (phase === 'steady' && hasNoDepartedReplicas && !this.#isFirstRebalanceDue) return false;
    if (this.#areSettled) return true;
    // Do not wait for members to settle if the change cannot finish.
    const isUrgent = phase === 'steady' || (!hasNoDepartedReplicas && this.#rollsBackAtOnce(topology));
    return isUrgent && doAllKnowEpoch(this.#context);
  }

  /** A new cluster has no data to move yet. An upgraded one gets its shares with its next change. */
  get #isFirstRebalanceDue(): boolean {
    const { topology } = this.#context;
    if (topology.epoch > 1 || !this.#actions.isNewCluster()) return false;
    this.#needsFirstRebalance ??= needsFirstRebalance(topology);
    return this.#needsFirstRebalance;
  }

  /** True if a change is in progress and its current phase is complete. */
  get #areSettled(): boolean {
    const { phase, members } = this.#context.topology;
    if (phase === 'steady') return false;
    return (
      (members.every(({ id }) => this.#isSettled(id)) && doAllUseEpoch(this.#context)) || this.#hasVotedForEnd
    );
  }

  /**
   * True if this node accepted the change's last epoch. That proves that all members have settled, since the epoch is
   * proposed only then.
   *
   * The remaining members may all restart after their votes, so that only a departing member learns that the epoch was
   * chosen. That member leaves, and never again reports that it has settled. Without this proof, the others would wait
   * for its report forever.
   */
  get #hasVotedForEnd(): boolean {
    const { phase, change } = this.#context.topology;
    const value = phase === 'switch' ? this.#agreement.voted : undefined;
    if (value === undefined) return false;
    const next = caughtOr(() => decodeTopology(value), undefined);
    return next?.phase === 'steady' && next.change?.id === change?.id;
  }

  /** Returns true if the change cannot finish, and the epoch need not settle. Cached, since it examines all partitions. */
  #rollsBackAtOnce(topology: Topology): boolean {
    if (this.#checked?.of !== topology)
      this.#checked = { of: topology, result: mustRollBack(topology) && !isReturningFromSwitch(topology) };
    return this.#checked.result;
  }

  #nextEpoch(): Topology | undefined {
    const { topology, wall } = this.#context;
    if (topology.phase !== 'steady' && (this.#areSettled || this.#rollsBackAtOnce(topology))) {
      return advanceEpoch(topology);
    }
    if (this.#isFirstRebalanceDue)
      return applyRequest(topology, { kind: 'rebalance' }, drawNonce(this.#random), wall()).topology;
    return removeDepartedReplicas(topology, drawNonce(this.#random), wall());
  }

  #proposeNext(now: number): void {
    if (now < this.#nextAt || this.#actions.rejectionReason() !== undefined) return;
    if (!this.#isNextDue) {
      this.#dueSince = undefined;
      return;
    }
    this.#dueSince ??= now;
    if (now - this.#dueSince < rankDelayMs * this.#rank) return;
    try {
      const next = this.#nextEpoch();
      if (next !== undefined) this.#propose(next, now + proposalMaxMs, undefined);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      this.#cannotPropose(error.message, now);
    }
  }

  /** Logs an alarm that no next epoch can be proposed, and retries later. */
  #cannotPropose(reason: string, now: number): void {
    this.#nextAt = now + cannotProposeMs;
    this.#context.log.write('alarm', 'topology-change-stalled', {
      epoch: this.#context.topology.epoch,
      reason,
    });
  }

  /** The number of live members with a lower id that are not slow. A node that is slow itself comes last. */
  get #rank(): number {
    const { topology, links, self } = this.#context;
    const prompt = topology.members.filter(({ id }) => links.isLive(id) && !links.isSlow(id));
    return links.isSlow(self) ? prompt.length : prompt.filter(({ id }) => id < self).length;
  }

  // Proposals.

  #encode(next: Topology, queued: QueuedChange | undefined): Uint8Array {
    const replacements = replacementsAfter(this.#context.topology, next, queued?.request, queued?.wall ?? 0);
    return encodeTopology(next.atRevision(this.#agreement.position.revision, replacements));
  }

  #propose(next: Topology, deadline: number, queued: QueuedChange | undefined): void {
    const { now } = this.#context;
    if (!this.#agreement.isCaughtUp) return;
    const value = this.#encode(next, queued);
    if (value.length > VALUE_BYTES_MAX) {
      const fault = `the topology would be ${value.length} bytes long`;
      if (queued === undefined) this.#cannotPropose(fault, now());
      else this.#fail(queued, 'invalid', fault);
      return;
    }
    this.#proposedFor = queued;
    this.#proposal = this.#agreement.propose(value, deadline);
    this.#agreement.advance();
  }
}

/** Returns the members that a request declares gone. The name of a machine stands for all its processes. */
function lostBy(request: TopologyRequest, { members }: Topology): readonly NodeId[] {
  const names = request.kind === 'remove' ? request.ids : request.kind === 'replace' ? [request.id] : [];
  return names.flatMap((name) => membersNamed(members, name).map(({ id }) => id));
}
