/**
 * Publish and subscribe in a cluster moved by hand: who gets what, after every kind of trouble.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import {
  type Message,
  type Subscriber,
  TOPIC_CHANNEL,
  TOPIC_NODES,
  TOPIC_PATTERN,
  TOPIC_SHARD,
  type TopicKind,
  topicOfKey,
} from '../../../src/node/api/pubsub.ts';
import { applyRequest } from '../../../src/topology/changes.ts';
import { nodesWithMutant } from '../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions, pumpedMember } from '../../support/pumped-cluster.ts';

class Ear implements Subscriber {
  readonly heard: string[] = [];
  isSubscribed = false;

  take({ channel, payload }: Message): void {
    this.heard.push(`${channel}=${byteString(payload)}`);
  }
}

/** Begins a subscription; `isSubscribed` when it is answered. */
function begin(cluster: PumpedCluster, id: string, name: string, kind: TopicKind = TOPIC_CHANNEL): Ear {
  const ear = new Ear();
  cluster.node(id).pubsub.subscribe(kind, [name], ear, (error) => {
    assert.equal(error, undefined);
    assert.equal(ear.isSubscribed, false, 'answered once');
    ear.isSubscribed = true;
  });
  return ear;
}

function subscribe(cluster: PumpedCluster, id: string, name: string, kind?: TopicKind): Ear {
  const ear = begin(cluster, id, name, kind);
  cluster.pump();
  assert.equal(ear.isSubscribed, true);
  return ear;
}

/** Publishes, and gives the number of receivers once that is known. */
function tell(
  cluster: PumpedCluster,
  id: string,
  channel: string,
  text: string,
  kind: TopicKind = TOPIC_CHANNEL,
): { receivers: number | undefined } {
  const answer: { receivers: number | undefined } = { receivers: undefined };
  cluster.node(id).pubsub.publish(kind, channel, bytesOf(text), (error, receivers) => {
    assert.equal(error, undefined);
    assert.equal(answer.receivers, undefined, 'answered once');
    answer.receivers = receivers;
  });
  return answer;
}

function publish(
  cluster: PumpedCluster,
  id: string,
  channel: string,
  text: string,
  kind?: TopicKind,
): number {
  const answer = tell(cluster, id, channel, text, kind);
  cluster.pump();
  assert.notEqual(answer.receivers, undefined, 'PUBLISH is answered');
  return answer.receivers!;
}

