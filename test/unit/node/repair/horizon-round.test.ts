/** The state machine of a horizon round: it commits only after every replica is fenced and proved equal. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { HorizonRound } from '../../../../src/node/repair/tombstones/horizon-round.ts';

const never = Number.POSITIVE_INFINITY;

describe('a horizon round', () => {
  test('advances through settle, fence, prove and commit only when all replicas have finished each step', () => {
    const round = new HorizonRound(3, 1000, ['b', 'c']);
    assert.equal(round.compared('b', 500), false);
    assert.equal(round.compared('b', 500), false, 'a duplicate reply counts once');
    assert.deepEqual(round.missing, ['c']);
    assert.equal(round.compared('c', never), true);
    assert.equal(round.step, 'fence');
    assert.equal(round.compared('b', never), false, 'a comparison from before the fence proves nothing');
    assert.equal(round.fenced('b'), false);
    assert.equal(round.fenced('c'), false, 'the local fence is missing');
    assert.equal(round.fenced(''), true);
    assert.equal(round.step, 'prove');
    assert.equal(round.compared('c', 1001), false);
    assert.equal(round.compared('b', never), true);
    assert.equal(round.step, 'commit');
  });

  test('accepts the local fence before those of the peers', () => {
    const round = new HorizonRound(3, 1000, ['b']);
    assert.equal(round.compared('b', never), true);
    assert.equal(round.fenced(''), false);
    assert.equal(round.fenced('b'), true);
    assert.equal(round.step, 'prove');
  });

  test('is abandoned if a row differs at or below the fence', () => {
    const round = new HorizonRound(3, 1000, ['b']);
    round.compared('b', 7);
    round.fenced('b');
    round.fenced('');
    assert.equal(round.compared('b', 1000), false);
    assert.equal(round.step, 'abandoned');
    assert.equal(round.heldBy, 'b');
    assert.equal(round.fenced('b'), false);
  });

  test('commits after the local fence if there is no other replica', () => {
    const round = new HorizonRound(3, 1000, []);
    assert.equal(round.step, 'fence');
    assert.equal(round.fenced(''), true);
    assert.equal(round.step, 'commit');
  });
});
