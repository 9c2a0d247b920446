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

import { CodedError } from '../../../base/errors.ts';
import type { AcceptorAnswer } from '../../../paxos/acceptor.ts';
import { VALUE_BYTES_MAX } from '../../../paxos/acceptor.ts';
import type { Ballot } from '../../../paxos/ballot.ts';
import type { Random } from '../../../ports/random.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { machineOf } from '../../../ring/machines.ts';
import {
  advanceEpoch,
  applyRequest,
  isReturningFromSwitch,
  mayFollowSwitch,
  mustRollBack,
  removeDepartedReplicas,
  renewEpoch,
  type Transition,
} from '../../../topology/changes.ts';
import { decodeTopology, encodeTopology } from '../../../topology/codec.ts';
import type { TopologyRequest } from '../../../topology/request.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { TopologyDone } from '../../api/api.ts';
import type { TopologyContext } from './dependencies.ts';
import { doAllKnowEpoch, doAllUseEpoch, hasStalledDisk, knowsEpoch } from './known-epoch.ts';
import { TopologyProposal } from './topology-proposal.ts';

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
  /** Sends a Paxos request to a member, which may be this node. */
  prepare(to: NodeId, epoch: number, ballot: Ballot): void;
  accept(to: NodeId, epoch: number, ballot: Ballot, value: Uint8Array): void;
  /** Called when an epoch has been chosen. `value` is its encoding. */
  chosen(topology: Topology, value: Uint8Array): void;
  /** Returns the latest epoch that this node has durably settled. */
  settledEpoch(): number;
  /** Returns the reason why this node rejects requests, or undefined. */
  rejectionReason(): string | undefined;
  /** Returns true while an epoch awaits installation or storage. Nothing is proposed meanwhile. */
  hasPendingEpoch(): boolean;
  /** Returns true if this node abstains from voting until later epochs exist. */
  mustRenew(): boolean;
  /** Returns the value that this node accepted for the next epoch, if any. */
  voted(): Uint8Array | undefined;
}

/** The result of applying a request to a topology, cached because replica placement is expensive. */
interface Draft {
  readonly of: Topology;
  readonly transition: Transition;
}

interface QueuedChange {
  readonly request: TopologyRequest;
  readonly done: TopologyDone;
  readonly changeId: number;
  readonly wall: number;
  readonly deadline: number;
  readonly confirmUntil: number;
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
  readonly #actions: DriverActions;
  readonly #queue: QueuedChange[] = [];
  #proposal: TopologyProposal | undefined = undefined;
  /** The request behind the proposal; undefined for an automatic next epoch. */
  #proposedFor: QueuedChange | undefined = undefined;
  /** Since when the next epoch has been due. It is not proposed before `#nextAt`. */
  #dueSince: number | undefined = undefined;
  #nextAt = 0;
  /** Cached result of `#rollsBackAtOnce` for the topology checked last. */
  #checked: { readonly of: Topology; readonly result: boolean } | undefined = undefined;

