/**
 * The rebuild: brings here the rows that this node is to hold and does not, from the other replicas. Anti-entropy
 * compares a partition with one replica after the other, and exchanges what differs.
 *
 * There are two reasons to lack rows; a partition may have both, and one comparison then serves both:
 *
 * - *Lost*: the disk lost them. Compared with every replica that is live, the partition answers reads again; with all
 *   replicas, it counts in linearizable reads too (`src/replica/partition-readiness.ts`). A member that does not know
 *   yet of this run may count, for a write under way, what an earlier run acknowledged (`WriteFlight.peerReborn`), and
 *   the row may reach the others after they were compared. So `full` takes comparisons begun after all replicas told.
 * - *Gained*: owners change (`move-plan.ts`), and the change waits until every old owner was compared. Somebody who does
 *   not know the epoch yet may count a write by the old owners alone, and it may reach one of them after it was
 *   compared. So only comparisons begun after all members know the epoch count.
 *
 * What was lost is kept in the readiness note, what is gained follows from the topology. Comparisons done are not kept:
 * after a crash they are begun again, and comparing again what is equal costs next to nothing.
 */

import type { CodedError } from '../../base/errors.ts';
import type { NodeId } from '../../ports/transport.ts';
import { READY_FULL, READY_LOOSE, READY_NONE, readinessKey } from '../../replica/partition-readiness.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeContext } from '../shared/context.ts';
import { doAllKnowEpoch } from '../shared/known-epoch.ts';
import { movesTo } from './move-plan.ts';

/** What the rebuild needs of anti-entropy. */
export interface RebuildSource {
  /** Comparisons begin once the node has started. */
  readonly open: boolean;
  /** Compares a partition with a peer and exchanges what differs; `done` is called once. See `RepairHandler`. */
  compare(
    partition: number,
    peer: NodeId,
    done: (error: CodedError | undefined, compared: Compared | undefined) => void,
    how: { readonly moves: boolean },
  ): void;
}

interface Compared {
  readonly rowsTaken: number;
  readonly rowBytesTaken: number;
}

/** A partition that the change under way waits for. */
export interface Move {
  /** Old owners that were not compared yet, in this order. */
  owners: readonly NodeId[];
  /** Rows of one old owner are here. */
  isFetched: boolean;
}

/** Partitions compared at a time: as many as anti-entropy has sessions for. */
export const COMPARISONS_MAX = 24;
/** Levels are judged anew this often, milliseconds: somebody who was waited for may have gone. */
const judgeEveryMs = 250;
/** After a comparison failed its peer is left alone for so long, milliseconds. */
const retryMs = 500;
const storeEveryMs = 1000;

export class Rebuild {
  readonly #context: NodeContext;
  readonly #source: RebuildSource;
  #partitions: readonly number[] | undefined = undefined;
  /** By peer and lost partition: the level that their comparison is good for. */
  #levels: Map<NodeId, Uint8Array> = new Map();
  /** What the change under way waits for here, by partition; and how much that was at first. */
  readonly moves: Map<number, Move> = new Map();
  movesListed = 0;
  /** All members know the epoch in force. */
  #mayMove = false;
  /** Partitions being compared, those of an earlier round too: they cost the same until they end. */
  readonly #underway: Set<number> = new Set();
  readonly #retryAt: Map<NodeId, number> = new Map();
  /** Raised with each loss: what was under way before counts for nothing. */
  #round = 0;
  #storeAt = 0;
  #judgeAt = 0;
  #isDirty = false;
  /** Rows taken over since the disk lost some. */
  rows = 0;
  /** Rows and bytes that came because owners changed, since start. */
  rowsMoved = 0;
  bytesMoved = 0;
  #startedAt = 0;
  /** Members that told what they remember: they know of this run. */
  readonly #told: Set<NodeId> = new Set();

  constructor(context: NodeContext, source: RebuildSource) {
    this.#context = context;
    this.#source = source;
    this.#listMoves();
  }

  /** Partitions this node is to hold, of which there are other replicas. */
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

