/** A blocked client gets the next element of its key, also if the key has just moved to another leader. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { LISTED_BYTES_MAX } from '../../../src/node/logged/leader/moving-waits.ts';
import type { Answer } from '../../support/fake-server.ts';
import { beginLoans, type LoanFixture } from '../../support/loans.ts';
import { MovingPartitionCluster } from '../../support/moving-partition.ts';
import { awaitReplies, CommandCluster, PumpedClient, shown } from '../../support/pumped-commands.ts';
import { advanceUntil, deliverAll, freeze } from '../../support/pumped-faults.ts';
import { leaderOf, replicaOf } from '../../support/pumped-logs.ts';
import { OPERATIONS } from '../../support/scripts.ts';

interface Queue extends LoanFixture {
  /** A node that leads neither the wide group nor the group of `far`. */
  readonly third: string;
  block(id: string, line?: string): Answer;
  /** Pushes to `far` and deletes it, in wide commands. */
  pushAndDelete(): Answer[];
}

/** `far` and `beside` change places, so that the partition of `far` has had no requests. Both are absent. */
function beginQueue(): Queue {
  const loans = beginLoans();
  const { cluster, at, wide, owner, beside: far, far: beside, near, local } = loans;
  at(owner).askAndWait(`DEL ${beside}`);
  const keys = `${far} ${near} ${local}`;
  return {
    ...loans,
    far,
    beside,
    third: cluster.ids.find((id) => id !== wide && id !== owner)!,
    block(id, line = `BRPOP ${far} 0`) {
      const answer = at(id).send(line);
      cluster.advance(100);
      return answer;
    },
    pushAndDelete: () =>
      at(wide).sendAll([
        `DEL ${keys}`,
        `EVAL return(redis.call('LPUSH',KEYS[1],'x')) 3 ${keys}`,
        `DEL ${keys}`,
      ]),
  };
}