describe('publish and subscribe', () => {
  it('brings a message from any node to all who want it, and to no other node', () => {
    const cluster = new PumpedCluster();
    const ears = [
      subscribe(cluster, 'n1', 'news'),
      subscribe(cluster, 'n1', 'n*s', TOPIC_PATTERN),
      subscribe(cluster, 'n2', 'news'),
    ];
    const shard = subscribe(cluster, 'n3', 'news', TOPIC_SHARD);
    for (const [at, id] of cluster.ids.entries()) {
      cluster.trace = [];
      assert.equal(publish(cluster, id, 'news', String(at)), 3);
      const others = ['n1', 'n2'].filter((other) => other !== id);
      assert.deepEqual(
        cluster.trace.filter((line) => line.endsWith('publish')),
        others.map((other) => `${id}>${other} publish`),
      );
    }
    for (const ear of ears) assert.deepEqual(ear.heard, ['news=0', 'news=1', 'news=2']);
    assert.deepEqual(shard.heard, []);
    assert.equal(publish(cluster, 'n1', 'news', 'x', TOPIC_SHARD), 1);
    assert.deepEqual(shard.heard, ['news=x']);
    cluster.finish();
  });

  it('sends nothing where nobody subscribed, or does not any more', () => {
    const cluster = new PumpedCluster();
    const ear = subscribe(cluster, 'n1', 'news');
    cluster.node('n1').pubsub.unsubscribe(TOPIC_CHANNEL, ['news'], ear);
    cluster.pump();
    cluster.trace = [];
    for (const id of cluster.ids) assert.equal(publish(cluster, id, 'news', 'x'), 0);
    assert.deepEqual(cluster.trace, []);
    assert.deepEqual([...cluster.node('n2').pubsub.names(TOPIC_CHANNEL)], []);
    cluster.finish();
  });

  it('counts and lists what is subscribed to in the whole cluster', () => {
    const cluster = new PumpedCluster();
    for (const id of ['n1', 'n1', 'n2']) subscribe(cluster, id, 'news');
    subscribe(cluster, 'n3', 'a*', TOPIC_PATTERN);
    const counts: number[] = [];
    for (const id of cluster.ids) {
      cluster.node(id).pubsub.count(TOPIC_CHANNEL, 'news', (count) => counts.push(count));
      assert.equal(cluster.node(id).pubsub.countAtLeast(TOPIC_CHANNEL, 'news'), id === 'n1' ? 3 : 2);
      assert.equal(cluster.node(id).pubsub.countAtLeast(TOPIC_CHANNEL, 'other'), 0);
      assert.deepEqual([...cluster.node(id).pubsub.names(TOPIC_CHANNEL)], ['news']);
      assert.deepEqual([...cluster.node(id).pubsub.names(TOPIC_PATTERN)], ['a*']);
    }
    cluster.pump();
    assert.deepEqual(counts, [3, 3, 3]);
    cluster.finish();
  });

  for (const bug of [undefined, 'subscription-answered-early']) {
    it(`answers a subscription when all nodes know of it${bug === undefined ? '' : ', which a bug shows'}`, async () => {
      const cluster = new PumpedCluster(await nodesWithMutant(bug));
      cluster.hold('n1', 'n3');
      const ear = begin(cluster, 'n1', 'news');
      cluster.pump();
      assert.equal(ear.isSubscribed, bug !== undefined, 'n3 does not know');
      // Whoever learned of the answer speaks up at n3.
      if (bug !== undefined) assert.equal(publish(cluster, 'n3', 'news', 'lost'), 0);
      cluster.release('n1', 'n3');
      cluster.pump();
      assert.equal(ear.isSubscribed, true);
      assert.equal(publish(cluster, 'n3', 'news', 'x'), 1);
      cluster.finish();
    });
  }

  it('waits neither for a dead node nor for one that falls silent', () => {
    const cluster = new PumpedCluster();
    const first = subscribe(cluster, 'n1', 'news');
    subscribe(cluster, 'n3', 'news');
    cluster.hold('n2', 'n3');
    cluster.hold('n3', 'n2');
    const silent = begin(cluster, 'n2', 'more');
    const answer = tell(cluster, 'n2', 'news', '1');
    cluster.pump();
    assert.deepEqual([silent.isSubscribed, answer.receivers], [false, undefined]);
    cluster.advance(2000);
    assert.deepEqual([silent.isSubscribed, answer.receivers], [true, 1]);
    cluster.releaseAll();
    cluster.pump();
    cluster.advance(3000);
    cluster.kill('n3');
    assert.equal(publish(cluster, 'n2', 'news', '2'), 1);
    subscribe(cluster, 'n1', 'other');
    assert.deepEqual(first.heard, ['news=1', 'news=2']);
    cluster.finish();
  });

  for (const bug of [undefined, 'subscriptions-not-resent', 'unknown-subscriptions-skipped']) {
    it(`reaches subscribers from a node that was started anew${bug === undefined ? '' : `, unless ${bug}`}`, async () => {
      const cluster = new PumpedCluster(await nodesWithMutant(bug));
      const ear = subscribe(cluster, 'n1', 'news');
      cluster.kill('n2');
      // What n1 has to tell comes late.
      cluster.hold('n1', 'n2');
      cluster.restart('n2');
      tell(cluster, 'n2', 'news', 'early');
      cluster.pump();
      assert.deepEqual(ear.heard, bug === 'unknown-subscriptions-skipped' ? [] : ['news=early']);
      cluster.releaseAll();
      cluster.advance(1000);
      ear.heard.length = 0;
      subscribe(cluster, 'n1', 'another');
      cluster.trace = [];
      assert.equal(publish(cluster, 'n2', 'news', 'late'), 1);
      assert.deepEqual(ear.heard, ['news=late']);
      // Of n1 it is known now what it wants.
      const isKnown = publish(cluster, 'n2', 'nobody', 'x') === 0 && cluster.trace.length === 2;
      assert.equal(isKnown, bug !== 'subscriptions-not-resent', cluster.trace.join(', '));
      cluster.finish();
    });
  }

  it('brings both sides up to date when a cut has healed', () => {
    const cluster = new PumpedCluster();
    const gone = subscribe(cluster, 'n1', 'old');
    cluster.isolate('n1');
    cluster.pump();
    const ear = subscribe(cluster, 'n1', 'new');
    cluster.node('n1').pubsub.unsubscribe(TOPIC_CHANNEL, ['old'], gone);
    assert.equal(publish(cluster, 'n2', 'new', 'lost'), 0);
    cluster.healAll();
    cluster.advance(2000);
    cluster.trace = [];
    assert.equal(publish(cluster, 'n2', 'new', 'x'), 1);
    assert.equal(publish(cluster, 'n3', 'old', 'x'), 0);
    assert.deepEqual(
      cluster.trace.filter((line) => line.endsWith('publish')),
      ['n2>n1 publish'],
    );
    assert.deepEqual(ear.heard, ['new=x']);
    cluster.finish();
  });

  it('tells again what was lost on its way', () => {
    const cluster = new PumpedCluster();
    cluster.hold('n1', 'n2');
    const ear = begin(cluster, 'n1', 'news');
    cluster.pump();
    cluster.drop('n1', 'n2');
    cluster.release('n1', 'n2');
    cluster.advance(1000);
    assert.equal(ear.isSubscribed, true);
    assert.equal(publish(cluster, 'n2', 'news', 'x'), 1);
    cluster.finish();
  });

  it('includes a node that joins', () => {
    const cluster = new PumpedCluster();
    const ear = subscribe(cluster, 'n1', 'news');
    const joining = applyRequest(
      cluster.node('n1').topology,
      { kind: 'join', member: pumpedMember('n4') },
      1,
      1000,
    );
    for (const id of cluster.ids) cluster.node(id).learnTopology(joining.topology);
    cluster.add('n4', joining.topology);
    cluster.advance(1000);
    assert.equal(publish(cluster, 'n4', 'news', 'x'), 1);
    const late = subscribe(cluster, 'n4', 'news');
    assert.equal(publish(cluster, 'n2', 'news', 'y'), 2);
    assert.deepEqual([ear.heard, late.heard], [['news=x', 'news=y'], ['news=y']]);
  });

  it('tells who waits for a key that it changed, once, from the node where its updates meet', () => {
    const cluster = new PumpedCluster();
    const ear = new Ear();
    const name = topicOfKey('queue');
    cluster.node('n2').pubsub.subscribe(TOPIC_NODES, [name], ear, () => {});
    cluster.pump();
    cluster.trace = [];
    for (const id of cluster.ids) {
      cluster.write(id, 'queue', id);
      cluster.write(id, 'other', id);
      cluster.pump();
    }
    assert.deepEqual(ear.heard, [`${name}=`, `${name}=`, `${name}=`]);
    const told = cluster.trace.filter((line) => line.endsWith('publish'));
    assert.equal(new Set(told).size, told.length === 0 ? 0 : 1, told.join());
    cluster.node('n2').pubsub.unsubscribe(TOPIC_NODES, [name], ear);
    cluster.pump();
    assert.ok(cluster.ids.every((id) => !cluster.node(id).pubsub.hasNodeTopics));
    cluster.finish();
  });

  it('hands over a flood in order, a part each turn', () => {
    const cluster = new PumpedCluster({ nodes: 2 } satisfies PumpedOptions);
    const ears = Array.from({ length: 1000 }, () => begin(cluster, 'n1', 'news'));
    cluster.pump();
    const answers = Array.from({ length: 100 }, (_, at) => tell(cluster, 'n1', 'news', String(at)));
    const heard = ears[0]!.heard.length;
    assert.ok(heard >= 10 && heard < 100, `${heard} were handed over at once`);
    cluster.pump();
    const expected = answers.map((_, at) => `news=${at}`);
    for (const ear of ears) assert.deepEqual(ear.heard, expected);
    for (const { receivers } of answers) assert.equal(receivers, 1000);
    cluster.finish();
  });
});
