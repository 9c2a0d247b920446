/** The error with which a leader returns a request to its origin, which then routes it again. */

import { CodedError } from '../../base/errors.ts';

/**
 * Why a request is returned. The index is part of the peer protocol.
 *
 * - `leader-changed`: the leader's ballot is too new for the attempt, or has ended.
 * - `siblings`: it accesses a key with siblings, which no leader can write.
 *
 * The others concern the wide leader (docs/internals/cross-slot.md). They also say that no attempt has been executed.
 *
 * - `lent`: its slot is lent.
 * - `cross-slot`: it accesses another slot.
 * - `slot-returned`: its slot is being returned.
 * - `slot-busy`: a slot that it needs has not been lent yet.
 * - `slot-unavailable`: a slot that it needs has no majority.
 */
export const RETURN_REASONS = [
  'leader-changed',
  'siblings',
  'lent',
  'cross-slot',
  'slot-returned',
  'slot-busy',
  'slot-unavailable',
] as const;

export type ReturnReason = (typeof RETURN_REASONS)[number];

export class ReturnedRequest extends CodedError {
  readonly reason: ReturnReason;
  /** The slot that is unavailable. */
  readonly slot: number;

  /** @param outcome `unknown` if this attempt may have been executed */
  constructor(outcome: 'fail' | 'unknown', reason: ReturnReason = 'leader-changed', slot = 0) {
    super('unavailable', outcome, 'the leader of the slot of this key changed during the request');
    this.reason = reason;
    this.slot = slot;
  }

  /** True if the origin may conclude that no attempt has been executed, nor will be. */
  get endsDoubt(): boolean {
    return this.reason !== 'leader-changed' && this.reason !== 'siblings';
  }
}

const shared: ReadonlyMap<ReturnReason, ReturnedRequest> = new Map(
  RETURN_REASONS.map((reason) => [reason, new ReturnedRequest('fail', reason)]),
);

/** Returns the error for an attempt that was not executed. It is shared, because capturing a stack trace is slow. */
export function returnedFor(reason: ReturnReason): ReturnedRequest {
  return shared.get(reason)!;
}
