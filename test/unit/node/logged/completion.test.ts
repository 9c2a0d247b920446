/** An incomplete replica counts as having its rows only once it has compared them with members that have theirs. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Environment } from '../../../../src/node/logged/environment.ts';
import type { Group } from '../../../../src/node/logged/layout.ts';
import { Completion } from '../../../../src/node/logged/replica/completion.ts';

/** n3 is empty, and refuses comparisons. n2 votes and accepts them. */
function isFetched(hasSecondLostDisk: boolean, isThirdLive: boolean): boolean {
  const environment = {
    context: {
      self: 'n1',
      readiness: { isFull: true },
      links: { isLive: (id: string) => id !== 'n3' || isThirdLive, isSlow: () => false },
    },
    inabilityOf: (id: string) => (id === 'n3' ? 'lost-data' : undefined),
    hasLostDisk: (id: string) => id === 'n3' || hasSecondLostDisk,
    compare: (_: number, peer: string, done: (error?: Error) => void) =>
      done(peer === 'n3' ? new Error('refused') : undefined),
  } as unknown as Environment;
  const group = { candidates: ['n1', 'n2', 'n3'], partitions: [0, 1], quorum: 2 } as unknown as Group;
  const completion = new Completion(environment, group, 'lacks-entries');
  completion.advance();
  return completion.isFetched;
}

for (const isThirdLive of [true, false]) {
  test(`an intact member makes a majority with the replica, if the third is ${isThirdLive ? 'live' : 'down'}`, () =>
    assert.equal(isFetched(false, isThirdLive), true));

  test(`a member with its vote but without its rows does not, if the third is ${isThirdLive ? 'live' : 'down'}`, () =>
    assert.equal(isFetched(true, isThirdLive), false));
}
