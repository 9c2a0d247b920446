/** Sorted set commands. `test/differential/collections.ts` compares their replies with those of Redis. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Prng } from '../../../src/base/prng.ts';
import {
  compareScored,
  scoredBetween,
  scoreOf,
  setScore,
} from '../../../src/commands/sorted-sets/score-order.ts';
import { Collection } from '../../../src/rows/collection.ts';
import { KIND_SORTED_SET } from '../../../src/rows/names.ts';
import { versionsOfRow } from '../../../src/rows/siblings.ts';
import { ALL_VISIBLE } from '../../../src/rows/visibility.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

it('WITHSCORE returns a rank with its score', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('zadd z 1 a 2.5 b 3 c');
  assert.equal(client.ask('zrank z b withscore'), '*2|:1|$3|2.5|');
  assert.equal(client.ask('zrevrank z a WITHSCORE'), '*2|:2|$1|1|');
  assert.equal(client.ask('zrank z none withscore'), '*-1|');
  assert.equal(client.ask('zrank z none'), '$-1|');
  assert.equal(client.ask('zrank z a withscores'), '-ERR syntax error|');
  client.ask('hello 3');
  assert.equal(client.ask('zrank z b withscore'), '*2|:1|,2.5|');
});

it('scores are doubles, formatted with the fewest digits', () => {
  const { client } = fakeServer(new FakeNode());
  assert.equal(client.ask('zincrby z 0.1 a'), '$3|0.1|');
  assert.equal(client.ask('zincrby z 0.2 a'), '$19|0.30000000000000004|');
  assert.equal(client.ask('zadd z 3 a 17179869184.5 b'), ':1|');
  assert.equal(client.ask('zrange z 0 -1 withscores'), '*4|$1|a|$1|3|$1|b|$13|17179869184.5|');
});

it('a script gets members and scores as a flat array, even for a RESP3 client', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('zadd z 1 a 2.5 b');
  client.ask('hello 3');
  const script = "return redis.call('zrange', KEYS[1], 0, -1, 'withscores')";
  assert.equal(client.askArgs(['eval', script, '1', 'z']), '*4|$1|a|$1|1|$1|b|$3|2.5|');
});

it('the order by score follows every change and rollback', () => {
  const random = new Prng(1);
  const set = new Collection(versionsOfRow(undefined), ALL_VISIBLE);
  set.kindNew = KIND_SORTED_SET;
  let saved = 0;
  for (let i = 0; i < 5000; i++) {
    const member = `m${random.below(40)}`;
    const choice = random.below(12);
    if (choice < 6) setScore(set, member, random.below(8) - 4);
    else if (choice < 9) set.delete(member);
    else if (choice === 9) saved = set.changes;
    else if (choice === 10 && random.chance(0.3)) set.rollBack(Math.min(saved, set.changes));
    else if (choice === 11 && random.chance(0.1)) set.clear();
    // Sometimes several changes accumulate before the order is read.
    if (random.chance(0.3)) continue;
    const expected = set.names().map((name) => ({ member: name, score: scoreOf(set, name)! }));
    assert.deepEqual(scoredBetween(set, 0, set.size), expected.sort(compareScored), `after ${i} changes`);
  }
});
