/** A listing in a transaction reads many ranges of slots at once, and still finds each key exactly once. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { oldPlacement } from '../../../../src/migrate/old-placement.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { PumpedClient } from '../../../support/pumped-commands.ts';
import { holdAll, hop } from '../../../support/pumped-faults.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

/** Neighbouring partitions have different replicas, as they do after a node has joined. */
function begin(keys: readonly string[]) {
  const cluster = new PumpedCluster({
    nodes: 5,
    partitionCount: 1024,
    style: oldPlacement,
    updates: OPERATIONS,
  });
  const client = new PumpedClient(cluster, 'n2');
  assert.equal(client.askAndWait(['MSET', ...keys.flatMap((key) => [key, 'v'])]), '+OK|');
  cluster.advance(1000, 50);
  return { cluster, client };
}

test('a small database is locked for far fewer round trips than it has partitions', () => {
  const { cluster, client } = begin(['a', 'b', 'c']);
  holdAll(cluster);
  client.send('MULTI');
  client.send('DBSIZE');
  const answer = client.send('EXEC');
  let hops = 0;
  for (; answer.pending && hops < 5000; hops++) hop(cluster);
  assert.ok(hops < 400, `${hops} network delays`);
  cluster.releaseAll();
  assert.equal(client.askAndWait('MULTI', 'DBSIZE', 'EXEC'), '*1|:3|');
});

test('pages that fill up in the middle of several ranges lose and repeat no key', () => {
  // One slot alone has more keys than a page.
  const keys = Array.from({ length: 6000 }, (_, at) => (at % 4 === 0 ? `{tag}key${at}` : `key${at}`));
  const { client } = begin(keys);
  assert.equal(client.askAndWait('MULTI', 'DBSIZE', 'EXEC'), `*1|:${keys.length}|`);
  const listed = client.askAndWait('MULTI', 'KEYS *', 'EXEC').split('|');
  assert.deepEqual(listed.filter((word) => word.includes('key')).sort(), keys.sort());
});
