/** The pending reply to a FORWARD. It is dropped if the connection broke meanwhile. */

import type { CodedError } from '../../base/errors.ts';
import { type ForwardHeader, writeError, writeForwardReplyHeader } from '../../wire/messages.ts';
import type { UpdateReply, WriteProgress } from '../api/api.ts';
import type { SlotConsensus } from '../consensus/slot-consensus.ts';
import type { Link } from '../peers/links.ts';
import type { NodeContext } from '../shared/context.ts';
import { ReturnedRequest } from '../shared/returned-request.ts';
import {
  STATUS_ERROR,
  STATUS_NONE,
  STATUS_REPLY,
  STATUS_RETURNED,
  STATUS_ROW,
  writeAttemptReply,
  writeReply,
  writeReturned,
} from './forward-codec.ts';

export class PendingForwardReply {
  readonly #context: NodeContext;
  readonly #consensus: SlotConsensus;
  readonly #link: Link;
  readonly #generation: number;
  readonly #id: number;
  readonly #isAttempt: boolean;

  constructor(context: NodeContext, consensus: SlotConsensus, link: Link, { id, attempt }: ForwardHeader) {
    this.#context = context;
    this.#consensus = consensus;
    this.#link = link;
    this.#generation = link.generation;
    this.#id = id;
    this.#isAttempt = attempt !== undefined;
  }

  /** @param status the status to send if there is no error */
  send(
    error: CodedError | undefined,
    status: number,
    row?: Uint8Array,
    reply?: UpdateReply,
    progress?: WriteProgress,
  ): void {
    const link = this.#link;
    const writer = link.generation === this.#generation ? this.#context.links.writer(link) : undefined;
    if (writer === undefined) return;
    const isAttempt = this.#isAttempt;
    const missing = status === STATUS_ROW && row === undefined;
    const replyStatus = error !== undefined ? STATUS_ERROR : missing ? STATUS_NONE : status;
    const isReturned = isAttempt && error instanceof ReturnedRequest;
    const at = writeForwardReplyHeader(writer, this.#id, isReturned ? STATUS_RETURNED : replyStatus);
    if (isAttempt) writer.u48(this.#consensus.fence);
    if (isReturned) writeReturned(writer, error);
    else if (error !== undefined) writeError(writer, error);
    else if (row !== undefined) writer.blob(row);
    else if (status === STATUS_REPLY && isAttempt) writeAttemptReply(writer, reply ?? null);
    else if (status === STATUS_REPLY) writeReply(writer, reply ?? null);
    // For WAIT.
    if (error === undefined && progress !== undefined) writer.u8(progress.acknowledgements);
    writer.blobEnd(at);
  }
}
