/** SENTINEL: what plain clients ask to find a node that lives. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { SentinelEvents } from '../../../src/commands/cluster/sentinel-events.ts';
import { FakeClient, fakeServer } from '../../support/fake-facts.ts';
import { FakeNode } from '../../support/fake-node.ts';

/** Members with ports of their own. */
class Node extends FakeNode {
  override members(): ReturnType<FakeNode['members']> {
    return super.members().map((member, index) => ({ ...member, respPort: 6371 + index }));
  }
}

describe('SENTINEL', () => {
  it('names the node that is asked, and another one while that drains', () => {
    const node = new Node();
    const { client, facts } = fakeServer(node);
    const ask = (): string => client.ask('sentinel get-master-addr-by-name fake');
    assert.equal(ask(), '*2|$9|127.0.0.1|$4|6371|');
    node.dead.add('n2');
    facts.isDraining = true;
    assert.equal(ask(), '*2|$9|127.0.0.1|$4|6373|');
    node.dead.add('n3');
    assert.equal(ask(), '*-1|', 'nobody is left');
    assert.equal(client.ask('sentinel masters'), '*0|');
  });

  it('knows one master, called as the cluster is', () => {
    const { client } = fakeServer(new Node());
    assert.equal(client.ask('sentinel get-master-addr-by-name mymaster'), '*-1|');
    for (const word of ['master', 'sentinels', 'replicas', 'slaves', 'ckquorum'])
      assert.equal(client.ask(`sentinel ${word} mymaster`), '-ERR No such master with that name|');
    assert.match(
      client.ask('sentinel master fake'),
      /^\*\d+\|\$4\|name\|\$4\|fake\|\$2\|ip\|\$9\|127\.0\.0\.1\|/,
    );
    client.ask('hello 3');
    assert.match(client.ask('sentinel master fake'), /^%\d+\|.*\$5\|flags\|\$6\|master\|/);
    assert.match(client.ask('sentinel masters'), /^\*1\|%/);
  });

  it('tells of the other nodes, and which of them are gone', () => {
    const node = new Node();
    node.dead.add('n3');
    const { client } = fakeServer(node);
    const others = client.ask('sentinel sentinels fake');
    assert.match(
      others,
      /^\*2\|.*\|6372\|.*\$8\|sentinel\|.*\|6373\|.*\$28\|sentinel,s_down,disconnected\|$/,
    );
    assert.match(client.ask('sentinel ckquorum fake'), /^\+OK 2 usable Sentinels/);
    node.dead.add('n2');
    assert.match(client.ask('sentinel ckquorum fake'), /^-NOQUORUM 1 usable Sentinels/);
  });
});

describe('+switch-master', () => {
  /** A node with a subscriber such as Jedis. `heard` lets time pass, ticks, and returns the new messages. */
  function watched(node: FakeNode = new Node()) {
    const server = fakeServer(node);
    const events = new SentinelEvents(server.dispatcher.context);
    server.client.ask('subscribe +switch-master');
    const heard = (afterMs = 500): string[] => {
      node.now += afterMs;
      events.tick();
      return server.client.messages.splice(0).map((message) => message.split('|').at(-2)!);
    };
    assert.deepEqual(heard(), []);
    return { ...server, node, heard };
  }

  it('is published once when a member dies, and not when it returns', () => {
    const { node, heard, dispatcher, facts } = watched();
    const [lettuce, other] = [new FakeClient(dispatcher, facts), new FakeClient(dispatcher, facts)];
    lettuce.ask('psubscribe *');
    other.ask('psubscribe news*');
    for (let round = 0; round < 2; round++) {
      node.dead.add('n2');
      assert.deepEqual(heard(), ['fake 127.0.0.1 6372 127.0.0.1 6371']);
      assert.deepEqual(heard(), []);
      node.dead.clear();
      assert.deepEqual(heard(), []);
    }
    assert.equal(lettuce.messages.length, 2);
    assert.match(lettuce.messages[0]!, /pmessage\|\$1\|\*\|\$14\|\+switch-master\|/);
    assert.deepEqual(other.messages, []);
  });

  it('is not published for a connection that is opened again at once', () => {
    const { node, heard } = watched();
    node.dead.add('n2');
    assert.deepEqual(heard(450), []);
    node.dead.clear();
    assert.deepEqual(heard(), []);
  });

  it('sends the clients of a draining node to a member that lives', () => {
    const { node, heard, facts, dispatcher, client } = watched();
    const [pooled, other] = [new FakeClient(dispatcher, facts), new FakeClient(dispatcher, facts)];
    other.ask('client setinfo lib-name ioredis');
    node.dead.add('n2');
    heard();
    facts.isDraining = true;
    assert.deepEqual(heard(0), ['fake 127.0.0.1 6371 127.0.0.1 6373']);
    assert.deepEqual(heard(), []);
    assert.deepEqual([pooled.closes, client.closes, other.closes], [['after-replies'], [], []]);
  });

  it('is held back by an isolated node until it reaches a majority', () => {
    const { node, heard } = watched();
    node.dead.add('n2').add('n3');
    assert.deepEqual(heard(), []);
    node.dead.delete('n3');
    assert.deepEqual(heard(), ['fake 127.0.0.1 6372 127.0.0.1 6371']);
  });
});
