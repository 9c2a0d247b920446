/**
 * The anti-entropy handler. It schedules sessions, connects the rest of `src/node/repair/anti-entropy/` to storage, the
 * network and the clock, and keeps statistics.
 *
 * `peer-state.ts` tracks the partitions shared with each member. A session starts when a range of a round is
 * due or on request, a few at a time. The stateless `responder.ts` answers other nodes' sessions.
 * `repairShareMax` limits the time that all of this takes (`repair-rows.ts`).
 *
 * Other handlers use `compare` for an exact session of one partition with one peer (horizons, rebuild,
 * rebalancing), `pushTo` for orphaned rows, and `request` for on-demand repair. Rounds follow the read table.
 * During a topology change, any two replicas of a partition in either table may be compared.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { MerkleForest } from '../../../merkle/merkle-forest.ts';
import type { Random } from '../../../ports/random.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Table } from '../../../ring/table.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { Topology } from '../../../topology/topology.ts';
import { FAMILY_REPAIR } from '../../../wire/messages.ts';
import { PROTOCOL_VERSION_REPAIR_RANGES } from '../../../wire/repair-messages.ts';
import type { RepairDone, RepairProgress, RepairRequest, RepairStats } from '../../api/repair.ts';
import type { RepairStatus } from '../../api/status.ts';
import { timestampNow } from '../../cluster/identity/timestamps.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';
import type { Link } from '../../cluster/peers/links.ts';
import type { RepairContext } from './dependencies.ts';
import { Descents } from './descent.ts';
import type { PartitionOutcome } from './outcome.ts';
import { PeerRepairState } from './peer-state.ts';
import {
  busyError,
  notSharedError,
  peerUnavailableError,
  RepairCalls,
  replicasChangedError,
} from './repair-calls.ts';
import { RepairCounters, repairStatus } from './repair-counters.ts';
import { RepairRows } from './repair-rows.ts';
import { RepairRun } from './repair-run.ts';
import {
  type ActiveSession,
  type CompareDone,
  type CompareMode,
  defaultMode,
  type ExactTask,
  type OnDemandTask,
  type PeerWork,
} from './repair-work.ts';
import { Responder } from './responder.ts';
import { RepairSession } from './session.ts';

/** Maximum concurrent sessions, in total and per peer. */
const sessionsMax = 8;
const sessionsPeerMax = 4;
/** Rebalancing sessions have separate limits, since they spend most of their time waiting. */
const movesMax = 24;
const movesPeerMax = 12;
/** Maximum partitions per session of an on-demand repair. */
const onDemandPartitionsMax = 16;
/** Maximum queued comparisons per peer. */
const waitingMax = 65_536;
/** The scan timeout is this many repair intervals, within the bounds below. */
const scanIntervals = 4;
const scanMinMs = 1000;
const scanMaxMs = 30_000;
/**
 * A member that was unavailable for longer may have restarted, so it is compared soon after it returns.
 * Milliseconds.
 */
const outageMs = 500;

export interface RepairHandlerOptions {
  readonly context: RepairContext;
  readonly storage: Storage;
  readonly forest: MerkleForest;
  readonly random: Random;
  /** Called for a row that fails its checksum. */
  readonly damaged: (rowKey: RowKey) => void;
}

export class RepairHandler implements FamilyHandler {
  readonly family: number = FAMILY_REPAIR;
  readonly #context: RepairContext;
  readonly #random: Random;
  readonly #rows: RepairRows;
  readonly #responder: Responder;
  readonly #damaged: (rowKey: RowKey) => void;
  readonly #peers: Map<NodeId, PeerWork> = new Map();
  readonly #calls: RepairCalls;
  readonly #sessions: Set<ActiveSession> = new Set();
  /** Number of rebalancing sessions among them. */
  #moving = 0;
  readonly #counters: RepairCounters;
  readonly #exactInProgress: Set<number> = new Set();
  readonly #scanTimeoutMs: number;
  /** Sessions start only once the node has started. */
  open = false;
  /** Monotonic milliseconds. */
  #memberLostAt: number = Number.NEGATIVE_INFINITY;

