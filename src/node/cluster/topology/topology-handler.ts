/**
 * The topology handler: learns, stores and spreads topology epochs.
 *
 * Every frame carries its sender's epoch, so a member that is behind is noticed and sent the latest.
 * `topology-driver.ts` proposes epochs, `../agreement/` chooses among the proposals, and `epoch-tracker.ts`
 * spreads them. See docs/internals/topology.md for the protocol and its invariants.
 *
 * An epoch is installed in this order:
 * 1. It is stored durably.
 * 2. Dropped members are sent it and given time to confirm, since this node does not talk to them afterwards.
 * 3. The node adopts it.
 * 4. Gossip reports that this node knows it.
 *
 * A node whose disk has stalled may do step 1 last (`stalled-disk.ts`). It then neither votes nor proposes.
 *
 * A node that is itself dropped first stops admitting requests, finishes those in flight, and keeps serving
 * members that do not know the epoch yet (`graceful-leave.ts`).
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Random } from '../../../ports/random.ts';
import type { Storage } from '../../../ports/storage.ts';
import { decodeTopology, encodedEpoch, encodeTopology } from '../../../topology/codec.ts';
import type { RemovalContext } from '../../../topology/removal-check.ts';
import { isReplaced } from '../../../topology/replacements.ts';
import type { TopologyRequest } from '../../../topology/request.ts';
import type { Topology } from '../../../topology/topology.ts';
import { FAMILY_TOPOLOGY } from '../../../wire/messages.ts';
import { readAsk, readTopology, TOPOLOGY_ASK, TOPOLOGY_TOPOLOGY } from '../../../wire/topology-messages.ts';
import type { TopologyDone } from '../../api/api.ts';
import type { Agreement } from '../agreement/agreement.ts';
import { DISK_RECORD_WAIT_MS } from '../identity/peer-records.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import type { TopologyContext } from './dependencies.ts';
import { EpochTracker } from './epoch-tracker.ts';
import { GracefulLeave, type PendingEpoch } from './graceful-leave.ts';
import { TopologyDriver } from './topology-driver.ts';
import { encodeTopologyRecord, storedTopology, topologyKey } from './topology-storage.ts';

export { knownTopology } from './topology-storage.ts';

const tickMs = 20;
/** Delay before retrying if an epoch could not be stored, in milliseconds. */
const storeAgainMs = 500;

/** The handler's interface to its node. */
export interface TopologyDependencies {
  /**
   * Called before an epoch is stored, so that related state can join the same write batch.
   * @param before undefined for the bootstrap epoch, whose table a starting node may not know
   */
  beforeStore(before: Topology | undefined, topology: Topology): void;
  /** Installs an epoch, which may not include this node. */
  adopt(topology: Topology): void;
  /** Returns true if this node has durably completed its part of the current epoch. */
  isSettled(): boolean;
  /** Returns true if this node need not wait for its disk to store an epoch. */
  mayPassDisk(topology: Topology): boolean;
  removalContext(): RemovalContext;
  /** See `Replacer.isStillDue`. */
  isStillDue(request: TopologyRequest): boolean;
  /** See `StateHandler.hasSeenFounding`. */
  isNewCluster(): boolean;
  /** Returns true while client requests are in flight. */
  isBusy(): boolean;
  /** Called repeatedly once this node has stored an epoch without itself. Returns true when its clients have moved. */
  drainClients(): boolean;
  /** Called when this node's gossiped state changes. */
  gossipChanged(): void;
  /** Called when `rejectionReason` changes. */
  servingChanged(): void;
  /** Schedules the end of the event-loop iteration. */
  wake(): void;
}

