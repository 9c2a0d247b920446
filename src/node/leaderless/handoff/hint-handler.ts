/**
 * Hinted handoff: accepts rows for unavailable replicas and delivers them when the replicas return.
 *
 * The registry (`src/node/leaderless/handoff/hint-registry.ts`) stores the hints, and one `Handoff` per target
 * (`src/node/leaderless/handoff/handoff.ts`) schedules their delivery. This handler connects both to the node: it
 * receives HINT messages, sends rows as in-flight requests with a deadline, tracks liveness, and shrinks the
 * delivery window under client load. After a topology change it has misdirected hints forwarded
 * (`src/node/leaderless/handoff/hint-forwarder.ts`).
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { isRowKey } from '../../../rows/key.ts';
import { isRowIntact, ROW_HEADER_BYTES, type Row, rowTimestamp } from '../../../rows/row.ts';
import type { Topology } from '../../../topology/topology.ts';
import { HINT, readHint } from '../../../wire/hint-messages.ts';
import { FAMILY_HINTS, writeReadRepair } from '../../../wire/messages.ts';
import type { HintStats } from '../../api/api.ts';
import type { HintsStatus, HintTargetStatus } from '../../api/status.ts';
import { isTooFarAhead, observeRow, timestampNow } from '../../cluster/identity/timestamps.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';
import type { Link } from '../../cluster/peers/links.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import { PendingAcknowledgement } from '../quorum/pending-acknowledgement.ts';
import type { HandoffContext } from './dependencies.ts';
import { type Delivery, HANDOFF_WINDOW_ROWS, Handoff } from './handoff.ts';
import { HintForwarder } from './hint-forwarder.ts';
import type { HintRegistry } from './hint-registry.ts';
import { HintRepairer } from './hint-repair.ts';
import type { TargetRole } from './hint-target.ts';

/** The number of unanswered client requests at which the delivery window is halved. */
const requestsHalf = 64;

/** A gap between ticks that indicates overload, in milliseconds. */
const tickLateMs = 50;

/** The minimum window, so that a busy node still drains its hints. */
const windowRowsMin = 2;

/** Retry interval for loading the registry, in milliseconds. */
const loadRetryMs = 1000;

/** The in-flight delivery of one hint. No client waits for it. */
class HintDelivery extends InFlightRequest {
  readonly #context: HandoffContext;
  readonly #handoff: Handoff;
  readonly #delivery: Delivery;

  constructor(context: HandoffContext, handoff: Handoff, delivery: Delivery, deadline: number) {
    super(deadline);
    this.#context = context;
    this.#handoff = handoff;
    this.#delivery = delivery;
  }

  override storedBy(peer: NodeId): void {
    if (this.#ends(peer)) this.#handoff.stored(this.#delivery);
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    if (this.#ends(peer)) this.#handoff.rejected(this.#delivery, code, this.#context.now());
  }

  override peerLost(peer: NodeId): void {
    if (this.#ends(peer)) this.#handoff.lost(this.#delivery, this.#context.now());
  }

  override expire(): void {
    this.#context.inFlight.remove(this);
    this.#handoff.lost(this.#delivery, this.#context.now());
  }

  #ends(peer: NodeId): boolean {
    if (peer !== this.#handoff.target) return false;
    this.#context.inFlight.remove(this);
    return true;
  }
}

export class HintHandler implements FamilyHandler {
  readonly family: number = FAMILY_HINTS;
  readonly #context: HandoffContext;
  readonly #registry: HintRegistry;
  readonly #storage: Storage;
  readonly #wake: () => void;
  readonly #handoffs: Map<NodeId, Handoff> = new Map();
  readonly #repairer: HintRepairer;
  readonly #forwarder: HintForwarder;
  /** Counters of handoffs to former members. */
  #deliveredBefore = 0;
  #stragglersBefore = 0;
  #tickedAt = Number.POSITIVE_INFINITY;
  #late = false;
  #pumpScheduled = false;
  #loadAt = 0;

  constructor(context: HandoffContext, registry: HintRegistry, storage: Storage, wake: () => void) {
    this.#context = context;
    this.#registry = registry;
    this.#storage = storage;
    this.#wake = wake;
    this.#repairer = new HintRepairer(context, registry);
    const owners = (slot: number): readonly NodeId[] => ownersOf(context.topology, slot);
    registry.targetRoleOf = (id, slot) => targetRoleOf(context.topology, id, slot);
    this.#forwarder = new HintForwarder({
      self: context.self,
      registry,
      storage,
      log: context.log,
      owners,
      merge: (rowKey, row, waiter) => context.replica.merge(rowKey, row, waiter),
      wake: () => this.#schedulePump(),
    });
  }

  #schedulePump(): void {
    this.#pumpScheduled = true;
    this.#wake();
  }

