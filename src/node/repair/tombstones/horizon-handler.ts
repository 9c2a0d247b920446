/**
 * Tombstone collection: raises the horizon of each partition whose first replica is this node, and takes part
 * in other nodes' rounds. `src/node/repair/tombstones/horizon-round.ts` describes a round and why it is safe.
 *
 * Each partition is tried once per interval. All replicas must be live and ready, and no member may hold an
 * older hint. If a horizon stalls for hours, an alarm names the blocking member. Tombstones accumulate until
 * that member returns or is removed, which only costs space.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError as Coded, type CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Table } from '../../../ring/table.ts';
import type { Topology } from '../../../topology/topology.ts';
import {
  FENCE,
  FENCE_REFUSALS,
  FENCE_REFUSED,
  FENCED,
  HORIZON,
  writeFence,
  writeFenced,
  writeFenceRefused,
  writeHorizon,
} from '../../../wire/horizon-messages.ts';
import { FAMILY_HORIZON } from '../../../wire/messages.ts';
import type { HorizonView } from '../../api/status.ts';
import { timestampNow } from '../../cluster/identity/timestamps.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';
import type { Link } from '../../cluster/peers/links.ts';
import type { TombstonesContext } from './dependencies.ts';
import { HorizonRound } from './horizon-round.ts';

/** The result of comparing one partition with one peer. */
export interface ComparedPartition {
  /** The lowest timestamp time among the winning versions of differing rows; Infinity if none differed. */
  readonly oldestDifferenceTime: number;
}

/** The handler's dependencies. */
export interface HorizonDependencies {
  /** Compares a partition with a peer and exchanges the differences. */
  compare(
    partition: number,
    peer: NodeId,
    done: (error: CodedError | undefined, compared: ComparedPartition | undefined) => void,
  ): void;
  /** Returns a member's hint watermark; 0 if unknown. */
  hintsClosedUpToOf(member: NodeId): number;
  /** Returns true if this node holds every write to the partition that it acknowledged. */
  isReady(partition: number): boolean;
  /** Returns true if most other members' clocks currently agree with ours. */
  isClockConfirmed(): boolean;
  /** See `KeyEvents.needsExpiredRows`. */
  needsExpiredRows?(): boolean;
  /** Returns true if tombstones and expired rows are a large share of this node's rows. */
  hasManyTombstones(): boolean;
}

/** For status, INFO and metrics. */
export type HorizonStatus = Omit<HorizonView, 'alarmMs'>;

/** Maximum concurrent rounds, and rounds started together. */
const roundsMax = 8;
const burstMax = 4;
/** Timeout for one step of a round, in milliseconds. */
const stepTimeoutMs = 10_000;
/** The minimum advance that justifies a round, as a share of the margin. */
const advanceShareMin = 0.25;
const rebalancingReason = 'the partition is being rebalanced';

interface ActiveRound {
  readonly id: number;
  readonly round: HorizonRound;
  /** This node's generation when the round began. */
  readonly generation: number;
  stepDeadline: number;
  /** The value of `Horizons.changesBehindFence` when the proof began. */
  changesBehind: number | undefined;
}

/** The round for which this run raised a fence. Only that round's commit is accepted. */
interface Fenced {
  /** This node's generation when it raised the fence. */
  readonly generation: number;
  readonly leader: NodeId;
  readonly id: number;
  readonly time: number;
}

export class HorizonHandler implements FamilyHandler {
  readonly family: number = FAMILY_HORIZON;
  readonly #context: TombstonesContext;
  readonly #deps: HorizonDependencies;
  /** The partitions that this node leads, and the monotonic time at which each horizon last rose. */
  #leaderPartitions: readonly number[] = [];
  readonly #risenAt: Float64Array;
  readonly #blockers: Map<number, { readonly heldBy: NodeId; readonly reason: string }> = new Map();
  readonly #activeRounds: Map<number, ActiveRound> = new Map();
  readonly #fenced: Map<number, Fenced> = new Map();
  #next = 0;
  #begunAt = Number.NEGATIVE_INFINITY;
  #alarmAt = 0;
  #id = 0;
  #raised = 0;
  #abandoned = 0;

  constructor(context: TombstonesContext, deps: HorizonDependencies) {
    this.#context = context;
    const { read: table } = context.topology;
    this.#deps = deps;
    this.#risenAt = new Float64Array(table.partitionCount).fill(context.now());
    this.#updateLeaderPartitions(table);
  }

  #updateLeaderPartitions(table: Table): void {
    const leaderPartitions: number[] = [];
    for (let partition = 0; partition < table.partitionCount; partition++) {
      if (table.preferenceListOfPartition(partition)[0] === this.#context.self)
        leaderPartitions.push(partition);
    }
    this.#leaderPartitions = leaderPartitions;
  }

