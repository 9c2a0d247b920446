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

/** Returns true if the request will not be retried. */
export type IsAnswered = (origin: number, number: number) => boolean;

/** A longer reply is not kept. */
export const RECEIPT_REPLY_BYTES_MAX: number = 1024 * 1024;

const numberAt = 6;
const lengthAt = 12;
const headerBytes = 16;

const scratch = new ByteWriter();

/** Builds the receipt of a request. */
export function receiptOf<Reply>(
  { origin, number }: RequestId,
  reply: Reply,
  write: (writer: ByteWriter, reply: Reply) => void,
): ByteString {
  scratch.u48(origin);
  scratch.u48(number);
  const at = scratch.blobBegin();
  write(scratch, reply);
  if (scratch.length > headerBytes + RECEIPT_REPLY_BYTES_MAX) scratch.length = headerBytes;
  scratch.blobEnd(at);
  const receipt = byteString(scratch.bytes, 0, scratch.length);
  scratch.clear();
  return receipt;
}

/** Returns the receipts of the requests that may still be retried. */
export function withoutAnswered(receipts: ByteString, isAnswered: IsAnswered): ByteString {
  let kept = '';
  /** The start of the current run of kept receipts. */
  let from = 0;
  for (let at = 0; at < receipts.length; ) {
    const end = endOf(receipts, at);
    if (isAnswered(integerAt(receipts, at, 6), integerAt(receipts, at + numberAt, 6))) {
      kept += receipts.slice(from, at);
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
      const id = { origin: integerAt(receipts, at, 6), number: integerAt(receipts, at + numberAt, 6) };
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
  return at + headerBytes + integerAt(receipts, at + lengthAt, 4);
}

function integerAt(text: ByteString, at: number, bytes: number): number {
  let value = 0;
  for (let i = at; i < at + bytes; i++) value = value * 256 + text.charCodeAt(i);
  return value;
}