  constructor(context: TopologyContext, random: Random, actions: DriverActions) {
    this.#context = context;
    this.#random = random;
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
      changeId: this.#randomId(),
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
    this.#proposal = undefined;
    this.#proposedFor = undefined;
    for (const queued of this.#queue.splice(0)) this.#fail(queued, 'unavailable', 'this node is stopping');
  }

  tick(now: number): void {
    this.#driveProposal(now);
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
    const { epoch } = this.#context.topology;
    if (this.#proposal !== undefined && this.#proposal.epoch <= epoch) this.#endProposal();
    this.#dueSince = undefined;
    this.#nextAt = 0;
    for (const queued of [...this.#queue]) if (this.#proposal === undefined) this.#process(queued, now);
  }

  /** Handles an acceptor's reply. */
  answered(from: NodeId, epoch: number, answer: AcceptorAnswer): void {
    const proposal = this.#proposal;
    if (proposal === undefined || proposal.epoch !== epoch) return;
    proposal.answered(from, answer, this.#context.now());
    this.#takeChosen();
  }

  #driveProposal(now: number): void {
    const proposal = this.#proposal;
    if (proposal === undefined) return;
    proposal.tick(now);
    this.#takeChosen();
    if (this.#proposal === undefined || now < proposal.deadline) return;
    const queued = this.#proposedFor;
    if (queued !== undefined) queued.waitsFor = proposal.awaited;
    this.#endProposal();
    this.#nextAt = now + proposeAgainMs;
  }

  #endProposal(): void {
    if (this.#proposedFor !== undefined && this.#proposal?.hasSentAccept)
      this.#proposedFor.isUncertain = true;
    this.#proposal = undefined;
    this.#proposedFor = undefined;
  }

  #takeChosen(): void {
    const value = this.#proposal?.chosen;
    if (value === undefined) return;
    this.#endProposal();
    try {
      this.#actions.chosen(decodeTopology(value), value);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      this.#context.log.write('alarm', 'topology-unreadable', { message: error.message });
    }
  }

  // Requested changes.

  /** Answers a request, proposes it, or leaves it queued. */
  #process(queued: QueuedChange, now: number): void {
    const { topology } = this.#context;
    try {
      if (queued.draft?.of !== topology) {
        const transition = applyRequest(topology, queued.request, queued.changeId, queued.wall);
        queued.draft = { of: topology, transition };
      }
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      // An earlier proposal of this request may have been chosen. `applyRequest` then rejects the request because of
      // the change that it began itself, and the operator would get an error for a change that is under way.
      if (topology.change?.id === queued.changeId) this.#succeed(queued);
      else this.#answer(queued, error);
      return;
    }
    const { topology: next } = queued.draft.transition;
    if (next === topology || topology.change?.id === queued.changeId) {
      this.#succeed(queued);
      return;
    }
    queued.warnings = queued.draft.transition.warnings;
    if (!this.#areGoneMembersDown(queued, next, now)) return;
    if (queued.request.kind === 'force') this.#force(queued, next);
    else if (this.#mayBegin(queued, next, now)) this.#propose(next, queued.deadline, queued);
  }

  /**
   * Returns true if all members that take part know the current epoch. Otherwise the request waits or fails.
   */
  #mayBegin(queued: QueuedChange, next: Topology, now: number): boolean {
    const { topology } = this.#context;
    const { request } = queued;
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
    const lost = request.kind === 'remove' ? request.ids : request.kind === 'replace' ? [request.id] : [];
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

  /** Writes the epoch without a vote. Other members are either lost or will be sent it. */
  #force(queued: QueuedChange, next: Topology): void {
    this.#context.log.write('alarm', 'topology-forced', {
      epoch: next.epoch,
      gone: next.change?.gone.join(',') ?? '',
    });
    queued.isUncertain = true;
    this.#actions.chosen(next, encodeTopology(next));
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
    const { topology, links, self } = this.#context;
    const { voters } = topology;
    const able = voters.filter(({ id }) => {
      if (id === self) return !this.#actions.mustRenew();
      return links.isLive(id) || (now < confirmUntil && !links.isDown(id));
    });
    return 2 * able.length <= voters.length;
  }

  #expire(queued: QueuedChange): void {
    const isProposed = this.#proposedFor === queued;
    if (queued.request.kind === 'force')
      this.#fail(queued, 'deadline-exceeded', 'storage did not persist the forced epoch in time');
    else this.#fail(queued, 'quorum-unreachable', this.#describeMissingVotes(queued));
    if (isProposed) this.#endProposal();
  }

  /** Says why a change got no majority, and when `--force` is the remedy. */
  #describeMissingVotes({ waitsFor }: QueuedChange): string {
    const { topology, links } = this.#context;
    const voters = topology.voters.map(({ id }) => id);
    const majority = Math.floor(voters.length / 2) + 1;
    const missing = voters.filter((id) => !links.isLive(id) || waitsFor.includes(id));
    const unreachable = voters.filter((id) => !links.isLive(id));
    const silent = missing.length === 0 ? '' : `, and no answer came from ${missing.join(', ')}`;
    const hasLiveMajority = voters.length - unreachable.length >= majority;
    const abstention = hasLiveMajority ? ' (a member that has lost its disk does not vote)' : '';
    const what = `a change needs the votes of ${majority} of ${voters.length} members${silent}${abstention}`;
    if (unreachable.length === 0) {
      return (
        `${what}: try again; only if half of the members have lost their disks, let them rebuild, stop one of ` +
        'them, and run "dure node remove ID --force"'
      );
    }
    // A machine that still runs a process is not lost.
    const running = topology.members.filter(({ id }) => links.isLive(id)).map(({ id }) => machineOf(id));
    const lost = unreachable.map((id) => (running.includes(machineOf(id)) ? id : machineOf(id)));
    return (
      `${what}: restart or reconnect the missing members; only if they are permanently lost, run ` +
      `"dure node remove ${lost.join(' ')} --force"`
    );
  }

  // Automatic epochs.

  /** True if the next epoch should be proposed now, without a request. */
  get #isNextDue(): boolean {
    const { topology } = this.#context;
    const { phase, change } = topology;
    const hasNoDepartedReplicas = change === undefined || topology.departedReplicas.length === 0;
    if (phase === 'steady' && hasNoDepartedReplicas && !this.#actions.mustRenew()) return false;
    if (this.#areSettled) return true;
    // Do not wait for members to settle if the change cannot finish, or if this node must regain its vote
    // while the others still have theirs.
    const isUrgent =
      phase === 'steady' ||
      this.#actions.mustRenew() ||
      (!hasNoDepartedReplicas && this.#rollsBackAtOnce(topology));
    return isUrgent && doAllKnowEpoch(this.#context);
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
    const value = phase === 'switch' ? this.#actions.voted() : undefined;
    if (value === undefined) return false;
    try {
      const next = decodeTopology(value);
      return next.phase === 'steady' && next.change?.id === change?.id;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return false;
    }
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
    const next = removeDepartedReplicas(topology, this.#randomId(), wall());
    return next ?? (this.#actions.mustRenew() ? renewEpoch(topology) : undefined);
  }

  /** Returns 48 random bits. */
  #randomId(): number {
    return (this.#random.u32() & 0xffff) * 0x1_0000_0000 + this.#random.u32();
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

  #propose(next: Topology, deadline: number, queued: QueuedChange | undefined): void {
    const { topology, self, now } = this.#context;
    const value = encodeTopology(next);
    if (value.length > VALUE_BYTES_MAX) {
      const fault = `the topology would be ${value.length} bytes long`;
      if (queued === undefined) this.#cannotPropose(fault, now());
      else this.#fail(queued, 'invalid', fault);
      return;
    }
    const { epoch } = next;
    const acceptors = topology.voters.map(({ id }) => id);
    const options = { self, acceptors, epoch, value, random: this.#random, deadline };
    this.#proposedFor = queued;
    this.#proposal = new TopologyProposal(options, {
      prepare: (to, ballot) => this.#actions.prepare(to, epoch, ballot),
      accept: (to, ballot, chosen) => this.#actions.accept(to, epoch, ballot, chosen),
    });
    this.#driveProposal(now());
  }
}
