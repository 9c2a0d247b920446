/** The error with which a node returns a request to its origin, which then routes it again. Nothing was executed. */

import { CodedError } from '../../../base/errors.ts';

/**
 * The index is part of the peer protocol.
 *
 * - `moved`: the group neither owns the partition nor has borrowed it.
 * - `lent`: the partition is lent to the wide group.
 * - `wide`: the request accesses a key of another group.
 * - `unavailable`: a key that it needs has no majority.
 * - `siblings`: it accesses a key with siblings, which no leader can write.
 * - `needs-log`: it runs without a leader, and accesses a key that only a leader may change.
 * - `out-of-order`: the previous request of its connection was returned.
 * - `large-reply`: it is a read that must wait for its origin's budget for large values, or it follows a request with a large reply.
 */
export const RETURN_REASONS = [
  'moved',
  'lent',
  'wide',
  'unavailable',
  'siblings',
  'needs-log',
  'out-of-order',
  'large-reply',
] as const;

export type ReturnReason = (typeof RETURN_REASONS)[number];

export class ReturnedRequest extends CodedError {
  readonly reason: ReturnReason;

  constructor(reason: ReturnReason) {
    super('unavailable', 'fail', 'another node must execute this request; nothing was written');
    this.reason = reason;
  }
}

const shared: readonly ReturnedRequest[] = RETURN_REASONS.map((reason) => new ReturnedRequest(reason));

/** The errors are shared, because capturing a stack trace is slow. */
export function returnedFor(reason: ReturnReason): ReturnedRequest {
  return shared[RETURN_REASONS.indexOf(reason)]!;
}
