/**
 * Records each request that left its log or was split for lack of a majority, and decides by the true state of the cluster
 * (`sim/world/reachability.ts`) whether it had to. No reply reveals a fallback, so the nodes report them through two hooks.
 *
 * A request needs a majority of the replicas of each key, or its R or W if that is more. A request across slots, or for a
 * partition that is lent, also needs the wide group. So may a script, for its undeclared keys, and a request on a leaderless key,
 * which only a loan brings to a log. Shortly before the fallback, too many of them must have been:
 *
 * - for a read or blind write of one key, without a prompt path from its node, directly or through one other;
 * - for any other request, down: shut down, or without any path for a sustained time.
 *
 * While one replica is missing in that way, another that has lost data counts too, because it may not vote before it has polled that
 * one. So do all that have lost data if they are a majority, because their group then waits for an operator. For a read, a replica
 * with a full or failed disk counts as well, since reads must go on while no leader can be elected.
 *
 * Under default settings nothing justifies either, unless the key's prefix has a weaker policy.
 */

import { equalBytes } from '../../src/base/bytes.ts';
import { CodedError } from '../../src/base/errors.ts';
import { SCRIPT_TRANSACTION } from '../../src/commands/scripting/codec.ts';
import type { Lane } from '../../src/node/cluster/sites/lane.ts';
import { scopeOf } from '../../src/node/cluster/sites/lane.ts';
import type { Operation } from '../../src/node/execution/operation.ts';
import type { LoggedLane } from '../../src/node/logged/dependencies.ts';
import { isLoggedPolicy, type Policy } from '../../src/policy/policy.ts';
import { slotOf, WIDE_SLOT } from '../../src/ring/slots.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { hasDefaultSettings } from '../plans/plan.ts';
import type { Plan } from '../plans/plan-types.ts';
import type { Cluster, Machine, SimulatedNode } from '../world/cluster.ts';
import { groupsOf } from '../world/leaders.ts';
import type { Reachability } from '../world/reachability.ts';
import type { Micros, Schedule } from '../world/schedule.ts';
import type { Trace } from '../world/trace.ts';

export interface Fallback {
  /** The index of the request's origin. */
  readonly node: number;
  readonly at: Micros;
  /** `get` and `set` are plain requests on one key. A `snapshot` reads several keys, and an `update` is any other write. */
  readonly kind: 'get' | 'set' | 'snapshot' | 'update';
  /** True if its parts ran separately. Otherwise it ran with plain quorums, or in another site. */
  readonly isSplit: boolean;
  readonly keys: readonly string[];
  readonly isJustified: boolean;
  /** For a write, when its effect had reached every replica; infinity until then. */
  settledAt: Micros;
  readonly text: string;
}

/** How long a node may need to notice that a replica is back, in microseconds: for one request, and by gossip. */
const noticeUs = { plain: 600_000, gossip: 1_500_000 } as const;
const pollIntervalUs = 100_000;
/** A write has settled if the replicas are equal in a cluster that is whole, and that stays so for this long. */
const settleUs = 500_000;

/** A write that fell back, and how far its effect has spread. */
interface Unsettled {
  readonly fallback: Fallback;
  isInFlight: boolean;
  equalAt: Micros | undefined;
}

export class FallbackMonitor {
  /** In order of time. */
  readonly fallbacks: Fallback[] = [];
  readonly #schedule: Schedule;
  readonly #trace: Trace;
  readonly #cluster: Cluster;
  readonly #reachability: Reachability;
  /** Messages between sites take longer. */
  readonly #lagUs: Micros;
  readonly #hasDefaults: boolean;
  /** The number of fallbacks that each process has reported, without splits. */
  readonly #reported: Map<SimulatedNode, number> = new Map();
  readonly #unsettled: Set<Unsettled> = new Set();

