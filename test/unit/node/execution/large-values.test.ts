/** Flow control for large values: in the node's queue, and in a connection's pipeline. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ConnectionOrder } from '../../../../src/node/api/connection-order.ts';
import { LARGE_BYTES } from '../../../../src/node/api/large-values.ts';
import { policyFor } from '../../../../src/policy/policy.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { fakeServer, showReply } from '../../../support/fake-server.ts';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';

const large = 'x'.repeat(LARGE_BYTES + 1);

describe('large requests', () => {
  it('run one at a time, and are overtaken only by small requests for other keys', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    const calls = [
      cluster.write('n1', 'a', large),
      cluster.write('n1', 'b', large),
      cluster.write('n1', 'b', 'later'),
      cluster.write('n1', 'c', 'small'),
    ];
    cluster.endIteration('n1');
    const isStored = (key: string): boolean => cluster.stored('n1', key) !== undefined;
    assert.deepEqual(['a', 'b', 'c'].map(isStored), [true, false, true]);
    cluster.pump();
    for (const call of calls) assert.deepEqual([call.isDone, call.error], [true, undefined]);
    assert.equal(cluster.mustRead('n2', 'b'), 'later');
    cluster.finish();
  });

  it('enter the log one at a time, and are overtaken only by small requests of other connections', () => {
    const cluster = new PumpedCluster();
    cluster.mustWrite('n1', 'first', 'v');
    const options = { order: new ConnectionOrder() };
    const calls = [
      cluster.write('n1', 'a', large),
      cluster.write('n1', 'b', large, options),
      cluster.write('n1', 'b', 'later', options),
      cluster.write('n1', 'c', 'small'),
    ];
    cluster.endIteration('n1');
    const isLogged = (key: string): boolean => cluster.node('n1').groups.unapplied.includes(rowKeyOf(key));
    assert.deepEqual(['a', 'b', 'c'].map(isLogged), [true, false, true]);
    cluster.pump();
    for (const call of calls) assert.deepEqual([call.isDone, call.error], [true, undefined]);
    assert.equal(cluster.mustRead('n2', 'b'), 'later');
    cluster.finish();
  });

  it('fail without effect if their own timeout passes in the queue, or the node stops', () => {
    const cluster = new PumpedCluster();
    cluster.write('n1', 'a', large);
    const timed = cluster.write('n1', 'b', large, { timeoutMs: 5 });
    const stopped = cluster.write('n1', 'c', large);
    const { clock, node } = cluster.machine('n1');
    clock.monotonicMs += 5;
    node.tick();
    assert.deepEqual(
      [timed.error?.code, timed.error?.outcome, stopped.isDone],
      ['overloaded', 'fail', false],
    );
    node.stop();
    assert.equal(stopped.error?.outcome, 'fail');
    cluster.pump();
    for (const key of ['b', 'c']) assert.equal(cluster.stored('n2', key), undefined);
  });

  it('get time for their transfer beyond the request timeout', () => {
    const cluster = new PumpedCluster({ limits: { requestTimeoutMs: 100 } });
    for (const peer of ['n2', 'n3']) cluster.hold('n1', peer);
    const [small, big] = [cluster.write('n1', 'a', 'v'), cluster.write('n1', 'b', large)];
    cluster.advance(130);
    assert.deepEqual([small.error?.code, big.isDone], ['deadline-exceeded', false]);
    cluster.releaseAll();
    cluster.pump();
    assert.deepEqual([big.isDone, big.error], [true, undefined]);
    cluster.finish();
  });

  it('do not split a local MGET, which must be a snapshot', () => {
    const cluster = new CommandCluster({ policy: policyFor('PA/EL', 3) });
    const { client } = fakeServer(cluster.node('n1'));
    const keys = ['{t}a', '{t}b'];
    const other = fakeServer(cluster.node('n1')).client;
    const mset = (value: string): unknown => other.send(['mset', ...keys.flatMap((key) => [key, value])]);
    mset(large);
    cluster.pump();
    const read = client.send(['mget', ...keys]);
    mset('small');
    cluster.pump();
    const [first, second] = read.reply as Uint8Array[];
    assert.equal(first!.length, second!.length);
    cluster.finish();
  });
});

describe('a pipeline of reads', () => {
  const keys = Array.from({ length: 12 }, (_, at) => `k${at}`);

  for (const [nodes, origin] of [
    [5, 'n1'],
    [3, 'n1'],
    [3, 'n2'],
    [3, 'n3'],
  ] as const)
    it(`gets large values of logged keys at ${origin} of ${nodes} nodes in order, and only as its client reads`, () => {
      const cluster = new CommandCluster({ nodes }).settled(200);
      for (const key of keys) cluster.mustWrite('n2', key, large);
      const client = cluster.client(origin);
      const answers = client.sendChunk(keys.map((key) => `get ${key}`));
      answers.push(client.send('set k11 later'));
      const answered = (): number => answers.filter(({ pending }) => !pending).length;
      let room = 3;
      client.client.session.link.hasRoom = () => answered() < room;
      // Each wait exceeds the timeout of a request.
      for (; room <= keys.length; room += 3) {
        cluster.advance(3000, 50);
        assert.equal(answered(), room);
      }
      cluster.advance(100);
      assert.deepEqual(
        answers.map(({ reply }) => (reply instanceof Uint8Array ? reply.length : showReply(reply!))),
        [...keys.map(() => large.length), '+OK|'],
      );
      cluster.finish();
    });

  it('fetches large rows of leaderless keys, local or forwarded, in order and only as its client reads', () => {
    const cluster = new PumpedCluster({ nodes: 5, policy: policyFor('PA/EL', 3) });
    for (const key of keys) cluster.mustWrite('n2', key, large);
    const { client } = fakeServer(cluster.node('n1'));
    let resume: (() => void) | undefined;
    Object.assign(client.session.link, { whenWritable: (callback: () => void) => (resume = callback) });
    const reads = keys.map((key) => client.send(['get', key]));
    const write = client.send(['set', 'k11', 'later']);
    for (let done = 0; done < keys.length;) {
      cluster.pump();
      const answered = reads.filter(({ pending }) => !pending);
      // The deferred read, and the one that then starts alone.
      assert.ok(answered.length > done && answered.length <= done + 2, `${answered.length} after ${done}`);
      done = answered.length;
      for (const { reply } of reads.slice(0, done)) assert.equal((reply as Uint8Array).length, large.length);
      const next = resume;
      resume = undefined;
      next?.();
    }
    assert.equal(showReply(write.reply!), '+OK|');
    cluster.finish();
  });
});
