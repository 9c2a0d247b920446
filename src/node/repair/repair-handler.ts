/**
 * The repair handler: anti-entropy of this node. It says what is compared with whom and when, gives the other parts
 * of `src/node/repair/` storage, frames and time, and keeps the figures.
 *
 * For each member `peer-state.ts` lists what is shared with it; when a batch of a round is due, or somebody asks, a
 * session compares it, a few at a time; questions of other nodes' sessions are answered by `responder.ts`, which
 * remembers nothing. The time all of it takes is bounded by `repairShareMax` (`repair-rows.ts`).
 *
 * For other handlers: `compare` is a comparison of one partition with one peer by full hashes (horizons,
 * rebuild, moves), `give` one for rows that belong to others, `request` repair on demand. Rounds walk the table
 * that reads follow; while owners change, any two that are to hold a partition by either table may be compared.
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

/** Sessions under way at once, and with one peer. */
const sessionsMax = 8;
const sessionsPeerMax = 4;
/** Sessions that fetch what moves here are counted apart: most of their time they wait. */
const movesMax = 24;
const movesPeerMax = 12;
/** Partitions of a demand compared in one session. */
const demandStretchMax = 16;
/** Comparisons that wait, with one peer. */
const waitingMax = 65_536;
/** A session may look at storage for so many intervals, within bounds. */
const lookIntervals = 4;
const [lookMinMs, lookMaxMs] = [1000, 30_000];
/** A member that was away for longer, milliseconds, may have been started anew: it is compared with soon after. */
const awayMs = 500;

export interface RepairHandlerOptions {
  readonly context: NodeContext;
  readonly storage: Storage;
  readonly forest: HashForest;
  readonly random: Random;
  /** A row that fails its checksum was met. */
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
  /** Those of them that fetch what moves here. */
  #moving = 0;
  readonly #tally: RepairCounters;
  readonly #wideUnderway: Set<number> = new Set();
  readonly #lookWithinMs: number;
  /** Sessions begin once the node is open. */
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

  /** A member is there to be compared with. */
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

  /** No comparison is under way, and nothing is read for one of a peer's. */
  get isQuiet(): boolean {
    return this.#sessions.size === 0 && this.#rows.isQuiet;
  }

  // What neighbours ask for.

  /**
   * Compares one partition with one peer by full hashes, exchanges what differs, and settles the horizon of
   * the side that is behind. `done` is called once; an error means that something was left different.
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
   * Hands an owner what it lacks, or has older, of a partition of which this node is no owner any more. Nothing is
   * taken, and nobody's horizon rises. Without an error the owner holds, durably, every row as it is held here,
   * or a later one, or knows that it was deleted; damaged rows of ours are left out.
   */
  give(partition: number, owner: NodeId, done: CompareDone): void {
    this.compare(partition, owner, done, { gives: true });
  }

  #isPair(partition: number, peer: NodeId, { gives }: CompareHow): boolean {
    const { topology, self } = this.#context;
    return topology.isHolder(partition, peer) && (gives === true || topology.isHolder(partition, self));
  }

  /**
   * Repair on demand: every row is read again, here and at the peers, and what differs is exchanged until all
   * is equal. `progress` is called now and then, `done` once.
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

  /** A row that another node kept for this one arrived: the other replicas of its partition may lack it. */
  handedOver(slot: number): void {
    const partition = this.#table.partitionOfSlot(slot);
    const now = this.#context.now();
    for (const peer of this.#table.preferenceList(slot))
      this.#peers.get(peer)?.book.handedOver(partition, now);
  }

  /**
   * The root of a partition's tree as it is known now, and whether it is up to date: for oracles. It is
   * brought up to date only by a comparison.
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

  /** Members and owners changed: what is known of pairs that stay is kept. */
  topologyChanged(_before: Topology, topology: Topology): void {
    const { self, links, now } = this.#context;
    for (const outgoing of this.#sessions) {
      // What this node holds no more it may delete: nobody is to be told by a comparison that it was deleted.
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
    // Those that go out together share frames; a partition is compared with one peer at a time: they take turns.
    for (let more = true; more; ) {
      more = false;
      for (const [id, handler] of this.#peers) {
        if (this.#context.links.isLive(id) && this.#sendOut(id, handler, now)) more = true;
      }
    }
  }

  /** Sends out the session that matters most now, if any. @returns whether another may go with it */
  #sendOut(peer: NodeId, handler: PeerWork, now: number): boolean {
    const task = this.#takeWide(handler);
    if (task !== undefined) {
      this.#wideUnderway.add(task.partition);
      // Nobody waits for what is only given away.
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

  /** Sends out a comparison of many partitions: those of a peer go one after the other. */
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

  /** The next partition to be compared by full hashes that is not under way with another peer: rows come once. */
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
        : new CodedError('unavailable', 'none', `${outcome.unresolved} rows were left different for now`);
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
      run.pairFailed(error ?? new CodedError('unavailable', 'none', 'rows stay different'));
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

  /** Age of the oldest row that a member was found to lack and was not given yet, milliseconds; 0 for none. */
  lagMs(peer: NodeId): number {
    const oldest = this.#peers.get(peer)?.book.oldestLackingTime() ?? Number.POSITIVE_INFINITY;
    const { wall, identity } = this.#context;
    return oldest === Number.POSITIVE_INFINITY ? 0 : Math.max(0, wall() - identity.offset.wallOf(oldest));
  }
}
