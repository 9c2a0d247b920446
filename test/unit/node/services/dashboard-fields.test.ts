/** The fields of INFO from which the dashboard of redis_exporter draws its panels. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { clusterWithClient, PumpedClient } from '../../../support/pumped-commands.ts';

function fieldAt(cluster: PumpedCluster, id: string, name: string): number {
  const info = new PumpedClient(cluster, id).ask('info server clients memory stats');
  return Number(new RegExp(`\\|${name}:(\\d+)\\|`).exec(info)?.[1]);
}

const expiredIn = (cluster: PumpedCluster): number =>
  cluster.ids.reduce((sum, id) => sum + fieldAt(cluster, id, 'expired_keys'), 0);

it('INFO has every field of the dashboard', () => {
  const cluster = new PumpedCluster({ nodes: 1 });
  const fields = `uptime_in_seconds connected_clients blocked_clients used_memory maxmemory keyspace_hits keyspace_misses
    total_net_input_bytes total_net_output_bytes expired_keys evicted_keys`;
  for (const name of fields.split(/\s+/)) assert.ok(fieldAt(cluster, 'n1', name) >= 0, name);
  const client = new PumpedClient(cluster, 'n1');
  client.ask('set k v ex 100');
  assert.match(client.ask('info all'), /cmdstat_set:calls=1,usec=\d+.*db0:keys=1,expires=1,/);
});

it('used_memory is 0 % of maxmemory on an empty node, and nearly 100 % when writes are refused', () => {
  const cluster = new PumpedCluster({ sizeLimit: { bytesMax: 100_000, policy: 'noeviction' } }).settled(100);
  const share = (): number => fieldAt(cluster, 'n1', 'used_memory') / fieldAt(cluster, 'n1', 'maxmemory');
  assert.equal(share(), 0);
  const client = new PumpedClient(cluster, 'n1');
  for (let i = 0; !client.ask(`set k${i} ${'v'.repeat(1000)}`).startsWith('-OOM'); i++) assert.ok(i < 100);
  assert.ok(share() > 0.98 && share() <= 1, String(share()));
});

describe('expired_keys', () => {
  it('counts each key that expires once, promptly, and none that was renewed or deleted', () => {
    const { cluster, client } = clusterWithClient('n1');
    for (let i = 0; i < 20; i++) client.ask(`set k${i} v px 1000`);
    client.ask('hset h f v', 'pexpire h 1000');
    client.ask('persist k0', 'pexpire k1 60000', 'set k2 v', 'del k3');
    cluster.advance(900, 50);
    assert.equal(expiredIn(cluster), 0);
    // A cache writes a key again as soon as it misses it.
    cluster.advanceClocks(101);
    client.ask('set k4 v');
    cluster.advance(300, 50);
    assert.equal(expiredIn(cluster), 17);
    cluster.advance(200_000, 500);
    assert.equal(expiredIn(cluster), 18);
  });

  it('includes keys that were written before a restart', () => {
    const cluster = new PumpedCluster({ nodes: 1 });
    new PumpedClient(cluster, 'n1').ask('set k v px 60000');
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(61_000, 500);
    assert.equal(expiredIn(cluster), 1);
  });

  it('is within 5 % for more keys than it remembers', () => {
    const cluster = new PumpedCluster({ nodes: 1 });
    const client = new PumpedClient(cluster, 'n1');
    const prefix = 'k'.repeat(200);
    for (let from = 0; from < 10_000; from += 100)
      client.ask(...Array.from({ length: 100 }, (_, i) => `set ${prefix}${from + i} v px 1000`));
    cluster.advance(1500, 50);
    const counted = expiredIn(cluster);
    assert.ok(counted !== 10_000 && Math.abs(counted - 10_000) < 500, String(counted));
  });
});
