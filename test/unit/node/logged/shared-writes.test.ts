/** Writes that share one request to their leader, and the cases in which each needs its own. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import { sharedWriteCountOf } from '../../../../src/node/execution/transactions/write-many.ts';
import { Borrower } from '../../../../src/node/logged/leader/wide/borrower.ts';
import { Stream } from '../../../../src/node/logged/origin/stream.ts';
import { type PumpedOptions, textBody } from '../../../support/pumped-cluster.ts';
import { awaitReplies, clusterWithLeaderOf, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, deliverAll, freeze } from '../../../support/pumped-faults.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const keys = ['{a}0', '{a}1', '{a}2', '{a}3'];
const allOk = keys.map(() => '+OK|');
const bulk = (text: string) => `$${text.length}|${text}|`;

function begin(options: PumpedOptions = {}) {
  const { cluster, leader, origin, third } = clusterWithLeaderOf('{a}0', options);
  const clients = keys.map(() => cluster.client(origin));
  const setAll = (value: string) => clients.map((client, index) => client.send(['SET', keys[index]!, value]));
  return { cluster, leader, origin, third, clients, setAll };
}

/** Returns a function that lists how many writes each request since this call has carried. */
function watchWrites(t: TestContext): () => number[] {
  const { mock } = t.mock.method(Stream.prototype, 'add');
  return () =>
    mock.calls
      .map(
        ({ arguments: [{ operation }] }) =>
          sharedWriteCountOf(operation) || Number(operation.kind === 'write'),
      )
      .filter((count) => count > 0);
}

