/**
 * A request forwarded to a replica of its key, because this node is not a replica or not the slot's
 * coordinator for updates. This node only relays the reply. Any node can therefore accept any command, even
 * from a client with a stale slot map.
 */

import type { ByteReader, ByteString, ByteWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { reachableNodes } from '../../coordinator/plan.ts';
import type { Policy } from '../../coordinator/policy.ts';
import type { NodeId } from '../../ports/transport.ts';
import { rowKeyOf, rowKeySlot } from '../../rows/key.ts';
import { ROW_HEADER_BYTES } from '../../rows/row.ts';
import { readError, writeForwardHeader } from '../../wire/messages.ts';
import type { UpdateReply, WriteProgress } from '../api/api.ts';
import type { NodeContext } from '../shared/context.ts';
import { deadlineError, quorumError } from '../shared/context.ts';
import { InFlightRequest } from '../shared/in-flight-requests.ts';
import { InternalRedirect } from '../shared/internal-redirect.ts';
import { readReply, STATUS_ERROR, STATUS_REPLY, STATUS_ROW, STATUS_SCRIPT_UNKNOWN } from './forward-codec.ts';
import { olderLimitError } from './size-limit.ts';
import { isSiblingsPolicy } from './visible-value.ts';

/** Receives a read's row, an update's reply, or neither (an absent key or a completed write). */
export type ForwardDone = (
  error: CodedError | undefined,
  row: Uint8Array | undefined,
  reply: UpdateReply,
  progress: WriteProgress | undefined,
) => void;

export interface ForwardRequest {
  /** `FORWARD_READ`, `FORWARD_WRITE` or `FORWARD_UPDATE`. */
  readonly kind: number;
  readonly key: ByteString;
  readonly policy: Policy;
  /** The nodes to try, in order of preference. */
  readonly targets: readonly NodeId[];
  /** True if the request is safe to retry, which holds only for reads. */
  readonly idempotent: boolean;
  /** @param includeSources see `writeUpdateCall` */
  readonly body: (writer: ByteWriter, includeSources: boolean) => void;
}

export class ForwardedRequest extends InFlightRequest {
  readonly #context: NodeContext;
  readonly #request: ForwardRequest;
  readonly #done: ForwardDone;
  #target: NodeId | undefined = undefined;
  #next = 0;
  #finished = false;
  #includeSources = false;

  constructor(context: NodeContext, request: ForwardRequest, deadline: number, done: ForwardDone) {
    super(deadline);
    this.#context = context;
    this.#request = request;
    this.#done = done;
  }

  start(): void {
    this.#context.counters.forwards++;
    this.#context.inFlight.add(this);
    if (!this.#send()) this.#failUnsent();
  }

  /** Sends the request to the next reachable target. Returns false if none is left. */
  #send(): boolean {
    const context = this.#context;
    const { targets, kind, key, policy, body } = this.#request;
    while (this.#next < targets.length) {
      const target = targets[this.#next++]!;
      const writer = context.links.isLive(target) ? context.links.writerTo(target) : undefined;
      if (writer === undefined) continue;
      this.#target = target;
      const timeoutMs = this.deadline - context.now();
      const { r, w, strict, ttlMs = 0 } = policy;
      const siblings = isSiblingsPolicy(policy);
      const siblingsError = policy.siblingsRead === 'error';
      const head = { id: this.id, timeoutMs, r, w, strict, siblings, siblingsError, ttlMs, kind, key };
      const at = writeForwardHeader(writer, head);
      body(writer, this.#includeSources);
      writer.blobEnd(at);
      return true;
    }
    return false;
  }

  #failUnsent(): void {
    const { idempotent, policy, key, targets } = this.#request;
    const [operation, outcome, needed] = idempotent
      ? (['read', 'none', policy.r] as const)
      : (['write', 'fail', policy.w] as const);
    const reached = reachableNodes(this.#context.plans.of(rowKeySlot(rowKeyOf(key))), false);
    const error = quorumError(this.#context, operation, reached, needed, outcome);
    if (reached < needed) this.#finish(error);
    else {
      // Other replicas are reachable, but they would only forward the request again.
      const message = `${targets.join(' and ')} must execute this ${operation} but cannot be reached; try again`;
      this.#finish(new CodedError(error.code, outcome, message));
    }
  }

  override forwardReply(peer: NodeId, status: number, body: ByteReader): void {
    if (peer !== this.#target) return;
    if (status === STATUS_ERROR) this.#refused(this.#explained(peer, readError(body)));
    else if (status === STATUS_SCRIPT_UNKNOWN) this.#resendWithSources();
    else if (status === STATUS_ROW) this.#finish(undefined, readRowBlob(body));
    else {
      // An absent key, a completed write, or an update's reply.
      const reply = status === STATUS_REPLY ? readReply(body) : null;
      const progress = body.remaining === 0 ? undefined : { acknowledgements: body.u8(), settled: true };
      this.#finish(undefined, undefined, reply, progress);
    }
  }

  /** Replaces a size error of a member that has not been upgraded yet. */
  #explained(peer: NodeId, error: CodedError): CodedError {
    const { links, limits } = this.#context;
    return olderLimitError(error, peer, links.get(peer)?.version ?? 0, limits.pairBytesMax) ?? error;
  }

  /** Resends to the same target, with the scripts' sources. */
  #resendWithSources(): void {
    if (this.#includeSources)
      throw new CodedError('protocol', 'none', 'a script that was sent in full was reported as unknown');
    this.#includeSources = true;
    this.#next--;
    if (!this.#send()) this.#failUnsent();
  }

  /**
   * `unavailable` means that the target did nothing: it is starting or stopping, its storage failed, or it is
   * not a replica. Try the next.
   */
  #refused(error: CodedError): void {
    if (error.code === 'unavailable' && error.outcome !== 'unknown' && this.#send()) return;
    this.#finish(error);
  }

  /** The target may have left the cluster in the new epoch, and would then never reply. */
  override topologyChanged(): void {
    const target = this.#target;
    if (target !== undefined && !this.#context.topology.has(target)) this.peerLost(target);
  }

  override peerLost(peer: NodeId): void {
    if (peer !== this.#target || this.#finished) return;
    if (this.#request.idempotent) {
      if (!this.#send()) this.#failUnsent();
      return;
    }
    const message = `the node that coordinated this write (${peer}) was lost`;
    this.#finish(new CodedError('quorum-unreachable', 'unknown', message));
  }

  override expire(): void {
    const { idempotent } = this.#request;
    this.#finish(
      deadlineError(this.#context, idempotent ? 'read' : 'write', idempotent ? 'none' : 'unknown'),
    );
  }

  #finish(
    error: CodedError | undefined,
    row?: Uint8Array,
    reply: UpdateReply = null,
    progress?: WriteProgress,
  ): void {
    if (this.#finished) return;
    this.#finished = true;
    this.#context.inFlight.remove(this);
    this.#done(error, row, reply, progress);
  }
}

/**
 * Wraps the callback of a locally executed request, so that a `InternalRedirect` error forwards the request to
 * that node.
 */
export function withRedirect(
  context: NodeContext,
  request: Omit<ForwardRequest, 'targets'>,
  deadline: number,
  answer: ForwardDone,
): ForwardDone {
  return (error, row, reply, progress) => {
    if (!(error instanceof InternalRedirect)) answer(error, row, reply, progress);
    else new ForwardedRequest(context, { ...request, targets: [error.other] }, deadline, answer).start();
  };
}

/** @throws CodedError `protocol` for a truncated row */
function readRowBlob(body: ByteReader): Uint8Array {
  const row = body.blob();
  if (row.length >= ROW_HEADER_BYTES) return row;
  throw new CodedError('protocol', 'none', 'a forwarded read was answered with a malformed row');
}
