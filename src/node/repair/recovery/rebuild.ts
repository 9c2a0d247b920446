/**
 * The rebuild: fetches the rows that this node should hold but lacks, by running anti-entropy with each other
 * replica in turn.
 *
 * A partition may lack rows for either or both of two reasons, and one comparison serves both:
 * - *Lost*: the disk lost them. The partition serves ordinary reads once it has been compared with all live
 *   replicas, and linearizable reads once compared with all replicas (`src/replica/partition-readiness.ts`).
 *   A coordinator that does not know of this run yet may still count an earlier run's acknowledgement
 *   (`QuorumWrite.peerRestarted`), and that row may reach the other replicas after they were compared. So full
 *   readiness requires comparisons that began after all replicas answered the disk check.
 * - *Gained*: the topology is changing (`move-plan.ts`), and the change waits until every old replica has
 *   been compared. A coordinator that does not know the epoch yet may write to the old replicas alone, after
 *   they were compared. So only comparisons that began after all members know the epoch count. An old
 *   replica whose disk has stalled cannot be compared, and is left out if the others have all its writes.
 *
 * Lost partitions are stored in the readiness record, and gained ones follow from the topology. Individual
 * comparisons are not stored. They are repeated after a crash, which is cheap for equal partitions.
 */

import type { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { READY_FULL, READY_LOOSE, READY_NONE, readinessKey } from '../../../replica/partition-readiness.ts';
import type { Table } from '../../../ring/table.ts';
import type { Topology } from '../../../topology/topology.ts';
import { doAllUseEpoch, hasStalledDisk } from '../../cluster/topology/known-epoch.ts';
import type { RecoveryContext } from './dependencies.ts';
import { movesTo } from './move-plan.ts';

/** The rebuild's interface to anti-entropy. */
export interface RebuildSource {
  /** True once the node has started, so that comparisons may begin. */
  readonly open: boolean;
  /** True if every acknowledged write is on at least two replicas. */
  readonly isNoReplicaEssential?: boolean;
  /**
   * Compares a partition with a peer and exchanges the differences. Calls `done` once. See `RepairHandler`.
   */
  compare(
    partition: number,
    peer: NodeId,
    done: (error: CodedError | undefined, compared: ComparisonResult | undefined) => void,
    options: { readonly moves: boolean },
  ): void;
}

interface ComparisonResult {
  readonly rowsTaken: number;
  readonly rowBytesTaken: number;
}

/** A partition that must be copied before the current change can advance. */
export interface Move {
  /** Old replicas still to be compared, in order. */
  owners: readonly NodeId[];
  /** The rows of at least one old replica have arrived. */
  isFetched: boolean;
  /** The old replicas that have been compared, and had not lost data. */
  intactCount: number;
}

/** Maximum concurrent comparisons, equal to anti-entropy's limit for rebalancing sessions. */
export const COMPARISONS_MAX = 24;
/** Interval for re-evaluating readiness, in milliseconds, since an awaited replica may have gone down. */
const evaluateEveryMs = 250;
/** Delay before a peer is retried after a failed comparison, in milliseconds. */
const retryMs = 500;
const storeEveryMs = 1000;

export class Rebuild {
  readonly #context: RecoveryContext;
  readonly #source: RebuildSource;
  #partitions: readonly number[] | undefined = undefined;
  /** For each peer and lost partition, the readiness level that their comparison supports. */
  #levels: Map<NodeId, Uint8Array> = new Map();
  /** The partitions still to be copied for the current change, and their initial number. */
  readonly moves: Map<number, Move> = new Map();
  movesPlanned = 0;
  /** All members know the current epoch. */
  #mayMove = false;
  /**
   * Partitions being compared. Comparisons of an earlier generation count too, since they use a session until
   * they end. One with a stalled disk is given up, so that the other peers need not wait for its timeout.
   */
  readonly #inProgress: Map<number, { readonly peer: NodeId }> = new Map();
  readonly #retryAt: Map<NodeId, number> = new Map();
  /** Incremented on each loss, which invalidates comparisons in progress. */
  #generation = 0;
  #storeAt = 0;
  #evaluateAt = 0;
  #isDirty = false;
  /** Rows received since the loss. */
  rows = 0;
  /** Rows and bytes received by rebalancing since startup. */
  rowsMoved = 0;
  bytesMoved = 0;
  #startedAt = 0;
  /** Members that have answered the disk check, and so know of this run. */
  readonly #answered: Set<NodeId> = new Set();

  constructor(context: RecoveryContext, source: RebuildSource) {
    this.#context = context;
    this.#source = source;
    this.#planMoves();
  }

  /** The partitions that this node replicates and that have other replicas. */
  get partitions(): readonly number[] {
    this.#partitions ??= this.#list();
    return this.#partitions;
  }

  #list(): readonly number[] {
    const { topology, self } = this.#context;
    const partitions: number[] = [];
    for (let partition = 0; partition < topology.partitionCount; partition++) {
      if (topology.isHolder(partition, self) && this.#othersOf(partition).length > 0)
        partitions.push(partition);
    }
    return partitions;
  }

  /** Returns the other replicas in the read set, except those declared gone. */
  #othersOf(partition: number, topology: Topology = this.#context.topology): readonly NodeId[] {
    const { self } = this.#context;
    const replicas = topology.read.preferenceListOfPartition(partition);
    return replicas.filter((id) => id !== self && topology.has(id));
  }

  get isQuiet(): boolean {
    return this.#inProgress.size === 0;
  }

  /**
   * Called before a later epoch is stored or installed. If the epoch gives this node partitions whose `copy`
   * phase is over, an earlier run copied them and the disk has lost them, so they are marked lost. While the
   * disk is known to lack rows, the same applies in any phase.
   *
   * Partitions that this node keeps are marked too if reads have moved to their new group without it, since it may lack rows
   * of the former group's log.
   * @param before undefined for the bootstrap epoch, if its table is unknown
   * @param hasAppliedLogs the groups of this node have done their part of `before`
   */
  beforeTopologyChange(before: Topology | undefined, next: Topology, hasAppliedLogs = true): void {
    const { readiness, self, wall } = this.#context;
    const { reason, sinceWall } = readiness;
    if (next.phase === 'copy' && reason === undefined) return;
    // An earlier epoch may have marked partitions as lost in a write batch that then failed. Store the marks with this
    // epoch too. Otherwise the node could restart with this epoch and without the marks, and serve partitions that lack
    // rows.
    if (reason === 'lost') this.#store();
    const gained: number[] = [];
    for (let partition = 0; partition < next.partitionCount; partition++) {
      if (!next.isHolder(partition, self)) continue;
      const isMissed = reason !== 'new' && hasMissedHandover(before, next, partition, hasAppliedLogs);
      if (before?.isHolder(partition, self) !== false && !isMissed) continue;
      if (this.#othersOf(partition, next).length > 0) gained.push(partition);
    }
    if (gained.length === 0) return;
    if (reason === undefined) this.#startedAt = this.#context.now();
    readiness.markUnready(reason ?? 'lost', gained, reason === undefined ? wall() : sinceWall);
    if (reason !== 'new')
      for (const levels of this.#levels.values())
        for (const partition of gained) levels[partition] = READY_NONE;
    this.#store();
  }

  /** Follows a topology change. */
  topologyChanged(topology: Topology): void {
    // Recompute lazily: the list is rarely needed, and installing an epoch must not delay requests.
    this.#partitions = undefined;
    for (const peer of this.#levels.keys()) if (!topology.has(peer)) this.#levels.delete(peer);
    for (const peer of this.#answered) if (!topology.has(peer)) this.#answered.delete(peer);
    this.#planMoves();
    this.#releaseForeignPartitions();
  }

  /** Marks the partitions that this node no longer replicates as ready, since they need no rebuild. */
  #releaseForeignPartitions(): void {
    const { readiness, topology } = this.#context;
    if (readiness.isFull) return;
    const held = new Set(this.partitions);
    for (let partition = 0; partition < topology.partitionCount; partition++) {
      if (!held.has(partition) && readiness.raise(partition, READY_FULL)) this.#isDirty = true;
    }
    if (readiness.isFull) this.#store();
  }

  /** Plans the moves again. Comparisons in progress count only for the moves that they were started for. */
  #planMoves(): void {
    const { self, topology, links } = this.#context;
    const moves = movesTo(self, topology, (id) => links.zoneOf(id));
    this.moves.clear();
    for (const { partition, peers } of moves)
      this.moves.set(partition, { owners: peers, isFetched: false, intactCount: 0 });
    this.movesPlanned = moves.length;
    this.#mayMove = false;
  }

  /**
   * Starts or restarts the rebuild after a loss. The readiness record may be older than the topology if the
   * node stopped between the two writes.
   */
  restart(): void {
    this.#generation++;
    this.#levels = new Map();
    this.#retryAt.clear();
    this.#planMoves();
    this.rows = 0;
    this.#startedAt = this.#context.now();
    this.#releaseForeignPartitions();
  }

  /** Records that a member answered the disk check. It no longer counts acknowledgements of earlier runs. */
  peerAnswered(peer: NodeId): void {
    this.#answered.add(peer);
  }

  #hasAnswered(peer: NodeId): boolean {
    return this.#answered.has(peer);
  }

  /**
   * Records that a peer knows no earlier state of this node, so a new disk has nothing to recover from it.
   */
  nothingToRecoverFrom(peer: NodeId): void {
    if (this.#context.readiness.reason !== 'new') return;
    this.#levelsOf(peer).fill(READY_FULL);
    for (const partition of this.partitions) this.#updateReadiness(partition);
    this.#store();
  }

  #levelsOf(peer: NodeId): Uint8Array {
    const levels = this.#levels.getOrInsertComputed(
      peer,
      () => new Uint8Array(this.#context.topology.partitionCount),
    );
    return levels;
  }

  /** Starts as many comparisons as allowed. Call it every few milliseconds. */
  tick(now: number): void {
    const { readiness } = this.#context;
    if (this.#isDirty && now >= this.#storeAt) this.#store();
    if (!readiness.isFull && now >= this.#evaluateAt) {
      this.#evaluateAt = now + evaluateEveryMs;
      for (const partition of this.partitions) {
        if (readiness.level(partition) !== READY_FULL) this.#updateReadiness(partition);
      }
    }
    if (this.#source.open) this.#startComparisons(now);
  }

  #startComparisons(now: number): void {
    const isLost = this.#context.readiness.reason === 'lost';
    this.#mayMove = this.moves.size > 0 && doAllUseEpoch(this.#context);
    if (!isLost && !this.#mayMove) return;
    for (const [partition, { peer }] of this.#inProgress)
      if (hasStalledDisk(this.#context, peer)) this.#inProgress.delete(partition);
    for (const partition of isLost ? this.partitions : this.moves.keys()) {
      if (this.#inProgress.size >= COMPARISONS_MAX) return;
      if (!this.#inProgress.has(partition)) this.#startComparison(partition, now);
    }
  }

  /** Compares a partition with the next reachable peer, if there is one. */
  #startComparison(partition: number, now: number): void {
    const { links, readiness } = this.#context;
    const move = this.#mayMove ? this.moves.get(partition) : undefined;
    const isLost = readiness.reason === 'lost' && readiness.level(partition) !== READY_FULL;
    if (move === undefined && !isLost) return;
    const others = this.#othersOf(partition);
    const level = others.every((id) => this.#hasAnswered(id)) ? READY_FULL : READY_LOOSE;
    const isReachable = (id: NodeId): boolean =>
      links.isLive(id) && !hasStalledDisk(this.#context, id) && now >= (this.#retryAt.get(id) ?? 0);
    const isUseful = (id: NodeId): boolean => isReachable(id) && this.#levelsOf(id)[partition]! < level;
    // The first comparison transfers most of the rows.
    const promptFirst = (ids: readonly NodeId[]): NodeId | undefined =>
      ids.find((id) => !links.isSlow(id)) ?? ids[0];
    if (move !== undefined && this.#skipStalledOwner(partition, move)) return;
    const owner = move && promptFirst(move.owners.filter(isReachable));
    const peer = owner ?? (isLost ? promptFirst(others.filter(isUseful)) : undefined);
    if (peer === undefined) return;
    const comparison = { peer };
    this.#inProgress.set(partition, comparison);
    const generation = this.#generation;
    const done = (error: CodedError | undefined, compared: ComparisonResult | undefined): void => {
      if (this.#inProgress.get(partition) !== comparison) return;
      this.#inProgress.delete(partition);
      if (generation !== this.#generation) return;
      const at = this.#context.now();
      // Received rows are kept, and counted, even if the comparison failed.
      if (compared !== undefined) this.#count(compared, owner !== undefined);
      if (error !== undefined) {
        this.#retryAt.set(peer, at + retryMs);
        return;
      }
      if (isLost) this.#levelsOf(peer)[partition] = level;
      if (move !== undefined) {
        move.owners = move.owners.filter((id) => id !== peer);
        move.isFetched = true;
        if (!this.#isRebuilding(peer)) move.intactCount++;
      }
      this.#updateReadiness(partition);
      this.#startComparison(partition, at);
    };
    this.#source.compare(partition, peer, done, { moves: owner !== undefined });
  }

  #isRebuilding(peer: NodeId): boolean {
    const { links, now } = this.#context;
    const link = links.get(peer);
    return link === undefined || links.view(link, now()).rebuildingSince > 0;
  }

  /** Ends a move that lacks only a replica with a stalled disk, if all others were intact. Returns true if it did. */
  #skipStalledOwner(partition: number, move: Move): boolean {
    const { length } = this.#context.topology.read.preferenceListOfPartition(partition);
    if (move.owners.length !== 1 || move.intactCount < length - 1) return false;
    if (!hasStalledDisk(this.#context, move.owners[0]!) || this.#source.isNoReplicaEssential !== true)
      return false;
    move.owners = [];
    this.#updateReadiness(partition);
    return true;
  }

  #count({ rowsTaken, rowBytesTaken }: ComparisonResult, isMove: boolean): void {
    if (this.#context.readiness.reason === 'lost') this.rows += rowsTaken;
    if (!isMove) return;
    this.rowsMoved += rowsTaken;
    this.bytesMoved += rowBytesTaken;
  }

  /**
   * Raises a partition's readiness as far as its comparisons allow, and completes its move if nothing is
   * missing.
   */
  #updateReadiness(partition: number): void {
    const { readiness, links } = this.#context;
    const { reason } = readiness;
    const others = this.#othersOf(partition);
    const levelWith = (id: NodeId): number => this.#levels.get(id)?.[partition] ?? READY_NONE;
    const isAnyCompared = others.some((id) => levelWith(id) > READY_NONE);
    // A replica that has lost its disk too may refuse comparisons until an operator has accepted the loss.
    const isAbsent = (id: NodeId): boolean =>
      !links.isLive(id) || (readiness.isAnyInDoubt && this.#isRebuilding(id));
    const isLiveCompared = others.every((id) => levelWith(id) > READY_NONE || isAbsent(id));
    let level = isAnyCompared && isLiveCompared ? READY_LOOSE : READY_NONE;
    if (others.every((id) => levelWith(id) === READY_FULL)) level = READY_FULL;
    const isRaised = readiness.raise(partition, level);
    const isFull = readiness.level(partition) === READY_FULL;
    if (isFull && this.moves.get(partition)?.owners.length === 0) this.moves.delete(partition);
    if (!isRaised) return;
    this.#isDirty = true;
    if (readiness.isFull && reason === 'lost') this.#completed();
    else if (readiness.isFull) this.#store();
  }

  #completed(): void {
    const context = this.#context;
    context.log.write('info', 'rebuild-completed', {
      meaning: 'this node has fetched every row that the other replicas hold, and serves all reads again',
      rows: this.rows,
      seconds: Math.round((context.now() - this.#startedAt) / 100) / 10,
    });
    this.#store();
  }

  /** Stores the readiness levels, or deletes their record once all partitions are ready. */
  #store(): void {
    const { replica, readiness } = this.#context;
    this.#isDirty = false;
    this.#storeAt = this.#context.now() + storeEveryMs;
    replica.writeMetadata(readinessKey, readiness.encode(), {
      stored: (error) => {
        if (error !== undefined) this.#isDirty = true;
      },
    });
  }
}

/** Returns true if `next` reads a partition from a replica set whose `copy` phase a node has not been through. */
function hasMissedHandover(
  before: Topology | undefined,
  next: Topology,
  partition: number,
  hasAppliedLogs: boolean,
): boolean {
  // Without the earlier table, assume that the replica set differs wherever it can. The first change copies in epoch 2
  // at the earliest, so no reads move before epoch 3.
  if (before === undefined) return next.epoch >= 3 && (next.phase === 'switch' || next.phase === 'steady');
  const list = next.read.preferenceListOfPartition(partition);
  const isSame = (table: Table | undefined): boolean => {
    const other = table?.preferenceListOfPartition(partition);
    return other?.length === list.length && other.every((id) => list.includes(id));
  };
  return !isSame(before.read) && !(isSame(before.other) && (before.phase === 'switch' || hasAppliedLogs));
}
