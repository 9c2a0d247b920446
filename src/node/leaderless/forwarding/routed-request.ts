/**
 * A request without a leader at its origin, the node that received it from the client. The origin tries one coordinator
 * after another (`routing.ts`), itself included. A read can always be retried. A write has an unknown outcome if its
 * coordinator is lost.
 */

import type { ByteReader, ByteString, ByteWriter } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { isSiblingsPolicy, type Policy } from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type PlanCache, reachableNodes } from '../../../quorum/plan.ts';
import { slotOf } from '../../../ring/slots.ts';
import {
  FORWARD_READ,
  FORWARD_UPDATE,
  FORWARD_WRITE,
  markLane,
  readError,
  writeForwardHeader,
} from '../../../wire/messages.ts';
import type { UpdateReply, WriteProgress } from '../../api/api.ts';
import { plansFor } from '../../cluster/sites/site-choice.ts';
import { extendedDeadline } from '../../execution/admission/admission.ts';
import {
  readReply,
  readRowReply,
  STATUS_ERROR,
  STATUS_EXTENDED,
  STATUS_FRAGMENT,
  STATUS_NEEDS_LOG,
  STATUS_REPLY,
  STATUS_ROW,
  STATUS_SCRIPT_UNKNOWN,
} from '../../execution/remote/call-codec.ts';
import { ReceivedFragments } from '../../execution/remote/reply-fragments.ts';
import { ReturnedRequest, returnedFor } from '../../execution/remote/returned-request.ts';
import { ERROR_NO_REPLICA } from '../../execution/transactions/no-replica.ts';
import { PATHS, type Path } from '../../execution/transactions/transaction.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import { deadlineError, quorumError, withOutcome } from '../../runtime/request-errors.ts';
import type { ForwardingLane } from './dependencies.ts';
import type { Requester } from './forwarded-options.ts';
import { coordinatorOf, kindOf, NONE_TRIED, type Route } from './routing.ts';

/** Receives an update's reply, a read's row, or neither (an absent key or a completed write). */
export type RoutedDone = (
  error: CodedError | undefined,
  reply: UpdateReply,
  progress: WriteProgress | undefined,
  row?: Uint8Array,
) => void;

export interface Routable {
  readonly route: Route;
  readonly key: ByteString;
  readonly policy: Policy;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  /** The caller has not chosen the deadline. */
  readonly isExtensible?: boolean;
  readonly isReadOnly: boolean;
  readonly path?: Path;
  /** @param includeSources see `writeUpdateCall` */
  writeBody(writer: ByteWriter, includeSources: boolean): void;
  /** @param deadline the current one, which may have been extended */
  runHere(deadline: number, requester: Requester | undefined, done: RoutedDone): void;
}

const siteChangesMax = 2;
const forwardKinds = {
  read: FORWARD_READ,
  write: FORWARD_WRITE,
  update: FORWARD_UPDATE,
} as const;

export class RoutedRequest extends InFlightRequest implements Requester {
  readonly #lane: ForwardingLane;
  readonly #request: Routable;
  readonly #done: RoutedDone;
  readonly #slot: number;
  /** The plans of the site that is tried, and how often that has changed. */
  #plans: PlanCache;
  #siteChanges = 0;
  /** The coordinator of the current attempt. */
  #target: NodeId | undefined = undefined;
  #tried: readonly NodeId[] = NONE_TRIED;
  /** The most informative refusal. */
  #refusal: CodedError | undefined = undefined;
  #includeSources = false;
  /** The fragments that precede the reply to the current attempt. */
  #fragments: ReceivedFragments | undefined = undefined;

  constructor(lane: ForwardingLane, request: Routable, done: RoutedDone) {
    super(request.deadline);
    this.#lane = lane;
    this.#request = request;
    this.#done = done;
    this.#slot = slotOf(request.key);
    this.#plans = plansFor(lane, request.key, kindOf(request.route), request.policy);
  }

