/** PUBLISH and PUBSUB count the subscribers of a member that they do not wait for. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { Message, type Subscriber, TOPIC_CHANNEL } from '../../../../src/node/api/pubsub.ts';
import { HELD_BYTES_MAX, HeldMessages } from '../../../../src/node/services/pubsub/held-messages.ts';
import { GrayCluster } from '../../../support/gray-cluster.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { awaitReply, CommandCluster, PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

/** n1 has three subscribers of `news`, and then becomes slow. The publisher at n2 may not wait for it. */
function begin(previousMember?: string) {
  const cluster = new GrayCluster({ nodes: 5, partitionCount: 8, updates: OPERATIONS });
  if (previousMember !== undefined) {
    cluster.previousMembers.add(previousMember);
    cluster.isolate(previousMember);
    cluster.healAll();
  }
  cluster.advance(1000, 50);
  const clients = [0, 1, 2].map(() => new PumpedClient(cluster, 'n1'));
  for (const client of clients) client.ask('SUBSCRIBE news');
  cluster.impair('n1', 'slow links', 300);
  cluster.advance(3000, 50);
  const publisher = new PumpedClient(cluster, 'n2');
  const askWithin = (msMax: number, command: string, client = publisher): string =>
    awaitReply(cluster, client.send(command), msMax);
  return { cluster, clients, askWithin };
}

describe('a member that lags by more than SUBSCRIBE waits', () => {
  it('still sends its messages to a new subscriber, and counts it', () => {
    const cluster = new GrayCluster({ nodes: 3, partitionCount: 8, updates: OPERATIONS }).settled(1000, 50);
    cluster.impair('n1', 'slow links', 1300);
    cluster.advance(6000, 50);
    const subscriber = new PumpedClient(cluster, 'n3');
    subscriber.askAndWait('SUBSCRIBE late');
    assert.equal(new PumpedClient(cluster, 'n1').askAndWait('PUBLISH late x'), ':1|');
    assert.equal(subscriber.client.messages.length, 1);
  });
});

describe('the subscribers of a slow member', () => {
  it('are counted without waiting for it, from each reply on', () => {
    const { cluster, clients, askWithin } = begin();
    const [first, second, third] = clients;
    const expectCount = (count: number): void => assert.equal(askWithin(100, 'PUBLISH news x'), `:${count}|`);
    expectCount(3);
    for (const [client, command, count] of [
      [new PumpedClient(cluster, 'n1'), 'SUBSCRIBE news', 4],
      [first, 'SUBSCRIBE news', 4],
      [first, 'PSUBSCRIBE n* *s other*', 6],
      [second, 'PSUBSCRIBE n*', 7],
      [second, 'SSUBSCRIBE news', 7],
      [third, 'UNSUBSCRIBE news', 6],
      [first, 'PUNSUBSCRIBE', 4],
      [second, 'RESET', 2],
    ] as const) {
      assert.doesNotMatch(askWithin(2000, command, client), /^-/);
      expectCount(count);
    }
    first!.client.session.end();
    cluster.advance(400, 50);
    expectCount(1);
  });

  it('are counted and listed by PUBSUB and SPUBLISH', () => {
    const { cluster, clients, askWithin } = begin();
    assert.equal(askWithin(100, 'PUBSUB NUMSUB news'), '*2|$4|news|:3|');
    assert.equal(askWithin(2000, "EVAL return(redis.call('PUBSUB','NUMSUB','news')[2]) 0"), ':3|');
    for (const client of clients.slice(1)) askWithin(2000, 'SSUBSCRIBE s', client);
    askWithin(2000, 'PSUBSCRIBE a b', clients[0]);
    assert.equal(askWithin(100, 'SPUBLISH s x'), ':2|');
    const shardCounts = cluster.ids
      .slice(1)
      .map((id) => askWithin(100, 'PUBSUB SHARDNUMSUB s', new PumpedClient(cluster, id)));
    assert.deepEqual(
      shardCounts.filter((reply) => !reply.endsWith(':0|')),
      ['*2|$1|s|:2|'],
    );
    for (const [query, before, command, after] of [
      ['PUBSUB CHANNELS', '*1|$4|news|', 'UNSUBSCRIBE', '*0|'],
      ['PUBSUB SHARDCHANNELS', '*1|$1|s|', 'SUNSUBSCRIBE s', '*0|'],
      ['PUBSUB NUMPAT', ':2|', 'PUNSUBSCRIBE a', ':1|'],
    ] as const) {
      assert.equal(askWithin(0, query), before);
      for (const client of clients.toReversed()) askWithin(2000, command, client);
      assert.equal(askWithin(0, query), after);
    }
  });

  it('count as one if it runs the previous release', () => {
    const { clients, askWithin } = begin('n1');
    assert.equal(askWithin(100, 'PUBLISH news x'), ':1|');
    for (const client of clients) askWithin(2000, 'UNSUBSCRIBE', client);
    assert.equal(askWithin(2000, 'PUBLISH other x'), ':0|');
  });

  it('are counted after it has become silent, and not after it has died', () => {
    const cluster = new PumpedCluster().settled(1000, 50);
    const clients = [0, 1].map(() => new PumpedClient(cluster, 'n1'));
    for (const client of clients) client.ask('SUBSCRIBE news');
    for (const id of ['n2', 'n3']) cluster.hold('n1', id);
    const publisher = new PumpedClient(cluster, 'n2');
    for (let step = 0; step < 12; step++) {
      assert.equal(publisher.askAndWait('PUBLISH news x'), ':2|');
      assert.equal(publisher.ask('PUBSUB CHANNELS'), '*1|$4|news|');
      cluster.advance(100, 50);
    }
    cluster.kill('n1');
    assert.equal(publisher.ask('PUBLISH news x'), ':0|');
    assert.equal(publisher.ask('PUBSUB CHANNELS'), '*0|');
  });
});

