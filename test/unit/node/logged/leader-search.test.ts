/** An origin's search for a leader, with scripted answers of the members. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type Ballot, ballotAfter } from '../../../../src/log/messages.ts';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import type { Environment } from '../../../../src/node/logged/environment.ts';
import type { Group } from '../../../../src/node/logged/layout.ts';
import { refusalOf } from '../../../../src/node/logged/messages.ts';
import { LeaderSearch } from '../../../../src/node/logged/origin/leader-search.ts';

describe('the search for a leader', () => {
  it('has an elector start a pre-vote if it names a candidate that has given way to a higher ballot', () => {
    // a and c have campaigned at once. b has voted for a, and a has withdrawn on learning of the ballot of c. The disk of c hangs, so
    // c asks for no votes, and b never hears of that ballot.
    const ballotOfA = ballotAfter(0, 0, 1);
    const ballotOfC = ballotAfter(0, 2, 1);
    let now = 0;
    let slow = '';
    let asked: [string, Ballot][] = [];
    const environment = {
      context: {
        self: 'd',
        now: () => now,
        limits: NODE_LIMITS_DEFAULT,
        topology: { siteOf: () => '' },
        links: { isLive: () => true, slow: { isSlowAmong: (id: string) => id === slow } },
      },
      messenger: { sendFind: (to: string, _group: Group, suspected: Ballot) => asked.push([to, suspected]) },
    };
    const group = { members: ['a', 'b', 'c'], candidates: ['b', 'a', 'c'], quorum: 2 };
    const search = new LeaderSearch(environment as unknown as Environment, group as unknown as Group);
    /** Returns the member that the search asks next, and the ballot that it reports as suspected. */
    const nextQuestion = (): [string, Ballot] | undefined => {
      asked = [];
      now += 50;
      search.find(now);
      return asked[0];
    };

    assert.deepEqual(nextQuestion(), ['b', 0]);
    search.answered('b', refusalOf(ballotOfA, false, undefined));
    assert.deepEqual(nextQuestion(), ['a', 0]);
    search.answered('a', refusalOf(ballotOfC, false, undefined));
    assert.deepEqual(nextQuestion(), ['c', 0]);
    slow = 'c';
    assert.deepEqual(nextQuestion(), ['b', 0]);
    search.answered('b', refusalOf(ballotOfA, false, undefined));
    assert.deepEqual(nextQuestion(), ['b', ballotOfA]);
  });
});