describe('a client that is blocked on a key that is lent', () => {
  for (const id of ['n1', 'n2', 'n3']) {
    it(`gets an element between two wide commands, at ${id}, through several loans`, () => {
      const { cluster, block, pushAndDelete, isLent, at, owner, far, beside } = beginQueue();
      // This client takes the leader's periodic retry, so that `far` has one request, and its first loan outlasts the push.
      block(id, `BRPOP ${beside} 0`);
      for (let round = 0; round < 2; round++) {
        const blocked = block(id);
        const startedAt = cluster.node(id).monotonic();
        assert.deepEqual(awaitReplies(cluster, pushAndDelete()), [':0|', ':1|', ':0|']);
        assert.match(awaitReplies(cluster, [blocked])[0]!, /\|x\|$/);
        assert.ok(cluster.node(id).monotonic() - startedAt <= 50, 'no command waits for a timer');
        for (let count = 0; count < 20; count++) at(owner).askAndWait(`DEL ${far}`);
        advanceUntil(cluster, () => !isLent());
      }
    });
  }

  it('does not make the wide commands of a pipeline take turns', (t) => {
    const { cluster, block, at, wide, third, far, near } = beginQueue();
    block(third);
    const update = t.mock.method(cluster.node(wide), 'update');
    const answers = at(wide).sendAll(Array.from({ length: 10 }, () => `EVAL return(1) 2 ${far} ${near}`));
    assert.equal(update.mock.callCount(), 10);
    awaitReplies(cluster, answers);
  });

  for (const isDeclared of [true, false]) {
    it(`is awaited while a faster client is there already, by scripts that ${isDeclared ? 'declare' : 'find'} the key`, () => {
      const { cluster, block, at, wide, third, far, near, local } = beginQueue();
      const blocked = [block(third), block(wide)];
      cluster.hold(third, wide);
      const script = (call: string) =>
        `EVAL return(redis.call(${call})) 2 ${near} ${isDeclared ? far : local}`;
      const answers = at(wide).sendAll([script(`'RPUSH','${far}','x','y'`), script(`'DEL','${far}'`)]);
      cluster.advance(100);
      cluster.releaseAll();
      assert.deepEqual(awaitReplies(cluster, answers), [':2|', ':0|']);
      assert.deepEqual(
        awaitReplies(cluster, blocked).map((reply) => reply.at(-2)),
        ['y', 'x'],
      );
    });
  }

  it('is awaited by commands that arrive together with another client', () => {
    const { cluster, block, at, wide, owner, third, far, near } = beginQueue();
    const fourth = cluster.ids.find((id) => ![wide, owner, third].includes(id))!;
    at(fourth).askAndWait(`DEL ${near}`);
    const blocked = [block(third), block(fourth)];
    for (const id of [third, fourth]) cluster.hold(id, wide);
    at(wide).send(`DEL ${far} ${near}`);
    cluster.advance(20);
    const answers = at(fourth).sendAll([`RPUSH ${far} x y`, `DEL ${far}`]);
    cluster.pump();
    deliverAll(cluster, fourth, wide);
    cluster.advance(20);
    cluster.releaseAll();
    assert.deepEqual(awaitReplies(cluster, answers), [':2|', ':0|']);
    awaitReplies(cluster, blocked);
  });

  it('is awaited at the owner for its other key', () => {
    const { cluster, block, at, wide, owner, third, far, near, beside } = beginQueue();
    const blocked = block(third, `BRPOP ${beside} ${far} 0`);
    cluster.hold(third, wide);
    at(wide).send(`DEL ${far} ${near}`);
    cluster.advance(20);
    const answers = at(owner).sendAll([`LPUSH ${beside} x`, `DEL ${beside}`]);
    cluster.advance(100);
    cluster.releaseAll();
    assert.deepEqual(awaitReplies(cluster, answers), [':1|', ':0|']);
    assert.match(awaitReplies(cluster, [blocked])[0]!, /\|x\|$/);
  });

  it('is awaited at the owner when the loan ends', () => {
    const { cluster, block, at, wide, owner, third, far, near, isLent } = beginQueue();
    for (let count = 0; count < 20; count++) at(wide).askAndWait(`DEL ${far} ${near}`);
    const blocked = block(third);
    assert.ok(isLent());
    for (let count = 0; count < 100 && isLent(); count++) at(wide).askAndWait(`DEL {${far}}other`);
    cluster.hold(third, owner);
    advanceUntil(cluster, () => !isLent());
    const answers = at(owner).sendAll([`LPUSH ${far} x`, `DEL ${far}`]);
    cluster.advance(50);
    cluster.releaseAll();
    assert.deepEqual(awaitReplies(cluster, answers), [':1|', ':0|']);
    assert.match(awaitReplies(cluster, [blocked])[0]!, /\|x\|$/);
  });

  it('delays the commands on its key by half a second if its node stalls, and no others', () => {
    const { cluster, block, pushAndDelete, at, wide, third, far, near } = beginQueue();
    block(third);
    const resume = freeze(cluster, third);
    const answers = pushAndDelete();
    cluster.advance(100);
    const other = at(wide).send(`DEL {${far}}other ${near}`);
    cluster.advance(350);
    assert.deepEqual([other.pending, answers[0]!.pending], [false, true]);
    cluster.advance(200);
    assert.deepEqual(answers.map(shown), [':0|', ':1|', ':1|']);
    resume();
  });

  for (const isEarly of [false, true]) {
    it(`is not awaited once it has left, ${isEarly ? 'before' : 'after'} the loan has arrived`, () => {
      const { cluster, pushAndDelete, at, wide, owner, third, far } = beginQueue();
      // The wide leader must know the owner's leader, whose frames are held below.
      at(wide).askAndWait(`DEL ${far}`);
      const worker = at(third);
      const blocked = worker.send(`BRPOP ${far} 0`);
      cluster.advance(100);
      cluster.hold(owner, third);
      if (isEarly) cluster.hold(owner, wide);
      const answers = pushAndDelete();
      cluster.advance(20);
      worker.client.session.unblock!(false);
      cluster.release(owner, third);
      cluster.advance(20);
      cluster.releaseAll();
      cluster.advance(20);
      assert.deepEqual([...answers, blocked].map(shown), [':0|', ':1|', ':1|', '*-1|']);
    });
  }

  it('follows its key between leaders of which one has the previous protocol', () => {
    const { wide, owner } = beginQueue();
    for (const previous of [wide, owner]) {
      const { cluster, block, at, third, far, near, isLent } = beginQueue();
      cluster.previousMembers.add(previous);
      cluster.isolate(previous);
      cluster.healAll();
      cluster.advance(100);
      const blocked = block(third);
      at(wide).askAndWait(`DEL ${far} ${near}`);
      advanceUntil(cluster, () => !isLent());
      at(owner).askAndWait(`LPUSH ${far} x`);
      assert.match(awaitReplies(cluster, [blocked])[0]!, /\|x\|$/);
    }
  });
});