describe('the writes of an iteration', () => {
  it('share one request, keep their order and expiry, and count one by one', (t) => {
    const { cluster, leader, origin, clients, setAll } = begin();
    const before = [origin, leader].map((id) => cluster.node(id).stats());
    const writes = watchWrites(t);
    const answers = [...setAll('first'), clients[0]!.send('SET {a}0 second PX 5000')];
    assert.equal(cluster.node(origin).stats().requestsInFlight, 5);
    cluster.pump();
    assert.deepEqual(answers.map(shown), [...allOk, '+OK|']);
    assert.deepEqual(writes(), [5]);
    const after = [origin, leader].map((id) => cluster.node(id).stats());
    assert.deepEqual(
      [after[0]!.forwards - before[0]!.forwards, after[1]!.writes - before[1]!.writes],
      [5, 5],
    );
    assert.equal(cluster.client(leader).askAndWait('MGET {a}0 {a}1'), `*2|${bulk('second')}${bulk('first')}`);
    assert.deepEqual(
      ['PTTL {a}0', 'PTTL {a}1'].map((line) => cluster.client(leader).askAndWait(line)),
      [':5000|', ':-1|'],
    );
    assert.equal(clients[1]!.client.session.writeAcknowledgements(), 2);
    cluster.finish();
  });

  it('leave out a connection that sends another command, which need not wait for their reply', (t) => {
    const { cluster, origin, leader, clients, setAll } = begin();
    const writes = watchWrites(t);
    setAll('1');
    const increment = clients[0]!.send('INCR {a}0');
    const { updates } = cluster.node(leader).stats();
    cluster.endIteration(origin);
    deliverAll(cluster, origin, leader);
    assert.equal(cluster.node(leader).stats().updates, updates + 1);
    cluster.pump();
    assert.equal(shown(increment), ':2|');
    assert.deepEqual(writes().sort(), [1, 3]);
    cluster.finish();
  });

  it('hold back a later command of their connection, which then shares none for a second', (t) => {
    const { cluster, origin, leader, clients, setAll } = begin();
    setAll('1');
    cluster.endIteration(origin);
    // The leader would run the increment first, if that were sent now.
    cluster.dropWithGap(origin, leader);
    const later = ['INCR {a}0', 'GET {a}0'].map((line) => clients[0]!.send(line));
    advanceUntil(cluster, () => !later[1]!.pending);
    assert.deepEqual(later.map(shown), [':2|', bulk('2')]);
    const writes = watchWrites(t);
    setAll('2');
    cluster.advance(1000);
    setAll('3');
    cluster.pump();
    assert.deepEqual(writes(), [1, 3, 4]);
    cluster.finish();
  });

  it('run once if the leader dies after their commit', () => {
    const { cluster, leader, origin, third, setAll } = begin();
    cluster.hold(leader, origin);
    const answers = setAll('shared');
    cluster.pump();
    assert.equal(cluster.client(third).askAndWait('GETSET {a}1 later'), bulk('shared'));
    cluster.drop(leader, origin);
    cluster.kill(leader);
    assert.deepEqual(awaitReplies(cluster, answers), allOk);
    assert.equal(cluster.client(origin).askAndWait('GET {a}1'), bulk('later'));
  });

  it('all have an unknown outcome if no leader answers them', () => {
    const { cluster, leader, origin, third, setAll } = begin();
    const answers = setAll('new');
    cluster.endIteration(origin);
    freeze(cluster, leader);
    freeze(cluster, third);
    advanceUntil(cluster, () => answers.every(({ pending }) => !pending), 20_000);
    for (const answer of answers) assert.match(shown(answer), /^-UNKNOWN/);
    const { failuresDeadline, failuresQuorum, requestsInFlight } = cluster.node(origin).stats();
    assert.deepEqual([failuresDeadline + failuresQuorum, requestsInFlight], [4, 0]);
  });

  it('do not all wait for the lock on one key', () => {
    let release: (() => void) | undefined;
    const slow: TransactionFunction = {
      keysOf: (_, key) => [key],
      *run(view, _, key) {
        view.put(key, textBody('slow'), false);
        yield (resume) => {
          release = resume;
        };
        return null;
      },
    };
    const { cluster, leader, setAll } = begin({ updates: new Map([...OPERATIONS, ['slow', slow]]) });
    cluster.update(leader, '{a}2', 'slow', []);
    cluster.advance(20);
    const answers = setAll('new');
    cluster.pump();
    assert.deepEqual(
      answers.map(({ pending }) => pending),
      [false, false, true, false],
    );
    release!();
    cluster.advance(20);
    assert.deepEqual(answers.map(shown), allOk);
    assert.equal(cluster.client(leader).askAndWait('GET {a}2'), bulk('new'));
    cluster.finish();
  });

  it('follow a loan one by one', (t) => {
    const { cluster } = begin({ nodes: 5 });
    const names = Array.from({ length: 40 }, (_, index) => `key${index}`);
    for (const name of names) cluster.client('n2').askAndWait(['SET', name, 'old']);
    // The loans outlast their deliveries.
    t.mock.method(Borrower.prototype, 'giveUpDispensable', () => []);
    cluster.client('n1').askAndWait(['MSET', ...names.slice(0, 10).flatMap((name) => [name, 'lent'])]);
    const writes = watchWrites(t);
    const answers = names.map((name) => cluster.client('n2').send(['SET', name, 'new']));
    assert.deepEqual(new Set(awaitReplies(cluster, answers)), new Set(['+OK|']));
    assert.ok(writes().some((count) => count > 1) && writes().includes(1));
    assert.equal(cluster.client('n3').askAndWait(['MGET', ...names]), `*40|${bulk('new').repeat(40)}`);
    cluster.finish();
  });

  it('fail only where the size limit refuses them', () => {
    const { cluster, clients, leader } = begin({ sizeLimit: { bytesMax: 20_000, policy: 'noeviction' } });
    for (
      let index = 0;
      cluster.client(leader).askAndWait(['SET', `fill${index}`, 'v'.repeat(500)]) === '+OK|';
      index++
    )
      assert.ok(index < 1000);
    const answers = [
      clients[0]!.send(['SET', 'fill0', 'small']),
      clients[1]!.send(['SET', 'new', 'v'.repeat(1900)]),
    ];
    advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
    assert.equal(shown(answers[0]!), '+OK|');
    assert.match(shown(answers[1]!), /^-OOM/);
  });

  it('are answered when the node stops', () => {
    for (const isSent of [false, true]) {
      const { cluster, origin, clients, setAll } = begin();
      const answers = setAll('new');
      if (isSent) cluster.endIteration(origin);
      if (isSent) answers.push(clients[0]!.send('INCR {a}0'));
      cluster.node(origin).stop();
      const codes = answers.map((answer) => shown(answer).split(' ')[0]);
      assert.deepEqual(
        codes,
        isSent ? [...keys.map(() => '-UNKNOWN'), '-LOADING'] : keys.map(() => '-LOADING'),
      );
    }
  });
});
