/** The order of the change feed when a delivery returns a loan, which the simulation's plans hit too rarely. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import type { FeedChangeDone, FeedPage, FeedPageDone, FeedRead } from '../../../../src/node/api/changes.ts';
import { beginLoans } from '../../../support/loans.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';

/** Returns the last two values of a key in the feed: the wide leader writes one, with a fast clock, and then the owner. */
async function valuesAroundReturn(mutant?: string): Promise<string[]> {
  const loans = beginLoans(await nodesWithMutant(mutant));
  const { cluster, wide, owner, near, far } = loans;
  const { changes } = cluster.node(owner);
  const enabling = cluster.call<FeedChangeDone>('enable');
  changes.enable({}, enabling.done);
  advanceUntil(cluster, () => enabling.isDone);
  assert.equal(enabling.error, undefined);
  cluster.machine(wide).clock.wallMs += 100;
  // The delivered row has the first timestamp of the transaction, and its record follows the last.
  const others = Array.from({ length: 5 }, (_, at) => `SET {${near}}${at} 1`);
  assert.match(loans.wait(loans.send(wide, `SET ${far} borrowed`, ...others)), /^\*6/);
  cluster.pump();
  assert.ok(!loans.isLent());
  assert.equal(loans.at(owner).askAndWait(`SET ${far} returned`), '+OK|');
  const read = (after: FeedRead['after']): FeedPage => {
    const reading = cluster.call<FeedPageDone>('read');
    changes.read({ after, countMax: 10 }, reading.done);
    advanceUntil(cluster, () => reading.isDone);
    return reading.value as FeedPage;
  };
  // It raises the resolved times of all groups, so that one page has both records.
  read('latest');
  return read('oldest').records.map(({ commands }) => byteString(commands[0]!.args[1]!));
}

it("an owner's record follows those that the wide leader made during the loan", async () => {
  assert.deepEqual(await valuesAroundReturn(), ['borrowed', 'returned']);
  assert.deepEqual(await valuesAroundReturn('feed-loan-returned-without-time'), ['returned', 'borrowed']);
});
