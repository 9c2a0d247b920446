import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer, showReply } from '../../support/fake-server.ts';

const only = '(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context|';

function two(): { speaker: FakeClient; listener: FakeClient } {
  const { dispatcher, serverContext, client } = fakeServer(new FakeNode());
  return { speaker: client, listener: new FakeClient(dispatcher, serverContext) };
}

describe('publish and subscribe', () => {
  it('answers a message for each channel, and counts', () => {
    const { listener } = two();
    assert.equal(listener.ask('SUBSCRIBE a b'), '*3|$9|subscribe|$1|a|:1|*3|$9|subscribe|$1|b|:2|');
    assert.equal(listener.ask('SUBSCRIBE a'), '*3|$9|subscribe|$1|a|:2|');
    assert.equal(listener.ask('PSUBSCRIBE x*'), '*3|$10|psubscribe|$2|x*|:3|');
    assert.equal(listener.ask('SSUBSCRIBE a'), '*3|$10|ssubscribe|$1|a|:1|');
    assert.equal(listener.ask('UNSUBSCRIBE none'), '*3|$11|unsubscribe|$4|none|:3|');
    assert.equal(listener.ask('UNSUBSCRIBE'), '*3|$11|unsubscribe|$1|a|:2|*3|$11|unsubscribe|$1|b|:1|');
    assert.equal(listener.ask('UNSUBSCRIBE'), '*3|$11|unsubscribe|$-1|:1|');
    assert.equal(listener.ask('PUNSUBSCRIBE'), '*3|$12|punsubscribe|$2|x*|:0|');
    assert.equal(listener.ask('SUNSUBSCRIBE'), '*3|$12|sunsubscribe|$1|a|:0|');
    assert.equal(listener.ask('GET k'), '$-1|');
  });

  it('hands a message to each subscription that fits, in both protocols', () => {
    const { speaker, listener } = two();
    listener.ask('SUBSCRIBE news');
    listener.ask('PSUBSCRIBE n* other');
    assert.equal(speaker.ask('PUBLISH news x'), ':2|');
    assert.deepEqual(listener.messages.splice(0), [
      '*3|$7|message|$4|news|$1|x|',
      '*4|$8|pmessage|$2|n*|$4|news|$1|x|',
    ]);
    speaker.ask('HELLO 3');
    speaker.ask('SSUBSCRIBE news');
    speaker.ask('SUBSCRIBE news');
    assert.equal(speaker.ask('SPUBLISH news y'), ':1|>3|$8|smessage|$4|news|$1|y|');
    assert.equal(speaker.ask('PUBLISH news z'), ':3|>3|$7|message|$4|news|$1|z|');
    assert.equal(speaker.ask('PUBLISH nobody z'), ':1|', 'a pattern fits');
    assert.equal(speaker.ask('PUBLISH xyz z'), ':0|');
  });

  it('lets a listener in RESP2 say little else, and one in RESP3 everything', () => {
    const { speaker, listener } = two();
    listener.ask('SUBSCRIBE a');
    assert.equal(listener.ask('GET k'), `-ERR Can't execute 'get': only ${only}`);
    assert.equal(listener.ask('PUBSUB NUMPAT'), `-ERR Can't execute 'pubsub|numpat': only ${only}`);
    assert.equal(
      listener.ask('EXEC'),
      `-EXECABORT Transaction discarded because of: Can't execute 'exec': only ${only}`,
    );
    assert.equal(listener.ask('PING'), '*2|$4|pong|$0||');
    assert.equal(listener.ask('PING hi'), '*2|$4|pong|$2|hi|');
    assert.equal(listener.ask('RESET'), '+RESET|');
    assert.equal(listener.ask('PING'), '+PONG|');
    assert.equal(speaker.ask('PUBLISH a x'), ':0|', 'RESET ends subscriptions');
    speaker.ask('HELLO 3');
    speaker.ask('SUBSCRIBE a');
    assert.equal(speaker.ask('GET k'), '_|');
    assert.equal(speaker.ask('PING'), '+PONG|');
    assert.match(speaker.ask('HELLO 2'), /proto/);
    assert.equal(speaker.ask('GET k'), `-ERR Can't execute 'get': only ${only}`);
  });

  it('subscribes and publishes in a transaction', () => {
    const { speaker, listener } = two();
    for (const command of ['MULTI', 'SUBSCRIBE a', 'SET k v']) listener.ask(command);
    assert.equal(listener.ask('EXEC'), '*2|*3|$9|subscribe|$1|a|:1|+OK|');
    for (const command of ['MULTI', 'SET k w', 'PUBLISH a changed']) speaker.ask(command);
    assert.equal(speaker.ask('EXEC'), '*2|+OK|:1|');
    assert.equal(listener.messages.length, 1);
  });

  it('answers a subscription although CLIENT REPLY is off', () => {
    const { listener } = two();
    assert.equal(listener.ask('CLIENT REPLY OFF'), 'silence');
    assert.equal(listener.ask('SUBSCRIBE a'), '*3|$9|subscribe|$1|a|:1|');
  });

  it('tells who listens', () => {
    const { speaker, listener } = two();
    listener.ask('SUBSCRIBE a ab');
    listener.ask('PSUBSCRIBE a*');
    listener.ask('SSUBSCRIBE s');
    assert.equal(speaker.ask('PUBSUB NUMSUB a none'), '*4|$1|a|:1|$4|none|:0|');
    assert.equal(speaker.ask('PUBSUB NUMSUB'), '*0|');
    assert.equal(speaker.ask('PUBSUB CHANNELS'), '*2|$1|a|$2|ab|');
    assert.equal(speaker.ask('PUBSUB CHANNELS ?b'), '*1|$2|ab|');
    assert.match(
      speaker.ask('PUBSUB CHANNELS a b'),
      /^-ERR unknown subcommand or wrong number of arguments for 'CHANNELS'/,
    );
    assert.equal(speaker.ask('PUBSUB NUMPAT'), ':1|');
    assert.equal(speaker.ask('PUBSUB SHARDCHANNELS'), '*1|$1|s|');
    assert.match(speaker.ask('CLIENT LIST TYPE pubsub'), /flags=P db=0 sub=2 psub=1 ssub=1/);
    assert.doesNotMatch(speaker.ask('CLIENT LIST TYPE normal'), /sub=2/);
    assert.match(speaker.ask('INFO stats'), /pubsub_channels:2\|pubsub_patterns:1\|pubsubshard_channels:1/);
  });

  it('refuses names and messages that are too long', () => {
    const { speaker } = two();
    assert.match(speaker.ask(`SUBSCRIBE ${'c'.repeat(65_001)}`), /^-ERR channel is too long: 65001 bytes/);
    assert.match(speaker.ask(`PSUBSCRIBE ${'c'.repeat(1025)}`), /^-ERR pattern is too long: 1025 bytes/);
    assert.match(
      speaker.askArgs(['PUBLISH', 'a', new Uint8Array(8 * 1024 ** 2)]),
      /^-ERR a message of 8388609 bytes/,
    );
  });

  it('asks other nodes once for many subscriptions in a pipeline', () => {
    const node = new FakeNode();
    const { client } = fakeServer(node);
    const begun: (() => void)[] = [];
    const subscribe = node.pubsub.subscribe.bind(node.pubsub);
    node.pubsub.subscribe = (...args) => void begun.push(() => subscribe(...args));
    client.ask('HELLO 3');
    const answers = [
      'SUBSCRIBE a',
      'SUBSCRIBE b c',
      `SUBSCRIBE ${'x'.repeat(70_000)}`,
      'SUBSCRIBE d',
      'GET k',
    ].map((line) => client.send(line.split(' ')));
    assert.equal(begun.length, 1);
    begun.shift()!();
    assert.equal(begun.length, 1, 'the rest goes together');
    assert.equal(answers[4]!.pending, true);
    begun.shift()!();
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

  it('ends the subscriptions of a connection that is gone', () => {
    const { speaker, listener } = two();
    listener.ask('SUBSCRIBE a');
    listener.session.end();
    assert.equal(speaker.ask('PUBLISH a x'), ':0|');
    assert.equal(speaker.ask('PUBSUB CHANNELS'), '*0|');
  });
});
