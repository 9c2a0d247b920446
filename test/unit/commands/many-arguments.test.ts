/** Commands with more arguments than fit on the stack, or that name one large value many times, get a reply or an error. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { byteString } from '../../../src/base/bytes.ts';
import { changeIn, emptySet } from '../../../src/causality/version-set.ts';
import { encodeReplies } from '../../../src/commands/transactions/codec.ts';
import { combineOutcomes } from '../../../src/node/leaderless/updates/quorum-committer.ts';
import { TrackedKeys } from '../../../src/node/services/tracking/tracked-keys.ts';
import { FakeNode, inSplitMode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

const many = Array.from({ length: 200_000 }, (_, at) => `{k}${at}`);

function makeAsk(node = new FakeNode()) {
  const { client } = fakeServer(node);
  return (args: readonly string[]): string => client.askArgs(args);
}

it('a command on collections names 20,000 keys at most', () => {
  const ask = makeAsk();
  ask(['SADD', '{k}7', 'a']);
  assert.equal(ask(['SUNION', ...many.slice(0, 20_000)]), '*1|$1|a|');
  for (const start of [['SUNION'], ['SINTERSTORE', '{k}all'], ['ZUNION', String(many.length)]])
    assert.match(ask([...start, ...many]), /^-ERR this command may name at most 20000 keys/);
});

it('a command that processes every occurrence of a key accepts it at most 16 times', () => {
  const ask = makeAsk();
  ask(['ZADD', 'z', '1', 'a']);
  const times = (count: number, word: string): string[] => new Array(count).fill(word);
  assert.equal(ask(['ZUNION', '16', ...times(16, 'z'), 'WITHSCORES']), '*2|$1|a|$2|16|');
  for (const args of [
    ['ZUNION', '17', ...times(17, 'z')],
    ['XREAD', 'STREAMS', ...times(17, 's'), ...times(17, '0')],
  ])
    assert.match(ask(args), /^-ERR this command may name a key at most 16 times/);
  assert.match(ask(['BLPOP', ...many.map((key) => key.slice(3)), '0']), /may name at most 20000 keys/);
});

it('BITOP takes 200,000 keys only in the mode split', () => {
  assert.match(makeAsk()(['BITOP', 'OR', 'all', ...many]), /^-ERR this command may name at most 20000 keys/);
  const ask = makeAsk(inSplitMode(new FakeNode()));
  ask(['SET', '{k}7', 'abc']);
  assert.equal(ask(['BITOP', 'OR', 'all', ...many]), ':3|');
});

it('MGET of more than fits in memory is refused', () => {
  for (const node of [new FakeNode(), inSplitMode(new FakeNode())]) {
    const ask = makeAsk(node);
    ask(['SET', 'large', 'x'.repeat(1_000_000)]);
    const keys = new Array(node.mayCrossSlots ? 100_000 : 200_000).fill('large');
    assert.match(ask(['MGET', ...keys]), /^-ERR the values are more than 134217728 bytes/);
  }
});

it('replies that are too long for a frame are refused before they are encoded', () => {
  const replies = new Array(1_000_000).fill(new Uint8Array(1_000_000));
  assert.throws(() => encodeReplies(replies, 4_000_000), /would be more than 4000000 bytes/);
  assert.throws(() => encodeReplies(replies.slice(0, 4), 4_000_000), /would be more than 4000000 bytes/);
  assert.equal(byteString(encodeReplies([1, 2], 12)), '*2\r\n:1\r\n:2\r\n');
});

it('one write may have 200,000 values in a row, or 200,000 rows', () => {
  const event = { time: 1, logical: 0, actor: 1, counter: 1 };
  const none = emptySet<number>();
  const written = many.map((name) => ({ event, name, value: 1 }));
  assert.equal(changeIn(none, none, event, () => true, written).siblings.length, many.length);
  const outcomes = many.map((_, at) => ({
    error: undefined,
    progress: { acknowledgements: at === 7 ? 2 : 3, settled: true },
  }));
  assert.equal(combineOutcomes(outcomes).progress?.acknowledgements, 2);
});

it('200,000 tracked keys expire at once', () => {
  const tracked = new TrackedKeys();
  const holder = { client: undefined };
  tracked.expired(1000);
  for (const key of many) {
    tracked.add(key, holder);
    tracked.expires(key, 2000);
  }
  assert.equal(tracked.expired(3000).length, many.length);
});
