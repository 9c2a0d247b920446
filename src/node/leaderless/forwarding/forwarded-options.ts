/** What a coordinator knows of a request that another node has forwarded to it. */

import { CodedError } from '../../../base/errors.ts';
import type { RequestOptions } from '../../api/api.ts';
import type { Path } from '../../execution/transactions/transaction.ts';

/** The side that waits for a request, if it accepts a later deadline. See "Long commands" in docs/internals/requests.md. */
export interface Requester {
  /** Reports that the request has this long from now. Returns false if nobody waits for it any more. */
  extendDeadline(milliseconds: number): boolean;
}

/** The options of a request that another node forwarded. */
export interface ForwardedOptions extends RequestOptions {
  readonly requester?: Requester | undefined;
  readonly path?: Path | undefined;
}

/**
 * Returns the error for a forwarded request that this node may not coordinate (`mayCoordinate`). The sender is
 * in another epoch, and tries the next replica.
 */
export function notAReplica(outcome: 'fail' | 'none'): CodedError {
  const message =
    'this node is not a replica of the key in its current topology; nothing was done; try again';
  return new CodedError('unavailable', outcome, message);
}