describe('a client that is blocked on a key that is handed over', () => {
  it('is awaited by the new owner', () => {
    const cluster = new MovingPartitionCluster(2, { updates: OPERATIONS });
    cluster.pump();
    const blocked = new PumpedClient(cluster, 'n4').send('BRPOP q 0');
    cluster.pump();
    const former = leaderOf(cluster, 'q')!;
    cluster.hold(former, 'n4');
    cluster.learn(3);
    const answers = new PumpedClient(cluster, 'n3').sendAll(['LPUSH q x', 'DEL q']);
    cluster.advance(100);
    cluster.releaseAll();
    assert.deepEqual(awaitReplies(cluster, answers), [':1|', ':0|']);
    assert.match(awaitReplies(cluster, [blocked])[0]!, /\|x\|$/);
  });
});

describe('a client that is blocked at a leader that transfers its leadership', () => {
  it('is awaited by the successor', () => {
    const cluster = new CommandCluster({ nodes: 3 }).settled(200);
    const former = leaderOf(cluster, 'q')!;
    const others = cluster.ids.filter((id) => id !== former);
    const blocked = others.map((id) => new PumpedClient(cluster, id).send('BRPOP q 0'));
    cluster.advance(100);
    for (const id of others) cluster.hold(id, others.find((other) => other !== id)!);
    cluster.node(former).drain();
    advanceUntil(cluster, () => others.includes(leaderOf(cluster, 'q')!));
    const answers = new PumpedClient(cluster, leaderOf(cluster, 'q')!).sendAll(['LPUSH q x y', 'DEL q']);
    cluster.advance(50);
    cluster.releaseAll();
    assert.deepEqual(awaitReplies(cluster, answers), [':2|', ':0|']);
    awaitReplies(cluster, blocked);
  });

  it('is not named beyond the size that a log entry may have, and is served all the same', () => {
    const cluster = new CommandCluster({ nodes: 3 }).settled(200);
    const former = leaderOf(cluster, 'q')!;
    const other = cluster.ids.find((id) => id !== former)!;
    // With its two numbers, each key takes a 256th of the limit.
    const keys = Array.from({ length: 260 }, (_, at) => `{q}${at}`.padEnd(LISTED_BYTES_MAX / 256 - 16, '.'));
    const blocked = new PumpedClient(cluster, other).send(['BRPOP', ...keys, '0']);
    cluster.advance(100, 50);
    cluster.node(former).drain();
    const logged = (): number => replicaOf(cluster, other, 'q').state.waits.length;
    advanceUntil(cluster, () => logged() > 0);
    assert.equal(logged(), 256);
    assert.equal(new PumpedClient(cluster, other).askAndWait(['LPUSH', keys.at(-1)!, 'x']), ':1|');
    assert.match(awaitReplies(cluster, [blocked])[0]!, /\|x\|$/);
  });
});
