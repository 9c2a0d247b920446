/**
 * A refusal by a node that is still loading a large collection that `other` has cached. Nothing was done, and
 * the origin tries the next replica.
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
