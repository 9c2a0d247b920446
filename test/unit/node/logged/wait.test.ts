/** WAIT after a write through the log counts the other replicas that have stored it. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { fakeServer } from '../../../support/fake-server.ts';
import { type PumpedCluster, textOf } from '../../../support/pumped-cluster.ts';
import { CommandCluster, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';

for (const [role, origin] of [
  ['the leader', 'n1'],
  ['a follower', 'n2'],
  ['another node', 'n4'],
] as const) {
  /** Writes a key that n1 leads, and n2 and n3 follow. */
  const write = (before: (cluster: PumpedCluster) => void = () => {}) => {
    const cluster = new CommandCluster({ nodes: 4 });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    const { client, serverContext } = fakeServer(cluster.node(origin));
    elect(cluster, 'n1', key);
    before(cluster);
    const ask = (command: string, msMax: number): string => {
      const answer = client.send(command.split(' '));
      const isAnswered = (): boolean => {
        serverContext.tick();
        return !answer.pending;
      };
      advanceUntil(cluster, isAnswered, msMax);
      return shown(answer);
    };
    assert.equal(ask(`INCR ${key}`, 100), ':1|');
    return { cluster, key, ask };
  };
  const stallDisk = (cluster: PumpedCluster): void => {
    cluster.machine('n3').storage.automatic = false;
  };

  describe(`WAIT at ${role}`, () => {
    it('counts all replicas without waiting for a tick', () => {
      const { cluster, key, ask } = write();
      assert.equal(ask('WAIT 2 0', 0), ':2|');
      for (const id of ['n1', 'n2', 'n3']) assert.equal(textOf(cluster.stored(id, key)), '1');
      cluster.finish();
    });

    it('counts a slow replica only once it has stored the write', () => {
      const { cluster, ask } = write(stallDisk);
      assert.equal(ask('WAIT 1 0', 0), ':1|');
      assert.equal(ask('WAIT 2 200', 250), ':1|');
      const { storage } = cluster.machine('n3');
      storage.automatic = true;
      storage.complete();
      assert.equal(ask('WAIT 2 0', 200), ':2|');
      cluster.finish();
    });

    it('does not wait for a replica that is down', () => {
      const { cluster, ask } = write((each) => each.kill('n3'));
      assert.equal(ask('WAIT 2 0', 50), ':1|');
      cluster.finish();
    });

    it('is answered by the next leader', () => {
      const { cluster, key, ask } = write();
      elect(cluster, 'n3', key);
      assert.equal(ask('WAIT 2 0', 100), ':2|');
      cluster.finish();
    });
  });
}
