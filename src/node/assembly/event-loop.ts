/**
 * What a node does on each tick and at the end of each event-loop iteration, and in which order. The driver
 * (`src/adapters/driver.ts`) or the simulation makes the calls.
 */

import type { NodeId } from '../../ports/transport.ts';
import type { NodePorts } from '../api/options.ts';
import type { Lanes } from './lanes.ts';
import type { Services } from './services.ts';
import type { SharedParts } from './shared-parts.ts';

/** With more unanswered requests than this, services that have no work in progress get fewer ticks. */
const busyRequestsMin = 4;
const busyBackgroundTickMs = 25;
/** See `isLoaded`. */
const loadedRequestsMin = 8;

export class NodeLoop {
  readonly #ports: NodePorts;
  readonly #shared: SharedParts;
  readonly #lanes: Lanes;
  readonly #services: Services;
  readonly #watermarkOf: (member: NodeId) => number;
  /** True while an iteration ends. Its messages are sent at that end, and need no further iteration. */
  #isAboutToSend = false;
  /** Monotonic milliseconds. */
  #backgroundTickedAt = 0;

  constructor(ports: NodePorts, shared: SharedParts, lanes: Lanes, services: Services) {
    this.#ports = ports;
    this.#shared = shared;
    this.#lanes = lanes;
    this.#services = services;
    this.#watermarkOf = (member) => services.reporter.hintsClosedUpToOf(member);
  }

  /** Schedules the end of an iteration, unless the messages of this one are about to be sent. */
  wakeToSend(): void {
    if (!this.#isAboutToSend) this.#ports.eventLoop.wake();
  }

  /** Deadlines, hedges, heartbeats, clean-up. Call every few milliseconds. */
  tick(): void {
    const shared = this.#shared;
    const { replica, links, detours, inFlight } = shared;
    const lanes = this.#lanes;
    const { clusterLane } = lanes;
    const { groups } = clusterLane;
    const services = this.#services;
    const now = this.#ports.clock.monotonic();

    // Requests and links are ticked in every state, even during an upgrade.
    inFlight.tick(now);
    for (const lane of lanes.all) lane.tick(now);
    // Both clocks are read together. Otherwise a slow step above would look like a jump of the wall clock.
    links.tick(shared.now(), shared.wall(), replica.flushes);
    detours.tick(now);
    if (services.migration.isPending) {
      this.#tickDuringMigration(now);
      return;
    }

    // These parts receive every tick, even under load.
    clusterLane.node.throttle.tick(
      now,
      this.#ports.eventLoop.lateMs ?? 0,
      lanes.waiting,
      services.hasManyTombstones,
    );
    // These five spend from one budget. The sweep goes last, because the others soon wait for their writes.
    services.reaper.tick(now);
    services.abandoned.tick(now);
    services.cleaner.tick();
    services.changes.retention.tick();
    services.sweep.tick(now);
    lanes.scans.indexes.tick();
    services.expiries.tick(now);
    services.evictor.onTick(now);
    const isBusy = lanes.waiting > busyRequestsMin;
    replica.tick(isBusy, this.#isWatched);
    groups.onTick(now);

    if (isBusy && now - this.#backgroundTickedAt < busyBackgroundTickMs && this.#isBackgroundQuiet) return;
    this.#backgroundTickedAt = now;
    this.#tickBackground(now);
  }

  /** Ticks the remaining services. Under load they receive fewer ticks, unless one has work in progress. */
  #tickBackground(now: number): void {
    const shared = this.#shared;
    const { links } = shared;
    const lanes = this.#lanes;
    const { clusterLane } = lanes;
    const services = this.#services;
    if (lanes.siteLane !== undefined) clusterLane.interSiteRoundTripMs = links.interSiteRoundTripMs;
    // A departing node starts no background work. It only waits for the remaining members to adopt the epoch.
    const { isDeparting } = services.topologyHandler;
    for (const listener of isDeparting ? [services.topologyHandler] : services.listeners)
      listener.tick?.(now);
    if (isDeparting) return;
    services.agreement.advance();
    services.reporter.tick(now);
    const time = shared.wall() + shared.identity.offset.ms;
    clusterLane.node.unseenWrites.tick(now, time, this.#watermarkOf, shared.self);
    services.rowRepairer.tick(now);
  }

  /** Runs only what starts the node, or removes a dead member. */
  #tickDuringMigration(now: number): void {
    const { replica } = this.#shared;
    const services = this.#services;
    replica.tick(false);
    for (const part of [
      services.diskLoss,
      services.state,
      services.policyHandler,
      services.topologyHandler,
      services.reporter,
      services.migration,
    ])
      part.tick(now);
    services.agreement.advance();
  }

  /** True if no work depends on ticks, so that they may be less frequent. */
  get isQuiet(): boolean {
    const { inFlight } = this.#shared;
    const { groups } = this.#lanes.clusterLane;
    const services = this.#services;
    const isIdle = inFlight.unanswered + inFlight.answered === 0;
    return (
      isIdle &&
      groups.isQuiet &&
      services.evictor.isQuiet &&
      services.sweep.isQuiet &&
      services.reaper.isQuiet &&
      services.abandoned.isQuiet &&
      services.cleaner.isIdle &&
      this.#isBackgroundQuiet
    );
  }

  /** True if requests are so many that deferred messages and rows soon leave with theirs, without a tick. */
  get isLoaded(): boolean {
    return this.#lanes.waiting >= loadedRequestsMin;
  }

  /** True if blocked clients or client-side caches are notified when a row is stored. */
  get #isWatched(): boolean {
    return this.#services.pubsub.hasNodeTopics || this.#services.tracking.isWanted;
  }

  /** True if none of the services that `#tickBackground` drives has work in progress that needs every tick. */
  get #isBackgroundQuiet(): boolean {
    const services = this.#services;
    return (
      services.snapshots.local.isIdle &&
      services.changes.isQuiet &&
      services.repair.isQuiet &&
      services.state.isQuiet &&
      services.policyHandler.isQuiet &&
      services.topologyHandler.isQuiet &&
      services.rebalancing.isQuiet
    );
  }

