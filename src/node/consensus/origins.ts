/**
 * Tracks which requests each origin has answered, so that their receipts can be dropped. Every node is an
 * origin, and announces its lowest unanswered number to the replicas that its requests went to. See "Retries" in
 * docs/internals/consensus.md.
 */

import type { ByteReader } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Plan } from '../../coordinator/plan.ts';
import type { Random } from '../../ports/random.ts';
import type { NodeId } from '../../ports/transport.ts';
import { RECEIPTS_KEPT_MS, RECEIPTS_PROTOCOL } from '../../replica/consensus-record.ts';
import { FAMILY_REQUESTS, markLane, writeFamilyHeader } from '../../wire/messages.ts';
import { ANSWERED } from '../../wire/request-messages.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import type { NodeContext } from '../shared/context.ts';
import type { LowestUnanswered } from './receipts.ts';
import { RequestNumbers } from './request-numbers.ts';

/** Receipts that are dropped this soon rarely survive a minor garbage collection. */
const announceEveryMs = 25;

interface RemoteOrigin {
  readonly node: NodeId;
  lowest: number;
  /** True if it has sent an attempt or announcement since the last tick. */
  isHeard: boolean;
  /** The last tick at which it had, in monotonic milliseconds. */
  heardAt: number;
}

/** The requests that went to the replicas of one plan. */
interface SentNumbers {
  /** They get the next announcement once this request is answered. */
  due: number;
  latest: number;
}

export class Origins implements FamilyHandler {
  readonly family: number = FAMILY_REQUESTS;
  /** This process as an origin. */
  readonly own: number;
  readonly numbers: RequestNumbers = new RequestNumbers();
  readonly #context: NodeContext;
  readonly #remotes: Map<number, RemoteOrigin> = new Map();
  /** The plans whose replicas may hold receipts of this origin. */
  readonly #unannounced: Map<Plan, SentNumbers> = new Map();
  #announced: number;
  #announceAt = 0;

  constructor(context: NodeContext, random: Random) {
    this.#context = context;
    this.own = (random.u32() >>> 16) * 2 ** 32 + random.u32();
    this.#announced = this.numbers.lowest;
  }

  readonly lowestOf: LowestUnanswered = (origin) =>
    origin === this.own ? this.numbers.lowest : (this.#remotes.get(origin)?.lowest ?? 0);

  /** Returns true if the origin has sent nothing for longer than it would retry a request. */
  isSilent(origin: number): boolean {
    return origin !== this.own && !this.#remotes.has(origin);
  }

  /** Returns the node of another origin, unless it is silent. */
  nodeOf(origin: number): NodeId | undefined {
    return this.#remotes.get(origin)?.node;
  }

  /** Call it for each attempt of this origin that may leave a receipt. */
  sentTo(plan: Plan, number: number): void {
    const sent = this.#unannounced.get(plan);
    if (sent === undefined) this.#unannounced.set(plan, { due: number, latest: number });
    else if (number > sent.latest) sent.latest = number;
  }

  /** Call it for each attempt from another node. */
  heardFrom(origin: number, link: Link): RemoteOrigin {
    let remote = this.#remotes.get(origin);
    if (remote === undefined) {
      remote = { node: link.member.id, lowest: 0, isHeard: true, heardAt: 0 };
      this.#remotes.set(origin, remote);
    }
    remote.isHeard = true;
    return remote;
  }

  message(link: Link, type: number, _id: number, reader: ByteReader): void {
    if (type !== ANSWERED) throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    const remote = this.heardFrom(reader.u48(), link);
    remote.lowest = Math.max(remote.lowest, reader.u48());
  }

  tick(now: number): void {
    if (now < this.#announceAt) return;
    this.#announceAt = now + announceEveryMs;
    this.numbers.tick();
    for (const [origin, remote] of this.#remotes) {
      if (remote.isHeard) remote.heardAt = now;
      else if (now - remote.heardAt > RECEIPTS_KEPT_MS) this.#remotes.delete(origin);
      remote.isHeard = false;
    }
    const { lowest } = this.numbers;
    if (lowest === this.#announced) return;
    this.#announced = lowest;
    const replicas: Set<NodeId> = new Set();
    for (const [plan, sent] of this.#unannounced) {
      if (sent.due >= lowest) continue;
      for (const id of plan.targets) replicas.add(id);
      sent.due = sent.latest;
      if (sent.latest < lowest) this.#unannounced.delete(plan);
    }
    const { links } = this.#context;
    for (const id of replicas) {
      const link = links.get(id);
      const writer = link?.live && link.version >= RECEIPTS_PROTOCOL ? links.deferredWriter(link) : undefined;
      if (writer === undefined) continue;
      writeFamilyHeader(markLane(writer, this.#context), ANSWERED, 0);
      writer.u48(this.own);
      writer.u48(lowest);
    }
  }
}
