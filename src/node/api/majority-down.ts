/** The only error after which the command layer may run the parts of an atomic command separately. */

import { CodedError } from '../../base/errors.ts';

/**
 * A `quorum-unreachable` that rests on evidence that most replicas of a key are down
 * (`src/node/requests/path-choice.ts`). Any other may come from a slow member or an election.
 */
export class MajorityDownError extends CodedError {
  constructor({ outcome, message }: CodedError) {
    super('quorum-unreachable', outcome, message);
  }
}