describe('a member that stalls', () => {
  it('delays both steps of a SUBSCRIBE by one second in all, and a pipeline of UNSUBSCRIBE by two', () => {
    const { cluster, askWithin } = begin();
    cluster.recover('n1');
    cluster.impair('n1', 'slow links', 900);
    cluster.advance(3000, 50);
    const client = new PumpedClient(cluster, 'n3');
    askWithin(1100, 'SUBSCRIBE a b c d', client);
    const answers = ['a', 'b', 'c', 'd'].map((name) => client.send(`UNSUBSCRIBE ${name}`));
    advanceUntil(cluster, () => !answers[3]!.pending, 2100);
    assert.deepEqual(
      answers.map((answer) => shown(answer).slice(-3)),
      [':3|', ':2|', ':1|', ':0|'],
    );
    assert.equal(askWithin(0, 'PUBSUB CHANNELS'), '*1|$4|news|');
  });
});

describe('a subscription that is not answered yet', () => {
  /** n2 knows of a second subscription to `news` at n1, which waits for n3. */
  function beginSecond() {
    const cluster = new PumpedCluster().settled(1000, 50);
    const { pubsub } = cluster.node('n1');
    const events: string[] = [];
    const subscriber: Subscriber = { take: ({ payload }) => events.push(byteString(payload.subarray(0, 8))) };
    pubsub.subscribe(TOPIC_CHANNEL, ['news'], { take: () => {} }, assert.ifError);
    cluster.pump();
    cluster.hold('n3', 'n1');
    pubsub.subscribe(TOPIC_CHANNEL, ['news'], subscriber, () => events.push('subscribed'));
    cluster.pump();
    const publish = (payload: Uint8Array): void => {
      cluster.node('n2').pubsub.publish(TOPIC_CHANNEL, 'news', payload, assert.ifError);
      cluster.pump();
    };
    const counted = (): number => cluster.node('n2').pubsub.countAnnounced(TOPIC_CHANNEL, 'news');
    return { cluster, pubsub, subscriber, events, publish, counted };
  }

  it('gets the messages for which it was counted, after its answer and until that of its end', () => {
    const { cluster, pubsub, subscriber, events, publish, counted } = beginSecond();
    assert.equal(counted(), 2);
    publish(bytesOf('1'));
    publish(bytesOf('2'));
    assert.deepEqual<string[]>(events, []);
    cluster.releaseAll();
    cluster.pump();
    cluster.hold('n1', 'n2');
    pubsub.unsubscribe(TOPIC_CHANNEL, ['news'], subscriber, () => events.push('unsubscribed'));
    assert.equal(counted(), 2);
    publish(bytesOf('3'));
    cluster.releaseAll();
    cluster.pump();
    assert.equal(counted(), 1);
    publish(bytesOf('4'));
    assert.deepEqual(events, ['subscribed', '1', '2', '3', 'unsubscribed']);
  });

  it('is not counted while a node does not know its name', () => {
    const { cluster, pubsub, subscriber } = beginSecond();
    pubsub.subscribe(TOPIC_CHANNEL, ['new'], subscriber, assert.ifError);
    cluster.pump();
    assert.equal(cluster.node('n2').pubsub.countAnnounced(TOPIC_CHANNEL, 'new'), 0);
    assert.deepEqual([...cluster.node('n2').pubsub.names(TOPIC_CHANNEL)], ['news']);
  });

  it('is answered early once too many bytes are held', () => {
    const { events, publish } = beginSecond();
    const payload = new Uint8Array(HELD_BYTES_MAX / 8);
    for (let i = 0; i < 7; i++) publish(payload);
    assert.equal(events.length, 0);
    publish(payload);
    assert.deepEqual([events[0], events.length], ['subscribed', 9]);
  });

  it('shares the held messages with the others, and frees them with the last', () => {
    const held = new HeldMessages();
    const subscribers = [{ take: assert.ifError }, { take: assert.ifError }];
    const message = new Message(TOPIC_CHANNEL, 'c', 'c', new Uint8Array(HELD_BYTES_MAX * 0.75));
    for (const subscriber of subscribers) held.begin(subscriber);
    const isFull = [0, 1].map(() => {
      held.deliver(new Set(subscribers), message);
      return held.isFull;
    });
    for (const subscriber of subscribers) {
      held.end(
        subscriber,
        () => {},
        () => {},
      );
      isFull.push(held.isFull);
    }
    assert.deepEqual(isFull, [false, true, true, false]);
  });
});

