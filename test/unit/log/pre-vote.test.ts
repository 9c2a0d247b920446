/** A pre-vote whose outcome depends on answers that change with time. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Entries } from '../../../src/log/entries.ts';
import { ballotAfter, type Entry, type Member, type Message } from '../../../src/log/messages.ts';
import { type LogHost, ReplicatedLog } from '../../../src/log/replicated-log.ts';

const [self, convinced, objecting, slow, leader] = [0, 1, 2, 3, 4];
const retryMs = 100;

describe('a pre-vote', () => {
  it('asks a member again that trusted the leader, and does not wait for a slow member', () => {
    const start = { index: 0, ballot: 0 };
    const promised = ballotAfter(0, leader, 1);
    const sent: [Member, Message<Entry>][] = [];
    const host = {
      self,
      peers: [convinced, objecting, slow, leader],
      quorum: 3,
      epoch: 1,
      mayVote: true,
      diskState: 'intact',
      retryMs,
      isLive: () => true,
      isSlow: (member: Member) => member === slow,
      trusts: () => false,
      send: (to: Member, message: Message<Entry>) => void sent.push([to, message]),
    } as unknown as LogHost<Entry>;
    const log = new ReplicatedLog(host, new Entries<Entry>(start, start, [], () => undefined), promised, 0);
    const answer = (from: Member, hasLeader: boolean): void => {
      const poll = sent.find(([to]) => to === from)?.[1];
      assert.ok(poll?.type === 'poll', `member ${from} is asked`);
      const status = { round: poll.round, promised, last: start, required: start, isVoter: true, hasLeader };
      log.step(from, { type: 'status', disk: 'intact', ...status });
    };

    log.elect();
    answer(convinced, false);
    answer(objecting, true);
    assert.equal(log.role, 'pre-candidate');

    sent.length = 0;
    log.tick(retryMs);
    answer(objecting, false);
    assert.equal(log.role, 'candidate');
  });
});
