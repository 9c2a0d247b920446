/**
 * The coordinator's side of a conditional write, which loads new keys (`inserts.ts`).
 *
 * CONDITIONAL_WRITE sends the rows to one other replica, which stores them only if it holds nothing newer than
 * the coordinator. One acknowledgement both completes the read quorum and confirms the second copy.
 *
 * No other node, the coordinator included, stores the rows before that acknowledgement, since they would win by
 * timestamp. A silent replica may have stored them, so the next replica gets the same rows.
 */

import type { CodedError, ErrorCode } from '../../../base/errors.ts';
import { hedgeDelayMs } from '../../../coordinator/hedge.ts';
import type { Plan } from '../../../coordinator/plan.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type ConditionalKey, writeConditionalWrite } from '../../../wire/conditional-write-messages.ts';
import { markLane } from '../../../wire/messages.ts';
import type { Link } from '../../peers/links.ts';
import { deadlineError, type NodeContext, quorumError } from '../../shared/context.ts';
import { InFlightRequest } from '../../shared/in-flight-requests.ts';

/**
 * Receives the replica that acknowledged, or `retry` if nothing was stored because of a conflict or a
 * refusal.
 */
export type ConditionalWriteDone = (outcome: { readonly by: NodeId } | 'retry' | CodedError) => void;

export class ConditionalWrite extends InFlightRequest {
  readonly #context: NodeContext;
  readonly #plan: Plan;
  readonly #keys: readonly ConditionalKey[];
  readonly #done: ConditionalWriteDone;
  #next = 0;
  #waiting: NodeId[] = [];
  #sentAt = 0;
  #hedgeAt = Number.POSITIVE_INFINITY;
  /** True if a replica may have stored the rows without acknowledging them. */
  #isUncertain = false;

  constructor(
    context: NodeContext,
    plan: Plan,
    keys: readonly ConditionalKey[],
    deadline: number,
    done: ConditionalWriteDone,
  ) {
    super(deadline);
    this.#context = context;
    this.#plan = plan;
    this.#keys = keys;
    this.#done = done;
  }

  start(): void {
    this.#context.inFlight.add(this);
    this.#context.hedgeBudget.earn();
    this.#advance();
  }

  /** Sends the write to the next live replica. Returns false if none is left. */
  #sendToNext(): boolean {
    const { links, now } = this.#context;
    const { remotesLive } = this.#plan;
    while (this.#next < remotesLive.length) {
      const link = links.get(remotesLive[this.#next++]!);
      const writer = link?.live ? links.writer(link) : undefined;
      if (link === undefined || writer === undefined) continue;
      this.#waiting.push(link.member.id);
      this.#sentAt = now();
      this.#hedgeAt = this.#sentAt + hedgeDelayMs(link.acceptTime.p95Ms);
      writeConditionalWrite(markLane(writer, this.#context), this.id, this.#keys);
      return true;
    }
    return false;
  }

  /** Tries the next replica or finishes, once no reply is outstanding. */
  #advance(): void {
    if (this.#waiting.length > 0) return;
    if (this.#isUncertain || this.#next === 0) {
      if (this.#sendToNext()) return;
    }
    this.#end(this.#isUncertain ? quorumError(this.#context, 'write', 1, 2, 'unknown') : 'retry');
  }

  #end(outcome: Parameters<ConditionalWriteDone>[0]): void {
    this.#context.inFlight.remove(this);
    this.#done(outcome);
  }

  #stopWaitingFor(peer: NodeId): boolean {
    const at = this.#waiting.indexOf(peer);
    if (at >= 0) this.#waiting.splice(at, 1);
    return at >= 0;
  }

  override storedBy(peer: NodeId): void {
    if (!this.#stopWaitingFor(peer)) return;
    this.#context.links.get(peer)?.acceptTime.sample(this.#context.now() - this.#sentAt);
    this.#end({ by: peer });
  }

  override readEqual(link: Link): void {
    this.storedBy(link.member.id);
  }

  /** Handles a conflict: the replica holds a newer row. */
  override readTimestamp(link: Link): void {
    if (this.#stopWaitingFor(link.member.id)) this.#advance();
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    if (!this.#stopWaitingFor(peer)) return;
    // These two codes are sent before anything is stored. After any other, some of the rows may have been
    // stored.
    if (code !== 'unavailable' && code !== 'clock-offset') this.#isUncertain = true;
    this.#advance();
  }

  override peerLost(peer: NodeId): void {
    if (!this.#stopWaitingFor(peer)) return;
    this.#isUncertain ||= this.#keys.some(({ row }) => row !== undefined);
    this.#advance();
  }

  override peerRestarted(peer: NodeId): void {
    this.peerLost(peer);
  }

  override tick(now: number): void {
    if (now < this.#hedgeAt) return;
    this.#hedgeAt = Number.POSITIVE_INFINITY;
    if (this.#next < this.#plan.remotesLive.length && this.#context.hedgeBudget.spend() && this.#sendToNext())
      this.#context.counters.hedges++;
  }

  override expire(): void {
    const hasRows = this.#keys.some(({ row }) => row !== undefined);
    this.#end(deadlineError(this.#context, 'update', hasRows ? 'unknown' : 'fail'));
  }
}