  /** Create it before any node starts. */
  constructor(schedule: Schedule, trace: Trace, cluster: Cluster, plan: Plan, reachability: Reachability) {
    this.#schedule = schedule;
    this.#trace = trace;
    this.#cluster = cluster;
    this.#reachability = reachability;
    this.#hasDefaults = hasDefaultSettings(plan);
    this.#lagUs = 4000 * (plan.sites?.roundTripMs ?? 0);
    cluster.startListeners.push((machine, node) => this.#attach(machine, node));
    cluster.beforeEnd = (machine) => this.#compareCounters(machine);
    this.#poll();
  }

  #attach(machine: Machine, node: SimulatedNode): void {
    const groups = groupsOf(node);
    groups.environment.onFallback = (lane, operation) => {
      this.#reported.set(node, (this.#reported.get(node) ?? 0) + 1);
      const keys = keysOf(lane, operation);
      const mayBeWide =
        operation.operation === SCRIPT_TRANSACTION || !isLoggedPolicy(operation.policy, lane.n);
      this.#record(machine, lane, kindOf(operation, keys), false, keys, operation.policy, mayBeWide);
    };
    node.onSplit = (keys, policy, isReadOnly) => {
      // Without a log, nothing isolates the keys of one slot anyway.
      if (!isLoggedPolicy(policy, groups.environment.context.n) && !spansSlots(keys)) return;
      const context = groups.environment.lane(scopeOf(groups.environment.context, policy));
      this.#record(
        machine,
        context,
        isReadOnly ? 'snapshot' : 'update',
        true,
        keys,
        policy,
        spansSlots(keys),
      );
    };
  }

  /** A fallback that bypassed the hook would escape every check. */
  #compareCounters({ id, node }: Machine): void {
    if (node === undefined) return;
    const { updatesWithoutMajority, requestsWithoutMajority } = node.stats();
    const counted = updatesWithoutMajority + requestsWithoutMajority;
    const reported = this.#reported.get(node) ?? 0;
    this.#reported.delete(node);
    if (counted !== reported)
      this.#cluster.faults.push(
        `${id} counted ${counted} fallbacks, and reported ${reported} to the simulation`,
      );
  }

  #record(
    origin: Machine,
    context: Lane,
    kind: Fallback['kind'],
    isSplit: boolean,
    keys: readonly string[],
    policy: Policy,
    mayBeWide: boolean,
  ): void {
    const at = this.#schedule.now;
    this.#reachability.sample();
    const plansOf = (key: string) => context.sites?.plans.preferred(key, policy) ?? context.plans;
    const replicaSets = keys.map((key) => plansOf(key).of(slotOf(key)).replicas);
    if (mayBeWide || this.#isLent(context, keys))
      replicaSets.push(plansOf(keys[0] ?? '').of(WIDE_SLOT).replicas);
    const missing = replicaSets.map((replicas) => this.#missingOf(origin, replicas, kind));
    const isJustified =
      !(this.#hasDefaults && policy.strict) &&
      replicaSets.some(
        ({ length }, index) => length - missing[index]!.length < neededOf(kind, policy, length),
      );
    const lacked = [...new Set(missing.flat())].join(' ') || 'none';
    const text =
      `${origin.id} ${isSplit ? 'split' : 'fell back with'} ${kind === 'update' ? 'an' : 'a'} ${kind} of ` +
      `${[...new Set(keys)].join(', ')} at ${at / 1000} ms, and of the replicas ${[...new Set(replicaSets.map((ids) => ids.join(' ')))].join(' and ')} it lacked ${lacked}`;
    const fallback = { node: origin.index, at, kind, isSplit, keys, isJustified, settledAt: Infinity, text };
    this.fallbacks.push(fallback);
    if (kind === 'set' || kind === 'update')
      this.#unsettled.add({ fallback, isInFlight: true, equalAt: undefined });
    this.#trace.log(at, () => `FALLBACK ${text}`);
  }

  /** Returns true if the log of any replica says that the partition of one of the keys is lent. */
  #isLent({ scope }: Lane, keys: readonly string[]): boolean {
    return this.#cluster.machines.some(
      ({ node }) =>
        node !== undefined &&
        keys.some((key) => groupsOf(node).bypass.isLent(groupsOf(node).environment.lane(scope), slotOf(key))),
    );
  }

  /** Returns the replicas that a request of this kind could not use. */
  #missingOf(origin: Machine, replicas: readonly string[], kind: Fallback['kind']): string[] {
    const reachability = this.#reachability;
    const { health } = reachability;
    const isPlain = kind === 'get' || kind === 'set';
    const since = this.#schedule.now - this.#lagUs - (isPlain ? noticeUs.plain : noticeUs.gossip);
    const machines = this.#cluster.machines.filter(({ id }) => replicas.includes(id));
    const lost = machines.filter(({ index }) =>
      isPlain
        ? reachability.wasMissed(origin.index, index, since)
        : reachability.wasDown(origin.index, index, since),
    );
    const recovering = machines.filter(({ index }) => health.had(index, ['recovering'], since));
    return machines
      .filter(
        (machine) =>
          lost.includes(machine) ||
          ((kind === 'get' || kind === 'snapshot') && health.had(machine.index, ['unwritable'], since)) ||
          ((lost.length > 0 || 2 * recovering.length > machines.length) && recovering.includes(machine)),
      )
      .map(({ id }) => id);
  }

  #poll(): void {
    for (const write of this.#unsettled) this.#follow(write);
    this.#schedule.after(pollIntervalUs, () => this.#poll());
  }

  /** Follows a write from its origin to the disks of all replicas. A fault in between may hold a copy back, so it starts over. */
  #follow(write: Unsettled): void {
    const { now } = this.#schedule;
    const { fallback } = write;
    if (now - this.#reachability.wholeSince < settleUs + this.#lagUs) write.equalAt = undefined;
    else if (write.isInFlight) {
      const stats = this.#cluster.machines[fallback.node]!.node?.stats();
      write.isInFlight = stats !== undefined && stats.requestsInFlight + stats.writesUnsettled > 0;
    } else if (write.equalAt === undefined)
      write.equalAt = this.#haveEqualReplicas(fallback.keys) ? now : undefined;
    else if (now - write.equalAt >= settleUs + this.#lagUs) {
      fallback.settledAt = now;
      this.#unsettled.delete(write);
    }
  }

  #haveEqualReplicas(keys: readonly string[]): boolean {
    const { present, topology } = this.#cluster;
    if (topology?.phase !== 'steady' || present.some(({ node }) => node?.stats().hintBytes !== 0))
      return false;
    return keys.every((key) => {
      const replicas = topology.read.preferenceList(slotOf(key));
      const [first, ...others] = present
        .filter(({ id }) => replicas.includes(id))
        .map(({ disk }) => disk.peek(rowKeyOf(key)) ?? new Uint8Array(0));
      return others.every((row) => equalBytes(row, first!));
    });
  }
}

function keysOf(lane: LoggedLane, operation: Operation): readonly string[] {
  try {
    return [...new Set([operation.key, ...lane.transactions.prepare(operation, 'log').keys])];
  } catch (error) {
    if (error instanceof CodedError) return [operation.key];
    throw error;
  }
}

function kindOf({ kind, isReadOnly }: Operation, keys: readonly string[]): Fallback['kind'] {
  if (isReadOnly) return keys.length === 1 ? 'get' : 'snapshot';
  return kind === 'write' ? 'set' : 'update';
}

function spansSlots(keys: readonly string[]): boolean {
  return new Set(keys.map((key) => slotOf(key))).size !== 1;
}

/** Returns how many of a key's replicas a request needs in order to use the log. */
function neededOf(kind: Fallback['kind'], { r, w }: Policy, replicas: number): number {
  const quorum = kind === 'update' ? Math.max(r, w) : kind === 'set' ? w : r;
  return Math.min(replicas, Math.max(quorum, (replicas >> 1) + 1));
}
