/** Publish and subscribe in a pumped cluster: which subscribers receive a message, also after faults. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import {
  type Message,
  type Subscriber,
  TOPIC_CHANNEL,
  TOPIC_NODES,
  TOPIC_PATTERN,
  TOPIC_SHARD,
  type TopicKind,
  topicOfKey,
} from '../../../../src/node/api/pubsub.ts';
import { applyRequest } from '../../../../src/topology/changes.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions, pumpedMember } from '../../../support/pumped-cluster.ts';

class RecordingSubscriber implements Subscriber {
  readonly received: string[] = [];
  isSubscribed = false;

  take({ channel, payload }: Message): void {
    this.received.push(`${channel}=${byteString(payload)}`);
  }
}

/** Begins a subscription. `isSubscribed` becomes true when it is confirmed. */
function beginSubscribe(
  cluster: PumpedCluster,
  id: string,
  name: string,
  kind: TopicKind = TOPIC_CHANNEL,
): RecordingSubscriber {
  const subscriber = new RecordingSubscriber();
  cluster.node(id).pubsub.subscribe(kind, [name], subscriber, (error) => {
    assert.equal(error, undefined);
    assert.equal(subscriber.isSubscribed, false, 'answered once');
    subscriber.isSubscribed = true;
  });
  return subscriber;
}

function subscribe(cluster: PumpedCluster, id: string, name: string, kind?: TopicKind): RecordingSubscriber {
  const subscriber = beginSubscribe(cluster, id, name, kind);
  cluster.pump();
  assert.equal(subscriber.isSubscribed, true);
  return subscriber;
}

/** Begins a PUBLISH. `receivers` is set when it completes. */
function beginPublish(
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
  const answer = beginPublish(cluster, id, channel, text, kind);
  cluster.pump();
  assert.notEqual(answer.receivers, undefined, 'PUBLISH is answered');
  return answer.receivers!;
}

