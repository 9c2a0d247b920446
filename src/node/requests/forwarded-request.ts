/**
 * A request forwarded to a replica of its key, because this node is none, or because updates of a key
 * are done at one place. The replica coordinates; this node only carries the answer back. Any node so
 * accepts any command, and a client with an old map of the cluster is still served.
 */

import type { ByteReader, ByteString, ByteWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { reachableNodes } from '../../coordinator/plan.ts';
import type { Policy } from '../../coordinator/policy.ts';
import type { NodeId } from '../../ports/transport.ts';
import { rowKeyOf, rowKeySlot } from '../../rows/key.ts';
import { ROW_HEADER_BYTES } from '../../rows/row.ts';
import { readError, writeForwardHead } from '../../wire/messages.ts';
import type { UpdateReply, WriteProgress } from '../api/api.ts';
import type { NodeContext } from '../shared/context.ts';
import { deadlineError, quorumError } from '../shared/context.ts';
import { Flight } from '../shared/in-flight-requests.ts';
import { ServedByOther } from '../shared/served-by-other.ts';
import { readReply, STATUS_ERROR, STATUS_REPLY, STATUS_ROW, STATUS_SCRIPT_UNKNOWN } from './forward-codec.ts';
import { isSiblingsPolicy } from './visible-value.ts';

/** What came back: a row (read), nothing (missing key, or a write done), or an update's reply. */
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
  /** Whom to try, best first. */
  readonly targets: readonly NodeId[];
  /** Whether asking twice does no harm: true for reads only. */
  readonly repeatable: boolean;
  /** @param isWhole see `writeUpdateCall` */
  readonly body: (writer: ByteWriter, isWhole: boolean) => void;
}

export class ForwardFlight extends Flight {
  readonly #context: NodeContext;
  readonly #request: ForwardRequest;
  readonly #done: ForwardDone;
  #target: NodeId | undefined = undefined;
  #next = 0;
  #finished = false;
  #isWhole = false;

  constructor(context: NodeContext, request: ForwardRequest, deadline: number, done: ForwardDone) {
    super(deadline);
    this.#context = context;
    this.#request = request;
    this.#done = done;
  }

  start(): void {
    this.#context.tally.forwards++;
    this.#context.flights.add(this);
    if (!this.#send()) this.#failUnsent();
  }

  /** Sends to the next target that can be reached. False when there is none. */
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
      const at = writeForwardHead(writer, head);
      body(writer, this.#isWhole);
      writer.blobEnd(at);
      return true;
    }
    return false;
  }

  #failUnsent(): void {
    const { repeatable, policy, key, targets } = this.#request;
    const [what, outcome, needed] = repeatable
      ? (['read', 'none', policy.r] as const)
      : (['write', 'fail', policy.w] as const);
    const reached = reachableNodes(this.#context.plans.of(rowKeySlot(rowKeyOf(key))), false);
    const error = quorumError(this.#context, what, reached, needed, outcome);
    if (reached < needed) this.#finish(error);
    else {
      // Others could be asked, and would only send it on.
      const message = `${targets.join(' and ')} would have to carry out this ${what} and cannot be reached; try again`;
      this.#finish(new CodedError(error.code, outcome, message));
    }
  }

  override forwardReply(peer: NodeId, status: number, body: ByteReader): void {
    if (peer !== this.#target) return;
    if (status === STATUS_ERROR) this.#refused(readError(body));
    else if (status === STATUS_SCRIPT_UNKNOWN) this.#sendWhole();
    else if (status === STATUS_ROW) this.#finish(undefined, wholeRow(body));
    else {
      // A missing key, a write that is done, or what an update replied.
      const reply = status === STATUS_REPLY ? readReply(body) : null;
      const progress = body.remaining === 0 ? undefined : { acknowledgements: body.u8(), settled: true };
      this.#finish(undefined, undefined, reply, progress);
    }
  }

  /** The same target once more. */
  #sendWhole(): void {
    if (this.#isWhole)
      throw new CodedError('protocol', 'none', 'a script that was sent is said to be unknown');
    this.#isWhole = true;
    this.#next--;
    if (!this.#send()) this.#failUnsent();
  }

  /** A node that cannot serve (it starts, stops, lost its storage, or is no replica) did nothing: ask the next. */
  #refused(error: CodedError): void {
    if (error.code === 'unavailable' && error.outcome !== 'unknown' && this.#send()) return;
    this.#finish(error);
  }

  /** Another epoch is in force: who coordinates may be no member any more, and never answer. */
  override topologyChanged(): void {
    const target = this.#target;
    if (target !== undefined && !this.#context.topology.has(target)) this.peerLost(target);
  }

  override peerLost(peer: NodeId): void {
    if (peer !== this.#target || this.#finished) return;
    if (this.#request.repeatable) {
      if (!this.#send()) this.#failUnsent();
      return;
    }
    const message = `the node that coordinated this write (${peer}) was lost`;
    this.#finish(new CodedError('quorum-unreachable', 'unknown', message));
  }

  override expire(): void {
    const { repeatable } = this.#request;
    this.#finish(
      deadlineError(this.#context, repeatable ? 'read' : 'write', repeatable ? 'none' : 'unknown'),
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
    this.#context.flights.remove(this);
    this.#done(error, row, reply, progress);
  }
}

/** `answer` for what this node carries out: if another one is to do it, that one is asked. */
export function orByOther(
  context: NodeContext,
  request: Omit<ForwardRequest, 'targets'>,
  deadline: number,
  answer: ForwardDone,
): ForwardDone {
  return (error, row, reply, progress) => {
    if (!(error instanceof ServedByOther)) answer(error, row, reply, progress);
    else new ForwardFlight(context, { ...request, targets: [error.other] }, deadline, answer).start();
  };
}

/** @throws CodedError `protocol` for bytes too short to be a row. */
function wholeRow(body: ByteReader): Uint8Array {
  const row = body.blob();
  if (row.length >= ROW_HEADER_BYTES) return row;
  throw new CodedError('protocol', 'none', 'a forwarded read was answered without a whole row');
}
