/** Transactions, scripts and MOVE over several databases. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { databasePrefix } from '../../../../src/ring/databases.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { CommandCluster, shown } from '../../../support/pumped-commands.ts';

function begin(options: PumpedOptions) {
  const cluster = new CommandCluster(options);
  cluster.syncIntervalMs = 1;
  cluster.advance(50);
  return cluster;
}

const settings: readonly PumpedOptions[] = [
  { nodes: 1 },
  { nodes: 3 },
  { nodes: 5 },
  { nodes: 5, policy: 'PA/EL' },
];

for (const options of [...settings, { nodes: 5, crossSlot: 'split' } as const]) {
  describe(`SELECT in a transaction, with ${JSON.stringify(options)}`, () => {
    it('applies to the later commands, also to those that are pipelined behind EXEC', () => {
      const cluster = begin(options);
      const client = cluster.client('n1');
      client.askAndWait('SET k zero');
      const lines = [
        'MULTI',
        'SELECT 3',
        'SET k three',
        'SELECT 99',
        'APPEND k !',
        'SELECT 0',
        'GET k',
        'SELECT 3',
        'EXEC',
      ];
      const exec = client.send(...lines);
      assert.equal(client.askAndWait('GET k'), '$6|three!|');
      assert.equal(shown(exec), '*7|+OK|+OK|-ERR DB index is out of range|:6|+OK|$4|zero|+OK|');
      cluster.finish();
    });

    it('applies to commands on all keys', () => {
      const client = begin(options).client('n1');
      client.askAndWait('SET a 1', 'SELECT 3', 'SET b 1', 'SELECT 0');
      assert.equal(
        client.askAndWait('MULTI', 'SELECT 3', 'FLUSHDB', 'SELECT 0', 'KEYS *', 'EXEC'),
        '*4|+OK|+OK|+OK|*1|$1|a|',
      );
      assert.equal(client.askAndWait('SELECT 3', 'GET b'), '$-1|');
    });

    it('has no effect if the transaction is discarded or aborted', () => {
      const client = begin(options).client('n1');
      client.askAndWait('SET k zero');
      for (const end of [['DISCARD'], ['NONSENSE', 'EXEC'], ['EXEC now']])
        assert.equal(client.askAndWait('MULTI', 'SELECT 3', ...end, 'GET k'), '$4|zero|');
    });
  });
}

for (const options of settings) {
  describe(`several databases, with ${JSON.stringify(options)}`, () => {
    it('are watched together', () => {
      const cluster = begin(options);
      const client = cluster.client('n1');
      client.askAndWait('WATCH k');
      cluster.client('n1').askAndWait('SET k changed');
      assert.equal(client.askAndWait('MULTI', 'SELECT 3', 'SET k v', 'EXEC'), '*-1|');
      assert.equal(client.askAndWait('GET k'), '$7|changed|');
      assert.equal(client.askAndWait('WATCH k', 'MULTI', 'SELECT 3', 'SET k v', 'EXEC'), '*2|+OK|+OK|');
    });

    it('are reached by a script, which leaves the connection in its own', () => {
      const client = begin(options).client('n1');
      const script = `
        redis.call('RPUSH', KEYS[1], 'a', 'b')
        redis.call('MOVE', KEYS[1], 4)
        redis.call('SELECT', 4)
        return {redis.call('LLEN', KEYS[1]), redis.call('DBSIZE')}`;
      assert.equal(client.askAndWait(['EVAL', script, '1', 'list']), '*2|:2|:1|');
      assert.equal(client.askAndWait('EXISTS list'), ':0|');
      assert.equal(client.askAndWait('SELECT 4', 'LLEN list'), ':2|');
    });

    it('are not reached through the internal prefix of a key', () => {
      const client = begin(options).client('n1');
      const name = `'\\255${databasePrefix(3).slice(1)}k'`;
      for (const call of [`'GET', ${name}`, `'COPY', 'a', ${name}, 'DB', 0`])
        assert.match(client.askAndWait(['EVAL', `return redis.call(${call})`, '0']), /^-/);
    });
  });
}

it('MOVE is atomic: no reader finds the key in both databases or in neither', () => {
  const cluster = begin({ nodes: 5 });
  const mover = cluster.client('n1');
  const read = ['MULTI', 'SELECT 0', 'EXISTS k', 'SELECT 3', 'EXISTS k', 'EXEC'];
  mover.askAndWait('SET k v');
  for (let round = 0; round < 6; round++) {
    const [from, to] = round % 2 === 0 ? [0, 3] : [3, 0];
    mover.askAndWait(`SELECT ${from}`);
    const moved = mover.send(`MOVE k ${to}`);
    const answers = [];
    for (let step = 0; step < 500 && moved.pending; step++) {
      const reader = cluster.client(cluster.ids[step % 5]!);
      answers.push(reader.send(...read));
      cluster.endIterations();
      for (const sender of cluster.ids)
        for (const receiver of cluster.ids)
          if (sender !== receiver && cluster.waiting(sender, receiver).length > 0)
            cluster.deliver(sender, receiver);
      if (step % 20 === 19) cluster.advance(5);
    }
    cluster.advance(500);
    assert.equal(shown(moved), ':1|');
    for (const answer of answers) assert.match(shown(answer), /^\*4\|\+OK\|(:0\|\+OK\|:1|:1\|\+OK\|:0)\|$/);
  }
  cluster.finish();
});

describe('a node that restarts while a member is down', () => {
  function restarted() {
    const cluster = begin({ nodes: 5 });
    const versionOf = (id: string) =>
      /redis_version:[\d.]+/.exec(cluster.client(id).askAndWait('INFO server'))![0];
    const version = versionOf('n2');
    cluster.kill('n3');
    cluster.kill('n2');
    cluster.restart('n2');
    cluster.advance(8000, 50);
    return { cluster, version, versionOf };
  }

  it('runs a MULTI over two databases as one transaction', (t) => {
    const { cluster } = restarted();
    const update = t.mock.method(cluster.node('n2'), 'update');
    const both = ['MULTI', 'INCR a', 'SELECT 1', 'INCR a', 'SELECT 0', 'EXEC'];
    assert.equal(cluster.client('n2').askAndWait(...both), '*4|:1|+OK|:1|+OK|');
    assert.equal(update.mock.callCount(), 1);
    // A transaction that is divided cannot watch a key.
    assert.equal(cluster.client('n2').askAndWait('WATCH a', ...both), '*4|:2|+OK|:2|+OK|');
  });

  it('reports the same Redis version as before', () => {
    const { version, versionOf } = restarted();
    assert.equal(versionOf('n2'), version);
  });
});
