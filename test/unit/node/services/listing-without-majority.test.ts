/** By default, a node that is cut off from the majority lists and counts no keys, because its own may be outdated. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CommandCluster, type PumpedClient } from '../../../support/pumped-commands.ts';
import { MultiSiteCluster, us } from '../../../support/pumped-sites.ts';

const listings = ['KEYS *', 'SCAN 0 COUNT 100', 'DBSIZE', 'RANDOMKEY'];

/** Replaces a key at n1 while `cut` separates it from another node, and returns the replies of both to the listings. */
function listed(cluster: CommandCluster, other: string, cut: () => void) {
  const [writer, reader] = [cluster.client('n1'), cluster.client(other)];
  writer.askAndWait('SET old 1');
  cluster.advance(1000, 50);
  cut();
  cluster.advance(8000, 50);
  writer.askAndWait('SET new 1', 'DEL old');
  const repliesAt = (client: PumpedClient) => listings.map((line) => client.askAndWait(line).split(' ')[0]);
  return { majority: repliesAt(writer), minority: repliesAt(reader) };
}

const only = (key: string) => [`*1|$3|${key}|`, `*2|$1|0|*1|$3|${key}|`, ':1|', `$3|${key}|`];
const refused = listings.map(() => '-TRYAGAIN');

describe('a listing in a network partition', () => {
  it('is refused at a node that is alone', () => {
    const cluster = new CommandCluster();
    const replies = listed(cluster, 'n3', () => cluster.isolate('n3'));
    assert.deepEqual(replies, { majority: only('new'), minority: refused });
  });

  it('is still counted for INFO there', () => {
    const cluster = new CommandCluster();
    listed(cluster, 'n3', () => cluster.isolate('n3'));
    assert.match(cluster.client('n3').askAndWait('INFO keyspace'), /db0:keys=1,/);
  });

  it('is refused in a site that is alone', () => {
    const cluster = new MultiSiteCluster();
    const replies = listed(cluster, 'n4', () => cluster.isolateSite(us));
    assert.deepEqual(replies, { majority: only('new'), minority: refused });
  });

  it('shows the keys of each site under PA/EC', () => {
    const cluster = new MultiSiteCluster(undefined, { policy: 'PA/EC' });
    const replies = listed(cluster, 'n4', () => cluster.isolateSite(us));
    assert.deepEqual(replies, { majority: only('new'), minority: only('old') });
  });
});
