/**
 * The topology handler: learns, stores and spreads topology epochs, and votes on the next one.
 *
 * Every frame carries its sender's epoch, so a member that is behind is noticed and sent the latest.
 * `topology-driver.ts` proposes epochs, `topology-votes.ts` is the Paxos acceptor, and `topology-watch.ts`
 * spreads them. See docs/internals/topology.md for the protocol and its invariants.
 *
 * An epoch is installed in this order:
 * 1. It is stored durably.
 * 2. Dropped members are sent it and given time to confirm, since this node does not talk to them afterwards.
 * 3. The node adopts it.
 * 4. Gossip reports that this node knows it.
 *
 * A node that is itself dropped first stops admitting requests, finishes those in flight, and keeps serving
 * members that do not know the epoch yet (`graceful-leave.ts`).
 */

import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { AcceptorAnswer } from '../../paxos/acceptor.ts';
import type { Ballot } from '../../paxos/ballot.ts';
import type { Random } from '../../ports/random.ts';
import type { Storage } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import { decodeTopology, encodedEpoch, encodeTopology } from '../../topology/codec.ts';
import type { TopologyRequest } from '../../topology/request.ts';
import type { Topology } from '../../topology/topology.ts';
import { FAMILY_TOPOLOGY } from '../../wire/messages.ts';
import {
  readAccept,
  readAnswer,
  readAsk,
  readPrepare,
  readTopology,
  TOPOLOGY_ACCEPT,
  TOPOLOGY_ACCEPTED,
  TOPOLOGY_ASK,
  TOPOLOGY_PREPARE,
  TOPOLOGY_PROMISE,
  TOPOLOGY_REFUSED,
  TOPOLOGY_TOPOLOGY,
  writeAccept,
  writeAnswer,
  writePrepare,
} from '../../wire/topology-messages.ts';
import type { TopologyDone } from '../api/api.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import { DISK_RECORD_WAIT_MS } from '../recovery/disk-loss-detector.ts';
import type { NodeContext } from '../shared/context.ts';
import { type Coming, GracefulLeave } from './graceful-leave.ts';
import { TopologyDriver } from './topology-driver.ts';
import { storedTopology, topologyKey, topologyNote } from './topology-note.ts';
import { TopologyVotes } from './topology-votes.ts';
import { TopologyWatch } from './topology-watch.ts';

export { knownTopology } from './topology-note.ts';

const tickMs = 20;
/** Delay before retrying if an epoch could not be stored, in milliseconds. */
const storeAgainMs = 500;

/** The handler's interface to its node. */
export interface TopologyNeighbours {
  /** Called before an epoch is stored, so that related state can join the same write batch. */
  coming(topology: Topology): void;
  /** Installs an epoch, which may not include this node. */
  adopt(topology: Topology): void;
  /** Returns true if this node has durably completed its part of the current epoch. */
  isSettled(): boolean;
  /** Returns the number of members that have not answered the disk check. */
  unheard(): number;
  /** Returns true while client requests are in flight. */
  isBusy(): boolean;
  /** Called when this node's gossiped state changes. */
  factsChanged(): void;
  /** Called when `rejectionReason` changes. */
  servingChanged(): void;
  /** Schedules the end of the event-loop iteration. */
  wake(): void;
}

export class TopologyHandler implements FamilyHandler {
  readonly family: number = FAMILY_TOPOLOGY;
  readonly #context: NodeContext;
  readonly #storage: Storage;
  readonly #neighbours: TopologyNeighbours;
  readonly #votes: TopologyVotes;
  readonly #watch: TopologyWatch;
  readonly #driver: TopologyDriver;
  readonly #gracefulLeave: GracefulLeave;
  #coming: Coming | undefined = undefined;
  /** The current epoch's encoding, computed on first use. */
  #value: Uint8Array | undefined = undefined;
  #epoch = 0;
  #settledEpoch = 0;
  #refusal: string | undefined = undefined;
  #hasLeft = false;
  /** The stored topology was damaged. */
  #isDamaged = false;
  #isStarted = false;
  #startedAt = 0;
  #tickAt = 0;
  #started: ((error?: CodedError) => void) | undefined = undefined;

