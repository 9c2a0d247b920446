/**
 * A refusal by a node that is still loading a large collection that another replica has cached. Nothing was done, and
 * the origin tries the next replica.
 */

import { CodedError } from '../../../base/errors.ts';

export class InternalRedirect extends CodedError {
  /** @param reason the reason, for a client that receives the error */
  constructor(reason: string) {
    super('unavailable', 'fail', `${reason}; nothing was written; try again`);
  }
}
