/**
 * Single steps of the Paxos acceptor and proposer: what must be durable, which replies count, and which value is
 * adopted.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { ACCEPTOR_NEW, Acceptor, type Vote } from '../../../src/paxos/acceptor.ts';
import { type Ballot, compareBallots } from '../../../src/paxos/ballot.ts';
import { Proposer } from '../../../src/paxos/proposer.ts';

const own = Uint8Array.of(1);
const theirs = Uint8Array.of(2);
const others = Uint8Array.of(3);

const ballot = (round: number, node = 'p', draw = 7): Ballot => ({ round, node, draw });
const vote = (round: number, value: Uint8Array): Vote => ({ ballot: ballot(round, 'q'), value });

function newProposer(): Proposer {
  return new Proposer({ node: 'p', acceptors: ['a', 'b', 'c'], value: own });
}

test('ballots are ordered by round, then by node, then by random draw', () => {
  const sorted = [ballot(1, 'a', 9), ballot(1, 'b', 1), ballot(1, 'b', 2), ballot(2, 'a', 0)];
  assert.deepEqual(sorted.toReversed().sort(compareBallots), sorted);
});

describe('an acceptor', () => {
  test('requires its promise to be stored until the write has completed', () => {
    const acceptor = new Acceptor(ACCEPTOR_NEW);
    const first = acceptor.prepare(ballot(1));
    assert.deepEqual(first.answer, { kind: 'promised', ballot: ballot(1), vote: undefined });
    assert.equal(first.mustStore, true);
    assert.equal(acceptor.prepare(ballot(1)).mustStore, true);
    acceptor.stored(first.state);
    assert.equal(acceptor.prepare(ballot(1)).mustStore, false);
  });

  test('still requires a write when only an older state has been stored', () => {
    const acceptor = new Acceptor(ACCEPTOR_NEW);
    const first = acceptor.prepare(ballot(1));
    const second = acceptor.prepare(ballot(2));
    acceptor.stored(first.state);
    assert.equal(acceptor.prepare(ballot(2)).mustStore, true);
    acceptor.stored(second.state);
    assert.equal(acceptor.prepare(ballot(2)).mustStore, false);
  });

  test('refuses ballots below its promise, accepts the others, and reports its highest vote', () => {
    const acceptor = new Acceptor(ACCEPTOR_NEW);
    acceptor.prepare(ballot(5));
    assert.deepEqual(acceptor.prepare(ballot(4)).answer, {
      kind: 'refused',
      ballot: ballot(4),
      promised: ballot(5),
    });
    assert.equal(acceptor.accept(ballot(4), own).answer.kind, 'refused');
    assert.equal(acceptor.accept(ballot(5), own).answer.kind, 'accepted');
    assert.equal(acceptor.accept(ballot(8), theirs).answer.kind, 'accepted');
    assert.equal(acceptor.accept(ballot(7), own).answer.kind, 'refused');
    const { answer } = acceptor.prepare(ballot(9));
    assert.deepEqual(answer, {
      kind: 'promised',
      ballot: ballot(9),
      vote: { ballot: ballot(8), value: theirs },
    });
  });
});

describe('a proposer', () => {
  test('proposes its own value when a majority has never voted', () => {
    const proposer = newProposer();
    const ours = proposer.attempt(1);
    assert.equal(proposer.promised('a', ours, undefined), false);
    assert.deepEqual(proposer.awaited, ['b', 'c']);
    assert.equal(proposer.promised('c', ours, undefined), true);
    assert.equal(proposer.phase, 'accept');
    assert.equal(proposer.isOwn, true);
    assert.equal(proposer.accepted('a', ours), false);
    assert.equal(proposer.accepted('c', ours), true);
    assert.equal(proposer.phase, 'chosen');
    assert.equal(proposer.value, own);
  });

  test('adopts the reported vote with the highest ballot, in any order of replies', () => {
    const votes = [vote(3, theirs), vote(2, others)];
    for (const [first, second] of [votes, votes.toReversed()]) {
      const proposer = newProposer();
      const ours = proposer.attempt(1);
      proposer.promised('a', ours, first);
      assert.equal(proposer.promised('b', ours, second), true);
      assert.equal(proposer.value, theirs);
      assert.equal(proposer.isOwn, false);
    }
  });

  test('ignores duplicate replies, replies from non-acceptors and replies to an older ballot', () => {
    const proposer = newProposer();
    const older = proposer.attempt(1);
    const ours = proposer.attempt(2);
    assert.equal(proposer.promised('a', ours, undefined), false);
    assert.equal(proposer.promised('a', ours, undefined), false);
    assert.equal(proposer.promised('x', ours, undefined), false);
    assert.equal(proposer.promised('b', older, undefined), false);
    assert.equal(proposer.promised('b', ours, undefined), true);
    assert.equal(proposer.accepted('a', ours), false);
    assert.equal(proposer.accepted('a', ours), false);
    assert.equal(proposer.accepted('x', ours), false);
    assert.equal(proposer.accepted('b', older), false);
    // A late promise does not count in the accept phase.
    assert.equal(proposer.promised('c', ours, undefined), false);
    assert.equal(proposer.accepted('c', ours), true);
  });

  test('abandons an attempt that a majority refuses, and retries above the highest promise reported', () => {
    const proposer = newProposer();
    const ours = proposer.attempt(1);
    assert.equal(proposer.refused('x', ours, ballot(1000)), false);
    assert.equal(proposer.refused('a', ours, ballot(9)), false);
    assert.equal(proposer.refused('a', ours, ballot(9)), false);
    assert.equal(proposer.refused('b', ours, ballot(4)), true);
    assert.equal(proposer.phase, 'idle');
    assert.equal(proposer.promised('c', ours, vote(1, theirs)), false);
    assert.equal(proposer.attempt(2).round, 10);
    assert.equal(proposer.value, own);
  });

  test('chooses a value with one reply if there is only one acceptor', () => {
    const proposer = new Proposer({ node: 'p', acceptors: ['p'], value: own });
    const ours = proposer.attempt(1);
    assert.equal(proposer.promised('p', ours, undefined), true);
    assert.equal(proposer.accepted('p', ours), true);
  });
});