  /**
   * Follows a topology change. A round's proof holds only for the replicas with which it began, so the rounds
   * of partitions that are moving or have moved are aborted, and their commits are ignored.
   */
  topologyChanged(before: Topology, topology: Topology): void {
    const { self, now } = this.#context;
    const leaderPartitions = new Set(this.#leaderPartitions);
    this.#updateLeaderPartitions(topology.read);
    for (const partition of this.#leaderPartitions)
      if (!leaderPartitions.has(partition)) this.#risenAt[partition] = now();
    const isStable = (partition: number): boolean =>
      !topology.isMoving(partition) && haveSameOwners(before.read, topology.read, partition);
    for (const active of [...this.#activeRounds.values()]) {
      const { partition } = active.round;
      if (!isStable(partition)) this.#abandon(active, self, rebalancingReason);
    }
    for (const partition of this.#fenced.keys()) if (!isStable(partition)) this.#fenced.delete(partition);
    for (const partition of this.#blockers.keys()) if (!isStable(partition)) this.#blockers.delete(partition);
  }

  get #table(): Table {
    return this.#context.topology.read;
  }

  get status(): HorizonStatus {
    const now = this.#context.now();
    const { horizonAlarmMs } = this.#context.limits;
    let held = 0;
    let oldest = -1;
    for (const partition of this.#leaderPartitions) {
      if (now - this.#risenAt[partition]! > horizonAlarmMs) held++;
      if (oldest < 0 || this.#risenAt[partition]! < this.#risenAt[oldest]!) oldest = partition;
    }
    const blocker = this.#blockers.get(oldest);
    return {
      ageMs: oldest < 0 ? 0 : now - this.#risenAt[oldest]!,
      held,
      heldBy: blocker?.heldBy ?? '',
      reason: blocker?.reason ?? '',
      raised: this.#raised,
      abandoned: this.#abandoned,
    };
  }

  tick(now: number): void {
    for (const active of this.#activeRounds.values()) {
      if (now < active.stepDeadline) continue;
      const [peer] = active.round.missing;
      this.#abandon(active, peer ?? this.#context.self, 'it did not answer in time');
    }
    if (this.#leaderPartitions.length === 0) return;
    // Rounds are spread over the interval in small bursts, which share frames and write batches.
    const burstSize = Math.min(burstMax, this.#leaderPartitions.length);
    const { horizonIntervalMs, horizonMarginMs } = this.#context.limits;
    const intervalMs = this.#deps.hasManyTombstones()
      ? Math.min(horizonIntervalMs, horizonMarginMs / 2)
      : horizonIntervalMs;
    if (now < this.#begunAt + (intervalMs * burstSize) / this.#leaderPartitions.length) return;
    this.#begunAt = now;
    for (let i = 0; i < burstSize && this.#activeRounds.size < roundsMax; i++) {
      this.#begin(this.#leaderPartitions[this.#next++ % this.#leaderPartitions.length]!);
    }
    this.#alarm(now);
  }

  /** Starts a round for a partition, if all replicas are available and the horizon would advance enough. */
  #begin(partition: number): void {
    for (const { round } of this.#activeRounds.values()) if (round.partition === partition) return;
    const { self, replica, limits, topology } = this.#context;
    if (topology.isMoving(partition)) {
      this.#recordBlocker(partition, self, rebalancingReason);
      return;
    }
    const peers = this.#table.preferenceListOfPartition(partition).filter((id) => id !== self);
    const obstacle = this.#obstacle(partition, peers);
    if (obstacle !== undefined) {
      this.#recordBlocker(partition, obstacle.heldBy, obstacle.reason);
      return;
    }
    const { time, blocker } = this.#targetTime();
    if (time - replica.horizons.horizonOf(partition) < advanceShareMin * limits.horizonMarginMs) {
      if (blocker !== '')
        this.#recordBlocker(partition, blocker, 'it holds hints, or has not reported recently');
      return;
    }
    this.#id = (this.#id + 1) >>> 0;
    const round = new HorizonRound(partition, time, peers);
    const { generation } = this.#context.identity;
    const active: ActiveRound = {
      id: this.#id,
      round,
      generation,
      stepDeadline: 0,
      changesBehind: undefined,
    };
    this.#activeRounds.set(this.#id, active);
    this.#runStep(active);
  }

  /** Returns the member and reason that prevent a round, or undefined. */
  #obstacle(
    partition: number,
    peers: readonly NodeId[],
  ): { readonly heldBy: NodeId; readonly reason: string } | undefined {
    const { self, links, topology } = this.#context;
    if (!this.#deps.isReady(partition))
      return { heldBy: self, reason: 'it lost data and is still rebuilding' };
    if (!this.#deps.isClockConfirmed())
      return { heldBy: self, reason: 'its clock disagrees with most other nodes' };
    if (this.#deps.needsExpiredRows?.() === true)
      return { heldBy: self, reason: 'it is still scanning for expired keys that the change feed lacks' };
    // A member declared gone is reinstated if the change is cancelled. Its hints do not limit the horizon meanwhile, so
    // it could return with acknowledged writes that the replicas then refuse as behind the fence.
    const [lost] = topology.lost;
    if (lost !== undefined)
      return { heldBy: lost.id, reason: 'a membership change that excludes it can still be cancelled' };
    const unavailable = peers.find((id) => !links.isLive(id));
    return unavailable === undefined ? undefined : { heldBy: unavailable, reason: 'it is unavailable' };
  }

  /** Returns the highest possible horizon, and the member whose hint watermark limits it, if any. */
  #targetTime(): { readonly time: number; readonly blocker: NodeId } {
    let time = timestampNow(this.#context) - this.#context.limits.horizonMarginMs;
    let blocker: NodeId = '';
    for (const { id: member } of this.#context.topology.members) {
      const watermark = this.#deps.hintsClosedUpToOf(member);
      if (watermark >= time) continue;
      time = watermark;
      blocker = member;
    }
    return { time: Math.floor(time), blocker };
  }

  #recordBlocker(partition: number, heldBy: NodeId, reason: string): void {
    this.#blockers.set(partition, { heldBy, reason });
  }

  #abandon(active: ActiveRound, peer: NodeId, reason: string): void {
    active.round.abandon(peer, reason);
    this.#abandoned++;
    this.#recordBlocker(active.round.partition, peer, reason);
    this.#activeRounds.delete(active.id);
  }

  /** Executes the round's current step. */
  #runStep(active: ActiveRound): void {
    const { round } = active;
    if (active.generation !== this.#context.identity.generation) {
      this.#abandon(active, this.#context.self, 'it lost rows');
      return;
    }
    active.stepDeadline = this.#context.now() + stepTimeoutMs;
    const changesBehind = this.#context.replica.horizons.changesBehindFence(round.partition);
    if (round.step === 'prove') active.changesBehind = changesBehind;
    else if (round.step === 'commit' && changesBehind !== (active.changesBehind ?? changesBehind)) {
      // Replicas are compared one after another, so a row that arrived in between was checked against the
      // later replicas only.
      this.#abandon(active, this.#context.self, 'a row was exchanged during verification');
      return;
    }
    if (round.step === 'settle' || round.step === 'prove') this.#compareAll(active);
    else if (round.step === 'fence') this.#fenceAll(active);
    else if (round.step === 'commit') this.#commit(active);
  }

  #compareAll(active: ActiveRound): void {
    const { round } = active;
    const { step } = round;
    for (const peer of round.peers) {
      this.#deps.compare(round.partition, peer, (error, compared) => {
        if (!this.#isInStep(active, step)) return;
        if (error !== undefined || compared === undefined) {
          this.#abandon(active, peer, `anti-entropy with it failed (${error?.code ?? 'no answer'})`);
          return;
        }
        const complete = round.compared(peer, compared.oldestDifferenceTime);
        if (round.isOver) this.#abandon(active, peer, round.reason);
        else if (complete) this.#runStep(active);
      });
      if (!this.#isInStep(active, step)) return;
    }
  }

  /** Returns true if the round is still active and in this step. Replies to earlier steps are ignored. */
  #isInStep(active: ActiveRound, step: HorizonRound['step']): boolean {
    return this.#activeRounds.has(active.id) && active.round.step === step;
  }

  #fenceAll(active: ActiveRound): void {
    const { round, id } = active;
    const context = this.#context;
    if (this.#hasUnappliedRowBelow(round.partition, round.time)) {
      this.#abandon(active, context.self, FENCE_REFUSALS[4]!);
      return;
    }
    for (const peer of round.peers) {
      const writer = context.links.writerTo(peer);
      if (writer === undefined) {
        this.#abandon(active, peer, 'it is unavailable');
        return;
      }
      writeFence(writer, id, round.partition, round.time);
    }
    context.replica.raiseFence(round.partition, round.time, {
      stored: (error) => {
        if (!this.#isInStep(active, 'fence')) return;
        if (error !== undefined) this.#abandon(active, context.self, 'its storage rejected the write');
        else this.#fencedBy(active, '');
      },
    });
  }

  #fencedBy(active: ActiveRound, peer: NodeId): void {
    if (active.round.fenced(peer)) this.#runStep(active);
  }

  #commit(active: ActiveRound): void {
    const { round, id } = active;
    const context = this.#context;
    this.#raiseHorizon(round.partition, round.time);
    for (const peer of round.peers) {
      const writer = context.links.writerTo(peer);
      // A replica that misses the commit catches up through anti-entropy.
      if (writer !== undefined) writeHorizon(writer, id, round.partition, round.time);
    }
    round.committed();
    this.#activeRounds.delete(id);
    this.#raised++;
    this.#risenAt[round.partition] = context.now();
    this.#blockers.delete(round.partition);
  }

  #raiseHorizon(partition: number, time: number): void {
    // The horizon takes effect before it is durable. If it is lost, anti-entropy restores it from a peer.
    this.#context.replica.raiseHorizon(partition, time, { stored: () => {} }, timestampNow(this.#context));
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    const active = this.#activeRounds.get(id);
    const peer = link.member.id;
    switch (type) {
      case FENCE:
        this.#onFence(link, id, reader.u16(), reader.u48());
        return;
      case FENCED:
        if (active?.round.missing.includes(peer)) this.#fencedBy(active, peer);
        return;
      case FENCE_REFUSED: {
        const reason = FENCE_REFUSALS[reader.u8()] ?? 'it refused';
        if (active?.round.step === 'fence') this.#abandon(active, peer, reason);
        return;
      }
      case HORIZON:
        this.#onHorizon(link, id, reader.u16(), reader.u48());
        return;
      default:
        throw new Coded('protocol', 'none', `message of unknown type ${type}`);
    }
  }

  #onFence(link: Link, id: number, partition: number, time: number): void {
    const context = this.#context;
    if (partition >= this.#table.partitionCount)
      throw new Coded('protocol', 'none', 'a FENCE for an invalid partition');
    const rejection = this.#fenceRejection(partition, time);
    const writer = context.links.writer(link);
    if (rejection !== undefined) {
      if (writer !== undefined) writeFenceRefused(writer, id, rejection);
      return;
    }
    const { generation } = link;
    const fenced = { leader: link.member.id, id, time, generation: context.identity.generation };
    context.replica.raiseFence(partition, time, {
      stored: (error) => {
        const answer = link.generation === generation ? context.links.writer(link) : undefined;
        if (error === undefined) this.#fenced.set(partition, fenced);
        if (answer === undefined) return;
        if (error === undefined) writeFenced(answer, id);
        else writeFenceRefused(answer, id, 3);
      },
    });
  }

  /** Returns the reason for rejecting a fence, as an index into `FENCE_REFUSALS`, or undefined. */
  #fenceRejection(partition: number, time: number): number | undefined {
    const { self, limits, topology } = this.#context;
    const isReplica = this.#table.preferenceListOfPartition(partition).includes(self);
    if (!isReplica || topology.isMoving(partition)) return 2;
    if (!this.#deps.isReady(partition)) return 1;
    if (this.#hasUnappliedRowBelow(partition, time)) return 4;
    return time > timestampNow(this.#context) - limits.horizonMarginMs / 2 ? 0 : undefined;
  }

  /**
   * Returns true if a log holds a row at or below `time`, which no replica may have applied yet. The proof compares
   * only applied rows, so it could find the replicas equal although that row is still to appear behind the fence.
   */
  #hasUnappliedRowBelow(partition: number, time: number): boolean {
    return this.#context.groups.unapplied.oldestTimeIn(partition) <= time;
  }

  /**
   * Handles a commit. It is accepted only for the round for which this run raised its fence, since a node
   * that restarted from an older disk image was not part of the proof. Nor does the proof hold for a node that
   * has lost rows since.
   */
  #onHorizon(link: Link, id: number, partition: number, time: number): void {
    const fenced = this.#fenced.get(partition);
    const isIntact = fenced?.generation === this.#context.identity.generation;
    const isOurs = isIntact && fenced.leader === link.member.id && fenced.id === id && fenced.time === time;
    if (isOurs) this.#raiseHorizon(partition, time);
  }

  /** Raises an alarm for a stalled horizon, at most once an hour. */
  #alarm(now: number): void {
    if (now < this.#alarmAt) return;
    const { ageMs, held, heldBy, reason } = this.status;
    if (held === 0) return;
    this.#alarmAt = now + 3_600_000;
    this.#context.log.write('alarm', 'tombstone-gc-stalled', {
      member: heldBy,
      reason,
      partitions: held,
      hours: Math.round(ageMs / 360_000) / 10,
      meaning:
        'tombstones cannot be collected until this member is back and in sync, or is removed from the cluster',
    });
  }
}

/** Returns true if both tables give a partition the same replicas in the same order. */
function haveSameOwners(one: Table, other: Table, partition: number): boolean {
  if (one === other) return true;
  const list = other.preferenceListOfPartition(partition);
  const before = one.preferenceListOfPartition(partition);
  return before.length === list.length && before.every((id, at) => list[at] === id);
}