  topologyChanged(): void {
    this.#forwarder.topologyChanged();
    for (const handoff of this.#handoffs.values()) handoff.topologyChanged();
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type !== HINT) throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    const { target, rowKey, row } = readHint(reader);
    if (!isRowKey(rowKey) || row.length < ROW_HEADER_BYTES) {
      throw new CodedError('protocol', 'none', 'a HINT with a truncated row');
    }
    const context = this.#context;
    const reply = new PendingAcknowledgement(context, link, id);
    const rejection = this.#rejectionOf(target, rowKey, row);
    if (rejection !== undefined) {
      reply.stored(rejection);
      return;
    }
    observeRow(context, row);
    context.hints.accept(target, rowKey, row, reply);
  }

  #rejectionOf(target: NodeId, rowKey: string, row: Row): CodedError | undefined {
    const context = this.#context;
    // A removed member may still appear in a partition table. Its hints are accepted and forwarded to the
    // replicas.
    const isKnown =
      context.links.get(target) !== undefined || context.topology.departedReplicas.includes(target);
    if (target === context.self || !isKnown) {
      return new CodedError('unsupported', 'fail', 'the target of the hint is not a peer of this node');
    }
    if (isAboutToLeave(context.topology, context.self)) {
      return new CodedError('unsupported', 'fail', 'this node is leaving the cluster and accepts no hints');
    }
    if (isTooFarAhead(context, rowTimestamp(row))) {
      context.counters.rowsRefusedClock++;
      return new CodedError('clock-offset', 'fail', 'the timestamp of the row is too far ahead');
    }
    if (!isRowIntact(rowKey, row)) {
      return new CodedError('corrupt', 'fail', 'the row fails its checksum');
    }
    return undefined;
  }

  tick(now: number): void {
    const { links, topology } = this.#context;
    const hints = this.#registry;
    this.#late = now - this.#tickedAt > tickLateMs;
    this.#tickedAt = now;
    if (hints.isLoading && now >= this.#loadAt) {
      this.#loadAt = now + loadRetryMs;
      hints.load();
    }
    for (const { id, rows } of hints.targets()) {
      if (rows === 0 && !topology.has(id)) hints.release(id);
      let handoff = this.#handoffs.get(id);
      if (handoff === undefined) {
        if (rows === 0 || links.get(id) === undefined) continue;
        handoff = this.#makeHandoff(id);
      }
      handoff.tick(now, links.get(id)?.live === true);
    }
    for (const [id, handoff] of this.#handoffs) if (!topology.has(id)) this.#retire(id, handoff, now);
    this.#pump(now);
    this.#repairer.tick(now);
  }

  /** Ends the handoff to a former member. */
  #retire(id: NodeId, handoff: Handoff, now: number): void {
    handoff.tick(now, false);
    if (!handoff.isIdle) return;
    this.#handoffs.delete(id);
    this.#deliveredBefore += handoff.rowsDelivered;
    this.#stragglersBefore += handoff.stragglers;
  }

  endIteration(): void {
    if (this.#pumpScheduled) this.#pump(this.#context.now());
    this.#registry.endIteration();
  }

  #pump(now: number): void {
    this.#pumpScheduled = false;
    // Lateness is measured only at ticks, so the last measurement applies until the next one.
    const rowsMax = this.#windowRows();
    for (const handoff of this.#handoffs.values()) handoff.pump(now, rowsMax);
    this.#forwarder.pump(now, rowsMax);
  }

  /** Returns the window size, which shrinks as more client requests wait. */
  #windowRows(): number {
    const waiting = this.#context.inFlight.unanswered;
    const rows = Math.floor((HANDOFF_WINDOW_ROWS * requestsHalf) / (requestsHalf + waiting));
    return Math.max(windowRowsMin, this.#late ? rows >> 2 : rows);
  }

  #makeHandoff(target: NodeId): Handoff {
    const context = this.#context;
    const handoff = new Handoff({
      target,
      registry: this.#registry,
      storage: this.#storage,
      budget: context.throttle.handoff,
      log: context.log,
      send: (sender, delivery, row) => this.#send(sender, delivery, row),
      wake: () => this.#schedulePump(),
    });
    this.#handoffs.set(target, handoff);
    return handoff;
  }

  #send(handoff: Handoff, delivery: Delivery, row: Row): boolean {
    const { inFlight, links, limits } = this.#context;
    if (inFlight.closed || inFlight.isFull(limits.requestsMax)) return false;
    const writer = links.isLive(handoff.target) ? links.writerTo(handoff.target) : undefined;
    if (writer === undefined) return false;
    const deadline = this.#context.now() + limits.requestTimeoutMs;
    const request = new HintDelivery(this.#context, handoff, delivery, deadline);
    inFlight.add(request);
    inFlight.markAnswered(request);
    // A REPAIR_WRITE with horizon 0 is stored like a WRITE, and signals that other replicas may lack the row too.
    writeReadRepair(writer, request.id, delivery.rowKey, row, 0);
    return true;
  }

  /** Returns the hint section of `NodeStatus`. */
  status(): HintsStatus {
    const { limits, identity } = this.#context;
    const hints = this.#registry;
    const wall = this.#context.wall();
    const ageOf = (time: number | undefined): number =>
      time === undefined ? 0 : Math.max(0, wall - identity.offset.wallOf(time));
    const targets: HintTargetStatus[] = [];
    for (const target of hints.targets()) {
      const handoff = this.#handoffs.get(target.id);
      if (target.rows === 0 && handoff === undefined) continue;
      targets.push({
        target: target.id,
        count: target.rows,
        bytes: target.bytes,
        oldestAgeMs: ageOf(target.oldestTime()),
        state: this.#context.links.get(target.id)?.live === true ? 'handing-over' : 'waiting',
        delivered: handoff?.rowsDelivered ?? 0,
        rowsPerSecond: handoff?.rowsPerSecond ?? 0,
      });
    }
    const { rows, bytes, unreadable } = hints.totals();
    return {
      count: rows,
      bytes,
      unreadable,
      loading: !hints.isDurable,
      bytesMax: limits.hintBytesMax,
      oldestAgeMs: targets.reduce((oldest, { oldestAgeMs }) => Math.max(oldest, oldestAgeMs), 0),
      delivered: this.stats().hintsDelivered,
      targets,
    };
  }

  /** Returns counters since startup, and gauges, for `NodeStats`. */
  stats(): HintStats {
    const hints = this.#registry;
    const { rows, bytes, unreadable } = hints.totals();
    let hintsDelivered = this.#deliveredBefore;
    let hintStragglers = this.#stragglersBefore;
    for (const handoff of this.#handoffs.values()) {
      hintsDelivered += handoff.rowsDelivered;
      hintStragglers += handoff.stragglers;
    }
    return {
      hints: rows,
      hintBytes: bytes,
      hintsLoading: hints.isLoading ? 1 : 0,
      hintsUnreadable: unreadable,
      hintsDamaged: hints.damaged,
      hintsAccepted: hints.accepted,
      hintsRefused: hints.rejected,
      hintsDelivered,
      hintStragglers,
    };
  }

  /**
   * Returns the hint watermark to gossip, in milliseconds. This node holds no hinted row at or below it and
   * will accept none, even after a restart. It rises only while most other members confirm the local clock.
   */
  hintsClosedUpTo(): number {
    const { links, groups, limits } = this.#context;
    const hints = this.#registry;
    const wall = this.#context.wall();
    // A group's log may hold rows that it has yet to deliver to another group, whose replicas do not know of them. The
    // watermark stays below those rows as it does below hints. Otherwise the replicas could collect a later tombstone, and
    // the delivery would bring the deleted value back.
    const beforeDelivery = groups.unapplied.oldestUndeliveredTime - 1 + limits.horizonMarginMs;
    if (links.isClockConfirmed(this.#context.now(), wall))
      hints.raiseWatermark(Math.min(timestampNow(this.#context), beforeDelivery));
    return hints.hintsClosedUpTo;
  }
}

/** Returns the replicas that a slot will have after the current change, if any. */
function ownersOf(topology: Topology, slot: number): readonly NodeId[] {
  const list = topology.next.preferenceList(slot);
  return list.every((id) => topology.has(id)) ? list : list.filter((id) => topology.has(id));
}

function targetRoleOf(topology: Topology, id: NodeId, slot: number): TargetRole {
  if (!topology.has(id)) return 'none';
  if (topology.next.preferenceList(slot).includes(id)) return 'stays';
  return topology.read.preferenceList(slot).includes(id) ? 'goes' : 'none';
}

/** Returns true if the node is about to leave, and so must accept no more hints. */
function isAboutToLeave(topology: Topology, self: NodeId): boolean {
  return topology.phase === 'switch' && !topology.read.has(self);
}
