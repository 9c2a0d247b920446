/**
 * Keeps a restarted node from leading its slots until it can serve them promptly. It votes and stores rows meanwhile.
 *
 * A new process runs unoptimized code, receives hints and indexes large collections, all at once. As a follower it
 * delays no update, because the other replicas form a majority. So it sends WARMING_UP to all members, and origins
 * prefer the other replicas as leaders (`routing.ts`). Safety does not depend on it.
 *
 * The node then takes its slots back in steps, as in a load balancer's slow start. Only leading optimizes the leader's
 * code, and each group of slots needs a new ballot. Under load, taking all slots at once would build a backlog.
 */

import type { ByteReader } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { NodeId } from '../../ports/transport.ts';
import { RECEIPTS_PROTOCOL } from '../../replica/consensus-record.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { FAMILY_WARM_UP, writeFamilyHeader } from '../../wire/messages.ts';
import { WARMING_UP } from '../../wire/request-messages.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import type { NodeContext } from '../shared/context.ts';

/** A longer interval between ticks shows that the event loop is busy, in milliseconds. */
const tickIntervalMaxMs = 100;
/** The slots that one step takes back: a sixteenth, and whole groups of `ConsensusLog`. */
const slotsPerStep = SLOT_COUNT / 16;
/** After the first step, so many follow in each `limits.warmUpMs`. */
const stepsPerPeriod = 4;
/** After this many times `limits.warmUpMs`, the steps no longer wait for a busy node. */
const periodsMax = 20;
/** WARMING_UP is a lease, so that a lost message cannot exclude a node for good. Milliseconds. */
const renewEveryMs = 200;
const leaseMs = 3000;

export class WarmUp implements FamilyHandler {
  readonly family: number = FAMILY_WARM_UP;
  readonly #context: NodeContext;
  /** When each peer's lease ends. All times are monotonic milliseconds. */
  readonly #leases: Map<NodeId, number> = new Map();
  #startedAt = 0;
  #tickedAt = 0;
  #calmSince = 0;
  #steppedAt = 0;
  #renewAt = 0;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Call it when a member starts again, before it sends its first frame. */
  begin(): void {
    const { limits, warmingUp, self, now } = this.#context;
    if (limits.warmUpMs === undefined) return;
    warmingUp.set(self, 0);
    this.#startedAt = now();
    this.#tickedAt = this.#startedAt;
    this.#calmSince = this.#startedAt;
    this.#steppedAt = this.#startedAt;
    this.#sendToAll();
  }

  /** The peer will consider this node live from its first frame on, so that frame carries the lease. */
  peerUp(peer: NodeId): void {
    const { warmingUp, self, links } = this.#context;
    const link = links.get(peer);
    if (link !== undefined && warmingUp.has(self)) this.#send(link);
  }

  /** Hints and announcements of large collections follow a new link. */
  livenessChanged(): void {
    this.#calmSince = this.#context.now();
  }

  message({ member: { id } }: Link, type: number, _id: number, reader: ByteReader): void {
    if (type !== WARMING_UP) throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    const { warmingUp, now } = this.#context;
    const durationMs = reader.u16();
    const slot = reader.u16();
    this.#leases.set(id, now() + durationMs);
    if (durationMs > 0) warmingUp.set(id, slot);
    else warmingUp.delete(id);
  }

  tick(now: number): void {
    const { warmingUp, self, links } = this.#context;
    for (const [peer, endsAt] of this.#leases) {
      if (now < endsAt) continue;
      this.#leases.delete(peer);
      warmingUp.delete(peer);
    }
    const slot = warmingUp.get(self);
    if (slot === undefined) return;
    if (now - this.#tickedAt > tickIntervalMaxMs) this.#calmSince = now;
    this.#tickedAt = now;
    // Origins on protocol 6 would send their requests here anyway, and two leaders would duel.
    if (links.hasOlderPeer) this.#leadBelow(SLOT_COUNT, now);
    else if (this.#isStepDue(slot, now)) this.#leadBelow(slot + slotsPerStep, now);
    else if (now >= this.#renewAt) this.#sendToAll();
  }

  #isStepDue(slot: number, now: number): boolean {
    const { limits, collections } = this.#context;
    const periodMs = limits.warmUpMs!;
    const waitMs = slot === 0 ? periodMs : periodMs / stepsPerPeriod;
    if (now - this.#steppedAt < waitMs) return false;
    if (now - this.#startedAt >= periodsMax * periodMs) return true;
    return now - this.#calmSince >= waitMs && !collections.isCatchingUp();
  }

  #leadBelow(slot: number, now: number): void {
    const { warmingUp, self } = this.#context;
    if (slot < SLOT_COUNT) warmingUp.set(self, slot);
    else warmingUp.delete(self);
    this.#steppedAt = now;
    this.#sendToAll();
  }

  #sendToAll(): void {
    const { links, now } = this.#context;
    this.#renewAt = now() + renewEveryMs;
    for (const link of links.all()) this.#send(link);
  }

  #send(link: Link): void {
    const { links, warmingUp, self } = this.#context;
    const writer = link.version >= RECEIPTS_PROTOCOL ? links.deferredWriter(link) : undefined;
    if (writer === undefined) return;
    writeFamilyHeader(writer, WARMING_UP, 0);
    writer.u16(warmingUp.has(self) ? leaseMs : 0);
    writer.u16(warmingUp.get(self) ?? SLOT_COUNT);
  }
}
