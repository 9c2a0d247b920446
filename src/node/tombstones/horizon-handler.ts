/**
 * Tombstone collection: raises the horizon of each partition whose first replica is this node, and takes part
 * in other nodes' rounds. `src/node/tombstones/horizon-round.ts` describes a round and why it is safe.
 *
 * Each partition is tried once per interval. All replicas must be live and ready, and no member may hold an
 * older hint. If a horizon stalls for hours, an alarm names the blocking member. Tombstones accumulate until
 * that member returns or is removed, which only costs space.
 */

import type { ByteReader } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { CodedError as Coded } from '../../base/errors.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { Table } from '../../ring/table.ts';
import type { Topology } from '../../topology/topology.ts';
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
} from '../../wire/horizon-messages.ts';
import { FAMILY_HORIZON } from '../../wire/messages.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import type { NodeContext } from '../shared/context.ts';
import { timestampNow } from '../shared/context.ts';
import { HorizonRound } from './horizon-round.ts';

/** The result of comparing one partition with one peer. */
export interface ComparedPartition {
  /** The lowest timestamp time among the winning versions of differing rows; Infinity if none differed. */
  readonly oldestDifferenceTime: number;
}

/** The handler's dependencies. */
export interface HorizonNeighbours {
  /** Compares a partition with a peer and exchanges the differences. */
  compare(
    partition: number,
    peer: NodeId,
    done: (error: CodedError | undefined, compared: ComparedPartition | undefined) => void,
  ): void;
  /** Returns a member's hint watermark; 0 if unknown. */
  hintsClosedUpToOf(member: NodeId): number;
  /** Returns true if this node holds every write to the partition that it acknowledged. */
  isWhole(partition: number): boolean;
  /** Returns true if most other members' clocks currently agree with ours. */
  isClockConfirmed(): boolean;
}

/** For status, INFO and metrics. */
export interface HorizonStatus {
  /**
   * Age of the oldest horizon among the partitions that this node leads, in milliseconds; the uptime if it
   * never rose.
   */
  readonly ageMs: number;
  /** Partitions this node leads whose horizon is older than `horizonAlarmMs`. */
  readonly held: number;
  /** The member that blocks the oldest horizon, and why; empty if none does. */
  readonly heldBy: NodeId;
  readonly reason: string;
  /** Successful and aborted rounds since startup. */
  readonly raised: number;
  readonly abandoned: number;
}

/** Maximum concurrent rounds, and rounds started together. */
const roundsMax = 8;
const handfulMax = 4;
/** Timeout for one step of a round, in milliseconds. */
const stepTimeoutMs = 10_000;
/** The minimum advance that justifies a round, as a share of the margin. */
const worthShare = 0.25;
const movesReason = 'the partition is being rebalanced';

interface Underway {
  readonly id: number;
  readonly round: HorizonRound;
  stepDeadline: number;
  /** The value of `Horizons.changesBehindFence` when the proof began. */
  changesBehind: number | undefined;
}

/** The round for which this run raised a fence. Only that round's commit is accepted. */
interface Fenced {
  readonly leader: NodeId;
  readonly id: number;
  readonly time: number;
}

export class HorizonHandler implements FamilyHandler {
  readonly family: number = FAMILY_HORIZON;
  readonly #context: NodeContext;
  readonly #neighbours: HorizonNeighbours;
  /** The partitions that this node leads, and the monotonic time at which each horizon last rose. */
  #led: readonly number[] = [];
  readonly #risenAt: Float64Array;
  readonly #holders: Map<number, { readonly heldBy: NodeId; readonly reason: string }> = new Map();
  readonly #underway: Map<number, Underway> = new Map();
  readonly #fenced: Map<number, Fenced> = new Map();
  #next = 0;
  #nextAt = 0;
  #alarmAt = 0;
  #id = 0;
  #raised = 0;
  #abandoned = 0;

  constructor(context: NodeContext, neighbours: HorizonNeighbours) {
    this.#context = context;
    const { read: table } = context.topology;
    this.#neighbours = neighbours;
    this.#risenAt = new Float64Array(table.partitionCount).fill(context.now());
    this.#lead(table);
  }

