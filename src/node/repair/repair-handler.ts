/**
 * The anti-entropy handler. It schedules sessions, connects the rest of `src/node/repair/` to storage, the
 * network and the clock, and keeps statistics.
 *
 * `peer-state.ts` tracks the partitions shared with each member. A session starts when a range of a round is
 * due or on request, a few at a time. The stateless `responder.ts` answers other nodes' sessions.
 * `repairShareMax` limits the time that all of this takes (`repair-rows.ts`).
 *
 * Other handlers use `compare` for a wide session of one partition with one peer (horizons, rebuild,
 * rebalancing), `pushTo` for orphaned rows, and `request` for on-demand repair. Rounds follow the read table.
 * During a topology change, any two replicas of a partition in either table may be compared.
 */

import type { ByteReader } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { HashForest } from '../../merkle/hash-forest.ts';
import type { Random } from '../../ports/random.ts';
import type { Storage } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { Table } from '../../ring/table.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Topology } from '../../topology/topology.ts';
import { FAMILY_REPAIR } from '../../wire/messages.ts';
import type { RepairDemand, RepairDone, RepairFigures, RepairProgress } from '../api/repair-demand.ts';
import type { RepairStatus } from '../api/status.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import type { NodeContext } from '../shared/context.ts';
import { timestampNow } from '../shared/context.ts';
import { Descents } from './descent.ts';
import type { PartitionOutcome } from './outcome.ts';
import { PeerBook } from './peer-state.ts';
import { awayError, busyError, changedError, RepairCalls, strangeError } from './repair-calls.ts';
import { RepairCounters, repairStatus } from './repair-counters.ts';
import { RepairRows } from './repair-rows.ts';
import { RepairRun } from './repair-run.ts';
import type { CompareDone, CompareHow, DemandTask, Outgoing, PeerWork, WideTask } from './repair-work.ts';
import { noHow } from './repair-work.ts';
import { Responder } from './responder.ts';
import { Session } from './session.ts';
import { nodeFirst, nodeLevel, partitionRoot, slotsOfNode } from './tree.ts';

/** Maximum concurrent sessions, in total and per peer. */
const sessionsMax = 8;
const sessionsPeerMax = 4;
/** Rebalancing sessions have separate limits, since they spend most of their time waiting. */
const movesMax = 24;
const movesPeerMax = 12;
/** Maximum partitions per session of an on-demand repair. */
const demandStretchMax = 16;
/** Maximum queued comparisons per peer. */
const waitingMax = 65_536;
/** The scan timeout is this many repair intervals, within the bounds below. */
const lookIntervals = 4;
const [lookMinMs, lookMaxMs] = [1000, 30_000];
/**
 * A member that was unavailable for longer may have restarted, so it is compared soon after it returns.
 * Milliseconds.
 */
const awayMs = 500;

export interface RepairHandlerOptions {
  readonly context: NodeContext;
  readonly storage: Storage;
  readonly forest: HashForest;
  readonly random: Random;
  /** Called for a row that fails its checksum. */
  readonly damaged: (rowKey: RowKey) => void;
}

export class RepairHandler implements FamilyHandler {
  readonly family: number = FAMILY_REPAIR;
  readonly #context: NodeContext;
  readonly #forest: HashForest;
  readonly #random: Random;
  readonly #rows: RepairRows;
  readonly #responder: Responder;
  readonly #damaged: (rowKey: RowKey) => void;
  readonly #peers: Map<NodeId, PeerWork> = new Map();
  readonly #calls: RepairCalls;
  readonly #sessions: Set<Outgoing> = new Set();
  /** Number of rebalancing sessions among them. */
  #moving = 0;
  readonly #tally: RepairCounters;
  readonly #wideUnderway: Set<number> = new Set();
  readonly #lookWithinMs: number;
  /** Sessions start only once the node has started. */
  open = false;

