/** The pending reply to a FORWARD. It is dropped if the connection broke meanwhile. */

import type { ByteWriter } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import { type ForwardHeader, writeError, writeForwardReplyHeader } from '../../../wire/messages.ts';
import type { UpdateReply, WriteProgress } from '../../api/api.ts';
import type { Link } from '../../cluster/peers/links.ts';
import {
  STATUS_ERROR,
  STATUS_EXTENDED,
  STATUS_FRAGMENT,
  STATUS_NEEDS_LOG,
  STATUS_NONE,
  STATUS_REPLY,
  STATUS_ROW,
  writeReply,
} from '../../execution/remote/call-codec.ts';
import {
  FRAGMENT_BYTES_MIN,
  FragmentSender,
  stringsAheadOf,
} from '../../execution/remote/reply-fragments.ts';
import { ReturnedRequest } from '../../execution/remote/returned-request.ts';
import type { ForwardingLane } from './dependencies.ts';
import type { Requester } from './forwarded-options.ts';

export class PendingForwardReply implements Requester {
  readonly #lane: ForwardingLane;
  readonly #link: Link;
  readonly #generation: number;
  readonly #id: number;

  constructor(lane: ForwardingLane, link: Link, { id }: ForwardHeader) {
    this.#lane = lane;
    this.#link = link;
    this.#generation = link.generation;
    this.#id = id;
  }

  #writer(): ByteWriter | undefined {
    const link = this.#link;
    return link.generation === this.#generation ? this.#lane.node.links.oneWayWriter(link) : undefined;
  }

  /** Sends a message that precedes the reply. Returns false if the connection is gone. */
  #sendAhead(status: number, write: (writer: ByteWriter) => void): boolean {
    const writer = this.#writer();
    if (writer === undefined) return false;
    const at = writeForwardReplyHeader(writer, this.#id, status);
    write(writer);
    writer.blobEnd(at);
    return true;
  }

  extendDeadline(milliseconds: number): boolean {
    return this.#sendAhead(STATUS_EXTENDED, (writer) => writer.u32(Math.ceil(milliseconds)));
  }

  /** Sends the result of an update. */
  sendUpdated(error: CodedError | undefined, reply: UpdateReply, progress: WriteProgress | undefined): void {
    const strings = stringsAheadOf(reply);
    if (strings === undefined) this.send(error, STATUS_REPLY, undefined, reply, progress);
    else {
      new FragmentSender(this.#lane.node, this.#link, strings, {
        sendFragment: (write) => this.#sendAhead(STATUS_FRAGMENT, write),
        sendRest: () => this.send(error, STATUS_REPLY, undefined, reply, progress, FRAGMENT_BYTES_MIN),
      }).start();
    }
  }

  /**
   * @param status the status to send if there is no error
   * @param aheadBytesMin see `writeReply`
   */
  send(
    error: CodedError | undefined,
    status: number,
    row?: Uint8Array,
    reply: UpdateReply = null,
    progress?: WriteProgress,
    aheadBytesMin?: number,
  ): void {
    const writer = this.#writer();
    if (writer === undefined) return;
    const missing = status === STATUS_ROW && row === undefined;
    const replyStatus = error !== undefined ? STATUS_ERROR : missing ? STATUS_NONE : status;
    const at = writeForwardReplyHeader(
      writer,
      this.#id,
      error instanceof ReturnedRequest ? STATUS_NEEDS_LOG : replyStatus,
    );
    if (error !== undefined) writeError(writer, error);
    else if (row !== undefined) writer.blob(row);
    else if (status === STATUS_REPLY) writeReply(writer, reply, aheadBytesMin);
    // For WAIT.
    if (error === undefined && progress !== undefined) writer.u8(progress.acknowledgements);
    writer.blobEnd(at);
  }
}
