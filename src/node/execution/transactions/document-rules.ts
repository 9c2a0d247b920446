/** Says where a JSON document may be stored, whichever command would store it. */

import { CodedError } from '../../../base/errors.ts';
import { isSiblingsPolicy, type Policy } from '../../../policy/policy.ts';

const errorSiblings = new CodedError(
  'invalid',
  'fail',
  'a JSON document keeps only the later of two concurrent writes, and the policy of this key promises siblings; nothing was written; store the JSON text as a string, or use another prefix',
);

/** @throws CodedError */
export function checkMayStoreDocument(policy: Policy): void {
  if (isSiblingsPolicy(policy)) throw errorSiblings;
}