describe('an UNSUBSCRIBE in a transaction', () => {
  for (const [protocol, before, queued] of [
    ['RESP2', [], ['SUBSCRIBE news']],
    ['RESP3', ['HELLO 3', 'SUBSCRIBE news'], []],
  ] as const) {
    it(`waits for the peers, and is followed by no message from that time, in ${protocol}`, () => {
      const cluster = new CommandCluster().settled(1000, 50);
      new PumpedClient(cluster, 'n1').ask('SUBSCRIBE news');
      const client = new PumpedClient(cluster, 'n1');
      for (const line of before) client.ask(line);
      const exec = client.send('MULTI', ...queued, 'UNSUBSCRIBE news', 'EXEC');
      const { pubsub } = cluster.node('n1');
      // Let all but the last announcement be acknowledged.
      if (queued.length > 0) {
        const unsubscribe = pubsub.unsubscribe.bind(pubsub);
        pubsub.unsubscribe = (...args) => {
          cluster.hold('n3', 'n1');
          unsubscribe(...args);
        };
      } else cluster.hold('n3', 'n1');
      cluster.pump();
      assert.equal(new PumpedClient(cluster, 'n2').ask('PUBLISH news x'), ':1|');
      assert.ok(exec.pending);
      cluster.releaseAll();
      cluster.pump();
      assert.match(shown(exec), /unsubscribe\|\$4\|news\|:0\|$/);
      assert.deepEqual(client.client.messages, []);
    });
  }

  it('is followed by no earlier message either, if a RESP2 client leaves subscribed mode', () => {
    const cluster = new CommandCluster().settled(1000, 50);
    const client = cluster.client('n1');
    const { pubsub } = cluster.node('n1');
    const unsubscribe = pubsub.unsubscribe.bind(pubsub);
    pubsub.unsubscribe = (...args) => {
      pubsub.unsubscribe = unsubscribe;
      cluster.hold('n3', 'n1');
      unsubscribe(...args);
    };
    const exec = client.send('MULTI', 'SUBSCRIBE a', 'PSUBSCRIBE p*', 'UNSUBSCRIBE', 'PUNSUBSCRIBE', 'EXEC');
    cluster.pump();
    // The pattern is still subscribed while UNSUBSCRIBE waits for n3.
    assert.equal(cluster.client('n2').ask('PUBLISH p1 x'), ':1|');
    cluster.releaseAll();
    cluster.pump();
    assert.match(shown(exec), /punsubscribe\|\$2\|p\*\|:0\|$/);
    assert.deepEqual(client.client.messages, []);
  });
});

describe('announcements', () => {
  it('are not acknowledged after a gap until the full set has arrived', () => {
    const cluster = new PumpedCluster().settled(1000, 50);
    const { pubsub } = cluster.node('n1');
    const counts: number[] = [];
    const subscriber = { take: () => {} };
    pubsub.subscribe(TOPIC_CHANNEL, ['a'], { take: () => {} }, assert.ifError);
    cluster.pump();
    cluster.hold('n1', 'n2');
    pubsub.subscribe(TOPIC_CHANNEL, ['a'], subscriber, () => {
      counts.push(cluster.node('n2').pubsub.countAnnounced(TOPIC_CHANNEL, 'a'));
    });
    cluster.pump();
    cluster.dropWithGap('n1', 'n2');
    cluster.releaseAll();
    pubsub.subscribe(TOPIC_CHANNEL, ['b'], subscriber, assert.ifError);
    cluster.pump();
    assert.deepEqual(counts, [2]);
  });

  it('of 100,000 subscribers that come or go together have one entry', () => {
    const cluster = new PumpedCluster().settled(1000, 50);
    const { pubsub } = cluster.node('n1');
    const subscribers = Array.from({ length: 100_000 }, () => ({ take: () => {} }));
    let bytes = 0;
    let answers = 0;
    cluster.watch = (_from, _to, frame) => {
      bytes += frame.length;
    };
    for (const each of subscribers) pubsub.subscribe(TOPIC_CHANNEL, ['news'], each, () => answers++);
    cluster.pump();
    assert.equal(cluster.node('n2').pubsub.countAnnounced(TOPIC_CHANNEL, 'news'), 100_000);
    for (const each of subscribers) pubsub.unsubscribe(TOPIC_CHANNEL, ['news'], each, () => answers++);
    cluster.pump();
    assert.equal(answers, 200_000);
    assert.ok(bytes < 1000, `${bytes} bytes`);
  });
});