  constructor(options: RepairHandlerOptions) {
    const { context, storage, forest, random } = options;
    const { limits } = context;
    this.#context = context;
    this.#counters = new RepairCounters(new Descents(context.topology.read.partitionCount));
    this.#random = random;
    this.#damaged = options.damaged;
    this.#rows = new RepairRows({ context, storage, forest, seed: random.u32() });
    const scanMs = limits.repairIntervalMs * scanIntervals;
    this.#scanTimeoutMs = Math.min(scanMaxMs, Math.max(scanMinMs, scanMs));
    this.#responder = new Responder(this.#rows, this.#scanTimeoutMs, (peer, partition, equal) => {
      if (!context.topology.isHolder(partition, peer)) return;
      this.#peers.get(peer)?.state.comparedByPeer(partition, equal, context.now());
    });
    this.#calls = new RepairCalls(context, this.#responder, random.u32(), this.#scanTimeoutMs);
    for (const { member } of context.links.all()) this.#addPeer(member.id);
  }

  /** Adds a member to compare with. */
  #addPeer(id: NodeId): void {
    const { self, limits, now } = this.#context;
    const { repairIntervalMs } = limits;
    const firstAt = now() + (this.#random.u32() / 2 ** 32) * Math.min(repairIntervalMs, 60_000);
    const state = new PeerRepairState(self, id, this.#table, repairIntervalMs, firstAt);
    const unavailableSince = Number.NEGATIVE_INFINITY;
    this.#peers.set(id, { state, exact: [], onDemandTasks: [], sessions: 0, moves: 0, unavailableSince });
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
   * Compares one partition with one peer in an exact session, exchanges the differences, and raises the lower
   * horizon. Calls `done` once; an error means that differences remain.
   */
  compare(partition: number, peer: NodeId, done: CompareDone, mode: CompareMode = defaultMode): void {
    const work = this.#peers.get(peer);
    if (work === undefined || !this.#isPair(partition, peer, mode))
      done(notSharedError(partition, peer), undefined);
    else if (!this.#context.links.isLive(peer)) done(peerUnavailableError(peer), undefined);
    else if (work.exact.length >= waitingMax) done(busyError(), undefined);
    else work.exact.push({ partition, done, onDemand: undefined, mode });
  }

  /**
   * Pushes the orphaned rows of a partition to one of its replicas. Nothing is fetched and no horizon rises.
   * On success, the replica durably holds every local row, a newer version, or knowledge of its deletion.
   * Damaged local rows are skipped.
   */
  pushTo(partition: number, owner: NodeId, done: CompareDone): void {
    this.compare(partition, owner, done, { isPushOnly: true });
  }

  #isPair(partition: number, peer: NodeId, { isPushOnly }: CompareMode): boolean {
    const { topology, self } = this.#context;
    return topology.isHolder(partition, peer) && (isPushOnly === true || topology.isHolder(partition, self));
  }

  /**
   * Runs an on-demand repair: rereads every row on both sides, and exchanges differences until the replicas
   * are equal. Calls `progress` periodically and `done` once.
   */
  request(onDemand: RepairRequest, progress: (progress: RepairProgress) => void, done: RepairDone): void {
    const run = new RepairRun(this.#context.now(), timestampNow(this.#context), progress, done);
    const { partitions, peers, all } = onDemand;
    for (const [id, work] of this.#peers) {
      if (peers !== undefined && !peers.includes(id)) continue;
      for (const partition of all === true ? work.state.shared : work.state.initiated) {
        if (partitions !== undefined && !partitions.includes(partition)) continue;
        run.add();
        if (!this.#context.links.isLive(id)) run.pairFailed(peerUnavailableError(id));
        else if (work.onDemandTasks.length >= waitingMax) run.pairFailed(busyError());
        else work.onDemandTasks.push({ run, partition, attempt: 0 });
      }
    }
    run.begin();
  }

  /** Records that a hint was delivered to this node. The partition's other replicas may lack the row too. */
  hintDelivered(slot: number): void {
    const partition = this.#table.partitionOfSlot(slot);
    const now = this.#context.now();
    for (const peer of this.#table.preferenceList(slot))
      this.#peers.get(peer)?.state.hintDelivered(partition, now);
  }

  #isInOtherSite(peer: NodeId): boolean {
    const { topology, self } = this.#context;
    return topology.siteOf(peer) !== topology.siteOf(self);
  }

  /** A member that is lost may have acknowledged rows that it had not relayed yet. */
  #compareWithOtherSites(now: number): void {
    this.#memberLostAt = now;
    for (const [peer, { state }] of this.#peers)
      if (this.#isInOtherSite(peer)) state.compareAllSoon(now + state.recheckMs);
  }

  /** See `PeerRepairState.missed`. */
  missed(peer: NodeId, partition: number, time: number): void {
    this.#peers.get(peer)?.state.missed(partition, time, this.#context.now());
  }

  livenessChanged(link: Link): void {
    const work = this.#peers.get(link.member.id);
    if (work === undefined) return;
    const now = this.#context.now();
    if (link.live) {
      const wasOut = now - work.unavailableSince > Math.min(outageMs, this.#context.limits.repairIntervalMs);
      if (wasOut || this.#isInOtherSite(link.member.id)) {
        work.state.compareAllSoon(now + work.state.recheckMs);
      }
      return;
    }
    work.unavailableSince = now;
    this.#compareWithOtherSites(now);
    const error = peerUnavailableError(link.member.id);
    this.#calls.peerLost(link, error);
    for (const outgoing of this.#sessions) if (outgoing.peer === work) outgoing.session.abandon(error);
    for (const task of work.exact.splice(0)) this.#exactFailed(task, error);
    for (const { run } of work.onDemandTasks.splice(0)) run.pairFailed(error);
  }

  framesLost(link: Link): void {
    this.#calls.framesLost(link);
  }

  /** Follows a topology change, keeping the state of replica pairs that remain. */
  topologyChanged(_before: Topology, topology: Topology): void {
    const { self, links, now } = this.#context;
    for (const outgoing of this.#sessions) {
      // This node deletes its rows of a partition that it no longer replicates. A session that continued would show the
      // peer that those rows are missing, and the peer could take them for deleted by a client and drop its own copies.
      const isLost = outgoing.partitions.some((partition) => !topology.isHolder(partition, self));
      if (isLost || !topology.has(outgoing.peer.state.peer)) outgoing.session.abandon(replicasChangedError());
    }
    for (const [id, work] of this.#peers) {
      const isGone = !topology.has(id);
      const isStillValid = ({ partition, mode }: ExactTask): boolean =>
        !isGone && this.#isPair(partition, id, mode);
      for (const task of work.exact.splice(0)) {
        if (isStillValid(task)) work.exact.push(task);
        else this.#exactFailed(task, replicasChangedError());
      }
      if (!isGone) {
        const isPair = (partition: number): boolean => this.#isPair(partition, id, defaultMode);
        work.state.setTable(topology.read, isPair, now());
      }
      const shared = isGone ? new Set() : new Set(work.state.shared);
      for (const task of work.onDemandTasks.splice(0)) {
        if (shared.has(task.partition)) work.onDemandTasks.push(task);
        else task.run.pairFailed(replicasChangedError());
      }
      if (!isGone) continue;
      this.#peers.delete(id);
      this.#rows.forget(id);
    }
    for (const { member } of links.all()) if (!this.#peers.has(member.id)) this.#addPeer(member.id);
  }

  tick(now: number): void {
    if (!this.open) return;
    this.#calls.tick(now);
    this.#rows.tick(now);
    for (let rowKey = this.#rows.takeDamaged(); rowKey !== undefined; rowKey = this.#rows.takeDamaged()) {
      this.#damaged(rowKey);
    }
    this.#counters.updateShare(now, this.#rows.spentMs);
    if (this.#context.replica.failure !== undefined) return;
    // Sessions that start together share frames. Peers go round-robin, since a partition is compared with one
    // peer at a time.
    for (let more = true; more;) {
      more = false;
      for (const [id, work] of this.#peers) {
        if (this.#context.links.isLive(id) && this.#startNext(id, work, now)) more = true;
      }
    }
  }

  /** Starts the peer's highest-priority session, if any. @returns true if another may start with it */
  #startNext(peer: NodeId, work: PeerWork, now: number): boolean {
    const task = this.#takeExact(work);
    if (task !== undefined) {
      this.#exactInProgress.add(task.partition);
      // Pushing orphaned rows is never urgent.
      const urgent =
        (task.onDemand !== undefined || task.done !== undefined) && task.mode.isPushOnly !== true;
      this.#begin(
        peer,
        work,
        'exact',
        [task.partition],
        { urgent, rescan: false, ...task.mode },
        (outgoing, error, outcomes) => this.#exactDone(outgoing, task, error, outcomes[0]!),
      );
      return true;
    }
    if (this.#mayBegin(work, false)) this.#startApproximate(peer, work, now);
    return false;
  }

  #mayBegin(work: PeerWork, moves: boolean): boolean {
    if (moves) return work.moves < movesPeerMax && this.#moving < movesMax;
    return work.sessions < sessionsPeerMax && this.#sessions.size - this.#moving < sessionsMax;
  }

  /** Starts an approximate session of many partitions. Only one runs per peer. */
  #startApproximate(peer: NodeId, work: PeerWork, now: number): void {
    for (const { peer: other, kind } of this.#sessions) if (other === work && kind !== 'exact') return;
    if (work.onDemandTasks.length > 0) {
      this.#startOnDemand(peer, work);
      return;
    }
    // When a node returns, every replica of every other site compares with it. If all took the partitions in the same
    // order, they would send the same rows at once. So each starts at a random partition.
    const from = this.#isInOtherSite(peer)
      ? () => this.#random.u32() % this.#table.partitionCount
      : undefined;
    const soon = work.state.takeSoon(now, from);
    if (soon.length > 0) {
      this.#begin(peer, work, 'soon', soon, { urgent: true, rescan: false }, () => undefined);
      return;
    }
    if (!this.#rows.isIdle || this.#context.limits.repairShareMax === 0) return;
    const later = work.state.takeLater(now);
    if (later.length > 0) {
      this.#begin(peer, work, 'soon', later, { urgent: false, rescan: false }, () => undefined);
      return;
    }
    const range = work.state.takeRange(now);
    if (range.length === 0) return;
    this.#begin(
      peer,
      work,
      'round',
      range,
      { urgent: false, rescan: false },
      (_outgoing, error, outcomes) => {
        const succeeded = error === undefined && outcomes.every(({ compared }) => compared);
        work.state.rangeDone(succeeded, this.#context.now());
      },
    );
  }

  /**
   * Dequeues the next exact session whose partition is not being compared with another peer, so that rows are
   * fetched only once.
   */
  #takeExact(work: PeerWork): ExactTask | undefined {
    if (work.exact.length === 0) return undefined;
    const mayMove = this.#mayBegin(work, true);
    const mayCompare = this.#mayBegin(work, false);
    const at = work.exact.findIndex(
      ({ partition, mode }) =>
        (mode.moves === true ? mayMove : mayCompare) && !this.#exactInProgress.has(partition),
    );
    return at < 0 ? undefined : work.exact.splice(at, 1)[0];
  }

  #startOnDemand(peer: NodeId, work: PeerWork): void {
    const tasks = new Map<number, OnDemandTask>();
    const rescan = work.onDemandTasks[0]!.attempt === 0;
    while (work.onDemandTasks.length > 0 && tasks.size < onDemandPartitionsMax) {
      const task = work.onDemandTasks[0]!;
      if (tasks.has(task.partition) || (task.attempt === 0) !== rescan) break;
      tasks.set(task.partition, task);
      work.onDemandTasks.shift();
    }
    const partitions = [...tasks.keys()].sort((a, b) => a - b);
    this.#begin(peer, work, 'demand', partitions, { urgent: true, rescan }, (outgoing, error, outcomes) => {
      for (const outcome of outcomes) {
        this.#onDemandDone(outgoing, tasks.get(outcome.partition)!, error, outcome);
      }
    });
  }

  #begin(
    peer: NodeId,
    work: PeerWork,
    kind: ActiveSession['kind'],
    partitions: readonly number[],
    mode: { readonly urgent: boolean; readonly rescan: boolean } & CompareMode,
    ended: (
      outgoing: ActiveSession,
      error: CodedError | undefined,
      outcomes: readonly PartitionOutcome[],
    ) => void,
  ): void {
    const beganAt = this.#context.now();
    const beganAtTime = timestampNow(this.#context);
    let outgoing: ActiveSession | undefined;
    const session = new RepairSession(
      {
        peer,
        partitions,
        exact: kind === 'exact',
        isFar: this.#isInOtherSite(peer),
        takesRanges: (this.#context.links.get(peer)?.version ?? 0) >= PROTOCOL_VERSION_REPAIR_RANGES,
        ...mode,
        repairedUpTo: (partition) => beganAtTime - (beganAt - work.state.repairedAt(partition)),
        salt: this.#random.u32() & 0xffff,
        scanTimeoutMs: this.#scanTimeoutMs,
        local: this.#rows,
        call: this.#calls.caller(peer, (bytes) => {
          if (outgoing !== undefined) outgoing.bytes += bytes;
        }),
      },
      (error, outcomes) => {
        this.#sessions.delete(outgoing!);
        this.#countSession(work, mode, -1);
        if (error !== undefined) this.#counters.failures++;
        if (kind !== 'exact') work.state.adjustRangeLength(error?.code === 'deadline-exceeded');
        for (const outcome of outcomes) {
          if (mode.isPushOnly === true) this.#counters.count(outcome);
          else this.#recordOutcome(work, outcome, error, beganAt, kind);
        }
        ended(outgoing!, error, outcomes);
      },
    );
    outgoing = { session, peer: work, kind, partitions, bytes: 0 };
    this.#sessions.add(outgoing);
    this.#countSession(work, mode, 1);
    session.start();
  }

  #countSession(work: PeerWork, { moves }: CompareMode, by: 1 | -1): void {
    if (moves !== true) work.sessions += by;
    else {
      work.moves += by;
      this.#moving += by;
    }
  }

  #recordOutcome(
    work: PeerWork,
    outcome: PartitionOutcome,
    error: CodedError | undefined,
    beganAt: number,
    kind: ActiveSession['kind'],
  ): void {
    const now = this.#context.now();
    this.#counters.count(outcome);
    this.#counters.descents.record(work.state.peer, outcome, now);
    work.state.record(outcome, error !== undefined, beganAt, now);
    const { partition, compared, horizonOurs, horizonTheirs } = outcome;
    const isRoutine = kind === 'round' || kind === 'soon';
    if (!isRoutine || !compared || horizonOurs === horizonTheirs) return;
    if (work.exact.length < waitingMax && !work.exact.some((task) => task.partition === partition)) {
      work.exact.push({ partition, done: undefined, onDemand: undefined, mode: defaultMode });
    }
  }

  #exactDone(
    outgoing: ActiveSession,
    task: ExactTask,
    error: CodedError | undefined,
    outcome: PartitionOutcome,
  ): void {
    this.#exactInProgress.delete(task.partition);
    if (task.onDemand !== undefined) this.#onDemandDone(outgoing, task.onDemand, error, outcome);
    if (task.done === undefined) return;
    const unresolvedError =
      outcome.unresolved === 0
        ? undefined
        : new CodedError('unavailable', 'none', `${outcome.unresolved} rows still differ`);
    task.done(error ?? unresolvedError, outcome);
  }

  #exactFailed(task: ExactTask, error: CodedError): void {
    task.done?.(error, undefined);
    task.onDemand?.run.pairFailed(error);
  }

  #onDemandDone(
    outgoing: ActiveSession,
    task: OnDemandTask,
    error: CodedError | undefined,
    outcome: PartitionOutcome,
  ): void {
    const { run, partition, attempt } = task;
    const { peer: work } = outgoing;
    run.exchanged(outcome, outgoing.bytes);
    outgoing.bytes = 0;
    if (outcome.equal || (error === undefined && run.isDone(outcome))) run.pairEqual();
    else if (!run.mayRetry(attempt) || !this.#context.links.isLive(work.state.peer)) {
      run.pairFailed(error ?? new CodedError('unavailable', 'none', 'rows still differ'));
    } else if (outcome.compared && outcome.horizonOurs !== outcome.horizonTheirs && !outcome.settled) {
      const onDemand = { ...task, attempt: attempt + 1 };
      work.exact.push({ partition, done: undefined, onDemand, mode: defaultMode });
    } else work.onDemandTasks.push({ ...task, attempt: attempt + 1 });
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    this.#calls.message(link, type, id, reader);
  }

  stats(): RepairStats {
    const { stats: responder } = this.#responder;
    const peerStates = [...this.#peers.values()].map(({ state }) => state);
    const { bytes } = this.#calls;
    return this.#counters.stats({
      peerStates,
      responder,
      bytes,
      rows: this.#rows,
      sessions: this.#sessions.size,
    });
  }

  status(): RepairStatus {
    const peerStates = [...this.#peers.values()].map(({ state }) => state);
    return repairStatus(peerStates, this.stats(), this.#counters, this.#context.now());
  }

  /**
   * Returns the age of the oldest row that a member lacked and has not received, in milliseconds; 0 for none.
   */
  lagMs(peer: NodeId): number {
    const oldest = this.#peers.get(peer)?.state.oldestLackingTime() ?? Number.POSITIVE_INFINITY;
    const { wall, identity } = this.#context;
    return oldest === Number.POSITIVE_INFINITY ? 0 : Math.max(0, wall() - identity.offset.wallOf(oldest));
  }

  /** Returns true if a peer is known to lack a row of this timestamp time or earlier, or may lack one that a lost member had not relayed. */
  mayLack(peer: NodeId, time: number): boolean {
    const state = this.#peers.get(peer)?.state;
    if (state === undefined) return false;
    const isUncompared = (partition: number): boolean => state.completedAt(partition) < this.#memberLostAt;
    return (
      state.oldestLackingTime() <= time || (this.#isInOtherSite(peer) && state.initiated.some(isUncompared))
    );
  }
}