  constructor(context: NodeContext, storage: Storage, random: Random, neighbours: TopologyNeighbours) {
    this.#context = context;
    this.#storage = storage;
    this.#neighbours = neighbours;
    this.#watch = new TopologyWatch(context);
    this.#votes = new TopologyVotes(context, () => neighbours.unheard());
    this.#gracefulLeave = new GracefulLeave(context, this.#watch, () => neighbours.isBusy());
    this.#driver = new TopologyDriver(context, random, {
      prepare: (to, epoch, ballot) => {
        const writer = this.#writerTo(to);
        if (to === context.self) this.#voteOwn(epoch, ballot, undefined);
        else if (writer !== undefined) writePrepare(writer, epoch, ballot);
      },
      accept: (to, epoch, ballot, value) => {
        const writer = this.#writerTo(to);
        if (to === context.self) this.#voteOwn(epoch, ballot, value);
        else if (writer !== undefined) writeAccept(writer, epoch, ballot, value);
      },
      chosen: (topology, value) => this.#chosen(topology, value),
      settledEpoch: () => this.#settledEpoch,
      refusal: () => this.#refusal,
      isComing: () => this.#coming !== undefined,
      mustRenew: () => this.#votes.mustRenew,
      voted: () => this.#votes.voted,
    });
  }

  // State for other components.

  /** The current epoch, once it is durable. */
  get epoch(): number {
    return this.#epoch;
  }

  /** The latest epoch that this node has durably settled. */
  get settledEpoch(): number {
    return this.#settledEpoch;
  }

  /** The reason why this node rejects requests, or undefined if it accepts them. */
  get refusal(): string | undefined {
    return this.#refusal;
  }

  /** True if this node has announced its departure or has left. It then starts no new work. */
  get isGoing(): boolean {
    return this.#hasLeft || this.#gracefulLeave.isGoing;
  }

  /** True if no work depends on ticks. */
  get isQuiet(): boolean {
    return this.#coming === undefined && this.#driver.isQuiet;
  }

  /** See `NodeApi.changeTopology`. */
  request(request: TopologyRequest, done: TopologyDone): void {
    if (this.#started !== undefined || !this.#isStarted) {
      done(new CodedError('unavailable', 'fail', 'this node is starting; nothing was changed'), undefined);
      return;
    }
    this.#driver.ask(request, done);
  }

  // Start and stop.

  /** Loads the stored state. Calls `done` when this node has caught up with the reachable members. */
  start(done: (error?: CodedError) => void): void {
    const { topology, log, now } = this.#context;
    this.#votes.start(this.#storage);
    const { topology: known, isDamaged } = storedTopology(this.#storage);
    this.#isDamaged = isDamaged;
    if (isDamaged) {
      log.write('alarm', 'topology-damaged', {
        meaning: 'the topology stored on this node could not be read: it is requested from the other members',
      });
    }
    this.#isStarted = true;
    this.#startedAt = now();
    this.#started = done;
    // Epoch 1 is derived from the configuration at each start, and need not be stored.
    if (topology.epoch <= (known?.epoch ?? 1)) {
      this.#inForce();
      this.#learnOwnChoice();
      this.#open(this.#startedAt);
      return;
    }
    const stored = (error: CodedError | undefined): void => {
      if (error !== undefined) this.#finish(error);
      else if (this.#context.topology === topology) {
        this.#inForce();
        this.#open(this.#context.now());
      }
    };
    this.#context.replica.note(topologyKey, topologyNote(this.#bytes()), { stored }, true);
  }

  /**
   * Learns the value that this node accepted as the only voter, which is thereby chosen. There may be no
   * second vote if that epoch removed the other member.
   */
  #learnOwnChoice(): void {
    const { topology, self } = this.#context;
    const { voted } = this.#votes;
    if (voted !== undefined && topology.voters.every(({ id }) => id === self))
      this.#learn(decodeTopology(voted), voted);
  }

  /** Discards the stored votes, because the disk has lost more than its last writes. */
  forgetVotes(): void {
    this.#votes.forget();
  }

  /** Fails the queued requests. */
  stop(): void {
    this.#driver.stop();
  }

  /** Completes startup once the connected members have been heard and none has a later epoch. */
  #open(now: number): void {
    if (this.#started === undefined || this.#epoch === 0) return;
    const waitedMs = now - this.#startedAt;
    if (!this.#isAllHeard(waitedMs)) return;
    const ahead = this.#watch.epochMax - this.#epoch;
    // Being one epoch behind is safe, but catching up is quick, so wait briefly.
    if (ahead <= 0 || (ahead === 1 && waitedMs >= 3 * DISK_RECORD_WAIT_MS)) this.#finish(undefined);
  }

  #isAllHeard(waitedMs: number): boolean {
    let all = true;
    let connected = true;
    for (const link of this.#context.links.all()) {
      if (this.#watch.isHeard(link)) continue;
      all = false;
      if (link.up) connected = false;
    }
    // If the stored topology was damaged, the configured one may be years old, so wait for at least one peer.
    if (this.#isDamaged && !all && !this.#watch.isAnyHeard) return false;
    return all || (connected && waitedMs >= DISK_RECORD_WAIT_MS) || waitedMs >= 3 * DISK_RECORD_WAIT_MS;
  }

  #finish(error: CodedError | undefined): void {
    const started = this.#started;
    this.#started = undefined;
    started?.(error);
  }

  // Ticks.

  tick(now: number): void {
    if (now < this.#tickAt || !this.#isStarted) return;
    this.#tickAt = now + tickMs;
    this.#bringIntoForce(now);
    if (this.isGoing) return;
    this.#settle();
    this.#votes.tick(this.#isCaughtUp);
    this.#watch.tick(now, this.#known, this.#epoch, () => this.#bytes());
    this.#driver.tick(now);
    this.#judge();
    this.#open(now);
  }

  endTurn(): void {
    if (this.#coming !== undefined) this.#bringIntoForce(this.#context.now());
  }

  topologyChanged(): void {
    this.#watch.linksChanged();
  }

  /** Records the epoch in a member's frame header; 0 if it has none. */
  heardEpoch(link: Link, epoch: number): void {
    if (!this.#watch.heard(link, epoch) || !this.#isStarted) return;
    this.#judge();
    this.#open(this.#context.now());
    // A pending epoch may be waiting for this member's confirmation.
    if (this.#coming !== undefined) this.#neighbours.wake();
  }

  #settle(): void {
    if (this.#settledEpoch >= this.#epoch || !this.#neighbours.isSettled()) return;
    this.#settledEpoch = this.#epoch;
    this.#neighbours.factsChanged();
  }

  /**
   * Updates whether requests are accepted. A node that is departing or more than one epoch behind rejects
   * them.
   */
  #judge(): void {
    const refusal = this.#refusalNow;
    if (refusal === this.#refusal) return;
    const [before, { log }] = [this.#refusal, this.#context];
    this.#refusal = refusal;
    if (before === undefined && refusal !== undefined)
      log.write('warn', 'requests-refused', { why: refusal });
    else if (refusal === undefined) log.write('info', 'requests-resumed', { epoch: this.#epoch });
    this.#neighbours.servingChanged();
  }

  get #refusalNow(): string | undefined {
    const { self, topology } = this.#context;
    if (!topology.has(self))
      return `this node left the cluster with epoch ${topology.epoch}: ask another node`;
    const coming = this.#coming;
    if (coming?.isStored && !coming.topology.has(self)) {
      return `this node leaves the cluster with epoch ${coming.topology.epoch}: ask another node`;
    }
    const ahead = this.#watch.epochMax;
    if (ahead <= topology.epoch + 1) return undefined;
    return `this node is at topology epoch ${topology.epoch} and is fetching epoch ${ahead} from its peers: try again`;
  }

  // Learning and installing epochs.

  /** The latest epoch, installed or pending. */
  get #known(): number {
    return this.#coming?.topology.epoch ?? this.#context.topology.epoch;
  }

  /** The encoding of that epoch. */
  get #latest(): Uint8Array {
    return this.#coming?.value ?? this.#bytes();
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
    if (this.#isStarted && !this.isGoing) this.#learn(topology, encodeTopology(topology));
  }

  /**
   * Sends an epoch that this node got chosen to all members, including those that it drops, and learns it.
   */
  #chosen(topology: Topology, value: Uint8Array): void {
    const { links, now } = this.#context;
    if (topology.epoch <= this.#known) return;
    for (const link of links.all()) this.#watch.tell(link, now(), value);
    this.#learn(topology, value);
  }

  /** Stores a chosen or forced epoch as the pending one. */
  #learn(topology: Topology, value: Uint8Array): void {
    const { topology: before, log } = this.#context;
    if (topology.epoch <= this.#known) return;
    if (topology.partitionCount !== before.partitionCount) {
      const [ours, theirs] = [before.partitionCount, topology.partitionCount];
      throw new CodedError('protocol', 'none', `a topology of ${theirs} partitions where there are ${ours}`);
    }
    const { epoch, phase } = topology;
    log.write('info', 'topology-learned', { epoch, phase, before: before.epoch });
    this.#coming = { topology, value, isStored: false, storedAt: 0, storeAgainAt: Infinity };
    this.#store(this.#coming);
  }

  #store(coming: Coming): void {
    coming.storeAgainAt = Infinity;
    const stored = (error: CodedError | undefined): void => {
      if (coming !== this.#coming) return;
      const now = this.#context.now();
      if (error === undefined) {
        coming.isStored = true;
        coming.storedAt = now;
        this.#judge();
      } else coming.storeAgainAt = now + storeAgainMs;
      this.#neighbours.wake();
    };
    this.#neighbours.coming(coming.topology);
    this.#context.replica.note(topologyKey, topologyNote(coming.value), { stored }, true);
  }

  /** Installs the pending epoch once it is durable and departing members have been waited for. */
  #bringIntoForce(now: number): void {
    const coming = this.#coming;
    if (coming === undefined) return;
    if (now >= coming.storeAgainAt) this.#store(coming);
    if (!coming.isStored || !this.#gracefulLeave.isOver(coming, now)) return;
    this.#coming = undefined;
    this.#value = coming.value;
    this.#isDamaged = false;
    const { topology } = coming;
    this.#neighbours.adopt(topology);
    this.#votes.turnTo(topology.epoch);
    this.#inForce();
    this.#judge();
    if (topology.has(this.#context.self)) this.#driver.topologyChanged(now);
    else this.#leave(topology);
  }

  /** Announces that the current epoch is durable. */
  #inForce(): void {
    this.#epoch = this.#context.topology.epoch;
    if (this.#neighbours.isSettled()) this.#settledEpoch = this.#epoch;
    this.#neighbours.factsChanged();
  }

  #leave(topology: Topology): void {
    this.#hasLeft = true;
    this.#driver.stop();
    this.#finish(new CodedError('unavailable', 'none', this.#refusal ?? 'this node left the cluster'));
    const { change } = topology;
    const wasAsked = change?.kind === 'leave' && change.nodes.includes(this.#context.self);
    this.#context.log.write(wasAsked ? 'info' : 'alarm', 'left-cluster', {
      epoch: topology.epoch,
      meaning: 'this node is no longer a member: its process can be stopped, and its data deleted',
    });
  }

  // Messages.

  message(link: Link, type: number, _id: number, reader: ByteReader): void {
    if (type === TOPOLOGY_PREPARE) {
      const { epoch, ballot } = readPrepare(reader);
      if (this.#mayVote(link, epoch)) {
        this.#votes.prepare(ballot, (answer) => this.#send(link, epoch, answer));
      }
    } else if (type === TOPOLOGY_ACCEPT) {
      const { epoch, ballot, value } = readAccept(reader);
      if (this.#mayVote(link, epoch)) {
        this.#votes.accept(ballot, value, (answer) => this.#send(link, epoch, answer));
      }
    } else if (type === TOPOLOGY_PROMISE || type === TOPOLOGY_ACCEPTED || type === TOPOLOGY_REFUSED) {
      const { epoch, answer } = readAnswer(type, reader);
      this.#driver.answered(link.member.id, epoch, answer);
    } else if (type === TOPOLOGY_TOPOLOGY) {
      const value = readTopology(reader);
      const epoch = encodedEpoch(value);
      const isNews = epoch === 0 || epoch > this.#known;
      if (isNews && this.#isStarted && !this.isGoing) this.#learn(decodeTopology(value), value);
    } else if (type === TOPOLOGY_ASK) {
      const epoch = readAsk(reader);
      if (this.#known > epoch) this.#watch.tell(link, this.#context.now(), this.#latest);
    } else throw new CodedError('protocol', 'none', `topology message of unknown type ${type}`);
  }

  /**
   * Returns true if this node may vote on the requested epoch. If that is not the next epoch, whichever node
   * is behind catches up.
   */
  #mayVote(link: Link, epoch: number): boolean {
    const now = this.#context.now();
    if (!this.#isStarted || this.#hasLeft) return false;
    if (epoch <= this.#known) {
      this.#watch.tell(link, now, this.#latest);
      return false;
    }
    if (epoch > this.#known + 1) {
      this.#watch.ask(link, this.#known);
      return false;
    }
    return this.#canVote(epoch);
  }

  /** Returns true if this is the next epoch, this node is caught up, and it does not abstain. */
  #canVote(epoch: number): boolean {
    return epoch === this.#epoch + 1 && this.#isCaughtUp && this.#votes.mayVote;
  }

  /** True if no reachable member knows a later epoch. */
  get #isCaughtUp(): boolean {
    if (this.#coming !== undefined || this.#started !== undefined) return false;
    return this.#watch.epochMax <= this.#epoch;
  }

  /** Casts this node's vote on its own proposal. */
  #voteOwn(epoch: number, ballot: Ballot, value: Uint8Array | undefined): void {
    if (!this.#canVote(epoch)) return;
    const done = (answer: AcceptorAnswer): void => this.#driver.answered(this.#context.self, epoch, answer);
    if (value === undefined) this.#votes.prepare(ballot, done);
    else this.#votes.accept(ballot, value, done);
  }

  #send(link: Link, epoch: number, answer: AcceptorAnswer): void {
    const writer = this.#writerTo(link.member.id);
    if (writer !== undefined) writeAnswer(writer, epoch, answer);
  }

  #writerTo(id: NodeId): ByteWriter | undefined {
    const link = this.#context.links.get(id);
    return link === undefined ? undefined : this.#context.links.writer(link);
  }
}
