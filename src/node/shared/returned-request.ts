/** The error with which a leader returns a request to its origin, which then routes it again. */

import { CodedError } from '../../base/errors.ts';

export class ReturnedRequest extends CodedError {
  /** True if the request accesses a key with siblings, which no leader can write. */
  readonly needsQuorumPath: boolean;

  /** @param outcome `unknown` if this attempt may have been executed */
  constructor(outcome: 'fail' | 'unknown', needsQuorumPath = false) {
    super('unavailable', outcome, 'the leader of the slot of this key changed during the request');
    this.needsQuorumPath = needsQuorumPath;
  }
}