  constructor(options: RepairHandlerOptions) {
    const { context, storage, forest, random } = options;
    const { limits } = context;
    this.#context = context;
    this.#tally = new RepairCounters(new Descents(context.topology.read.partitionCount));
    this.#forest = forest;
    this.#random = random;
    this.#damaged = options.damaged;
    this.#rows = new RepairRows({ context, storage, forest, seed: random.u32() });
    const lookMs = limits.repairIntervalMs * lookIntervals;
    this.#lookWithinMs = Math.min(lookMaxMs, Math.max(lookMinMs, lookMs));
    this.#responder = new Responder(this.#rows, this.#lookWithinMs, (peer, partition, equal) => {
      if (!context.topology.isHolder(partition, peer)) return;
      this.#peers.get(peer)?.book.heard(partition, equal, context.now());
    });
    this.#calls = new RepairCalls(context, this.#responder, random.u32(), this.#lookWithinMs);
    for (const { member } of context.links.all()) this.#meet(member.id);
  }

  /** Adds a member to compare with. */
  #meet(id: NodeId): void {
    const { self, limits, now } = this.#context;
    const { repairIntervalMs } = limits;
    const firstAt = now() + (this.#random.u32() / 2 ** 32) * Math.min(repairIntervalMs, 60_000);
    const book = new PeerBook(self, id, this.#table, repairIntervalMs, firstAt);
    const awaySince = Number.NEGATIVE_INFINITY;
    this.#peers.set(id, { book, wide: [], demands: [], sessions: 0, moves: 0, awaySince });
  }

  get #table(): Table {
    return this.#context.topology.read;
  }

  /** True if no session is in progress and no scan is running for a peer. */
  get isQuiet(): boolean {
    return this.#sessions.size === 0 && this.#rows.isQuiet;
  }

  // The interface for other handlers.

  /**
   * Compares one partition with one peer in a wide session, exchanges the differences, and raises the lower
   * horizon. Calls `done` once; an error means that differences remain.
   */
  compare(partition: number, peer: NodeId, done: CompareDone, how: CompareHow = noHow): void {
    const handler = this.#peers.get(peer);
    if (handler === undefined || !this.#isPair(partition, peer, how))
      done(strangeError(partition, peer), undefined);
    else if (!this.#context.links.isLive(peer)) done(awayError(peer), undefined);
    else if (handler.wide.length >= waitingMax) done(busyError(), undefined);
    else handler.wide.push({ partition, done, demand: undefined, how });
  }

  /**
   * Pushes the orphaned rows of a partition to one of its replicas. Nothing is fetched and no horizon rises.
   * On success, the replica durably holds every local row, a newer version, or knowledge of its deletion.
   * Damaged local rows are skipped.
   */
  give(partition: number, owner: NodeId, done: CompareDone): void {
    this.compare(partition, owner, done, { gives: true });
  }

  #isPair(partition: number, peer: NodeId, { gives }: CompareHow): boolean {
    const { topology, self } = this.#context;
    return topology.isHolder(partition, peer) && (gives === true || topology.isHolder(partition, self));
  }

  /**
   * Runs an on-demand repair: rereads every row on both sides, and exchanges differences until the replicas
   * are equal. Calls `progress` periodically and `done` once.
   */
  request(demand: RepairDemand, progress: (progress: RepairProgress) => void, done: RepairDone): void {
    const run = new RepairRun(this.#context.now(), timestampNow(this.#context), progress, done);
    const { partitions, peers, all } = demand;
    for (const [id, handler] of this.#peers) {
      if (peers !== undefined && !peers.includes(id)) continue;
      for (const partition of all === true ? handler.book.shared : handler.book.walked) {
        if (partitions !== undefined && !partitions.includes(partition)) continue;
        run.add();
        if (!this.#context.links.isLive(id)) run.pairFailed(awayError(id));
        else if (handler.demands.length >= waitingMax) run.pairFailed(busyError());
        else handler.demands.push({ run, partition, attempt: 0 });
      }
    }
    run.begin();
  }

  /** Records that a hint was delivered to this node. The partition's other replicas may lack the row too. */
  handedOver(slot: number): void {
    const partition = this.#table.partitionOfSlot(slot);
    const now = this.#context.now();
    for (const peer of this.#table.preferenceList(slot))
      this.#peers.get(peer)?.book.handedOver(partition, now);
  }

  /**
   * Returns a partition's cached Merkle root and whether it is current, for the simulation's oracles. Only a
   * comparison refreshes it.
   */
  rootOf(partition: number): { readonly a: number; readonly b: number; readonly fresh: boolean } {
    const root = partitionRoot(partition, this.#table.partitionCount);
    const { a, b } = this.#rows.sum(nodeFirst(root), 2 ** nodeLevel(root));
    const { first, end } = slotsOfNode(root);
    let fresh = true;
    for (let slot = first; slot < end; slot++) fresh &&= !this.#forest.isMarked(slot);
    return { a, b, fresh };
  }

  livenessChanged(link: Link): void {
    const handler = this.#peers.get(link.member.id);
    if (handler === undefined) return;
    const now = this.#context.now();
    if (link.live) {
      if (now - handler.awaySince > Math.min(awayMs, this.#context.limits.repairIntervalMs)) {
        handler.book.walkSoon(now + handler.book.againMs);
      }
      return;
    }
    handler.awaySince = now;
    const error = awayError(link.member.id);
    this.#calls.peerLost(link, error);
    for (const outgoing of this.#sessions) if (outgoing.peer === handler) outgoing.session.abandon(error);
    for (const task of handler.wide.splice(0)) this.#wideFailed(task, error);
    for (const { run } of handler.demands.splice(0)) run.pairFailed(error);
  }

  framesLost(link: Link): void {
    this.#calls.framesLost(link);
  }

  /** Follows a topology change, keeping the state of replica pairs that remain. */
  topologyChanged(_before: Topology, topology: Topology): void {
    const { self, links, now } = this.#context;
    for (const outgoing of this.#sessions) {
      // This node may delete the rows of a partition that it lost, and a peer must not mistake that for
      // client deletions.
      const isLost = outgoing.partitions.some((partition) => !topology.isHolder(partition, self));
      if (isLost || !topology.has(outgoing.peer.book.peer)) outgoing.session.abandon(changedError());
    }
    for (const [id, handler] of this.#peers) {
      const isGone = !topology.has(id);
      const isMeant = ({ partition, how }: WideTask): boolean => !isGone && this.#isPair(partition, id, how);
      for (const task of handler.wide.splice(0)) {
        if (isMeant(task)) handler.wide.push(task);
        else this.#wideFailed(task, changedError());
      }
      if (!isGone) {
        const isPair = (partition: number): boolean => this.#isPair(partition, id, noHow);
        handler.book.setTable(topology.read, isPair, now());
      }
      const shared = isGone ? new Set() : new Set(handler.book.shared);
      for (const task of handler.demands.splice(0)) {
        if (shared.has(task.partition)) handler.demands.push(task);
        else task.run.pairFailed(changedError());
      }
      if (!isGone) continue;
      this.#peers.delete(id);
      this.#rows.forget(id);
    }
    for (const { member } of links.all()) if (!this.#peers.has(member.id)) this.#meet(member.id);
  }

  tick(now: number): void {
    if (!this.open) return;
    this.#calls.tick(now);
    this.#rows.tick(now);
    for (let rowKey = this.#rows.takeDamaged(); rowKey !== undefined; rowKey = this.#rows.takeDamaged()) {
      this.#damaged(rowKey);
    }
    this.#tally.pass(now, this.#rows.spentMs);
    if (this.#context.replica.failure !== undefined) return;
    // Sessions that start together share frames. Peers go round-robin, since a partition is compared with one
    // peer at a time.
    for (let more = true; more; ) {
      more = false;
      for (const [id, handler] of this.#peers) {
        if (this.#context.links.isLive(id) && this.#sendOut(id, handler, now)) more = true;
      }
    }
  }

  /** Starts the peer's highest-priority session, if any. @returns true if another may start with it */
  #sendOut(peer: NodeId, handler: PeerWork, now: number): boolean {
    const task = this.#takeWide(handler);
    if (task !== undefined) {
      this.#wideUnderway.add(task.partition);
      // Pushing orphaned rows is never urgent.
      const urgent = (task.demand !== undefined || task.done !== undefined) && task.how.gives !== true;
      this.#begin(
        peer,
        handler,
        'wide',
        [task.partition],
        { urgent, rescan: false, ...task.how },
        (outgoing, error, outcomes) => this.#wideDone(outgoing, task, error, outcomes[0]!),
      );
      return true;
    }
    if (this.#mayBegin(handler, false)) this.#sendMany(peer, handler, now);
    return false;
  }

  #mayBegin(handler: PeerWork, moves: boolean): boolean {
    if (moves) return handler.moves < movesPeerMax && this.#moving < movesMax;
    return handler.sessions < sessionsPeerMax && this.#sessions.size - this.#moving < sessionsMax;
  }

  /** Starts a narrow session of many partitions. Only one runs per peer. */
  #sendMany(peer: NodeId, handler: PeerWork, now: number): void {
    for (const { peer: other, kind } of this.#sessions) if (other === handler && kind !== 'wide') return;
    if (handler.demands.length > 0) {
      this.#sendDemand(peer, handler);
      return;
    }
    const soon = handler.book.takeSoon(now);
    if (soon.length > 0) {
      this.#begin(peer, handler, 'soon', soon, { urgent: true, rescan: false }, () => undefined);
      return;
    }
    if (!this.#rows.isCalm || this.#context.limits.repairShareMax === 0) return;
    const later = handler.book.takeLater(now);
    if (later.length > 0) {
      this.#begin(peer, handler, 'soon', later, { urgent: false, rescan: false }, () => undefined);
      return;
    }
    const stretch = handler.book.takeStretch(now);
    if (stretch.length === 0) return;
    this.#begin(
      peer,
      handler,
      'round',
      stretch,
      { urgent: false, rescan: false },
      (_outgoing, error, outcomes) => {
        const well = error === undefined && outcomes.every(({ compared }) => compared);
        handler.book.stretchDone(well, this.#context.now());
      },
    );
  }

  /**
   * Dequeues the next wide session whose partition is not being compared with another peer, so that rows are
   * fetched only once.
   */
  #takeWide(handler: PeerWork): WideTask | undefined {
    if (handler.wide.length === 0) return undefined;
    const [mayMove, mayCompare] = [this.#mayBegin(handler, true), this.#mayBegin(handler, false)];
    const at = handler.wide.findIndex(
      ({ partition, how }) =>
        (how.moves === true ? mayMove : mayCompare) && !this.#wideUnderway.has(partition),
    );
    return at < 0 ? undefined : handler.wide.splice(at, 1)[0];
  }

  #sendDemand(peer: NodeId, handler: PeerWork): void {
    const tasks = new Map<number, DemandTask>();
    const rescan = handler.demands[0]!.attempt === 0;
    while (handler.demands.length > 0 && tasks.size < demandStretchMax) {
      const task = handler.demands[0]!;
      if (tasks.has(task.partition) || (task.attempt === 0) !== rescan) break;
      tasks.set(task.partition, task);
      handler.demands.shift();
    }
    const partitions = [...tasks.keys()].sort((a, b) => a - b);
    this.#begin(
      peer,
      handler,
      'demand',
      partitions,
      { urgent: true, rescan },
      (outgoing, error, outcomes) => {
        for (const outcome of outcomes) {
          this.#demandDone(outgoing, tasks.get(outcome.partition)!, error, outcome);
        }
      },
    );
  }

  #begin(
    peer: NodeId,
    handler: PeerWork,
    kind: Outgoing['kind'],
    partitions: readonly number[],
    how: { readonly urgent: boolean; readonly rescan: boolean } & CompareHow,
    ended: (outgoing: Outgoing, error: CodedError | undefined, outcomes: readonly PartitionOutcome[]) => void,
  ): void {
    const beganAt = this.#context.now();
    let outgoing: Outgoing | undefined;
    const session = new Session(
      {
        self: this.#context.self,
        peer,
        partitions,
        wide: kind === 'wide',
        ...how,
        salt: this.#random.u32() & 0xffff,
        lookWithinMs: this.#lookWithinMs,
        local: this.#rows,
        call: this.#calls.caller(peer, (bytes) => {
          if (outgoing !== undefined) outgoing.bytes += bytes;
        }),
      },
      (error, outcomes) => {
        this.#sessions.delete(outgoing!);
        this.#countSession(handler, how, -1);
        if (error !== undefined) this.#tally.failures++;
        if (kind !== 'wide') handler.book.fitStretch(error?.code === 'deadline-exceeded');
        for (const outcome of outcomes) {
          if (how.gives === true) this.#tally.count(outcome);
          else this.#file(handler, outcome, error, beganAt, kind);
        }
        ended(outgoing!, error, outcomes);
      },
    );
    outgoing = { session, peer: handler, kind, beganAt, partitions, bytes: 0 };
    this.#sessions.add(outgoing);
    this.#countSession(handler, how, 1);
    session.start();
  }

  #countSession(handler: PeerWork, { moves }: CompareHow, by: 1 | -1): void {
    if (moves !== true) handler.sessions += by;
    else {
      handler.moves += by;
      this.#moving += by;
    }
  }

  #file(
    handler: PeerWork,
    outcome: PartitionOutcome,
    error: CodedError | undefined,
    beganAt: number,
    kind: Outgoing['kind'],
  ): void {
    const now = this.#context.now();
    this.#tally.count(outcome);
    this.#tally.descents.note(handler.book.peer, outcome, now);
    handler.book.record(outcome, error !== undefined, beganAt, now);
    const { partition, compared, horizonOurs, horizonTheirs } = outcome;
    const isMet = kind === 'round' || kind === 'soon';
    if (!isMet || !compared || horizonOurs === horizonTheirs) return;
    if (handler.wide.length < waitingMax && !handler.wide.some((task) => task.partition === partition)) {
      handler.wide.push({ partition, done: undefined, demand: undefined, how: noHow });
    }
  }

  #wideDone(
    outgoing: Outgoing,
    task: WideTask,
    error: CodedError | undefined,
    outcome: PartitionOutcome,
  ): void {
    this.#wideUnderway.delete(task.partition);
    if (task.demand !== undefined) this.#demandDone(outgoing, task.demand, error, outcome);
    if (task.done === undefined) return;
    const left =
      outcome.unresolved === 0
        ? undefined
        : new CodedError('unavailable', 'none', `${outcome.unresolved} rows still differ`);
    task.done(error ?? left, outcome);
  }

  #wideFailed(task: WideTask, error: CodedError): void {
    task.done?.(error, undefined);
    task.demand?.run.pairFailed(error);
  }

  #demandDone(
    outgoing: Outgoing,
    task: DemandTask,
    error: CodedError | undefined,
    outcome: PartitionOutcome,
  ): void {
    const { run, partition, attempt } = task;
    const { peer: handler } = outgoing;
    run.exchanged(outcome, outgoing.bytes);
    outgoing.bytes = 0;
    if (outcome.equal || (error === undefined && run.isDone(outcome))) run.pairEqual();
    else if (!run.mayRetry(attempt) || !this.#context.links.isLive(handler.book.peer)) {
      run.pairFailed(error ?? new CodedError('unavailable', 'none', 'rows still differ'));
    } else if (outcome.compared && outcome.horizonOurs !== outcome.horizonTheirs && !outcome.settled) {
      const demand = { ...task, attempt: attempt + 1 };
      handler.wide.push({ partition, done: undefined, demand, how: noHow });
    } else handler.demands.push({ ...task, attempt: attempt + 1 });
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    this.#calls.message(link, type, id, reader);
  }

  figures(): RepairFigures {
    const { figures: answered } = this.#responder;
    const books = [...this.#peers.values()].map(({ book }) => book);
    const { bytes } = this.#calls;
    return this.#tally.figures({ books, answered, bytes, rows: this.#rows, sessions: this.#sessions.size });
  }

  status(): RepairStatus {
    const books = [...this.#peers.values()].map(({ book }) => book);
    return repairStatus(books, this.figures(), this.#tally, this.#context.now());
  }

  /**
   * Returns the age of the oldest row that a member lacked and has not received, in milliseconds; 0 for none.
   */
  lagMs(peer: NodeId): number {
    const oldest = this.#peers.get(peer)?.book.oldestLackingTime() ?? Number.POSITIVE_INFINITY;
    const { wall, identity } = this.#context;
    return oldest === Number.POSITIVE_INFINITY ? 0 : Math.max(0, wall() - identity.offset.wallOf(oldest));
  }
}
