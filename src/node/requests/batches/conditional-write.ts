/**
 * A guarded write in flight: what a round made of its keys, on its way to one other replica, which takes it only if it knows
 * nothing newer than the round ran on. Its yes is the second word of a read quorum and the second copy at once, so a
 * read-modify-write needs one round trip.
 *
 * Nobody else is sent the rows before that yes, this node included: they may have been made of old values, and would win over
 * newer ones. A replica that is silent may have taken them. Then the next one is asked to take the same rows, never others: were
 * the round run again, it might be on what it wrote itself.
 */

import type { CodedError, ErrorCode } from '../../../base/errors.ts';
import { hedgeDelayMs } from '../../../coordinator/hedge.ts';
import type { Plan } from '../../../coordinator/plan.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type GuardedKey, writeGuarded } from '../../../wire/guard-messages.ts';
import type { Link } from '../../peers/links.ts';
import { deadlineError, type NodeContext, quorumError } from '../../shared/context.ts';
import { Flight } from '../../shared/in-flight-requests.ts';

/**
 * Who said yes. `again`: nobody took anything, since somebody knows something newer, or nobody can tell; the round is to ask a
 * quorum first.
 */
export type GuardedDone = (outcome: { readonly by: NodeId } | 'again' | CodedError) => void;

export class GuardedFlight extends Flight {
  readonly #context: NodeContext;
  readonly #plan: Plan;
  readonly #keys: readonly GuardedKey[];
  readonly #done: GuardedDone;
  #next = 0;
  #waiting: NodeId[] = [];
  #askedAt = 0;
  #hedgeAt = Number.POSITIVE_INFINITY;
  /** Somebody who was asked may have taken the rows, and did not say so. */
  #isUncertain = false;

  constructor(
    context: NodeContext,
    plan: Plan,
    keys: readonly GuardedKey[],
    deadline: number,
    done: GuardedDone,
  ) {
    super(deadline);
    this.#context = context;
    this.#plan = plan;
    this.#keys = keys;
    this.#done = done;
  }

  start(): void {
    this.#context.flights.add(this);
    this.#context.hedgeBudget.earn();
    this.#goOn();
  }

  /** False when there is nobody left to ask. */
  #askNext(): boolean {
    const { links, now } = this.#context;
    const { remotesLive } = this.#plan;
    while (this.#next < remotesLive.length) {
      const link = links.get(remotesLive[this.#next++]!);
      const writer = link?.live ? links.writer(link) : undefined;
      if (link === undefined || writer === undefined) continue;
      this.#waiting.push(link.member.id);
      this.#askedAt = now();
      this.#hedgeAt = this.#askedAt + hedgeDelayMs(link.takeTime.p95Ms);
      writeGuarded(writer, this.id, this.#keys);
      return true;
    }
    return false;
  }

  /** Whoever was asked said no, or nothing. */
  #goOn(): void {
    if (this.#waiting.length > 0) return;
    if (this.#isUncertain || this.#next === 0) {
      if (this.#askNext()) return;
    }
    this.#end(this.#isUncertain ? quorumError(this.#context, 'write', 1, 2, 'unknown') : 'again');
  }

  #end(outcome: Parameters<GuardedDone>[0]): void {
    this.#context.flights.remove(this);
    this.#done(outcome);
  }

  #heard(peer: NodeId): boolean {
    const at = this.#waiting.indexOf(peer);
    if (at >= 0) this.#waiting.splice(at, 1);
    return at >= 0;
  }

  override storedBy(peer: NodeId): void {
    if (!this.#heard(peer)) return;
    this.#context.links.get(peer)?.takeTime.sample(this.#context.now() - this.#askedAt);
    this.#end({ by: peer });
  }

  override readEqual(link: Link): void {
    this.storedBy(link.member.id);
  }

  /** It knows something newer. */
  override readStamp(link: Link): void {
    if (this.#heard(link.member.id)) this.#goOn();
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    if (!this.#heard(peer)) return;
    // Said before anything is taken; any other may have come to one of several rows.
    if (code !== 'unavailable' && code !== 'clock-offset') this.#isUncertain = true;
    this.#goOn();
  }

  override peerLost(peer: NodeId): void {
    if (!this.#heard(peer)) return;
    this.#isUncertain ||= this.#keys.some(({ row }) => row !== undefined);
    this.#goOn();
  }

  override peerReborn(peer: NodeId): void {
    this.peerLost(peer);
  }

  override tick(now: number): void {
    if (now < this.#hedgeAt) return;
    this.#hedgeAt = Number.POSITIVE_INFINITY;
    if (this.#next < this.#plan.remotesLive.length && this.#context.hedgeBudget.spend() && this.#askNext())
      this.#context.tally.hedges++;
  }

  override expire(): void {
    const hasRows = this.#keys.some(({ row }) => row !== undefined);
    this.#end(deadlineError(this.#context, 'update', hasRows ? 'unknown' : 'fail'));
  }
}
