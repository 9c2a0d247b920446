/**
 * Starts, drains and stops a node, and installs later epochs. `updateAdmission` decides whether the node admits requests.
 */

import { CodedError, caught } from '../../base/errors.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodePorts } from '../api/options.ts';
import { raiseBootNumber } from '../cluster/identity/boot-number.ts';
import { clockMark } from '../cluster/identity/identity.ts';
import type { NodeLane } from './lane.ts';
import type { Lanes } from './lanes.ts';
import type { Services } from './services.ts';
import type { SharedParts } from './shared-parts.ts';

export class Lifecycle {
  readonly #ports: NodePorts;
  readonly #shared: SharedParts;
  readonly #lanes: Lanes;
  readonly #services: Services;
  /** Started, and not stopped. */
  #isRunning = false;
  /** Completes the startup in progress. */
  #starting: ((failure: CodedError | undefined) => void) | undefined = undefined;

  constructor(ports: NodePorts, shared: SharedParts, lanes: Lanes, services: Services) {
    this.#ports = ports;
    this.#shared = shared;
    this.#lanes = lanes;
    this.#services = services;
    if (lanes.clusterLane.topology.hasSites) this.#addSiteLane();
  }

  /**
   * Loads the identity and flush marks from storage and reserves timestamps. Requests are admitted once
   * `done` reports success. `unavailable` means that this node learned during startup that it is no longer a
   * member.
   */
  start(done: (error?: CodedError) => void): void {
    const shared = this.#shared;
    const { replica } = shared;
    const { groups } = this.#lanes.clusterLane;
    this.#starting = (failure) => {
      this.#starting = undefined;
      this.#isRunning = failure === undefined;
      this.updateAdmission();
      done(failure);
    };
    const { storage } = this.#ports;
    this.#try(() => {
      shared.identity.loadOffset(storage);
      replica.start(clockMark(storage));
      groups.members.load();
      this.#startParts();
    });
  }

  /** Runs a startup step. A storage error fails the startup. */
  #try(step: () => void): void {
    const error = caught(step);
    if (error instanceof CodedError) this.#starting?.(error);
  }

  #startParts(): void {
    const shared = this.#shared;
    const { replica, links } = shared;
    const { groups } = this.#lanes.clusterLane;
    const services = this.#services;
    shared.hints.open();
    shared.hints.load();
    services.reaper.start();
    services.agreement.votes.load(this.#ports.storage);
    services.state.start();
    // All metadata records go to storage in one write batch.
    let waiting = 3;
    const stepDone = (error: CodedError | undefined): void => {
      if (--waiting === 0 || error !== undefined) this.#starting?.(error);
    };
    raiseBootNumber(this.#ports.storage, replica, (error, incarnation) => {
      if (error === undefined) links.begin(incarnation, shared.now());
      stepDone(error);
    });
    services.diskLoss.start(stepDone);
    groups.members.start();
    services.topologyHandler.start(stepDone);
  }

  /** Stops admitting requests. Those in flight continue, waits are withdrawn, and peers are still served. */
  drain(): void {
    for (const { admission } of this.#lanes.all) admission.drain();
    this.#lanes.clusterLane.groups.router.drain();
  }

  /** Stops admitting requests and fails those in flight. */
  stop(): void {
    const { replica, links, inFlight } = this.#shared;
    const lanes = this.#lanes;
    const { groups } = lanes.clusterLane;
    const services = this.#services;
    this.#isRunning = false;
    for (const { admission } of lanes.all) admission.isServing = false;
    lanes.sites?.sender.endIteration();
    services.repair.open = false;
    services.state.stop();
    services.policyHandler.stop();
    services.topologyHandler.stop();
    services.changes.stop();
    services.snapshots.local.closeAll('the node is stopping');
    replica.submitDeferred();
    inFlight.expireAll();
    groups.stop();
    links.leave();
    links.frames.flush();
  }

  /** Installs a later epoch. The topology handler calls it between messages. */
  adopt(topology: Topology): void {
    const shared = this.#shared;
    const { links, detours, inFlight } = shared;
    const lanes = this.#lanes;
    const { clusterLane } = lanes;
    const { groups } = clusterLane;
    const services = this.#services;
    const before = clusterLane.topology;
    // The plans change before the links. Dropping a link retries the requests that waited for it, and they must find the
    // new replica sets.
    lanes.adoptInClusterLane(topology);
    if (topology.hasSites) this.startSiteLane();
    lanes.adoptInSiteLane();
    services.diskLoss.beforeAdoption(before, topology);
    groups.adoptTopology();
    // Send pending messages to departing members before their connections are closed.
    links.frames.epoch = topology.epoch;
    links.setMembers(topology.members, shared.now());
    detours.setPeers(topology.members, topology.epoch);
    clusterLane.node.peerRecords.setMembers([...links.all()].map(({ member }) => member.id));
    for (const listener of services.listeners) listener.topologyChanged?.(before, topology);
    inFlight.topologyChanged();
    if (!topology.has(shared.self)) this.#leaveCluster();
  }

  /** Stops serving because this node is no longer a member. A startup in progress fails. */
  #leaveCluster(): void {
    const { links, inFlight } = this.#shared;
    const { groups } = this.#lanes.clusterLane;
    const services = this.#services;
    this.updateAdmission();
    services.state.stop();
    services.policyHandler.stop();
    services.snapshots.local.closeAll('the node has left the cluster');
    inFlight.expireAll();
    groups.stop();
    links.leave();
    this.#starting?.(new CodedError('unavailable', 'none', 'this node is no longer a cluster member'));
  }

  /** Starts or stops admitting requests, according to the topology handler, the upgrade and the cluster state. */
  updateAdmission(): void {
    const lanes = this.#lanes;
    const { groups } = lanes.clusterLane;
    const services = this.#services;
    const { isPending, isConverting } = services.migration;
    services.migration.open = this.#isRunning;
    services.repair.open = this.#isRunning && !isPending;
    groups.environment.isSuspended = isConverting;
    const memberReason = isPending
      ? 'this node waits until all members are upgraded'
      : services.topologyHandler.rejectionReason;
    const rejectionReason =
      memberReason ??
      (services.state.hasState ? undefined : "this node has yet to get the cluster's users and policies");
    const isOpen = this.#isRunning && rejectionReason === undefined;
    for (const lane of lanes.all) {
      lane.admission.closedReason = rejectionReason;
      lane.admission.isServing = isOpen;
    }
    services.state.setOpen(this.#isRunning && memberReason === undefined);
  }

  /** Returns the site lane, and starts it if this node has just learned that the cluster has sites. */
  startSiteLane(): NodeLane {
    const lanes = this.#lanes;
    if (lanes.siteLane !== undefined) return lanes.siteLane;
    const siteLane = this.#addSiteLane();
    if (lanes.clusterLane.admission.isDrained) siteLane.admission.drain();
    this.updateAdmission();
    return siteLane;
  }

  #addSiteLane(): NodeLane {
    const siteLane = this.#lanes.addSiteLane();
    this.#services.siteLaneAdded(siteLane);
    return siteLane;
  }
}
