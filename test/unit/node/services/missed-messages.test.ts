/** A subscriber gets every message of its channels, or learns that it may have missed one. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ByteWriter, bytesOf } from '../../../../src/base/bytes.ts';
import { EVENTS_METADATA_KEY } from '../../../../src/node/api/events.ts';
import {
  TOPIC_CHANNEL,
  TOPIC_PATTERN,
  TOPIC_SHARD,
  type TopicKind,
} from '../../../../src/node/api/pubsub.ts';
import {
  MISSED_BYTES_MAX,
  MissedMessages,
  UNCONFIRMED_MAX,
} from '../../../../src/node/services/pubsub/missed-messages.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { CommandCluster, PumpedClient } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';

/** The subscribers are at `n1`, and the publisher at `n2`. `heal` returns the names of the subscriptions that were told. */
function start() {
  const cluster = new PumpedCluster().settled(1000);
  const missed: Set<string> = new Set();
  const subscribe = (name: string, kind: TopicKind = TOPIC_CHANNEL): void => {
    const subscriber = { take: () => {}, onMissed: () => missed.add(name) };
    cluster.node('n1').pubsub.subscribe(kind, [name], subscriber, assert.ifError);
    cluster.pump();
  };
  const publish = (channel: string, kind: TopicKind = TOPIC_CHANNEL): void =>
    cluster.node('n2').pubsub.publish(kind, channel, bytesOf('x'), () => {});
  subscribe('news');
  subscribe('n*', TOPIC_PATTERN);
  subscribe('shard', TOPIC_SHARD);
  subscribe('quiet');
  const cut = (): void => {
    cluster.isolate('n1');
    cluster.advance(100);
  };
  const heal = (): string[] => {
    cluster.healAll();
    cluster.advance(5000, 50);
    return [...missed].sort();
  };
  return { cluster, subscribe, publish, cut, heal };
}

describe('a subscriber', () => {
  it('is told after a network partition if a message on its channel was published meanwhile', () => {
    const { subscribe, publish, cut, heal } = start();
    cut();
    subscribe('new');
    publish('new');
    publish('news');
    publish('shard', TOPIC_SHARD);
    assert.deepEqual(heal(), ['n*', 'new', 'news', 'shard']);
  });

  it('is told of a message that was in flight, and not of one that has arrived', () => {
    const { cluster, publish, cut, heal } = start();
    publish('quiet');
    cluster.pump();
    cluster.hold('n2', 'n1');
    publish('news');
    cluster.pump();
    cluster.drop('n2', 'n1');
    cut();
    cluster.releaseAll();
    assert.deepEqual(heal(), ['n*', 'news']);
  });

  it('is not told if the messages were only late, or their node has died', () => {
    const { cluster, publish, heal } = start();
    cluster.hold('n2', 'n1');
    publish('news');
    cluster.advance(2500, 50);
    cluster.releaseAll();
    cluster.advance(100);
    cluster.kill('n2');
    cluster.advance(6000, 50);
    cluster.restart('n2');
    assert.deepEqual(heal(), []);
  });

  it('is not told of messages from before its subscription at a restarted node', () => {
    const { cluster, subscribe, publish, heal } = start();
    cluster.kill('n1');
    cluster.advance(6000, 50);
    publish('news');
    cluster.restart('n1');
    cluster.pump();
    subscribe('news');
    assert.deepEqual(heal(), []);
  });

  it('of another channel is not told of a burst of messages that are only late', () => {
    const cluster = new PumpedCluster({ nodes: 3, sites: ['a', 'b', 'c'] }).settled(1000);
    const missed: string[] = [];
    for (const name of ['busy', 'quiet']) {
      const subscriber = { take: () => {}, onMissed: () => missed.push(name) };
      cluster.node('n1').pubsub.subscribe(TOPIC_CHANNEL, [name], subscriber, assert.ifError);
    }
    cluster.pump();
    for (let i = 0; i <= UNCONFIRMED_MAX; i++)
      cluster.node('n2').pubsub.publish(TOPIC_CHANNEL, 'busy', bytesOf('x'), assert.ifError);
    cluster.advance(100);
    assert.deepEqual(missed, ['busy']);
  });

  it('keeps its connection for the repetition of an `expired` event that was lost in flight', (t) => {
    const cluster = new CommandCluster();
    // A detour would carry the frame again.
    cluster.disableDetours();
    cluster.advance(1000);
    cluster.node('n1').setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf('Ex')]]), assert.ifError);
    const { client } = new PumpedClient(cluster, 'n1');
    client.send(['SUBSCRIBE', '__keyevent@0__:expired']);
    new PumpedClient(cluster, 'n2').askAndWait(`SET ${cluster.keyOf('n2')} 1 PX 500`);
    const { pubsub } = cluster.node('n2');
    const publish = pubsub.publish.bind(pubsub);
    const holdEvent: typeof publish = (...args) => {
      cluster.hold('n2', 'n1');
      publish(...args);
    };
    t.mock.method(pubsub, 'publish', holdEvent, { times: 1 });
    advanceUntil(cluster, () => cluster.isHeld('n2', 'n1'));
    cluster.cut('n2', 'n1');
    cluster.healAll();
    cluster.releaseAll();
    cluster.advance(8000, 50);
    assert.deepEqual(client.closes, []);
    assert.match(client.messages.join(), /message.*key-/);
  });

  it('of the Redis protocol is told by the end of its connection', () => {
    const { cluster, publish, cut, heal } = start();
    const clients = ['news', 'quiet'].map((channel) => {
      const client = new PumpedClient(cluster, 'n1');
      client.askAndWait(`SUBSCRIBE ${channel}`);
      return client.client;
    });
    cut();
    publish('news');
    heal();
    assert.deepEqual(
      clients.map(({ closes }) => closes.length > 0),
      [true, false],
    );
  });

  for (const [excess, expected] of [
    [0, []],
    [1, ['n*', 'news', 'quiet', 'shard']],
  ] as const) {
    it(`of another channel is told only beyond the limit on names (${excess} bytes more)`, () => {
      const { publish, cut, heal } = start();
      cut();
      publish('a'.repeat(MISSED_BYTES_MAX / 2 - 1));
      publish('b'.repeat(MISSED_BYTES_MAX / 2 - 1 + excess));
      assert.deepEqual(heal(), expected);
    });
  }
});

describe('a notice of missed messages', () => {
  it('is sent again until it is confirmed', () => {
    const missed = new MissedMessages();
    missed.notSent(TOPIC_CHANNEL, 'news');
    for (const isConfirmed of [false, true]) {
      missed.writeNotices(new ByteWriter(64), () => 7);
      if (isConfirmed) missed.confirmed(7);
      missed.framesLost();
      assert.equal(missed.hasNotices, !isConfirmed);
    }
  });

  it('is due once too many messages are unconfirmed', () => {
    const missed = new MissedMessages();
    for (let id = 0; id < UNCONFIRMED_MAX; id++) missed.sent(id, TOPIC_CHANNEL, 'news');
    assert.equal(missed.hasNotices, false);
    missed.sent(UNCONFIRMED_MAX, TOPIC_CHANNEL, 'news');
    assert.equal(missed.hasNotices, true);
  });
});
