/** Which replicas may answer a count alone. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { currentAmong } from '../../../../src/node/services/keyspace/replica-survey.ts';

/** Returns the last indexes of the logs that are current, of three replicas that all believe that they keep up. */
function current(indexes: readonly number[], nonVoter?: number): number[] {
  const reports = indexes.map((index) => ({
    group: 1,
    reach: { index, ballot: 1 },
    applied: index,
    isVoter: index !== nonVoter,
    hasRows: true,
    keepsUp: true,
  }));
  return currentAmong(reports, 2).map(({ reach }) => reach.index);
}

test('a replica is current only if its log is the highest of a majority', () => {
  assert.deepEqual(current([7, 7, 7]), [7, 7, 7]);
  assert.deepEqual(current([5, 6, 7]), [6, 7]);
  assert.deepEqual(current([5, 7, 7]), [7, 7]);
  assert.deepEqual(current([5, 7]), [7]);
  assert.deepEqual(current([5, 6, 7], 5), [7]);
});
