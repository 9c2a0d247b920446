/** Copies of hot keys at a node that is not their replica. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CommandCluster, shown } from '../../../support/pumped-commands.ts';

function begin(policy: 'PA/EL' | 'PA/EC' | 'PC/EL' = 'PA/EL') {
  const cluster = new CommandCluster({ nodes: 5, policy });
  const key = cluster.keyNotAt('n1');
  const [reader, writer] = [cluster.client('n1'), cluster.client('n2')];
  const heat = (command = `GET ${key}`): void => {
    for (let count = 0; count < 110; count++) reader.ask(command);
  };
  const copied = () => cluster.node('n1').copiedKeys;
  writer.askAndWait(`SET ${key} old`);
  return { cluster, key, reader, writer, heat, copied };
}

describe('a hot key under PA/EL', () => {
  it('is served without a message until a replica reports a write, and then copied again', () => {
    const { cluster, key, reader, writer, heat, copied } = begin();
    heat();
    assert.deepEqual(copied(), [key]);
    assert.equal(shown(reader.send(`GET ${key}`)), '$3|old|');
    for (const value of ['one', 'two']) {
      writer.ask(`SET ${key} ${value}`);
      assert.equal(reader.ask(`GET ${key}`), `$3|${value}|`);
      cluster.advance(5);
      reader.ask(`GET ${key}`);
      assert.equal(shown(reader.send(`GET ${key}`)), `$3|${value}|`);
    }
    cluster.advance(1100);
    assert.deepEqual(copied(), []);
    assert.ok(cluster.ids.every((id) => !cluster.node(id).tracking.isWanted));
  });

  it('shows a write within 50 ms if the invalidations do not arrive', () => {
    const { cluster, key, reader, writer, heat } = begin();
    heat();
    for (const id of cluster.ids.slice(1)) cluster.hold(id, 'n1');
    writer.ask(`SET ${key} new`);
    assert.equal(shown(reader.send(`GET ${key}`)), '$3|old|');
    cluster.advance(55);
    const late = reader.send(`GET ${key}`);
    cluster.releaseAll();
    cluster.pump();
    assert.equal(shown(late), '$3|new|');
  });

  it('may be a hash', () => {
    const { key, reader, writer, heat } = begin();
    writer.askAndWait(`DEL ${key}`, `HSET ${key} field value`);
    heat(`HGET ${key} field`);
    assert.equal(shown(reader.send(`HGET ${key} field`)), '$5|value|');
  });

  it("shows the node's own writes, a flush and an expiry at once", () => {
    const { cluster, key, reader, writer, heat } = begin();
    heat();
    cluster.advance(30);
    // This read starts a refresh, whose reply predates the write.
    reader.send(`GET ${key}`);
    assert.equal(reader.ask(`SET ${key} new PX 5`, `GET ${key}`), '$3|new|');
    heat();
    cluster.advance(5);
    assert.equal(reader.ask(`GET ${key}`), '$-1|');
    reader.ask(`SET ${key} again`);
    cluster.advance(10);
    heat();
    writer.ask('FLUSHALL');
    assert.equal(shown(reader.send(`GET ${key}`)), '$-1|');
  });

  it('is read at a replica by a stronger read, by a snapshot, and while a client tracks keys', () => {
    const { cluster, key, reader, writer, heat } = begin();
    const other = `{${key}}other`;
    heat();
    heat(`GET ${other}`);
    cluster.node('n1').tracking.onPeerChange = () => {};
    writer.ask(`MSET ${key} new ${other} new`);
    assert.equal(reader.ask(`DURE.WITH PA/EC DO GET ${key}`), '$3|new|');
    assert.equal(reader.ask(`MGET ${key} ${other}`), '*2|$3|new|$3|new|');
    assert.equal(reader.ask(`GET ${key}`), '$3|old|');
    reader.ask('HELLO 3');
    reader.ask('CLIENT TRACKING ON');
    assert.equal(reader.ask(`GET ${key}`), '$3|new|');
  });

  it('is not copied if it is large', () => {
    const { key, writer, heat, copied } = begin();
    writer.askAndWait(`SET ${key} ${'x'.repeat(70_000)}`);
    heat();
    assert.deepEqual(copied(), []);
  });
});

for (const policy of ['PA/EC', 'PC/EL'] as const) {
  it(`a hot key under ${policy} is not copied`, () => {
    const { heat, copied } = begin(policy);
    heat();
    assert.deepEqual(copied(), []);
  });
}
