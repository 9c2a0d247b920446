/**
 * Requests the plan's topology changes as an operator would. A change that is rejected or unanswered is
 * retried at the next node until it starts. An admitted machine is started with the current topology, and one
 * that learns it is no longer a member is stopped. For `remove` and `replace`, the lost machine is destroyed
 * first, because the operator must guarantee that it does not return.
 *
 * When the fault phase ends, changes that have not started are dropped, except those for lost members: the
 * cluster would wait for those members forever. If the nodes then still advise `--force`, the operator follows that advice.
 *
 * `remove-cut-off` is the exception: its members keep running and serving until the faults end, so it must be refused if it could
 * lose a write.
 *
 * An `absence` is no request: `absences.ts` takes a member away, and brings it back after the cluster may have replaced it.
 */

import { Prng } from '../../src/base/prng.ts';
import type { TopologyRequest } from '../../src/node/api/api.ts';
import type { NodeLimits } from '../../src/node/api/options.ts';
import type { Topology, TopologyMember } from '../../src/topology/topology.ts';
import type { Coverage } from '../monitors/coverage.ts';
import type { PlanChange } from '../plans/churn-plan.ts';
import type { Plan } from '../plans/plan.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import type { Schedule } from '../world/schedule.ts';
import { EVENT, type Trace } from '../world/trace.ts';
import { Absences } from './absences.ts';

/** Poll interval, and retry interval for a change, in microseconds. */
const pollIntervalUs = 50_000;
const retryUs = 200_000;
/** A change that blocks the removal of a lost member for this long is cancelled (microseconds). */
const cancelAfterUs = 2_000_000;
/** A removal that is still refused so many microseconds after healing is forced. */
const forceAfterUs = 3_000_000;

export function zonesOf({ churn }: Plan): number {
  return churn?.zones ?? 1;
}

interface WaitingChange {
  readonly change: PlanChange;
  /** Index of the next machine to send the request to. */
  next: number;
  isInFlight: boolean;
  /** Number of attempts. Keeps the timeout of an earlier attempt from ending a later one. */
  attempts: number;
  retryAt: number;
  firstRequestedAt: number;
  /** True if the next request is forced. */
  isForced: boolean;
}

export class Churn {
  readonly #schedule: Schedule;
  readonly #trace: Trace;
  readonly #cluster: Cluster;
  readonly #plan: Plan;
  #waiting: WaitingChange[] = [];
  #isOver = false;
  #forceFrom = Number.POSITIVE_INFINITY;
  readonly #inFlight: Set<WaitingChange> = new Set();
  readonly #absences: Absences;
  readonly #prng: Prng;
  readonly #members: readonly TopologyMember[];

