/** The refusal of a transaction whose keys take different paths. Its origin and its leader both raise it. */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { quotedKey } from '../../base/quoted-key.ts';
import type { Policy } from '../../policy/policy.ts';
import { policyText } from '../../policy/policy-text.ts';
import { keyInDatabase } from '../../ring/databases.ts';

export interface PolicyOfKey {
  readonly key: ByteString;
  readonly policy: Policy;
}

/** @param n the number of replicas */
export function mixedKeysError(one: PolicyOfKey, other: PolicyOfKey, n: number): CodedError {
  const [first, second] = [one, other].map(
    ({ key, policy }) =>
      `${keyInDatabase(key) === '' ? 'the database' : quotedKey(keyInDatabase(key))} is under ${policyText(policy, n)}`,
  );
  const message = `a transaction cannot mix linearizable and other keys: ${first}, and ${second}; nothing was written; change them separately, or set one policy for both (DURE.POLICY SET)`;
  return new CodedError('invalid', 'fail', message);
}
