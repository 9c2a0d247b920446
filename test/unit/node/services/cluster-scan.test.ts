/** A page reads as many ranges of slots at once as it needs, and still finds each key exactly once. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { oldPlacement } from '../../../../src/migrate/old-placement.ts';
import { clusterWithClient, shown } from '../../../support/pumped-commands.ts';
import { holdAll, hop } from '../../../support/pumped-faults.ts';

/** Neighbouring partitions have different replicas, as they do after a node has joined. */
function begin(keys: readonly string[]) {
  const { cluster, client } = clusterWithClient('n2', {
    nodes: 5,
    partitionCount: 1024,
    style: oldPlacement,
  });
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
  const { cluster, client } = begin(keys);
  assert.equal(client.askAndWait('MULTI', 'DBSIZE', 'EXEC'), `*1|:${keys.length}|`);
  const listed = client.askAndWait('MULTI', 'KEYS *', 'EXEC').split('|');
  assert.deepEqual(listed.filter((word) => word.includes('key')).sort(), keys.sort());
  for (const count of [7, 100, 10_000]) assert.deepEqual(cluster.mustScan('n2', count).sort(), keys);
});

test('KEYS on a small database takes far fewer round trips than it has partitions', () => {
  const { cluster, client } = begin(['a']);
  holdAll(cluster);
  const answer = client.send('KEYS *');
  let hops = 0;
  for (; answer.pending && hops < 5000; hops++) hop(cluster);
  assert.ok(hops < 400, `${hops} network delays`);
  assert.equal(shown(answer), '*1|$1|a|');
});

test('a page does not ask for ranges that it will not need', () => {
  const { cluster } = begin(Array.from({ length: 6000 }, (_, at) => `key${at}`));
  const requestsFor = (count: number): number => {
    cluster.trace.length = 0;
    cluster.mustScan('n2', count);
    return cluster.trace.filter((line) => line.endsWith(' scan')).length;
  };
  const [needed, paged] = [requestsFor(10_000), requestsFor(20)];
  assert.ok(needed > 1000, `${needed} requests for one page`);
  assert.ok(paged < 2 * needed, `${paged} requests for small pages, and ${needed} for one page`);
});

test('concurrent pages together read only a few ranges ahead', () => {
  const { cluster } = begin(['a']);
  holdAll(cluster);
  const pages = Array.from({ length: 100 }, () => cluster.scan('n2', 0, 10));
  cluster.trace.length = 0;
  const hops = 20;
  for (let left = hops; left > 0; left--) hop(cluster);
  const requests = cluster.trace.filter((line) => line.endsWith(' scan')).length;
  // A range takes two hops, and requests to at most two replicas.
  assert.ok(requests < hops * 2 * pages.length, `${requests} requests`);
  cluster.releaseAll();
  cluster.advance(100);
  for (const page of pages) assert.deepEqual([page.isDone, page.error], [true, undefined]);
});