  #lead(table: Table): void {
    const led: number[] = [];
    for (let partition = 0; partition < table.partitionCount; partition++) {
      if (table.preferenceListOfPartition(partition)[0] === this.#context.self) led.push(partition);
    }
    this.#led = led;
  }

  /**
   * Follows a topology change. A round's proof holds only for the replicas with which it began, so the rounds
   * of partitions that are moving or have moved are aborted, and their commits are ignored.
   */
  topologyChanged(before: Topology, topology: Topology): void {
    const { self, now } = this.#context;
    const led = new Set(this.#led);
    this.#lead(topology.read);
    for (const partition of this.#led) if (!led.has(partition)) this.#risenAt[partition] = now();
    const isSettled = (partition: number): boolean =>
      !topology.isMoving(partition) && haveSameOwners(before.read, topology.read, partition);
    for (const underway of [...this.#underway.values()]) {
      const { partition } = underway.round;
      if (!isSettled(partition)) this.#abandon(underway, self, movesReason);
    }
    for (const partition of this.#fenced.keys()) if (!isSettled(partition)) this.#fenced.delete(partition);
    for (const partition of this.#holders.keys()) if (!isSettled(partition)) this.#holders.delete(partition);
  }

  get #table(): Table {
    return this.#context.topology.read;
  }

  get status(): HorizonStatus {
    const now = this.#context.now();
    const { horizonAlarmMs } = this.#context.limits;
    let held = 0;
    let oldest = -1;
    for (const partition of this.#led) {
      if (now - this.#risenAt[partition]! > horizonAlarmMs) held++;
      if (oldest < 0 || this.#risenAt[partition]! < this.#risenAt[oldest]!) oldest = partition;
    }
    const holder = this.#holders.get(oldest);
    return {
      ageMs: oldest < 0 ? 0 : now - this.#risenAt[oldest]!,
      held,
      heldBy: holder?.heldBy ?? '',
      reason: holder?.reason ?? '',
      raised: this.#raised,
      abandoned: this.#abandoned,
    };
  }

  tick(now: number): void {
    for (const underway of this.#underway.values()) {
      if (now < underway.stepDeadline) continue;
      const [peer] = underway.round.missing;
      this.#abandon(underway, peer ?? this.#context.self, 'it did not answer in time');
    }
    if (this.#led.length === 0 || now < this.#nextAt) return;
    // Rounds are spread over the interval in small groups, which share frames and write batches.
    const handful = Math.min(handfulMax, this.#led.length);
    this.#nextAt = now + (this.#context.limits.horizonIntervalMs * handful) / this.#led.length;
    for (let i = 0; i < handful && this.#underway.size < roundsMax; i++) {
      this.#begin(this.#led[this.#next++ % this.#led.length]!);
    }
    this.#alarm(now);
  }

  /** Starts a round for a partition, if all replicas are available and the horizon would advance enough. */
  #begin(partition: number): void {
    for (const { round } of this.#underway.values()) if (round.partition === partition) return;
    const { self, replica, limits, topology } = this.#context;
    if (topology.isMoving(partition)) {
      this.#held(partition, self, movesReason);
      return;
    }
    const peers = this.#table.preferenceListOfPartition(partition).filter((id) => id !== self);
    const hindrance = this.#hindrance(partition, peers);
    if (hindrance !== undefined) {
      this.#held(partition, hindrance.heldBy, hindrance.reason);
      return;
    }
    const { time, holder } = this.#timeReachable();
    if (time - replica.horizons.horizonOf(partition) < worthShare * limits.horizonMarginMs) {
      if (holder !== '') this.#held(partition, holder, 'it holds hints, or has not reported recently');
      return;
    }
    this.#id = (this.#id + 1) >>> 0;
    const round = new HorizonRound(partition, time, peers);
    const underway: Underway = { id: this.#id, round, stepDeadline: 0, changesBehind: undefined };
    this.#underway.set(this.#id, underway);
    this.#enter(underway);
  }

  /** Returns the member and reason that prevent a round, or undefined. */
  #hindrance(
    partition: number,
    peers: readonly NodeId[],
  ): { readonly heldBy: NodeId; readonly reason: string } | undefined {
    const { self, links, topology } = this.#context;
    if (!this.#neighbours.isWhole(partition))
      return { heldBy: self, reason: 'it lost data and is still rebuilding' };
    if (!this.#neighbours.isClockConfirmed())
      return { heldBy: self, reason: 'its clock disagrees with most other nodes' };
    // A member declared gone is reinstated, with its hints, if the change is cancelled.
    const [lost] = topology.lost;
    if (lost !== undefined)
      return { heldBy: lost.id, reason: 'a membership change that excludes it can still be cancelled' };
    const away = peers.find((id) => !links.isLive(id));
    return away === undefined ? undefined : { heldBy: away, reason: 'it is unavailable' };
  }

  /** Returns the highest possible horizon, and the member whose hint watermark limits it, if any. */
  #timeReachable(): { readonly time: number; readonly holder: NodeId } {
    let time = timestampNow(this.#context) - this.#context.limits.horizonMarginMs;
    let holder: NodeId = '';
    for (const { id: member } of this.#context.topology.members) {
      const flushedUpTo = this.#neighbours.hintsClosedUpToOf(member);
      if (flushedUpTo >= time) continue;
      time = flushedUpTo;
      holder = member;
    }
    return { time: Math.floor(time), holder };
  }

  #held(partition: number, heldBy: NodeId, reason: string): void {
    this.#holders.set(partition, { heldBy, reason });
  }

  #abandon(underway: Underway, peer: NodeId, reason: string): void {
    underway.round.abandon(peer, reason);
    this.#abandoned++;
    this.#held(underway.round.partition, peer, reason);
    this.#underway.delete(underway.id);
  }

  /** Executes the round's current step. */
  #enter(underway: Underway): void {
    const { round } = underway;
    underway.stepDeadline = this.#context.now() + stepTimeoutMs;
    const changesBehind = this.#context.replica.horizons.changesBehindFence(round.partition);
    if (round.step === 'prove') underway.changesBehind = changesBehind;
    else if (round.step === 'commit' && changesBehind !== (underway.changesBehind ?? changesBehind)) {
      // Replicas are compared one after another, so a row that arrived in between was checked against the
      // later replicas only.
      this.#abandon(underway, this.#context.self, 'a row was exchanged during verification');
      return;
    }
    if (round.step === 'settle' || round.step === 'prove') this.#compareAll(underway);
    else if (round.step === 'fence') this.#fenceAll(underway);
    else if (round.step === 'commit') this.#commit(underway);
  }

  #compareAll(underway: Underway): void {
    const { round } = underway;
    const { step } = round;
    for (const peer of round.peers) {
      this.#neighbours.compare(round.partition, peer, (error, compared) => {
        if (!this.#isIn(underway, step)) return;
        if (error !== undefined || compared === undefined) {
          this.#abandon(underway, peer, `anti-entropy with it failed (${error?.code ?? 'no answer'})`);
          return;
        }
        const complete = round.compared(peer, compared.oldestDifferenceTime);
        if (round.isOver) this.#abandon(underway, peer, round.reason);
        else if (complete) this.#enter(underway);
      });
      if (!this.#isIn(underway, step)) return;
    }
  }

  /** Returns true if the round is still active and in this step. Replies to earlier steps are ignored. */
  #isIn(underway: Underway, step: HorizonRound['step']): boolean {
    return this.#underway.has(underway.id) && underway.round.step === step;
  }

  #fenceAll(underway: Underway): void {
    const { round, id } = underway;
    const context = this.#context;
    if (this.#isOpenBehind(round.partition, round.time)) {
      this.#abandon(underway, context.self, FENCE_REFUSALS[4]!);
      return;
    }
    for (const peer of round.peers) {
      const writer = context.links.writerTo(peer);
      if (writer === undefined) {
        this.#abandon(underway, peer, 'it is unavailable');
        return;
      }
      writeFence(writer, id, round.partition, round.time);
    }
    context.replica.raiseFence(round.partition, round.time, {
      stored: (error) => {
        if (!this.#isIn(underway, 'fence')) return;
        if (error !== undefined) this.#abandon(underway, context.self, 'its storage rejected the write');
        else this.#fencedBy(underway, '');
      },
    });
  }

  #fencedBy(underway: Underway, peer: NodeId): void {
    if (underway.round.fenced(peer)) this.#enter(underway);
  }

  #commit(underway: Underway): void {
    const { round, id } = underway;
    const context = this.#context;
    this.#raiseHorizon(round.partition, round.time);
    for (const peer of round.peers) {
      const writer = context.links.writerTo(peer);
      // A replica that misses the commit catches up through anti-entropy.
      if (writer !== undefined) writeHorizon(writer, id, round.partition, round.time);
    }
    round.committed();
    this.#underway.delete(id);
    this.#raised++;
    this.#risenAt[round.partition] = context.now();
    this.#holders.delete(round.partition);
  }

  #raiseHorizon(partition: number, time: number): void {
    // The horizon takes effect before it is durable. If it is lost, anti-entropy restores it from a peer.
    this.#context.replica.raiseHorizon(partition, time, { stored: () => {} }, timestampNow(this.#context));
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    const underway = this.#underway.get(id);
    const peer = link.member.id;
    switch (type) {
      case FENCE:
        this.#fence(link, id, reader.u16(), reader.u48());
        return;
      case FENCED:
        if (underway?.round.missing.includes(peer)) this.#fencedBy(underway, peer);
        return;
      case FENCE_REFUSED: {
        const reason = FENCE_REFUSALS[reader.u8()] ?? 'it refused';
        if (underway?.round.step === 'fence') this.#abandon(underway, peer, reason);
        return;
      }
      case HORIZON:
        this.#horizon(link, id, reader.u16(), reader.u48());
        return;
      default:
        throw new Coded('protocol', 'none', `message of unknown type ${type}`);
    }
  }

  #fence(link: Link, id: number, partition: number, time: number): void {
    const context = this.#context;
    if (partition >= this.#table.partitionCount)
      throw new Coded('protocol', 'none', 'a FENCE for an invalid partition');
    const refusal = this.#fenceRefusal(partition, time);
    const writer = context.links.writer(link);
    if (refusal !== undefined) {
      if (writer !== undefined) writeFenceRefused(writer, id, refusal);
      return;
    }
    const { generation } = link;
    context.replica.raiseFence(partition, time, {
      stored: (error) => {
        const answer = link.generation === generation ? context.links.writer(link) : undefined;
        if (error === undefined) this.#fenced.set(partition, { leader: link.member.id, id, time });
        if (answer === undefined) return;
        if (error === undefined) writeFenced(answer, id);
        else writeFenceRefused(answer, id, 3);
      },
    });
  }

  /** Returns the reason for rejecting a fence, as an index into `FENCE_REFUSALS`, or undefined. */
  #fenceRefusal(partition: number, time: number): number | undefined {
    const { self, limits, topology } = this.#context;
    const isReplica = this.#table.preferenceListOfPartition(partition).includes(self);
    if (!isReplica || topology.isMoving(partition)) return 2;
    if (!this.#neighbours.isWhole(partition)) return 1;
    if (this.#isOpenBehind(partition, time)) return 4;
    return time > timestampNow(this.#context) - limits.horizonMarginMs / 2 ? 0 : undefined;
  }

  /**
   * Returns true if a pending consensus record holds a row at or below `time`, which no replica may have
   * applied yet.
   */
  #isOpenBehind(partition: number, time: number): boolean {
    const { records, replica } = this.#context;
    const { slotFirst, slotEnd } = replica.horizons.slotsOf(partition);
    return records.oldestOpenTime(slotFirst, slotEnd) <= time;
  }

  /**
   * Handles a commit. It is accepted only for the round for which this run raised its fence, since a node
   * that restarted from an older disk image was not part of the proof.
   */
  #horizon(link: Link, id: number, partition: number, time: number): void {
    const fenced = this.#fenced.get(partition);
    const isOurs = fenced?.leader === link.member.id && fenced.id === id && fenced.time === time;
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
