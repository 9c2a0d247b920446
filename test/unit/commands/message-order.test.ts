/** A message that a connection publishes to itself follows the reply to the command, on real nodes. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { EVENTS_METADATA_KEY } from '../../../src/node/api/events.ts';
import { type Answer, showReply } from '../../support/fake-server.ts';
import { CommandCluster } from '../../support/pumped-commands.ts';

const message = (channel: string, text: string, type = 'message'): string =>
  `>3|$${type.length}|${type}|$${channel.length}|${channel}|$${text.length}|${text}|`;

/** A RESP3 subscriber of `c` at n1. Another subscriber at n2 makes PUBLISH wait for that node. */
function setUp() {
  const cluster = new CommandCluster();
  const [subscriber, other] = [cluster.client('n1'), cluster.client('n2')];
  for (const client of [subscriber, other]) client.ask('hello 3', 'subscribe c');
  const written = (answers: readonly Answer[]): string =>
    answers.map(({ reply }) => (reply === undefined ? '' : showReply(reply, 3))).join('');
  /** Returns the output of a pipeline. Messages that were pushed outside a reply come first. */
  const output = (...commands: readonly (string | readonly string[])[]): string => {
    const answers = subscriber.sendAll(commands);
    cluster.pump();
    assert.ok(answers.every(({ pending }) => !pending));
    return subscriber.client.messages.splice(0).join('') + written(answers);
  };
  return { cluster, subscriber, other, output };
}

describe('a message to the publishing connection', () => {
  it('follows the reply to PUBLISH and SPUBLISH, before the next reply', () => {
    const { output } = setUp();
    assert.equal(
      output('publish c 1', 'ping', 'publish c 2'),
      `:2|${message('c', '1')}+PONG|:2|${message('c', '2')}`,
    );
    output('ssubscribe s');
    assert.equal(output('spublish s 1'), `:1|${message('s', '1', 'smessage')}`);
    assert.equal(
      output('publish c 3', 'unsubscribe c'),
      `:2|${message('c', '3')}>3|$11|unsubscribe|$1|c|:0|`,
    );
  });

  it('follows the reply to EXEC, also if the transaction subscribes', () => {
    const { output } = setUp();
    const queued = '+OK|+QUEUED|+QUEUED|';
    const both = message('c', '1') + message('c', '2');
    assert.equal(output('multi', 'publish c 1', 'publish c 2', 'exec'), `${queued}*2|:2|:2|${both}`);
    output('reset');
    output('hello 3');
    const subscribed = '>3|$9|subscribe|$1|d|:1|';
    assert.equal(
      output('multi', 'subscribe d', 'publish d 1', 'exec'),
      `${queued}*2|${subscribed}:1|${message('d', '1')}`,
    );
  });

  it('follows the reply to a script', () => {
    const { output } = setUp();
    const source = "redis.call('publish', 'c', '1') return 7";
    for (const keys of [['0'], ['1', 'k']])
      assert.equal(output(['eval', source, ...keys]), `:7|${message('c', '1')}`);
  });

  it('follows the reply to the write that caused the keyspace notification', () => {
    const { cluster, output } = setUp();
    const channel = '__keyspace@0__:k';
    cluster.node('n1').setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf('KA')]]), assert.ifError);
    output(`subscribe ${channel}`);
    assert.equal(output('rpush k a'), `:1|${message(channel, 'rpush')}`);
    assert.equal(output('set k v'), `+OK|${message(channel, 'set')}`);
  });

  it('is sent even if replies are off', () => {
    const { output } = setUp();
    assert.equal(output('client reply off', 'publish c 1'), message('c', '1'));
  });
});

describe('messages of other connections', () => {
  it('are not held back by a command that blocks', () => {
    const { subscriber, other } = setUp();
    subscriber.send('blpop nothing 0');
    other.ask('publish c 1');
    assert.deepEqual(subscriber.client.messages, [message('c', '1')]);
  });

  it('are held back by a slow command up to a limit, and keep their order', () => {
    const { cluster, subscriber } = setUp();
    for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
    const publisher = cluster.client('n1');
    const slow = subscriber.send('get k');
    const texts = ['a', 'b'].map((letter) => letter.repeat(600_000));
    publisher.send(['publish', 'c', texts[0]!]);
    assert.equal(subscriber.client.messages.length, 0);
    publisher.send(['publish', 'c', texts[1]!]);
    assert.equal(slow.pending, true);
    assert.ok(subscriber.client.messages.join('') === texts.map((text) => message('c', text)).join(''));
  });
});