  /** The other replicas that reads ask, but those that are gone for good. */
  #othersOf(partition: number, topology: Topology = this.#context.topology): readonly NodeId[] {
    const { self } = this.#context;
    const replicas = topology.read.preferenceListOfPartition(partition);
    return replicas.filter((id) => id !== self && topology.has(id));
  }

  get isQuiet(): boolean {
    return this.#underway.size === 0;
  }

  /**
   * A later epoch is about to be stored, or put in force. Partitions that it gives this node are lost ones if their copying is over:
   * an earlier run did that, and this disk has forgotten it. While rows are missing it may have been so for any.
   */
  topologyComing(before: Topology, next: Topology): void {
    const { readiness, self, wall } = this.#context;
    const { reason, sinceWall } = readiness;
    if (next.phase === 'copy' && reason === undefined) return;
    const gained: number[] = [];
    for (let partition = 0; partition < next.partitionCount; partition++) {
      if (before.isHolder(partition, self) || !next.isHolder(partition, self)) continue;
      if (this.#othersOf(partition, next).length > 0) gained.push(partition);
    }
    if (gained.length === 0) return;
    if (reason === undefined) this.#startedAt = this.#context.now();
    readiness.lose(reason ?? 'lost', gained, reason === undefined ? wall() : sinceWall);
    if (reason !== 'new')
      for (const levels of this.#levels.values())
        for (const partition of gained) levels[partition] = READY_NONE;
    this.#store();
  }

  /** Members and owners changed. */
  topologyChanged(topology: Topology): void {
    // Listed when it is needed, which it hardly ever is: a new epoch is not to hold requests up.
    this.#partitions = undefined;
    for (const peer of this.#levels.keys()) if (!topology.has(peer)) this.#levels.delete(peer);
    for (const peer of this.#told) if (!topology.has(peer)) this.#told.delete(peer);
    this.#listMoves();
    this.#releaseOthers();
  }

  /** What this node holds no more need not be won back. */
  #releaseOthers(): void {
    const { readiness, topology } = this.#context;
    if (readiness.isFull) return;
    const held = new Set(this.partitions);
    for (let partition = 0; partition < topology.partitionCount; partition++) {
      if (!held.has(partition) && readiness.raise(partition, READY_FULL)) this.#isDirty = true;
    }
    if (readiness.isFull) this.#store();
  }

  /** Comparisons under way count for the moves they were begun for, and not for those listed now. */
  #listMoves(): void {
    const { self, topology, links } = this.#context;
    const moves = movesTo(self, topology, (id) => links.zoneOf(id));
    this.moves.clear();
    for (const { partition, peers } of moves) this.moves.set(partition, { owners: peers, isFetched: false });
    this.movesListed = moves.length;
    this.#mayMove = false;
  }

  /**
   * The disk lost rows: begins, or begins again from nothing. The note may be older than the topology, if the node ended between
   * the two.
   */
  restart(): void {
    this.#round++;
    this.#levels = new Map();
    this.#retryAt.clear();
    this.#listMoves();
    this.rows = 0;
    this.#startedAt = this.#context.now();
    this.#releaseOthers();
  }

  /** A member told what it remembers of this node: from now on it counts nothing of an earlier run. */
  told(peer: NodeId): void {
    this.#told.add(peer);
  }

  #knows(peer: NodeId): boolean {
    return this.#told.has(peer);
  }

  /** A peer never met this node before: on a new disk it has nothing to give back. */
  cleared(peer: NodeId): void {
    if (this.#context.readiness.reason !== 'new') return;
    this.#levelsOf(peer).fill(READY_FULL);
    for (const partition of this.partitions) this.#judge(partition);
    this.#store();
  }

  #levelsOf(peer: NodeId): Uint8Array {
    let levels = this.#levels.get(peer);
    if (levels === undefined) {
      levels = new Uint8Array(this.#context.topology.partitionCount);
      this.#levels.set(peer, levels);
    }
    return levels;
  }

  /** Begins comparisons, as many as may run. Call every few milliseconds. */
  tick(now: number): void {
    const { readiness } = this.#context;
    if (this.#isDirty && now >= this.#storeAt) this.#store();
    if (!readiness.isFull && now >= this.#judgeAt) {
      this.#judgeAt = now + judgeEveryMs;
      for (const partition of this.partitions) {
        if (readiness.level(partition) !== READY_FULL) this.#judge(partition);
      }
    }
    if (this.#source.open) this.#beginSome(now);
  }

  #beginSome(now: number): void {
    const isLost = this.#context.readiness.reason === 'lost';
    this.#mayMove = this.moves.size > 0 && doAllKnowEpoch(this.#context);
    if (!isLost && !this.#mayMove) return;
    for (const partition of isLost ? this.partitions : this.moves.keys()) {
      if (this.#underway.size >= COMPARISONS_MAX) return;
      if (!this.#underway.has(partition)) this.#begin(partition, now);
    }
  }

  /** Compares a partition with the next peer that can be reached, if there is one. */
  #begin(partition: number, now: number): void {
    const { links, readiness } = this.#context;
    const move = this.#mayMove ? this.moves.get(partition) : undefined;
    const isLost = readiness.reason === 'lost' && readiness.level(partition) !== READY_FULL;
    if (move === undefined && !isLost) return;
    const others = this.#othersOf(partition);
    const level = others.every((id) => this.#knows(id)) ? READY_FULL : READY_LOOSE;
    const isReached = (id: NodeId): boolean => links.isLive(id) && now >= (this.#retryAt.get(id) ?? 0);
    const isOfUse = (id: NodeId): boolean => isReached(id) && this.#levelsOf(id)[partition]! < level;
    const owner = move?.owners.find(isReached);
    const peer = owner ?? (isLost ? others.find(isOfUse) : undefined);
    if (peer === undefined) return;
    this.#underway.add(partition);
    const round = this.#round;
    const done = (error: CodedError | undefined, compared: Compared | undefined): void => {
      this.#underway.delete(partition);
      if (round !== this.#round) return;
      const at = this.#context.now();
      // What came stays, also where the comparison that was to prove it failed.
      if (compared !== undefined) this.#count(compared, owner !== undefined);
      if (error !== undefined) {
        this.#retryAt.set(peer, at + retryMs);
        return;
      }
      if (isLost) this.#levelsOf(peer)[partition] = level;
      if (move !== undefined) {
        move.owners = move.owners.filter((id) => id !== peer);
        move.isFetched = true;
      }
      this.#judge(partition);
      this.#begin(partition, at);
    };
    this.#source.compare(partition, peer, done, { moves: owner !== undefined });
  }

  #count({ rowsTaken, rowBytesTaken }: Compared, isMove: boolean): void {
    if (this.#context.readiness.reason === 'lost') this.rows += rowsTaken;
    if (!isMove) return;
    this.rowsMoved += rowsTaken;
    this.bytesMoved += rowBytesTaken;
  }

  /** Raises the level of a partition as far as its comparisons allow, and ends its move when nothing is missing. */
  #judge(partition: number): void {
    const { readiness, links } = this.#context;
    const { reason } = readiness;
    const others = this.#othersOf(partition);
    const levelWith = (id: NodeId): number => this.#levels.get(id)?.[partition] ?? READY_NONE;
    const isAnyCompared = others.some((id) => levelWith(id) > READY_NONE);
    const isLiveCompared = others.every((id) => levelWith(id) > READY_NONE || !links.isLive(id));
    let level = isAnyCompared && isLiveCompared ? READY_LOOSE : READY_NONE;
    if (others.every((id) => levelWith(id) === READY_FULL)) level = READY_FULL;
    const isRaised = readiness.raise(partition, level);
    const isFull = readiness.level(partition) === READY_FULL;
    if (isFull && this.moves.get(partition)?.owners.length === 0) this.moves.delete(partition);
    if (!isRaised) return;
    this.#isDirty = true;
    if (readiness.isFull && reason === 'lost') this.#whole();
    else if (readiness.isFull) this.#store();
  }

  #whole(): void {
    const context = this.#context;
    context.log.write('info', 'rebuild-completed', {
      meaning: 'this node has fetched every row that the other replicas hold, and serves all reads again',
      rows: this.rows,
      seconds: Math.round((context.now() - this.#startedAt) / 100) / 10,
    });
    this.#store();
  }

  /** Stores the levels, or takes the note away when there is nothing left to remember. */
  #store(): void {
    const { replica, readiness } = this.#context;
    this.#isDirty = false;
    this.#storeAt = this.#context.now() + storeEveryMs;
    replica.note(readinessKey, readiness.note(), {
      stored: (error) => {
        if (error !== undefined) this.#isDirty = true;
      },
    });
  }
}
