/**
 * Hinted handoff: accepts rows for unavailable replicas and delivers them when the replicas return.
 *
 * The registry (`src/node/handoff/hint-registry.ts`) stores the hints, and one `Handoff` per target
 * (`src/node/handoff/handoff.ts`) schedules their delivery. This handler connects both to the node: it
 * receives HINT messages, sends rows as in-flight requests with a deadline, tracks liveness, and shrinks the
 * delivery window under client load. After a topology change it has misdirected hints forwarded
 * (`src/node/handoff/forwarding.ts`).
 */

import type { ByteReader } from '../../base/bytes.ts';
import type { ErrorCode } from '../../base/errors.ts';
import { CodedError } from '../../base/errors.ts';
import type { Storage } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import { isRowKey } from '../../rows/key.ts';
import type { Row } from '../../rows/row.ts';
import { isRowIntact, ROW_HEADER_BYTES, rowStamp } from '../../rows/row.ts';
import type { Topology } from '../../topology/topology.ts';
import { HINT, readHint } from '../../wire/hint-messages.ts';
import { FAMILY_HINTS, writeHand } from '../../wire/messages.ts';
import type { HintFigures } from '../api/api.ts';
import type { HintsStatus, HintTargetStatus } from '../api/status.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import type { NodeContext } from '../shared/context.ts';
import { isTooFarAhead, observeRow, timestampNow } from '../shared/context.ts';
import { Flight } from '../shared/in-flight-requests.ts';
import { OwedStored } from '../shared/owed-stored.ts';
import { Forwarding } from './forwarding.ts';
import type { Delivery } from './handoff.ts';
import { HANDOFF_WINDOW_ROWS, Handoff } from './handoff.ts';
import type { HintBook } from './hint-registry.ts';
import { HintMender } from './hint-repair.ts';
import type { HintClaim } from './hint-target.ts';

/** The number of unanswered client requests at which the delivery window is halved. */
const requestsHalf = 64;

/** A gap between ticks that indicates overload, in milliseconds. */
const tickLateMs = 50;

/** The minimum window, so that a busy node still drains its hints. */
const windowRowsMin = 2;

/** Retry interval for loading the registry, in milliseconds. */
const loadRetryMs = 1000;

/** The in-flight delivery of one hint. No client waits for it. */
class DeliveryFlight extends Flight {
  readonly #context: NodeContext;
  readonly #handoff: Handoff;
  readonly #delivery: Delivery;

  constructor(context: NodeContext, handoff: Handoff, delivery: Delivery, deadline: number) {
    super(deadline);
    this.#context = context;
    this.#handoff = handoff;
    this.#delivery = delivery;
  }

  override storedBy(peer: NodeId): void {
    if (this.#ends(peer)) this.#handoff.stored(this.#delivery);
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    if (this.#ends(peer)) this.#handoff.refused(this.#delivery, code, this.#context.now());
  }

  override peerLost(peer: NodeId): void {
    if (this.#ends(peer)) this.#handoff.lost(this.#delivery, this.#context.now());
  }

  override expire(): void {
    this.#context.flights.remove(this);
    this.#handoff.lost(this.#delivery, this.#context.now());
  }

  #ends(peer: NodeId): boolean {
    if (peer !== this.#handoff.target) return false;
    this.#context.flights.remove(this);
    return true;
  }
}

export class HintHandler implements FamilyHandler {
  readonly family: number = FAMILY_HINTS;
  readonly #context: NodeContext;
  readonly #book: HintBook;
  readonly #storage: Storage;
  readonly #wake: () => void;
  readonly #handoffs: Map<NodeId, Handoff> = new Map();
  readonly #mender: HintMender;
  readonly #forwarding: Forwarding;
  /** Counters of handoffs to former members. */
  #deliveredBefore = 0;
  #stragglersBefore = 0;
  #tickedAt = Number.POSITIVE_INFINITY;
  #late = false;
  #pumpWanted = false;
  #loadAt = 0;

  constructor(context: NodeContext, book: HintBook, storage: Storage, wake: () => void) {
    this.#context = context;
    this.#book = book;
    this.#storage = storage;
    this.#wake = wake;
    this.#mender = new HintMender(context, book);
    const owners = (slot: number): readonly NodeId[] => ownersOf(context.topology, slot);
    book.claimOf = (id, slot) => claimOf(context.topology, id, slot);
    this.#forwarding = new Forwarding({
      self: context.self,
      book,
      storage,
      log: context.log,
      owners,
      merge: (rowKey, row, waiter) => context.replica.merge(rowKey, row, waiter),
      wake: () => this.#wantPump(),
    });
  }

  #wantPump(): void {
    this.#pumpWanted = true;
    this.#wake();
  }

  topologyChanged(): void {
    this.#forwarding.addressesChanged();
    for (const handoff of this.#handoffs.values()) handoff.addressesChanged();
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type !== HINT) throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    const { target, rowKey, row } = readHint(reader);
    if (!isRowKey(rowKey) || row.length < ROW_HEADER_BYTES) {
      throw new CodedError('protocol', 'none', 'a HINT without a whole row');
    }
    const context = this.#context;
    const owed = new OwedStored(context, link, id);
    const refusal = this.#refusalOf(target, rowKey, row);
    if (refusal !== undefined) {
      owed.stored(refusal);
      return;
    }
    observeRow(context, row);
    context.hints.accept(target, rowKey, row, owed);
  }