  constructor(
    schedule: Schedule,
    trace: Trace,
    cluster: Cluster,
    plan: Plan,
    members: readonly TopologyMember[],
    coverage: Coverage,
  ) {
    this.#schedule = schedule;
    this.#trace = trace;
    this.#cluster = cluster;
    this.#plan = plan;
    this.#members = members;
    this.#absences = new Absences(schedule, trace, cluster, coverage, (node) =>
      this.#add({ atMs: 0, kind: 'rejoin', node, lost: node, through: 0, weight: 1 }),
    );
    this.#prng = new Prng(plan.seed ^ 0x6e657773);
    if (plan.churn !== undefined) cluster.fetchTopology = (machine) => this.#fetchTopology(machine);
  }

  /** The limits of a process that starts now. The final checks stop nodes for long, and expect them to stay members. */
  get limits(): Partial<NodeLimits> {
    const { replaceAfterMs } = this.#plan.churn ?? {};
    return replaceAfterMs === undefined || this.#isOver ? {} : { replaceAfterMs };
  }

  /** Schedules each change of the plan. */
  begin(startMs: number): void {
    const { churn } = this.#plan;
    if (churn === undefined) return;
    for (const change of churn.changes) {
      this.#schedule.at((startMs + change.atMs) * 1000, () => this.#add(change));
    }
    this.#schedule.after(pollIntervalUs, () => this.#poll());
  }

  /** Ends the fault phase. Drops changes that have not started, except those for lost members. */
  healed(): void {
    this.#isOver = true;
    this.#absences.healed();
    this.#forceFrom = this.#schedule.now + forceAfterUs;
    // A request in flight may still start its change.
    for (const waiting of this.#waiting) if (waiting.isInFlight) this.#inFlight.add(waiting);
    this.#waiting = this.#waiting.filter(({ change }) => outlastsFaults(change));
  }

  /** Number of requests that may still change the topology. */
  get pending(): number {
    return (
      this.#waiting.filter(({ change, isInFlight }) => isInFlight || outlastsFaults(change)).length +
      this.#absences.pending +
      this.#inFlight.size
    );
  }

  #add(change: PlanChange): void {
    if (this.#isOver && !outlastsFaults(change)) return;
    if (change.absence !== undefined) {
      this.#absences.begin(change.node, change.absence);
      return;
    }
    // The founding needs every member.
    if (isForLost(change) && !this.#cluster.isFounded) return;
    this.#trace.add(this.#schedule.now, EVENT.fault, change.node, -2, change.through);
    this.#trace.log(this.#schedule.now, () => `CHANGE ${change.kind} ${this.#id(change.node)}`);
    for (const index of this.#lostBy(change)) {
      this.#absences.destroyed.add(index);
      this.#cluster.retire(index, true);
    }
    this.#waiting.push({
      change,
      next: change.through,
      isInFlight: false,
      attempts: 0,
      retryAt: 0,
      firstRequestedAt: this.#schedule.now,
      isForced: false,
    });
  }

  #lostBy(change: PlanChange): number[] {
    if (change.kind !== 'remove-site') return isForLost(change) ? [change.lost] : [];
    const ofNode = this.#plan.sites!.ofNode.slice(0, this.#plan.nodes);
    return [...ofNode.keys()].filter((index) => ofNode[index] === ofNode[change.lost]);
  }

  #poll(): void {
    this.#schedule.after(pollIntervalUs, () => this.#poll());
    const { topology } = this.#cluster;
    if (topology !== undefined) this.#absences.poll(topology);
    if (topology !== undefined) this.#reconcileMachines(topology);
    for (const waiting of [...this.#waiting]) {
      if (waiting.isInFlight || this.#schedule.now < waiting.retryAt) continue;
      if (topology !== undefined && this.#isDone(waiting.change, topology)) this.#drop(waiting);
      else this.#request(waiting);
    }
  }

  /** Starts admitted machines, and stops those that have learned they are no longer members. */
  #reconcileMachines(topology: Topology): void {
    for (const machine of this.#cluster.machines) {
      if (machine.state === 'unborn' && topology.has(machine.id))
        this.#cluster.admit(machine.index, topology);
      else if (machine.state === 'present' && machine.node?.topology.has(machine.id) === false) {
        this.#trace.log(this.#schedule.now, () => `${machine.id} has left`);
        this.#cluster.retire(machine.index, false);
      } else if (machine.state === 'present' && this.#isRemovedWhileCutOff(machine, topology))
        this.#cluster.retire(machine.index, true);
      else if (machine.state === 'present' && machine.isStarted) this.#refreshIfIsolated(machine, topology);
    }
  }

  #isRemovedWhileCutOff({ id, index }: Machine, topology: Topology): boolean {
    return (
      this.#isOver &&
      !topology.has(id) &&
      this.#plan.churn!.changes.some(({ cutOff }) => cutOff?.includes(index))
    );
  }

  /**
   * Simulates a starting process that fetches the topology over HTTP. During faults, half of the attempts
   * fail.
   */
  #fetchTopology(machine: Machine): Topology | undefined {
    const others = this.#cluster.present.filter((other) => other !== machine && other.ready);
    if (others.length === 0 || (!this.#isOver && this.#prng.chance(0.5))) return undefined;
    const topologies = others.map((other) => other.node!.topology);
    return topologies.reduce((one, other) => (other.epoch > one.epoch ? other : one));
  }

  /**
   * A running node with no live peers fetches the topology too, because peers that removed it reject its
   * connections.
   */
  #refreshIfIsolated(machine: Machine, latest: Topology): void {
    if (!this.#isOver || machine.node === undefined || machine.node.topology.epoch === latest.epoch) return;
    const hasLivePeer = machine.node.members().some(({ id, live }) => live && id !== machine.id);
    if (!hasLivePeer) this.#cluster.input(machine, (node) => node.learnTopology(latest));
  }

  #isDone(change: PlanChange, topology: Topology): boolean {
    const isMember = (index: number): boolean => topology.has(this.#id(index));
    const owns = (index: number): boolean => topology.read.has(this.#id(index));
    switch (change.kind) {
      case 'join':
        // If the join was cancelled after admission, the process has exited and does not return.
        return isMember(change.node) || this.#cluster.machines[change.node]!.state === 'gone';
      case 'rejoin':
        return isMember(change.node);
      case 'leave':
        return !isMember(change.node) || topology.change?.nodes.includes(this.#id(change.node)) === true;
      case 'remove':
      case 'remove-site':
        return !isMember(change.lost) && !owns(change.lost);
      case 'replace':
        // If another change blocked the replacement, the node was removed without a successor.
        return !isMember(change.lost) && !owns(change.lost);
      case 'remove-cut-off':
        return !isMember(change.lost);
      default:
        return false;
    }
  }

  #request(waiting: WaitingChange): void {
    const { change } = waiting;
    const { isForced } = waiting;
    const machine = this.#machineFrom(change.cutOff === undefined ? waiting.next : change.through);
    waiting.retryAt = this.#schedule.now + retryUs;
    if (machine === undefined) return;
    waiting.next = machine.index + 1;
    waiting.isInFlight = true;
    const attempt = ++waiting.attempts;
    const { incarnation } = machine;
    const isBlocked = isForLost(change) && this.#schedule.now - waiting.firstRequestedAt > cancelAfterUs;
    const { topology } = this.#cluster;
    const unforced = isBlocked ? this.#unblockingRequest(change, topology) : this.#requestOf(change);
    const gone = this.#lostBy(change).map((index) => this.#id(index));
    const request: TopologyRequest = isForced ? { kind: 'force', gone } : unforced;
    this.#cluster.wasForced ||= isForced;
    const checkAlive = (): void => {
      if (!waiting.isInFlight || waiting.attempts !== attempt) return;
      // A process that has exited never replies.
      if (machine.incarnation !== incarnation) this.#answered(waiting);
      else this.#schedule.after(retryUs, checkAlive);
    };
    this.#schedule.after(retryUs, checkAlive);
    this.#cluster.input(machine, (node) =>
      node.changeTopology(request, (error) => {
        if (machine.incarnation !== incarnation) return;
        this.#answered(waiting);
        const outcome = error === undefined ? 'started' : `${error.code}: ${error.message}`;
        this.#trace.log(this.#schedule.now, () => `${machine.id} → ${request.kind} ${outcome}`);
        waiting.isForced =
          isForLost(change) &&
          this.#schedule.now > this.#forceFrom &&
          error?.message.includes('--force') === true;
        // A started change is not requested again, even if it is cancelled later. Changes for lost members
        // are retried until the topology shows them.
        if (error === undefined && !outlastsFaults(change)) this.#drop(waiting);
        else if (error?.code === 'invalid' && change.kind === 'cancel') this.#drop(waiting);
      }),
    );
  }

  #answered(waiting: WaitingChange): void {
    waiting.isInFlight = false;
    this.#inFlight.delete(waiting);
  }

  /**
   * Returns the request that unblocks the removal of a lost member: the change in progress may itself be
   * waiting for that member.
   */
  #unblockingRequest(change: PlanChange, topology: Topology | undefined): TopologyRequest {
    const id = this.#id(change.lost);
    if (topology === undefined || topology.phase === 'steady') return this.#requestOf(change);
    const { phase } = topology;
    const { gone, nodes, kind } = topology.change!;
    const isOther = !gone.includes(id);
    // The change may also be waiting for a joining node that exited after an earlier, cancelled join.
    const isJoining = kind === 'join' || kind === 'replace';
    const isAbandoned =
      isJoining && this.#cluster.machines.some((one) => one.state === 'gone' && nodes.includes(one.id));
    if ((isOther || isAbandoned) && phase !== 'switch') return { kind: 'cancel' };
    return isOther ? { kind: 'remove', ids: [id] } : this.#requestOf(change);
  }

  #requestOf(change: PlanChange): TopologyRequest {
    const { kind, node, lost, weight, role } = change;
    const member = this.#members[node]!;
    switch (kind) {
      case 'join':
        return { kind, member };
      case 'absence':
      case 'rejoin':
        return { kind: 'join', member };
      case 'leave':
        return { kind, id: member.id };
      case 'remove':
        return { kind, ids: [this.#id(lost)] };
      case 'replace':
        // If the replacement was cancelled after admission, the process has exited and does not return.
        if (this.#cluster.machines[node]!.state === 'gone') return { kind: 'remove', ids: [this.#id(lost)] };
        return { kind, id: this.#id(lost), member };
      case 'weight':
        return { kind, id: member.id, weight };
      case 'site':
        return { kind, name: this.#plan.sites!.ofNode[node]!, role: role! };
      case 'remove-site':
        return { kind: 'remove', ids: this.#lostBy(change).map((index) => this.#id(index)) };
      case 'remove-cut-off':
        return { kind: 'remove', ids: change.cutOff!.map((index) => this.#id(index)) };
      case 'rebalance':
      case 'cancel':
        return { kind };
    }
  }

  #machineFrom(start: number): Machine | undefined {
    const { machines } = this.#cluster;
    for (let i = 0; i < machines.length; i++) {
      const machine = machines[(start + i) % machines.length]!;
      if (machine.state === 'present' && machine.up && machine.ready && !machine.frozen) return machine;
    }
    return undefined;
  }

  #drop(waiting: WaitingChange): void {
    this.#waiting = this.#waiting.filter((other) => other !== waiting);
  }

  #id(index: number): string {
    return this.#members[index]!.id;
  }
}

function isForLost({ kind }: PlanChange): boolean {
  return kind === 'remove' || kind === 'remove-site' || kind === 'replace';
}

function outlastsFaults(change: PlanChange): boolean {
  return isForLost(change) || change.kind === 'rejoin';
}
