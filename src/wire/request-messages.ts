/**
 * The messages that make retries safe. See "Retries" in docs/internals/consensus.md. Protocol 7.
 *
 * An *origin* is the process that received a request from its client. It numbers its updates, and sends each
 * attempt as a FORWARD with an `Attempt` in its header.
 */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';

/** u48 origin, u48 number. The origin has answered all its requests below that number. No reply. */
export const ANSWERED = 170;
/**
 * u16 milliseconds, u16 slot. For so long, origins should prefer other leaders to the sender for this slot and all
 * higher ones; 0 ms ends that. No reply.
 */
export const WARMING_UP = 180;

/** One attempt to have a request executed by the leader of its slot. */
export interface Attempt {
  /** A random id of the origin. */
  readonly origin: number;
  /** The same in all attempts of a request. 0 if the request cannot write, and so needs no receipt. */
  readonly number: number;
  /** The origin's lowest unanswered number in this slot. */
  readonly lowest: number;
  /** The leader's fence counter, as the origin last heard it. It shows that the attempt was sent after that. */
  readonly fence: number;
  /** An earlier attempt may have been executed. */
  readonly isInDoubt: boolean;
  readonly scope: Scope;
}

/**
 * Which leader runs an attempt (docs/internals/cross-slot.md):
 *
 * - `slot`: that of its key's slot.
 * - `lent`: the wide leader, because that slot is lent. It may return the slot instead.
 * - `wide`: the wide leader, in any case.
 */
export type Scope = 'slot' | 'lent' | 'wide';

export function writeAttempt(
  writer: ByteWriter,
  { origin, number, lowest, fence, isInDoubt, scope }: Attempt,
): void {
  writer.u48(origin);
  writer.u48(number);
  writer.u48(lowest);
  writer.u48(fence);
  writer.u8((isInDoubt ? 1 : 0) | (scope === 'slot' ? 0 : scope === 'lent' ? 2 : 4));
}

export function readAttempt(reader: ByteReader): Attempt {
  const origin = reader.u48();
  const number = reader.u48();
  const lowest = reader.u48();
  const fence = reader.u48();
  const flags = reader.u8();
  const scope = flags < 2 ? 'slot' : flags < 4 ? 'lent' : 'wide';
  return { origin, number, lowest, fence, isInDoubt: (flags & 1) === 1, scope };
}