  /** Ends an event-loop iteration: sends one write batch to storage and one frame to each peer. */
  endIteration(): void {
    const { replica, links } = this.#shared;
    const lanes = this.#lanes;
    const { clusterLane, siteLane, sites } = lanes;
    const { groups } = clusterLane;
    const services = this.#services;
    this.#isAboutToSend = true;

    // Parts that have collected work run it, and add to the write batch and the frames.
    clusterLane.node.steps.endIteration();
    services.state.endIteration();
    services.policyHandler.endIteration();
    services.evictor.endIteration();
    clusterLane.endIteration();
    siteLane?.endIteration();
    lanes.scans.advanceScans();
    // Peer records must be in the same write batch as the rows that advanced them.
    services.diskLoss.endIteration();
    services.hints.endIteration();
    services.topologyHandler.endIteration();
    services.agreement.advance();
    // The logs run after the steps that submit requests, so that one entry holds all of them.
    groups.run();
    services.pubsub.endIteration();
    clusterLane.collections.endIteration();
    siteLane?.collections.endIteration();
    services.snapshots.endIteration();

    // The logs send after the commit, because an engine that needs no fsync has then already stored their entries.
    replica.commit();
    groups.send();
    // A log with one member commits as it sends, which may apply a flush.
    services.tracking.endIteration();
    // Watchers would otherwise wait for a tick. The size limit also counts only stored rows.
    if ((this.#isWatched && !this.isLoaded) || clusterLane.node.capacity.isNearlyFull)
      replica.submitDeferred();

    // The frames leave last. A read that starts afterwards must not join one whose messages have been sent.
    clusterLane.quorums.reads.stopSharing();
    siteLane?.quorums.reads.stopSharing();
    sites?.sender.endIteration();
    this.#isAboutToSend = false;
    links.frames.flush();
  }
}
