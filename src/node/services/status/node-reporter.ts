/**
 * Reports the node's state to gossip, metrics and status requests. It only assembles what other components
 * provide, and is not on the request path.
 */

import type { NodeId } from '../../../ports/transport.ts';
import type { MemberView, NodeApi, NodeStats } from '../../api/api.ts';
import type { NodePorts } from '../../api/options.ts';
import type { NodeStatus } from '../../api/status.ts';
import { REFUSED_RECENTLY_MS } from '../../api/verdict.ts';
import { clockSetBackMs } from '../../cluster/identity/timestamps.ts';
import { memberViews } from '../../cluster/peers/member-views.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import type { Replacer } from '../../cluster/replacement/replacer.ts';
import type { TopologyHandler } from '../../cluster/topology/topology-handler.ts';
import type { Admission } from '../../execution/admission/admission.ts';
import type { HintHandler } from '../../leaderless/handoff/hint-handler.ts';
import type { RepairHandler } from '../../repair/anti-entropy/repair-handler.ts';
import type { DiskLossDetector } from '../../repair/recovery/disk-loss-detector.ts';
import type { HorizonHandler } from '../../repair/tombstones/horizon-handler.ts';
import { RequestSpread } from '../../runtime/request-spread.ts';
import type { Evictor } from '../eviction/evictor.ts';
import { type Availability, availabilityOf } from './availability.ts';
import type { StatusContext } from './dependencies.ts';
import { GrayFailures } from './gray-failures.ts';
import { nodeStatus } from './node-status.ts';
import { type SiteSources, sitesStatus } from './site-status.ts';

/** Interval for refreshing this node's gossiped state, in milliseconds. */
const gossipRefreshMs = 1000;

/** The components that provide state. */
export interface ReporterSources {
  readonly context: StatusContext;
  readonly storage: NodePorts['storage'];
  readonly oldestUndelivered: SiteSources['oldestUndelivered'];
  /** The requests of each lane. */
  readonly admissions: () => readonly Admission[];
  readonly hints: HintHandler;
  readonly repair: RepairHandler;
  readonly horizon: HorizonHandler;
  readonly diskLoss: DiskLossDetector;
  readonly policies: Policies;
  readonly topologyHandler: TopologyHandler;
  readonly replacer: Replacer;
  readonly evictor: Evictor;
}

export class NodeReporter {
  readonly spread: RequestSpread;
  readonly #sources: ReporterSources;
  readonly #startedAt: number;
  readonly #grayFailures: GrayFailures;
  #gossipedAt = Number.NEGATIVE_INFINITY;
  /** Requests and rows rejected for overload as of the last tick, and when that count last rose. */
  #overloads = 0;
  #overloadedAt = Number.NEGATIVE_INFINITY;
  #availability: Availability | undefined = undefined;
  /** The inputs from which the cached availability was computed. */
  #availabilityInputs: readonly unknown[] = [];

  constructor(sources: ReporterSources) {
    this.#sources = sources;
    this.#startedAt = sources.context.now();
    this.spread = new RequestSpread(sources.context.counters);
    this.#grayFailures = new GrayFailures(sources.context);
  }