export class TopologyHandler implements FamilyHandler {
  readonly family: number = FAMILY_TOPOLOGY;
  readonly #context: TopologyContext;
  readonly #storage: Storage;
  readonly #deps: TopologyDependencies;
  readonly #agreement: Agreement;
  readonly #tracker: EpochTracker;
  readonly #driver: TopologyDriver;
  readonly #gracefulLeave: GracefulLeave;
  #pending: PendingEpoch | undefined = undefined;
  /** The current epoch, if it was installed before it was stored and has not been stored since. */
  #unstored: PendingEpoch | undefined = undefined;
  /** The current epoch's encoding, computed on first use. */
  #value: Uint8Array | undefined = undefined;
  #epoch = 0;
  #settledEpoch = 0;
  #rejectionReason: string | undefined = undefined;
  #hasLeft = false;
  /** The stored topology was damaged. */
  #isDamaged = false;
  #isStarted = false;
  #startedAt = 0;
  #tickAt = 0;
  #onStarted: ((error?: CodedError) => void) | undefined = undefined;

  constructor(
    context: TopologyContext,
    storage: Storage,
    random: Random,
    agreement: Agreement,
    deps: TopologyDependencies,
  ) {
    this.#context = context;
    this.#storage = storage;
    this.#deps = deps;
    this.#tracker = new EpochTracker(context);
    this.#agreement = agreement;
    this.#gracefulLeave = new GracefulLeave(
      context,
      this.#tracker,
      () => !deps.drainClients() || deps.isBusy(),
    );
    this.#driver = new TopologyDriver(context, random, agreement, {
      forced: (value) => this.chosen(value),
      settledEpoch: () => this.#settledEpoch,
      rejectionReason: () => this.#rejectionReason,
      hasPendingEpoch: () => this.#pending !== undefined || this.#unstored !== undefined,
      removalContext: () => deps.removalContext(),
      isStillDue: (request) => deps.isStillDue(request),
      isNewCluster: () => deps.isNewCluster(),
    });
  }

  // State for other components.

  /** The current epoch, once it is durable. */
  get epoch(): number {
    return this.#epoch;
  }

  /** The latest epoch that this node has settled. It exceeds `epoch` only while the disk has stalled. */
  get settledEpoch(): number {
    return this.#settledEpoch;
  }

  /** The reason why this node rejects requests, or undefined if it accepts them. */
  get rejectionReason(): string | undefined {
    return this.#rejectionReason;
  }

  /** True if this node has announced its departure or has left. It then starts no new work. */
  get isDeparting(): boolean {
    return this.#hasLeft || this.#gracefulLeave.isDeparting;
  }

  /** True if no work depends on ticks. */
  get isQuiet(): boolean {
    return this.#pending === undefined && this.#driver.isQuiet;
  }

  /** See `NodeApi.changeTopology`. */
  request(request: TopologyRequest, done: TopologyDone): void {
    if (this.#onStarted !== undefined || !this.#isStarted) {
      done(new CodedError('unavailable', 'fail', 'this node is starting; nothing was changed'), undefined);
      return;
    }
    this.#driver.request(request, done);
  }

  // Start and stop.

  /** Loads the stored state. Calls `done` when this node has caught up with the reachable members. */
  start(done: (error?: CodedError) => void): void {
    const { topology, log, now } = this.#context;
    const { topology: known, isDamaged } = storedTopology(this.#storage);
    this.#isDamaged = isDamaged;
    if (isDamaged) {
      log.write('alarm', 'topology-damaged', {
        meaning: 'the topology stored on this node could not be read: it is requested from the other members',
      });
    }
    this.#isStarted = true;
    this.#startedAt = now();
    this.#onStarted = done;
    // Epoch 1 is derived from the configuration at each start, and need not be stored.
    if (topology.epoch <= (known?.epoch ?? 1)) {
      this.#announceEpoch();
      this.#learnOwnChoice();
      this.#tryFinishStart(this.#startedAt);
      return;
    }
    const stored = (error: CodedError | undefined): void => {
      if (error !== undefined) this.#finish(error);
      else if (this.#context.topology === topology) {
        this.#announceEpoch();
        this.#tryFinishStart(this.#context.now());
      }
    };
    // This node may have missed epochs, and got the latest over HTTP. If a change moved its partitions meanwhile, it
    // would serve them without the rows of the handover. `beforeStore` marks those as lost, in the write batch of the
    // epoch.
    if (!this.#context.identity.opened.isNew) this.#deps.beforeStore(known, topology);
    this.#context.replica.writeMetadata(topologyKey, encodeTopologyRecord(this.#bytes()), { stored }, true);
  }

  /**
   * Learns the value that this node accepted before it restarted, if it is the only voter: that vote alone chose the
   * epoch. Voting again may be impossible, because a restarted node votes only once a majority of the members has
   * answered its disk check. If the epoch removed the other member, that member may have learned it and left, and would
   * never answer.
   */
  #learnOwnChoice(): void {
    const { topology, self } = this.#context;
    const { voted } = this.#agreement;
    if (voted !== undefined && encodedEpoch(voted) > 0 && topology.voters.every(({ id }) => id === self))
      this.#learn(decodeTopology(voted), voted);
  }

  /** Fails the queued requests. */
  stop(): void {
    this.#driver.stop();
  }

  /** Completes startup once the connected members have been heard and none has a later epoch. */
  #tryFinishStart(now: number): void {
    if (this.#onStarted === undefined || this.#epoch === 0) return;
    const waitedMs = now - this.#startedAt;
    if (!this.#isAllHeard(waitedMs)) return;
    const ahead = this.#tracker.epochMax - this.#epoch;
    // Being one epoch behind is safe, but catching up is quick, so wait briefly.
    if (ahead <= 0 || (ahead === 1 && waitedMs >= 3 * DISK_RECORD_WAIT_MS)) this.#finish(undefined);
  }

  #isAllHeard(waitedMs: number): boolean {
    let all = true;
    let connected = true;
    for (const link of this.#context.links.all()) {
      if (this.#tracker.isHeard(link)) continue;
      all = false;
      if (link.up) connected = false;
    }
    // If the stored topology was damaged, the configured one may be years old, so wait for at least one peer.
    if (this.#isDamaged && !all && !this.#tracker.isAnyHeard) return false;
    return all || (connected && waitedMs >= DISK_RECORD_WAIT_MS) || waitedMs >= 3 * DISK_RECORD_WAIT_MS;
  }

  #finish(error: CodedError | undefined): void {
    const started = this.#onStarted;
    this.#onStarted = undefined;
    started?.(error);
  }

  // Ticks.

  tick(now: number): void {
    if (now < this.#tickAt || !this.#isStarted) return;
    this.#tickAt = now + tickMs;
    if (this.#unstored !== undefined && now >= this.#unstored.storeAgainAt) this.#store(this.#unstored);
    this.#installPending(now);
    if (this.isDeparting) return;
    this.#settle();
    this.#tracker.tick(now, this.#latestEpoch, this.#epoch, () => this.#bytes());
    this.#driver.tick(now);
    this.#updateAdmission();
    this.#tryFinishStart(now);
  }

  endIteration(): void {
    if (this.#pending !== undefined) this.#installPending(this.#context.now());
  }

  topologyChanged(): void {
    this.#tracker.linksChanged();
  }

  /** Records the epoch in a member's frame header; 0 if it has none. */
  onPeerEpoch(link: Link, epoch: number): void {
    if (!this.#tracker.recordEpoch(link, epoch) || !this.#isStarted) return;
    this.#updateAdmission();
    this.#tryFinishStart(this.#context.now());
    // A pending epoch may be waiting for this member's confirmation.
    if (this.#pending !== undefined) this.#deps.wake();
  }

  #settle(): void {
    const epoch = this.#unstored?.topology.epoch ?? this.#epoch;
    if (this.#settledEpoch >= epoch || !this.#deps.isSettled()) return;
    this.#settledEpoch = epoch;
    this.#deps.gossipChanged();
  }

  /**
   * Updates whether requests are accepted. A node that is departing or more than one epoch behind rejects
   * them.
   */
  #updateAdmission(): void {
    const rejection = this.#currentRejection;
    if (rejection === this.#rejectionReason) return;
    const before = this.#rejectionReason;
    const { log } = this.#context;
    this.#rejectionReason = rejection;
    if (before === undefined && rejection !== undefined)
      log.write('warn', 'requests-refused', { why: rejection });
    else if (rejection === undefined) log.write('info', 'requests-resumed', { epoch: this.#epoch });
    this.#deps.servingChanged();
  }

  get #currentRejection(): string | undefined {
    const { self, topology } = this.#context;
    if (!topology.has(self))
      return `this node left the cluster with epoch ${topology.epoch}: ask another node`;
    const pending = this.#pending;
    const isLeaving = pending?.isStored === true && !pending.topology.has(self);
    if (isLeaving && (this.#gracefulLeave.isDeparting || this.#deps.drainClients())) {
      return `this node leaves the cluster with epoch ${pending.topology.epoch}: ask another node`;
    }
    const ahead = this.#tracker.epochMax;
    if (ahead <= topology.epoch + 1) return undefined;
    return `this node is at topology epoch ${topology.epoch} and is fetching epoch ${ahead} from its peers: try again`;
  }

  // Learning and installing epochs.

  /** The latest epoch, installed or pending. */
  get #latestEpoch(): number {
    return this.#pending?.topology.epoch ?? this.#context.topology.epoch;
  }

  /** The encoding of that epoch. */
  get #latestBytes(): Uint8Array {
    return this.#pending?.value ?? this.#bytes();
  }

  /** Returns the encoding of the current epoch. */
  #bytes(): Uint8Array {
    this.#value ??= encodeTopology(this.#context.topology);
    return this.#value;
  }

  /**
   * Learns an epoch that was obtained outside the peer protocol, for a node that the members no longer talk
   * to. An older epoch is ignored.
   * @throws CodedError `protocol` for a topology of another cluster
   */
  learn(topology: Topology): void {
    if (this.#isStarted && !this.isDeparting) this.#learn(topology, encodeTopology(topology));
  }

  /** Sends an epoch that this node got chosen to all members, including those that it drops, and learns it. */
  chosen(value: Uint8Array): void {
    const { links, now } = this.#context;
    const topology = decodeTopology(value);
    if (topology.epoch <= this.#latestEpoch) return;
    for (const link of links.all()) this.#tracker.sendEpoch(link, now(), value);
    this.#learn(topology, value);
  }

  /** Stores a chosen or forced epoch as the pending one. */
  #learn(topology: Topology, value: Uint8Array): void {
    const { topology: before, log } = this.#context;
    if (topology.epoch <= this.#latestEpoch) return;
    if (topology.partitionCount !== before.partitionCount) {
      const ours = before.partitionCount;
      const theirs = topology.partitionCount;
      throw new CodedError('protocol', 'none', `a topology of ${theirs} partitions where there are ${ours}`);
    }
    const { epoch, phase } = topology;
    log.write('info', 'topology-learned', { epoch, phase, before: before.epoch });
    this.#pending = { topology, value, isStored: false, storedAt: 0, storeAgainAt: Infinity };
    // The current epoch may still await a retry of its own write. Both epochs use the same record, so cancel that
    // retry: it would replace the later epoch on disk with the earlier one.
    if (this.#unstored !== undefined) this.#unstored.storeAgainAt = Infinity;
    this.#store(this.#pending);
  }

  #store(pending: PendingEpoch): void {
    pending.storeAgainAt = Infinity;
    const stored = (error: CodedError | undefined): void => {
      if (pending !== (this.#pending ?? this.#unstored)) return;
      const now = this.#context.now();
      if (error === undefined && pending === this.#unstored) this.#completeInstall();
      else if (error === undefined) {
        pending.isStored = true;
        pending.storedAt = now;
        this.#updateAdmission();
      } else pending.storeAgainAt = now + storeAgainMs;
      this.#deps.wake();
    };
    this.#deps.beforeStore(this.#context.topology, pending.topology);
    this.#context.replica.writeMetadata(topologyKey, encodeTopologyRecord(pending.value), { stored }, true);
  }

  /** Installs the pending epoch once it is durable and departing members have been waited for. */
  #installPending(now: number): void {
    const pending = this.#pending;
    if (pending === undefined) return;
    if (now >= pending.storeAgainAt) this.#store(pending);
    if (!pending.isStored && !this.#deps.mayPassDisk(pending.topology)) return;
    if (pending.isStored && !this.#gracefulLeave.mayInstall(pending, now)) {
      this.#updateAdmission();
      return;
    }
    this.#pending = undefined;
    this.#value = pending.value;
    this.#isDamaged = false;
    const { topology } = pending;
    this.#unstored = pending.isStored ? undefined : pending;
    this.#deps.adopt(topology);
    if (pending.isStored) this.#completeInstall();
    else this.#updateAdmission();
  }

  /** Call it once the current epoch is both adopted and durable. */
  #completeInstall(): void {
    const { topology } = this.#context;
    this.#unstored = undefined;
    this.#announceEpoch();
    this.#updateAdmission();
    if (topology.has(this.#context.self)) this.#driver.topologyChanged(this.#context.now());
    else this.#leave(topology);
  }

  /** Announces that the current epoch is durable. */
  #announceEpoch(): void {
    this.#epoch = this.#context.topology.epoch;
    if (this.#deps.isSettled()) this.#settledEpoch = this.#epoch;
    this.#deps.gossipChanged();
  }

  #leave(topology: Topology): void {
    this.#hasLeft = true;
    this.#driver.stop();
    this.#finish(
      new CodedError('unavailable', 'none', this.#rejectionReason ?? 'this node left the cluster'),
    );
    const { change } = topology;
    const wasRequested = change?.kind === 'leave' && change.nodes.includes(this.#context.self);
    if (isReplaced(topology, this.#context.self)) return;
    this.#context.log.write(wasRequested ? 'info' : 'alarm', 'left-cluster', {
      epoch: topology.epoch,
      meaning: 'this node is no longer a member: its process can be stopped, and its data deleted',
    });
  }

  // Messages.

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === TOPOLOGY_TOPOLOGY) {
      const value = readTopology(reader);
      const epoch = encodedEpoch(value);
      const isNewer = epoch === 0 || epoch > this.#latestEpoch;
      if (isNewer && this.#isStarted && !this.isDeparting) this.#learn(decodeTopology(value), value);
    } else if (type === TOPOLOGY_ASK) {
      const epoch = readAsk(reader);
      if (this.#latestEpoch > epoch) this.#tracker.sendEpoch(link, this.#context.now(), this.#latestBytes);
    } else this.#agreement.message(link, type, id, reader);
  }

  /** Lets whichever node is behind catch up, after a member has proposed in `epoch`. */
  proposedIn(link: Link, epoch: number): void {
    if (!this.#isStarted || this.#hasLeft) return;
    if (epoch < this.#latestEpoch) this.#tracker.sendEpoch(link, this.#context.now(), this.#latestBytes);
    else if (epoch > this.#latestEpoch) this.#tracker.requestEpoch(link, this.#latestEpoch);
  }

  /** True if this node is a member, has stored its epoch, and no reachable member knows a later one. */
  get isCaughtUp(): boolean {
    if (this.#pending !== undefined || this.#unstored !== undefined || this.#onStarted !== undefined)
      return false;
    return this.#isStarted && !this.#hasLeft && this.#tracker.epochMax <= this.#epoch;
  }
}
