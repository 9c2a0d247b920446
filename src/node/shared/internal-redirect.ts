/**
 * An internal redirect: nothing was done here, and the request should be forwarded to `other`, which can
 * serve it now.
 */

import { CodedError } from '../../base/errors.ts';
import type { NodeId } from '../../ports/transport.ts';

export class InternalRedirect extends CodedError {
  readonly other: NodeId;

  /** @param reason the reason, for a client that receives the error */
  constructor(other: NodeId, reason: string) {
    super('unavailable', 'fail', `${reason}; nothing was written; try again`);
    this.other = other;
  }
}