  /** Tracks overload and gray failures, and periodically refreshes the gossiped state. */
  tick(now: number): void {
    const { counters, replica } = this.#sources.context;
    const overloads = counters.failuresOverload + replica.merger.rowsRejectedFull;
    if (overloads !== this.#overloads) this.#overloadedAt = now;
    this.#overloads = overloads;
    this.#grayFailures.tick(now);
    if (now - this.#gossipedAt >= gossipRefreshMs) this.updateGossip();
    this.spread.tick(now);
  }

  /** Refreshes the gossiped state now, after a change that other members wait for. */
  updateGossip(): void {
    const { context, diskLoss, hints, topologyHandler, replacer } = this.#sources;
    this.#gossipedAt = context.now();
    const { rebuildingSince } = diskLoss;
    const { epoch, settledEpoch } = topologyHandler;
    context.links.setReportedState({
      epoch,
      settledEpoch,
      rebuildingSince,
      hintsClosedUpTo: hints.hintsClosedUpTo(),
      hasRoom: replacer.hasRoom,
    });
  }

  /** Returns a member's hint watermark, as it gossips; see `HintRegistry.hintsClosedUpTo`. */
  hintsClosedUpToOf(member: NodeId): number {
    const { context, hints } = this.#sources;
    if (member === context.self) return hints.hintsClosedUpTo();
    const link = context.links.get(member);
    return link === undefined ? 0 : context.links.view(link, context.now()).hintsClosedUpTo;
  }

  members(): readonly MemberView[] {
    const { context, diskLoss, topologyHandler } = this.#sources;
    const { topology, links } = context;
    const { rebuildingSince } = diskLoss;
    const { epoch, settledEpoch } = topologyHandler;
    const own = { rebuildingSince, epoch, settledEpoch };
    return memberViews(topology.members, links, context.now(), own, (id) => this.#grayFailures.delaysOf(id));
  }

  stats(): NodeStats {
    const { context, storage, admissions, hints, repair, evictor } = this.#sources;
    const { counters, replica, siblings, inFlight, links } = context;
    return {
      ...counters,
      ...hints.stats(),
      ...repair.stats(),
      slotsBorrowed: context.groups.report.slotsBorrowed,
      rowsDamaged: replica.rowsDamaged,
      siblingsMost: siblings.siblingsMost,
      requestsInFlight:
        Math.max(...admissions().map(({ waiting }) => waiting)) + context.groups.report.leadershipsToTransfer,
      writesUnsettled: inFlight.answered,
      framesSent: links.frames.framesSent,
      messagesSent: links.frames.messagesSent,
      evictedKeys: evictor.evictedKeys,
      dataBytes: replica.size.liveBytes,
      tombstoneBytes: replica.size.tombstoneBytes,
      storage: storage.stats(),
    };
  }

  /** @param node the node's public interface. */
  status(node: NodeApi): NodeStatus {
    const { context, storage, hints, repair, horizon, diskLoss, policies } = this.#sources;
    const { links, replica, siblings, unsafeUpdates, limits } = context;
    const lagMs = (peer: string): number => Math.max(repair.lagMs(peer), context.groups.report.lagMs(peer));
    return nodeStatus({
      node,
      uptimeMs: context.now() - this.#startedAt,
      availability: this.#availabilityOf(node),
      storage,
      failure: replica.failure,
      stall: this.#grayFailures.stall,
      fullReason: this.#sources.evictor.fullReason,
      clockSkewed: links.clocks.isSelfSkewed,
      upgradeWaitsFor: node.upgradeWaitsFor,
      clockSetBackMs: clockSetBackMs(context),
      isOverloaded: context.now() - this.#overloadedAt < REFUSED_RECENTLY_MS,
      isLogUnsettled: context.groups.report.isUnsettled,
      clockOffsetOf: (id) => links.clockOffsetOf(id, context.now(), context.wall()),
      hints: hints.status(),
      diskLoss: diskLoss.stats(),
      repair: repair.status(),
      horizon: horizon.status,
      differenceAgeMs: (member) => lagMs(member.id),
      horizonAlarmMs: limits.horizonAlarmMs,
      siblings: siblings.status(context),
      unsafeUpdates: unsafeUpdates.status((key) => policies.policyOf(key), context.n),
      policies: policies.status(),
      hasWeakerPolicy: policies.linearizable !== 'all',
      logs: context.groups.report.status(),
      wideShare: this.spread.wideShare,
      hotSlot: this.spread.hotSlot,
      replacement: this.#sources.replacer.status(),
      sites: sitesStatus(context, { ...this.#sources, differenceAgeMs: lagMs }),
    });
  }

  /**
   * Returns partition availability, recomputed only if its inputs changed. After a failure, all reconnecting
   * clients request it at once.
   */
  #availabilityOf(node: NodeApi): Availability {
    const { plans, readiness } = this.#sources.context;
    const rebuilding = node.members().flatMap(({ id, rebuildingSince }) => (rebuildingSince > 0 ? id : []));
    const inputs = [plans.changes, readiness.changes, node.policyOf(''), rebuilding.join()];
    if (
      this.#availability === undefined ||
      inputs.some((each, at) => each !== this.#availabilityInputs[at])
    ) {
      this.#availability = availabilityOf(node);
      this.#availabilityInputs = inputs;
    }
    return this.#availability;
  }
}
