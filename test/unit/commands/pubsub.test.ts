import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { closeMovedSubscribers } from '../../../src/commands/pubsub/moved-subscribers.ts';
import { slotOf } from '../../../src/ring/slots.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer, showReply } from '../../support/fake-server.ts';

const allowedCommands =
  '(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context|';

function setUp(): { publisher: FakeClient; subscriber: FakeClient } {
  const { dispatcher, serverContext, client } = fakeServer(new FakeNode());
  return { publisher: client, subscriber: new FakeClient(dispatcher, serverContext) };
}

describe('publish and subscribe', () => {
  it('confirms each channel with the number of subscriptions', () => {
    const { subscriber } = setUp();
    assert.equal(subscriber.ask('SUBSCRIBE a b'), '*3|$9|subscribe|$1|a|:1|*3|$9|subscribe|$1|b|:2|');
    assert.equal(subscriber.ask('SUBSCRIBE a'), '*3|$9|subscribe|$1|a|:2|');
    assert.equal(subscriber.ask('PSUBSCRIBE x*'), '*3|$10|psubscribe|$2|x*|:3|');
    assert.equal(subscriber.ask('SSUBSCRIBE a'), '*3|$10|ssubscribe|$1|a|:1|');
    assert.equal(subscriber.ask('UNSUBSCRIBE none'), '*3|$11|unsubscribe|$4|none|:3|');
    assert.equal(subscriber.ask('UNSUBSCRIBE'), '*3|$11|unsubscribe|$1|a|:2|*3|$11|unsubscribe|$1|b|:1|');
    assert.equal(subscriber.ask('UNSUBSCRIBE'), '*3|$11|unsubscribe|$-1|:1|');
    assert.equal(subscriber.ask('PUNSUBSCRIBE'), '*3|$12|punsubscribe|$2|x*|:0|');
    assert.equal(subscriber.ask('SUNSUBSCRIBE'), '*3|$12|sunsubscribe|$1|a|:0|');
    assert.equal(subscriber.ask('GET k'), '$-1|');
  });

  it('delivers a message to each matching subscription, in both protocols', () => {
    const { publisher, subscriber } = setUp();
    subscriber.ask('SUBSCRIBE news');
    subscriber.ask('PSUBSCRIBE n* other');
    assert.equal(publisher.ask('PUBLISH news x'), ':2|');
    assert.deepEqual(subscriber.messages.splice(0), [
      '*3|$7|message|$4|news|$1|x|',
      '*4|$8|pmessage|$2|n*|$4|news|$1|x|',
    ]);
    publisher.ask('HELLO 3');
    publisher.ask('SSUBSCRIBE news');
    publisher.ask('SUBSCRIBE news');
    assert.equal(publisher.ask('SPUBLISH news y'), ':1|>3|$8|smessage|$4|news|$1|y|');
    assert.equal(publisher.ask('PUBLISH news z'), ':3|>3|$7|message|$4|news|$1|z|');
    assert.equal(publisher.ask('PUBLISH nobody z'), ':1|', 'a pattern matches');
    assert.equal(publisher.ask('PUBLISH xyz z'), ':0|');
  });

  it('restricts the commands of a subscriber in RESP2, but not in RESP3', () => {
    const { publisher, subscriber } = setUp();
    subscriber.ask('SUBSCRIBE a');
    assert.equal(subscriber.ask('GET k'), `-ERR Can't execute 'get': only ${allowedCommands}`);
    assert.equal(
      subscriber.ask('PUBSUB NUMPAT'),
      `-ERR Can't execute 'pubsub|numpat': only ${allowedCommands}`,
    );
    assert.equal(
      subscriber.ask('EXEC'),
      `-EXECABORT Transaction discarded because of: Can't execute 'exec': only ${allowedCommands}`,
    );
    assert.equal(subscriber.ask('PING'), '*2|$4|pong|$0||');
    assert.equal(subscriber.ask('PING hi'), '*2|$4|pong|$2|hi|');
    assert.equal(subscriber.ask('RESET'), '+RESET|');
    assert.equal(subscriber.ask('PING'), '+PONG|');
    assert.equal(publisher.ask('PUBLISH a x'), ':0|', 'RESET ends subscriptions');
    publisher.ask('HELLO 3');
    publisher.ask('SUBSCRIBE a');
    assert.equal(publisher.ask('GET k'), '_|');
    assert.equal(publisher.ask('PING'), '+PONG|');
    assert.match(publisher.ask('HELLO 2'), /proto/);
    assert.equal(publisher.ask('GET k'), `-ERR Can't execute 'get': only ${allowedCommands}`);
  });

  it('subscribes and publishes in a transaction', () => {
    const { publisher, subscriber } = setUp();
    for (const command of ['MULTI', 'SUBSCRIBE a', 'SET k v']) subscriber.ask(command);
    assert.equal(subscriber.ask('EXEC'), '*2|*3|$9|subscribe|$1|a|:1|+OK|');
    for (const command of ['MULTI', 'SET k w', 'PUBLISH a changed']) publisher.ask(command);
    assert.equal(publisher.ask('EXEC'), '*2|+OK|:1|');
    assert.equal(subscriber.messages.length, 1);
  });

  it('answers a subscription although CLIENT REPLY is off', () => {
    const { subscriber } = setUp();
    assert.equal(subscriber.ask('CLIENT REPLY OFF'), 'silence');
    assert.equal(subscriber.ask('SUBSCRIBE a'), '*3|$9|subscribe|$1|a|:1|');
  });

  it('reports subscriptions in PUBSUB, CLIENT LIST and INFO', () => {
    const { publisher, subscriber } = setUp();
    subscriber.ask('SUBSCRIBE a ab');
    subscriber.ask('PSUBSCRIBE a*');
    subscriber.ask('SSUBSCRIBE s');
    assert.equal(publisher.ask('PUBSUB NUMSUB a none'), '*4|$1|a|:1|$4|none|:0|');
    assert.equal(publisher.ask('PUBSUB NUMSUB'), '*0|');
    assert.equal(publisher.ask('PUBSUB CHANNELS'), '*2|$1|a|$2|ab|');
    assert.equal(publisher.ask('PUBSUB CHANNELS ?b'), '*1|$2|ab|');
    assert.match(
      publisher.ask('PUBSUB CHANNELS a b'),
      /^-ERR unknown subcommand or wrong number of arguments for 'CHANNELS'/,
    );
    assert.equal(publisher.ask('PUBSUB NUMPAT'), ':1|');
    assert.equal(publisher.ask('PUBSUB SHARDCHANNELS'), '*1|$1|s|');
    assert.match(publisher.ask('CLIENT LIST TYPE pubsub'), /flags=P db=0 sub=2 psub=1 ssub=1/);
    assert.doesNotMatch(publisher.ask('CLIENT LIST TYPE normal'), /sub=2/);
    assert.match(publisher.ask('INFO stats'), /pubsub_channels:2\|pubsub_patterns:1\|pubsubshard_channels:1/);
  });

  it('refuses names and messages that are too long', () => {
    const { publisher } = setUp();
    assert.match(publisher.ask(`SUBSCRIBE ${'c'.repeat(65_001)}`), /^-ERR channel is too long: 65001 bytes/);
    assert.match(publisher.ask(`PSUBSCRIBE ${'c'.repeat(1025)}`), /^-ERR pattern is too long: 1025 bytes/);
    assert.match(
      publisher.askArgs(['PUBLISH', 'a', new Uint8Array(8 * 1024 ** 2)]),
      /^-ERR a message of 8388609 bytes/,
    );
  });

  it('batches the subscriptions of a pipeline into few requests', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const started: (() => void)[] = [];
    const subscribe = node.pubsub.subscribe.bind(node.pubsub);
    node.pubsub.subscribe = (...args) => void started.push(() => subscribe(...args));
    client.ask('HELLO 3');
    const answers = [
      'SUBSCRIBE a',
      'SUBSCRIBE b c',
      `SUBSCRIBE ${'x'.repeat(70_000)}`,
      'SUBSCRIBE d',
      'GET k',
    ].map((line) => client.send(line.split(' ')));
    assert.equal(started.length, 1);
    started.shift()!();
    assert.equal(started.length, 1, 'the remaining subscriptions share one request');
    assert.equal(answers[4]!.pending, true);
    started.shift()!();
    assert.deepEqual(
      answers.map(({ reply }) => showReply(reply, 3).replace(/x{9,}/, '')),
      [
        '>3|$9|subscribe|$1|a|:1|',
        '>3|$9|subscribe|$1|b|:2|>3|$9|subscribe|$1|c|:3|',
        '-ERR channel is too long: 70000 bytes, the limit is 65000|',
        '>3|$9|subscribe|$1|d|:4|',
        '_|',
      ],
    );
  });

  it('removes the subscriptions of a closed connection', () => {
    const { publisher, subscriber } = setUp();
    subscriber.ask('SUBSCRIBE a');
    subscriber.session.end();
    assert.equal(publisher.ask('PUBLISH a x'), ':0|');
    assert.equal(publisher.ask('PUBSUB CHANNELS'), '*0|');
  });
});

describe('shard subscribers', () => {
  it('are disconnected when their slot moves away only if they belong to ioredis', () => {
    const node = new FakeNode();
    const { dispatcher, serverContext, client } = fakeServer(node);
    const channel = ['a', 'b', 'c', 'd'].find(
      (name) => node.topology.read.preferenceList(slotOf(name))[0] !== node.id,
    );
    const ioredis = new FakeClient(dispatcher, serverContext);
    ioredis.ask('CLIENT SETNAME ioredis-cluster(ssubscriber):chat');
    for (const each of [ioredis, client]) each.ask(`SSUBSCRIBE ${channel}`);
    const closes = () => {
      closeMovedSubscribers(dispatcher.context);
      return { ioredis: ioredis.closes.length, other: client.closes.length };
    };
    // This node is the master of all slots only while the others are down.
    node.dead.add('n2').add('n3');
    assert.deepEqual(closes(), { ioredis: 0, other: 0 });
    node.dead.clear();
    assert.deepEqual(closes(), { ioredis: 1, other: 0 });
  });
});
