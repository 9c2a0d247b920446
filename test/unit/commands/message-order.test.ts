/** A message that a connection publishes to itself follows the reply to the command, on real nodes. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { EVENTS_METADATA_KEY } from '../../../src/node/api/events.ts';
import { type Answer, showReply } from '../../support/fake-server.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';
import { PumpedClient } from '../../support/pumped-commands.ts';
import { OPERATIONS } from '../../support/scripts.ts';

const message = (channel: string, text: string, word = 'message'): string =>
  `>3|$${word.length}|${word}|$${channel.length}|${channel}|$${text.length}|${text}|`;

/** A RESP3 subscriber of `c` at n1. Another subscriber at n2 makes PUBLISH wait for that node. */
function scene() {
  const cluster = new PumpedCluster({ updates: OPERATIONS });
  const [own, other] = [new PumpedClient(cluster, 'n1'), new PumpedClient(cluster, 'n2')];
  for (const client of [own, other]) client.ask('hello 3', 'subscribe c');
  const written = (answers: readonly Answer[]): string =>
    answers.map(({ reply }) => (reply === undefined ? '' : showReply(reply, 3))).join('');
  /** What follows from a pipeline; messages that were sent out of turn stand first. */
  const output = (...commands: readonly (string | readonly string[])[]): string => {
    const answers = commands.map((command) => own.send(command));
    cluster.pump();
    assert.ok(answers.every(({ pending }) => !pending));
    return own.client.messages.splice(0).join('') + written(answers);
  };
  return { cluster, own, other, output };
}

describe('a message to the own connection', () => {
  it('follows the reply to PUBLISH and SPUBLISH, before the next reply', () => {
    const { output } = scene();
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
    const { output } = scene();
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
    const { output } = scene();
    const source = "redis.call('publish', 'c', '1') return 7";
    for (const keys of [['0'], ['1', 'k']])
      assert.equal(output(['eval', source, ...keys]), `:7|${message('c', '1')}`);
  });

  it('follows the reply to the write that it is an event of', () => {
    const { cluster, output } = scene();
    const channel = '__keyspace@0__:k';
    cluster.node('n1').setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf('KA')]]), assert.ifError);
    output(`subscribe ${channel}`);
    assert.equal(output('rpush k a'), `:1|${message(channel, 'rpush')}`);
    assert.equal(output('set k v'), `+OK|${message(channel, 'set')}`);
  });

  it('is sent when the reply is not', () => {
    const { output } = scene();
    assert.equal(output('client reply off', 'publish c 1'), message('c', '1'));
  });
});

describe('messages of other connections', () => {
  it('are not held back by a command that blocks', () => {
    const { own, other } = scene();
    own.send('blpop nothing 0');
    other.ask('publish c 1');
    assert.deepEqual(own.client.messages, [message('c', '1')]);
  });

  it('are held back by a slow command up to a limit, and keep their order', () => {
    const { cluster, own } = scene();
    for (const id of ['n2', 'n3']) cluster.hold(id, 'n1');
    const speaker = new PumpedClient(cluster, 'n1');
    const slow = own.send('get k');
    const texts = ['a', 'b'].map((letter) => letter.repeat(600_000));
    speaker.send(['publish', 'c', texts[0]!]);
    assert.equal(own.client.messages.length, 0);
    speaker.send(['publish', 'c', texts[1]!]);
    assert.equal(slow.pending, true);
    assert.ok(own.client.messages.join('') === texts.map((text) => message('c', text)).join(''));
  });
});
