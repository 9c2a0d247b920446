/**
 * Sends the large byte strings of a forwarded reply ahead of it, in fragments. One frame for all would block both nodes
 * while it is copied and checked, and delay their other messages behind it.
 *
 *   fragment: u32 length of its byte string | bytes
 *
 * The reply then has a placeholder for each byte string, in the same order (`call-codec.ts`).
 */

import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { UpdateReply } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import type { Link, Links } from '../../cluster/peers/links.ts';
import type { NodeContext } from '../../runtime/context.ts';
import { InFlightRequest, type InFlightRequests } from '../../runtime/in-flight-requests.ts';
import { bytesOfReply } from './call-codec.ts';

export interface FragmentContext extends NodeContext {
  readonly links: Links;
  readonly inFlight: InFlightRequests;
}

/** Shorter byte strings stay in the reply. */
export const FRAGMENT_BYTES_MIN: number = 64 * 1024;
const fragmentBytesMax = 512 * 1024;
/** The most bytes that are sent in one tick, or left queued for the peer. */
const queuedBytesMax = 2 * 1024 * 1024;
/** A reply whose peer takes nothing for this many request timeouts is abandoned. */
const stalledTimeoutsMax = 2;

/** Returns the byte strings to send ahead of a reply, or undefined if it is small enough for one message. */
export function stringsAheadOf(reply: UpdateReply): readonly Uint8Array[] | undefined {
  if (bytesOfReply(reply) <= LARGE_BYTES) return undefined;
  const strings: Uint8Array[] = [];
  const collect = (item: UpdateReply): void => {
    if (Array.isArray(item)) for (const each of item) collect(each);
    else if (item instanceof Uint8Array && item.length >= FRAGMENT_BYTES_MIN) strings.push(item);
  };
  collect(reply);
  return strings.length === 0 ? undefined : strings;
}

/** Writes the messages of one reply. */
export interface FragmentSink {
  /** Returns false if the connection is gone. */
  sendFragment(write: (writer: ByteWriter) => void): boolean;
  /** Called after the last fragment. */
  sendRest(): void;
}

export class FragmentSender extends InFlightRequest {
  readonly #context: FragmentContext;
  readonly #link: Link;
  readonly #strings: readonly Uint8Array[];
  readonly #sink: FragmentSink;
  #index = 0;
  #offset = 0;

  constructor(context: FragmentContext, link: Link, strings: readonly Uint8Array[], sink: FragmentSink) {
    super(context.now() + stalledTimeoutsMax * context.limits.requestTimeoutMs);
    this.#context = context;
    this.#link = link;
    this.#strings = strings;
    this.#sink = sink;
  }

  start(): void {
    this.#context.inFlight.add(this);
    this.tick(this.#context.now());
  }

  override tick(now: number): void {
    const { links, limits } = this.#context;
    let room = queuedBytesMax - links.queuedBytesTo(this.#link);
    while (room > 0 && this.#index < this.#strings.length) {
      const whole = this.#strings[this.#index]!;
      const fragment = whole.subarray(this.#offset, this.#offset + fragmentBytesMax);
      const isSent = this.#sink.sendFragment((writer) => {
        writer.u32(whole.length);
        writer.raw(fragment);
      });
      if (!isSent) {
        this.expire();
        return;
      }
      room -= fragment.length;
      this.#offset = (this.#offset + fragment.length) % whole.length;
      if (this.#offset === 0) this.#index++;
      this.deadline = now + stalledTimeoutsMax * limits.requestTimeoutMs;
    }
    if (this.#index < this.#strings.length) return;
    this.expire();
    this.#sink.sendRest();
  }

  /** The origin times out or retries by itself. */
  override expire(): void {
    this.#context.inFlight.remove(this);
  }
}

/** Reassembles the byte strings at the origin. */
export class ReceivedFragments {
  /** The complete ones. */
  readonly strings: Uint8Array[] = [];
  #partial: Uint8Array | undefined = undefined;
  #filled = 0;

  /** @throws CodedError `protocol` if the fragment does not continue the previous ones */
  add(reader: ByteReader): void {
    const length = reader.u32();
    const fragment = reader.raw(reader.remaining);
    if (this.#partial === undefined && fragment.length === length) {
      this.strings.push(fragment);
      return;
    }
    this.#partial ??= new Uint8Array(length);
    if (this.#partial.length !== length || this.#filled + fragment.length > length)
      throw new CodedError('protocol', 'unknown', 'a fragment of a reply does not follow the previous one');
    this.#partial.set(fragment, this.#filled);
    this.#filled += fragment.length;
    if (this.#filled < length) return;
    this.strings.push(this.#partial);
    this.#partial = undefined;
    this.#filled = 0;
  }
}
