/**
 * Receipts: the id and reply of each request that wrote, carried in its slot's records until the origin has
 * answered it. A retry that finds its receipt gets that reply, and is not executed again. See "Retries" in
 * docs/internals/consensus.md.
 *
 * A record's receipts are one byte string, because every replica retains them after the record's rows, and
 * nearly all are dropped unread:
 *
 *   u48 origin | u48 number | u32 length | reply
 *
 * A receipt without a reply only says that the request may have been executed.
 */

import { type ByteString, ByteWriter, byteString, bytesOf } from '../../base/bytes.ts';
import type { Attempt } from '../../wire/request-messages.ts';

export type RequestId = Pick<Attempt, 'origin' | 'number'>;

/** Returns the number below which the origin will retry no request. */
export type LowestUnanswered = (origin: number) => number;

/** A longer reply is not kept. */
export const RECEIPT_REPLY_BYTES_MAX: number = 1024 * 1024;

const numberAt = 6;
const lengthAt = 12;
const headerBytes = 16;
/** A larger buffer is not kept for the next batch. */
const bufferBytesMax = 1024 * 1024;

/** Encodes the receipts of a batch. */
export class ReceiptWriter {
  #writer: ByteWriter = new ByteWriter();

  add<Reply>(
    { origin, number }: RequestId,
    reply: Reply,
    write: (writer: ByteWriter, reply: Reply) => void,
  ): void {
    const writer = this.#writer;
    writer.u48(origin);
    writer.u48(number);
    const at = writer.blobBegin();
    const replyAt = writer.length;
    write(writer, reply);
    if (writer.length - replyAt > RECEIPT_REPLY_BYTES_MAX) writer.length = replyAt;
    writer.blobEnd(at);
  }

  /** Returns the receipts added since the last call. */
  take(): ByteString {
    const writer = this.#writer;
    const receipts = byteString(writer.bytes, 0, writer.length);
    if (writer.bytes.length > bufferBytesMax) this.#writer = new ByteWriter();
    else writer.clear();
    return receipts;
  }
}

/** Returns the receipts of the requests that may still be retried. */
export function withoutAnswered(receipts: ByteString, lowestOf: LowestUnanswered): ByteString {
  let kept = '';
  /** The start of the current run of kept receipts. */
  let from = 0;
  /** Adjacent receipts usually have the same origin. */
  let previous = -1;
  let lowest = 0;
  for (let at = 0; at < receipts.length; ) {
    const end = endOf(receipts, at);
    const origin = u48At(receipts, at);
    if (origin !== previous) lowest = lowestOf(origin);
    previous = origin;
    if (u48At(receipts, at + numberAt) < lowest) {
      if (from < at) kept += receipts.slice(from, at);
      from = end;
    }
    at = end;
  }
  return from === 0 ? receipts : kept + receipts.slice(from);
}

/** Returns the receipts without their replies, so that their retries end with an unknown outcome. */
export function withoutReplies(receipts: ByteString): ByteString {
  let kept = '';
  for (let at = 0; at < receipts.length; at = endOf(receipts, at))
    kept += `${receipts.slice(at, at + lengthAt)}\0\0\0\0`;
  return kept;
}

/** Finds the replies in a record's receipts. */
export class ReceiptIndex {
  readonly #replies: Map<string, ByteString> = new Map();

  constructor(receipts: ByteString) {
    for (let at = 0; at < receipts.length; at = endOf(receipts, at)) {
      const id = { origin: u48At(receipts, at), number: u48At(receipts, at + numberAt) };
      this.#replies.set(nameOf(id), receipts.slice(at + headerBytes, endOf(receipts, at)));
    }
  }

  /** Returns the encoded reply, which is empty if it was not kept. Returns undefined if there is no receipt. */
  replyOf(id: RequestId): Uint8Array | undefined {
    const reply = this.#replies.get(nameOf(id));
    return reply === undefined ? undefined : bytesOf(reply);
  }
}

export function nameOf({ origin, number }: RequestId): string {
  return `${origin}/${number}`;
}

function endOf(receipts: ByteString, at: number): number {
  const length = receipts.charCodeAt(at + lengthAt) * 2 ** 24 + u24At(receipts, at + lengthAt + 1);
  return at + headerBytes + length;
}

function u48At(text: ByteString, at: number): number {
  return u24At(text, at) * 2 ** 24 + u24At(text, at + 3);
}

function u24At(text: ByteString, at: number): number {
  return (text.charCodeAt(at) << 16) | (text.charCodeAt(at + 1) << 8) | text.charCodeAt(at + 2);
}