  /** Tries the next coordinator. */
  start(): void {
    const lane = this.#lane;
    const { route, policy, isExtensible } = this.#request;
    const target = coordinatorOf(lane, this.#slot, route, policy, this.#tried, this.#plans);
    if (lane.node.inFlight.closed) this.#finish(deadlineError(lane.node, this.#operation, 'fail'));
    else if (target === undefined) this.#onAllTried();
    else if (target !== lane.node.self) this.#send(target);
    else {
      this.#target = target;
      this.#request.runHere(this.deadline, isExtensible ? this : undefined, (error, reply, progress, row) => {
        if (error === undefined) this.#finish(undefined, reply, progress, row);
        else this.#onError(error);
      });
    }
  }

  /** Starts again in another site, if this one has too few nodes left, or fails. */
  #onAllTried(): void {
    const { key, route, policy } = this.#request;
    const plans = plansFor(this.#lane, key, kindOf(route), policy);
    if (plans === this.#plans || ++this.#siteChanges > siteChangesMax) {
      this.#finish(this.#refusal ?? this.#unreachableError());
      return;
    }
    this.#plans = plans;
    this.#tried = NONE_TRIED;
    this.#refusal = undefined;
    this.start();
  }

  get #operation(): 'read' | 'write' {
    return this.#request.isReadOnly ? 'read' : 'write';
  }

  /** Each attempt gets a new message id, so only the reply to the latest one counts. */
  #send(target: NodeId): void {
    const { links, inFlight, counters, now } = this.#lane.node;
    const writer = links.isLive(target) ? links.writerTo(target) : undefined;
    if (writer === undefined) {
      this.#skip(target);
      return;
    }
    if (this.id === 0) counters.forwards++;
    inFlight.add(this);
    this.#target = target;
    const { route, key, policy, isExtensible, path = 'leaderless' } = this.#request;
    const { r, w, strict, leaderless, ttlMs = 0 } = policy;
    const at = writeForwardHeader(markLane(writer, this.#lane.scope), {
      id: this.id,
      timeoutMs: this.deadline - now(),
      r,
      w,
      strict,
      leaderless,
      siblings: isSiblingsPolicy(policy),
      siblingsError: policy.siblingsRead === 'error',
      ttlMs,
      kind: forwardKinds[kindOf(route)],
      key,
      isExtensible,
      path: PATHS.indexOf(path),
    });
    this.#request.writeBody(writer, this.#includeSources);
    writer.blobEnd(at);
  }

  #skip(target: NodeId): void {
    this.#tried = [...this.#tried, target];
    this.start();
  }

  override forwardReply(peer: NodeId, status: number, body: ByteReader): void {
    if (peer !== this.#target) return;
    if (status === STATUS_EXTENDED) this.extendDeadline(body.u32());
    else if (status === STATUS_FRAGMENT) this.#addFragment(body);
    else if (status === STATUS_ERROR) this.#onError(readError(body));
    else if (status === STATUS_NEEDS_LOG) this.#finish(returnedFor('needs-log'));
    else if (status === STATUS_SCRIPT_UNKNOWN) this.#resendWithSources(peer);
    else if (status === STATUS_ROW) this.#finish(undefined, null, undefined, readRowReply(body));
    else {
      // An absent key, a completed write, or an update's reply.
      const reply = status === STATUS_REPLY ? readReply(body, this.#fragments?.strings) : null;
      const progress = body.remaining === 0 ? undefined : { acknowledgements: body.u8(), settled: true };
      this.#finish(undefined, reply, progress);
    }
  }

  extendDeadline(milliseconds: number): boolean {
    this.deadline = Math.max(this.deadline, extendedDeadline(this.#lane.node, this.#slot, milliseconds));
    return true;
  }

  #addFragment(body: ByteReader): void {
    this.#fragments ??= new ReceivedFragments();
    this.#fragments.add(body);
    if (this.#request.isExtensible) this.extendDeadline(this.#lane.node.limits.requestTimeoutMs);
  }

  #resendWithSources(target: NodeId): void {
    if (this.#includeSources)
      throw new CodedError('protocol', 'none', 'a script that was sent in full was reported as unknown');
    this.#includeSources = true;
    this.#endAttempt();
    this.#send(target);
  }

  #endAttempt(): void {
    this.#target = this.#fragments = undefined;
    if (this.id !== 0) this.#lane.node.inFlight.remove(this);
  }

  #onError(error: CodedError): void {
    const target = this.#target!;
    this.#endAttempt();
    // A remote coordinator that reached no quorum may be cut off, so another is tried. If this node was the coordinator, it
    // has already tried every replica that it reaches, and forwarding to one of them would not help. The exception is
    // `ERROR_NO_REPLICA`: this node's own row was not authoritative, and another replica's may be.
    const mayTryAnother =
      error === ERROR_NO_REPLICA ||
      error.code === 'unavailable' ||
      (error.code === 'quorum-unreachable' && target !== this.#lane.node.self);
    const isInDoubt = error.outcome === 'unknown' && !this.#request.isReadOnly;
    if (!mayTryAnother || isInDoubt || error instanceof ReturnedRequest) {
      this.#finish(error);
      return;
    }
    if (this.#refusal?.code !== 'quorum-unreachable') this.#refusal = error;
    this.#skip(target);
  }

  #unreachableError(): CodedError {
    const { policy, isReadOnly } = this.#request;
    const needed = isReadOnly ? policy.r : policy.w;
    const reached = reachableNodes(this.#plans.of(this.#slot), false);
    if (reached < needed) return quorumError(this.#lane, this.#operation, reached, needed, 'fail');
    const message = `no replica of this key could execute the ${this.#operation}; try again`;
    return new CodedError('quorum-unreachable', 'fail', message);
  }

  /** The target may have left the cluster in the new epoch, and would then never reply. */
  override topologyChanged(): void {
    const target = this.#target;
    if (target === undefined) return;
    const { topology, plans } = this.#lane;
    const { links } = this.#lane.node;
    const isMember = this.#plans === plans ? topology.has(target) : links.get(target) !== undefined;
    if (!isMember) this.peerLost(target);
  }

  override peerLost(peer: NodeId): void {
    if (peer !== this.#target) return;
    const message = `the node that coordinated this ${this.#operation} (${peer}) was lost`;
    this.#onError(new CodedError('quorum-unreachable', 'unknown', message));
  }

  /**
   * Repeats a read whose reply may have been lost. Its coordinator has not failed, so it is not skipped. A write is not
   * repeated, because it could run twice.
   */
  override framesLost(peer: NodeId): void {
    if (peer !== this.#target || !this.#request.isReadOnly) return;
    this.#endAttempt();
    this.start();
  }

  override expire(): void {
    this.#finish(deadlineError(this.#lane.node, this.#operation, 'unknown'));
  }

  #finish(
    error: CodedError | undefined,
    reply: UpdateReply = null,
    progress?: WriteProgress,
    row?: Uint8Array,
  ): void {
    this.#endAttempt();
    const isFinal = error !== undefined && !(error instanceof ReturnedRequest);
    this.#done(isFinal ? withOutcome(error, this.#request.isReadOnly, false) : error, reply, progress, row);
  }
}