describe('publish and subscribe', () => {
  it('delivers a message from any node to all subscribers, and sends it to no other node', () => {
    const cluster = new PumpedCluster();
    const subscribers = [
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
    for (const subscriber of subscribers)
      assert.deepEqual(subscriber.received, ['news=0', 'news=1', 'news=2']);
    assert.deepEqual(shard.received, []);
    assert.equal(publish(cluster, 'n1', 'news', 'x', TOPIC_SHARD), 1);
    assert.deepEqual(shard.received, ['news=x']);
    cluster.finish();
  });

  it('sends no message for a channel without subscribers', () => {
    const cluster = new PumpedCluster();
    const subscriber = subscribe(cluster, 'n1', 'news');
    cluster.node('n1').pubsub.unsubscribe(TOPIC_CHANNEL, ['news'], subscriber);
    cluster.pump();
    cluster.trace = [];
    for (const id of cluster.ids) assert.equal(publish(cluster, id, 'news', 'x'), 0);
    assert.deepEqual(cluster.trace, []);
    assert.deepEqual([...cluster.node('n2').pubsub.names(TOPIC_CHANNEL)], []);
    cluster.finish();
  });

  it('counts and lists the subscriptions of the whole cluster', () => {
    const cluster = new PumpedCluster();
    for (const id of ['n1', 'n1', 'n2']) subscribe(cluster, id, 'news');
    subscribe(cluster, 'n3', 'a*', TOPIC_PATTERN);
    const counts: number[] = [];
    for (const id of cluster.ids) {
      cluster.node(id).pubsub.count(TOPIC_CHANNEL, 'news', (count) => counts.push(count));
      assert.equal(cluster.node(id).pubsub.countAnnounced(TOPIC_CHANNEL, 'news'), 3);
      assert.equal(cluster.node(id).pubsub.countAnnounced(TOPIC_CHANNEL, 'other'), 0);
      assert.deepEqual([...cluster.node(id).pubsub.names(TOPIC_CHANNEL)], ['news']);
      assert.deepEqual([...cluster.node(id).pubsub.names(TOPIC_PATTERN)], ['a*']);
    }
    cluster.pump();
    assert.deepEqual(counts, [3, 3, 3]);
    cluster.finish();
  });

  for (const mutant of [undefined, 'subscription-answered-early']) {
    it(`${mutant === undefined ? 'confirms a subscription only when' : `mutant ${mutant}: confirms a subscription before`} all nodes know of it`, async () => {
      const cluster = new PumpedCluster(await nodesWithMutant(mutant));
      cluster.hold('n1', 'n3');
      const subscriber = beginSubscribe(cluster, 'n1', 'news');
      cluster.pump();
      assert.equal(subscriber.isSubscribed, mutant !== undefined, 'n3 does not know the subscription');
      // A client that saw the confirmation publishes at n3.
      if (mutant !== undefined) assert.equal(publish(cluster, 'n3', 'news', 'lost'), 0);
      cluster.release('n1', 'n3');
      cluster.pump();
      assert.equal(subscriber.isSubscribed, true);
      assert.equal(publish(cluster, 'n3', 'news', 'x'), 1);
      cluster.finish();
    });
  }

  it('waits neither for a dead node nor for one that has become silent', () => {
    const cluster = new PumpedCluster();
    cluster.disableDetours();
    const first = subscribe(cluster, 'n1', 'news');
    subscribe(cluster, 'n3', 'news');
    cluster.hold('n2', 'n3');
    cluster.hold('n3', 'n2');
    const silent = beginSubscribe(cluster, 'n2', 'more');
    const answer = beginPublish(cluster, 'n2', 'news', '1');
    cluster.pump();
    assert.deepEqual([silent.isSubscribed, answer.receivers], [false, undefined]);
    cluster.advance(2000);
    // n3 counts as slow before it counts as down, and has announced a subscriber.
    assert.deepEqual([silent.isSubscribed, answer.receivers], [true, 2]);
    cluster.releaseAll();
    cluster.pump();
    cluster.advance(3000);
    cluster.kill('n3');
    assert.equal(publish(cluster, 'n2', 'news', '2'), 1);
    subscribe(cluster, 'n1', 'other');
    assert.deepEqual(first.received, ['news=1', 'news=2']);
    cluster.finish();
  });

  for (const mutant of [undefined, 'subscriptions-not-resent', 'unknown-subscriptions-skipped']) {
    it(`reaches subscribers from a node that has restarted${mutant === undefined ? '' : `, unless ${mutant}`}`, async () => {
      const cluster = new PumpedCluster(await nodesWithMutant(mutant));
      const subscriber = subscribe(cluster, 'n1', 'news');
      cluster.kill('n2');
      // The subscriptions of n1 arrive late.
      cluster.hold('n1', 'n2');
      cluster.restart('n2');
      beginPublish(cluster, 'n2', 'news', 'early');
      cluster.pump();
      assert.deepEqual(subscriber.received, mutant === 'unknown-subscriptions-skipped' ? [] : ['news=early']);
      cluster.releaseAll();
      cluster.advance(1000);
      subscriber.received.length = 0;
      subscribe(cluster, 'n1', 'another');
      cluster.trace = [];
      assert.equal(publish(cluster, 'n2', 'news', 'late'), 1);
      assert.deepEqual(subscriber.received, ['news=late']);
      // n2 now knows the subscriptions of n1.
      const isKnown = publish(cluster, 'n2', 'nobody', 'x') === 0 && cluster.trace.length === 2;
      assert.equal(isKnown, mutant !== 'subscriptions-not-resent', cluster.trace.join(', '));
      cluster.finish();
    });
  }

  it('exchanges subscriptions when a network partition heals', () => {
    const cluster = new PumpedCluster();
    const gone = subscribe(cluster, 'n1', 'old');
    cluster.isolate('n1');
    cluster.pump();
    const subscriber = subscribe(cluster, 'n1', 'new');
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
    assert.deepEqual(subscriber.received, ['new=x']);
    cluster.finish();
  });

  it('resends a subscription that was lost', () => {
    const cluster = new PumpedCluster();
    cluster.hold('n1', 'n2');
    const subscriber = beginSubscribe(cluster, 'n1', 'news');
    cluster.pump();
    cluster.drop('n1', 'n2');
    cluster.release('n1', 'n2');
    cluster.advance(1000);
    assert.equal(subscriber.isSubscribed, true);
    assert.equal(publish(cluster, 'n2', 'news', 'x'), 1);
    cluster.finish();
  });

  it('includes a node that joins', () => {
    const cluster = new PumpedCluster();
    const subscriber = subscribe(cluster, 'n1', 'news');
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
    assert.deepEqual([subscriber.received, late.received], [['news=x', 'news=y'], ['news=y']]);
  });

  it('notifies a waiter once for each change of its key, always from the same node', () => {
    const cluster = new PumpedCluster();
    const subscriber = new RecordingSubscriber();
    const name = topicOfKey('queue');
    cluster.node('n2').pubsub.subscribe(TOPIC_NODES, [name], subscriber, () => {});
    cluster.pump();
    cluster.trace = [];
    for (const id of cluster.ids) {
      cluster.write(id, 'queue', id);
      cluster.write(id, 'other', id);
      cluster.pump();
    }
    assert.deepEqual(subscriber.received, [`${name}=`, `${name}=`, `${name}=`]);
    const sent = cluster.trace.filter((line) => line.endsWith('publish'));
    assert.equal(new Set(sent).size, sent.length === 0 ? 0 : 1, sent.join());
    cluster.node('n2').pubsub.unsubscribe(TOPIC_NODES, [name], subscriber);
    cluster.pump();
    assert.ok(cluster.ids.every((id) => !cluster.node(id).pubsub.hasNodeTopics));
    cluster.finish();
  });

  it('delivers a burst in order, spread over several event-loop iterations', () => {
    const cluster = new PumpedCluster({ nodes: 2 } satisfies PumpedOptions);
    const subscribers = Array.from({ length: 1000 }, () => beginSubscribe(cluster, 'n1', 'news'));
    cluster.pump();
    const answers = Array.from({ length: 100 }, (_, at) => beginPublish(cluster, 'n1', 'news', String(at)));
    const received = subscribers[0]!.received.length;
    assert.ok(received >= 10 && received < 100, `${received} were delivered at once`);
    cluster.pump();
    const expected = answers.map((_, at) => `news=${at}`);
    for (const subscriber of subscribers) assert.deepEqual(subscriber.received, expected);
    for (const { receivers } of answers) assert.equal(receivers, 1000);
    cluster.finish();
  });
});
