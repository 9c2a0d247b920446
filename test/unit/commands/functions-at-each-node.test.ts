/** Library changes that a cluster client sends to every node, and those that a plain client repeats. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PumpedCluster } from '../../support/pumped-cluster.ts';
import { PumpedClient } from '../../support/pumped-commands.ts';

const library = (result: number): string =>
  `#!lua name=l\nredis.register_function('f', function() return ${result} end)`;
const load = ['FUNCTION', 'LOAD', library(1)];
const remove = ['FUNCTION', 'DELETE', 'l'];
const [loaded, ok] = ['$1|l|', '+OK|'];
const [exists, missing] = ["-ERR Library 'l' already exists|", '-ERR Library not found|'];

type Command = readonly (string | Uint8Array)[];

function setUp(isClusterClient = true) {
  const cluster = new PumpedCluster();
  if (isClusterClient) new PumpedClient(cluster, 'n3').ask('cluster slots');
  const at = (id: string, command: Command): string => new PumpedClient(cluster, id).ask(command);
  const atEach = (command: Command): string[] => cluster.ids.map((id) => at(id, command));
  return { cluster, at, atEach };
}

describe('a change of a library', () => {
  it('succeeds once at each node, as at the primaries of a Redis Cluster', () => {
    const { atEach } = setUp();
    for (let round = 0; round < 2; round++) {
      assert.deepEqual([atEach(load), atEach(load)], [Array(3).fill(loaded), Array(3).fill(exists)]);
      assert.deepEqual([atEach(remove), atEach(remove)], [Array(3).fill(ok), Array(3).fill(missing)]);
    }
  });

  it('succeeds only once for a plain client, even beside a cluster client of another client library', () => {
    const { cluster, atEach } = setUp(false);
    new PumpedClient(cluster, 'n2').ask('client setinfo lib-name other', 'cluster slots');
    assert.deepEqual(
      [atEach(load), atEach(remove)],
      [
        [loaded, exists, exists],
        [ok, missing, missing],
      ],
    );
  });

  it('relies on a record of cluster clients that adds no work to writes', () => {
    const { cluster } = setUp();
    assert.ok(cluster.ids.every((id) => !cluster.node(id).pubsub.hasNodeTopics));
  });

  it('by FUNCTION RESTORE succeeds once at each node', () => {
    const { cluster, at, atEach } = setUp();
    at('n1', load);
    const dump = new PumpedClient(cluster, 'n1').send('FUNCTION DUMP').reply as Uint8Array;
    atEach(['FUNCTION', 'FLUSH']);
    assert.deepEqual(atEach(['FUNCTION', 'RESTORE', dump]), Array(3).fill(ok));
    assert.deepEqual(atEach(['FUNCTION', 'RESTORE', dump]), Array(3).fill('-ERR Library l already exists|'));
  });

  it('fails if it is repeated at the same node, with another source, or later', () => {
    const { cluster, at } = setUp();
    assert.deepEqual(
      [at('n1', load), at('n1', load), at('n2', ['FUNCTION', 'LOAD', library(2)])],
      [loaded, exists, exists],
    );
    cluster.advance(10_000, 100);
    assert.equal(at('n2', load), exists);
    assert.deepEqual([at('n1', remove), at('n1', remove)], [ok, missing]);
    cluster.advance(10_000, 100);
    assert.equal(at('n2', remove), missing);
  });
});
