/** A sole member that evicts drops rows without tombstones. Its log must not resurrect them after a crash. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';

/**
 * Writes `a` and `b` in one entry, runs a command, and lowers the limit before the log's next checkpoint. `b` cannot
 * be evicted, so the sweep keeps running.
 */
function evictAfter(command: string) {
  const cluster = new CommandCluster({
    nodes: 1,
    partitionCount: 16,
    sizeLimit: { bytesMax: 100_000, policy: 'volatile-lru' },
  });
  const ask = (line: string) => cluster.client('n1').askAndWait(line);
  cluster.advance(1000, 20);
  assert.equal(ask('MSET a old b old'), '+OK|');
  ask(command);
  cluster.node('n1').setMetadata(new Map([['maxmemory', bytesOf('1')]]), assert.ifError);
  cluster.advance(100);
  assert.equal(ask('GET a'), '$-1|');
  return { cluster, ask };
}

function valueAfterCrash(command: string): string {
  const { cluster, ask } = evictAfter(command);
  // Otherwise the node would evict a key again as soon as it returned.
  cluster.node('n1').setMetadata(new Map([['maxmemory', bytesOf('100000')]]), assert.ifError);
  cluster.pump();
  cluster.kill('n1');
  cluster.restart('n1');
  cluster.advance(3000, 20);
  return ask('GET a');
}

describe('a sole member that evicts', () => {
  for (const command of ['DURE.SET a gone PXAT 1', 'SET a new EX 1000']) {
    it(`does not resurrect the value of an MSET after ${command} and a crash`, () => {
      assert.equal(valueAfterCrash(command), '$-1|');
    });
  }

  it('drops the tombstone', () => {
    const { cluster } = evictAfter('DURE.SET a gone PXAT 1');
    assert.equal(cluster.stored('n1', 'a'), undefined);
  });
});
