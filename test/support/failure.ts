/** Asserts that a call of the client or of an embedded node fails. */

import assert from 'node:assert/strict';
import { DureError } from '../../client/index.ts';

/** Returns the error of a call. Fails if the call succeeds, or if the error is not a `DureError`. */
export async function failure(call: Promise<unknown>): Promise<DureError> {
  const error = await call.then(
    () => assert.fail('the call did not fail'),
    (reason: unknown) => reason,
  );
  assert.ok(error instanceof DureError, `a DureError, not ${error}`);
  return error;
}