  #refusalOf(target: NodeId, rowKey: string, row: Row): CodedError | undefined {
    const context = this.#context;
    // A removed member may still appear in a partition table. Its hints are accepted and forwarded to the
    // replicas.
    const isKnown = context.links.get(target) !== undefined || context.topology.ghosts.includes(target);
    if (target === context.self || !isKnown) {
      return new CodedError('unsupported', 'fail', 'the target of the hint is not a peer of this node');
    }
    if (isAboutToGo(context.topology, context.self)) {
      return new CodedError('unsupported', 'fail', 'this node is leaving the cluster and accepts no hints');
    }
    if (isTooFarAhead(context, rowStamp(row))) {
      context.tally.rowsRefusedClock++;
      return new CodedError('clock-offset', 'fail', 'the timestamp of the row is too far ahead');
    }
    if (!isRowIntact(rowKey, row)) {
      return new CodedError('corrupt', 'fail', 'the row fails its checksum');
    }
    return undefined;
  }

  tick(now: number): void {
    const { links, topology } = this.#context;
    const hints = this.#book;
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
    for (const [id, handoff] of this.#handoffs) if (!topology.has(id)) this.#dismiss(id, handoff, now);
    this.#pump(now);
    this.#mender.tick(now);
  }

  /** Ends the handoff to a former member. */
  #dismiss(id: NodeId, handoff: Handoff, now: number): void {
    handoff.tick(now, false);
    if (!handoff.isIdle) return;
    this.#handoffs.delete(id);
    this.#deliveredBefore += handoff.rowsDelivered;
    this.#stragglersBefore += handoff.stragglers;
  }

  endTurn(): void {
    if (this.#pumpWanted) this.#pump(this.#context.now());
  }

  #pump(now: number): void {
    this.#pumpWanted = false;
    // Lateness is measured only at ticks, so the last measurement applies until the next one.
    const rowsMax = this.#windowRows();
    for (const handoff of this.#handoffs.values()) handoff.pump(now, rowsMax);
    this.#forwarding.pump(now, rowsMax);
  }

  /** Returns the window size, which shrinks as more client requests wait. */
  #windowRows(): number {
    const waiting = this.#context.flights.unanswered;
    const rows = Math.floor((HANDOFF_WINDOW_ROWS * requestsHalf) / (requestsHalf + waiting));
    return Math.max(windowRowsMin, this.#late ? rows >> 2 : rows);
  }

  #makeHandoff(target: NodeId): Handoff {
    const context = this.#context;
    const handoff = new Handoff({
      target,
      book: this.#book,
      storage: this.#storage,
      budget: context.throttle.handoff,
      log: context.log,
      send: (sender, delivery, row) => this.#send(sender, delivery, row),
      wake: () => this.#wantPump(),
    });
    this.#handoffs.set(target, handoff);
    return handoff;
  }

  #send(handoff: Handoff, delivery: Delivery, row: Row): boolean {
    const { flights, links, limits } = this.#context;
    if (flights.closed || flights.isFull(limits.requestsMax)) return false;
    const writer = links.isLive(handoff.target) ? links.writerTo(handoff.target) : undefined;
    if (writer === undefined) return false;
    const deadline = this.#context.now() + limits.requestTimeoutMs;
    const flight = new DeliveryFlight(this.#context, handoff, delivery, deadline);
    flights.add(flight);
    flights.noteAnswered(flight);
    // A HAND with horizon 0 is stored like a WRITE, and signals that other replicas may lack the row too.
    writeHand(writer, flight.id, delivery.rowKey, row, 0);
    return true;
  }

  /** Returns the hint section of `NodeStatus`. */
  status(): HintsStatus {
    const { limits, identity } = this.#context;
    const hints = this.#book;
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
      delivered: this.figures().hintsDelivered,
      targets,
    };
  }

  /** Returns counters since startup, and gauges, for `NodeFigures`. */
  figures(): HintFigures {
    const hints = this.#book;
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
      hintsRefused: hints.refused,
      hintsDelivered,
      hintStragglers,
    };
  }

  /**
   * Returns the hint watermark to gossip, in milliseconds. This node holds no hinted row at or below it and
   * will accept none, even after a restart. It rises only while most other members confirm the local clock.
   */
  hintsClosedUpTo(): number {
    const { links } = this.#context;
    const hints = this.#book;
    const wall = this.#context.wall();
    if (links.isClockConfirmed(this.#context.now(), wall)) hints.closeHintsUpTo(timestampNow(this.#context));
    return hints.hintsClosedUpTo;
  }
}

/** Returns the replicas that a slot will have after the current change, if any. */
function ownersOf(topology: Topology, slot: number): readonly NodeId[] {
  const list = topology.next.preferenceList(slot);
  return list.every((id) => topology.has(id)) ? list : list.filter((id) => topology.has(id));
}

function claimOf(topology: Topology, id: NodeId, slot: number): HintClaim {
  if (!topology.has(id)) return 'none';
  if (topology.next.preferenceList(slot).includes(id)) return 'stays';
  return topology.read.preferenceList(slot).includes(id) ? 'goes' : 'none';
}

/** Returns true if the node is about to leave, and so must accept no more hints. */
function isAboutToGo(topology: Topology, self: NodeId): boolean {
  return topology.phase === 'switch' && !topology.read.has(self);
}
